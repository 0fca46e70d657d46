//! Finds or installs the database servers and the other programs that the tests, the benchmarks and `cargo xtask cluster` start.

use crate::workspace::Workspace;
use crate::{process, system};
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// A server program, and how to find and install it.
pub(crate) struct Server {
    pub(crate) name: &'static str,
    /// The environment variable with which a user overrides the server's location. It also passes the location to child
    /// processes.
    pub(crate) variable: &'static str,
    /// The programs that must all be in one folder. The server's environment variable holds that folder if there are
    /// several programs, otherwise the program's path.
    programs: &'static [&'static str],
    /// The folders to search after PATH.
    folders: fn() -> Vec<PathBuf>,
    /// The package's name in both Debian and conda-forge.
    package: &'static str,
    /// Whether conda-forge's package has the programs.
    is_in_conda: bool,
    /// The minimum major version. If it is set, only the conda-forge package is installed, because Debian's may be too old.
    version_min: Option<u32>,
}

pub(crate) const POSTGRES: Server = Server {
    name: "PostgreSQL",
    variable: "DRIFTWOOD_POSTGRES_BIN",
    programs: &["postgres", "initdb", "pg_ctl", "psql"],
    folders: postgres_folders,
    package: "postgresql",
    is_in_conda: true,
    version_min: None,
};

/// A PostgreSQL version that supports direct TLS negotiation, for the tests of that feature.
pub(crate) const RECENT_POSTGRES: Server = Server {
    name: "PostgreSQL 17 or later",
    variable: "DRIFTWOOD_RECENT_POSTGRES_BIN",
    version_min: Some(17),
    ..POSTGRES
};

pub(crate) const PGBOUNCER: Server = Server {
    name: "PgBouncer",
    variable: "DRIFTWOOD_PGBOUNCER",
    programs: &["pgbouncer"],
    folders: || vec!["/usr/sbin".into()],
    package: "pgbouncer",
    is_in_conda: true,
    version_min: None,
};

pub(crate) const REDIS: Server = Server {
    name: "Redis",
    variable: "DRIFTWOOD_REDIS",
    programs: &["redis-server"],
    folders: Vec::new,
    package: "redis-server",
    is_in_conda: true,
    version_min: None,
};

/// The tool of Prometheus that evaluates the alert rules.
pub(crate) const PROMTOOL: Server = Server {
    name: "promtool",
    variable: "DRIFTWOOD_PROMTOOL",
    programs: &["promtool"],
    folders: Vec::new,
    package: "prometheus",
    is_in_conda: false,
    version_min: None,
};

impl Server {
    /// Returns the server's location, or an error that explains how to install the server.
    pub(crate) fn find(&self, workspace: &Workspace) -> Result<PathBuf> {
        let Self { name, variable, .. } = self;
        if let Some(path) = self.configured() {
            let valid = match self.programs {
                [_] => path.is_file(),
                _ => self.locate_in(&path).is_some(),
            };
            ensure!(
                valid,
                "{variable} is set to {}; expected {}",
                path.display(),
                self.expected()
            );
            return Ok(std::path::absolute(path)?);
        }
        // The program on PATH may be a symlink in a folder that lacks the other programs, so also search its target's
        // folder.
        let on_path = process::find(self.programs[0]);
        let linked = on_path.as_ref().and_then(|file| file.canonicalize().ok());
        let on_path = [on_path, linked].into_iter().flatten();
        on_path
            .filter_map(|file| Some(file.parent()?.to_owned()))
            .chain((self.folders)())
            .chain([self.conda_prefix(workspace).join("bin")])
            .find_map(|folder| self.locate_in(&folder))
            .with_context(|| format!("{name} not found; {}", self.remedy()))
    }

    /// Like [`Self::find`], but first installs a missing server: with apt as root, otherwise with micromamba.
    pub(crate) fn ensure(&self, workspace: &Workspace) -> Result<PathBuf> {
        if self.configured().is_none() && self.find(workspace).is_err() {
            self.install(workspace)
                .with_context(|| format!("cannot install {}; {}", self.name, self.remedy()))?;
        }
        self.find(workspace)
    }

    /// Whether the user set the server's location through its environment variable.
    pub(crate) fn is_configured(&self) -> bool {
        self.configured().is_some()
    }

    fn install(&self, workspace: &Workspace) -> Result<()> {
        if let Some(version) = self.version_min {
            let package = format!("{}>={version}", self.package);
            return system::conda_install(workspace, &package, &self.conda_prefix(workspace));
        }
        if !self.is_in_conda {
            return system::try_install(workspace, &[self.package]);
        }
        if let Err(error) = system::try_install(workspace, &[self.package]) {
            println!("Setup: apt failed ({error:#}); trying micromamba");
        }
        if self.find(workspace).is_ok() {
            return Ok(());
        }
        system::conda_install(workspace, self.package, &self.conda_prefix(workspace))
    }

    fn conda_prefix(&self, workspace: &Workspace) -> PathBuf {
        let name = match self.version_min {
            Some(version) => format!("{}-{version}-or-later", self.package),
            None => self.package.to_owned(),
        };
        // As root, the tests run servers as `nobody`, who cannot enter a checkout under /root.
        if system::is_root() && !system::is_public(&workspace.cache()) {
            return Path::new("/var/cache/driftwood-xtask").join(name);
        }
        workspace.cache().join(name)
    }

