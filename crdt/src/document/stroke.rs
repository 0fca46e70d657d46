//! The short way for what comes most: a keystroke, made and merged.

mod bytes;
mod merge;

pub(super) use bytes::LastTextEdit;
pub use bytes::TextDelta;

use super::tree::{Container, ContainerId, DocState, ROOT};
use crate::codec::{CompactOp, CreatedContainers, OpContent, Writer};
use crate::container::Body;
use crate::document::path::{Key, PathSegment};
use crate::{DotRun, Replicated};

impl Replicated<DocState> {
    /// Appends the bytes of what [`Self::commit`] gives.
    pub(super) fn commit_into(&mut self, out: &mut Vec<u8>) {
        if !self.commit_fast(out) {
            self.commit_general(out);
        }
    }

    #[inline(never)]
    fn commit_general(&mut self, out: &mut Vec<u8>) {
        let head = self.commit_head();
        self.store().encode_with(head, out);
    }

    /// Appends the bytes of what [`Self::commit`] gives, if that is a keystroke; else does nothing and says so. O(log n).
    #[inline(always)]
    pub(super) fn commit_fast(&mut self, out: &mut Vec<u8>) -> bool {
        if self.write_keystroke(out).is_some() {
            self.set_committed();
            return true;
        }
        self.commit_compact(out)
    }

    /// The same of any one thing that is written.
    #[inline(never)]
    fn commit_compact(&mut self, out: &mut Vec<u8>) -> bool {
        let start = out.len();
        let mut writer = Writer::after(std::mem::take(out));
        let written = self.write_compact(&mut writer);
        *out = writer.into_vec();
        let done = written.is_some() && CompactOp::fits(out.len() - start);
        if done {
            self.set_committed();
        } else {
            out.truncate(start);
        }
        done
    }

    fn write_compact(&self, out: &mut Writer) -> Option<()> {
        let dots = self.to_commit()?;
        let state = self.store();
        let last = dots.start.plus(dots.len - 1);
        let (minute, removed) = self.removals().by_last_of(dots)?;
        if !state.erased_after(dots.start).is_empty() {
            return None;
        }
        let removal = (!removed.is_empty()).then_some((minute, &removed[..]));
        let made = state.dot_index.first_of(dots);
        let op_content = match made {
            None => (OpContent::Nothing, CreatedContainers::default()),
            Some((made, id)) => {
                let body = &state.get(id).body;
                let after = made.start.plus(made.len);
                let rest = DotRun {
                    start: after,
                    len: dots.len.checked_sub(made.len)?,
                };
                // Of a sequence the removal takes a dot of its own, which makes nothing.
                let is_own = body.is_sequence() && removal.is_some();
                let is_removal =
                    is_own && rest.len == 1 && state.dot_index.first_of(rest).is_none();
                let marks = if is_removal {
                    CreatedContainers::default()
                } else {
                    state.marked(id, rest)?
                };
                if made.start != dots.start {
                    return None;
                }
                (op_content_of(body, made)?, marks)
            }
        };
        let mut step = CompactOp::new(dots.start, last.seq, removal, op_content)?;
        if !step.add_dependencies(self.news()?) {
            return None;
        }
        step.write_head(out);
        match made {
            Some(_) if step.has_implicit_path() => CompactOp::write_implicit_path(out),
            Some((_, id)) => drop(state.write_path(id, true, &step, out)?),
            None => {}
        }
        step.write_op_content(out);
        Some(())
    }
}

/// What was made by these dots, if it is one thing.
fn op_content_of(body: &Body, made: DotRun) -> Option<OpContent<'_>> {
    let one = (made.len == 1).then_some(made.start);
    match body {
        Body::Text(text) => {
            let (link, typed) = text.typed(made)?;
            Some(OpContent::Text(link, typed))
        }
        Body::List(list) => {
            let (link, cells) = list.cells.typed(made)?;
            OpContent::list(link, cells)
        }
        Body::Map(map) => {
            let (key, sibling) = map.values.written(one?)?;
            Some(OpContent::Value(key, sibling))
        }
        Body::Set(set) => {
            let (element, sibling) = set.elements().written(one?)?;
            Some(OpContent::Element(element, sibling))
        }
        Body::Counter(counter) => {
            let tally = counter.written(one?)?;
            Some(OpContent::Tally(tally))
        }
        Body::Tree(_) => None,
    }
}

