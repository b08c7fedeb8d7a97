//! Evidence that a rank on another machine has died. Being late is none: a rank may compute, write or be stopped for any time.
//!
//! Each rank listens at a port, and never takes a connection. Its kernel takes them, and keeps them open for as long as
//! the process lives. A rank that waits for another one connects to that port. The other rank is dead if its kernel
//! refuses or closes the connection, or if its whole machine does not answer for a long time. No thread is needed, and
//! nothing interrupts a rank that computes.

use std::collections::HashMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use gossip_core::collective::Rank;
use socket2::{Domain, Socket, TcpKeepalive, Type};

/// Time between two looks at a connection.
const LOOK: Duration = Duration::from_millis(20);
/// The last messages of a dead rank arrive within this time, and must be heard before anybody acts upon its death.
const LAST_WORDS: Duration = Duration::from_secs(1);
/// At the start, a machine that can be reached answers within this time.
const REACHED: Duration = Duration::from_secs(5);
/// A port at which a machine that runs accepts or refuses a connection.
const ANY_PORT: u16 = 9;
/// So many addresses of a machine are tried.
pub const ADDRESSES: usize = 16;

/// The port that stands for this process.
pub struct Port(TcpListener);

impl Port {
    /// Opens it, for other machines or only for this one.
    ///
    /// # Errors
    /// The system's error.
    pub fn open(is_local: bool) -> io::Result<Self> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket
            .bind(&SocketAddr::from((if is_local { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED }, 0)).into())?;
        socket.listen(i32::MAX)?;
        socket.set_nonblocking(true)?;
        Ok(Self(socket.into()))
    }

    /// Its number.
    pub fn number(&self) -> u16 {
        self.0.local_addr().map_or(0, |address| address.port())
    }

    /// The address at which a [`knock`] with `word` has arrived.
    pub fn knocked_at(&self, word: u64) -> Option<Ipv4Addr> {
        std::iter::from_fn(|| self.0.accept().ok()).find_map(|(mut stream, _)| {
            let mut said = [0; 8];
            stream.set_read_timeout(Some(LAST_WORDS)).and_then(|()| stream.read_exact(&mut said)).ok()?;
            let IpAddr::V4(address) = stream.local_addr().ok()?.ip() else { return None };
            (said == word.to_le_bytes()).then_some(address)
        })
    }
}

/// The addresses by which other machines may reach this one.
pub fn own_addresses() -> Vec<Ipv4Addr> {
    let interfaces = nix::ifaddrs::getifaddrs().into_iter().flatten();
    let addresses = interfaces.filter_map(|interface| Some(interface.address?.as_sockaddr_in()?.ip()));
    addresses.filter(|address| !address.is_loopback()).take(ADDRESSES).collect()
}

/// Says `word` at a port of another machine, at the first of its addresses that answers. An address may lead elsewhere,
/// as that of a bridge for containers does. So only the port's owner knows which one was right.
pub fn knock(addresses: &[Ipv4Addr], port: u16, word: u64) {
    let (tell, told) = channel();
    let own = own_addresses();
    for &address in addresses.iter().filter(|address| !own.contains(address)) {
        let tell = tell.clone();
        // The addresses that lead nowhere would each take the whole time.
        let _ = std::thread::Builder::new().spawn(move || {
            let stream = TcpStream::connect_timeout(&(address, port).into(), REACHED);
            tell.send(stream.and_then(|mut stream| stream.write_all(&word.to_le_bytes())).is_ok())
        });
    }
    drop(tell);
    told.iter().any(|is_said| is_said);
    // The word travels beside MPI's messages, which tell the port's owner to look.
    std::thread::sleep(LOOK);
}

enum Watch {
    /// No connection is under way.
    Idle,
    /// A connection to the rank's port is being made, or is open.
    Port(Socket),
    /// That connection was not answered. The port's queue may be full, so the machine is asked at another port.
    /// It has been silent since this time.
    Machine(Socket, Instant),
    /// Since this time its kernel has refused or closed the connection.
    Dead(Instant),
    /// Since this time its machine is given up. It may live beyond a split of the network.
    Silent(Instant),
}

/// The ranks on other machines.
pub struct Far {
    /// The port of each rank; none if its machine cannot be reached.
    ports: Vec<Option<SocketAddr>>,
    /// A machine that does not answer for so long is gone.
    patience: Duration,
    /// The ranks that were waited for, with the time of the last look.
    watches: HashMap<Rank, (Watch, Instant)>,
}

