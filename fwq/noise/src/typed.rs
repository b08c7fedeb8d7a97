//! Times, counts, shares and lists as people type them. Each refusal has an example.

use std::ops::RangeInclusive;
use std::time::Duration;

use cores::CoreList;

/// Reads a decimal comma as a point. Before exactly three digits a comma may as well separate thousands.
fn with_point(text: &str) -> Option<String> {
    let Some((whole, rest)) = text.split_once(',') else { return Some(text.into()) };
    let is_ambiguous = rest.bytes().take_while(u8::is_ascii_digit).count() == 3 && whole.trim() != "0";
    (!is_ambiguous).then(|| format!("{whole}.{rest}"))
}

pub fn time(text: &str) -> Result<Duration, String> {
    let plain = |text: String| {
        let text = text.trim().to_lowercase().replace(['µ', 'μ'], "u");
        humantime::parse_duration(&if text.starts_with('.') { format!("0{text}") } else { text }).ok()
    };
    let time = humantime::parse_duration(text).ok().or_else(|| with_point(text).and_then(plain));
    time.ok_or_else(|| "a time with its unit is needed, such as 500ms, 1.5s or 1h".into())
}

/// `limits` states the range for the user.
pub fn time_within(text: &str, range: RangeInclusive<Duration>, limits: &str) -> Result<Duration, String> {
    Some(time(text)?).filter(|time| range.contains(time)).ok_or_else(|| limits.into())
}

/// Takes `1000`, `1,000`, `1_000`, `1k` and `1e3`.
pub fn count(text: &str, range: RangeInclusive<u64>, example: u64) -> Result<u64, String> {
    let lower = text.trim().to_lowercase();
    let (digits, unit) = match (lower.strip_suffix('k'), lower.strip_suffix('m')) {
        (Some(digits), _) => (digits, 1e3),
        (_, Some(digits)) => (digits, 1e6),
        _ => (lower.as_str(), 1.0),
    };
    // Some countries separate thousands by a point, and `1.000` must not count as one.
    let groups: Vec<&str> = digits.split([',', '_', '\'', ' ', '.']).collect();
    let is_grouped = unit == 1.0 && groups[1..].iter().all(|group| group.len() == 3 && !group.contains('e'));
    let number = if is_grouped { groups.concat() } else { digits.trim().replace(',', ".") };
    let count = number.parse::<f64>().ok().map(|number| number * unit);
    let whole = count.filter(|count| (count - count.round()).abs() < 1e-6).map(|count| count.round() as u64);
    whole
        .filter(|count| range.contains(count))
        .ok_or_else(|| format!("a whole number from {} to {} is needed, such as {example}", range.start(), range.end()))
}

/// Takes `2%` and `2`, and returns 0.02.
pub fn percentage(text: &str) -> Result<f64, String> {
    let number = with_point(text.trim().trim_end_matches('%').trim()).and_then(|text| text.parse::<f64>().ok());
    let valid = number.filter(|number| number.is_finite() && *number >= 0.0);
    valid.map(|number| number / 100.0).ok_or_else(|| "a percentage is needed, such as 2% or 0.5%".into())
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cpus {
    All,
    These(CoreList),
}

pub fn cpus(text: &str) -> Result<Cpus, String> {
    if text.trim().eq_ignore_ascii_case("all") {
        return Ok(Cpus::All);
    }
    let joined = text.replace('–', "-").split('-').map(str::trim).collect::<Vec<_>>().join("-");
    let items: Vec<&str> = joined.split([',', ' ']).filter(|item| !item.is_empty()).collect();
    items.join(",").parse().map(Cpus::These).map_err(|error| format!("{error}; write a list such as 1-3,5, or all"))
}

/// A command, split as a shell would split it. It has at least one word.
#[derive(Clone)]
pub struct Words(pub Vec<String>);

pub fn words(text: &str) -> Result<Words, &'static str> {
    match shlex::split(text) {
        None => Err("a quotation mark is not closed"),
        Some(words) if words.is_empty() => Err("a command is needed, such as 'srun -N 16'"),
        Some(words) => Ok(Words(words)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_people_type_them() {
        for text in ["1,5s", "1.5s", "1500MS", " 1500 ms", "1s 500ms", "1500000µs", "1.5 Seconds"] {
            assert_eq!(time(text), Ok(Duration::from_millis(1500)), "{text}");
        }
        assert_eq!([time(".5s"), time("0,500s")], [Ok(Duration::from_millis(500)), Ok(Duration::from_millis(500))]);
        for text in ["0.05", "12", "1,500ms", "", "-1s", "s", "1:30"] {
            assert!(time(text).unwrap_err().contains("such as 500ms"), "{text}");
        }
    }

    #[test]
    fn counts_are_read_as_people_type_them() {
        for text in ["1500", "1,500", "1.500", "1_500", "1 500", "1.5k", "1,5K", "1.5e3"] {
            assert_eq!(count(text, 1..=9999, 7), Ok(1500), "{text}");
        }
        for text in ["0", "1.5", "1,5", "-3", "10k", "many", "", "nan", "inf"] {
            assert!(count(text, 1..=9999, 7).unwrap_err().ends_with("such as 7"), "{text}");
        }
    }

    #[test]
    fn shares_and_lists_are_read_as_people_type_them() {
        assert_eq!(["0,5%", "0.5", "0.5 %"].map(|text| percentage(text).unwrap()), [0.005; 3]);
        assert!(["-1", "nan", "%"].iter().all(|text| percentage(text).is_err()));
        for text in ["0, 1", "0 1", "0 - 1", "0,1,", "0x3"] {
            assert_eq!(cpus(text), Ok(Cpus::These("0-1".parse().unwrap())), "{text}");
        }
        assert_eq!(cpus("ALL"), Ok(Cpus::All));
        assert!(["", "first", "3-1"].iter().all(|text| cpus(text).unwrap_err().contains("such as 1-3,5")));
    }
}
