//! The daemon's counters, and the Prometheus endpoint that serves them: GET /metrics.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use anyhow::Context;
use axum::Router;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use gossip_checkpoint::agent::vitals::Meter;
use gossip_core::report::{CoreSet, Report};
use gossip_core::seal::Rejected;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use serde::{Deserialize, Serialize};

/// Its name in the log, by which `RUST_LOG` chooses lines.
const LOG: &str = "gossip_mgr::metrics";
/// Time between two looks at the store of checkpoints.
const STORE_AGAIN: Duration = Duration::from_secs(5);

/// A label.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct Label {
    /// alive, suspect, dead; or why a datagram was dropped; or what failed.
    pub what: &'static str,
}

/// Failures that do not stop gossip.
#[derive(Clone, Copy, Debug)]
pub enum Failure {
    /// A datagram that the system did not send.
    Send,
    /// A line of the audit log that was not written.
    AuditLog,
    /// A hook that did not end with status 0 in time.
    Hook,
    /// A measurement in which something could not be read.
    Sensors,
    /// A checkpoint that did not come to its level.
    Checkpoint,
}

impl Failure {
    fn label(self) -> Label {
        let what = match self {
            Self::Send => "send",
            Self::AuditLog => "audit_log",
            Self::Hook => "hook",
            Self::Sensors => "sensors",
            Self::Checkpoint => "checkpoint",
        };
        Label { what }
    }
}

/// The counters as `status` shows them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Counters {
    /// Datagrams sent.
    pub sent: u64,
    /// Datagrams accepted.
    pub received: u64,
    /// Datagrams dropped as malformed, oversized or of another version.
    pub malformed: u64,
    /// Datagrams dropped as not authentic.
    pub not_authentic: u64,
    /// Datagrams dropped as replayed.
    pub replayed: u64,
    /// See [`Failure::Send`].
    pub send_failures: u64,
    /// See [`Failure::AuditLog`].
    pub audit_log_failures: u64,
    /// See [`Failure::Hook`].
    pub hook_failures: u64,
    /// See [`Failure::Sensors`].
    pub sensor_failures: u64,
}

const MALFORMED: Label = Label { what: "malformed" };
const NOT_AUTHENTIC: Label = Label { what: "not_authentic" };
const REPLAYED: Label = Label { what: "replayed" };

type Float = Gauge<f64, AtomicU64>;

/// The labels of a series that may be absent: none.
type Unlabelled = Vec<(String, String)>;

/// Sets a series, or removes it if there is no value.
fn show(series: &Family<Unlabelled, Float>, value: Option<f64>) {
    match value {
        Some(value) => {
            series.get_or_create(&Unlabelled::new()).set(value);
        }
        None => series.clear(),
    }
}

/// The gauges of this node's own report.
#[derive(Clone, Default)]
struct Measured {
    load: Float,
    compute_cores: Family<Label, Gauge>,
    memory: Gauge,
    memory_available: Gauge,
    /// Without a sensor there is no series.
    temperature: Family<Unlabelled, Float>,
    power: Family<Unlabelled, Gauge>,
}

/// The daemon's metrics.
#[derive(Clone, Default)]
pub struct Metrics {
    measured: Measured,
    /// Without a store, or without a job that has a checkpoint, there is no series.
    checkpoint_room: Family<Unlabelled, Float>,
    checkpoint_age: Family<Unlabelled, Float>,
    /// Nodes by state.
    pub nodes: Family<Label, Gauge>,
    /// Mean age of the board in seconds.
    pub mean_age: Float,
    /// Lifeguard's local health.
    pub local_health: Gauge,
    /// Datagrams sent.
    pub sent: Counter,
    /// Datagrams accepted.
    pub received: Counter,
    dropped: Family<Label, Counter>,
    /// Nodes declared dead by this one.
    pub deaths: Counter,
    /// Suspicions of this node.
    pub suspicions: Counter,
    failures: Family<Label, Counter>,
}

impl Metrics {
    /// Counts a dropped datagram.
    pub fn dropped(&self, why: Rejected) {
        let label = match why {
            // Its sender says the same in this version.
            Rejected::Superseded(_) => return,
            Rejected::NotAuthentic => NOT_AUTHENTIC,
            Rejected::Replayed | Rejected::Outdated { .. } => REPLAYED,
            Rejected::Malformed | Rejected::Oversized | Rejected::Version => MALFORMED,
        };
        self.dropped.get_or_create(&label).inc();
    }

    /// Tells what was measured.
    pub fn measured(&self, report: &Report) {
        let Measured { load, compute_cores, memory, memory_available, temperature, power } = &self.measured;
        load.set(report.mean_load() / 100.0);
        let free = report.compute_free.as_ref().map_or(0, CoreSet::len);
        compute_cores.get_or_create(&Label { what: "free" }).set(free.into());
        compute_cores.get_or_create(&Label { what: "used" }).set(report.compute_used.unwrap_or(0).into());
        memory.set((report.memory_total * 1024) as i64);
        memory_available.set((report.memory_free * 1024) as i64);
        show(temperature, report.temperature.map(|tenths| f64::from(tenths) / 10.0));
        match report.power {
            Some(watts) => {
                power.get_or_create(&Unlabelled::new()).set(watts.into());
            }
            None => power.clear(),
        }
    }