impl DocState {
    /// Writes the way to a container, from the top; `None` if somebody else's element is on it. Gives its place on it.
    pub(crate) fn write_path(
        &self,
        id: ContainerId,
        is_last: bool,
        op: &CompactOp<'_>,
        out: &mut Writer,
    ) -> Option<usize> {
        let container = self.get(id);
        let step = container.segment.as_ref();
        let step = step.filter(|PathSegment { key, .. }| match key {
            Key::Name(_) => true,
            Key::Element(dot) => op.can_name(*dot),
        })?;
        let at = match container.parent {
            ROOT => 0,
            parent => self.write_path(parent, false, op, out)? + 1,
        };
        op.write_place(step, at, is_last, out);
        Some(at)
    }

    /// The containers from this one up that these dots mark as there, the innermost first; `None` if they do
    /// anything else.
    pub(crate) fn marked(
        &self,
        mut id: ContainerId,
        mut dots: DotRun,
    ) -> Option<CreatedContainers> {
        let mut made = CreatedContainers::default();
        if dots.len == 0 {
            return Some(made);
        }
        let mut at = self.containers.depth(id);
        while id != ROOT && dots.len > 0 {
            at -= 1;
            let Container {
                parent, segment, ..
            } = self.get(id);
            let (step, map) = (segment.as_ref()?, self.containers.map_body(*parent));
            if let Some(((name, kind), mark)) = map.and_then(|map| map.children.written(dots.start))
            {
                if *kind != step.kind || !step.key.is_name(name) {
                    return None;
                }
                made.add(at, &step.key, mark.stamp)?;
                dots = DotRun {
                    start: dots.start.plus(1),
                    len: dots.len - 1,
                };
            }
            id = *parent;
        }
        (dots.len == 0).then_some(made)
    }
}

#[cfg(test)]
mod tests {
    use crate::container::{ChangeKind, Changes};
    use crate::document::tree::EventLog;
    use crate::testing::test;
    use crate::{Delta, Doc, Edit, EditError, ImportError, MergeError, ReplicaId};
    use proptest::prelude::*;

    const NOW: u64 = 1_700_000_000_000;

    /// As [`Doc::merge`], always the long way.
    fn merge_long(doc: &mut Doc, delta: &Delta) -> Result<Changes, MergeError> {
        doc.merge_with_effects(delta, EventLog::default())
    }

    /// As [`Doc::merge_encoded`], always the long way.
    fn merge_bytes_long(doc: &mut Doc, bytes: &[u8]) -> Result<Changes, ImportError> {
        Ok(merge_long(doc, &Delta::decode(bytes)?)?)
    }

    /// The bytes of a delta merged in all ways into copies of a document say and do the same.
    fn check_merges(doc: &Doc, bytes: &[u8]) {
        let mut doc = doc.clone();
        if bytes.len() % 2 == 1 {
            // What was seen since is no part of the delta of this.
            let mut edit = doc.edit(NOW);
            edit.text("t").insert(0, "own").expect("at the start");
        }
        let [mut long, mut event, mut silent] = [doc.clone(), doc.clone(), doc.clone()];
        let merged = merge_bytes_long(&mut long, bytes);
        assert_eq!(event.merge_encoded(bytes), merged);
        assert_eq!(silent.merge_without_events(bytes), merged.map(drop));
        for mut short in [event, silent] {
            short.assert_invariants();
            assert_eq!(short.save(), long.save());
            assert_eq!(short.version(), long.version());
            let news = |copy: &Doc| copy.delta_since(doc.version());
            assert_eq!(news(&short), news(&long));
            let next = |doc: &mut Doc| {
                doc.edit(NOW)
                    .text("t")
                    .insert(0, "mine")
                    .expect("at the start");
                doc.edit(NOW).commit()
            };
            let mut long = long.clone();
            assert_eq!(short.edit(NOW).commit(), long.edit(NOW).commit());
            for _ in 0..2 {
                assert_eq!(next(&mut short), next(&mut long));
            }
        }
    }

