// Each device's start touches something that Linux does not have. The bridge of the root disk cannot tell its segment.
DefinitionBlock ("", "SSDT", 2, "TACET", "HARMFUL", 1)
{
    External (\_SB.PCI0, DeviceObj)
    Scope (\_SB.PCI0)
    {
        Name (NONE, Zero)
        Method (_SEG) { Return (One / NONE) }
    }
    Device (\_SB.KERN)
    {
        Name (_HID, "TACT0001")
        OperationRegion (CODE, SystemMemory, 0x100000, 4)
        Field (CODE, DWordAcc, NoLock, Preserve) { WORD, 32 }
        Method (_INI) { WORD = Zero }
    }
    Device (\_SB.PINS)
    {
        Name (_HID, "TACT0002")
        OperationRegion (APIC, SystemMemory, 0xFEC00000, 4)
        Field (APIC, DWordAcc, NoLock, Preserve) { WORD, 32 }
        Method (_INI) { WORD = Zero }
    }
    Device (\_SB.UNIT)
    {
        Name (_HID, "TACT0003")
        OperationRegion (DMAR, SystemMemory, 0xFED90018, 4)
        Field (DMAR, DWordAcc, NoLock, Preserve) { WORD, 32 }
        Method (_INI) { WORD = Zero }
    }
    Device (\_SB.EXIT)
    {
        Name (_HID, "TACT0004")
        OperationRegion (PORT, SystemIO, 0xF4, 1)
        Field (PORT, ByteAcc, Lock, Preserve) { BYTE, 8 }
        Method (_INI) { BYTE = 9 }
    }
}
