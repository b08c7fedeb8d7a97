//! Faults, and system calls that change the address space.

use std::fs::File;
use std::io;

use fwq::error::{Error, Result};
use fwq::mapping::{Mapping, PAGE};
use nix::sys::mman::ProtFlags;

use crate::{Bench, Share};

/// Most bytes of a file that Linux maps at one fault. The next fault comes after them.
const AROUND: usize = 65_536;

pub fn measure(bench: &mut Bench) -> Result<()> {
    let failed = |name: &str| {
        let name = name.to_owned();
        move |reason| Error::Operation { name, reason }
    };

    let pages = bench.samples(Share::All) + 1;
    let mut fresh = Mapping::small_pages(pages * PAGE).map_err(failed("mmap"))?;
    bench.measure::<12>("fault: 4 KiB of anonymous memory", Share::All, |i| {
        fresh.write(i * PAGE);
        Ok(())
    })?;
    drop(fresh);

    // Tacet's module keeps a mapping locked from one fault to the next, which does not help here.
    let part = || Mapping::small_pages(pages * PAGE).map_err(failed("mmap"));
    let mut both = [part()?, part()?];
    // Linux would merge two neighbours with the same rights.
    both[1].protect(ProtFlags::PROT_WRITE).map_err(failed("mprotect"))?;
    bench.measure::<26>("fault: two mappings in turn", Share::All, |i| {
        both[i % 2].write(i / 2 * PAGE);
        Ok(())
    })?;
    drop(both);

    let length = (bench.samples(Share::Tenth) + 1) * AROUND;
    let file = cached_file(length)?;
    let mapped = Mapping::of_file(&file, length).map_err(failed("mmap of a file"))?;
    bench.measure::<13>("fault: 64 KiB of a cached file", Share::Tenth, |i| {
        mapped.read(i * AROUND);
        Ok(())
    })?;
    drop(mapped);

    bench.measure::<14>("mmap and munmap of 64 KiB", Share::All, |_| Mapping::fresh(AROUND).map(drop))?;
    let mut page = Mapping::small_pages(PAGE).map_err(failed("mmap"))?;
    page.write(0);
    bench.measure::<15>("mprotect of a page, and back", Share::All, |_| {
        for rights in [ProtFlags::PROT_READ, ProtFlags::PROT_READ | ProtFlags::PROT_WRITE] {
            page.protect(rights)?;
        }
        Ok(())
    })?;
    bench.measure::<16>("8 MiB of fresh memory, and away", Share::Hundredth, |_| {
        Mapping::fresh(8 << 20)?.touch();
        Ok(())
    })
}

/// A file without a name, all of it in the page cache.
fn cached_file(length: usize) -> Result<File> {
    let in_tmp = |e| Error::file(&std::env::temp_dir(), e);
    let mut file = tempfile::tempfile().map_err(in_tmp)?;
    io::copy(&mut io::Read::take(io::repeat(1), length as u64), &mut file).map_err(in_tmp)?;
    Ok(file)
}
