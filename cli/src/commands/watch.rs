//! `driftwood watch`: prints a document's changes as they arrive from the relay or from other commands.

use anyhow::{Context as _, Result};
use driftwood_client::storage::Storage;
use driftwood_client::{Change, Document, DocumentName, Repo};
use tokio::time::interval;

use super::{Outcome, checked_relay, interrupted};
use crate::access::{Access, TOKEN_POLL_PERIOD};
use crate::describe;
use crate::output::{stdout, tell};
use crate::problem::log_event;

pub(super) async fn run(
    storage: &Storage,
    name: &DocumentName,
    relay: Option<String>,
    access: &Access,
    json: bool,
) -> Result<Outcome> {
    let relay = checked_relay(storage, access, relay).await?;
    let mut token_file = access.token_file()?;
    let repo = Repo::with_storage(storage.clone(), access.options()?)?;
    let mut events = repo.events();
    let doc = repo.doc(name).await?;
    let mut changes = doc.changes();
    let is_stored = doc.status().changes > 0;
    if let Some(relay) = &relay {
        repo.connect(relay)
            .await
            .context("cannot connect to the relay")?;
    }
    let relay = relay.as_deref().unwrap_or("without a relay");
    tell(format_args!(
        "watching `{name}` {relay}; press Ctrl-C to stop"
    ));
    if !is_stored {
        tell(format_args!(
            "`{name}` is not on this device yet; see `driftwood list`"
        ));
    }

    let mut poll = interval(TOKEN_POLL_PERIOD);
    let mut interrupted = std::pin::pin!(interrupted());
    loop {
        tokio::select! {
            biased;
            () = &mut interrupted => break,
            _ = poll.tick() => token_file.reload(&repo),
            Some(event) = events.next() => log_event(relay, &event),
            Some(change) = changes.next() => print(&doc, &change, json)?,
        }
    }
    repo.close().await?;
    Ok(Outcome::Done)
}

fn print(doc: &Document, change: &Change, json: bool) -> std::io::Result<()> {
    let mut out = stdout();
    if json {
        return out.json(&doc.read(|doc| describe::to_json(change, doc)));
    }
    let lines = doc.read(|doc| describe::lines(change, doc));
    lines.into_iter().try_for_each(|line| out.line(line))
}
