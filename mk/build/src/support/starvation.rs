//! Measures how long a busy host has kept a process from running, so that a time limit can leave that time out.

use std::fs;
use std::path::Path;
use std::time::Duration;

/// The longest time that one thread of the process has waited for a CPU. Zero if Linux keeps no such statistics.
pub fn of_process(pid: u32) -> Duration {
    of_threads(Path::new(&format!("/proc/{pid}/task")))
}

fn of_threads(folder: &Path) -> Duration {
    let waited = |thread: fs::DirEntry| {
        fs::read_to_string(thread.path().join("schedstat")).ok()?.split_whitespace().nth(1)?.parse().ok()
    };
    let threads = fs::read_dir(folder).into_iter().flatten().flatten();
    Duration::from_nanos(threads.filter_map(waited).max().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Take the maximum. A sum could grow faster than the clock, and a machine that hangs would never meet its limit.
    #[test]
    fn only_the_thread_that_waited_longest_counts() {
        let folder = tempfile::tempdir().unwrap();
        for (thread, line) in [("7", "900 20 1\n"), ("8", "5 300 1\n"), ("9", "")] {
            fs::create_dir(folder.path().join(thread)).unwrap();
            fs::write(folder.path().join(thread).join("schedstat"), line).unwrap();
        }
        assert_eq!(of_threads(folder.path()), Duration::from_nanos(300));
    }
}
