//! `cargo xtask dist`: builds the release artifacts into `target/dist`. It publishes nothing.

pub(crate) mod npm;
mod platform;

use crate::owner::Owner;
use crate::workspace::Workspace;
use crate::{build, process, setup};
use anyhow::{Context, Result, ensure};
use platform::Platform;
use sha2::{Digest, Sha256};
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");
const PROGRAMS: [&str; 2] = ["driftwood", "driftwood-relay"];
/// The published crates, each after its dependencies.
pub(crate) const CRATES: [&str; 8] = [
    "driftwood-crdt",
    "driftwood-sync",
    "driftwood-client-core",
    "driftwood-net",
    "driftwood-store",
    "driftwood-client",
    "driftwood-relay",
    "driftwood-cli",
];

/// The options of `cargo xtask dist`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Build for this Rust target, whose toolchain must be installed; repeatable [default: this machine]
    #[arg(long, value_name = "TRIPLE")]
    target: Vec<String>,
    /// Package the programs in DIR/TRIPLE/ instead of compiling them
    #[arg(long, value_name = "DIR", conflicts_with = "target")]
    prebuilt: Option<PathBuf>,
    /// Skip the crates, which Cargo compiles again to verify them
    #[arg(long)]
    no_crates: bool,
    /// Build only the npm tarballs of the client and the relay: no CLI, archives or crates
    #[arg(long)]
    npm: bool,
}

/// A folder that holds the programs for one platform.
struct Binaries {
    platform: Platform,
    folder: PathBuf,
}

impl Binaries {
    fn copy(&self, program: &str, folder: &Path) -> Result<()> {
        let name = self.platform.executable(program);
        let to = folder.join(&name);
        copy(&self.folder.join(&name), &to)?;
        // Files lose their mode when they are passed between CI jobs.
        #[cfg(unix)]
        fs::set_permissions(&to, std::os::unix::fs::PermissionsExt::from_mode(0o755))?;
        Ok(())
    }
}

pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let started = Instant::now();
    let owner = Owner::read(workspace)?;
    let package = || setup::run(workspace).and_then(|()| build::package(workspace));
    let binaries = if let Some(folder) = &args.prebuilt {
        let binaries = prebuilt(folder)?;
        package()?;
        binaries
    } else {
        let platforms = platforms(workspace, &args.target)?;
        // Build the programs and the npm package in parallel, because much of the npm build uses one core. They use
        // different Cargo profiles, so neither locks the other's build folder.
        process::together(|| compile(workspace, platforms, args), package)?
    };
    let out = workspace.path("target/dist");
    npm::pack(workspace, &owner, &binaries, &out)?;
    if !args.npm {
        for binaries in &binaries {
            archive(workspace, binaries, &out)?;
        }
        if !args.no_crates {
            crates(workspace, &out, &[])?;
        }
    }
    checksums(&out)?;
    println!("Built in {:.1} min", started.elapsed().as_secs_f64() / 60.0);
    Ok(())
}

/// The folder that [`for_tests`] fills.
pub(crate) fn test_folder(workspace: &Workspace) -> PathBuf {
    workspace.cache().join("dist")
}

/// Packs the release artifacts for testing, from the debug programs and the npm package that earlier test steps built.
pub(crate) fn for_tests(workspace: &Workspace) -> Result<()> {
    let out = test_folder(workspace);
    let binaries = [debug_binaries(workspace, &PROGRAMS)?];
    npm::pack(workspace, &Owner::read(workspace)?, &binaries, &out)?;
    archive(workspace, &binaries[0], &out)?;
    crates(workspace, &out, &["--no-verify"])?;
    checksums(&out)
}

/// Packs the npm tarballs of a whole release for a local registry. This machine's platform gets the debug relay, and the
/// others get an empty file.
pub(crate) fn for_rehearsal(workspace: &Workspace, owner: &Owner, out: &Path) -> Result<()> {
    ensure!(!out.exists(), "{} exists; name a new folder", out.display());
    let host = debug_binaries(workspace, &["driftwood-relay"])?;
    let empty = tempfile::tempdir().context("cannot create a temporary folder")?;
    let mut all = Vec::new();
    for platform in Platform::released()? {
        if platform.triple != host.platform.triple {
            let folder = empty.path().to_owned();
            fs::write(folder.join(platform.executable("driftwood-relay")), "")?;
            all.push(Binaries { platform, folder });
        }
    }
    all.push(host);
    npm::pack(workspace, owner, &all, out)
}

fn debug_binaries(workspace: &Workspace, programs: &[&str]) -> Result<Binaries> {
    let platform = Platform::host(workspace)?;
    let folder = workspace.cache().join("stripped");
    recreate(&folder)?;
    for program in programs {
        let file = folder.join(platform.executable(program));
        copy(&workspace.bin(program), &file)?;
        // Stripping symbols is optional: it only makes the programs faster to compress.
        if process::find("strip").is_some() {
            process::run(workspace.command("strip").arg(file))?;
        }
    }
    Ok(Binaries { platform, folder })
}

fn platforms(workspace: &Workspace, targets: &[String]) -> Result<Vec<Platform>> {
    if targets.is_empty() {
        return Ok(vec![Platform::host(workspace)?]);
    }
    targets
        .iter()
        .map(|target| Platform::parse(target))
        .collect()
}

