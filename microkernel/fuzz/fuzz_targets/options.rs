//! The root task's reading of the command line.
#![no_main]

use libfuzzer_sys::fuzz_target;
use plan::options;

fuzz_target!(|input: (u8, &[u8])| {
    let (cores, text) = input;
    let cores = u64::from(cores % 64) + 1;
    // The kernel passes on so many bytes (microkernel/src/boot.rs).
    let line = text[..text.len().min(1023)].split(|&b| b == 0).next().unwrap();
    match options::parse(line, cores) {
        Ok(options) => {
            assert!(
                (options.service.contains(0) || options.service.count() == 0)
                    && (cores as usize..abi::MAX_CORES).all(|core| !options.service.contains(core))
            );
            assert!(options.memory.is_none_or(|bytes| bytes >= 32 << 20));
            let line = std::str::from_utf8(line).expect("refused if not UTF-8");
            let rest: Vec<&str> = line.split_ascii_whitespace().filter(|word| !word.starts_with("tacet.")).collect();
            if let Ok(linux) = options.command_line("") {
                let (words, zeros) = linux.split_at(linux.iter().position(|&b| b == 0).expect("a zero at the end"));
                assert_eq!(words, rest.join(" ").as_bytes());
                assert!(zeros.iter().all(|&b| b == 0));
            }
            let own = |name: &str| line.split_ascii_whitespace().rev().find_map(|word| word.strip_prefix(name));
            let count = own("tacet.service=").and_then(|text| text.parse().ok());
            assert!(count.is_none_or(|count: usize| count == options.service.count()));
            assert_eq!(options.memory.is_some(), own("tacet.memory=").is_some());
        }
        Err(why) => {
            assert!(!why.to_string().is_empty() && (line.windows(6).any(|w| w == b"tacet.") || !line.is_ascii()))
        }
    }
});
