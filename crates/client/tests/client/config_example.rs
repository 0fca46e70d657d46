//! Runs the `config` example in three processes. Each is a copy of this test program.

use std::env;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use crate::support::{Relay, run};

#[allow(dead_code, reason = "the test does not call `main`")]
#[path = "../../examples/config.rs"]
mod example;

const RELAY_VARIABLE: &str = "DRIFTWOOD_TEST_CONFIG_RELAY";

struct Process(Child, Lines<BufReader<ChildStdout>>);

impl Process {
    fn start(folder: &Path, relay: &Relay) -> Result<Self> {
        std::fs::create_dir_all(folder)?;
        let mut child = Command::new(env::current_exe()?)
            .args(["config_example::", "--nocapture"])
            .env(RELAY_VARIABLE, relay.url())
            .current_dir(folder)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        let lines = BufReader::new(child.stdout.take().context("piped")?).lines();
        Ok(Self(child, lines))
    }

    async fn enter(&mut self, line: &str) -> Result<()> {
        Ok(self
            .0
            .stdin
            .as_mut()
            .context("piped")?
            .write_all(line.as_bytes())
            .await?)
    }

    async fn prints(&mut self, settings: &str) -> Result<()> {
        while !self
            .1
            .next_line()
            .await?
            .context("the process exited")?
            .ends_with(settings)
        {}
        Ok(())
    }
}

#[test]
fn processes_keep_working_while_the_relay_is_down() -> Result<()> {
    if let Ok(relay) = env::var(RELAY_VARIABLE) {
        return example::run("data", &relay).map_err(|error| anyhow::anyhow!("{error}"));
    }
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        let mut a = Process::start(&dir.join("a"), &relay)?;
        let mut b = Process::start(&dir.join("b"), &relay)?;
        let mut c = Process::start(&dir.join("c"), &relay)?;
        a.enter("log=info\n").await?;
        b.prints("log=info").await?;

        relay.stop().await?;
        a.enter("log=debug\n").await?;
        a.prints("log=debug").await?;
        b.enter("workers=8\n").await?;
        b.prints("log=info workers=8").await?;
        b.0.kill().await?;
        b = Process::start(&dir.join("b"), &relay)?;
        b.prints("log=info workers=8").await?;

        relay.restart().await?;
        for process in [&mut a, &mut b, &mut c] {
            process.prints("log=debug workers=8").await?;
        }
        Ok(())
    })
}
