//! System calls, messages, objects and their methods.
//!
//! Register convention (SYSCALL instruction; rcx and r11 are destroyed, all registers not named are preserved):
//!
//! | register | in | out |
//! |---|---|---|
//! | rax | system call number | 0 or a negated [`crate::Error`] |
//! | rdi | capability handle | badge (receive) |
//! | rsi | message tag: see [`tag`] | message tag |
//! | rdx r10 r8 r9 | message words 0 to 3 | message words 0 to 3 |
//! | rbx | Reply capability ([`SYS_REPLY_RECV`], [`SYS_RECV`]) | preserved |
//!
//! Message words 4 and up are in the thread's message page ([`crate::MessagePage`]).

/// Send a message and wait for the answer; on a kernel object: invoke the method `label` of the tag.
pub const SYS_CALL: u64 = 0;
/// Answer through the Reply in rbx, then receive on the endpoint in rdi.
pub const SYS_REPLY_RECV: u64 = 1;
/// Endpoint: send a message without waiting for an answer. Notification or vCPU: signal, which ORs
/// the capability's badge into its word.
pub const SYS_SEND: u64 = 2;
/// Receive on an endpoint or notification; with [`TAG_POLL`] it does not wait.
pub const SYS_RECV: u64 = 3;
/// Only for a vCPU in kernel mode. rdi = one of the RESUME_* operations.
pub const SYS_VCPU_RESUME: u64 = 4;

/// [`SYS_VCPU_RESUME`]: apply the map items, then run the user context in `VcpuState::frame` in Task `user_task`.
/// Does not return: the next trap or interrupt enters Linux at `entry_ip` with `entry_sp`. After an error only RSP
/// is preserved.
pub const RESUME_USER: u64 = 0;
/// [`SYS_VCPU_RESUME`]: wait until `VcpuState::pending` is not zero. The call then returns 0, like
/// any system call: without an upcall, whether VCPU_IRQ is set or not.
pub const RESUME_WAIT: u64 = 1;
/// [`SYS_VCPU_RESUME`]: as [`RESUME_USER`], but signals and the timer leave the core alone. They enter Linux on the vCPU's
/// deputy, with [`crate::VCPU_ASIDE`], while the user context runs on. That lasts until the vCPU's next RESUME_USER or
/// RESUME_WAIT. BadState: the vCPU has no deputy, or the caller is one.
pub const RESUME_DECOUPLED: u64 = 2;
/// [`SYS_VCPU_RESUME`]: Linux has done its work beside a decoupled user context. If the context still runs, the call does
/// not return, and the next trap or signal enters Linux as after [`RESUME_DECOUPLED`]. Otherwise it is [`RESUME_HOME`].
pub const RESUME_JOIN: u64 = 3;
/// [`SYS_VCPU_RESUME`]: returns 0 on the vCPU's own core. A user context that still runs is stopped with
/// [`crate::TRAP_STOP`].
pub const RESUME_HOME: u64 = 4;
/// [`SYS_VCPU_RESUME`]: returns 0 on the deputy, without the extended state. BadState: the vCPU has no deputy.
pub const RESUME_AWAY: u64 = 5;
/// [`SYS_VCPU_RESUME`]: Linux spins. The ready threads of the caller's core and priority run first, and the call returns 0.
pub const RESUME_YIELD: u64 = 6;
/// [`SYS_VCPU_RESUME`]: applies the map items to Task `user_task`, and returns the number of its page tables. Unlike a
/// method of the Task, this takes no lock that other address spaces need.
pub const RESUME_MAP: u64 = 7;

/// Bit 63 of a tag: do not wait.
pub const TAG_POLL: u64 = 1 << 63;

/// A tag: method or protocol label in bits 0..32, number of words in bits 32..40, number of capabilities (0 or 1) in
/// bits 40..44. The transferred capability's handle (sender) or receive slot (receiver) is `MessagePage::cap`.
pub const fn tag(label: u64, words: u64, caps: u64) -> u64 {
    (label & 0xffff_ffff) | (words & 0xff) << 32 | (caps & 0xf) << 40
}

/// Most words of one message.
pub const MSG_WORDS: usize = 64;

