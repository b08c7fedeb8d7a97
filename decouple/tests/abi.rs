//! The numbers and layouts of `decouple::driver::abi` against the header of the Linux port, as the C compiler sees it.

use decouple::driver::abi;
use std::path::Path;
use std::process::Command;

/// Prints every number that the two sides must agree on, one a line.
const PROGRAM: &str = r#"
#include <stddef.h>
#include <stdio.h>
#include "decouple.h"
int main(void)
{
	printf("%lu\n%lu\n%lu\n%lu\n%lu\n", (unsigned long)DECOUPLE_ATTACH, (unsigned long)DECOUPLE_DETACH,
	       (unsigned long)DECOUPLE_RESERVE_1024, (unsigned long)DECOUPLE_RELEASE_1024, (unsigned long)DECOUPLE_VERSION);
	printf("%zu\n%zu\n%zu\n", offsetof(struct decouple_attach, tid), offsetof(struct decouple_attach, core),
	       offsetof(struct decouple_attach, flags));
	printf("%zu\n%zu\n", offsetof(struct decouple_detach, tid), offsetof(struct decouple_detach, flags));
	printf("%zu\n%zu\n", offsetof(struct decouple_reserve_1024, flags), offsetof(struct decouple_reserve_1024, reserved));
	printf("%zu\n%d\n%d\n", offsetof(struct decouple_version, cores), DECOUPLE_ABI, DECOUPLE_CORE_ANY);
	printf("%lu\n%zu\n%zu\n%zu\n%d\n", (unsigned long)DECOUPLE_WINDOW, offsetof(struct decouple_window, address),
	       offsetof(struct decouple_window, size), offsetof(struct decouple_window, window), DECOUPLE_WINDOW_WRITE);
	printf("%lu\n%zu\n%zu\n%d\n", (unsigned long)DECOUPLE_TURNS, offsetof(struct decouple_turns, count),
	       offsetof(struct decouple_turns, tids), DECOUPLE_TURNS_MAX);
	printf("%lu\n%zu\n", (unsigned long)DECOUPLE_CELL, offsetof(struct decouple_cell, flags));
	printf("%lu\n", (unsigned long)DECOUPLE_GIVE_BACK);
	printf("%lu\n%lu\n%lu\n", (unsigned long)DECOUPLE_SURVEY, (unsigned long)DECOUPLE_FOLLOW, (unsigned long)DECOUPLE_JOB);
	printf("%lu\n", (unsigned long)DECOUPLE_ADOPT);
	printf("%lu\n%zu\n%zu\n", (unsigned long)DECOUPLE_EVENTS, sizeof(struct decouple_event), offsetof(struct decouple_event, number));
	printf("%lu\n%d\n", (unsigned long)DECOUPLE_COSTS, DECOUPLE_COSTS_SPEAK);
	printf("%zu\n%zu\n%d\n", sizeof(struct decouple_cpu), sizeof(struct decouple_member), DECOUPLE_HAND_OVER);
	printf("%lu\n%zu\n%d\n", (unsigned long)DECOUPLE_TEAM, offsetof(struct decouple_team, helper), DECOUPLE_HELPER);
	return 0;
}
"#;

#[test]
fn rust_and_the_linux_header_agree() {
    let uapi = Path::new(env!("CARGO_MANIFEST_DIR")).join("../linux-guest-patches/files/include/uapi/linux");
    let folder = tempfile::tempdir().unwrap();
    let (source, program) = (folder.path().join("numbers.c"), folder.path().join("numbers"));
    std::fs::write(&source, PROGRAM).unwrap();
    let built = Command::new("cc").arg("-I").arg(uapi).arg("-o").args([&program, &source]).status().unwrap();
    assert!(built.success(), "the header does not compile");
    let output = Command::new(program).output().unwrap();
    let numbers: Vec<i64> =
        String::from_utf8(output.stdout).unwrap().lines().map(|line| line.parse().unwrap()).collect();
    use std::mem::offset_of;
    let ours = [
        i64::from(abi::ATTACH),
        i64::from(abi::DETACH),
        i64::from(abi::RESERVE),
        i64::from(abi::RELEASE),
        i64::from(abi::VERSION),
        offset_of!(abi::Attach, tid) as i64,
        offset_of!(abi::Attach, core) as i64,
        offset_of!(abi::Attach, flags) as i64,
        offset_of!(abi::Detach, tid) as i64,
        offset_of!(abi::Detach, flags) as i64,
        offset_of!(abi::Reserve, flags) as i64,
        offset_of!(abi::Reserve, reserved) as i64,
        offset_of!(abi::Version, cores) as i64,
        i64::from(abi::ABI),
        -1,
        i64::from(abi::WINDOW),
        offset_of!(abi::Window, address) as i64,
        offset_of!(abi::Window, size) as i64,
        offset_of!(abi::Window, window) as i64,
        i64::from(abi::WINDOW_WRITE),
        i64::from(abi::TURNS),
        offset_of!(abi::Turns, count) as i64,
        offset_of!(abi::Turns, tids) as i64,
        abi::TURNS_MAX as i64,
        i64::from(abi::CELL),
        offset_of!(abi::Cell, flags) as i64,
        i64::from(abi::GIVE_BACK),
        i64::from(abi::SURVEY),
        i64::from(abi::FOLLOW),
        i64::from(abi::JOB),
        i64::from(abi::ADOPT),
        i64::from(abi::EVENTS),
        size_of::<abi::Event>() as i64,
        offset_of!(abi::Event, number) as i64,
        i64::from(abi::COSTS),
        i64::from(abi::COSTS_SPEAK),
        size_of::<abi::Cpu>() as i64,
        size_of::<abi::Member>() as i64,
        i64::from(abi::HAND_OVER),
        i64::from(abi::TEAM),
        offset_of!(abi::Team, helper) as i64,
        i64::from(abi::HELPER),
    ];
    assert_eq!(numbers, ours);
}

/// The flags of `decouple::driver::abi` and the requests of the upcalls are plain numbers, with the header's names.
#[test]
fn each_plain_number_is_the_headers() {
    let mut source = String::from("#include \"decouple.h\"\n");
    for line in [include_str!("../src/driver/abi.rs"), include_str!("../upcalls/src/driver.rs")]
        .into_iter()
        .flat_map(str::lines)
    {
        let words = Vec::from_iter(line.split([' ', ':', ';']).filter(|word| !word.is_empty()));
        if let ["pub", "const", name, "u32", "=", value] | ["const", name, "u64", "=", value] = words[..]
            && value.starts_with(|first: char| first.is_ascii_digit())
        {
            source += &format!("_Static_assert(DECOUPLE_{name} == {}, \"{name}\");\n", value.replace('_', ""));
        }
    }
    assert!(source.contains("DECOUPLE_CPU_LENDS") && source.contains("DECOUPLE_KEEP_BLOCK"), "{source}");
    let file = tempfile::Builder::new().suffix(".c").tempfile().unwrap();
    std::fs::write(&file, source).unwrap();
    let uapi = Path::new(env!("CARGO_MANIFEST_DIR")).join("../linux-guest-patches/files/include/uapi/linux");
    let compiled = Command::new("cc").args(["-fsyntax-only", "-I"]).arg(uapi).arg(file.path()).output().unwrap();
    assert!(compiled.status.success(), "{}", String::from_utf8_lossy(&compiled.stderr));
}
