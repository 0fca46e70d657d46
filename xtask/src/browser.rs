//! The browsers that the tests drive: the system's Chromium with its driver, and its Firefox.

use crate::process;
use crate::workspace::Workspace;
use anyhow::{bail, Context, Result};
use std::env;
use std::path::PathBuf;

/// Debian's name for the package and for the program.
const SHELL: &str = "chromium-headless-shell";

/// Chromium and the driver of its version.
pub(crate) struct Browser {
    pub(crate) chromium: PathBuf,
    pub(crate) driver: PathBuf,
}

impl Browser {
    /// What the tests of the page are run in: Chromium without its windows where that is installed and no other is named. With
    /// them, each new profile loads an address bar that nobody sees, and the tests take two thirds longer.
    pub(crate) fn for_pages(self) -> PathBuf {
        named("CHROMIUM_PATH")
            .or_else(|| process::find(SHELL))
            .unwrap_or(self.chromium)
    }
}

/// Finds Chromium: named by `CHROMIUM_PATH` and `CHROMEDRIVER`, or on PATH.
pub(crate) fn find() -> Option<Browser> {
    let chromium = named("CHROMIUM_PATH").or_else(|| {
        ["chromium", "chromium-browser", "google-chrome"]
            .into_iter()
            .find_map(process::find)
    })?;
    let driver = named("CHROMEDRIVER").or_else(|| process::find("chromedriver"))?;
    Some(Browser { chromium, driver })
}

/// Finds Firefox: named by `FIREFOX_PATH`, or on PATH.
pub(crate) fn find_firefox() -> Option<PathBuf> {
    named("FIREFOX_PATH").or_else(|| {
        ["firefox-esr", "firefox"]
            .into_iter()
            .find_map(process::find)
    })
}

/// Installs Chromium where there is none and apt can do it.
pub(crate) fn ensure(workspace: &Workspace) -> Result<()> {
    let packages = ["chromium", "chromium-driver", SHELL];
    let found = || find().map(|browser| browser.chromium);
    install(
        workspace,
        &packages,
        found,
        "CHROMIUM_PATH and CHROMEDRIVER",
    )
}

/// Installs Firefox where there is none and apt can do it.
pub(crate) fn ensure_firefox(workspace: &Workspace) -> Result<()> {
    install(workspace, &["firefox-esr"], find_firefox, "FIREFOX_PATH")
}

/// Installs `packages` of Debian if `found` finds nothing. `named` are the variables that name it.
fn install(
    workspace: &Workspace,
    packages: &[&str],
    found: impl Fn() -> Option<PathBuf>,
    named: &str,
) -> Result<()> {
    if let Some(browser) = found() {
        println!("Browser: {}", browser.display());
        return Ok(());
    }
    let wanted = packages.join(" ");
    let help = format!("install it (on Debian: apt-get install {wanted}), or name it in {named}");
    if process::find("apt-get").is_none() || !is_root() {
        bail!("the tests need a browser that is not here: {help}");
    }
    println!("Setup: Debian's {wanted} (1 to 2 minutes)");
    process::run(workspace.command("apt-get").args(["-q", "update"]))?;
    process::run(
        workspace
            .command("apt-get")
            .args(["-q", "install", "--yes", "--no-install-recommends"])
            .args(packages)
            .env("DEBIAN_FRONTEND", "noninteractive"),
    )?;
    found().map(drop).context(help)
}

fn named(variable: &str) -> Option<PathBuf> {
    env::var_os(variable)
        .map(PathBuf::from)
        .filter(|path| path.is_file())
}

#[cfg(unix)]
fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

#[cfg(not(unix))]
fn is_root() -> bool {
    false
}
