//! Runs random stories against the whole system.
//!
//! | Variable | Meaning | Default |
//! |---|---|---|
//! | `DRIFTWOOD_STORIES` | the number of stories | 100 |
//! | `DRIFTWOOD_SEED` | the seed of the first story; later ones count up from it | 1 |
//! | `DRIFTWOOD_STEPS` | play only the steps with these numbers, separated by commas | all |
//! | `DRIFTWOOD_WITH` | skip the stories whose printed form lacks this text, such as `right becomes None` | none |
//! | `DRIFTWOOD_ENCRYPTED` | 1: encrypt every story, instead of every fifth; a replay needs it too | 0 |
//! | `DRIFTWOOD_SHRINK` | 0: do not shrink a failing story | 1 |
//! | `DRIFTWOOD_KEEP_GOING` | 1: list every failing seed, instead of stopping at the first | 0 |
//! | `DRIFTWOOD_TRACE` | 1: print every step and message | 0 |

mod ageing;
mod expiry;
mod history;
mod regressions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{env, thread};

use driftwood_simulation::{Story, Tally, Violation, run, shrink, shrink_while};

/// This many stories must reach every rare event.
const COVERING_STORIES: u64 = 1_000;

fn number_of(name: &str) -> Option<u64> {
    let value = env::var(name).ok()?;
    Some(
        value
            .parse()
            .unwrap_or_else(|_| panic!("{name} must be a number")),
    )
}

fn prints_trace() -> bool {
    number_of("DRIFTWOOD_TRACE") == Some(1)
}

fn story_of(seed: u64) -> Story {
    let mut story = Story::generate(seed);
    if number_of("DRIFTWOOD_ENCRYPTED") == Some(1) {
        story = story.encrypted();
    }
    let Ok(steps) = env::var("DRIFTWOOD_STEPS") else {
        return story;
    };
    let number = |text: &str| text.parse().expect("DRIFTWOOD_STEPS must list numbers");
    story.only(&steps.split_terminator(',').map(number).collect::<Vec<_>>())
}

fn print_failure(seed: u64, violation: &Violation) {
    let (mut story, mut violation) = (story_of(seed), violation.clone());
    if number_of("DRIFTWOOD_SHRINK") != Some(0) {
        (story, violation) = shrink(&story, &violation);
    }
    let steps: Vec<_> = story.numbers().iter().map(usize::to_string).collect();
    println!("{story}\n{violation}");
    println!("to keep this story, paste it into a test in tests/simulation/tests/regressions");
    println!(
        "replay: DRIFTWOOD_SEED={seed} DRIFTWOOD_STORIES=1 DRIFTWOOD_STEPS={} DRIFTWOOD_TRACE=1 DRIFTWOOD_SHRINK=0 \
         cargo test -p driftwood-simulation --test stories -- --nocapture random_stories",
        steps.join(",")
    );
}

