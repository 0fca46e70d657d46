//! Reads editing traces: gzipped JSON in the format of the public `editing-traces` collection.
//!
//! A sequential trace lists transactions with patches `[position, deleted, "inserted"]`, counted in code points.
//! A concurrent trace also gives each transaction's author and causal `parents`.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use flate2::read::GzDecoder;
use serde::Deserialize;

/// A recording that inflates to more than this is refused.
const INFLATED_BYTES_MAX: u64 = 1 << 30;

/// The maximum number of writers. Each one needs its own copy of the document.
const WRITERS_MAX: usize = 1_000;

/// A recording that can be replayed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Trace {
    /// The expected final text.
    pub(crate) end: String,
    pub(crate) writers: usize,
    /// Whether transactions list their parents. Otherwise each follows the previous one.
    pub(crate) concurrent: bool,
    pub(crate) transactions: Vec<Transaction>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Transaction {
    /// The author's index.
    pub(crate) writer: usize,
    /// The causal parents, in a concurrent trace.
    pub(crate) parents: Vec<usize>,
    /// Each patch applies to the result of the previous one.
    pub(crate) patches: Vec<Patch>,
}

/// Replaces `deleted` characters at offset `at` with `inserted`.
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub(crate) struct Patch {
    pub(crate) at: usize,
    pub(crate) deleted: usize,
    pub(crate) inserted: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Recording {
    #[serde(default)]
    kind: String,
    #[serde(default)]
    start_content: String,
    end_content: String,
    num_agents: Option<usize>,
    txns: Vec<Recorded>,
}

#[derive(Deserialize)]
struct Recorded {
    #[serde(default)]
    agent: usize,
    #[serde(default)]
    parents: Vec<usize>,
    patches: Vec<Patch>,
}

impl Trace {
    /// Reads and validates a trace file.
    pub(crate) fn read(path: &Path) -> Result<Self> {
        let file = File::open(path);
        let file = file.with_context(|| format!("cannot read {}", path.display()))?;
        let mut text = Vec::new();
        GzDecoder::new(file)
            .take(INFLATED_BYTES_MAX + 1)
            .read_to_end(&mut text)
            .with_context(|| format!("{} is not gzipped JSON", path.display()))?;
        ensure!(
            text.len() as u64 <= INFLATED_BYTES_MAX,
            "{} inflates to more than {INFLATED_BYTES_MAX} bytes",
            path.display()
        );
        Self::parse(&text).with_context(|| format!("{} is not a recording", path.display()))
    }

    fn parse(json: &[u8]) -> Result<Self> {
        let recording: Recording = serde_json::from_str(&driftwood_client::text::decode(json)?)?;
        let concurrent = match &*recording.kind {
            "" | "sequential" => false,
            "concurrent" => true,
            other => bail!("unknown recording kind `{other}`"),
        };
        let writers = if concurrent {
            recording.num_agents.context("numAgents is missing")?
        } else {
            1
        };
        ensure!(
            (1..=WRITERS_MAX).contains(&writers),
            "unsupported number of writers: {writers}"
        );
        let mut transactions = Vec::with_capacity(recording.txns.len() + 1);
        if !recording.start_content.is_empty() {
            ensure!(
                !concurrent,
                "a concurrent recording must start with an empty text"
            );
            transactions.push(Transaction {
                writer: 0,
                parents: Vec::new(),
                patches: vec![Patch {
                    at: 0,
                    deleted: 0,
                    inserted: recording.start_content,
                }],
            });
        }
        for (index, recorded) in recording.txns.into_iter().enumerate() {
            ensure!(
                !concurrent || recorded.agent < writers,
                "transaction {index} has an unknown writer"
            );
            ensure!(
                recorded.parents.iter().all(|&parent| parent < index),
                "transaction {index} precedes one of its parents"
            );
            transactions.push(Transaction {
                writer: if concurrent { recorded.agent } else { 0 },
                parents: if concurrent {
                    recorded.parents
                } else {
                    Vec::new()
                },
                patches: recorded.patches,
            });
        }
        if !concurrent {
            check_places(&transactions)?;
        }
        Ok(Self {
            end: recording.end_content,
            writers,
            concurrent,
            transactions,
        })
    }

    /// Counts the patches.
    pub(crate) fn patches(&self) -> usize {
        self.transactions
            .iter()
            .map(|transaction| transaction.patches.len())
            .sum()
    }
}

/// Checks the patch positions of a sequential trace before the replay starts. A concurrent trace can be checked only
/// during the replay.
fn check_places(transactions: &[Transaction]) -> Result<()> {
    let mut length = 0;
    for (index, transaction) in transactions.iter().enumerate() {
        for patch in &transaction.patches {
            let end = patch.at.checked_add(patch.deleted);
            ensure!(
                end.is_some_and(|end| end <= length),
                "transaction {index} does not fit the text"
            );
            length = length - patch.deleted + patch.inserted.chars().count();
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequential_and_concurrent_traces_parse() {
        let trace = Trace::parse(
            br#"{"startContent":"a","endContent":"ab","txns":[{"time":"","patches":[[1,0,"b"]]}]}"#,
        );
        let trace = trace.expect("a recording");
        assert_eq!((trace.writers, trace.transactions.len()), (1, 2));
        assert_eq!(trace.transactions[0].patches[0].inserted, "a");

        let trace = Trace::parse(
            br#"{"kind":"concurrent","endContent":"","numAgents":2,"txns":[
                {"parents":[],"agent":1,"numChildren":1,"patches":[]},
                {"parents":[0],"agent":0,"numChildren":0,"patches":[]}]}"#,
        );
        let trace = trace.expect("a recording");
        assert_eq!(trace.transactions[1].parents, [0]);
        assert_eq!(trace.transactions[0].writer, 1);
    }

    #[test]
    fn invalid_traces_are_rejected() {
        for bad in [
            &br#"{"txns":[]}"#[..],
            br#"{"endContent":"","txns":[{"patches":[[-1,0,""]]}]}"#,
            br#"{"endContent":"","txns":[{"patches":[[0,0,"ab"]]},{"patches":[[1,2,""]]}]}"#,
            br#"{"kind":"other","endContent":"","txns":[]}"#,
            br#"{"kind":"concurrent","endContent":"","numAgents":1,"txns":[{"agent":1,"patches":[]}]}"#,
            br#"{"kind":"concurrent","endContent":"","numAgents":1,"txns":[{"parents":[0],"patches":[]}]}"#,
        ] {
            assert!(Trace::parse(bad).is_err(), "{}", String::from_utf8_lossy(bad));
        }
    }
}