    /// Renews the gauges of the store of checkpoints from now on, in a thread of its own: the store's disk may be slow.
    ///
    /// # Errors
    /// If the system gives no thread.
    pub fn watch_store(&self, meter: Meter) -> std::io::Result<()> {
        let (room, age) = (self.checkpoint_room.clone(), self.checkpoint_age.clone());
        let watch = move || {
            loop {
                let vitals = meter.read().ok();
                show(&room, vitals.map(|vitals| vitals.room as f64));
                show(&age, vitals.and_then(|vitals| vitals.age).map(|age| age.as_secs_f64()));
                std::thread::sleep(STORE_AGAIN);
            }
        };
        std::thread::Builder::new().name("store".into()).spawn(watch).map(drop)
    }

    /// The counter of a kind of failure.
    pub fn failures(&self, what: Failure) -> Counter {
        self.failures.get_or_create(&what.label()).clone()
    }

    /// All counters of datagrams and failures.
    pub fn counters(&self) -> Counters {
        let dropped = |label| self.dropped.get_or_create(&label).get();
        let failures = |what| self.failures(what).get();
        // No counter of `status`: `gossip-mgr jobs` tells which.
        failures(Failure::Checkpoint);
        Counters {
            sent: self.sent.get(),
            received: self.received.get(),
            malformed: dropped(MALFORMED),
            not_authentic: dropped(NOT_AUTHENTIC),
            replayed: dropped(REPLAYED),
            send_failures: failures(Failure::Send),
            audit_log_failures: failures(Failure::AuditLog),
            hook_failures: failures(Failure::Hook),
            sensor_failures: failures(Failure::Sensors),
        }
    }

    fn registry(&self) -> Registry {
        // A series that begins with its first event would hide that one from `increase()`.
        self.counters();
        self.measured(&Report::default());
        for what in ["alive", "suspect", "dead", "left"] {
            self.nodes.get_or_create(&Label { what }).set(0);
        }
        let mut registry = Registry::with_prefix("gossip_mgr");
        registry.register("nodes", "Nodes by state", self.nodes.clone());
        registry.register("board_mean_age_seconds", "Mean age of the board", self.mean_age.clone());
        registry.register("local_health", "0 is good, 8 is bad", self.local_health.clone());
        registry.register("datagrams_sent", "Datagrams sent", self.sent.clone());
        registry.register("datagrams_received", "Datagrams accepted", self.received.clone());
        registry.register("datagrams_dropped", "Datagrams dropped", self.dropped.clone());
        registry.register("deaths", "Nodes declared dead by this one", self.deaths.clone());
        registry.register("suspicions", "Suspicions of this node", self.suspicions.clone());
        registry.register("failures", "Failures that did not stop gossip", self.failures.clone());
        let Measured { load, compute_cores, memory, memory_available, temperature, power } = self.measured.clone();
        registry.register("load_ratio", "Mean load of Linux's cores, 0 to 1", load);
        registry.register("compute_cores", "Compute cores, free and used", compute_cores);
        registry.register("memory_bytes", "Main memory", memory);
        registry.register("memory_available_bytes", "Memory available to new programs", memory_available);
        registry.register("temperature_celsius", "Highest temperature", temperature);
        registry.register("power_watts", "Power of processors and memory", power);
        registry.register("checkpoint_room_bytes", "Room left in the store", self.checkpoint_room.clone());
        let help = "Age of a running job's newest checkpoint, the highest of this node";
        registry.register("checkpoint_age_seconds", help, self.checkpoint_age.clone());
        registry
    }

    /// Serves the metrics on `listen` until the runtime ends.
    ///
    /// # Errors
    /// If the address cannot be bound.
    pub async fn serve(&self, listen: SocketAddr) -> anyhow::Result<()> {
        let registry = Arc::new(self.registry());
        let answer = move || {
            let registry = Arc::clone(&registry);
            async move { text(&registry) }
        };
        let listener = tokio::net::TcpListener::bind(listen)
            .await
            .with_context(|| format!("metrics.listen: cannot bind TCP {listen}"))?;
        let app = Router::new().route("/metrics", get(answer));
        tokio::spawn(async move {
            if let Err(error) = axum::serve(listener, app).await {
                tracing::warn!(target: LOG, %error, "the metrics endpoint ended");
            }
        });
        Ok(())
    }
}

fn text(registry: &Registry) -> Response {
    let mut body = String::new();
    match encode(&mut body, registry) {
        Ok(()) => {
            let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
            ([(header::CONTENT_TYPE, kind)], body).into_response()
        }
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DASHBOARD: &str = include_str!("../../dist/grafana.json");

    #[test]
    fn the_dashboard_asks_for_metrics_that_there_are() {
        let dashboard: serde_json::Value = serde_json::from_str(DASHBOARD).unwrap();
        let panels = dashboard["panels"].as_array().unwrap();
        let asked = panels.iter().flat_map(|panel| panel["targets"].as_array().unwrap());
        let mut text = String::new();
        let metrics = Metrics::default();
        let registry = metrics.registry();
        metrics.measured(&Report { temperature: Some(400), power: Some(90), ..Report::default() });
        encode(&mut text, &registry).unwrap();
        let mut count = 0;
        for expression in asked.map(|target| target["expr"].as_str().unwrap()) {
            let words = expression.split(|c: char| !c.is_alphanumeric() && c != '_');
            for name in words.filter(|word| word.starts_with("gossip_mgr_")) {
                let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
                let line = format!("# TYPE {} {kind}\n", name.trim_end_matches("_total"));
                assert!(text.contains(&line), "{name}:\n{text}");
                count += 1;
            }
        }
        assert!(count > 8, "{count}");
    }
}
