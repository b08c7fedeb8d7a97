//! MPI's messages as the engine wants them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::{c_int, c_void};
use std::net::{Ipv4Addr, SocketAddr};
use std::ptr::{self, NonNull};
use std::time::{Duration, Instant};

use gossip_core::collective::{Rank, Time};

use crate::area::{self, Area, Block};
use crate::far::{self, ADDRESSES, Far, Port};
use crate::liveness::{Identity, Liveness, namespace};
use crate::wire::Wire;

unsafe extern "C" {
    fn ftcoll_mpi_all(own: *const c_void, count: c_int, all: *mut c_void);
    fn ftcoll_mpi_send(bytes: *const c_void, count: c_int, to: c_int) -> *mut c_void;
    fn ftcoll_mpi_sent(request: *mut c_void) -> c_int;
    fn ftcoll_mpi_probe(from: *mut c_int) -> c_int;
    fn ftcoll_mpi_receive(bytes: *mut c_void, count: c_int, from: c_int) -> c_int;
    fn ftcoll_mpi_combine(other: *const c_void, value: *mut c_void, length: usize, call: *const c_void);
    fn ftcoll_cores(bits: *mut c_void, length: usize);
    fn ftcoll_mpi_share(length: usize, all: *mut *mut c_void, count: c_int) -> c_int;
}

/// MPI keeps longer messages until their receiver takes them.
const EAGER: usize = 2_048;
/// Looks without anything to do before the core is left to others, if each rank has one. Ranks that come from a barrier of MPI's
/// are often more than a microsecond apart: with 64 looks (1.2 µs on an AMD EPYC) they went on to look after messages, which
/// took as long as the rest of the next barrier.
const SPINS: u32 = 256;
/// As glibc's sets of cores.
const MOST_CORES: usize = 1_024;

/// Type, operation and count of a reduction, on the caller's stack.
#[derive(Clone, Debug)]
pub struct Call(*const c_void);

impl Call {
    /// Valid while the collective is under way: values are not combined later.
    pub fn new(call: *const c_void) -> Self {
        Self(call)
    }

    /// For empty values.
    pub fn none() -> Self {
        Self(ptr::null())
    }

    /// value = value op other, of the same length.
    pub fn combine(&self, value: &mut [u8], other: &[u8]) {
        if self.0.is_null() || value.is_empty() {
            return;
        }
        assert_eq!(value.len(), other.len());
        // SAFETY: both are so long, and the call is on the stack of the collective that is under way.
        unsafe { ftcoll_mpi_combine(other.as_ptr().cast(), value.as_mut_ptr().cast(), value.len(), self.0) }
    }
}

/// The words that each rank gives, on all ranks.
fn of_all<const WORDS: usize>(own: [u64; WORDS], size: usize) -> Vec<[u64; WORDS]> {
    let mut all = vec![[0; WORDS]; size];
    // SAFETY: each rank gives so many bytes, and there is room for all.
    unsafe { ftcoll_mpi_all(own.as_ptr().cast(), size_of_val(&own) as c_int, all.as_mut_ptr().cast()) };
    all
}

