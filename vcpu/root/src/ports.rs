//! The I/O ports that Linux may use. The firmware's AML names ports of its own, so these are all but a few.

use core::ops::Range;

#[cfg(target_os = "none")]
use abi::Error;

/// Linux gets none of these.
const KEPT: [Range<u64>; 6] = [
    // ISA's DMA controllers reach the microkernel's memory, and its interrupt controllers must stay silent.
    0x00..0x22,
    0xa0..0xa2,
    0xc0..0xe0,
    // A restart, and the end of an emulator.
    0x92..0x93,
    0xf4..0xf8,
    // PCI's configuration, whose two ports only the root task can use as a pair; and another restart.
    0xcf8..0xd00,
];

/// Whether Linux may do `access`, in the numbers of MACHINE_PORT, to this port.
pub fn permits(port: u64, access: u64) -> bool {
    let end = port.saturating_add(1 << (access / 2).min(2));
    end <= 1 << 16 && KEPT.iter().all(|kept| end <= kept.start || kept.end <= port)
}

/// Serves a ROOT_PORT message of Linux.
#[cfg(target_os = "none")]
pub fn serve([port, access, value, _]: [u64; 4]) -> Result<u64, Error> {
    if !permits(port, access) {
        return Err(Error::NoCapability);
    }
    rt::invoke(abi::ROOT_CAP_MACHINE, abi::MACHINE_PORT, &[port, access, value]).map(|[read, _]| read)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_access_of_any_width_touches_a_port_that_is_kept() {
        for (access, bytes) in [(0, 1), (1, 1), (2, 2), (3, 2), (4, 4), (5, 4)] {
            let refused = (0x100..1 << 17).filter(|&port| !permits(port, access));
            assert!(refused.eq((0xcf9 - bytes..0xd00).chain(0x1_0001 - bytes..1 << 17)), "{bytes} bytes");
        }
        assert!(permits(0xb2, 1) && !permits(0x0a, 1) && !permits(u64::MAX, 4));
    }
}