/// Begins a connection that fails if the other machine does not answer for `patience`.
fn connect(address: SocketAddr, patience: Duration) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    let beat = (patience / 4).max(Duration::from_secs(1));
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(beat).with_interval(beat))?;
    socket.set_tcp_user_timeout(Some(patience))?;
    socket.set_nonblocking(true)?;
    match socket.connect(&address.into()) {
        Err(error) if error.raw_os_error() != Some(nix::libc::EINPROGRESS) => Err(error),
        _ => Ok(socket),
    }
}

/// Whether an error comes from the kernel of the other machine.
fn is_refusal(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset)
}

impl Far {
    /// With the port of each rank.
    pub fn new(ports: Vec<Option<SocketAddr>>, patience: Duration) -> Self {
        Self { ports, patience, watches: HashMap::new() }
    }

    /// Whether an earlier look has found the rank dead.
    pub fn is_known_dead(&self, rank: Rank) -> bool {
        matches!(self.watches.get(&rank), Some((Watch::Dead(since) | Watch::Silent(since), _)) if since.elapsed() >= LAST_WORDS)
    }

    /// Looks at a rank, and tells whether it is dead.
    pub fn is_dead(&mut self, rank: Rank) -> bool {
        let Some(&Some(port)) = self.ports.get(rank as usize) else { return false };
        let (watch, looked) = self.watches.entry(rank).or_insert_with(|| (Watch::Idle, Instant::now()));
        if looked.elapsed() >= LOOK {
            *looked = Instant::now();
            *watch = next(std::mem::replace(watch, Watch::Idle), port, self.patience);
        }
        self.is_known_dead(rank)
    }

    /// Looks at a rank, and tells whether its kernel has said that it is dead.
    pub fn is_gone(&mut self, rank: Rank) -> bool {
        self.is_dead(rank) && matches!(self.watches[&rank], (Watch::Dead(_), _))
    }
}

fn next(watch: Watch, port: SocketAddr, patience: Duration) -> Watch {
    let ask_machine = |since| {
        connect((port.ip(), ANY_PORT).into(), patience / 2).map_or(Watch::Idle, |socket| Watch::Machine(socket, since))
    };
    // An error of this machine, such as a lack of descriptors, says nothing about the other one.
    match watch {
        Watch::Idle => match connect(port, patience / 2) {
            Ok(socket) => Watch::Port(socket),
            Err(error) if is_refusal(&error) => Watch::Dead(Instant::now()),
            Err(_) => Watch::Idle,
        },
        Watch::Port(socket) => match socket.take_error() {
            Ok(None) => Watch::Port(socket),
            Ok(Some(error)) if is_refusal(&error) => Watch::Dead(Instant::now()),
            Ok(Some(_)) => ask_machine(Instant::now()),
            Err(_) => Watch::Idle,
        },
        Watch::Machine(socket, since) => match socket.take_error() {
            Ok(None) if socket.peer_addr().is_err() => Watch::Machine(socket, since),
            // A switch or a router may say at once that it has no way there.
            Ok(Some(error)) if !is_refusal(&error) && since.elapsed() < patience / 2 => ask_machine(since),
            Ok(Some(error)) if !is_refusal(&error) => Watch::Silent(Instant::now()),
            _ => Watch::Idle,
        },
        dead @ (Watch::Dead(_) | Watch::Silent(_)) => dead,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rank_lives_as_long_as_its_port_whatever_the_patience() {
        let ports = [Port::open(true).unwrap(), Port::open(true).unwrap()];
        let address = |port: &Port| Some(SocketAddr::from((Ipv4Addr::LOCALHOST, port.number())));
        let mut far = Far::new(ports.iter().map(address).chain([None]).collect(), Duration::from_millis(10));
        let [late, dying] = ports;
        let mut look = || {
            std::thread::sleep(LOOK);
            [0, 1, 2].map(|rank| far.is_dead(rank))
        };
        assert!((0..5).all(|_| look() == [false; 3]));
        drop(dying);
        let verdicts = std::iter::repeat_with(look).find(|verdicts| verdicts.contains(&true));
        assert_eq!(verdicts, Some([false, true, false]));
        assert_eq!([0, 1, 2].map(|rank| far.is_gone(rank)), [false, true, false]);
        drop(late);
    }
}