/// Opens this rank's port, and finds those of all ranks. The first rank of each machine knocks at the next machine's.
fn ports(rank: usize, size: usize) -> (Option<Port>, Vec<Option<SocketAddr>>) {
    let networks = of_all([namespace("net")], size);
    let firsts: BTreeMap<u64, usize> =
        networks.iter().enumerate().rev().map(|(rank, &[network])| (network, rank)).collect();
    let port = Port::open(firsts.len() == 1).ok();
    let numbers = of_all([port.as_ref().map_or(0, Port::number).into()], size);
    let mut reached = Some(Ipv4Addr::LOCALHOST);
    if firsts.len() > 1 {
        let ([network], mut own) = (networks[rank], [0; ADDRESSES]);
        own.iter_mut().zip(far::own_addresses()).for_each(|(word, address)| *word = address.to_bits().into());
        let addresses = of_all(own, size);
        let next = firsts.range(network..).nth(1).or(firsts.first_key_value());
        if let Some((&word, &next)) = next.filter(|_| firsts[&network] == rank) {
            let addresses =
                addresses[next].iter().filter(|word| **word != 0).map(|&word| Ipv4Addr::from_bits(word as u32));
            far::knock(&addresses.collect::<Vec<_>>(), numbers[next][0] as u16, word);
        }
        of_all([0], size);
        reached = port.as_ref().and_then(|port| port.knocked_at(network));
    }
    let reached = of_all([reached.map_or(0, Ipv4Addr::to_bits).into()], size);
    let of_rank = |([network], [number]): (&[u64; 1], [u64; 1])| {
        let [address] = reached[firsts[network]];
        (address != 0 && number != 0).then(|| (Ipv4Addr::from_bits(address as u32), number as u16).into())
    };
    (port, networks.iter().zip(numbers).map(of_rank).collect())
}

/// The shadow of MPI_COMM_WORLD.
pub struct Mpi {
    begin: Instant,
    liveness: Liveness,
    far: RefCell<Far>,
    /// The first rank whose death would go unnoticed on other machines.
    unreached: Option<usize>,
    /// Messages on their way, with MPI's request for each.
    sending: Vec<(*mut c_void, Vec<u8>)>,
    spins: u32,
    most_spins: u32,
    /// This rank's block of the memory that several jobs share.
    block: Option<Block>,
}

impl Mpi {
    /// After MPI's start, on all ranks. A machine that does not answer for `patience` is gone.
    pub fn start(rank: c_int, size: c_int, patience: Duration) -> Self {
        let (own, size) = (Identity::own(), size as usize);
        let liveness = Liveness::new(own, of_all(own.to_words(), size).into_iter().map(Identity::from_words).collect());
        let mut cores = [0_u64; MOST_CORES / 64];
        // SAFETY: it writes so many bytes.
        unsafe { ftcoll_cores(cores.as_mut_ptr().cast(), size_of_val(&cores)) };
        // mpirun may have bound each rank to one: together they have more.
        for (_, other) in of_all(cores, size).iter().enumerate().filter(|&(rank, _)| liveness.is_here(rank as Rank)) {
            cores.iter_mut().zip(other).for_each(|(all, own)| *all |= own);
        }
        let cores: u32 = cores.iter().map(|word| word.count_ones()).sum();
        let most_spins = if liveness.count_here() > cores as usize { 0 } else { SPINS };
        let (port, ports) = if liveness.knows_all() { (None, Vec::new()) } else { ports(rank as usize, size) };
        // The port stands for the process, also after the end of its collectives.
        std::mem::forget(port);
        let (unreached, far) = (ports.iter().position(Option::is_none), RefCell::new(Far::new(ports, patience)));
        Self { begin: Instant::now(), liveness, far, unreached, sending: Vec::new(), spins: 0, most_spins, block: None }
    }

    /// The first rank whose death would go unnoticed on other machines.
    pub fn unreached(&self) -> Option<usize> {
        self.unreached
    }

    /// How often something is looked at before the core is left to others.
    pub fn most_spins(&self) -> u32 {
        self.most_spins
    }

    /// Whether all ranks share this machine.
    pub fn is_one_machine(&self) -> bool {
        self.liveness.knows_all()
    }

    /// So many bytes of each rank that all ranks see; none if they are on several machines, or this one has no room. All ranks
    /// are told the same.
    pub fn share(&self, length: usize) -> Option<Vec<NonNull<u8>>> {
        let count = self.liveness.knows_all().then(|| self.liveness.count_here())?;
        let mut all = vec![ptr::null_mut(); count];
        // SAFETY: it writes a pointer for each rank.
        let is_shared = unsafe { ftcoll_mpi_share(length, all.as_mut_ptr(), count as c_int) } != 0;
        is_shared.then(|| all.into_iter().map(|one| NonNull::new(one.cast())).collect()).flatten()
    }