fn rare_events(tally: &Tally) -> [(&'static str, bool); 37] {
    let Tally {
        collections,
        loans,
        lean_downloads,
        expiries,
        freed_files,
        downloads,
        first_downloads,
        recoveries,
        names,
        restores,
        overtaken_restores,
        live_backups,
        updates,
        drafts,
        busy_waits,
        batches,
        guest_edits,
        removals,
        closed_pages,
        reattachments,
        restarts,
        shares,
        upheld_purges,
        reseals,
        repairs,
        erased_copies,
        early_sends,
        missing_keys,
        compactions,
        erased_rows,
        folded_disks,
        false_failures,
        killed_migrations,
        refusals,
        replays,
        evictions,
        revocations,
    } = *tally;
    [
        ("a collection of tombstones", collections > 0),
        ("a loan of a replica ID", loans > 0),
        ("a lean download", lean_downloads > 0),
        ("an expiry", expiries > 0),
        ("a freed file", freed_files > 0),
        ("a downloaded file", downloads > 0),
        ("a wait for a first download", first_downloads > 0),
        ("a recovery", recoveries > 0),
        ("a named version", names > 0),
        ("a restored version", restores > 0),
        ("an overtaken restore", overtaken_restores > 0),
        ("a live backup", live_backups > 0),
        ("a bulk edit", updates > 0),
        ("an edit of a closed copy", drafts > 0),
        ("a wait among busy users", busy_waits > 0),
        ("a batch of closed copies", batches > 0),
        ("a guest's edit", guest_edits > 0),
        ("a removal", removals > 0),
        ("a page that is left", closed_pages > 0),
        ("an upload without an open document", restarts > 0),
        ("a recovery of the storage", reattachments > 0),
        ("a user with only shares", shares > 0),
        ("an upheld purge", upheld_purges > 0),
        ("a reseal", reseals > 0),
        ("a reseal after a lost key", repairs > 0),
        ("an erased copy", erased_copies > 0),
        ("an edit that is sent before it is stored", early_sends > 0),
        ("a missing key", missing_keys > 0),
        ("a compaction", compactions > 0),
        ("a search of rows for a secret", erased_rows > 0),
        ("a fold", folded_disks > 0),
        ("a failed write that commits", false_failures > 0),
        ("a killed migration", killed_migrations > 0),
        ("a refused commit", refusals > 0),
        ("a replayed commit", replays > 0),
        ("an eviction", evictions > 0),
        ("a revoked copy", revocations > 0),
    ]
}

#[test]
fn random_stories_keep_the_promises() {
    let first = number_of("DRIFTWOOD_SEED").unwrap_or(1);
    let count = number_of("DRIFTWOOD_STORIES").unwrap_or(100);
    let (next, failures) = (AtomicU64::new(first), Mutex::new(BTreeMap::new()));
    let unreached = Mutex::new(BTreeSet::from(
        rare_events(&Tally::default()).map(|(event, _)| event),
    ));
    let keeps_going = number_of("DRIFTWOOD_KEEP_GOING") == Some(1);
    // Each story runs on one thread. Every seed below a failing one has been started, so the lowest failure is reproducible.
    let search = || {
        while keeps_going || failures.lock().unwrap().is_empty() {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= first + count {
                return;
            }
            let story = story_of(seed);
            if env::var("DRIFTWOOD_WITH").is_ok_and(|it| !story.to_string().contains(&it)) {
                continue;
            }
            let result = run(&story, prints_trace());
            for (event, _) in rare_events(&result.tally).iter().filter(|it| it.1) {
                unreached.lock().unwrap().remove(event);
            }
            if let Some(violation) = result.violations.first() {
                println!("seed {seed} fails: {violation}");
                failures.lock().unwrap().insert(seed, violation.clone());
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(search);
        }
    });
    if let Some((seed, violation)) = failures.into_inner().unwrap().pop_first() {
        println!("stories: FAILED after {}: {violation}", seed - first + 1);
        print_failure(seed, &violation);
        panic!("seed {seed} breaks a promise: {violation}");
    }
    if first == 1 && count >= COVERING_STORIES && number_of("DRIFTWOOD_ENCRYPTED") != Some(1) {
        let unreached = unreached.into_inner().unwrap();
        assert!(unreached.is_empty(), "no story reaches {unreached:?}");
    }
    println!(
        "stories: {count} passed, seeds {first} to {}",
        first + count - 1
    );
}

#[test]
fn printed_story_parses_to_the_same_story() {
    for story in (1..=COVERING_STORIES).map(Story::generate) {
        let parsed: Story = story.to_string().parse().unwrap();
        assert_eq!(parsed, story);
    }
}

#[test]
fn story_with_a_misspelt_line_does_not_parse() {
    let text = Story::generate(1).to_string();
    for word in ["tokens", "relay 0", "wait"] {
        let misspelt = text.replacen(word, "typo", 1).parse::<Story>();
        assert!(misspelt.unwrap_err().contains("typo"));
    }
}

#[test]
fn same_seed_gives_the_same_messages_at_the_same_times() {
    let digest = |seed| run(&Story::generate(seed), false).digest;
    let first: Vec<_> = (1..=20).map(digest).collect();
    let second = thread::spawn(move || (1..=20).map(digest).collect::<Vec<_>>());
    assert_eq!(first, second.join().unwrap());
    assert_eq!(BTreeSet::from_iter(&first).len(), first.len());
}

#[test]
fn shrunk_story_is_minimal_and_replays_from_its_seed_and_step_numbers() {
    // An expiry stands in for a violation: few stories have one, and it takes several steps.
    let expires = |story: &Story| run(story, false).tally.expiries > 0;
    let seed = (1..=COVERING_STORIES).find(|&seed| expires(&Story::generate(seed)));
    let seed = seed.expect("a story has an expiry");
    let story = shrink_while(&Story::generate(seed), expires);
    let replay = |numbers: &[usize]| Story::generate(seed).only(numbers);
    let numbers = story.numbers();
    assert!((2..=12).contains(&numbers.len()), "{story}");
    assert!(expires(&replay(&numbers)));
    assert_eq!(
        run(&replay(&numbers), false).digest,
        run(&story, false).digest
    );
    for left_out in &numbers {
        let mut fewer = numbers.clone();
        fewer.retain(|it| it != left_out);
        assert!(!expires(&replay(&fewer)));
    }
}