    /// Does something, mostly in the first text.
    fn write(edit: &mut Edit<'_>, (what, at, len): (u8, usize, usize)) {
        let name = if what % 24 == 15 { "u" } else { "t" };
        let mut text = edit.text(name);
        let all = text.extent().chars;
        let start = at.min(all);
        let end = (start + len).min(all);
        let end_of_text = all.saturating_sub(at % 3);
        match what % 24 {
            0..4 => text.insert(end_of_text, "x"),
            4 => text.insert(start, "é🌊"),
            5 => text.insert(start, &"words and ".repeat(1 + at % 2 * 2)),
            6 => text.insert(0, "y"),
            7 => text.delete(end_of_text.saturating_sub(1)..end_of_text),
            8 => text.delete(start..end),
            9 => text.replace(start..end, "new"),
            10 => text.mark(
                crate::Unit::Chars,
                start..end,
                "bold",
                true,
                crate::Expand::After,
            ),
            11 => edit.map("m").set("k", len > 2),
            12 => edit.map("m").text("t").insert(0, "deep"),
            13 => edit.list("l").insert(0, "one"),
            16 => edit.list("l").push(len as u32),
            17 => edit.set("s").add(at as u32 % 3),
            18 => edit.counter("c").add(if len > 2 { 2 } else { -1 }),
            19 => edit.map("m").delete("k").map(drop),
            20..24 => write_block(edit, (what, at, len)),
            14 => text
                .insert(start, "gone")
                .and_then(|()| text.delete(start..start + 4)),
            _ => text.insert(start, "z"),
        }
        .expect("all of it is inside");
    }

    /// Does something in a block of a page.
    fn write_block(
        edit: &mut Edit<'_>,
        (what, at, len): (u8, usize, usize),
    ) -> Result<(), EditError> {
        let mut chunk = edit.list("page");
        let blocks = chunk.len();
        if blocks == 0 || what % 24 == 20 {
            return chunk.insert_map(at.min(blocks))?.set("level", 0);
        }
        if len == 5 {
            let at = at % blocks;
            return chunk.delete(at..at + 1);
        }
        let mut block = chunk.map(at % blocks)?;
        match what % 24 {
            21 => block.set("level", len as u32),
            22 => block.text("text").insert(0, "first"),
            _ => {
                let mut text = block.text("text");
                let end = text.extent().chars;
                text.insert(end, "x")
            }
        }
    }

    /// What is damaged in a byte: small numbers turn into others that are near, which says most that can be read.
    fn flips() -> impl Strategy<Value = u8> {
        prop_oneof![any::<u8>(), 1..8u8, (0..8u8).prop_map(|bit| 1 << bit)]
    }