    fn configured(&self) -> Option<PathBuf> {
        env::var_os(self.variable)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    }

    fn locate_in(&self, folder: &Path) -> Option<PathBuf> {
        let file = |name: &str| folder.join(format!("{name}{}", env::consts::EXE_SUFFIX));
        let complete = self.programs.iter().all(|name| file(name).is_file());
        let is_recent = |min| major_version(&file(self.programs[0])).is_some_and(|it| it >= min);
        (complete && self.version_min.is_none_or(is_recent)).then(|| match self.programs {
            [only] => file(only),
            _ => folder.to_owned(),
        })
    }

    fn expected(&self) -> String {
        match self.programs {
            [only] => format!("the path of {only}"),
            several => format!(
                "the folder that holds {} of {}",
                several.join(", "),
                self.name
            ),
        }
    }

    fn remedy(&self) -> String {
        let debian = match self.version_min {
            Some(_) => String::new(),
            None => format!(" (Debian: apt-get install {})", self.package),
        };
        let conda = if self.is_in_conda {
            ", install micromamba"
        } else {
            ""
        };
        format!(
            "install it{debian}{conda}, or set {} to {}",
            self.variable,
            self.expected()
        )
    }
}

/// The first number that `program --version` prints.
fn major_version(program: &Path) -> Option<u32> {
    let text = process::read(Command::new(program).arg("--version"))?;
    let mut numbers = text.split(|it: char| !it.is_ascii_digit());
    numbers.find_map(|it| it.parse().ok())
}

/// The folder that `pg_config` reports, then the versioned folders of Debian and Homebrew.
fn postgres_folders() -> Vec<PathBuf> {
    let reported = process::read(Command::new("pg_config").arg("--bindir"));
    let versioned = [
        ("/usr/lib/postgresql", ""),
        ("/opt/homebrew/opt", "postgresql@"),
        ("/usr/local/opt", "postgresql@"),
    ]
    .into_iter()
    .flat_map(|(parent, prefix)| newest_first(Path::new(parent), prefix));
    let reported = reported.map(PathBuf::from);
    reported.into_iter().chain(versioned).collect()
}

/// Lists the folders `parent/{prefix}{major version}/bin`.
fn newest_first(parent: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(parent).into_iter().flatten().flatten();
    let mut versions: Vec<(u32, PathBuf)> = entries
        .filter_map(|entry| {
            let name = entry.file_name();
            let version = name.to_str()?.strip_prefix(prefix)?.parse().ok()?;
            Some((version, entry.path().join("bin")))
        })
        .collect();
    versions.sort();
    versions.into_iter().rev().map(|(_, bin)| bin).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create(folder: &Path, program: &str) -> PathBuf {
        let file = folder.join(format!("{program}{}", env::consts::EXE_SUFFIX));
        fs::write(&file, "").unwrap();
        file
    }

    #[test]
    fn versions_are_ordered_numerically() {
        let parent = tempfile::tempdir().unwrap();
        for name in ["postgresql@9", "postgresql@15", "redis"] {
            fs::create_dir(parent.path().join(name)).unwrap();
        }
        let expected = ["postgresql@15/bin", "postgresql@9/bin"].map(|bin| parent.path().join(bin));
        assert_eq!(newest_first(parent.path(), "postgresql@"), expected);
    }

    #[test]
    fn postgres_folder_without_the_server_binary_is_rejected() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        for program in ["initdb", "pg_ctl", "psql"] {
            create(folder, program);
        }
        assert_eq!(POSTGRES.locate_in(folder), None);
        create(folder, "postgres");
        assert_eq!(POSTGRES.locate_in(folder).as_deref(), Some(folder));
    }

    #[cfg(unix)]
    #[test]
    fn server_below_minimum_version_is_not_accepted() {
        for (version, is_recent) in [("15.8 (Debian 15.8-0+deb12u1)", false), ("18beta1", true)] {
            let folder = tempfile::tempdir().unwrap();
            for program in ["initdb", "pg_ctl", "psql"] {
                create(folder.path(), program);
            }
            // Write the script from a child process. Executing a file fails while this process has it open for writing.
            let script = format!("#!/bin/sh\necho 'postgres (PostgreSQL) {version}'");
            let mut write = Command::new("sh");
            write.args([
                "-c",
                r#"echo "$0" > postgres && chmod +x postgres"#,
                &script,
            ]);
            assert!(write.current_dir(&folder).status().unwrap().success());
            assert!(POSTGRES.locate_in(folder.path()).is_some());
            assert_eq!(
                RECENT_POSTGRES.locate_in(folder.path()).is_some(),
                is_recent
            );
        }
    }

    #[test]
    fn single_program_server_resolves_to_its_file_path() {
        let folder = tempfile::tempdir().unwrap();
        let file = create(folder.path(), "pgbouncer");
        assert_eq!(PGBOUNCER.locate_in(folder.path()), Some(file));
    }
}
