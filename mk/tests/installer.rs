//! mk/package/install, with a few files in the place of Tacet's.

use std::fs;
use std::process::Command;

/// Runs commands of sh beside the directory `new`, whose `inst` installs it into `root`.
fn passes(script: &str) {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("unit"), "ExecStart=/usr/bin/tacet on\n").unwrap();
    let before = r#"mkdir -p new/bin new/lib/systemd && install /dev/null new/bin/decouple && echo scr >new/lib/libscr.so.1
        ln -s libscr.so.1 new/lib/libscr.so && mv unit new/lib/systemd/tacet.service && cp "$0" new/install
        inst() { DESTDIR=$PWD/root PREFIX=/p sh new/install "$@"; }
        refused() { if inst 2>said; then false; else grep -F "$1" said; fi; }
        files() { find root ! -type d | sort | xargs; }"#;
    let mut command = Command::new("sh");
    command.args(["-exc", &format!("{before}\n{script}"), concat!(env!("CARGO_MANIFEST_DIR"), "/package/install")]);
    let output = command.current_dir(&folder).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn an_own_installation_is_replaced_and_removed_whole() {
    passes(
        r#"inst; echo 2 >new/lib/libscr.so.1; inst
        grep -x 2 root/p/lib/libscr.so; grep =/p/bin/ root/p/lib/systemd/tacet.service
        inst --remove; [ -z "$(files)" ]"#,
    );
}

#[test]
fn a_file_of_other_software_stops_the_installation_before_any_change() {
    passes(
        r#"mkdir -p root/p/lib; ln -s other root/p/lib/libscr.so
        refused root/p/lib/libscr.so; [ "$(files)" = root/p/lib/libscr.so ]"#,
    );
}

#[test]
fn a_changed_file_is_neither_replaced_nor_removed() {
    passes(
        r#"inst; unit=root/p/lib/systemd/tacet.service; echo Nice=5 >>$unit
        refused $unit; [ -e root/p/bin/decouple ]
        inst --remove; [ "$(files)" = $unit ]; grep Nice $unit"#,
    );
}

#[test]
fn an_installation_without_sums_is_replaced_unless_a_file_is_younger() {
    passes(
        r#"old() { inst; rm root/p/share/tacet/installed.sums; find root -exec touch -h -d 2020-01-01 {} +; }
        old; old; echo Nice=5 >>root/p/lib/systemd/tacet.service; refused tacet.service"#,
    );
}