    proptest! {
        #![proptest_config(crate::testing::cases(64))]

        /// Two write and hear of each other now and then; the short ways give what the long ones give.
        #[test]
        fn both_ways_agree(
            steps in prop::collection::vec((0..2usize, any::<u8>(), 0..40usize, 0..6usize, 0..9u8), 1..60),
            damage in prop::collection::vec((0..40usize, flips()), 4),
        ) {
            let new = |id| Doc::new(ReplicaId::new(id));
            let (mut writers, mut unsent) = ([new(1), new(2)], [Vec::new(), Vec::new()]);
            let (mut short, mut long) = (new(3), new(3));
            for (i, (who, what, at, len, then)) in steps.into_iter().enumerate() {
                let now = NOW + i as u64 * 7_000;
                // Who watches goes the long way.
                let mut watched = writers[who].clone();
                let mut edit = watched.edit(now).watch();
                write(&mut edit, (what, at, len));
                drop(edit);
                let mut edit = writers[who].edit(now);
                write(&mut edit, (what, at, len));
                drop(edit);
                prop_assert_eq!(watched.save(), writers[who].save());
                writers[who].assert_invariants();
                if then == 0 {
                    // Its delta comes with the next one.
                    continue;
                }
                let mut twin = writers[who].clone();
                let delta = writers[who].edit(now).commit();
                let bytes = twin.edit(now).commit_encoded();
                prop_assert_eq!(&bytes, &delta.encode());
                prop_assert_eq!(twin.edit(now).commit(), writers[who].edit(now).commit());
                prop_assert_eq!(&delta, &watched.edit(now).commit());
                unsent[1 - who].push(delta.clone());
                check_merges(&short, &bytes);
                for &(at, byte) in &damage {
                    let mut bytes = bytes.clone();
                    let at = at % bytes.len();
                    bytes[at] ^= byte;
                    check_merges(&short, &bytes);
                    check_merges(&short, &bytes[..at]);
                }
                let (a, b) = (short.merge(&delta), merge_long(&mut long, &delta));
                prop_assert_eq!(a, b);
                prop_assert_eq!(short.save(), long.save());
                prop_assert_eq!(short.version(), long.version());
                prop_assert_eq!(short.merge(&delta), merge_long(&mut long, &delta));
                short.assert_invariants();
                if then < 3 {
                    for delta in std::mem::take(&mut unsent[who]) {
                        writers[who].merge(&delta).expect("it comes in order");
                    }
                    writers[who].assert_invariants();
                }
            }
            let mine = |doc: &mut Doc| {
                doc.edit(NOW).text("t").insert(0, "mine").expect("at the start");
                (doc.edit(NOW).commit(), doc.delta_since(&crate::VersionVector::new()))
            };
            prop_assert_eq!(mine(&mut short), mine(&mut long));
        }
    }

    /// Keystrokes have a reader of their own. Of every shape of them, with any one byte in the place of another, left out or added:
    /// what that reader takes, the general one takes too, and does the same.
    #[test]
    fn no_damage_is_read_otherwise_the_short_way() {
        let mut docs = [1, 2, 3].map(|id| Doc::new(ReplicaId::new(id)));
        let mut reader = Doc::new(ReplicaId::new(4));
        let firsts = [
            (0, 0..0, "ebb and flow"),
            (1, 4..4, "tide "),
            (2, 6..6, "sea"),
        ];
        let keystrokes = [
            (2, 9..9, "s"),
            (2, 7..7, "é🌊"),
            (2, 7..8, ""),
            (2, 6..9, "x"),
            (2, 1..1, "y"),
            (0, 2..4, ""),
            (1, 1..12, "new"),
            (1, 2..6, ""),
        ];
        for (number, (who, range, text)) in firsts.into_iter().chain(keystrokes).enumerate() {
            let mut edit = docs[who].edit(NOW);
            edit.text("t").replace(range, text).unwrap();
            let bytes = edit.commit_encoded();
            let is_taken =
                |bytes: &[u8]| reader.clone().merge_keystroke(bytes, |_| false).is_some();
            assert_eq!(is_taken(&bytes), number >= docs.len(), "{number}");
            for at in 0..=bytes.len() {
                let (before, rest) = bytes.split_at(at);
                let after = rest.get(1..).unwrap_or_default();
                let with = |byte| [rest, after].map(|rest| [before, &[byte], rest].concat());
                let damaged = (0..=u8::MAX)
                    .flat_map(with)
                    .chain([[before, after].concat()]);
                for bytes in damaged.filter(|bytes| is_taken(bytes)) {
                    let [mut short, mut long] = [reader.clone(), reader.clone()];
                    assert_eq!(
                        short.merge_encoded(&bytes),
                        merge_bytes_long(&mut long, &bytes),
                        "{bytes:x?}"
                    );
                    let news = |copy: &Doc| copy.delta_since(reader.version());
                    assert_eq!(news(&short), news(&long), "{bytes:x?}");
                }
            }
            for doc in docs.iter_mut().chain([&mut reader]) {
                doc.merge_without_events(&bytes).unwrap();
            }
        }
    }

