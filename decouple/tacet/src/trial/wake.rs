//! The price of a wake on this machine, for the option `--wake-ns` of mk's emulator.
//!
//! A system call on Linux wakes no CPU. A forwarded call after a pause wakes Linux's CPU from MWAIT. With siblings the
//! answer then wakes the compute core, too, whereas a whole core polls for the answer. So the difference between the two
//! calls is the time of one or two wakes. That difference also has the instructions of the forwarding, so the figure is an
//! upper bound, and an emulation with it does not favour Tacet.

use serde_json::Value;

/// The figure's key in the report.
pub const KEY: &str = "wake_us";
/// The greatest price that mk takes.
const MAX_OPTION_NS: f64 = 100_000.0;

/// `times` is the output of `corectl self-test --times`. Without MWAIT a call also waits for Linux's scheduler, and so
/// tells nothing about a wake.
pub fn microseconds(times: &Value, siblings: bool, has_mwait: bool) -> Option<f64> {
    let call = |system: &str| times[system]["call_after_1_ms_ns"].as_f64();
    let wakes = if siblings { 2.0 } else { 1.0 };
    has_mwait.then_some((call("decoupled")? - call("linux")?).max(0.0) / wakes / 1e3)
}

/// The report's line below the figures.
pub fn advice(microseconds: f64) -> String {
    let ns = (1e3 * microseconds).min(MAX_OPTION_NS);
    format!("To measure noise in the emulator with this price of a wake: tacet lab fwq --wake-ns {ns:.0}\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn times(linux: u32, decoupled: u32) -> Value {
        json!({"linux": {"call_after_1_ms_ns": linux}, "decoupled": {"call_after_1_ms_ns": decoupled}})
    }

    #[test]
    fn a_call_wakes_two_cpus_with_siblings_and_one_with_whole_cores() {
        assert_eq!(
            [true, false].map(|siblings| microseconds(&times(400, 3400), siblings, true)),
            [Some(1.5), Some(3.0)]
        );
        assert_eq!(microseconds(&times(400, 300), true, true), Some(0.0));
    }

    #[test]
    fn there_is_no_price_without_mwait_or_without_times() {
        assert_eq!(microseconds(&times(400, 3400), true, false), None);
        assert_eq!(microseconds(&Value::Null, true, true), None);
    }

    #[test]
    fn the_option_is_within_the_range_of_mk() {
        assert!(advice(1.1615).ends_with("--wake-ns 1162\n") && advice(250.0).ends_with("--wake-ns 100000\n"));
    }
}
