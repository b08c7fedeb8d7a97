//! `gossip-mgr run`: one node on a real network.

pub mod advice;
mod audit;
mod broker;
mod calls;
mod cells;
pub mod control;
mod hook;
mod incarnation;
mod metrics;
mod pace;
mod programs;
mod sensors;
mod service_cores;
mod twin;
pub mod view;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context;
use gossip::Kind;
use gossip_checkpoint::agent::Agent;
use gossip_core::board::{Micros, expected_age};
use gossip_core::detector::Verdict;
use gossip_core::node::wire::Packet;
use gossip_core::node::{Event, Member, Node, Output};
use gossip_core::report::{CoreSet, Report};
use gossip_core::seal::{MAX_DATAGRAM, Opener, Rejected, Sealer};
use gossip_process::{interruption, open_files};
use nix::sys::signal::Signal;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::UCred;
use tokio::net::{UdpSocket, UnixStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc::{Receiver, channel};
use tokio::task::yield_now;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tracing::{debug, info, warn};

use crate::checkpoint::maintenance;
use crate::checkpoint::{self, Known};
use crate::config::key::{self, KeyError};
use crate::config::{Config, ConfigError};
use advice::{Advice, Adviser, decide};
use broker::Broker;
use cells::Cells;
use control::{Request, Response, Versioned, Visits};
use metrics::{Failure, Label, Metrics};
use programs::{Failures, Grant, Programs};
use sensors::Sensors;
use service_cores::ServiceCores;
use view::{Explained, NodeStatus, Status};

/// Time between two occasions to join; while no other node is known each is used.
const JOIN_AGAIN: Duration = Duration::from_secs(1);
/// Occasions to join after which it is told that no seed answers.
const JOINS_BEFORE_WARNING: u32 = 5;
/// Every so many occasions seeds that are no members are asked although other nodes are known: the two
/// sides of a partition that lasted long have forgotten each other.
const ASK_ABSENT_SEEDS: u32 = 10;
/// How long a client of the control socket may take for a question, and for taking the answer.
const PATIENCE: Duration = Duration::from_secs(5);
/// Bytes of a question; a program names its cores.
const LONGEST_QUESTION: u64 = 16_384;
/// How long the start waits for the first measurement.
const FIRST_REPORT: Duration = Duration::from_secs(1);
/// Time between two looks at the file of `gossip-mgr maintenance`.
const MAINTENANCE_LOOK: Duration = Duration::from_millis(250);
/// Datagrams that are taken in one go. More may wait, but so does what is to be done by the clock.
const BATCH: usize = 256;

/// Why the daemon did not start or had to end.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The configuration is wrong.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The key is not usable.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The agent of checkpoints cannot start as it is configured.
    #[error(transparent)]
    Checkpoint(#[from] gossip_checkpoint::agent::StartError),
    /// Anything else.
    #[error(transparent)]
    Other(#[from] anyhow::Error),
}

/// Machines outside of the cluster that the log tells of.
const STRANGERS: usize = 32;

struct Daemon {
    config: Config,
    /// This node's newest.
    report: Report,
    /// Why this node is in maintenance.
    maintenance: Option<String>,
    node: Node,
    key: gossip_core::seal::Key,
    sealer: Sealer,
    opener: Opener,
    /// Nodes that were told why their datagrams are dropped, and when.
    corrected: BTreeMap<SocketAddr, Instant>,
    begin: Instant,
    metrics: Metrics,
    adviser: Adviser,
    outgoing: Vec<(SocketAddr, Vec<u8>)>,
    /// The nodes that are shown, dead ones too until they are forgotten, with their incarnations.
    known: BTreeMap<SocketAddr, u64>,
    /// Their host names, as they reported them: the board forgets dead nodes.
    names: BTreeMap<SocketAddr, String>,
    /// Whether the log has told of another node with this one's address.
    has_twin: bool,
    /// Signs of such a node.
    outdated: twin::Words,
    /// Machines whose datagrams are dropped, of which the log has told.
    strangers: BTreeSet<(IpAddr, bool)>,
    /// Occasions to join, all and since another node was known.
    joins: u32,
    joins_alone: u32,
    programs: Programs,
    broker: Option<Broker>,
    visits: Visits,
    service_cores: ServiceCores,
    failures: Failures,
    /// Nodes that this one found dead, of which it tells the scheduler.
    down: BTreeSet<SocketAddr>,
}

/// Runs a node until SIGTERM or SIGINT.
///
/// # Errors
/// [`RunError`] if it cannot start.
pub fn run(mut config: Config) -> Result<(), RunError> {
    if config.advice.hook_events == Some(false) && !std::mem::replace(&mut config.advice.dry_run, true) {
        warn!(
            "a hook gets all events, so this is a dry run: let the hook look at `event`, and remove advice.hook_events"
        );
    }
    let key = match &config.node.key_file {
        Some(path) => key::load(path)?,
        None => key::lonely()?,
    };
    // Its threads end with the process; the socket goes with it.
    let known = Arc::new(Known { maintenance: config.maintenance_file(), ..Known::default() });
    let section = config.checkpoint.as_ref();
    let agent = section.map(|section| checkpoint::start(section, &key, Arc::clone(&known))).transpose()?;
    open_files::allow_most().context("cannot raise the number of open files")?;
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().context("cannot start the runtime")?;
    let local = tokio::task::LocalSet::new();
    Ok(local.block_on(&runtime, serve(config, key, known, agent))?)
}

async fn serve(
    config: Config,
    key: gossip_core::seal::Key,
    shared: Arc<Known>,
    agent: Option<Agent>,
) -> anyhow::Result<()> {
    let socket = UdpSocket::bind(config.node.listen)
        .await
        .with_context(|| format!("node.listen: cannot bind UDP {}", config.node.listen))?;
    let (control, _guard) = control::listen(&config.control.served())?;
    let socket_path = config.control.served().display().to_string();
    let metrics = Metrics::default();
    if let Some(listen) = config.metrics.listen {
        metrics.serve(listen).await?;
        if let Some(agent) = &agent {
            metrics.watch_store(agent.meter()).context("cannot start the thread that measures the store")?;
        }
    }
    let addr = config.advertised();
    let incarnation = incarnation::next(&config.node.state_dir, addr);
    let me = Member { addr, incarnation };
    let mut sensors = Sensors::new(config.sensors.clone());
    let mut measured = poll("sensors", Duration::from_millis(config.sensors.interval_ms), move || sensors.read())?;
    let file = config.maintenance_file();
    let mut maintained = poll("maintenance", MAINTENANCE_LOOK, move || maintenance::reason(&file))?;
    let mut node = Node::new(config.settings(), me, incarnation ^ u64::from(std::process::id()), 0);
    let report = timeout(FIRST_REPORT, measured.recv()).await.ok().flatten().unwrap_or_default();
    node.set_report(report.clone());
    let maintenance = timeout(FIRST_REPORT, maintained.recv()).await.ok().flatten().flatten();
    info!(node = %addr, incarnation, seeds = ?config.node.seeds, control = socket_path, "started");

    let mut tick = interval(Duration::from_micros(node.tick_interval()));
    let mut advise = interval(Duration::from_secs(config.advice.interval_s));
    let mut join = interval(JOIN_AGAIN);
    let mut size = interval(Duration::from_millis(config.broker.clone().unwrap_or_default().interval_ms));
    let has_broker = config.broker.is_some();
    for timer in [&mut tick, &mut advise, &mut join, &mut size] {
        timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    }
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // A terminal that closes ends it in order, unless `nohup` started it.
    let mut hangup = if interruption::is_ignored(Signal::SIGHUP) { None } else { Some(signal(SignalKind::hangup())?) };

    let adviser = Adviser::new(config.advice.clone(), &metrics).context("cannot start the audit log's thread")?;
    adviser.start(addr);
    let daemon = Rc::new(RefCell::new(Daemon {
        broker: config.broker.clone().map(|section| Broker::new(section, adviser.notes(addr))),
        adviser,
        node,
        sealer: Sealer::new(key.clone(), addr, incarnation),
        opener: Opener::new(key.clone(), addr),
        key,
        corrected: BTreeMap::new(),
        begin: Instant::now(),
        metrics,
        outgoing: Vec::new(),
        known: BTreeMap::new(),
        names: BTreeMap::new(),
        has_twin: false,
        outdated: twin::Words::default(),
        strangers: BTreeSet::new(),
        report,
        maintenance,
        joins: 0,
        joins_alone: 0,
        programs: Programs::default(),
        visits: Visits::default(),
        service_cores: ServiceCores::default(),
        failures: Failures::default(),
        down: BTreeSet::new(),
        config,
    }));
    let mut buffer = vec![0; MAX_DATAGRAM + 1];
    loop {
        // Which of those that are ready comes first is left to chance, so that no flood starves the others.
        tokio::select! {
            _ = terminate.recv() => break,
            _ = interrupt.recv() => break,
            Some(()) = async { hangup.as_mut()?.recv().await } => break,
            readable = socket.readable() => {
                readable?;
                drain(&socket, &daemon, &mut buffer);
                // While the socket never runs dry, only this lets the runtime look at the clock and at other sockets.
                yield_now().await;
            }
            _ = tick.tick() => {
                // Datagrams that wait in the socket arrived before this tick, and may be evidence of life: take them
                // first.
                drain(&socket, &daemon, &mut buffer);
                daemon.borrow_mut().tick();
            }
            Some(report) = measured.recv() => {
                shared.is_failing.store(report.health.hot, Ordering::Relaxed);
                daemon.borrow_mut().sensed(report);
            }
            Some(reason) = maintained.recv() => daemon.borrow_mut().maintenance = reason,
            _ = advise.tick() => daemon.borrow_mut().advise(),
            _ = size.tick(), if has_broker => daemon.borrow_mut().size(),
            _ = join.tick() => {
                daemon.borrow_mut().join();
                let failures = daemon.borrow().metrics.failures(Failure::Checkpoint);
                failures.inc_by(agent.as_ref().map_or(0, Agent::failures) - failures.get());
                *shared.away.lock().unwrap_or_else(PoisonError::into_inner) = daemon.borrow().away();
            }
            accepted = control.accept() => match accepted {
                Ok((stream, _)) => {
                    let answered = answer(stream, Rc::clone(&daemon));
                    tokio::task::spawn_local(async {
                        answered.await.unwrap_or_else(|error| debug!(%error, "control client dropped"));
                    });
                }
                Err(error) => warn!(%error, "control connection failed"),
            },
        }
        transmit(&socket, &daemon).await;
    }
    info!("leaving");
    {
        let mut daemon = daemon.borrow_mut();
        let now = daemon.now();
        daemon.node.leave(now);
        daemon.collect();
    }
    transmit(&socket, &daemon).await;
    Ok(())
}

/// Calls `read` again and again in a thread of its own: a sensor or a file server may take seconds to answer.
fn poll<T: Send + 'static>(
    name: &str,
    pause: Duration,
    mut read: impl FnMut() -> T + Send + 'static,
) -> anyhow::Result<Receiver<T>> {
    let (readings, taken) = channel(1);
    let thread = std::thread::Builder::new().name(name.into()).spawn(move || {
        while readings.blocking_send(read()).is_ok() {
            std::thread::sleep(pause);
        }
    });
    thread.with_context(|| format!("cannot start the thread `{name}`"))?;
    Ok(taken)
}

fn drain(socket: &UdpSocket, daemon: &RefCell<Daemon>, buffer: &mut [u8]) {
    let mut daemon = daemon.borrow_mut();
    // ICMP errors of earlier sends also show up here: they say nothing of use.
    for _ in 0..BATCH {
        match socket.try_recv_from(buffer) {
            Ok((length, from)) => daemon.receive(from.ip(), &buffer[..length]),
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => break,
            Err(_) => {}
        }
    }
}

async fn transmit(socket: &UdpSocket, daemon: &RefCell<Daemon>) {
    let outgoing = std::mem::take(&mut daemon.borrow_mut().outgoing);
    for (to, datagram) in outgoing {
        let sent = socket.send_to(&datagram, to).await;
        let metrics = &daemon.borrow().metrics;
        match sent {
            Ok(_) => metrics.sent.inc(),
            Err(_) => metrics.failures(Failure::Send).inc(),
        };
    }
}

impl Daemon {
    fn now(&self) -> Micros {
        self.begin.elapsed().as_micros() as Micros
    }

    fn receive(&mut self, machine: IpAddr, datagram: &[u8]) {
        let now = self.now();
        let opened = self.opener.open(datagram).and_then(|(from, payload)| {
            // The datagram is authentic. If it cannot be decoded, the sender runs a newer release.
            let packet = Packet::decode(payload).ok_or(Rejected::Version)?;
            Ok((from, packet))
        });
        match opened {
            Ok((from, _)) if from == self.node.me().addr => self.tell_of_twin(),
            Ok((from, packet)) => {
                if let Packet::Outgrown { newest } = packet
                    && self.outdated.prove_twin(newest, self.node.me().incarnation, now)
                {
                    self.tell_of_twin();
                }
                self.metrics.received.inc();
                self.node.receive(now, from, packet);
                self.collect();
            }
            Err(rejected) => {
                self.metrics.dropped(rejected);
                debug!(%rejected, "datagram dropped");
                match rejected {
                    Rejected::Outdated { sender, newest } => self.correct(sender, &Packet::Outgrown { newest }),
                    // No question has this token. The answer only shows the version that this node speaks.
                    Rejected::Superseded(sender) => self.correct(sender, &Packet::Ack { token: 0 }),
                    _ => {}
                }
                self.tell_of_stranger(machine, rejected);
            }
        }
    }

    /// Logs each machine once, and only the first few: anybody can send datagrams under any sender's address.
    fn tell_of_stranger(&mut self, machine: IpAddr, rejected: Rejected) {
        let is_other_release = rejected == Rejected::Version;
        if !matches!(rejected, Rejected::Version | Rejected::NotAuthentic)
            || self.strangers.len() == STRANGERS
            || !self.strangers.insert((machine, is_other_release))
        {
            return;
        }
        if is_other_release {
            warn!(%machine, "it speaks another version of the protocol: install the same release on all nodes");
        } else {
            warn!(
                me = %self.node.me().addr,
                %machine,
                "its datagrams are not authentic: it has another key, or it sends to an address that is not this node's \
                 node.advertise (a network card's other address in its seeds)"
            );
        }
    }

    /// Lets a node know why its datagrams are dropped, each once in a while: a datagram may also be a replay.
    fn correct(&mut self, node: SocketAddr, packet: &Packet) {
        let now = Instant::now();
        let is_told = |told: &Instant| now.duration_since(*told) < JOIN_AGAIN;
        self.corrected.retain(|_, told| is_told(told));
        if self.corrected.len() < STRANGERS && self.corrected.insert(node, now).is_none() {
            self.outgoing.push((node, self.sealer.seal(node, &packet.encode())));
        }
    }

    /// Logged once, because the signs come again and again.
    fn tell_of_twin(&mut self) {
        if !std::mem::replace(&mut self.has_twin, true) {
            let me = self.node.me().addr;
            warn!(%me, "another node says that it is this one: give each its own node.listen or node.advertise");
        }
    }

    fn tick(&mut self) {
        let now = self.now();
        self.node.tick(now);
        self.collect();
    }

    fn sensed(&mut self, report: Report) {
        self.metrics.failures(Failure::Sensors).inc_by(report.health.sensors_failed.into());
        self.metrics.measured(&report);
        self.node.set_report(report.clone());
        self.report = report;
        for (node, entry) in self.node.board().entries() {
            if self.names.get(node) != Some(&entry.report.name) {
                self.names.insert(*node, entry.report.name.clone());
            }
        }
    }

    fn join(&mut self) {
        let seeds = self.absent_seeds();
        let alone = self.node.members().next().is_none();
        if alone || self.joins.is_multiple_of(ASK_ABSENT_SEEDS) {
            let now = self.now();
            self.node.join(&seeds, now);
            self.collect();
        }
        self.joins += 1;
        self.joins_alone = if alone { self.joins_alone + 1 } else { 0 };
        if self.joins_alone == JOINS_BEFORE_WARNING && !seeds.is_empty() {
            warn!(?seeds, "no seed has answered: is gossip-mgr running there, with the same key? Asking on");
        }
        self.tell_metrics();
    }

    fn tell_metrics(&self) {
        let status = self.status();
        for what in ["alive", "suspect", "dead", "left"] {
            let count = status.nodes.iter().filter(|n| n.state == what).count();
            self.metrics.nodes.get_or_create(&Label { what }).set(count as i64);
        }
        self.metrics.mean_age.set(status.mean_age_s.unwrap_or_default());
        self.metrics.local_health.set(status.local_health.into());
    }

    /// The seeds that are no members.
    fn absent_seeds(&self) -> Vec<SocketAddr> {
        let me = self.node.me().addr;
        let is_member = |seed| self.node.members().any(|member| member.addr == seed);
        self.config.node.seeds.iter().copied().filter(|&seed| seed != me && !is_member(seed)).collect()
    }

    /// The same while no other node is known; later none.
    fn unanswered_seeds(&self) -> Vec<SocketAddr> {
        match self.node.members().next() {
            None => self.absent_seeds(),
            Some(_) => Vec::new(),
        }
    }

    fn advise(&mut self) {
        let now = self.now();
        let me = self.node.me().addr;
        let stale = 30 * self.config.settings().gossip_interval + 5_000_000;
        let maintenance = self.maintenance.clone();
        let mut advice = decide(self.node.board(), me, self.config.advice.threshold, stale, now, maintenance, |node| {
            self.node.verdict(node) == Some(&Verdict::Alive)
        });
        advice.extend(self.service_cores.decide(&self.report, now));
        self.down.retain(|&node| matches!(self.node.verdict(node), Some(Verdict::Dead { .. })));
        advice.extend(self.down.iter().map(|&dead| Advice::NodeDown { dead, name: self.name(dead) }));
        self.adviser.take(me, advice);
    }

    /// Takes the node's packets, to be sent, and its events.
    fn collect(&mut self) {
        for output in self.node.drain() {
            match output {
                Output::Send(to, packet) => self.outgoing.push((to, self.sealer.seal(to, &packet.encode()))),
                Output::Event(event) => self.note(event),
            }
        }
    }

    fn note(&mut self, event: Event) {
        match event {
            Event::Joined(member) | Event::Restarted(member) => {
                self.known.insert(member.addr, member.incarnation);
                info!(node = %member.addr, incarnation = member.incarnation, "node joined");
            }
            Event::Suspected(node) => {
                self.metrics.suspicions.inc();
                info!(%node, "node suspected");
            }
            Event::Cleared(node) => info!(%node, "suspicion cleared"),
            Event::Died(node) => {
                self.metrics.deaths.inc();
                self.failures.note(self.name(node));
                warn!(%node, "node declared dead");
                if self.node.sees_most(self.now()) {
                    self.down.insert(node);
                    self.advise();
                }
            }
            Event::Gone(node) => {
                self.failures.note(self.name(node));
                warn!(%node, "node gone: another one declared it dead");
            }
            Event::Left(node) => info!(%node, "node left"),
            Event::Revived(node) => warn!(%node, "node alive after all"),
            Event::Forgotten(node) => {
                self.known.remove(&node);
                self.names.remove(&node);
                info!(%node, "dead node forgotten");
            }
            Event::Outgrown(incarnation) => {
                let me = self.node.me().addr;
                warn!(
                    incarnation,
                    "the others know of a later life of this node: was its clock set back, or has another node its address? It \
                     begins a new one"
                );
                self.sealer = Sealer::new(self.key.clone(), me, incarnation);
                // Syncing a file may take seconds on a busy disk, and gossip must not wait for that.
                let state = self.config.node.state_dir.clone();
                let noted = std::thread::Builder::new().spawn(move || incarnation::note(&state, me, incarnation));
                if let Err(error) = noted {
                    warn!(%error, "no thread to keep the new incarnation");
                }
            }
            Event::Rejoined(incarnation) => {
                warn!(incarnation, "the others took this node for dead; rejoined");
            }
        }
    }

    fn status(&self) -> Status {
        let now = self.now();
        let me = self.node.me();
        let board = self.node.board();
        let seconds = |micros: Micros| micros as f64 / 1e6;
        let everybody = self.known.iter().map(|(&addr, &incarnation)| Member { addr, incarnation });
        let nodes: Vec<NodeStatus> = std::iter::once(me)
            .chain(everybody)
            .map(|Member { addr: node, incarnation }| {
                let entry = board.get(&node);
                NodeStatus {
                    node,
                    name: self.names.get(&node).cloned(),
                    incarnation,
                    state: if node == me.addr { "alive" } else { self.state(node) }.into(),
                    age_s: entry.map(|e| seconds(now.saturating_sub(e.made_at))),
                    report: entry.map(|e| e.report.clone()),
                }
            })
            .collect();
        // A master has other colonies' reports too, which are older than the model says.
        let near: BTreeSet<SocketAddr> = self.node.colony_members().collect();
        let ages: Vec<f64> = nodes.iter().filter(|n| near.contains(&n.node)).filter_map(|n| n.age_s).collect();
        let settings = self.config.settings();
        let interval = seconds(settings.gossip_interval);
        let mean = ages.iter().sum::<f64>() / ages.len().max(1) as f64;
        // The model counts the own entry, of age 0, among the n.
        let n = ages.len() as u32 + 1;
        let expected = expected_age(n, settings.window, 0.0) * interval * f64::from(n) / f64::from(n - 1).max(1.0);
        Status {
            version: gossip::PROTOCOL,
            node: me.addr,
            incarnation: me.incarnation,
            uptime_s: seconds(now),
            local_health: self.node.local_health(),
            mean_age_s: (!ages.is_empty()).then_some(mean),
            expected_age_s: (!ages.is_empty()).then_some(expected),
            unanswered_seeds: self.unanswered_seeds(),
            colony: self.node.colony().len(),
            masters: self.node.masters(),
            advice: self.adviser.current().to_vec(),
            dry_run: self.config.advice.dry_run,
            counters: self.metrics.counters(),
            nodes,
            programs: Vec::new(),
        }
    }

    /// The cores that no thread uses.
    fn idle_cores(&self) -> CoreSet {
        // Without Tacet there are no cores that belong to one program only: any may be shared out.
        self.report.compute_free.clone().unwrap_or_else(|| (0..self.report.core_load.len() as u16).collect())
    }

    /// A round of the broker.
    fn size(&mut self) {
        let idle = self.idle_cores();
        match (Cells::read(&self.config.sensors.cells), &mut self.broker) {
            (Ok(cells), Some(broker)) => broker.decide(&mut self.programs, &cells, idle.iter()),
            // Programs that ask for cores get the same error.
            (Err(reason), _) => debug!(reason, "the broker waits"),
            (_, None) => {}
        }
    }

    /// The answer to a program's message.
    fn news(&mut self, visit: u64, pid: i32, told: gossip::Told) -> Result<gossip::News, String> {
        let sensors = &self.config.sensors;
        let cells = if told.wanted > 0 { Cells::read(&sensors.cells)? } else { Cells::default() };
        let (cell, idle) = match cells.of_process(&sensors.proc, pid) {
            Some((name, cell)) => (Some(name), cell.cores().to_vec()),
            None => (None, self.idle_cores().iter().filter(|&core| !cells.have(core)).collect()),
        };
        let ignored = told.target.and_then(|_| broker::ignores(self.config.broker.as_ref(), cell));
        let Grant { cores, due: cores_due, missed } = self.programs.tell(visit, pid, cell, told, &idle);
        let missed = missed.or(ignored);
        let failed_nodes = self.failures.since(visit);
        let advice = self.adviser.current().iter().find_map(|advice| {
            let (kind, node) = match advice {
                Advice::Drain { .. } => (Kind::Leave, None),
                Advice::GiveWork { to, .. } => (Kind::GiveWork, Some(to)),
                Advice::TakeWork { from, .. } => (Kind::TakeWork, Some(from)),
                Advice::ReserveCores { to, .. } => (Kind::CoresElsewhere, Some(to)),
                Advice::AddServiceCore { .. } | Advice::NodeDown { .. } | Advice::Newer => return None,
            };
            Some(gossip::Advice { kind, node: node.map(|&node| self.name(node)) })
        });
        Ok(gossip::News { cores, cores_due, failed_nodes, advice, missed })
    }

    /// A node's host name, or its address while it has not reported.
    fn name(&self, node: SocketAddr) -> String {
        self.names.get(&node).cloned().unwrap_or_else(|| node.to_string())
    }

    fn state(&self, node: SocketAddr) -> &'static str {
        match self.node.verdict(node) {
            Some(Verdict::Alive) => "alive",
            Some(Verdict::Suspect { .. }) => "suspect",
            Some(Verdict::Left { .. }) => "left",
            Some(Verdict::Dead { .. }) | None => "dead",
        }
    }

    /// Nodes that do not answer, as far as is known.
    fn away(&self) -> BTreeSet<SocketAddr> {
        self.known.keys().copied().filter(|&node| self.state(node) != "alive").collect()
    }

    fn explain(&self, node: SocketAddr) -> Response {
        let now = self.now();
        let Some(known) = self.node.explain(node, now) else {
            let hint = if node == self.node.me().addr {
                "that is this node"
            } else {
                "no such node; `gossip-mgr members` lists those that are known"
            };
            return Response::Error(format!("nothing to explain about {node}: {hint}"));
        };
        let seconds = |micros: Micros| micros as f64 / 1e6;
        Response::Explained(Explained {
            node,
            state: self.state(node).into(),
            silence_s: seconds(known.silence),
            mean_gap_s: known.mean_gap.map(seconds),
            phi: known.phi,
            confirmations: known.confirmers,
            dies_in_s: known.dies_at.map(|at| seconds(at.saturating_sub(now))),
            answered: known.answered,
            missed: known.missed,
        })
    }
}

