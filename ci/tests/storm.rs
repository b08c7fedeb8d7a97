//! Tests of the storm, as far as the host can run it.

use std::path::Path;
use std::process::Command;

/// Runs the storm, and asks for its end while an activity is in a destructor. Python drops every exception there.
const END_IN_A_DESTRUCTOR: &str = "
import os, runpy, signal, subprocess, sys, time

def ask_for_the_end(_):
    os.kill(storm, signal.SIGTERM)
    time.sleep(0.5)

storm = os.getpid()
subprocess.Popen.__del__ = ask_for_the_end
sys.argv += ['--only', 'fork-exec', '--cpu', str(min(os.sched_getaffinity(0)))]
del sys.argv[0]
runpy.run_path(sys.argv[0])
";

#[test]
#[cfg_attr(not(feature = "tool-tests"), ignore = "needs Python")]
fn the_storm_ends_wherever_the_signal_meets_an_activity() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../mk/image/files/usr/local/sbin/tacet-storm");
    let folder = tempfile::tempdir().unwrap();
    let items = folder.path().join("items.json");
    let mut command = Command::new("timeout");
    command.args(["--signal=KILL", "120", "python3", "-c", END_IN_A_DESTRUCTOR]).arg(script).arg("--out").arg(&items);
    assert!(command.status().unwrap().success());
    assert!(std::fs::read_to_string(items).unwrap().contains("\"ran\": true"));
}
