//! Replays of seeded random edits.

use driftwood_crdt::{Delta, Doc, DotSet, Fate, ItemRef, Kind, Replay, Replayed, ReplicaId};
use driftwood_crdt::{SetAside, Value};

use super::{copy_of, first_dot, round_trip};
use crate::docs::{doc, sync, write};
use crate::rng::Rng;
use crate::testing::test;
use crate::users::User;

fn seeds(count: u64) -> std::ops::Range<u64> {
    let is_full = std::env::var_os("DRIFTWOOD_FULL_SCALE").is_some();
    0..count * if is_full { 50 } else { 1 }
}

/// Returns the content of the roots that random edits write.
fn content(doc: &Doc, with_marks: bool) -> Vec<Value> {
    let mut all = Vec::new();
    for name in ["a", "b"] {
        for kind in Kind::ALL {
            all.push(ItemRef::Container(doc.root().child(name, kind), kind).to_value());
        }
        all.extend(with_marks.then(|| format!("{:?}", doc.text(name).segments()).into()));
    }
    all
}

/// Makes random edits, and returns their commits.
fn act(user: &mut User, rng: &mut Rng, times: std::ops::Range<u64>) -> Vec<Delta> {
    times
        .filter_map(|it| user.act(rng, 1_700_000_000_000 + it * 20_011))
        .collect()
}

#[test]
fn commits_that_need_nothing_skipped_have_their_original_effect() {
    for seed in seeds(16) {
        let (rng, mut user) = (&mut Rng::new(seed), User::new(1));
        act(&mut user, rng, 0..30);
        let mut doc = user.doc.clone();
        let refused = write(&mut user.doc, 0, |edit| {
            edit.map("other").set("k", 1).unwrap();
        });
        let mut replay = Replay::new(doc.version(), first_dot(&refused), 0);
        assert_eq!(replay.apply(&mut doc, &refused), Replayed::Skipped);
        for commit in act(&mut user, rng, 30..70) {
            if let Replayed::Merged(delta) = replay.apply(&mut doc, &commit) {
                round_trip(&delta);
            } else {
                panic!("seed {seed}: {commit:?}");
            }
        }
        assert_eq!(content(&doc, true), content(&user.doc, true), "seed {seed}");
    }
}

#[test]
fn a_retry_has_the_effect_of_the_work() {
    for seed in seeds(16) {
        let (rng, mut user) = (&mut Rng::new(seed), User::new(1));
        act(&mut user, rng, 0..40);
        let base = user.doc.clone();
        let commits = act(&mut user, rng, 40..50);
        // New text can fall on the other side of an older mark's end if that is anchored to a tombstone.
        let older = ["a", "b"].map(|it| base.text(it).segments());
        let with_marks = older.iter().flatten().all(|it| it.marks.is_empty());
        let mut replay = Replay::new(base.version(), first_dot(&commits[0]), 0);
        replay.apply(&mut base.clone(), &user.doc.delta_since(base.version()));
        let skipped = replay.take_skipped(&base).unwrap();
        let copied = SetAside::of_copy(&user.doc, base.version());
        for (which, aside) in [skipped, copied].iter().enumerate() {
            let (aside, mut doc) = (SetAside::decode(&aside.encode()).unwrap(), base.clone());
            let delta = aside
                .retry(&doc, ReplicaId::new(2), 1_800_000_000_000)
                .unwrap();
            doc.merge(&round_trip(&delta)).unwrap();
            assert_eq!(
                content(&doc, with_marks),
                content(&user.doc, with_marks),
                "seed {seed}, {which}: {}",
                super::show(aside.changes())
            );
        }
    }
}

/// A user whose commits also carry a unique token and count themselves.
struct Writer {
    user: User,
    /// All that the copy has merged or written since its last rebuild.
    log: Vec<Delta>,
    unsent: Vec<Delta>,
}

struct Story {
    rng: Rng,
    relay: Doc,
    next_id: u64,
    /// The work that was set aside.
    aside: Vec<SetAside>,
    /// The last token.
    tokens: i64,
}

impl Story {
    /// Commits a random edit, or a new token and its count.
    fn edit(&mut self, writer: &mut Writer, now: u64) {
        let commit = if self.rng.one_in(3) {
            self.tokens += 1;
            let (token, rng) = (self.tokens, &mut self.rng);
            Some(write(&mut writer.user.doc, now, |edit| {
                let mut tokens = edit.list("tokens");
                tokens.insert(rng.below(tokens.len() + 1), token).unwrap();
                edit.counter("sum").add(token).unwrap();
            }))
        } else {
            writer.user.act(&mut self.rng, now)
        };
        writer.log.extend(commit.clone());
        writer.unsent.extend(commit);
    }

