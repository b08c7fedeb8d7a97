//! An inbox, and the right to send to it.
//!
//! The right is one end of a Unix socket, so it works without the module, too. That end holds one message, the
//! greeting, which senders peek at and never remove. The greeting carries the descriptors of the queue and of the module's
//! permit to interrupt the receiver. A byte in the other direction raises SIGURG in the receiver.

use std::io::{IoSlice, IoSliceMut};
use std::ops::Deref;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, SealFlag, fcntl};
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::socket::{self, AddressFamily, ControlMessage, ControlMessageOwned, MsgFlags, SockFlag, SockType};

use crate::driver::Permit;
use crate::error::{Error, Result, because};
use crate::queue::{Message, Queue, Refusal};
use crate::uninherited::Uninherited;

/// The permit's key follows these bytes. Another layout of the queue needs another greeting.
const GREETING: &[u8; 12] = b"tacet inbox1";
const F_SETSIG: i32 = 10;
const F_SETOWN_EX: i32 = 15;
const F_OWNER_TID: i32 = 0;

/// In the place of the result of a ring.
const NO_PERMIT: i32 = -libc::ENOTTY;

const NO_RIGHT: Error = Error { errno: Errno::EBADF, text: c"the descriptor is not one of decouple_inbox()" };
const GONE: Error = Error { errno: Errno::EPIPE, text: c"the receiver has revoked the right, or has ended" };
const FULL: Error = Error { errno: Errno::EAGAIN, text: c"the receiver's queue is full: send again later" };

