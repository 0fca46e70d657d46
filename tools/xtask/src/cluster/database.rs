//! A PostgreSQL server in a temporary folder.

use crate::process;
use crate::program::{Program, free_port};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::hash::{BuildHasher as _, RandomState};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::AtomicBool;
use tempfile::TempDir;

/// A running server. Call [`Self::delete`] to end it.
pub(super) struct Database {
    server: Program,
    folder: Folder,
    url: String,
}

impl Database {
    /// Creates a database with the programs in `bin`, and waits until it accepts connections or `stop` is set.
    pub(super) fn start(bin: &Path, stop: &AtomicBool) -> Result<Self> {
        let folder = Folder::create(bin)?;
        // Use a random password, because other users of the machine can reach the port. `RandomState` is seeded by the
        // operating system.
        let password = format!("{:016x}", RandomState::new().hash_one(()));
        folder.initialise(&password)?;

        let port = free_port()?.to_string();
        let url =
            format!("postgres://driftwood:{password}@127.0.0.1:{port}/postgres?sslmode=disable");
        let mut server = folder.command("postgres");
        server.args(["-D", "data", "-h", "127.0.0.1", "-k", "", "-p", &port]);
        // Log only fatal errors and LOG messages (PostgreSQL ranks LOG above ERROR here). The relays already report the
        // errors of their own SQL statements.
        server.args(["-c", "log_min_messages=fatal"]);
        // Detect readiness from the status line in `postmaster.pid`, as `pg_ctl` does. A connection attempt during
        // start-up would log a fatal error.
        let status = folder.path.path().join("data/postmaster.pid");
        let is_ready = move || {
            let status = fs::read_to_string(&status).unwrap_or_default();
            status.lines().any(|line| line.trim_end() == "ready")
        };
        let mut server = Program::start("PostgreSQL".to_owned(), server, is_ready)?;
        server
            .wait_until_it_answers(stop)
            .inspect_err(|_| server.end())?;
        Ok(Self {
            server,
            folder,
            url,
        })
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    pub(super) fn must_run(&mut self) -> Result<()> {
        self.server.must_run()
    }

    /// Ends the server and deletes its folder.
    pub(super) fn delete(mut self) -> Result<()> {
        // Stop with `pg_ctl`, because SIGTERM would wait for every open `psql` session. If `pg_ctl` fails, `end` still
        // stops the server.
        let mut stop = self.folder.command("pg_ctl");
        process::read(stop.args(["stop", "-D", "data", "-m", "immediate"]));
        self.server.end();
        let deleted = self.folder.path.close();
        deleted.context("cannot delete the database's folder")
    }
}

/// The temporary folder, and how to run PostgreSQL's programs in it.
struct Folder {
    path: TempDir,
    bin: PathBuf,
    /// The user and group to run as. PostgreSQL refuses to run as root.
    #[cfg(unix)]
    owner: Option<(u32, u32)>,
}

impl Folder {
    fn create(bin: &Path) -> Result<Self> {
        let path = TempDir::with_prefix("driftwood-cluster-");
        let folder = Self {
            path: path.context("cannot create a temporary folder")?,
            bin: bin.to_owned(),
            #[cfg(unix)]
            owner: crate::system::is_root().then(nobody).transpose()?,
        };
        #[cfg(unix)]
        {
            use std::os::unix::fs::{PermissionsExt as _, chown};
            fs::set_permissions(&folder.path, fs::Permissions::from_mode(0o700))?;
            let (user, group) = folder.owner.unzip();
            chown(&folder.path, user, group).context("cannot give the folder to `nobody`")?;
        }
        Ok(folder)
    }

    fn initialise(&self, password: &str) -> Result<()> {
        let file = self.path.path().join("password");
        fs::write(&file, password)?;
        #[cfg(unix)]
        if let Some((user, group)) = self.owner {
            std::os::unix::fs::chown(&file, Some(user), Some(group))?;
        }
        let mut initdb = self.command("initdb");
        initdb
            .args(["-D", "data", "-E", "UTF8", "--no-locale", "--no-sync"])
            .args([
                "-U",
                "driftwood",
                "-A",
                "scram-sha-256",
                "--pwfile",
                "password",
            ]);
        let output = initdb.output().context("cannot start initdb")?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "initdb failed: {}", errors.trim());
        Ok(())
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.bin.join(program));
        command.current_dir(&self.path);
        // Without a valid locale, the server refuses to start on macOS.
        command.env("LC_ALL", "C");
        #[cfg(unix)]
        if let Some((user, group)) = self.owner {
            use std::os::unix::process::CommandExt as _;
            command.uid(user).gid(group);
        }
        command
    }
}

#[cfg(unix)]
fn nobody() -> Result<(u32, u32)> {
    let id = |flag| {
        process::read(Command::new("id").args([flag, "nobody"]))?
            .parse()
            .ok()
    };
    let ids = id("-u").zip(id("-g"));
    ids.context("PostgreSQL cannot run as root, and the user `nobody` does not exist")
}
