//! Tells data from code in the text of an interpreter such as Python.

/// Whether a value is only numbers, truth values and simple strings, in lists or in arithmetic.
///
/// Such a value names no function. R and JavaScript can call a string or an element, so no operand may precede `(`.
pub fn is_data(value: &str) -> bool {
    let (mut rest, mut follows_operand) = (value, false);
    while let Some(first) = rest.chars().next() {
        let length = match first {
            '"' | '\'' => match rest[1..].split_once(first) {
                Some((text, _)) if text.chars().all(|c| c.is_alphanumeric() || " _-+.,:/=".contains(c)) => {
                    text.len() + 2
                }
                _ => return false,
            },
            '(' if follows_operand => return false,
            _ if " ()[]{},:+-*/".contains(first) => 1,
            _ => {
                let word = rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '.').next().unwrap_or_default();
                let is_constant = ["true", "false", "none", "null"].contains(&word.to_lowercase().as_str());
                // A negative exponent follows as an operator and a number.
                if !is_constant && word.trim_end_matches(['e', 'E']).parse::<f64>().is_err() {
                    return false;
                }
                word.len()
            }
        };
        follows_operand = if first == ' ' { follows_operand } else { !"([{,:+-*/".contains(first) };
        rest = &rest[length..];
    }
    true
}

#[cfg(test)]
mod tests {
    use super::is_data;

    #[test]
    fn lists_and_numbers_are_data_and_calls_are_not() {
        for data in ["[1, 2]", "(1.5, -2e-3)", "{'T': 300, \"fast\": True}", "2 * (3 + 4)", "'a b'"] {
            assert!(is_data(data), "{data}");
        }
        for code in ["f(1)", "system ls", "\"system\" (\"ls\")", "[]['a']('b')", "1; 2", "'a", "\"$x\"", "`ls`", "é b"]
        {
            assert!(!is_data(code), "{code}");
        }
    }
}
