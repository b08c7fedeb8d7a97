//! The names of the systems on the command line.

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use fwq::report::System;

const NAMES: [(System, &str, &str); 8] = [
    (System::Vendor, "vendor", "Debian's kernel as shipped"),
    (System::VendorPartition, "vendor-partition", "Debian's kernel as shipped, ranks in an isolated cpuset partition"),
    (System::VendorTuned, "vendor-tuned", "Debian's kernel with isolated, tickless CPUs"),
    (System::TacetStd, "tacet-std", "Boot mode, the guest Linux on all cores, nothing decoupled"),
    (System::TacetDecoupled, "tacet-decoupled", "Boot mode, with compute cores"),
    (System::VendorDecoupled, "vendor-decoupled", "Debian's kernel as shipped with Tacet's module"),
    (System::VendorSiblings, "vendor-siblings", "The same in the sibling layout"),
    (System::Bare, "bare", "No system at all"),
];

/// The script of `mk run` sets these systems up, so no other verb offers them.
const RUN_ONLY: &[System] = &[System::VendorPartition, System::VendorSiblings];

/// The first release called the undecoupled system `tacet`.
fn with_old_name(system: System, name: &'static str) -> PossibleValue {
    PossibleValue::new(name).aliases((system == System::TacetStd).then_some("tacet"))
}

/// The values of `mk run --systems`.
pub fn all() -> impl TypedValueParser<Value = System> {
    parser(&[], with_old_name)
}

/// The values of the other verbs' `--systems`.
pub fn measured() -> impl TypedValueParser<Value = System> {
    parser(RUN_ONLY, with_old_name)
}

/// The values of `--system`, where `tacet` has compute cores.
pub fn booted(except: &[System]) -> impl TypedValueParser<Value = System> + use<> {
    parser(&[except, RUN_ONLY].concat(), |system, name| {
        PossibleValue::new(if system == System::TacetDecoupled { "tacet" } else { name })
    })
}

fn parser(
    except: &[System],
    value: fn(System, &'static str) -> PossibleValue,
) -> impl TypedValueParser<Value = System> + use<> {
    let offered = NAMES.into_iter().filter(|(system, ..)| !except.contains(system));
    PossibleValuesParser::new(offered.map(|(system, name, help)| value(system, name).help(help))).map(move |word| {
        let found = NAMES.into_iter().find(|(system, name, _)| value(*system, name).matches(&word, false));
        found.expect("clap has checked the word").0
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_tacet_keeps_both_of_its_released_meanings() {
        let command = clap::Command::new("mk");
        assert_eq!(measured().parse_ref(&command, None, "tacet".as_ref()).unwrap(), System::TacetStd);
        assert_eq!(booted(&[]).parse_ref(&command, None, "tacet".as_ref()).unwrap(), System::TacetDecoupled);
        assert!(booted(&[System::Bare]).parse_ref(&command, None, "bare".as_ref()).is_err());
    }
}