// Object kinds, argument of UNTYPED_RETYPE.
pub const KIND_UNTYPED: u64 = 1;
pub const KIND_CSPACE: u64 = 2;
pub const KIND_TASK: u64 = 3;
pub const KIND_THREAD: u64 = 4;
pub const KIND_ENDPOINT: u64 = 5;
pub const KIND_REPLY: u64 = 6;
pub const KIND_NOTIFICATION: u64 = 7;
pub const KIND_IRQ_HANDLER: u64 = 8;
pub const KIND_CPU: u64 = 9;
/// Contiguous memory (RAM or device) that can be mapped into Tasks.
pub const KIND_RANGE: u64 = 10;
/// The machine: makes IrqHandlers and device Ranges, ends the run. Held by the root task.
pub const KIND_MACHINE: u64 = 11;
/// The kernel log.
pub const KIND_LOG: u64 = 12;
/// UNTYPED_RETYPE: a Range whose memory is not wiped, so that a large one is there at once. Only
/// from an Untyped that the kernel made at boot.
pub const KIND_RAW_RANGE: u64 = 13;

// Capability rights, argument of CSPACE_COPY. A copy has at most the rights of its source.
pub const RIGHT_READ: u64 = 1;
pub const RIGHT_WRITE: u64 = 2;
pub const RIGHT_GRANT: u64 = 4;
pub const RIGHT_EXEC: u64 = 8;
/// Thread: the right to call its methods, together with RIGHT_WRITE. RIGHT_WRITE alone only allows
/// signals to a vCPU.
pub const RIGHT_CONTROL: u64 = 16;
pub const RIGHT_ALL: u64 = 31;

// Methods. Arguments are message words 0, 1, 2, ...; results are words 0 and 1 of the answer. If a
// call is refused, word 0 is the number of the argument that the error is about, or
// [`NO_ARGUMENT`].

/// Word 0 of a refused method call: the error is about the invoked object, or no argument in particular.
pub const NO_ARGUMENT: u64 = u64::MAX;

/// Untyped: (kind, size, destination slot). The size is in pages for Untyped and Range, in slots
/// for CSpace, else 0. A Range's pages are physically contiguous; from 512 pages on they begin at a
/// multiple of 2 MiB. [`crate::Error::Cancelled`]: more memory has to be wiped than one call does,
/// call again.
pub const UNTYPED_RETYPE: u64 = 1;
/// Untyped: () -> free bytes, with those of its followers.
pub const UNTYPED_FREE: u64 = 2;
/// Untyped that the kernel made at boot: (pages, destination slot, slot of another Untyped) makes an Untyped as
/// [`UNTYPED_RETYPE`] does. The other Untyped and its followers become the new one's *followers*. The Tasks of an Untyped
/// with followers get their page tables from the followers only.
pub const UNTYPED_CHAIN: u64 = 3;
/// Untyped: (core) makes this follower the first choice for the page tables that the core needs.
pub const UNTYPED_PREFER: u64 = 4;

/// CSpace: (source slot, destination slot, rights, badge) copies a capability within the invoked
/// CSpace. Badge 0 keeps the source's badge; a badge can be set once. A Cpu capability's badge is
/// its ceiling, the highest priority that it allows (0: any). A copy may lower the ceiling again.
pub const CSPACE_COPY: u64 = 16;
/// CSpace: (slot) deletes a capability. With an object's last capability the object ends, and its
/// memory returns to the Untyped that paid for it.
pub const CSPACE_DELETE: u64 = 17;
/// CSpace: (slot) deletes all capabilities derived from this one, which itself stays. It works in
/// bounded steps: [`crate::Error::Cancelled`] means that there is more to do, call again.
pub const CSPACE_REVOKE: u64 = 18;
/// CSpace: (slot in the caller's CSpace, destination slot in the invoked CSpace, rights, badge)
/// copies a capability from one CSpace into another.
pub const CSPACE_PUT: u64 = 19;
/// CSpace: (source slot, destination slot) moves a capability within the invoked CSpace.
pub const CSPACE_MOVE: u64 = 20;

/// Task: (Range slot, offset, address, size, MAP_* flags) maps a part of a Range. Offset, address
/// and size are bytes, multiples of 4 KiB; 2 MiB pages are used where all three are aligned for
/// them. An existing mapping is replaced. On [`crate::Error::NoMemory`] nothing has changed.
pub const TASK_MAP: u64 = 32;
/// Task: (address, size) -> number of page tables that are left. After the call no core can reach
/// the pages, and empty page tables are back in the Untyped that paid for the Task.
pub const TASK_UNMAP: u64 = 33;
/// Task: () -> number of page tables that the Task has, not counting its root.
pub const TASK_TABLES: u64 = 35;
/// Any object: (first 8 bytes, last 8 bytes) sets the debug name, in ASCII.
pub const OBJECT_NAME: u64 = 34;

