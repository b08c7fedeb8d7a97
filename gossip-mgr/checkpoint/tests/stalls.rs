//! A daemon that stands still holds no program up for long.

use crate::agents;

use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use agents::{Cluster, PATIENCE, Wanted, peers, read, settings, write, write_at};
use gossip_checkpoint::agent::Agent;
use gossip_checkpoint::id::Level;
use gossip_checkpoint::session::{Kind, Options};

/// Stands between programs and an agent. While it is stopped it passes nothing on, like a daemon that has got SIGSTOP.
#[derive(Clone)]
struct Valve {
    socket: PathBuf,
    /// A stop ends by itself, so that a test fails instead of hanging.
    stopped_until: Arc<Mutex<Instant>>,
}

impl Valve {
    fn before(agent: PathBuf) -> Self {
        let valve = Self { socket: agent.with_extension("valve"), stopped_until: Arc::new(Mutex::new(Instant::now())) };
        let (listener, own) = (UnixListener::bind(&valve.socket).unwrap(), valve.clone());
        std::thread::spawn(move || {
            for program in listener.incoming().flatten() {
                let Ok(agent) = UnixStream::connect(&agent) else { return };
                own.pass(program.try_clone().unwrap(), agent.try_clone().unwrap());
                own.pass(agent, program);
            }
        });
        valve
    }

    fn pass(&self, mut from: UnixStream, mut to: UnixStream) {
        let valve = self.clone();
        std::thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = from.read(&mut bytes) {
                while valve.is_stopped() {
                    std::thread::sleep(Duration::from_millis(20));
                }
                if to.write_all(&bytes[..count]).is_err() {
                    break;
                }
            }
            let _ = to.shutdown(Shutdown::Both);
        });
    }

    fn stop_for(&self, time: Duration) {
        *self.stopped_until.lock().unwrap() = Instant::now() + time;
    }

    fn is_stopped(&self) -> bool {
        Instant::now() < *self.stopped_until.lock().unwrap()
    }

    fn options(&self) -> impl Fn(&mut Options) + Sync {
        |options| (options.socket, options.ends_run) = (self.socket.clone(), true)
    }
}

#[test]
fn a_checkpoint_for_a_level_and_the_end_of_a_run_do_not_wait() {
    let cluster = Cluster::small(1);
    let valve = Valve::before(cluster.options(0).socket);
    cluster.want(Some(Level::Shared));
    cluster.try_run(&[0], valve.options(), |session| {
        let mut session = session.unwrap();
        session.start_output(None, Kind::Checkpoint).unwrap();
        valve.stop_for(PATIENCE);
        session.complete_output(true).unwrap();
        session.finish().1.unwrap();
    });
    assert!(valve.is_stopped(), "the program has waited for the daemon");
}

#[test]
fn the_question_of_room_does_not_wait() {
    let cluster = Cluster::small(0);
    let mut settings = settings(cluster.dir.path(), 0, peers(1), Wanted::default(), Arc::default());
    settings.levels.truncate(1);
    settings.quota = Some(1 << 30);
    let _agent = Agent::start(settings).unwrap();
    let valve = Valve::before(cluster.options(0).socket);
    cluster.try_run(&[0], valve.options(), |session| {
        let mut session = session.unwrap();
        session.start_output(None, Kind::Checkpoint).unwrap();
        valve.stop_for(PATIENCE);
        session.complete_output(true).unwrap();
    });
    assert!(valve.is_stopped(), "the program has waited for the daemon");
}

#[test]
fn local_checkpoints_go_on_without_the_daemon_and_do_not_fill_the_store() {
    let cluster = Cluster::small(1);
    let valve = Valve::before(cluster.options(0).socket);
    cluster.try_run(&[0], valve.options(), |session| {
        let mut session = session.unwrap();
        valve.stop_for(PATIENCE);
        while !session.need_checkpoint() {
            std::thread::sleep(Duration::from_millis(20));
            assert!(valve.is_stopped(), "no checkpoint is due without the daemon");
        }
        (1..6).for_each(|step| write(&mut session, step).unwrap());
        let labels = cluster.files("store0").into_iter().filter(|path| path.ends_with("piece.0"));
        assert_eq!(labels.count(), 2, "the newest one, and the one before it");
        let notes = session.notes();
        assert!(matches!(&notes[..], [note] if note.contains("gossip-mgr on n0 does not answer")), "{notes:?}");

        valve.stop_for(Duration::ZERO);
        let begin = Instant::now();
        while session.offer_again().is_err() {
            assert!(begin.elapsed() < PATIENCE, "the daemon is not heard again");
            std::thread::sleep(Duration::from_millis(20));
        }
        assert_eq!(read(&mut session), Some(5));
        write_at(&cluster, &mut session, 6, Level::Shared);
    });
    assert!(cluster.files("shared").iter().any(|path| path.ends_with("copy.0")));
}
