//! Finds the stored documents that violate their schemas.

use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::ensure;
use driftwood_store::Store;
use driftwood_sync::DocumentName;
use serde::{Deserialize, Serialize};

use crate::builds::{BUILD_FACTOR, Builds, Needs, merge};
use crate::rules::{Plan, RulesFile};
use crate::settings::encryption::EncryptedNames;

/// Further documents are only counted.
const LISTED_MAX: usize = 100;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Violations {
    /// The number of documents that have a schema, or are encrypted and have rules.
    pub(crate) checked: usize,
    pub(crate) count: usize,
    /// The first documents, each with a sentence about its problem.
    pub(crate) listed: Vec<(String, String)>,
}

pub(super) fn run(
    (store, builds): (&dyn Store, &Builds),
    (path, plain_prefixes): (&Path, &[String]),
    out: &mut dyn Write,
    stop: &AtomicBool,
) -> anyhow::Result<bool> {
    let encrypted = EncryptedNames::parse(plain_prefixes).map_err(anyhow::Error::msg)?;
    let rules = RulesFile::new(path, encrypted.clone()).load();
    let (rules, mut found) = (rules.map_err(anyhow::Error::msg)?, Violations::default());
    for stored in store
        .documents()?
        .iter()
        .filter(|it| !it.version.is_empty())
    {
        ensure!(!stop.load(Ordering::Relaxed), "the relay is shutting down");
        let name = &stored.name;
        let problem = match rules.plan(name) {
            Some(_) if encrypted.contains(name.as_str()) => {
                Some("is encrypted and matches a pattern, so its writes are refused".to_owned())
            }
            Some(plan) if plan.has_schema() => check((store, builds), name, &plan)
                .unwrap_or_else(|error| Some(format!("cannot be checked: {error}"))),
            _ => continue,
        };
        found.checked += 1;
        found.count += usize::from(problem.is_some());
        if let Some(problem) = problem.filter(|_| found.listed.len() < LISTED_MAX) {
            found.listed.push((name.as_str().to_owned(), problem));
        }
    }
    serde_json::to_writer(out, &found)?;
    Ok(true)
}

fn check(
    (store, builds): (&dyn Store, &Builds),
    name: &DocumentName,
    plan: &Plan,
) -> anyhow::Result<Option<String>> {
    let needs = Needs {
        memory: &|size| (size * (BUILD_FACTOR + 1)).min(builds.budget()),
        ..Needs::default()
    };
    let build = builds.load(store, name, needs)?;
    let reason = plan.violation(&merge(name, &build.log)?, builds.decoded_max());
    let reason = reason.map_err(|_| anyhow::anyhow!("it is too large; raise --memory"))?;
    Ok(reason.map(|it| {
        format!(
            "violates its schema: {}",
            it.message.replace(char::is_control, " ")
        )
    }))
}
