//! `tacet health --prometheus`. Labels have only fixed words and numbers, never the text of a message.

use anyhow::Result;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;

use super::facts::Facts;
use crate::host::numbers;

type Labels = Vec<(&'static str, String)>;

fn family(samples: impl IntoIterator<Item = (Labels, i64)>) -> Family<Labels, Gauge> {
    let family = Family::<Labels, Gauge>::default();
    for (labels, value) in samples {
        family.get_or_create(&labels).set(value);
    }
    family
}

fn label(name: &'static str, value: &str) -> Labels {
    vec![(name, value.into())]
}

pub fn text(facts: &Facts) -> Result<String> {
    let mut registry = Registry::with_prefix("tacet");
    let cores = facts.loaded.as_ref().map_or(0, |loaded| numbers(&loaded.cores).len());
    for (name, help, value) in [
        (
            "healthy",
            "1 if the node can run decoupled jobs as it is configured",
            super::problems(facts).is_empty().into(),
        ),
        ("compute_cores", "The cores that threads can have", cores),
        ("warnings", "The warnings that tacet health --json lists", super::warnings(facts).len()),
    ] {
        registry.register(name, help, ConstGauge::new(value as i64));
    }
    let states = ["off", "boot", "siblings", "whole-cores"];
    let states = states.map(|state| (label("state", state), (state == super::state(facts)).into()));
    registry.register("state", "1 for the present state of the driver", family(states));
    let features = super::features(facts).map(|(name, is_off)| (label("feature", name), is_off.into()));
    registry.register("feature_off", "1 for a feature of the module that is switched off", family(features));
    let failures = [("crash", false), ("wrong-result", true)].map(|(kind, has_fault)| {
        let count = facts.journal.failures.iter().filter(|failure| failure.fault.is_some() == has_fault).count();
        (label("kind", kind), count as i64)
    });
    registry.register("recorded_failures", "The failures in /var/lib/tacet/stages.json", family(failures));
    // A gauge, because the count begins anew with each thread.
    let interruptions = facts.interruptions.iter().map(|of_core| {
        ([label("core", &of_core.core.to_string()), label("cause", &of_core.cause)].concat(), of_core.count as i64)
    });
    registry.register("interruptions", "Interruptions of a core's present or last thread", family(interruptions));
    let mut text = String::new();
    encode(&mut text, &registry)?;
    Ok(text)
}
