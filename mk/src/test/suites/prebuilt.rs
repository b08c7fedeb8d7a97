//! The packages of `make module-deb` and `make module-rpm`, for a kernel that this machine does not run.

use crate::build::Series;
use crate::package::{Format, prebuilt};
use crate::test::harness::suite::Run;
use crate::test::tally::Tally;
use anyhow::{Result, ensure};
use std::path::Path;
use std::process::Command;

const SIGNER: &str = "a site's key";
/// Each format, and a command that unpacks the package $0.
const FORMATS: [(&str, Format, &str); 2] =
    [("deb", Format::Deb, "dpkg-deb -x \"$0\" ."), ("rpm", Format::Rpm, "rpm2cpio \"$0\" | cpio -id --quiet")];

fn shell(folder: &Path, script: &str, argument: impl AsRef<std::ffi::OsStr>) -> Result<String> {
    let output = Command::new("sh").args(["-c", script]).arg(argument).current_dir(folder).output()?;
    ensure!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn has_signed_module(run: &Run, format: Format, unpack: &str) -> Result<()> {
    let (builder, folder) = (run.builder.with_series(Series::Stock), tempfile::tempdir()?);
    let (release, folder) = (builder.vendor()?.version, folder.path());
    shell(folder, "openssl req -x509 -newkey rsa -nodes -subj \"/CN=$0\" -keyout key -outform DER -out der", SIGNER)?;
    let [key, headers] = [folder.join("key"), builder.headers()?].map(|path| path.display().to_string());
    let options = prebuilt::Arguments { kernel: None, key: Some(key), certificate: Some(folder.join("der")) };
    let package = prebuilt::build(&builder, &headers, &options, format, folder)?;
    let about =
        shell(folder, &format!("{unpack} && /sbin/modinfo lib/modules/{release}/updates/decouple.ko"), package)?;
    let has = |field: &str, value: &str| about.lines().any(|line| line.starts_with(field) && line.contains(value));
    ensure!(has("vermagic:", &release) && has("signer:", SIGNER) && has("srcversion:", ""), "{about}");
    Ok(())
}

pub fn run(run: &Run, tally: &mut Tally) -> Result<()> {
    for (end, format, unpack) in FORMATS {
        let name = format!("prebuilt: the {end} has a signed module for the named kernel");
        if run.wants(&name) {
            tally.record(&name, has_signed_module(run, format, unpack));
        }
    }
    Ok(())
}
