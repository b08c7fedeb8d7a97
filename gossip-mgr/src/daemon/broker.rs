//! The broker's loop: the steps of programs go into models, a policy decides, and programs and cells get their sizes.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use gossip_core::broker::{self, Decision, Demand, Equal, Model, Policy};
use gossip_process::text::escaped;
use serde::Serialize;
use tracing::{info, warn};

use super::advice::Notes;
use super::cells::{self, Cells};
use super::programs::{Program, Programs};
use crate::config::broker::{BrokerSection, PolicyName};

/// Its name in the log, by which `RUST_LOG` chooses lines.
const LOG: &str = "gossip_mgr::broker";

/// The unit that the broker sizes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Tenant {
    Cell(String),
    /// A program outside of all cells, by the number of its connection.
    Program(u64),
}

/// A line of the audit log.
#[derive(Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
enum Event<'a> {
    Sized {
        dry_run: bool,
        policy: PolicyName,
        cell: Option<&'a str>,
        program: &'a str,
        pid: i32,
        cores: usize,
        reason: &'a str,
    },
    NotResized {
        cell: &'a str,
        cores: usize,
        reason: &'a str,
    },
}

#[derive(Default)]
struct Known {
    model: Model,
    /// The last decision in the log: its cores, and whether the target is missed.
    logged: Option<(usize, bool)>,
}

/// The cells and sizes for which `cell resize` has failed.
type Failures = BTreeSet<(String, usize)>;

/// The broker of a node.
pub struct Broker {
    config: BrokerSection,
    policy: Box<dyn Policy>,
    notes: Notes,
    known: BTreeMap<Tenant, Known>,
    /// The last failures of `cell resize`, so that each is logged once. `None` while the command runs.
    failures: Rc<Cell<Option<Failures>>>,
}

impl Broker {
    /// A broker that knows no tenant yet.
    pub fn new(config: BrokerSection, notes: Notes) -> Self {
        let failures = Rc::new(Cell::new(Some(BTreeSet::new())));
        Self { policy: config.policy(), config, notes, known: BTreeMap::new(), failures }
    }

