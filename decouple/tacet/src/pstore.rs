//! The last words of a kernel that has crashed, if the firmware has kept them. Only root can read them.

use std::cmp::Reverse;
use std::fs;
use std::ops::RangeInclusive;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::driver::read;
use crate::journal::Failure;
use crate::log;

/// systemd moves the entries from the first place to the second at each boot.
const PLACES: [&str; 2] = ["/sys/fs/pstore", "/var/lib/systemd/pstore"];

/// The texts of the entries whose time lies in this range. systemd's `dmesg.txt` only repeats them.
fn entries(directory: &Path, times: &RangeInclusive<u64>) -> Vec<String> {
    let texts = |entry: fs::DirEntry| match entry.metadata() {
        Ok(about) if about.is_dir() => entries(&entry.path(), times),
        Ok(about)
            if times.contains(&(about.mtime() as u64)) && entry.file_name().to_string_lossy().starts_with("dmesg-") =>
        {
            Vec::from_iter(read(entry.path()))
        }
        _ => Vec::new(),
    };
    fs::read_dir(directory).into_iter().flatten().flatten().flat_map(texts).collect()
}

/// An entry begins with a line such as `Oops#1 Part2`. Part 1 is the end of the log.
fn messages(mut entries: Vec<String>) -> Vec<String> {
    entries.sort_by_key(|text| {
        let (dump, part) = text.lines().next()?.split_once('#')?.1.split_once(" Part")?;
        Some((dump.parse::<u32>().ok()?, Reverse(part.parse::<u32>().ok()?)))
    });
    entries.dedup();
    let lines = entries.iter().flat_map(|text| text.lines());
    lines.filter_map(|line| Some(line.split_once("] ").or(line.split_once('>'))?.1.to_owned())).collect()
}

pub fn last_words(failure: &Failure) -> Vec<String> {
    let times = failure.attempt.began..=failure.noticed;
    let messages = messages(PLACES.iter().flat_map(|place| entries(Path::new(place), &times)).collect());
    // An older warning must not take the place of the crash.
    let crash = messages.iter().position(|line| log::is_complaint(line) && !line.starts_with("WARNING"));
    log::complaint(&messages[crash.unwrap_or(0)..])
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_parts_are_put_in_order_and_lose_all_lines_with_names() {
        let parts = [
            "Oops#1 Part1\n<4>[ 9.1][ T7]  run_on_core+0x1/0x9 [decouple]\n<4>[ 9.1]  ? stale+0x1/0x2\n<6>[ 9.2] nfs: server n7",
            "Oops#1 Part2\n<6>[ 1.0] systemd[1]: Hostname set to <n7>.\n<1>[ 9.0] BUG: kernel NULL pointer dereference",
        ];
        let words = crate::log::complaint(&super::messages(parts.map(String::from).into()));
        assert_eq!(words, ["BUG: kernel NULL pointer dereference", " run_on_core+0x1/0x9 [decouple]"]);
    }
}
