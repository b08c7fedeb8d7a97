//! The characters of a file that an editor or a spreadsheet has saved.

/// Reads UTF-8, or UTF-16 behind a byte order mark.
///
/// # Errors
/// If the bytes are neither.
pub fn decode(bytes: &[u8]) -> anyhow::Result<String> {
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    // Spreadsheets of the Macintosh end each line with a carriage return alone.
    let text = if text.contains('\n') { text.into_owned() } else { text.replace('\r', "\n") };
    if is_malformed {
        let line = 1 + text.lines().take_while(|line| !line.contains(char::REPLACEMENT_CHARACTER)).count();
        anyhow::bail!("line {line} is no text in {}: save the file in the encoding UTF-8", encoding.name());
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_tells_the_encoding_and_is_no_part_of_the_text() {
        assert_eq!(decode("T in °C\n".as_bytes()).unwrap(), "T in °C\n");
        assert_eq!(decode(b"\xef\xbb\xbfT\n300\n").unwrap(), "T\n300\n");
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes: Vec<u8> = "\u{feff}°C\r\n".encode_utf16().flat_map(order).collect();
            assert_eq!(decode(&bytes).unwrap(), "°C\r\n");
        }
    }

    #[test]
    fn another_encoding_is_refused_with_its_line() {
        let error = decode(b"name\r\nM\xfcller\r\n").unwrap_err().to_string();
        assert_eq!(error, "line 2 is no text in UTF-8: save the file in the encoding UTF-8");
    }
}
