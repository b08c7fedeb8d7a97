//! An ISO that boots Tacet by GRUB, on BIOS and on UEFI, from a disc or a USB stick.

use crate::kernel::Kernel;
use anyhow::{Context, Result, bail};
use fs_err as fs;
use std::path::Path;
use std::process::Command;

/// Longest command line that the microkernel passes on, bytes.
const COMMAND_LINE_MAX: usize = 1023;

/// The folder of GRUB's files for each firmware, and the package that they belong to.
const PLATFORMS: &[(&str, &str)] =
    &[("/usr/lib/grub/i386-pc", "grub-pc-bin"), ("/usr/lib/grub/x86_64-efi", "grub-efi-amd64-bin")];

/// Refuses a command line that cannot be passed to the kernel.
pub fn check_command_line(line: &str) -> Result<()> {
    if line.len() > COMMAND_LINE_MAX {
        bail!("the command line has {} bytes, and the microkernel passes on {COMMAND_LINE_MAX}", line.len());
    }
    if let Some(character) = line.chars().find(|c| c.is_control()) {
        bail!("the command line has a {character:?}: words and blanks only");
    }
    Ok(())
}

/// Refuses to go on if GRUB's files for a platform are missing: grub-mkrescue would leave that
/// platform out without a message.
pub fn check_platforms() -> Result<()> {
    for (folder, package) in PLATFORMS {
        if !Path::new(folder).is_dir() {
            bail!("{folder} is not there: `apt-get install {package}`");
        }
    }
    Ok(())
}

/// Writes the ISO with the microkernel, these archives as modules, and the command line. A working
/// boot has exactly one archive; tests give other numbers.
pub fn make(kernel: &Kernel, archives: &[&Path], command_line: &str, iso: &Path) -> Result<()> {
    check_command_line(command_line)?;
    let mut files = vec![("microkernel".to_owned(), &*kernel.microkernel)];
    files.extend(archives.iter().enumerate().map(|(number, archive)| (format!("tacet{number}.cpio"), *archive)));
    write(&files, &configuration(archives.len(), command_line), iso)
}

/// Writes an ISO that starts a distribution's kernel. The command line has only plain words.
pub fn make_for_linux(vmlinuz: &Path, initramfs: &Path, command_line: &str, iso: &Path) -> Result<()> {
    let entry = format!("set gfxpayload=text\nlinux /boot/vmlinuz {command_line}\ninitrd /boot/initramfs\nboot\n");
    write(&[("vmlinuz".into(), vmlinuz), ("initramfs".into(), initramfs)], &entry, iso)
}

/// `files` go into `/boot` under these names.
fn write(files: &[(String, &Path)], grub_configuration: &str, iso: &Path) -> Result<()> {
    check_platforms()?;
    let folder = tempfile::Builder::new().prefix("tacet-iso-").tempdir().context("cannot create a temporary folder")?;
    let boot = folder.path().join("boot");
    fs::create_dir_all(boot.join("grub"))?;
    for (name, from) in files {
        fs::copy(from, boot.join(name)).with_context(|| format!("cannot copy {} into the ISO", from.display()))?;
    }
    fs::write(boot.join("grub/grub.cfg"), grub_configuration)?;
    let output = Command::new("grub-mkrescue")
        .args(["--locales=", "--themes=", "--fonts=", "-o"])
        .arg(iso)
        .arg(folder.path())
        .output()
        .context("cannot run grub-mkrescue (package grub-common)")?;
    if !output.status.success() {
        bail!("grub-mkrescue could not write {}:\n{}", iso.display(), String::from_utf8_lossy(&output.stderr));
    }
    Ok(())
}

/// grub.cfg: the one entry starts at once, and GRUB's own messages go to the serial line, too.
pub fn configuration(archives: usize, command_line: &str) -> String {
    let words: Vec<String> = command_line.split_ascii_whitespace().map(quote).collect();
    let modules: String = (0..archives).map(|number| format!("    module2 /boot/tacet{number}.cpio\n")).collect();
    format!(
        "serial --unit=0 --speed=115200\nterminal_output console serial\nset timeout=0\nif [ $grub_platform = efi ]; then insmod efi_gop; fi\n\
         menuentry Tacet {{\n    multiboot2 /boot/microkernel {}\n{modules}}}\n",
        words.join(" ")
    )
}

/// Quotes a word for GRUB's shell.
pub fn quote(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::{check_command_line, configuration};

    #[test]
    fn words_reach_the_kernel_as_they_stand() {
        let text = configuration(1, "a=$b  c;d it's");
        assert!(
            text.contains("    multiboot2 /boot/microkernel 'a=$b' 'c;d' 'it'\\''s'\n    module2 /boot/tacet0.cpio\n}"),
            "{text}"
        );
    }

    #[test]
    fn command_lines_that_cannot_be_passed_on_are_refused() {
        assert!(check_command_line("root=/dev/vda rw").is_ok());
        assert!(check_command_line(&"x".repeat(1024)).unwrap_err().to_string().contains("1024 bytes"));
        assert!(check_command_line("a\nb").is_err());
    }
}
