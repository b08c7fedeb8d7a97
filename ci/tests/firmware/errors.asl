// Prepares the firmware's report of an error, which the HEST names. It lacks only its status.
DefinitionBlock ("", "SSDT", 2, "TACET", "ERRORS", 1)
{
    Device (\_SB.ERRS)
    {
        Name (_HID, "TACT0001")
        OperationRegion (PAGE, SystemMemory, 0x9F000, 28)
        Field (PAGE, DWordAcc, NoLock, Preserve) { PLAC, 64, STAT, 128, SEVE, 32 }
        Method (_INI)
        {
            PLAC = 0x9F008
            STAT = Zero
            SEVE = 2 // corrected
        }
    }
}