    /// Uploads a user's commits one by one. The relay refuses some.
    fn upload(&mut self, writer: &mut Writer) {
        while !writer.unsent.is_empty() {
            if self.rng.one_in(6) {
                self.rebuild(writer);
            } else {
                self.relay.merge(&writer.unsent.remove(0)).unwrap();
            }
        }
        let news = self.relay.delta_since(writer.user.doc.version());
        sync(&self.relay, &mut writer.user.doc);
        writer.log.push(news);
    }

    fn rebuild(&mut self, writer: &mut Writer) {
        let old = std::mem::replace(&mut writer.user, User::new(0)).doc;
        self.next_id += 1;
        let mut doc = copy_of(&self.relay, self.next_id);
        let (mut twin, refused) = (doc.clone(), first_dot(&writer.unsent[0]));
        let mut replay = Replay::new(doc.version(), refused, 0);
        let mut stored = replay.encode();
        writer.unsent.clear();
        for commit in std::mem::take(&mut writer.log) {
            let replayed = replay.apply_with_copy(&mut doc, &commit, &old);
            // Another tab continues from the stored state, with the same result.
            let mut read = Replay::decode(&stored).unwrap();
            assert_eq!(read.apply_with_copy(&mut twin, &commit, &old), replayed);
            assert!(!matches!(
                read.apply(&mut twin, &commit),
                Replayed::Merged(_)
            ));
            stored = read.encode();
            if let Replayed::Merged(delta) = replayed {
                writer.unsent.push(round_trip(&delta));
            }
        }
        assert_eq!(replay.fate(refused), Fate::Skipped);
        assert!(!doc.version().contains(refused));
        // The replay removes no dot that the old copy had not seen removed, so a concurrent write stays.
        let gone = self
            .relay
            .live_dots(false)
            .difference(&doc.live_dots(false));
        let alive: DotSet = old.live_dots(false);
        assert!(
            gone.dots()
                .all(|it| old.version().contains(it) && !alive.contains(it) || old.has_erasures())
        );
        #[cfg(debug_assertions)]
        doc.assert_invariants();
        self.aside.extend(replay.take_skipped_with_copy(&doc, &old));
        writer.log.clone_from(&writer.unsent);
        writer.user.doc = doc;
    }
}

/// Returns the numbers that a list of changes adds to a root.
fn added_to(root: &str, aside: &SetAside) -> Vec<i64> {
    let changes = aside
        .changes()
        .as_list()
        .unwrap()
        .iter()
        .filter_map(Value::as_map);
    let own = changes.filter(|it| it.get("path") == Some(&Value::List(vec![root.into()])));
    let values = own.map(|it| it.get("value").unwrap());
    values
        .map(|it| it.as_list().map_or(it, |it| &it[0]).as_int().unwrap())
        .collect()
}

#[test]
fn each_commit_is_accepted_once_or_set_aside() {
    for seed in seeds(6) {
        let mut story = Story {
            rng: Rng::new(seed),
            relay: doc(9),
            next_id: 10,
            aside: Vec::new(),
            tokens: 0,
        };
        story.relay.keep_tombstones(true);
        let mut writers = [1, 2, 3].map(|id| Writer {
            user: User::new(id),
            log: Vec::new(),
            unsent: Vec::new(),
        });
        for now in 0..100 {
            let writer = &mut writers[story.rng.below(3)];
            story.edit(writer, 1_700_000_000_000 + now * 20_011);
            if story.rng.one_in(8) {
                story.upload(writer);
            }
        }
        for writer in &mut writers {
            story.upload(writer);
        }
        for writer in &mut writers {
            sync(&story.relay, &mut writer.user.doc);
            assert_eq!(
                writer.user.doc.canonical(),
                story.relay.canonical(),
                "seed {seed}"
            );
        }
        let accepted = story.relay.list("tokens").values();
        let mut tokens: Vec<i64> = accepted.iter().filter_map(Value::as_int).collect();
        let sum: i64 = tokens.iter().sum();
        assert_eq!(
            story.relay.counter("sum").value(),
            sum.into(),
            "seed {seed}"
        );
        for aside in &story.aside {
            let own = added_to("tokens", aside);
            let sums = [&own, &added_to("sum", aside)].map(|it| it.iter().sum::<i64>());
            assert_eq!(sums[0], sums[1], "seed {seed}");
            tokens.extend(own);
            if let Ok(delta) = aside.retry(&story.relay, ReplicaId::new(8), 0) {
                story.relay.clone().merge(&round_trip(&delta)).unwrap();
            }
        }
        tokens.sort_unstable();
        assert_eq!(
            tokens,
            (1..=story.tokens).collect::<Vec<_>>(),
            "seed {seed}"
        );
    }
}