// Flags of a mapping.
pub const MAP_READ: u64 = 1;
pub const MAP_WRITE: u64 = 2;
pub const MAP_EXEC: u64 = 4;
/// MapItem only: unmap instead.
pub const MAP_UNMAP: u64 = 8;
/// For a device Range: the processor may combine writes, by entry 1 of the PAT. Without the flag each access is uncached.
pub const MAP_COMBINE: u64 = 16;
/// MapItem only: the page at `offset` has a word for each of the item's pages, which lie within one aligned 2 MiB. A word
/// is an offset with MAP_* flags in its low 12 bits. Without flags it leaves its page as it is. A word that cannot be
/// mapped, such as one with [`MAP_UNMAP`], removes its page.
pub const MAP_EACH: u64 = 32;
/// Lowest of four bits that hold the pages' protection key, on processors with protection keys
/// (XCR0 bit 9).
pub const MAP_KEY_SHIFT: u64 = 8;

/// Thread: (CSpace slot or 0, Task slot, Range slot of the message page or 0, offset of the
/// MessagePage, fault Endpoint slot or 0) sets what the thread uses. It must not have been started.
pub const THREAD_CONFIGURE: u64 = 48;
/// Thread: (Cpu slot, priority 0..255, at most the Cpu capability's ceiling) binds the thread to
/// the core. The thread must not have been started. The binding is derived from the Cpu capability:
/// the thread ends when that, or one that it was derived from, is revoked.
pub const THREAD_BIND: u64 = 49;
/// Thread: (instruction pointer, stack pointer, argument in rdi) starts it.
pub const THREAD_START: u64 = 50;
/// Thread: () stops the thread where it is. A decoupled thread traps with [`crate::TRAP_STOP`]
/// instead. A vCPU's deputy stops and continues with it.
pub const THREAD_STOP: u64 = 51;
/// Thread: () lets the thread continue after THREAD_STOP.
pub const THREAD_RESUME: u64 = 52;
/// Thread: (Range slot, offset of the VcpuState) makes the thread a vCPU. Signals to it arrive in
/// `pending`.
pub const THREAD_VCPU: u64 = 53;
/// vCPU: (deadline as a TSC value; 0 cancels) sets its timer. When it expires,
/// [`crate::PENDING_TIMER`] is set in `pending`.
pub const THREAD_TIMER: u64 = 54;
/// Thread: (Range slot, offset of the DecoupledFrame, slot of the doorbell: a badged vCPU or
/// Notification) makes the thread decoupled. It must be bound to a core and not started.
pub const THREAD_DECOUPLE: u64 = 55;
/// Decoupled thread: (Task slot) starts it in that Task, with the registers and extended state of
/// its frame. The frame's map items are applied before the call returns. The frame's `state` must
/// be FRAME_IDLE.
pub const THREAD_RUN: u64 = 56;
/// Decoupled thread: () wakes its core, which halted while it waited for the answer (`sleeping` was
/// set).
pub const THREAD_WAKE: u64 = 57;
/// Thread: () ends its wait in a call, send or receive, which returns [`crate::Error::Cancelled`].
/// BadState: the thread does not wait.
pub const THREAD_CANCEL: u64 = 58;
/// A vCPU for itself, or a decoupled thread that does not run: (offset in the Range of its page, or
/// 0) allows the use of tiles (AMX), or with 0 forbids it. With tiles, the thread's extended state
/// is kept in the [`TILES_AREA`] bytes from that offset on, and not in the frame. BadMethod: the
/// CPU has no tiles.
pub const THREAD_TILES: u64 = 61;
/// Thread: (Range slot, offset of the VcpuState, slot of the vCPU) makes the thread the deputy of a vCPU whose page that is.
/// The vCPU's capability needs RIGHT_CONTROL. After THREAD_START the deputy runs only when it has Linux's code from the
/// vCPU. It ends with the vCPU. BadState: the vCPU has a deputy already, or is one.
pub const THREAD_DEPUTY: u64 = 62;
/// Bytes of an XSAVE area in the standard form with tile data.
pub const TILES_AREA: usize = 11008;

