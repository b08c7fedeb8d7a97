//! A number that a program prints.

use regex::Regex;
use std::str::FromStr;

/// Finds the number: a regular expression with one group.
#[derive(Clone, Debug)]
pub struct Figure(Regex);

impl FromStr for Figure {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let regex = Regex::new(text).map_err(|error| error.to_string())?;
        if regex.captures_len() != 2 {
            return Err("put the number, and nothing else, in parentheses: 'rate: ([0-9.]+) GB/s'".into());
        }
        Ok(Self(regex))
    }
}

impl Figure {
    /// The last match in the output, because programs print their results at the end.
    pub fn find(&self, output: &str) -> Option<f64> {
        self.0.captures_iter(output).last()?.get(1)?.as_str().parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_number_counts() {
        let figure: Figure = r"RX-packets: (\d+)".parse().unwrap();
        assert_eq!(figure.find("RX-packets: 7 TX-packets: 9\nRX-packets: 12 TX-packets: 9\n"), Some(12.0));
        assert_eq!(figure.find("TX-packets: 9"), None);
        assert!("packets".parse::<Figure>().unwrap_err().contains("parentheses"));
    }
}
