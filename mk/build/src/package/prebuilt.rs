//! `mk package --kernel`: a package of the module for one kernel, for nodes without a compiler. The templates are in
//! mk/package/module. Nothing here depends on the kernel that this machine runs.

use super::Format;
use crate::Builder;
use crate::support::distribution::RPMBUILD;
use crate::support::progress::Step;
use anyhow::{Context, Result, bail};
use fs_err as fs;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

const VERSION: &str = env!("CARGO_PKG_VERSION");

#[derive(clap::Args)]
#[group(id = "prebuilt")]
pub struct Arguments {
    /// Make only a package of the module, built for this kernel: its release, or the folder of its headers
    #[arg(long, value_name = "KERNEL", conflicts_with = "no_module")]
    pub kernel: Option<String>,
    /// Sign that module with this private key: a file, or a URI of PKCS #11
    #[arg(long, value_name = "KEY", requires_all = ["kernel", "certificate"])]
    pub key: Option<String>,
    /// The certificate of that key
    #[arg(long, value_name = "FILE", requires = "key")]
    pub certificate: Option<PathBuf>,
}

/// The files with which modules are built for one kernel.
struct Headers {
    folder: PathBuf,
    release: String,
}

impl Headers {
    fn find(kernel: &str) -> Result<Self> {
        let places = match kernel.contains('/') {
            true => vec![kernel.to_owned()],
            false => ["/lib/modules/@/build", "/usr/src/linux-headers-@", "/usr/src/kernels/@"]
                .map(|place| place.replace('@', kernel))
                .into(),
        };
        let read = |place: &String| {
            Some((place.clone(), fs::read_to_string(format!("{place}/include/generated/utsrelease.h")).ok()?))
        };
        let (folder, text) = places.iter().find_map(read).with_context(|| {
            format!(
                "--kernel: {} has no headers of a kernel: install that kernel's linux-headers or kernel-devel, or name \
                 the folder of its headers",
                places[0]
            )
        })?;
        // The release goes into paths and scripts.
        let is_plain = |release: &&str| release.chars().all(|c| c.is_ascii_alphanumeric() || "._+-".contains(c));
        let release = text.split('"').nth(1).filter(is_plain).filter(|release| release.starts_with(char::is_numeric));
        let release = release.with_context(|| format!("--kernel: the release in {folder} is no name for a package"))?;
        Ok(Self { folder: fs::canonicalize(&folder)?, release: release.into() })
    }

    /// Signs a module with the hash that the kernel uses for its own modules.
    fn sign(&self, step: &mut Step, key: &str, certificate: &Path, module: &Path) -> Result<()> {
        let configuration = fs::read_to_string(self.folder.join(".config")).unwrap_or_default();
        let hash = configuration.lines().find_map(|line| line.strip_prefix("CONFIG_MODULE_SIG_HASH="));
        let mut command = Command::new(self.folder.join("scripts/sign-file"));
        command.arg(hash.map_or("sha256", |hash| hash.trim_matches('"'))).arg(key).arg(certificate).arg(module);
        step.run(&mut command, "the signing of the module")
    }
}

/// Builds the module for `kernel`, and returns the path of its package.
pub fn build(builder: &Builder, kernel: &str, options: &Arguments, format: Format, output: &Path) -> Result<PathBuf> {
    match format {
        Format::Deb => {}
        Format::Rpm => RPMBUILD.require()?,
        Format::Directory | Format::Archive => bail!("--kernel needs --format deb or rpm"),
    }
    let headers = Headers::find(kernel)?;
    let key_file = options.key.as_deref().filter(|key| !key.starts_with("pkcs11:")).map(Path::new);
    for file in key_file.into_iter().chain(options.certificate.as_deref()) {
        fs::File::open(file).context("the module cannot be signed")?;
    }
    let folder = tempfile::tempdir()?;
    let module = builder.module_for_headers(&headers.folder, folder.path())?;
    if let (Some(key), Some(certificate)) = (&options.key, &options.certificate) {
        let mut step = Step::begin(builder.cache(), "the module's signature", 1)?;
        headers.sign(&mut step, key, certificate, &module)?;
        step.done();
    }
    pack(builder, &module, &headers.release, format, output)
}

