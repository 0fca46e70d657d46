//! The machine that xtask runs on, and its package manager.

use crate::process;
use crate::workspace::Workspace;
use anyhow::Result;
use std::env;
use std::path::Path;

pub(crate) fn is_ci() -> bool {
    env::var("CI").is_ok_and(|value| !matches!(value.as_str(), "" | "0" | "false"))
}

pub(crate) const FULL_SCALE: &str = "DRIFTWOOD_FULL_SCALE";

/// Whether the tests run with full-size workloads, which take too long for the CI run on every change.
pub(crate) fn is_full_scale() -> bool {
    env::var_os(FULL_SCALE).is_some_and(|value| value == "1")
}

/// Enables full-size test workloads for this process and its children. It sets an environment variable, so call it
/// before starting a thread.
pub(crate) fn enable_full_scale() {
    set_variable(FULL_SCALE, "1");
}

/// Sets an environment variable for this process and its children. Call it before starting a thread.
#[expect(
    unsafe_code,
    reason = "the steps and their children read one environment"
)]
pub(crate) fn set_variable(name: &str, value: &str) {
    // SAFETY: xtask sets its variables while it reads its arguments, when it has only one thread.
    unsafe { env::set_var(name, value) };
}

#[cfg(unix)]
pub(crate) fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

#[cfg(not(unix))]
pub(crate) fn is_root() -> bool {
    false
}

/// Whether every user may enter the existing folders of `path`.
#[cfg(unix)]
pub(crate) fn is_public(path: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt as _;
    let mut folders = path.ancestors().filter_map(|it| it.metadata().ok());
    folders.all(|it| it.permissions().mode() & 0o001 != 0)
}

#[cfg(not(unix))]
pub(crate) fn is_public(_: &Path) -> bool {
    true
}

/// Installs Debian packages. Does nothing without apt or without root, so the caller must check the result.
pub(crate) fn try_install(workspace: &Workspace, packages: &[&str]) -> Result<()> {
    if process::find("apt-get").is_none() || !is_root() {
        return Ok(());
    }
    println!("Setup: installing {} (up to 2 minutes)", packages.join(" "));
    let install = || {
        let mut apt = workspace.command("apt-get");
        apt.args(["-q", "install", "--yes", "--no-install-recommends"]);
        process::run(apt.args(packages).env("DEBIAN_FRONTEND", "noninteractive"))
    };
    // An update takes as long as a small installation, and is needed at most once.
    install().or_else(|_| {
        process::run(workspace.command("apt-get").args(["-q", "update"]))?;
        install()
    })
}

/// Installs a conda-forge package into the folder `prefix` with micromamba.
pub(crate) fn conda_install(workspace: &Workspace, package: &str, prefix: &Path) -> Result<()> {
    let mut create = workspace.command("micromamba");
    create.args(["create", "-q", "-y", "-c", "conda-forge", package, "-p"]);
    process::run(create.arg(prefix))
}
