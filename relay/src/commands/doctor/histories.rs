//! Checks that a relay can start with the stored histories, and lists those that have stopped or are near a limit.

use super::Findings;
use crate::admin::Request;
use crate::commands::maintenance;
use crate::history::health::Finding;
use crate::history::shelf::Shelf;
use crate::history::to_drop;
use crate::server::setup;
use crate::settings::{Config, Options, capacity};

pub(super) fn check(
    config: &Config,
    options: &Options,
    shelf: &Shelf,
    findings: &mut Findings<'_>,
) -> anyhow::Result<()> {
    // The check of the settings reports an invalid flag.
    let (Ok(settings), Ok(bytes_max)) = (
        setup::history(options),
        capacity::document_bytes(options.max_document_bytes.as_deref()),
    ) else {
        return Ok(());
    };
    match shelf
        .check_rights(&settings.kept_prefixes())
        .and_then(|()| to_drop(&settings, shelf))
    {
        Ok(dropped) if dropped.is_empty() => {}
        Ok(dropped) => findings.warn(&format!(
            "--history-drop deletes the histories of {} documents at the next start",
            dropped.len()
        ))?,
        Err(error) => return findings.wrong(&format!("the relay will not start: {error}")),
    }
    let prefixes: Vec<String> = settings
        .kept_prefixes()
        .into_iter()
        .map(Into::into)
        .collect();
    if prefixes.is_empty() {
        return Ok(());
    }
    let mut answer = Vec::new();
    let request = Request::Histories {
        prefixes,
        bytes_max,
    };
    if let Err(error) = maintenance::answer(config, options, request, &mut answer) {
        return findings.warn(&format!("cannot check the histories: {error:#}"));
    }
    let all: Vec<Finding> = serde_json::from_slice(&answer)?;
    if all.is_empty() {
        return findings.good("every history has room for new versions");
    }
    all.iter().try_for_each(|it| {
        let line = format!("`{}` {}", it.document.escape_debug(), it.text);
        if it.is_wrong {
            findings.wrong(&line)
        } else {
            findings.warn(&line)
        }
    })
}
