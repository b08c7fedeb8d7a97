//! The names of the systems on the command line. A verb shows the names of its release, and takes those of all verbs.

use crate::system_table::{SYSTEMS, System};
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use fwq::report::System as Metered;

/// The script of `mk run` sets these systems up, so no other verb with the meter offers them.
const RUN_ONLY: &[Metered] = &[Metered::VendorPartition, Metered::VendorSiblings];

/// The values of `mk run --systems`.
pub fn all() -> impl TypedValueParser<Value = Metered> {
    metered(&[], System::Guest)
}

/// The values of the other verbs' `--systems`.
pub fn measured() -> impl TypedValueParser<Value = Metered> {
    metered(RUN_ONLY, System::Guest)
}

/// The values of `--system`, where `tacet` has compute cores.
pub fn booted(except: &[Metered]) -> impl TypedValueParser<Value = Metered> + use<> {
    metered(&[except, RUN_ONLY].concat(), System::GuestDecoupled)
}

/// The values of a verb with parallel time.
pub fn offered(systems: &[System], name: fn(System) -> &'static str) -> impl TypedValueParser<Value = System> + use<> {
    parser(systems.iter().map(|&system| (system, value(system, name(system)))).collect())
}

/// `tacet` is the system that the first release called so in this verb.
fn metered(except: &[Metered], tacet: System) -> impl TypedValueParser<Value = Metered> + use<> {
    let offered = SYSTEMS.iter().filter_map(|row| {
        let (name, metered) = row.metered.filter(|(_, metered)| !except.contains(metered))?;
        let value = match row.system {
            System::GuestDecoupled if row.system == tacet => value(row.system, "tacet"),
            system => value(system, name).aliases((system == tacet).then_some("tacet")),
        };
        Some((metered, value))
    });
    parser(offered.collect())
}

fn value(system: System, shown: &'static str) -> PossibleValue {
    PossibleValue::new(shown).aliases(system.names().filter(|&name| name != shown)).help(system.row().about)
}

fn parser<T: Copy + Send + Sync + 'static>(values: Vec<(T, PossibleValue)>) -> impl TypedValueParser<Value = T> {
    PossibleValuesParser::new(values.iter().map(|(_, value)| value.clone()))
        .map(move |word| values.iter().find(|(_, value)| value.matches(&word, false)).expect("clap has checked").0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_tacet_keeps_both_of_its_released_meanings() {
        let command = clap::Command::new("mk");
        assert_eq!(measured().parse_ref(&command, None, "tacet".as_ref()).unwrap(), Metered::TacetStd);
        assert_eq!(booted(&[]).parse_ref(&command, None, "tacet".as_ref()).unwrap(), Metered::TacetDecoupled);
        assert!(booted(&[Metered::Bare]).parse_ref(&command, None, "bare".as_ref()).is_err());
    }

    #[test]
    fn each_verb_takes_the_names_of_the_other_verbs() {
        let (command, parallel) = (clap::Command::new("mk"), offered(&[System::Stock], System::name_in_scale));
        for name in ["stock", "linux", "vendor"] {
            assert_eq!(all().parse_ref(&command, None, name.as_ref()).unwrap(), Metered::Vendor);
            assert_eq!(parallel.parse_ref(&command, None, name.as_ref()).unwrap(), System::Stock);
        }
        assert!(parallel.parse_ref(&command, None, "tuned".as_ref()).is_err());
    }
}
