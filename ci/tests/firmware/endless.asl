// A device whose start never ends.
DefinitionBlock ("", "SSDT", 2, "TACET", "ENDLESS", 1)
{
    Device (\_SB.LOOP)
    {
        Name (_HID, "TACT0001")
        Method (_INI) { While (One) { Sleep (100) } }
    }
}