    /// The programs of each tenant. The first one speaks for the tenant: its steps and its target count.
    fn tenants<'a>(&self, programs: &'a mut Programs, cells: &Cells) -> BTreeMap<Tenant, Vec<&'a mut Program>> {
        let mut tenants = BTreeMap::<Tenant, Vec<&mut Program>>::new();
        let runs = |name: &String| cells.get(name).is_some_and(|cell| !cell.cores().is_empty());
        for (id, program) in programs.iter_mut() {
            (program.cap, program.missed) = (None, None);
            let tenant = match &program.cell {
                _ if program.most == 0 => continue,
                None => Tenant::Program(id),
                Some(name) if self.config.cells.contains(name) && runs(name) => Tenant::Cell(name.clone()),
                Some(_) => continue,
            };
            tenants.entry(tenant).or_default().push(program);
        }
        tenants.values_mut().for_each(|programs| programs.sort_by_key(|program| program.told.target.is_none()));
        tenants
    }

    /// One round. `idle`: the cores that no thread and no cell has.
    pub fn decide(&mut self, programs: &mut Programs, cells: &Cells, idle: impl Iterator<Item = u16>) {
        let mut tenants = self.tenants(programs, cells);
        self.known.retain(|tenant, _| tenants.contains_key(tenant));
        let mut cores: BTreeSet<u16> = idle.filter(|core| !cells.have(*core)).collect();
        for (tenant, programs) in &mut tenants {
            let known = self.known.entry(tenant.clone()).or_default();
            if let Some((cores, seconds)) = programs[0].pace.take() {
                known.model.learn(cores, seconds);
            }
            cores.extend(match tenant {
                Tenant::Cell(name) => cells.get(name).map_or(&[][..], cells::Cell::cores),
                Tenant::Program(_) => &programs[0].told.cores,
            });
        }
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
        let demands: Vec<Demand<'_>> = std::iter::zip(tenants.values(), self.known.values())
            .map(|(programs, known)| Demand {
                most: programs.iter().map(|program| program.most).sum(),
                limit: programs[0].pace.limit(&programs[0].told, now),
                model: &known.model,
            })
            .collect();
        let decisions = broker::decide(&*self.policy, &demands, cores.len());
        let misses: Vec<_> = demands.iter().zip(&decisions).map(|(demand, it)| demand.miss(it.cores)).collect();
        let mut sizes = Vec::new();
        for (((tenant, mut programs), decision), miss) in tenants.into_iter().zip(decisions).zip(misses) {
            self.log(&tenant, programs[0], &decision, miss.is_some());
            if !self.config.dry_run {
                allot(&mut programs, decision.cores, miss.as_ref());
                sizes.extend(new_size(tenant, &programs, decision.cores, cells));
            }
        }
        self.resize(sizes);
    }

    fn log(&mut self, tenant: &Tenant, speaker: &Program, Decision { cores, reason }: &Decision, is_missed: bool) {
        let known = self.known.get_mut(tenant).expect("each tenant is known");
        if known.logged.replace((*cores, is_missed)) == Some((*cores, is_missed)) {
            return;
        }
        let BrokerSection { dry_run, policy, .. } = self.config;
        let (cell, program, pid) = (speaker.cell.as_deref(), &*speaker.told.program, speaker.pid);
        info!(target: LOG, dry_run, cell, ?program, pid, cores, "sized: {reason}");
        self.notes.add(&Event::Sized { dry_run, policy, cell, program, pid, cores: *cores, reason });
    }

    /// Resizes cells in the background, unless the last round is still at that. The next round tries again.
    fn resize(&self, mut sizes: Vec<Size>) {
        let Some(earlier) = self.failures.take() else { return };
        sizes.sort_by_key(|size| size.grows);
        let (notes, slot) = (self.notes.clone(), Rc::clone(&self.failures));
        tokio::task::spawn_local(async move {
            let mut failures = BTreeSet::new();
            for Size { cell, cores, .. } in sizes {
                let Err(reason) = cells::resize(&cell, cores).await else { continue };
                if !earlier.contains(&(cell.clone(), cores)) {
                    warn!(target: LOG, cell, cores, "not resized: {}", escaped(&reason));
                    notes.add(&Event::NotResized { cell: &cell, cores, reason: &reason });
                }
                failures.insert((cell, cores));
            }
            slot.set(Some(failures));
        });
    }
}

/// The reason why a program's target has no effect, if that is so.
pub fn ignores(config: Option<&BrokerSection>, cell: Option<&String>) -> Option<String> {
    let reason = match (config, cell) {
        (None, _) => "the configuration of gossip-mgr has no section [broker]".to_owned(),
        (Some(config), _) if config.dry_run => "the broker makes a dry run".to_owned(),
        (Some(config), Some(cell)) if !config.cells.contains(cell) => format!("cell {cell} is not in broker.cells"),
        _ => return None,
    };
    Some(format!("the target has no effect: {reason}"))
}

/// Shares a tenant's cores equally among its programs.
fn allot(programs: &mut [&mut Program], cores: usize, miss: Option<&String>) {
    let model = Model::default();
    let demands: Vec<_> = programs.iter().map(|it| Demand { most: it.most, limit: None, model: &model }).collect();
    for (program, share) in programs.iter_mut().zip(Equal.share(&demands, cores)) {
        (program.cap, program.missed) = (Some(share), miss.cloned());
    }
}

struct Size {
    cell: String,
    cores: usize,
    grows: bool,
}

/// A cell shrinks only as far as its programs have given their cores back, and never to no core.
fn new_size(tenant: Tenant, programs: &[&mut Program], decided: usize, cells: &Cells) -> Option<Size> {
    let Tenant::Cell(cell) = tenant else { return None };
    let has = cells.get(&cell)?.cores().len();
    let cores = decided.max(programs.iter().map(|program| program.told.cores.len()).sum()).max(1);
    (cores != has).then_some(Size { cell, cores, grows: cores > has })
}
