//! Names the functions in the samples that the emulator prints beside the console.

use std::collections::BTreeMap;

/// The addresses of one measurement.
pub struct Samples {
    period_ns: u32,
    addresses: Vec<u64>,
}

/// A line `samples PERIOD` begins a measurement, and a line `CPU ADDRESS` is a sample.
pub fn samples(console: &str) -> Vec<Samples> {
    let mut all: Vec<Samples> = Vec::new();
    for (first, second) in console.lines().filter_map(|line| line.split_once(' ')) {
        if let ("samples", Ok(period_ns @ 1..)) = (first, second.parse()) {
            all.push(Samples { period_ns, addresses: Vec::new() });
        } else if let (Some(last), Ok(_), 16) = (all.last_mut(), first.parse::<u32>(), second.len()) {
            last.addresses.extend(u64::from_str_radix(second, 16));
        }
    }
    all
}

impl Samples {
    /// The functions with the most milliseconds, summed over all CPUs. `symbols` has lines of /proc/kallsyms.
    pub fn busiest(&self, symbols: &str) -> Vec<(String, f64)> {
        let mut starts = BTreeMap::new();
        for mut words in symbols.lines().map(str::split_whitespace) {
            starts.extend(words.next().and_then(|address| u64::from_str_radix(address, 16).ok()).zip(words.nth(1)));
        }
        let mut times: BTreeMap<&str, f64> = BTreeMap::new();
        for &address in &self.addresses {
            // The microkernel lies below Linux. Nearly all of its time is the wait for Linux's answers.
            let name = starts.range(..=address).next_back().map_or("(microkernel)", |(_, name)| name);
            *times.entry(name).or_default() += f64::from(self.period_ns) / 1e6;
        }
        let mut times: Vec<_> = times.into_iter().map(|(name, ms)| (name.to_owned(), ms)).collect();
        times.sort_by(|a, b| b.1.total_cmp(&a.1));
        times
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_sample_belongs_to_the_function_before_its_address() {
        let console =
            "samples 1000000\n0 ffffffff81000010\non: yes\n2 ffffffff81000020\n1 ffffffff80000000\nsamples 0\n";
        let [samples] = &super::samples(console)[..] else { panic!("one measurement") };
        let found = samples.busiest("ffffffff81000000 T first\nffffffff81000100 t second\t[decouple]\n");
        assert_eq!(found, [("first".to_owned(), 2.0), ("(microkernel)".to_owned(), 1.0)]);
    }
}
