//! Each file of the driver that can be mapped is of one of two safe kinds. docs/driver-files.md explains them.

use crate::module_borders::captures;
use std::fs::read_to_string;
use std::path::Path;

const SOURCES: [&str; 4] = ["common/*.c", "module/*.c", "module/*/*.c", "files/arch/um/os-mk/decouple/*.c"];

/// The name and the text of each source file of the driver, in both modes.
fn sources() -> Vec<(String, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("linux-guest-patches");
    let root = glob::Pattern::escape(root.to_str().unwrap());
    let paths =
        SOURCES.iter().flat_map(|pattern| glob::glob(&format!("{root}/{pattern}")).unwrap().map(Result::unwrap));
    paths.map(|path| (path.file_name().unwrap().display().to_string(), read_to_string(&path).unwrap())).collect()
}

/// A mapping by page frame numbers holds no reference to its pages.
fn lets_programs_map_frames(text: &str) -> bool {
    let maps_frames = !captures(r"\b(\w*(?:remap_pfn|insert_pfn|insert_mixed|iomap_memory)\w*)\(", text).is_empty();
    maps_frames && captures(r"\.mmap\w*\s*= (\w+)", text).iter().any(|function| function != "decouple_fill_mapping")
}

#[test]
fn only_the_driver_can_map_a_page_without_a_reference() {
    assert!(lets_programs_map_frames("remap_pfn_range(vma);\n\t.mmap\t\t= window_mmap,"));
    for (name, text) in sources() {
        assert!(!lets_programs_map_frames(&text), "{name}: map its pages by decouple_map()");
    }
}

#[test]
fn the_manual_lists_each_source_that_hands_out_a_file_or_a_mapping() {
    let page = include_str!("../../docs/driver-files.md");
    let hands_out =
        |text: &str| !captures(r"(anon_inode_\w+|misc_register|_install_special_mapping)\(", text).is_empty();
    let makers = Vec::from_iter(sources().into_iter().filter(|(_, text)| hands_out(text)).map(|(name, _)| name));
    assert!(makers.iter().any(|name| name == "window.c"));
    for name in makers {
        assert!(page.contains(&format!("{name}`")), "docs/driver-files.md must say why the files of {name} are safe");
    }
}