/// A connection to the control socket. When it closes, the daemon forgets what the program has told it.
struct Visit {
    daemon: Rc<RefCell<Daemon>>,
    number: u64,
    pid: i32,
    user: u32,
}

impl Visit {
    /// None if the user has too many.
    fn begin(daemon: Rc<RefCell<Daemon>>, client: UCred) -> Option<Self> {
        let number = daemon.borrow_mut().visits.begin(client.uid())?;
        Some(Self { daemon, number, pid: client.pid().unwrap_or_default(), user: client.uid() })
    }

    fn respond(&self, question: &str) -> Response {
        let mut daemon = self.daemon.borrow_mut();
        let Versioned { request, .. } = match serde_json::from_str(question) {
            Ok(versioned) => versioned,
            Err(error) => return Response::Error(control::refusal(question, &error)),
        };
        match request {
            Request::Status => {
                let mut status = daemon.status();
                // The socket is open to all users, and the machine may hide their processes from each other.
                let sees_all = self.user == 0 || self.user == nix::unistd::geteuid().as_raw();
                status.programs =
                    daemon.programs.status(|visit| sees_all || daemon.visits.user(visit) == Some(self.user));
                Response::Status(Box::new(status))
            }
            Request::Explain { node } => daemon.explain(node),
            Request::Program(told) => {
                daemon.news(self.number, self.pid, told).map_or_else(Response::Error, Response::News)
            }
        }
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        let mut daemon = self.daemon.borrow_mut();
        daemon.visits.end(self.number);
        daemon.programs.forget(self.number);
        daemon.failures.forget(self.number);
    }
}

/// Answers a question, and a program's as long as it has some; a client that is slow or talks nonsense is dropped.
async fn answer(stream: UnixStream, daemon: Rc<RefCell<Daemon>>) -> std::io::Result<()> {
    let Some(visit) = Visit::begin(daemon, stream.peer_cred()?) else { return Err(ErrorKind::QuotaExceeded.into()) };
    let (reader, mut writer) = stream.into_split();
    let mut reader = BufReader::new(reader).take(LONGEST_QUESTION);
    let mut line = String::new();
    let mut patience = PATIENCE;
    while timeout(patience, reader.read_line(&mut line)).await?? > 0 {
        let response = visit.respond(&line);
        let mut text = serde_json::to_string(&response)?;
        text.push('\n');
        timeout(PATIENCE, writer.write_all(text.as_bytes())).await??;
        if !matches!(response, Response::News(_)) {
            break;
        }
        // A program is there until it ends.
        patience = Duration::MAX;
        line.clear();
        reader.set_limit(LONGEST_QUESTION);
    }
    Ok(())
}
