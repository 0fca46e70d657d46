//! Runs a story, and shrinks one that fails.

use std::hash::Hasher as _;
use std::mem::discriminant;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::story::Story;
use crate::violation::{Kind, Violation};
use crate::world::World;

/// The result of a story.
pub struct Run {
    /// The broken promises, in the order in which they were found.
    pub violations: Vec<Violation>,
    /// A hash of every message and its time.
    pub digest: u64,
    /// How often the rare events occurred.
    pub tally: Tally,
    /// The simulated time from the end of the faults until no work remained.
    pub settle_ms: u64,
}

/// The events that only some stories reach.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    /// A device dropped tombstones.
    pub collections: usize,
    /// A visitor wrote under a replica ID that a relay had lent.
    pub loans: usize,
    /// A visitor downloaded a state that lacks some of the relay's tombstones.
    pub lean_downloads: usize,
    /// A relay expired a document.
    pub expiries: usize,
    /// A relay deleted an unused file.
    pub freed_files: usize,
    /// A device downloaded a file.
    pub downloads: usize,
    /// `open` waited for a document that the relay had, and the device lacked.
    pub first_downloads: usize,
    /// An expired document was recovered.
    pub recoveries: usize,
    /// A version was named.
    pub names: usize,
    /// A relay stored the restore of a version.
    pub restores: usize,
    /// A relay refused a restore, because another one came first.
    pub overtaken_restores: usize,
    /// A backup of a running relay was finished.
    pub live_backups: usize,
    /// A bulk edit changed a document.
    pub updates: usize,
    /// A bulk edit stored a document without opening it.
    pub drafts: usize,
    /// `synced()` succeeded while the workspace had further work.
    pub busy_waits: usize,
    /// A closed copy got the relay's changes in a batch.
    pub batches: usize,
    /// A guest changed a document.
    pub guest_edits: usize,
    /// A device destroyed or wiped copies.
    pub removals: usize,
    /// A page was left with an open document.
    pub closed_pages: usize,
    /// A document that had worked in memory was stored.
    pub reattachments: usize,
    /// The clients that have started only to upload the outbox.
    pub restarts: usize,
    /// A story ended with a user who has only shares.
    pub shares: usize,
    /// A relay lost a purge record that every device knew of.
    pub upheld_purges: usize,
    /// A relay's log was read with only the key of its last reseal.
    pub reseals: usize,
    /// A device resealed a log that had a record under a lost key.
    pub repairs: usize,
    /// A device erased a copy of erased content.
    pub erased_copies: usize,
    /// A relay had an edit that its device had not stored.
    pub early_sends: usize,
    /// A device lacked a key.
    pub missing_keys: usize,
    /// A device replaced a copy's records with a snapshot.
    pub compactions: usize,
    /// A device's rows were searched for an erased secret.
    pub erased_rows: usize,
    /// A device ended with buckets.
    pub folded_disks: usize,
    /// A write committed although it reported a failure.
    pub false_failures: usize,
    /// A migration was killed between two of its transactions.
    pub killed_migrations: usize,
    /// An insertion was listed as refused.
    pub refusals: usize,
    /// A commit after a refused one was written again.
    pub replays: usize,
    /// A copy was evicted.
    pub evictions: usize,
    /// A copy was removed for lack of access.
    pub revocations: usize,
}

/// Plays a story and checks the promises. `prints_trace` prints each step and message.
pub fn run(story: &Story, prints_trace: bool) -> Run {
    let mut world = World::new(story);
    world.trace.is_printed = prints_trace;
    let played = catch_unwind(AssertUnwindSafe(|| {
        world.wait(0);
        for step in &story.steps {
            world.play(step);
            if world.monitor.has_diverged() {
                return;
            }
        }
        world.finish();
    }));
    if let Err(panic) = played {
        let message = panic.downcast_ref::<String>().map(String::as_str);
        let message = message
            .or(panic.downcast_ref::<&str>().copied())
            .unwrap_or("panic");
        world.report(world.violation(Kind::Crash(message.to_owned()), None, None));
    }
    Run {
        digest: world.trace.digest.finish(),
        tally: world.monitor.tally,
        settle_ms: world.settle_ms,
        violations: world.monitor.violations,
    }
}

/// Removes steps while the story still has a violation like this one. Returns the story and its violation.
pub fn shrink(story: &Story, violation: &Violation) -> (Story, Violation) {
    let is_like = |other: &Violation| discriminant(&other.kind) == discriminant(&violation.kind);
    let like = |story: &Story| run(story, false).violations.into_iter().find(is_like);
    let story = shrink_while(story, |shorter| like(shorter).is_some());
    let found = like(&story).unwrap_or_else(|| violation.clone());
    (story, found)
}

/// Removes steps while the story still has a property. No single step of the result can be removed.
pub fn shrink_while(story: &Story, holds: impl Fn(&Story) -> bool) -> Story {
    let mut story = story.clone();
    let mut length = story.steps.len().div_ceil(2).max(1);
    loop {
        let (before, mut start) = (story.steps.len(), 0);
        while start < story.steps.len() {
            let mut shorter = story.clone();
            shorter
                .steps
                .drain(start..(start + length).min(story.steps.len()));
            if holds(&shorter) {
                story = shorter;
            } else {
                start += length;
            }
        }
        if length == 1 && story.steps.len() == before {
            return story;
        }
        length = length.div_ceil(2);
    }
}
