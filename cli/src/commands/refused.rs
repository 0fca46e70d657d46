//! `driftwood refused`: lists, retries and drops the work that a relay has refused.

use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use driftwood_client::storage::Storage;
use driftwood_client::{Error, RefusedAction, RefusedEntry, RefusedWork, Repo};
use driftwood_crdt::Value;
use driftwood_net::json::from_value;
use serde_json::json;
use tokio::time::timeout;

use super::{Outcome, checked_relay, count};
use crate::access::Access;
use crate::args::RefusedArgs;
use crate::names::Names;
use crate::output::{complain, confirm, one_line, stdout};
use crate::problem::refusal;

/// How long the relay may take to send its state of a note.
const TIME_MAX: Duration = Duration::from_secs(60);

pub(super) async fn run(
    storage: &Storage,
    access: &Access,
    args: RefusedArgs,
    as_json: bool,
) -> Result<Outcome> {
    let repo = Repo::with_storage(storage.clone(), access.options()?)?;
    let mut entries = repo.refused().await?;
    entries.retain(|it| {
        args.name
            .as_ref()
            .is_none_or(|name| name.document == it.name)
            && args.id.as_ref().is_none_or(|wanted| *wanted == id(it))
    });
    let Some(name) = args.name.filter(|_| args.retry || args.drop) else {
        list(&entries, &Names::read(&storage.transaction()?), as_json)?;
        return Ok(Outcome::Done);
    };
    ensure!(
        !entries.is_empty(),
        "`{name}` has no such refused work; see `driftwood refused`"
    );
    if args.drop && entries.iter().any(|it| it.applied) {
        let relay = checked_relay(storage, access, args.relay).await?;
        let relay = relay.context("no relay is known yet; pass --relay ws://HOST:PORT")?;
        repo.connect(&relay).await?;
    }
    for entry in &entries {
        if args.retry {
            entry.retry().await?;
            continue;
        }
        let dropped = timeout(TIME_MAX, entry.discard()).await;
        match dropped.unwrap_or_else(|_| Err(Error::NotSetAside(entry.name.clone()))) {
            Err(error @ Error::NotSetAside(_)) => {
                complain(error);
                return Ok(Outcome::NotConfirmed);
            }
            dropped => dropped?,
        }
    }
    repo.close().await?;
    let edits = count(entries.len() as u64, "refused edit");
    let (key, words) = if args.retry {
        ("retried", "retried; run `driftwood sync` to upload")
    } else {
        ("dropped", "dropped")
    };
    let facts = json!({ "name": name.as_str(), key: entries.len() });
    confirm(as_json, &format!("{name}: {edits} {words}"), &facts);
    Ok(Outcome::Done)
}

fn id(work: &RefusedWork) -> String {
    format!("{:08x}", work.id >> 32)
}

fn action(work: &RefusedWork) -> &'static str {
    match work.action {
        RefusedAction::Edit => "edit",
        RefusedAction::Delete => "delete",
        RefusedAction::Restore => "restore",
    }
}

fn list(entries: &[RefusedEntry], names: &Names, as_json: bool) -> std::io::Result<()> {
    let mut out = stdout();
    if as_json {
        let entries = entries.iter().map(|it| {
            json!({
                "name": names.name(&it.name),
                "id": id(it),
                "time": it.time_ms,
                "code": it.code.as_str(),
                "message": it.message,
                "paths": it.paths,
                "action": action(it),
                "applied": it.applied,
                "changes": from_value(&it.changes),
            })
        });
        return out.pretty_json(&entries.collect());
    }
    for it in entries {
        let time = UNIX_EPOCH + Duration::from_millis(it.time_ms);
        out.line(format_args!(
            "{}  {}  {}  {}{}: {} ({})",
            names.name(&it.name),
            id(it),
            humantime::format_rfc3339_seconds(time),
            action(it),
            if it.applied {
                ", still in the note"
            } else {
                ""
            },
            one_line(&it.message),
            it.code,
        ))?;
        if let Value::List(changes) = &it.changes {
            (changes.iter()).try_for_each(|it| out.line(format_args!("  {}", from_value(it))))?;
        }
    }
    Ok(())
}

/// Finds the work that is set aside while a command runs, by this process or by another on the same data folder.
pub(super) struct Watch<'a> {
    storage: &'a Storage,
    before: Vec<u64>,
}

impl<'a> Watch<'a> {
    pub(super) fn start(storage: &'a Storage) -> Result<Self> {
        let before = storage.refused()?.iter().map(|it| it.id).collect();
        Ok(Self { storage, before })
    }

    pub(super) fn new_work(&self) -> Result<Vec<RefusedWork>> {
        let mut all = self.storage.refused()?;
        all.retain(|it| !self.before.contains(&it.id));
        Ok(all)
    }

    /// Reminds the user of the work that was set aside earlier.
    pub(super) fn remind(&self) {
        if !self.before.is_empty() {
            let edits = count(self.before.len() as u64, "refused edit");
            complain(format_args!(
                "warning: this device keeps {edits}; see `driftwood refused`"
            ));
        }
    }

    /// Prints the new work, which makes the command fail.
    pub(super) fn finish(&self, result: Result<Outcome>) -> Result<Outcome> {
        let work = self.new_work()?;
        if work.is_empty() {
            return result;
        }
        let names = Names::read(&self.storage.transaction()?);
        for it in &work {
            complain(format_args!("{}: {}", names.name(&it.name), refusal(it)));
        }
        result.map(|_| Outcome::Failed)
    }
}
