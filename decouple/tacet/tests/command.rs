//! The verbs that need neither root nor the driver.

use std::fs;
use std::process::{Command, Output};

const PROGRAM: &str = env!("CARGO_BIN_EXE_tacet");

/// Stands for another program, and prints its arguments.
const STAND_IN: &str = "#!/bin/sh\nprintf '[%s]' \"${0##*/}\" $TACET_DESCRIBE_AS \"$@\"; exit 7";

/// Runs a script of bash beside a copy of the program, and stand-ins for some of the others.
fn run(script: &str) -> Output {
    let directory = tempfile::tempdir().unwrap();
    for name in ["cell", "tacet-noise", "decouple", "mk", "tacet-install"] {
        fs::write(directory.path().join(name), STAND_IN).unwrap();
    }
    // Another thread's child could inherit a file that is open for writing here, so bash makes the executable copies.
    let script =
        format!("install -D \"$0\" bin/tacet; install -t bin cell tacet-* decouple mk; PATH=$PWD/bin:$PATH\n{script}");
    Command::new("bash")
        .args(["-c", &script, PROGRAM])
        .env_remove("TACET_TREE")
        .current_dir(&directory)
        .output()
        .unwrap()
}

fn printed(script: &str) -> String {
    String::from_utf8(run(script).stdout).unwrap()
}

#[test]
fn a_removed_verb_names_its_successor_and_does_not_run_it() {
    let output = run("tacet shell --small");
    assert_eq!((output.status.code(), &output.stdout[..]), (Some(2), &b""[..]));
    assert!(String::from_utf8_lossy(&output.stderr).contains("'shell' is gone: use tacet lab shell"), "{output:?}");
}

#[test]
fn other_programs_get_their_words_unchanged_and_decide_the_status() {
    for (words, expected) in [
        ("noise -- 'a b' --help", "[tacet-noise][--][a b][--help]"),
        ("status --json", "[decouple][status][--json]"),
        ("node install -x", "[tacet-install][-x]"),
        ("lab fwq --full-node", "[mk][fwq][--full-node]"),
        ("lab test", "[mk][test]"),
        ("help cell", "[cell][--help]"),
    ] {
        assert_eq!(printed(&format!("tacet {words}; echo $?")), format!("{expected}7\n"));
    }
}

#[test]
fn a_program_that_is_not_installed_is_named_with_its_origin() {
    let said = printed("rm bin/tacet-noise; PATH=$PWD/bin tacet noise 2>&1");
    assert!(said.contains("tacet-noise is not installed; it comes with the package fwq"), "{said}");
}

#[test]
fn wrong_usage_has_status_2_and_help_has_0() {
    for words in [
        "",
        "frobnicate",
        "on --accept-smt-risk",
        "on --cores",
        "off --now",
        "check x",
        "node",
        "completions csh",
        "health --json --prometheus",
    ] {
        assert_eq!(run(&format!("tacet {words}")).status.code(), Some(2), "{words}");
    }
    for words in ["help", "--help", "on --help", "node --help", "--version"] {
        assert!(run(&format!("tacet {words}")).status.success(), "{words}");
    }
    let missing = run("tacet node upgrade");
    assert!(missing.status.code() == Some(1) && missing.stderr.ends_with(b"it comes with Tacet's image\n"));
}

#[test]
fn the_reference_has_each_verb_of_the_help() {
    let (help, page) = (printed("tacet --help"), include_str!("../../../docs/reference/tacet.md"));
    let lists = help.split_once("Examples:").unwrap().0;
    let verbs = lists.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let verbs = Vec::from_iter(verbs.filter(|verb| verb.starts_with(char::is_lowercase)));
    assert!(verbs.len() > 10, "{verbs:?}");
    for verb in verbs {
        assert!(page.contains(&format!("`tacet {verb}")), "docs/reference/tacet.md lacks the verb {verb}");
    }
}

#[test]
fn the_json_has_the_facts_of_this_machine() {
    let report: serde_json::Value = serde_json::from_str(&printed("tacet check --json")).unwrap();
    assert_eq!(report["host"]["kernel"]["release"], printed("uname -r").trim());
    assert!(report["host"]["processor"]["flags"].as_str().unwrap().contains("sse2"));
}

#[test]
fn bash_completes_the_own_words_and_leaves_the_others_to_their_programs() {
    let complete = |line: &str| {
        printed(&format!(
            "source <(tacet completions); COMP_WORDS=({line}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))
             read -ra rule < <(complete -p tacet); ${{rule[-2]}} tacet ${{COMP_WORDS[-1]}}; echo ${{COMPREPLY[@]}}"
        ))
    };
    for (line, words) in [("tacet la", "lab\n"), ("tacet on --sib", "--siblings\n"), ("tacet cell", "cell\n")] {
        assert_eq!(complete(line), words);
    }
    assert_eq!(printed("TACET_DESCRIBE=bash tacet -- tacet cell cr"), "[cell][cell][--][tacet][cell][cr]");
    assert_eq!(printed("TACET_DESCRIBE=bash tacet -- tacet status -"), "[decouple][--][tacet][status][-]");
    let nested = "TACET_DESCRIBE=bash TACET_DESCRIBE_AS=verb _CLAP_COMPLETE_INDEX=3 tacet -- tacet verb on --sib";
    assert_eq!(printed(nested), "--siblings");
    assert!(printed("tacet completions zsh --of cell").starts_with("#compdef cell\n"));
}

#[test]
fn the_manual_page_has_the_options_of_each_verb_and_the_examples() {
    let page = printed("TACET_DESCRIBE=man tacet");
    assert!(page.contains(".SH \"tacet on\"\n") && page.contains("\\-\\-accept\\-smt\\-risk"), "{page}");
    assert!(page.contains("\n  sudo tacet off\n") && !page.contains("end-probation"), "{page}");
}