fn compile(workspace: &Workspace, platforms: Vec<Platform>, args: &Args) -> Result<Vec<Binaries>> {
    let mut binaries = Vec::new();
    for platform in platforms {
        let mut cargo = workspace.cargo("build", &["--release", "--package", "driftwood-relay"]);
        let mut programs = "the relay";
        if !args.npm {
            cargo.args(["--package", "driftwood-cli"]);
            programs = "the relay and the CLI";
        }
        println!(
            "Build: {programs} for {} (several minutes)",
            platform.triple
        );
        // Hide Cargo's progress bar, because the concurrent build of the npm package draws its own.
        cargo.env("CARGO_TERM_PROGRESS_WHEN", "never");
        let mut folder = workspace.target();
        // Without `--target`, the build shares its cache with `cargo build --release`.
        if !args.target.is_empty() {
            cargo.args(["--target", platform.triple]);
            folder.push(platform.triple);
        }
        process::run(&mut cargo)?;
        folder.push("release");
        binaries.push(Binaries { platform, folder });
    }
    Ok(binaries)
}

fn prebuilt(parent: &Path) -> Result<Vec<Binaries>> {
    let mut binaries = Vec::new();
    for triple in file_names(parent)? {
        let (platform, folder) = (Platform::parse(&triple)?, parent.join(triple));
        binaries.push(Binaries { platform, folder });
    }
    ensure!(
        !binaries.is_empty(),
        "{} is empty; expected one folder per target",
        parent.display()
    );
    Ok(binaries)
}

fn archive(workspace: &Workspace, binaries: &Binaries, out: &Path) -> Result<()> {
    let name = format!("driftwood-{VERSION}-{}", binaries.platform.triple);
    let folder = stage(workspace, &name)?;
    for program in PROGRAMS {
        binaries.copy(program, &folder)?;
    }
    let packages = ["driftwood-cli", "driftwood-relay"];
    notices(workspace, &binaries.platform, &packages, &folder)?;
    // The archive's path is relative because GNU tar reads a Windows drive letter as a host name.
    let mut tar = workspace.command("tar");
    tar.current_dir(out)
        .args(["-czf", &format!("{name}.tar.gz"), "-C"]);
    process::run(tar.arg(folder.join("..")).arg(name))
}

fn crates(workspace: &Workspace, out: &Path, flags: &[&str]) -> Result<()> {
    // Use a separate target folder: `cargo package` builds the programs to verify them, and must not replace those that
    // the tests use.
    let target = workspace.cache().join("crates");
    // Start from an empty folder. Cargo assumes that a packaged version never changes, and would link stale builds.
    recreate(&target)?;
    let mut cargo = workspace.cargo("package", flags);
    cargo.args(["--allow-dirty", "--target-dir"]).arg(&target);
    process::run(cargo.args(CRATES.iter().flat_map(|name| ["--package", name])))?;
    for name in CRATES {
        let file = format!("{name}-{VERSION}.crate");
        copy(&target.join("package").join(&file), &out.join(&file))?;
    }
    Ok(())
}

/// Writes `SHA256SUMS` in the format of `sha256sum`, and lists the files.
fn checksums(out: &Path) -> Result<()> {
    println!("Artifacts in {}:", out.display());
    let mut sums = String::new();
    for name in file_names(out)? {
        let bytes = fs::read(out.join(&name)).with_context(|| format!("cannot read {name}"))?;
        for byte in Sha256::digest(&bytes) {
            write!(sums, "{byte:02x}")?;
        }
        writeln!(sums, "  {name}")?;
        println!("  {name:<52} {:>10} bytes", bytes.len());
    }
    fs::write(out.join("SHA256SUMS"), sums).context("cannot write SHA256SUMS")
}

/// Creates a folder in which to assemble a package. It starts with only the licence.
fn stage(workspace: &Workspace, name: &str) -> Result<PathBuf> {
    let folder = workspace.cache().join("stage").join(name);
    recreate(&folder)?;
    copy(&workspace.path("LICENSE"), &folder.join("LICENSE"))?;
    Ok(folder)
}

/// Writes the licence notices of the crates that `packages` contain to `THIRD-PARTY.txt` in `folder`.
fn notices(
    workspace: &Workspace,
    platform: &Platform,
    packages: &[&str],
    folder: &Path,
) -> Result<()> {
    let mut node = workspace.command("node");
    node.arg("tools/packaging/notices.js")
        .arg(folder.join("THIRD-PARTY.txt"));
    process::run(node.arg(platform.triple).args(packages))
}

fn file_names(folder: &Path) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in
        fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))?
    {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

fn recreate(folder: &Path) -> Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder)
            .with_context(|| format!("cannot remove {}", folder.display()))?;
    }
    fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))
}

fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    recreate(to)?;
    for name in file_names(from)? {
        let (from, to) = (from.join(&name), to.join(&name));
        if from.is_dir() {
            copy_folder(&from, &to)?;
        } else {
            copy(&from, &to)?;
        }
    }
    Ok(())
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::copy(from, to)
        .with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))?;
    Ok(())
}
