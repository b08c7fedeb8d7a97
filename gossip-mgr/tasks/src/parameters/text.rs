//! The characters of a file, in whichever encoding an editor or a spreadsheet has saved it.

use encoding_rs::{Encoding, WINDOWS_1252};

/// The text of a file.
#[derive(Debug, PartialEq, Eq)]
pub struct Text {
    /// Without a byte order mark.
    pub text: String,
    /// Whether the file tells its encoding. If not, only characters of ASCII are certain.
    pub is_certain: bool,
}

/// Reads UTF-8, and what begins with a byte order mark. Other files are mostly of Windows, with an encoding that
/// depends on its language; the one of western Europe is assumed.
pub fn decode(bytes: Vec<u8>) -> Text {
    let Text { text, is_certain } = characters(bytes);
    // Spreadsheets of the Macintosh end each line with a carriage return alone.
    Text { text: if text.contains('\n') { text } else { text.replace('\r', "\n") }, is_certain }
}

fn characters(bytes: Vec<u8>) -> Text {
    if let Some((encoding, _)) = Encoding::for_bom(&bytes) {
        let (text, _, has_errors) = encoding.decode(&bytes);
        return Text { text: text.into_owned(), is_certain: !has_errors };
    }
    match String::from_utf8(bytes) {
        Ok(text) => Text { text, is_certain: true },
        Err(error) => {
            let (text, _, _) = WINDOWS_1252.decode(error.as_bytes());
            Text { text: text.into_owned(), is_certain: false }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_tells_the_encoding_and_is_no_part_of_the_text() {
        let certain = |text: &str| Text { text: text.into(), is_certain: true };
        assert_eq!(decode("T in °C\n".into()), certain("T in °C\n"));
        assert_eq!(decode(b"\xef\xbb\xbfT\n300\n".into()), certain("T\n300\n"));
        let units: Vec<u16> = "\u{feff}°C\r\n".encode_utf16().collect();
        assert_eq!(decode(units.iter().flat_map(|unit| unit.to_le_bytes()).collect()), certain("°C\r\n"));
        assert_eq!(decode(units.iter().flat_map(|unit| unit.to_be_bytes()).collect()), certain("°C\r\n"));
    }

    #[test]
    fn a_file_of_windows_without_a_mark_is_a_guess() {
        assert_eq!(decode(b"T in \xb0C".into()), Text { text: "T in °C".into(), is_certain: false });
    }
}
