//! The README's two commands on other hosts, as far as their first boots.

use super::foreign::{FWQ, Host};
use crate::harness::suite::Run;
use crate::harness::tally::Tally;
use anyhow::Result;
use fs_err as fs;
use mk_build::Builder;

/// Each test has a line of sh, and tells whether it begins with an empty cache.
const TESTS: [(&str, bool, &str); 4] = [
    (
        "a dead mirror and a killed installation leave a cache from which mk goes on, and compiles",
        true,
        r#"TACET_MIRROR=file:///none "$0/mk/mk" build meter 2>&1 | grep 'TACET_MIRROR=URL'
           "$0/mk/mk" build meter & until grep -qs Unpacking "$TACET_CACHE"/logs/*packages*; do kill -0 $!; sleep 0.1; done
           kill -KILL $!
           "$0/mk/mk" build meter"#,
    ),
    (
        "a missing program is named with its package, before any build",
        true,
        r#"mkdir bin; ln -s /usr/bin/* bin; rm bin/xz
           PATH=$PWD/bin:$CARGO_HOME/bin "$0/mk/fwq" 2>&1 | grep -x 'mk: this host lacks programs: sudo apt install xz-utils'
           rm -r bin; [ "$(ls "$TACET_CACHE")" = mk ]"#,
    ),
    ("./mk/fwq measures", false, r#""$0/mk/mk" $FWQ --out out; grep ^stock, out/rows.csv"#),
    ("./mk/test boots", false, r#""$0/mk/test" smp --short --no-cache"#),
];

fn passes(builder: &Builder, has_apt: bool, is_empty: bool, line: &str) -> Result<()> {
    let (host, empty) = (Host::newer(builder)?, tempfile::tempdir_in("/tmp")?);
    // The empty cache shares the compiled mk, which takes minutes.
    fs::os::unix::fs::symlink(builder.cache().work("mk")?, empty.path().join("mk"))?;
    let cache = if is_empty { empty.path() } else { builder.tree().cache() };
    Host { has_apt, ..host }.run(builder, cache, &line.replace("$FWQ", FWQ))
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
