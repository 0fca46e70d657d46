//! An in-process relay, and helpers that wait on conditions.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Parser as _;
use driftwood_client::{Document, Repo, Subscription};
use driftwood_relay::config::{Args, Config};
use driftwood_relay::server::Server;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// Runs a test in a temporary folder, and fails it if it hangs.
pub(crate) fn run(test: impl AsyncFnOnce(&Path) -> Result<()>) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let limited =
        async { tokio::time::timeout(Duration::from_secs(300), test(folder.path())).await? };
    tokio::runtime::Runtime::new()?.block_on(limited)
}

pub(crate) struct Relay {
    pub(crate) config: Config,
    serving: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Relay {
    pub(crate) async fn start(dir: &Path) -> Result<Self> {
        let config = Config {
            listen: "127.0.0.1:0".into(),
            data: dir.join("relay"),
            ..Config::default()
        };
        let mut relay = Self {
            config,

            serving: None,
        };
        relay.restart().await?;
        Ok(relay)
    }

    /// Starts a relay that requires tokens.
    pub(crate) async fn with_auth(dir: &Path) -> Result<Self> {
        let (mut relay, key) = (Self::start(dir).await?, dir.join("key"));
        command("token", &["--new-key", "hs256", &key.to_string_lossy()])?;
        relay.config.auth_keys = vec![key];
        relay.restart().await?;
        Ok(relay)
    }

    pub(crate) fn token(&self, user: &str, grant: &str) -> Result<String> {
        command(
            "token",
            &[
                "--key",
                &self.config.auth_keys[0].to_string_lossy(),
                "--sub",
                user,
                "--doc",
                grant,
            ],
        )
    }

    pub(crate) async fn restart(&mut self) -> Result<()> {
        self.restart_with(&[]).await
    }

    /// Restarts with flags for the settings that `config` lacks.
    pub(crate) async fn restart_with(&mut self, flags: &[&str]) -> Result<()> {
        self.stop().await?;
        let args = Args::try_parse_from(["driftwood-relay"].iter().chain(flags))?;
        let server = Server::bind_with_options(&self.config, &args.into_parts()?.1, None).await?;
        self.config.listen = server.address().to_string();
        let (stop, stopped) = oneshot::channel();
        let serve = async {
            server
                .serve(async { stopped.await.unwrap_or(()) })
                .await
                .expect("the relay serves");
        };
        self.serving = Some((stop, tokio::spawn(serve)));
        Ok(())
    }

    pub(crate) async fn stop(&mut self) -> Result<()> {
        if let Some((stop, task)) = self.serving.take() {
            drop(stop);
            task.await?;
        }
        Ok(())
    }

    /// Purges a document while the relay is stopped.
    pub(crate) async fn purge(&mut self, name: &str) -> Result<()> {
        self.stop().await?;
        let data = self.config.data.to_string_lossy().into_owned();
        let name = name.to_owned();
        tokio::task::spawn_blocking(move || command("purge", &[&name, "--data", &data])).await??;
        self.restart().await
    }

    pub(crate) fn url(&self) -> String {
        format!("ws://{}", self.config.listen)
    }

    /// Opens the repo of a named device, and connects it.
    pub(crate) async fn repo(&self, device: &str) -> Result<Repo> {
        self.repo_with(device, driftwood_client::Options::default())
            .await
    }

    /// Downloads the document `trip` to a named device, and reopens it there without a connection.
    pub(crate) async fn offline_copy(&self, device: &str) -> Result<(Repo, Document)> {
        let online = self.repo(device).await?;
        let doc = online.doc("trip").await?;
        doc.synced().await?;
        online.synced().await?;
        online.close().await?;
        let repo = Repo::open(self.config.data.with_file_name(device))?;
        let doc = repo.doc("trip").await?;
        Ok((repo, doc))
    }

    pub(crate) async fn repo_with(
        &self,
        device: &str,
        options: driftwood_client::Options,
    ) -> Result<Repo> {
        let repo = Repo::open_with(self.config.data.with_file_name(device), options)?;
        repo.connect(&self.url()).await?;
        Ok(repo)
    }
}

pub(crate) fn command(name: &str, args: &[&str]) -> Result<String> {
    let (config, command) =
        Args::try_parse_from(["driftwood-relay", name].iter().chain(args))?.split()?;
    let mut output = Vec::new();
    command.context("a command")?.run(&config, &mut output)?;
    Ok(String::from_utf8(output)?.trim().to_owned())
}

pub(crate) fn body(doc: &Document) -> String {
    doc.read(|doc| doc.text("body").to_string())
}

pub(crate) fn prepend(doc: &Document, text: &str) -> driftwood_client::Result<()> {
    doc.edit(|edit| edit.text("body").insert(0, text))
}

/// Creates `notes/0`, `notes/1` and so on in one transaction. Each contains its own name.
pub(crate) fn create_notes(
    repo: &Repo,
    count: usize,
) -> Result<Vec<driftwood_client::DocumentName>> {
    let mut transaction = repo.storage().transaction()?;
    let (lease, mut names) = (transaction.lease()?, Vec::new());
    for number in 0..count {
        let name = format!("notes/{number}").as_str().try_into()?;
        let mut doc = transaction.load(&name, &lease)?;
        let mut edit = doc.edit(0);
        edit.text("body").insert(0, name.as_str())?;
        transaction.append(&name, &edit.commit())?;
        names.push(name);
    }
    transaction.commit()?;
    Ok(names)
}

/// Skips items until one matches.
pub(crate) async fn receive<T>(stream: &mut Subscription<T>, matches: impl Fn(&T) -> bool) {
    while !matches(&stream.next().await.expect("the stream is open")) {}
}
