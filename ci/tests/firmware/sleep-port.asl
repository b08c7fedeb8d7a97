// As on AMD's servers, the read of a port puts a core to sleep.
DefinitionBlock ("", "SSDT", 2, "TACET", "SLEEP", 1)
{
    External (\_SB.CPUS.C000, ProcessorObj)
    Scope (\_SB.CPUS.C000)
    {
        Name (_CST, Package ()
        {
            2,
            Package () { ResourceTemplate () { Register (FFixedHW, 1, 2, 0, 1) }, 1, 1, 0 },
            Package () { ResourceTemplate () { Register (SystemIO, 8, 0, 0x814, 1) }, 2, 400, 0 },
        })
    }
}