/// IrqHandler: (slot of a badged vCPU or Notification) sets what the interrupt signals.
pub const IRQ_BIND: u64 = 80;
/// IrqHandler: () -> 1 if the interrupt has come since the last such call, else 0. Unmasks a pin.
pub const IRQ_ACK: u64 = 81;
/// IrqHandler: (Cpu slot) -> (MSI address, MSI data) with which a device interrupts that core. Only
/// the address depends on the core. For a pin's IrqHandler, the result is what the pin's entry in
/// an IOMMU needs. BadArgument: devices cannot interrupt that core.
pub const IRQ_MSI: u64 = 82;
/// IrqHandler: (Cpu slot) says which core the device's messages go to from now on. The handler then takes its vector only
/// on that core, and for a second more on the previous one. Before the first call it takes its vector on all cores.
/// Handlers that share both vector and core get each other's interrupts, too.
pub const IRQ_CORE: u64 = 83;

/// Machine: (destination slot) makes an IrqHandler for messages: see [`crate::MSI_VECTORS`].
pub const MACHINE_MSI: u64 = 96;
/// Machine: (global system interrupt, core, destination slot, flags) makes an IrqHandler for an
/// IOAPIC pin. The flags are IRQ_LEVEL and IRQ_LOW. If an IOMMU checks interrupts, the upper
/// half of the flags is the upper half of the pin's entry, in place of the core.
pub const MACHINE_GSI: u64 = 97;
/// The pin is level triggered.
pub const IRQ_LEVEL: u64 = 1;
/// The pin is active low.
pub const IRQ_LOW: u64 = 2;
/// Machine: (physical address, pages, destination slot) makes a device Range. Addresses of RAM are
/// refused.
pub const MACHINE_DEVICE: u64 = 98;
/// Machine: (status 0..127, port writes) ends the run. QEMU exits with `status * 2 + 1`. A real
/// machine keeps running, so the kernel then does the port writes, half a second apart: each half
/// of the word is one write, with the port in its lower 16 bits and the value in its upper 16 bits. 0
/// means no write. A status other than 0 restarts the machine. Each but [`EXIT_RESTART`] is a failure: the screen first
/// shows the end of the log for half a minute.
pub const MACHINE_EXIT: u64 = 99;
pub const EXIT_RESTART: u64 = 3;
/// Machine: (port, 0) -> the byte read from an I/O port; (port, 1, byte) writes a byte. 2 and 3
/// read and write 16 bits, 4 and 5 read and write 32.
pub const MACHINE_PORT: u64 = 100;
/// Machine: (number, 0) -> the model-specific register of the caller's core; (number, 1, value) writes it. BadArgument:
/// the processor refuses.
pub const MACHINE_REGISTER: u64 = 101;
/// Machine: (DEFENCE_* bits, bits of IA32_SPEC_CTRL that [`CPU_SPECULATION`] always sets) rewrites the kernel's code
/// for these defences, for ever. All other cores must be idle.
pub const MACHINE_DEFEND: u64 = 102;

/// Log: (length) writes text to the kernel log. The bytes are in `MessagePage::words[4..]`, at most
/// [`LOG_BYTES`].
pub const LOG_WRITE: u64 = 112;
/// Log: (position) -> (number of bytes, next position) reads the kernel's log ring from a position
/// on. The bytes are in `MessagePage::words[4..]`.
pub const LOG_READ: u64 = 113;
/// Log: () ends the log's copy on the boot loader's screen, which now has another user.
pub const LOG_LEAVE_SCREEN: u64 = 114;
/// Most bytes of one LOG_WRITE or LOG_READ.
pub const LOG_BYTES: usize = 480;

/// Range: () -> (physical address, bytes). For joined Ranges, the bytes are those of the main one.
pub const RANGE_ADDRESS: u64 = 144;
/// Range: (slot of another Range, destination slot) makes a Range that has the memory of both.
/// Their distance is the same as in the machine, and what lies between cannot be mapped. The caller
/// needs all rights to both Ranges, and both must consist of memory that was free at boot. Invoke
/// the Range with the most memory: it becomes the main one. TooLong: more than [`crate::MAX_PIECES`] pieces.
pub const RANGE_JOIN: u64 = 145;

