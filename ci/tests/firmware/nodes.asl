// As on AMD's servers, a later table adds the node of a root bus, and a method computes it.
DefinitionBlock ("", "SSDT", 2, "TACET", "NODES", 1)
{
    External (\_SB.PC80, DeviceObj)
    Scope (\_SB.PC80)
    {
        Name (BASE, 0x80)
        Method (_PXM) { Return (BASE >> 7) }
    }
}