/// Debian's names have neither capitals nor underscores.
fn package_name(release: &str) -> String {
    format!("decouple-module-{}", release.to_lowercase().replace('_', "-"))
}

/// Packs a module that was built for the kernel `release`, as an RPM or else for Debian. Returns the package's path.
pub fn pack(builder: &Builder, module: &Path, release: &str, format: Format, output: &Path) -> Result<PathBuf> {
    let (name, work) = (package_name(release), tempfile::tempdir()?);
    let (templates, root) = (builder.tree().root().join("mk/package"), work.path().join("root"));
    let put = |path: PathBuf, mode: u32, content: &[u8]| -> Result<()> {
        let folder = path.parent().context("a file has a folder")?;
        fs::create_dir_all(folder)?;
        // The user's umask must not reach the package.
        for folder in folder.ancestors().take_while(|folder| folder.starts_with(&root)) {
            fs::set_permissions(folder, Permissions::from_mode(0o755))?;
        }
        fs::write(&path, content)?;
        Ok(fs::set_permissions(path, Permissions::from_mode(mode))?)
    };
    let filled = |template: &str| -> Result<Vec<u8>> {
        let text = fs::read_to_string(templates.join("module").join(template))?;
        Ok(text.replace("@PACKAGE@", &name).replace("@VERSION@", VERSION).replace("@KERNEL@", release).into())
    };
    put(root.join(format!("lib/modules/{release}/updates/decouple.ko")), 0o644, &fs::read(module)?)?;
    put(root.join(format!("usr/share/doc/{name}/copyright")), 0o644, &fs::read(templates.join("debian/copyright"))?)?;
    fs::create_dir_all(output)?;
    let (mut command, package);
    if format == Format::Rpm {
        let file = format!("{name}-{VERSION}-1.x86_64.rpm");
        put(work.path().join("index"), 0o644, &filled("index")?)?;
        put(work.path().join("module.spec"), 0o644, &filled("module.spec")?)?;
        (command, package) = (Command::new("rpmbuild"), work.path().join(&file));
        command.arg(format!("--define=_topdir {}", work.path().display()));
        command.arg(format!("--define=_rpmdir {}", work.path().display()));
        command.arg(format!("--define=_build_name_fmt {file}")).arg("-bb").arg(work.path().join("module.spec"));
    } else {
        put(root.join("DEBIAN/control"), 0o644, &filled("control")?)?;
        for script in ["postinst", "postrm"] {
            put(root.join("DEBIAN").join(script), 0o755, &filled("index")?)?;
        }
        (command, package) = (Command::new("dpkg-deb"), work.path().join(format!("{name}_{VERSION}_amd64.deb")));
        command.args(["--root-owner-group", "--build"]).arg(&root).arg(&package);
    }
    let mut step = Step::begin(builder.cache(), "the package of the module", 2)?;
    step.run(&mut command, "the packing of the module")?;
    step.done();
    let place = output.join(package.file_name().context("a package has a name")?);
    fwq::earlier::replace(&place, || anyhow::Ok(fs::copy(&package, &place).map(drop)?))?;
    Ok(place)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_release_comes_from_the_headers_and_must_be_plain() {
        let folder = tempfile::tempdir().unwrap();
        let find = || Headers::find(folder.path().to_str().unwrap()).map(|headers| package_name(&headers.release));
        assert!(find().unwrap_err().to_string().contains("has no headers of a kernel"));
        let file = folder.path().join("include/generated/utsrelease.h");
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, "#define UTS_RELEASE \"5.14.0-570.el9_6.x86_64\"\n").unwrap();
        assert_eq!(find().unwrap(), "decouple-module-5.14.0-570.el9-6.x86-64");
        fs::write(&file, "#define UTS_RELEASE \"6.1 $(x)\"\n").unwrap();
        assert!(find().unwrap_err().to_string().contains("no name for a package"));
    }
}
