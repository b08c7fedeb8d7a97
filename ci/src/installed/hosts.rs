//! The README's two commands on other hosts, as far as their first boots.

use super::foreign::{FWQ, Host};
use crate::harness::suite::Run;
use crate::harness::tally::Tally;
use anyhow::Result;
use fs_err as fs;
use mk_build::Builder;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

/// Each test has a line of sh, and tells whether it begins with an empty cache. The functions are in ci/tests/hosts.sh.
const TESTS: [(&str, bool, &str); 5] = [
    ("a missing program is named with its package, before any build", true, "lacks_program"),
    ("a mirror that is missing or of no use is named with the remedy, before any build", true, "lacks_mirror"),
    ("mk goes on with a cache of 0.6.0, and after Ctrl-C, a full disk and a killed installation", true, "goes_on"),
    ("./mk/fwq measures", false, r#""$0/mk/mk" $FWQ --out out; grep ^stock, out/rows.csv"#),
    ("./mk/test boots", false, r#""$0/mk/test" smp --short --no-cache"#),
];

/// A mirror on the loopback address that has Debian's main suite at /debian, and hangs up on all other requests.
fn mock_mirror() -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = format!("http://{}", listener.local_addr()?);
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let request = Vec::from_iter(
                BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()),
            );
            if request.first().is_some_and(|line| line.starts_with("GET /debian/dists/bookworm/InRelease ")) {
                let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
            }
        }
    });
    Ok(address)
}

fn passes(builder: &Builder, has_apt: bool, is_empty: bool, line: &str) -> Result<()> {
    let (host, empty) = (Host::newer(builder)?, tempfile::tempdir_in("/tmp")?);
    // The empty cache shares the compiled mk, which takes minutes.
    fs::os::unix::fs::symlink(builder.cache().work("mk")?, empty.path().join("mk"))?;
    let cache = if is_empty { empty.path() } else { builder.tree().cache() };
    let line = format!(r#"mock={}; . "$0/ci/tests/hosts.sh"; {}"#, mock_mirror()?, line.replace("$FWQ", FWQ));
    Host { has_apt, ..host }.run(builder, cache, &line)
}

pub fn run(run: &Run, tally: &mut Tally) -> Result<()> {
    for (host, has_apt) in [("Debian 13", true), ("without apt and dpkg", false)] {
        for (test, is_empty, line) in TESTS {
            let name = format!("hosts, {host}: {test}");
            if run.wants(&name) {
                tally.record(&name, passes(&run.builder, has_apt, is_empty, line));
            }
        }
    }
    Ok(())
}
