//! Finds or installs the browsers that the tests drive.

use crate::workspace::Workspace;
use crate::{process, system};
use anyhow::{Context, Result, ensure};
use std::env;
use std::path::PathBuf;

/// A browser or driver, and the places to look for it, in order.
pub(crate) struct Program {
    name: &'static str,
    variable: &'static str,
    on_path: &'static [&'static str],
    /// Paths inside the application folders of macOS and Windows, or the library folders of Linux.
    applications: &'static [&'static str],
    debian_packages: &'static [&'static str],
}

pub(crate) const CHROMIUM: Program = Program {
    name: "Chromium or Chrome",
    variable: "CHROMIUM_PATH",
    on_path: &["chromium", "chromium-browser", "google-chrome"],
    applications: &[
        "Google Chrome.app/Contents/MacOS/Google Chrome",
        "Chromium.app/Contents/MacOS/Chromium",
        "Google/Chrome/Application/chrome.exe",
    ],
    debian_packages: &["chromium", HEADLESS_SHELL],
};

/// The name of both the program and its Debian package.
const HEADLESS_SHELL: &str = "chromium-headless-shell";

/// The browser for headless tests. It prefers Chromium's headless shell, because full Chromium loads its user interface
/// for each profile, which makes browser tests take two thirds longer.
pub(crate) const HEADLESS: Program = Program {
    on_path: &[
        HEADLESS_SHELL,
        "chromium",
        "chromium-browser",
        "google-chrome",
    ],
    ..CHROMIUM
};

pub(crate) const CHROMEDRIVER: Program = Program {
    name: "ChromeDriver",
    variable: "CHROMEDRIVER",
    on_path: &["chromedriver"],
    applications: &[],
    debian_packages: &["chromium-driver"],
};

pub(crate) const FIREFOX: Program = Program {
    name: "Firefox",
    variable: "FIREFOX_PATH",
    on_path: &["firefox-esr", "firefox"],
    applications: &[
        "Firefox.app/Contents/MacOS/firefox",
        "Mozilla Firefox/firefox.exe",
    ],
    debian_packages: &["firefox-esr"],
};

/// The test browser of WebKitGTK, the port of Safari's engine to Linux.
const WEBKIT: Program = Program {
    name: "WebKitGTK's MiniBrowser",
    variable: "WEBKIT_PATH",
    on_path: &[],
    applications: &["webkit2gtk-4.1/MiniBrowser"],
    debian_packages: &["webkit2gtk-driver", "xvfb"],
};

/// The X server for [`WEBKIT`], which has no headless mode.
const XVFB: Program = Program {
    name: "Xvfb",
    variable: "XVFB_PATH",
    on_path: &["Xvfb"],
    applications: &[],
    debian_packages: &["xvfb"],
};

/// Installs WebKit and its X server if they are missing. Outside CI, a failure only skips the tests in WebKit.
pub(crate) fn ensure_webkit(workspace: &Workspace) -> Result<()> {
    for program in [WEBKIT, XVFB] {
        program.optional(program.ensure(workspace))?;
    }
    Ok(())
}

/// Returns the variables that locate WebKit and its X server. The tests report themselves as skipped without them.
pub(crate) fn webkit_variables() -> Result<Vec<(&'static str, PathBuf)>> {
    let mut variables = Vec::new();
    for program in [WEBKIT, XVFB] {
        let path = program.optional(program.find())?;
        variables.extend(path.map(|path| (program.variable, path)));
    }
    Ok(variables)
}

/// Installs Chromium if it is missing, and adds the headless shell to an existing installation where apt has it.
pub(crate) fn ensure_chromium(workspace: &Workspace) -> Result<()> {
    CHROMIUM.ensure(workspace)?;
    if HEADLESS.configured().is_none()
        && process::find(HEADLESS_SHELL).is_none()
        && let Err(error) = system::try_install(workspace, &[HEADLESS_SHELL])
    {
        println!("Warning: browser tests are slower without {HEADLESS_SHELL}: {error}");
    }
    Ok(())
}

impl Program {
    /// Returns the program's path, or an error that says how to install it.
    pub(crate) fn find(&self) -> Result<PathBuf> {
        let Self { name, variable, .. } = self;
        if let Some(path) = self.configured() {
            ensure!(
                path.is_file(),
                "{variable} is set to {}, which is not a file",
                path.display()
            );
            return Ok(path);
        }
        let on_path = self.on_path.iter().copied().find_map(process::find);
        on_path.or_else(|| self.find_application(&application_folders())).with_context(|| {
            let packages = self.debian_packages.join(" ");
            format!("{name} not found; install it (Debian: apt-get install {packages}) or set {variable}")
        })
    }

    /// Installs the program if it is missing and apt can be used.
    pub(crate) fn ensure(&self, workspace: &Workspace) -> Result<()> {
        if self.configured().is_none() && self.find().is_err() {
            system::try_install(workspace, self.debian_packages)?;
        }
        println!("{}: {}", self.name, self.find()?.display());
        Ok(())
    }

    /// Turns an error into a printed notice, except in CI or if the program's variable has a wrong path.
    fn optional<T>(&self, result: Result<T>) -> Result<Option<T>> {
        match result {
            Err(error) if !system::is_ci() && self.configured().is_none() => {
                println!(
                    "The tests that need {} will be skipped: {error:#}",
                    self.name
                );
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    fn configured(&self) -> Option<PathBuf> {
        env::var_os(self.variable)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    }

    fn find_application(&self, folders: &[PathBuf]) -> Option<PathBuf> {
        folders
            .iter()
            .flat_map(|folder| self.applications.iter().map(|path| folder.join(path)))
            .find(|path| path.is_file())
    }
}

fn application_folders() -> Vec<PathBuf> {
    let libraries = format!("/usr/lib/{}-linux-gnu", env::consts::ARCH);
    let mut folders = Vec::from(["/Applications", &libraries, "/usr/libexec"].map(PathBuf::from));
    folders.extend(env::home_dir().map(|home| home.join("Applications")));
    let windows = ["ProgramFiles", "ProgramFiles(x86)", "LOCALAPPDATA"];
    folders.extend(
        windows
            .into_iter()
            .filter_map(env::var_os)
            .map(PathBuf::from),
    );
    folders
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_macos_application_bundle_is_found() {
        let home = tempfile::tempdir().unwrap();
        let folders = [home.path().join("missing"), home.path().to_owned()];
        let chrome = home
            .path()
            .join("Google Chrome.app/Contents/MacOS/Google Chrome");
        fs::create_dir_all(chrome.parent().unwrap()).unwrap();
        fs::write(&chrome, "").unwrap();
        assert_eq!(HEADLESS.find_application(&folders), Some(chrome));
        assert_eq!(FIREFOX.find_application(&folders), None);
    }
}