    /// The same in `memory`, which all ranks open, wherever they are; the reason is empty on those that have none. If not all can use
    /// it, one of them has to say why, and is told so.
    pub fn share_in(&mut self, memory: Result<Area, String>) -> Result<Vec<NonNull<u8>>, Option<String>> {
        const ABSENT: u64 = u64::MAX;
        const REFUSED: u64 = ABSENT - 1;
        let (own, all) = (self.liveness.own(), self.liveness.all());
        let job = area::job_of(all[0]);
        if let Ok(area) = memory {
            area.forget_dead(own);
        }
        // All have said who is dead before the first looks for a free block.
        of_all([0], all.len());
        let block = memory.and_then(|area| area.take(job, own).ok_or_else(|| "all of it is in use".to_owned()));
        let number = match &block {
            Ok(block) => block.number() as u64,
            Err(reason) if reason.is_empty() => ABSENT,
            Err(_) => REFUSED,
        };
        let blocks = of_all([number], all.len());
        let has = |area: &Area| all.iter().zip(&blocks).all(|(rank, &[block])| area.has(block as usize, job, *rank));
        let sees_all = block.as_ref().is_ok_and(|block| has(block.area()));
        let is_shared = !of_all([u64::from(sees_all)], all.len()).contains(&[0]);
        let refused = blocks.iter().position(|&[block]| block == REFUSED);
        let speaker = refused.or_else(|| blocks.iter().position(|&[block]| block != ABSENT));
        match block {
            Ok(block) if is_shared => {
                let segments = blocks.iter().map(|&[block_of]| block.area().block(block_of as usize)).collect();
                self.block = Some(block);
                Ok(segments)
            }
            _ if speaker.is_none_or(|speaker| all[speaker] != own) => Err(None),
            Ok(_) => Err(Some("the ranks' machines do not share it".to_owned())),
            Err(reason) => Err(Some(reason)),
        }
    }

    fn give_back(&mut self) {
        // SAFETY: each is a request of ftcoll_mpi_send, which is forgotten once it is said to be over.
        self.sending.retain(|(request, _)| unsafe { ftcoll_mpi_sent(*request) } == 0);
    }
}

impl Wire for Mpi {
    fn now(&self) -> Time {
        self.begin.elapsed().as_micros() as Time
    }

    fn send(&mut self, to: Rank, message: Vec<u8>) {
        // Nobody would take it, and a large one would wait for its receiver for ever.
        let is_lost =
            message.len() > EAGER && self.liveness.of(to).map_or(self.far.get_mut().is_known_dead(to), |lives| !lives);
        if is_lost || message.len() > c_int::MAX as usize {
            return;
        }
        // SAFETY: the bytes stay where they are, in `sending`, until MPI says that they are sent.
        let request = unsafe { ftcoll_mpi_send(message.as_ptr().cast(), message.len() as c_int, to as c_int) };
        if !request.is_null() {
            self.sending.push((request, message));
        }
        self.give_back();
    }

    fn receive(&mut self) -> Option<(Rank, Vec<u8>)> {
        let mut from = 0;
        // SAFETY: it writes one number.
        let count = unsafe { ftcoll_mpi_probe(&mut from) };
        let mut bytes = vec![0; usize::try_from(count).ok()?];
        // SAFETY: there is room for as many bytes.
        let is_received = unsafe { ftcoll_mpi_receive(bytes.as_mut_ptr().cast(), count, from) } != 0;
        self.spins = 0;
        is_received.then_some((from as Rank, bytes))
    }

    fn is_alive(&self, rank: Rank) -> bool {
        self.liveness.of(rank).unwrap_or_else(|| !self.far.borrow_mut().is_dead(rank))
    }

    fn is_gone(&self, rank: Rank) -> bool {
        self.liveness.of(rank).map_or_else(|| self.far.borrow_mut().is_gone(rank), |lives| !lives)
    }

    fn idle(&mut self) {
        self.give_back();
        self.spins += 1;
        if self.spins > self.most_spins {
            std::thread::yield_now();
        }
    }
}