pub struct Mapped(&'static Queue);

impl Mapped {
    fn new(memory: &OwnedFd) -> nix::Result<Self> {
        let (bytes, access) = (size_of::<Queue>(), libc::PROT_READ | libc::PROT_WRITE);
        // No page fault may bring Linux into a later send.
        let flags = libc::MAP_SHARED | libc::MAP_POPULATE;
        // SAFETY: a new mapping. Any bytes are a queue, and the reference does not outlive `self`.
        unsafe {
            let address = Errno::result(libc::mmap(std::ptr::null_mut(), bytes, access, flags, memory.as_raw_fd(), 0))?;
            Ok(Self(&*address.cast()))
        }
    }
}

impl Deref for Mapped {
    type Target = Queue;

    #[inline(always)]
    fn deref(&self) -> &Queue {
        self.0
    }
}

impl Drop for Mapped {
    fn drop(&mut self) {
        // SAFETY: the mapping of `new`, which nothing borrows any more.
        unsafe { libc::munmap(std::ptr::from_ref(self.0).cast_mut().cast(), size_of::<Queue>()) };
    }
}

pub struct Inbox {
    pub queue: Mapped,
    socket: Uninherited,
}

impl Inbox {
    /// An inbox of the calling thread, and the right.
    pub fn open(permit: Option<Permit>) -> nix::Result<(Self, OwnedFd)> {
        let memory = memfd_create(c"decouple-inbox", MFdFlags::MFD_CLOEXEC | MFdFlags::MFD_ALLOW_SEALING)?;
        nix::unistd::ftruncate(&memory, size_of::<Queue>() as i64)?;
        fcntl(&memory, FcntlArg::F_ADD_SEALS(SealFlag::F_SEAL_SHRINK | SealFlag::F_SEAL_GROW | SealFlag::F_SEAL_SEAL))?;
        let pair = || socket::socketpair(AddressFamily::Unix, SockType::Stream, None, SockFlag::SOCK_CLOEXEC);
        let (socket, right) = Uninherited::open(pair)?;
        let key = permit.as_ref().map_or(0, |permit| permit.key).to_ne_bytes();
        let files = [&memory].into_iter().chain(permit.as_ref().map(|permit| &permit.file));
        let (own, files) = (socket.as_raw_fd(), Vec::from_iter(files.map(AsRawFd::as_raw_fd)));
        let parts = [IoSlice::new(GREETING), IoSlice::new(&key)];
        socket::sendmsg::<()>(own, &parts, &[ControlMessage::ScmRights(&files)], MsgFlags::empty(), None)?;
        // SAFETY: the first request reads two integers.
        unsafe {
            Errno::result(libc::fcntl(own, F_SETOWN_EX, &[F_OWNER_TID, libc::gettid()]))?;
            Errno::result(libc::fcntl(own, F_SETSIG, libc::SIGURG))?;
            Errno::result(libc::fcntl(own, libc::F_SETFL, libc::O_ASYNC))?;
        }
        Ok((Self { queue: Mapped::new(&memory)?, socket }, right))
    }

    /// Makes room for the bytes of further signals.
    #[inline(never)]
    pub fn drain_socket(&self) {
        let mut bytes = [0u8; 512];
        // SAFETY: the buffer has this length. The C library's function could cancel the thread in an upcall.
        unsafe {
            let socket = self.socket.as_raw_fd();
            libc::syscall(libc::SYS_recvfrom, socket, bytes.as_mut_ptr(), bytes.len(), libc::MSG_DONTWAIT, 0u64, 0u64)
        };
    }

    /// Refuses later messages and signals, even if a child has the socket. Returns the end of the accepted messages.
    pub fn close(&self) -> u64 {
        let end = self.queue.close();
        // SAFETY: both only change the socket. The shutdown itself would raise the signal.
        unsafe {
            libc::fcntl(self.socket.as_raw_fd(), libc::F_SETFL, 0);
            libc::shutdown(self.socket.as_raw_fd(), libc::SHUT_RDWR);
        }
        end
    }
}

/// A right that was checked. All threads and children of the process can send by it, also in handlers.
pub struct Sender {
    queue: Mapped,
    permit: Option<Permit>,
    socket: OwnedFd,
}

fn read_greeting(right: BorrowedFd) -> Option<(OwnedFd, Option<Permit>)> {
    let (mut greeting, mut key, mut room) = ([0; GREETING.len()], [0; 4], nix::cmsg_space!([RawFd; 2]));
    let mut parts = [IoSliceMut::new(&mut greeting), IoSliceMut::new(&mut key)];
    let flags = MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_CMSG_CLOEXEC;
    let received = socket::recvmsg::<()>(right.as_raw_fd(), &mut parts, Some(&mut room), flags).ok()?;
    let ControlMessageOwned::ScmRights(files) = received.cmsgs().ok()?.next()? else { return None };
    // SAFETY: the descriptors are new. The room holds two at most.
    let [memory, permit] = [0, 1].map(|index| files.get(index).map(|&file| unsafe { OwnedFd::from_raw_fd(file) }));
    let memory = memory?;
    // The receiver must not be able to end a sender by SIGBUS.
    let is_sealed = fcntl(&memory, FcntlArg::F_GET_SEALS).ok()? & libc::F_SEAL_SHRINK != 0;
    let is_queue = is_sealed && nix::sys::stat::fstat(&memory).ok()?.st_size == size_of::<Queue>() as i64;
    let permit = permit.map(|file| Permit { file, key: u32::from_ne_bytes(key) });
    (is_queue && &greeting == GREETING).then_some((memory, permit))
}

impl Sender {
    pub fn bind(right: BorrowedFd) -> Result<Self> {
        let (memory, permit) = read_greeting(right).ok_or(NO_RIGHT)?;
        let queue = Mapped::new(&memory).map_err(because(c"cannot map the receiver's queue"))?;
        let socket = right.try_clone_to_owned().map_err(|_| because(c"cannot keep the right")(Errno::last()))?;
        if queue.is_closed() { Err(GONE) } else { Ok(Self { queue, permit, socket }) }
    }

    /// Never waits. After `Ok` the receiver's handler gets the message once, unless the receiver ends first.
    #[inline(always)]
    pub fn send(&self, message: &Message) -> Result<()> {
        // A ring without an interrupt tells whether the receiver lives.
        let ring = |interrupts| self.permit.as_ref().map_or(NO_PERMIT, |permit| permit.ring(interrupts));
        let error = match self.queue.push(message) {
            Ok(true) => match ring(true) {
                0 => return Ok(()),
                rung => self.finish(Ok(true), rung),
            },
            pushed => self.finish(pushed, ring(false)),
        };
        error.copied().map_or(Ok(()), Err)
    }

    /// Returns the error of a send, unless that has only had to interrupt a core.
    #[inline(never)]
    fn finish(&self, pushed: std::result::Result<bool, Refusal>, rung: i32) -> Option<&'static Error> {
        let lives = match -rung {
            0 => true,
            libc::EPIPE => false,
            _ if pushed == Ok(true) => self.signal(),
            libc::ENOTCONN => true,
            _ => self.is_connected(),
        };
        match pushed {
            // A revocation still delivers the messages that the queue has accepted.
            Ok(_) if lives || self.queue.is_closed() => None,
            Err(Refusal::Full) if lives => Some(&FULL),
            _ => Some(&GONE),
        }
    }

    /// A full socket means that the receiver has yet to answer an earlier signal.
    fn signal(&self) -> bool {
        self.write(&[0])
    }

    fn is_connected(&self) -> bool {
        self.write(&[])
    }

    fn write(&self, bytes: &[u8]) -> bool {
        let flags = MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL;
        matches!(socket::send(self.socket.as_raw_fd(), bytes, flags), Ok(_) | Err(Errno::EAGAIN))
    }
}
