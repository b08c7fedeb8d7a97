// As on Intel's servers, a hint for MWAIT names the deep state.
DefinitionBlock ("", "SSDT", 2, "TACET", "SLEEP", 1)
{
    External (\_SB.CPUS.C000, ProcessorObj)
    Scope (\_SB.CPUS.C000)
    {
        Name (_CST, Package ()
        {
            2,
            Package () { ResourceTemplate () { Register (FFixedHW, 1, 2, 0, 1) }, 1, 1, 0 },
            Package () { ResourceTemplate () { Register (FFixedHW, 1, 2, 0x20, 1) }, 3, 400, 0 },
        })
    }
}