/// Cpu: () -> core number.
pub const CPU_ID: u64 = 128;
/// Cpu: () -> (status, machine address) of the next hardware error that the core has recorded. The
/// status is that of IA32_MCi_STATUS, or 0 if there is no error; the address counts if the status
/// says so (bit 58). Each error is reported once. BadState: the caller is on another core.
pub const CPU_ERROR: u64 = 129;
/// Cpu: (number) -> the model-specific register of that number. Only the processor's temperature
/// and energy registers, and the registers with their units, can be read. BadArgument: it is none
/// of these, or the processor does not have it. BadState: the caller is on another core.
pub const CPU_REGISTER: u64 = 130;
/// Cpu: (CONTROL_* bits, 1 for an IBPB or 0) sets the core's speculation controls. BadArgument: the processor refuses
/// them. BadState: the caller is on another core.
pub const CPU_SPECULATION: u64 = 131;
/// Cpu: (SLEEP_*, argument) chooses how the core waits while it has nothing to do. BadArgument: the processor lacks that
/// manner. BadState: the caller is on another core.
pub const CPU_SLEEP: u64 = 132;

// The manners in which a core waits.
/// By HLT.
pub const SLEEP_HALT: u32 = 0;
/// By MWAIT. The argument is its hint.
pub const SLEEP_MWAIT: u32 = 1;
/// By a read of the I/O port in the argument, as ACPI defines it for AMD's processors.
pub const SLEEP_PORT: u32 = 2;

// Messages from Linux to the root task: labels on the root task's endpoint.
/// (port writes) Linux shut down in order. The writes of [`MACHINE_EXIT`] switch the machine off.
pub const ROOT_POWEROFF: u64 = 1;
/// () Linux asks for a restart.
pub const ROOT_REBOOT: u64 = 2;
/// () Linux panicked; the kernel log has the reason.
pub const ROOT_PANIC: u64 = 3;
/// (seconds) Watchdog: the machine restarts unless the next such message comes within so many
/// seconds. 0 switches it off. Answered at once.
pub const ROOT_WATCHDOG: u64 = 4;
/// (port, 0) or (port, 1, byte) As [`MACHINE_PORT`], for the ports that Linux may use. Answered at
/// once, with the value read or a negated [`crate::Error`].
pub const ROOT_PORT: u64 = 10;
/// (bus << 16 | device << 11 | function << 8 | offset, access as for [`MACHINE_PORT`], value) Reads or writes PCI's
/// configuration space on a machine without ECAM. Answered like [`ROOT_PORT`].
pub const ROOT_CONFIGURATION: u64 = 11;
/// (i, global system interrupt, IRQ_* flags) Puts an IrqHandler for this pin into the slot LINUX_CAP_PIN + i. Answered like
/// [`ROOT_PORT`].
pub const ROOT_PIN: u64 = 12;

/// Label of the message that reports a fault to the thread's fault endpoint. Its words are trapno,
/// error, address, rip, rsp.
pub const FAULT_LABEL: u64 = 0x8000_0000;

// Devices that Linux lends to programs, on machines with an IOMMU. A device is named by the 16 bits
// of its PCI bus and function. It is in one of the domains 1 to 32, or in domain 0, where it
// reaches all of Linux's memory. A domain begins when a message first names it. All these messages
// are answered at once, with one word: 0, or a negated [`crate::Error`].
/// (device, domain) Puts the device into the domain: it reaches only what is mapped there.
pub const ROOT_DMA_LEND: u64 = 5;
/// (domain, address, offset, bytes) Maps a part of Linux's memory for the domain's devices: they
/// reach it at this address. All values are multiples of 4 KiB. With [`DMA_WRITE`] added to the
/// bytes, devices may also write.
pub const ROOT_DMA_MAP: u64 = 6;
/// (domain, address, 0, bytes) Removes what is mapped there. A large page goes as a whole, even if
/// only a part of it was named.
pub const ROOT_DMA_UNMAP: u64 = 7;
/// (domain) Ends a domain, which must have no devices left.
pub const ROOT_DMA_END: u64 = 8;
/// (interrupt, device, 0, core) Routes Linux's interrupt of this number to a core, and lets only
/// this device raise it. With 1 instead of 0, every device on the same bus may raise it. For an
/// IOMMU that checks who raises an interrupt; Linux's command line tells whether there is one. With AMD's, the device's
/// message has the number modulo [`crate::MSI_VECTORS`], so no device can have two interrupts that agree in it.
pub const ROOT_DMA_INTERRUPT: u64 = 9;
pub const DMA_WRITE: u64 = 1;