    /// Any other single change is merged from its bytes too; of each shape of them, with any one bit turned, what that takes is
    /// what the long way does.
    #[test]
    fn single_changes_are_merged_without_a_delta() {
        type Do = fn(&mut Edit<'_>) -> Result<(), EditError>;
        let changes: [Do; 7] = [
            |edit| edit.map("m").set("k", "new"),
            |edit| edit.map("m").set("other", 2),
            |edit| edit.list("page").map(0)?.set("level", 1),
            |edit| edit.list("page").push(4),
            |edit| edit.set("s").add(1),
            |edit| edit.counter("c").add(-5),
            |edit| edit.text("t").insert(0, "né"),
        ];
        let mut docs = [1, 2, 3].map(|id| Doc::new(ReplicaId::new(id)));
        let mut edit = docs[0].edit(NOW);
        edit.list("page")
            .insert_map(0)
            .unwrap()
            .set("a", 0)
            .unwrap();
        for change in changes {
            change(&mut edit).unwrap();
        }
        let start = edit.commit();
        for doc in &mut docs {
            doc.merge(&start).unwrap();
        }
        // What they have seen is implied from here on, so whose value is replaced is listed for that alone.
        let turns = [1, 1, 0]
            .into_iter()
            .flat_map(|who| changes.map(|change| (who, change)));
        for (number, (who, change)) in turns.enumerate() {
            let mut edit = docs[who].edit(NOW);
            change(&mut edit).unwrap();
            let bytes = edit.commit_encoded();
            let reader = &docs[2];
            assert!(reader.clone().merge_compact(&bytes).is_some(), "{number}");
            check_merges(reader, &bytes);
            for bit in 0..8 * bytes.len() {
                let mut bytes = bytes.clone();
                bytes[bit / 8] ^= 1 << (bit % 8);
                if reader.clone().merge_compact(&bytes).is_some() {
                    check_merges(reader, &bytes);
                }
            }
            for doc in &mut docs {
                doc.merge_without_events(&bytes).unwrap();
                assert_eq!(doc.merge_compact(&bytes), None, "it came");
            }
        }
    }

    /// Who writes with a stolen id may use the dot of a mark for a character of the same text.
    #[test]
    fn a_mark_is_no_character() {
        let (mut ada, mut ben) = (Doc::new(ReplicaId::new(1)), Doc::new(ReplicaId::new(2)));
        ada.edit(NOW).text("t").insert(0, "Hello").unwrap();
        let before = ada.edit(NOW).commit();
        let mut thief = ada.clone();
        let mut edit = ada.edit(NOW);
        let mut text = edit.text("t");
        text.mark(crate::Unit::Chars, 1..4, "bold", true, crate::Expand::After)
            .unwrap();
        drop(edit);
        let mark = ada.edit(NOW).commit();
        thief.edit(NOW).text("t").insert(2, "xyz").unwrap();
        let stolen = thief.edit(NOW).commit();
        let whole = thief.delta_since(&crate::VersionVector::new());
        ben.merge(&before).unwrap();
        ben.merge(&mark).unwrap();
        let dot = crate::Dot::new(ReplicaId::new(1), mark.to().get(ReplicaId::new(1)));
        for delta in [stolen, whole] {
            let was = ben.save();
            assert_eq!(ben.merge(&delta), Err(MergeError::DotConflict { dot }));
            let merged = ben.merge_encoded(&delta.encode());
            assert_eq!(merged, Err(MergeError::DotConflict { dot }.into()));
            assert_eq!(ben.save(), was);
            ben.assert_invariants();
        }
    }

    #[test]
    fn keystrokes_go_the_short_way() {
        let (mut ada, mut ben) = (Doc::new(ReplicaId::new(1)), Doc::new(ReplicaId::new(2)));
        ada.edit(NOW).text("t").insert(0, "Hello").unwrap();
        ben.merge(&ada.edit(NOW).commit()).unwrap();
        for what in [0, 4, 5, 6, 7, 8, 9, 7, 7, 0] {
            // What is deleted is of one run.
            let at = if matches!(what, 8 | 9) { 7 } else { 2 };
            let mut edit = ada.edit(NOW);
            write(&mut edit, (what, at, 2));
            drop(edit);
            let mut out = vec![7];
            assert!(ada.clone().inner.commit_fast(&mut out), "{what}");
            let mut same = vec![7];
            ada.clone().commit_into(&mut same);
            assert_eq!(same, out, "{what}");
            let delta = ada.edit(NOW).commit();
            assert_eq!(out[1..], delta.encode(), "{what}");
            ada.commit_into(&mut same);
            assert_eq!(same, out, "nothing is left");
            let changes = ben.clone().merge(&delta).ok();
            let told_long = ben.clone().merge_keystroke(&out[1..], |_| false);
            assert_eq!(told_long, changes, "{what}");
            let mut patch = None;
            let rest = ben.clone().merge_keystroke(&out[1..], |keystroke| {
                assert!(keystroke.is_in(&keystroke.path()));
                patch = Some((
                    keystroke.path(),
                    keystroke.at,
                    keystroke.deleted,
                    keystroke.inserted.len(),
                ));
                true
            });
            if let Some((path, at, deleted, inserted)) = patch {
                let Some(ChangeKind::Text(event)) = changes.as_ref().and_then(|all| all.of(&path))
                else {
                    panic!("it is told of another container")
                };
                assert_eq!(event[0].at, at, "{what}");
                assert_eq!(event[0].deleted, deleted, "{what}");
                assert_eq!(
                    event.last().map(|last| last.inserted.len()),
                    Some(inserted),
                    "{what}"
                );
                assert_eq!(rest, Some(Changes::default()), "{what}");
            } else {
                assert_eq!(rest, changes, "{what}");
            }
            assert!(ben.apply_op(&delta).is_some(), "{what}");
            assert!(ben.apply_op(&delta).is_none(), "it came");
            assert_eq!(ada.canonical(), ben.canonical());
        }
    }

    /// Who writes into a container first makes it; of several who do, the others come the short way too.
    #[test]
    fn the_first_in_a_container_goes_the_short_way() {
        type Do = fn(&mut Edit<'_>);
        let firsts: [Do; 5] = [
            |edit| edit.text("t").insert(0, "né").unwrap(),
            |edit| edit.map("m").map("n").list("l").push(1).unwrap(),
            |edit| edit.map("m").set("k", "v").unwrap(),
            |edit| edit.set("s").add(1).unwrap(),
            |edit| edit.map("m").counter("c").add(2).unwrap(),
        ];
        for (number, first) in firsts.into_iter().enumerate() {
            let (mut short, mut long) = (Doc::new(ReplicaId::new(8)), Doc::new(ReplicaId::new(9)));
            for id in 1..5 {
                let mut doc = Doc::new(ReplicaId::new(id));
                let mut edit = doc.edit(NOW + id * 7_000);
                first(&mut edit);
                drop(edit);
                let mut out = Vec::new();
                assert!(doc.clone().inner.commit_fast(&mut out), "{number}");
                let delta = doc.edit(NOW).commit();
                assert_eq!(out, delta.encode(), "{number}");
                let changes = merge_long(&mut long, &delta).unwrap();
                let merged = short.apply_op(&delta);
                assert_eq!(merged.is_some(), id > 1, "{number}");
                assert_eq!(
                    merged.unwrap_or_else(|| short.merge(&delta).unwrap()),
                    changes
                );
                assert_eq!(short.save(), long.save(), "{number}");
                short.assert_invariants();
            }
        }
    }
}
