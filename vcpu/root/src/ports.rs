//! The I/O ports that Linux may use. Through other ports it could make devices reach all memory, or
//! restart the machine.

use core::ops::Range;

#[cfg(target_os = "none")]
use abi::Error;

use plan::bars::bars;

/// A server's management controller (IPMI 2.0, 9: KCS and SMIC).
const MANAGEMENT: Range<u16> = 0xca0..0xcb0;

/// One bit for each group of four ports, since devices have ports in such groups.
#[derive(Clone, Copy)]
pub struct Ports([u64; 256]);

impl Ports {
    pub fn new() -> Self {
        let mut ports = Self([0; 256]);
        ports.allow(MANAGEMENT);
        ports
    }

    pub fn allow(&mut self, ports: Range<u16>) {
        for group in ports.step_by(4).map(|port| usize::from(port / 4)) {
            self.0[group / 64] |= 1 << (group % 64);
        }
    }

    /// Allows the ports that a PCI function's BARs name.
    pub fn allow_bars(&mut self, read: impl Fn(u64) -> u32) {
        for (low, _) in bars(read) {
            let first = low as u16 & !3;
            if low & 3 == 1 && first != 0 {
                // A BAR's size cannot be read without writing to the BAR. But the BAR begins at a
                // multiple of its size, which is at most 256 (PCI Local Bus 3.0, 6.2.5.1).
                let size = (1 << first.trailing_zeros()).min(256);
                self.allow(first..first.saturating_add(size));
            }
        }
    }

    fn allows(&self, port: u64) -> bool {
        let group = port as usize / 4;
        self.0.get(group / 64).is_some_and(|groups| groups >> (group % 64) & 1 == 1)
    }

    /// Whether Linux may do `access`, in the numbers of MACHINE_PORT, to this port.
    fn permits(&self, port: u64, access: u64) -> bool {
        let others = (1 << (access / 2).min(2)) - 1;
        self.allows(port) && port.checked_add(others).is_some_and(|last| self.allows(last))
    }

    /// Serves a ROOT_PORT message of Linux.
    #[cfg(target_os = "none")]
    pub fn serve(&self, [port, access, value, _]: [u64; 4]) -> Result<u64, Error> {
        if !self.permits(port, access) {
            return Err(Error::NoCapability);
        }
        rt::invoke(abi::ROOT_CAP_MACHINE, abi::MACHINE_PORT, &[port, access, value]).map(|[read, _]| read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_device_has_its_ports_in_every_width_and_none_beside_them() {
        let mut ports = Ports::new();
        ports.allow(0xc040..0xc060);
        for (access, bytes) in [(0, 1), (1, 1), (2, 2), (3, 2), (4, 4), (5, 4)] {
            let permitted = (0..1 << 17).filter(|&port| ports.permits(port, access));
            let expected = (0xca0..=0xcb0 - bytes).chain(0xc040..=0xc060 - bytes);
            assert!(permitted.eq(expected), "{bytes} bytes");
        }
        assert!(!ports.permits(u64::MAX, 4));
    }
}
