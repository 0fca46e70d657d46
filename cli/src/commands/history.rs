//! `driftwood log`, `show --at`, `diff` and `restore`: the versions that a relay keeps of a note.

mod changes;

use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail};
use driftwood_client::storage::Storage;
use driftwood_client::{Document, Error, History, Level, Repo, Version};
use serde_json::json;
use tokio::time::timeout;

use super::{Outcome, checked_relay, show};
use crate::access::Access;
use crate::args::Command;
use crate::names::NoteName;
use crate::output::{complain, confirm, stdout, tell};

/// The number of versions that a relay keeps at most.
const VERSIONS_MAX: usize = 3_000;

/// The digits of an ID that `log` prints.
const SHORT_ID: usize = 8;

const TIME_MAX: Duration = Duration::from_secs(120);

enum Request {
    Log {
        limit: usize,
        label: Option<String>,
    },
    Show {
        version: String,
        body: bool,
    },
    Diff {
        from: Option<String>,
        to: Option<String>,
    },
    Restore {
        version: String,
    },
}

/// Returns the note, the relay and the request of a history command.
fn parts_of(command: Command) -> (NoteName, Option<String>, Request) {
    match command {
        Command::Show {
            name,
            body,
            at: Some(version),
            relay,
        } => (name, relay, Request::Show { version, body }),
        Command::Log {
            name,
            limit,
            label,
            relay,
        } => {
            let limit = limit.into();
            (name, relay, Request::Log { limit, label })
        }
        Command::Diff {
            name,
            from,
            to,
            relay,
        } => (name, relay, Request::Diff { from, to }),
        Command::Restore {
            name,
            version,
            relay,
        } => (name, relay, Request::Restore { version }),
        _ => unreachable!("not a history command"),
    }
}

pub(super) async fn run(
    (storage, access): (&Storage, &Access),
    command: Command,
    as_json: bool,
) -> Result<Outcome> {
    let (name, relay, request) = parts_of(command);
    let relay = checked_relay(storage, access, relay)
        .await?
        .context("the history is on a relay; pass --relay URL")?;
    let repo = Repo::with_storage(storage.clone(), access.options()?)?;
    let doc = repo.doc(&name.document).await?;
    repo.connect(&relay)
        .await
        .context("cannot connect to the relay")?;
    let result = timeout(TIME_MAX, execute(&doc, &name, request, as_json)).await;
    drop(doc);
    repo.close().await?;
    let is_unreachable = |error: &anyhow::Error| matches!(error.downcast_ref(), Some(Error::History(it)) if ["OFFLINE", "UNAVAILABLE", "TRANSFER_FAILED"].contains(&it.code()));
    match result {
        Ok(Err(error)) if is_unreachable(&error) => complain(error),
        Ok(result) => return result,
        Err(_) => complain(format_args!(
            "{relay} did not answer in time; `driftwood sync` sends any change that was made"
        )),
    }
    Ok(Outcome::NotConfirmed)
}

async fn execute(
    doc: &Document,
    name: &NoteName,
    request: Request,
    as_json: bool,
) -> Result<Outcome> {
    let history = doc.history();
    // This fails at once if the relay is unreachable or has no history, and the next step would wait.
    history.authors().await?;
    doc.synced().await?;
    if let Err(error) = doc.saved(Level::Relay).await {
        complain(format_args!(
            "warning: the relay lacks changes of this device: {}",
            crate::problem::describe(&error)
        ));
    }
    if let Request::Log {
        label: Some(label), ..
    } = &request
    {
        history.name(Some(label), None).await?;
    }
    let versions = history.list(VERSIONS_MAX, None).await?;
    if versions.is_empty() {
        bail!("the relay has no version of `{name}`; see `driftwood list`");
    }
    match request {
        Request::Log { limit, .. } => log(&versions[..limit.min(versions.len())], as_json)?,
        Request::Show { version, body } => {
            let past = history
                .read(&versions[find(&versions, &version)?].id)
                .await?;
            return show::print(name, &past, body, as_json);
        }
        Request::Diff { from, to } => {
            let to = to.map_or(Ok(0), |it| find(&versions, &it))?;
            let from = from.map_or(Ok(to + 1), |it| find(&versions, &it))?;
            diff(&history, versions.get(from), &versions[to], as_json).await?;
        }
        Request::Restore { version } => {
            let version = &versions[find(&versions, &version)?];
            history.restore(&version.id).await?;
            doc.saved(Level::Relay)
                .await
                .context("the version was restored on this device only")?;
            confirm(
                as_json,
                &format!(
                    "{name}: restored version {} of {}",
                    short_id(version),
                    time(version.time_ms)
                ),
                &json!({ "name": name.as_str(), "restored": version.id }),
            );
        }
    }
    Ok(Outcome::Done)
}

/// Returns the index of the newest version with this name, or else of the only version whose ID starts with `text`.
fn find(versions: &[Version], text: &str) -> Result<usize> {
    if let Some(index) = versions
        .iter()
        .position(|it| it.label.as_deref() == Some(text))
    {
        return Ok(index);
    }
    let mut matches =
        (0..versions.len()).filter(|&it| !text.is_empty() && versions[it].id.starts_with(text));
    match (matches.next(), matches.next()) {
        (Some(index), None) => Ok(index),
        (Some(_), Some(_)) => {
            bail!("the IDs of several versions start with `{text}`; give more digits")
        }
        (None, _) => {
            bail!("no version has the ID or name `{text}`; see `driftwood log` (UNKNOWN_VERSION)")
        }
    }
}

fn short_id(version: &Version) -> &str {
    version.id.get(..SHORT_ID).unwrap_or(&version.id)
}

/// Formats a time in UTC. A writer's clock can state any time, so years beyond 9999 are shown as a number.
fn time(ms: u64) -> String {
    const YEAR_10000_MS: u64 = 253_402_300_800_000;
    if ms >= YEAR_10000_MS {
        return ms.to_string();
    }
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(ms)).to_string()
}

fn authors(users: &[String], is_verified: bool) -> String {
    match (users.join(", "), is_verified) {
        (users, _) if users.is_empty() => "unknown author".into(),
        (users, true) => users,
        (users, false) => format!("{users} (unverified)"),
    }
}

fn log(versions: &[Version], as_json: bool) -> Result<()> {
    let mut out = stdout();
    if as_json {
        let entry = |it: &Version| json!({ "id": it.id, "time": it.time_ms, "users": it.users, "verified": it.verified, "label": it.label });
        return Ok(out.pretty_json(&versions.iter().map(entry).collect())?);
    }
    for version in versions {
        let label = version
            .label
            .as_ref()
            .map_or_default(|it| format!("  \"{it}\""));
        let authors = authors(&version.users, version.verified);
        out.line(format_args!(
            "{}  {}  {authors}{label}",
            short_id(version),
            time(version.time_ms)
        ))?;
    }
    Ok(())
}

async fn diff(
    history: &History,
    from: Option<&Version>,
    to: &Version,
    as_json: bool,
) -> Result<()> {
    let all = history.diff(from.map(|it| it.id.as_str()), &to.id).await?;
    let mut out = stdout();
    if as_json {
        return Ok(out.pretty_json(&all.iter().map(changes::to_json).collect())?);
    }
    if all.is_empty() {
        tell("the two versions have the same content");
    }
    for change in &all {
        let Some(words) = changes::describe(change) else {
            continue;
        };
        let author = authors(change.user.as_slice(), change.verified);
        out.line(format_args!("{author}: {words}"))?;
    }
    Ok(())
}
