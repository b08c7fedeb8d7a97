//! Any bytes as the firmware's tables and as microcode. The root task's plan must be made or refused, without a panic.
#![no_main]

use abi::Window;
use kcore::processor::{Processor, Vendor};
use libfuzzer_sys::fuzz_target;
use plan::memory::Use;
use plan::{Machine, Plan, options};

fuzz_target!(|input: [&[u8]; 7]| {
    let [srat, slit, mcfg, dmar, ivrs, spcr, microcode] = input;
    let _ = kcore::acpi::Console::read(spcr);
    for (vendor, signature) in [(Vendor::Intel, 0x5_0657), (Vendor::Amd, 0x83_0f10)] {
        let processor = Processor { vendor, signature, revision: 1, is_virtual: false };
        let _ = kcore::microcode::newest(microcode, &processor, 0, u32::MAX);
    }
    let free = [Window { address: 1 << 32, bytes: 1 << 36 }, Window { address: 1 << 25, bytes: 1 << 30 }];
    let machine = Machine {
        cores: &[0, 1, 256],
        free: &free,
        address_bits: 46,
        ram: &free,
        ioapics: &[0xfec0_0000],
        srat,
        slit,
        mcfg,
        dmar,
        ivrs,
        image_bytes: 1 << 25,
    };
    let Ok(options) = options::parse(b"tacet.crash=192M", 3) else { unreachable!() };
    if let Ok(plan) = Plan::make(&machine, &options) {
        assert!(plan.memory.of(Use::Linux).all(|part| usize::from(part.node) < plan.numa.nodes()));
    }
});
