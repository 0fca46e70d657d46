//! Checks the memory settings, and lists the documents that the relay no longer merges because they are too large or
//! crashed it.

use driftwood_sync::PurgeId;

use super::Findings;
use crate::admin::Request;
use crate::builds::set_aside::Place;
use crate::commands::maintenance;
use crate::server::setup;
use crate::settings::{Config, Options, memory};

pub(super) fn settings(options: &Options, findings: &mut Findings<'_>) -> anyhow::Result<()> {
    let memory = match setup::memory(options) {
        Ok(memory) => memory,
        // An invalid document size limit is not reported here, because the check of the limits reports it.
        Err(_) if setup::capacity(options).is_err() => return Ok(()),
        Err(error) => return findings.wrong(&error.to_string()),
    };
    let [total, document, user] = [
        memory.total,
        memory.limits.decoded_bytes,
        memory.limits.user_bytes,
    ]
    .map(|bytes| bytes >> 20);
    match memory::available().filter(|&bytes| bytes < memory.total) {
        Some(bytes) => findings.warn(&format!(
            "--memory is {total} MiB, but this process can get only {} MiB",
            bytes >> 20
        )),
        None => findings.good(&format!(
            "memory: {total} MiB; a document's decoded size may reach {document} MiB, and each share of a user {user} MiB"
        )),
    }
}

pub(super) fn set_aside(
    place: &Place,
    config: &Config,
    options: &Options,
    findings: &mut Findings<'_>,
) -> anyhow::Result<()> {
    let records = match place.read() {
        Ok(records) if records.is_empty() => return Ok(()),
        Ok(records) => records,
        Err(error) => {
            return findings.warn(&format!(
                "cannot read which documents are set aside: {error:#}"
            ));
        }
    };
    let mut names = Vec::new();
    if let Err(error) = maintenance::answer(config, options, Request::Names, &mut names) {
        return findings.wrong(&format!(
            "documents are set aside, but cannot be listed: {error:#}"
        ));
    }
    let names: Vec<String> = serde_json::from_slice(&names)?;
    for name in names {
        let id = PurgeId::of(&driftwood_sync::DocumentName::new(&name)?);
        if let Some(record) = records.get(&id.to_string()) {
            let finding = format!("`{}` {}", name.escape_debug(), record.explanation());
            if record.is_recent_merge() {
                findings.warn(&finding)?;
            } else {
                findings.wrong(&finding)?;
            }
        }
    }
    Ok(())
}
