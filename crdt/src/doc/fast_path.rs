//! Commits and merges single operations without building a [`Delta`].
//!
//! The fast path for text keystrokes is tried first, then the one for other single operations. A fast path either
//! produces exactly the general path's result or declines without side effects.

use super::Doc;
use crate::bytes::Writer;
use crate::codec;
use crate::codec::{CompactOp, CreatedContainers, DecodedOp, Keystroke, OpContent, RemovalBuffer};
use crate::container::{Body, ChangeKind, Changes};
use crate::model::{Dot, DotRun, ImportError, Minute, Path};
use crate::replica::{Delta, Replicated};
use crate::sequence::content::even;
use crate::sequence::{Extent, NewRun, Splice};
use crate::state::fast_path::text_patches;
use crate::state::{ContainerId, DocState, EventLog, LastTextEdit, SingleOp};

impl Replicated<DocState> {
    /// Commits and appends the encoded delta.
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

    /// Commits and encodes the uncommitted changes if they are a single operation. Otherwise returns `false` and
    /// changes nothing. O(log n).
    #[inline(always)]
    fn commit_fast(&mut self, out: &mut Vec<u8>) -> bool {
        if self.write_keystroke(out).is_some() {
            self.set_committed();
            return true;
        }
        self.commit_compact(out)
    }

    /// Like [`Self::commit_fast`], for operations other than plain keystrokes.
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
        let has_marker = state
            .containers
            .deletions
            .markers
            .from(dots.start)
            .next()
            .is_some();
        if has_marker || !state.erased_after(dots.start).is_empty() {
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
                // In a text, list or tree, a deletion has its own dot, which follows the dots of the inserted elements.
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

    /// Encodes the uncommitted change if it is a keystroke that references no other replica.
    #[inline(always)]
    fn write_keystroke(&self, out: &mut Vec<u8>) -> Option<()> {
        let (dots, state) = (self.to_commit()?, self.store());
        let LastTextEdit {
            made,
            has_deleted,
            letter,
        } = state.replaced?;
        let is_all = made.start == dots.start && made.len + u64::from(has_deleted) == dots.len;
        if !is_all || !self.news()?.is_empty() {
            return None;
        }
        if let Some((letter, stamp)) = letter {
            let seen = Dot::new(dots.start.replica, dots.start.seq - 1);
            return Keystroke::write_letter(seen, stamp.into(), letter, out);
        }
        let last = dots.start.plus(dots.len - 1);
        let mut keystroke = Keystroke {
            last,
            minute: Minute::default(),
            removed: &[],
            new: None,
        };
        let run;
        if has_deleted {
            (keystroke.minute, run) = self.removals().only_of(last)?;
            keystroke.removed = std::slice::from_ref(&run);
        }
        if made.len > 0 {
            let Body::Text(text) = &state.get(state.written_text()?).body else {
                return None;
            };
            let (link, content) = text.typed(made)?;
            // The encoder ignores the UTF-16 length, so any value will do for it.
            let extent = even(made.len as usize);
            (keystroke.minute, keystroke.new) = (
                link.minute,
                Some(NewRun {
                    link,
                    content,
                    extent,
                }),
            );
        }
        keystroke.write(dots.start.seq - 1, out)
    }
}

/// `made` holds the dots of one operation. Returns what it wrote, if that is a single run of elements or a single value.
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
            let tally = counter.written(one?).filter(|it| it.revives.is_none())?;
            Some(OpContent::Tally(tally))
        }
        Body::Tree(_) => None,
    }
}

/// The change event of one merged keystroke. It borrows from the document and allocates nothing.
#[derive(Debug)]
#[doc(hidden)]
pub struct TextDelta<'a> {
    state: &'a DocState,
    text: ContainerId,
    /// The offset of the change.
    pub at: Extent,
    /// The deleted length.
    pub deleted: Extent,
    /// The inserted text.
    pub inserted: &'a str,
}

impl<'a> TextDelta<'a> {
    /// Combines a keystroke's deletion and insertion into one event. Returns `None` if they have different offsets.
    fn of(
        state: &'a DocState,
        text: ContainerId,
        splice: &Splice,
        inserted: &'a str,
    ) -> Option<Self> {
        let (at, deleted) = match (splice.gone, splice.came) {
            (Some((at, deleted)), came) if came.is_none_or(|came| came == at) => (at, deleted),
            (None, Some(at)) => (at, Extent::default()),
            _ => return None,
        };
        Some(Self {
            state,
            text,
            at,
            deleted,
            inserted,
        })
    }

    /// Returns `true` if the keystroke changed the text at this path.
    pub fn is_in(&self, text: &Path) -> bool {
        self.state.containers.is_at(self.text, text)
    }

    /// Returns the path of the changed text.
    pub fn path(&self) -> Path {
        self.state.containers.path(self.text)
    }
}

impl Doc {
    /// Merges an encoded delta atomically and returns the change events.
    ///
    /// Deltas may be duplicated, overlap, or arrive in any order that leaves no gap.
    ///
    /// # Errors
    /// If the bytes are malformed or the delta cannot be merged. The document is then unchanged.
    /// After [`MergeError::Gap`](crate::MergeError::Gap), ask the sender for the changes since
    /// [`Self::version`].
    pub fn merge_encoded(&mut self, bytes: &[u8]) -> Result<Changes, ImportError> {
        match self.merge_keystroke(bytes, |_| false) {
            Some(changes) => Ok(changes),
            None => self.merge_decoded(bytes, EventLog::default),
        }
    }

    /// Like [`Self::merge_encoded`], but skips computing the events.
    ///
    /// # Errors
    /// See [`Self::merge_encoded`].
    pub fn merge_without_events(&mut self, bytes: &[u8]) -> Result<(), ImportError> {
        let mut events = EventLog::silent();
        if self.try_apply(bytes, &mut events).is_none() {
            return self.merge_decoded(bytes, EventLog::silent).map(drop);
        }
        self.inner.store_mut().sweep();
        Ok(())
    }

    #[inline(never)]
    fn merge_decoded(
        &mut self,
        bytes: &[u8],
        events: fn() -> EventLog,
    ) -> Result<Changes, ImportError> {
        if codec::is_chunked(bytes) && self.version().is_empty() {
            return self.merge_chunked(bytes, events());
        }
        if let Some(changes) = self.try_merge_compact(bytes, events()) {
            return Ok(changes);
        }
        // A large paste is still a single operation, but arrives compressed.
        let delta = Delta::decode(bytes)?;
        match self.apply_op(&delta) {
            Some(changes) => Ok(changes),
            None => Ok(self.take(delta, events())?),
        }
    }

    /// Merges a delta only if it is another replica's next text keystroke. Otherwise returns `None`
    /// and changes nothing. O(log n).
    ///
    /// If the change is a single splice, it is passed to `tell`. The returned events are empty if
    /// `tell` was called and returned `true`.
    #[doc(hidden)]
    pub fn merge_keystroke(
        &mut self,
        bytes: &[u8],
        tell: impl FnOnce(&TextDelta<'_>) -> bool,
    ) -> Option<Changes> {
        let mut events = EventLog::default();
        let (id, splice, typed) = self.try_apply(bytes, &mut events)?;
        let state = self.inner.store_mut();
        let is_handled = events.is_empty()
            && state.containers.is_plainly_shown(id)
            && TextDelta::of(state, id, &splice, typed).is_some_and(|keystroke| tell(&keystroke));
        let changes = if is_handled {
            Changes::default()
        } else {
            state
                .containers
                .report_with(events, id, ChangeKind::Text(text_patches(&splice, typed)))
        };
        state.sweep();
        Some(changes)
    }

    /// Merges an encoded keystroke and returns its container, the changed range and the inserted text. The caller
    /// must then call `sweep` to free unused containers.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    fn try_apply<'a>(
        &mut self,
        bytes: &'a [u8],
        events: &mut EventLog,
    ) -> Option<(ContainerId, Splice, &'a str)> {
        let mut room = RemovalBuffer::default();
        let keystroke = Keystroke::read(bytes, self.version(), &mut room);
        let keystroke = keystroke.as_ref()?;
        if keystroke.last.replica == self.replica() {
            return None;
        }
        let (id, splice) = self.inner.store_mut().apply_keystroke(keystroke, events)?;
        self.inner
            .note_next(keystroke.last, keystroke.minute, keystroke.removed);
        Some((
            id,
            splice,
            keystroke.new.as_ref().map_or("", |typed| typed.content),
        ))
    }

    /// Merges a delta only if it is another replica's next single operation. Otherwise returns
    /// `None` and changes nothing. O(log n).
    #[doc(hidden)]
    pub fn merge_compact(&mut self, bytes: &[u8]) -> Option<Changes> {
        self.try_merge_compact(bytes, EventLog::default())
    }

    fn try_merge_compact(&mut self, bytes: &[u8], events: EventLog) -> Option<Changes> {
        let step = DecodedOp::of(bytes);
        let step = step.as_ref()?;
        if !self.inner.accepts_replica(step.last.replica) || !step.follows(self.version()) {
            return None;
        }
        let op = SingleOp {
            removed: &step.removed,
            new: step.op_content(),
            path: step.path(),
            made: step.made,
        };
        let changes = self.inner.store_mut().apply_op(&op, events)?;
        self.inner.note_next(step.last, step.minute, &step.removed);
        Some(changes)
    }

    /// Like [`Self::merge_compact`], for a decoded delta. That may also hold several writes to one map.
    pub(crate) fn apply_op(&mut self, delta: &Delta) -> Option<Changes> {
        if !self.inner.is_next(delta) {
            return None;
        }
        let state = self.inner.store_mut();
        let changes = match SingleOp::of(delta) {
            Some(op) => state.apply_op(&op, EventLog::default()),
            None => state.apply_writes(delta),
        }?;
        self.inner.note_merged(delta);
        Some(changes)
    }
}

#[cfg(test)]
mod tests {

    use crate::state::EventLog;
    use crate::testing::test;
    use crate::ReplicaId;
    use crate::{ChangeKind, Changes, Delta, Doc, Edit, EditError, ImportError, MergeError};
    use proptest::prelude::*;

    const NOW: u64 = 1_700_000_000_000;

    /// [`Doc::merge`] through the general path.
    fn merge_general(doc: &mut Doc, delta: &Delta) -> Result<Changes, MergeError> {
        doc.merge_with_effects(delta, EventLog::default())
    }

    /// [`Doc::merge_encoded`] through the general path.
    fn merge_bytes_general(doc: &mut Doc, bytes: &[u8]) -> Result<Changes, ImportError> {
        Ok(merge_general(doc, &Delta::decode(bytes)?)?)
    }

    /// Asserts that merging `bytes` through the fast paths and through the general path gives the same result and state.
    fn check_merges(doc: &Doc, bytes: &[u8]) {
        let mut doc = doc.clone();
        if bytes.len() % 2 == 1 {
            // Leave a local edit uncommitted. Its delta must not depend on the changes that are merged after it.
            let mut edit = doc.edit(NOW);
            edit.text("t")
                .insert(0, "own")
                .expect("offset 0 is in bounds");
        }
        let [mut long, mut event, mut silent] = [doc.clone(), doc.clone(), doc.clone()];
        let merged = merge_bytes_general(&mut long, bytes);
        assert_eq!(event.merge_encoded(bytes), merged);
        assert_eq!(silent.merge_without_events(bytes), merged.map(drop));
        for mut short in [event, silent] {
            short.assert_invariants();
            assert_eq!(short.save(), long.save());
            assert_eq!(short.version(), long.version());
            let news = |copy: &Doc| copy.delta_since(doc.version());
            assert_eq!(news(&short), news(&long));
            let next = |doc: &mut Doc| {
                let mut edit = doc.edit(NOW);
                // A damaged delta may have created another kind under that name.
                edit.mix_kinds();
                edit.text("t")
                    .insert(0, "mine")
                    .expect("offset 0 is in bounds");
                edit.commit()
            };
            let mut long = long.clone();
            assert_eq!(short.edit(NOW).commit(), long.edit(NOW).commit());
            for _ in 0..2 {
                assert_eq!(next(&mut short), next(&mut long));
            }
        }
    }

    /// Makes the edit that the code `what` selects. Most codes edit the root text `t`.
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
        .expect("the edit is in bounds");
    }

    /// Makes an edit in a nested container.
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

    /// Generates XOR masks that corrupt a byte. It favours small changes, which are the most likely to still decode.
    fn flips() -> impl Strategy<Value = u8> {
        prop_oneof![any::<u8>(), 1..8u8, (0..8u8).prop_map(|bit| 1 << bit)]
    }

    proptest! {
        #![proptest_config(crate::testing::cases(64))]

        /// Two replicas edit and sync at random. The fast paths must match the general ones.
        #[test]
        fn fast_and_general_paths_give_same_results_for_random_edits(
            steps in prop::collection::vec((0..2usize, any::<u8>(), 0..40usize, 0..6usize, 0..9u8), 1..60),
            damage in prop::collection::vec((0..40usize, flips()), 4),
        ) {
            let new = |id| Doc::new(ReplicaId::new(id));
            let (mut writers, mut unsent) = ([new(1), new(2)], [Vec::new(), Vec::new()]);
            let (mut short, mut long) = (new(3), new(3));
            for (i, (who, what, at, len, then)) in steps.into_iter().enumerate() {
                let now = NOW + i as u64 * 7_000;
                // Collecting events forces the general path.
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
                    // Leave the edit uncommitted, so that the next delta includes it.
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
                let (a, b) = (short.merge(&delta), merge_general(&mut long, &delta));
                prop_assert_eq!(a, b);
                prop_assert_eq!(short.save(), long.save());
                prop_assert_eq!(short.version(), long.version());
                prop_assert_eq!(short.merge(&delta), merge_general(&mut long, &delta));
                short.assert_invariants();
                if then < 3 {
                    for delta in std::mem::take(&mut unsent[who]) {
                        writers[who].merge(&delta).expect("deltas arrive in order");
                    }
                    writers[who].assert_invariants();
                }
            }
            let mine = |doc: &mut Doc| {
                doc.edit(NOW).text("t").insert(0, "mine").expect("offset 0 is in bounds");
                (doc.edit(NOW).commit(), doc.delta_since(&crate::VersionVector::new()))
            };
            prop_assert_eq!(mine(&mut short), mine(&mut long));
        }
    }

    /// Replaces, drops or inserts a byte at each position of each kind of encoded keystroke. Whenever the keystroke
    /// decoder accepts the result, the general decoder must agree.
    #[test]
    fn fast_and_general_decoders_agree_on_corrupt_keystrokes() {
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
                        merge_bytes_general(&mut long, &bytes),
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

    /// Flips each bit of each kind of encoded single operation. Whenever the fast path accepts the result, the
    /// general path must agree.
    #[test]
    fn fast_and_general_merges_agree_on_corrupt_single_operations() {
        type Do = fn(&mut Edit<'_>, i64) -> Result<(), EditError>;
        let changes: [Do; 7] = [
            |edit, n| edit.map("m").set("k", format!("new {n}")),
            |edit, n| edit.map("m").set("other", n),
            |edit, n| edit.list("page").map(0)?.set("level", n),
            |edit, _| edit.list("page").push(4),
            |edit, n| edit.set("s").add(n),
            |edit, _| edit.counter("c").add(-5),
            |edit, _| edit.text("t").insert(0, "né"),
        ];
        let mut docs = [1, 2, 3].map(|id| Doc::new(ReplicaId::new(id)));
        let mut edit = docs[0].edit(NOW);
        edit.list("page")
            .insert_map(0)
            .unwrap()
            .set("a", 0)
            .unwrap();
        for change in changes {
            change(&mut edit, -1).unwrap();
        }
        let start = edit.commit();
        for doc in &mut docs {
            doc.merge(&start).unwrap();
        }
        // Replica 1 writes twice in a row to cover deltas with few dependencies. A delta omits those that its author's
        // previous delta listed, so in the second round it references another replica only to overwrite that replica's value.
        let turns = [1, 1, 0]
            .into_iter()
            .flat_map(|who| changes.map(|change| (who, change)));
        for (number, (who, change)) in turns.enumerate() {
            let mut edit = docs[who].edit(NOW);
            change(&mut edit, i64::try_from(number).unwrap()).unwrap();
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
                assert_eq!(
                    doc.merge_compact(&bytes),
                    None,
                    "a duplicate does not take the fast path"
                );
            }
        }
    }

    proptest! {
        #![proptest_config(crate::testing::cases(64))]

        /// Three replicas write, delete and replace the keys of two maps concurrently, several in each delta.
        #[test]
        fn writes_to_one_map_merge_like_any_other_delta(
            steps in prop::collection::vec((0..3usize, 0..2usize, prop::collection::vec(0..16u8, 2..4), 0..3u8), 1..40),
            damage in (0..80usize, flips()),
        ) {
            let mut writers = [1, 2, 3].map(|id| Doc::new(ReplicaId::new(id)));
            let mut reader = Doc::new(ReplicaId::new(4));
            for (who, shape, writes, then) in steps {
                let (mut edit, shape) = (writers[who].edit(NOW), ["a", "b"][shape]);
                for what in writes {
                    let (mut shapes, key) = (edit.map("shapes"), ["x", "y", "z"][usize::from(what % 3)]);
                    match what {
                        12 => shapes.delete(shape).map(drop),
                        13 => shapes.map(shape).delete(key).map(drop),
                        14 => shapes.map(shape).text(key).insert(0, "t"),
                        _ => shapes.map(shape).set(key, u32::from(what)),
                    }
                    .unwrap();
                }
                let mut bytes = edit.commit_encoded();
                check_merges(&reader, &bytes);
                let before = reader.clone();
                reader.merge_encoded(&bytes).unwrap();
                if let Some(byte) = bytes.get_mut(damage.0) {
                    *byte ^= damage.1;
                    check_merges(&before, &bytes);
                }
                if then > 0 {
                    let news = reader.encode_since(writers[who].version());
                    writers[who].merge_encoded(&news).unwrap();
                }
            }
        }
    }

    #[test]
    fn move_of_a_shape_takes_the_fast_path() {
        let (mut ada, mut ben) = (Doc::new(ReplicaId::new(1)), Doc::new(ReplicaId::new(2)));
        let mut move_to = |at: u32| {
            let mut edit = ada.edit(NOW);
            for key in ["y", "x"] {
                edit.map("shapes").map("a").set(key, at).unwrap();
            }
            edit.commit()
        };
        ben.merge(&move_to(1)).unwrap();
        assert!(ben.apply_op(&move_to(2)).is_some());
        assert_eq!(ada.canonical(), ben.canonical());
    }

    /// A second writer that uses the same replica ID can create a character with the dot of an existing formatting mark.
    #[test]
    fn character_with_same_dot_as_formatting_mark_is_rejected() {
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
    fn keystrokes_take_the_fast_path() {
        let (mut ada, mut ben) = (Doc::new(ReplicaId::new(1)), Doc::new(ReplicaId::new(2)));
        ada.edit(NOW).text("t").insert(0, "Hello").unwrap();
        ben.merge(&ada.edit(NOW).commit()).unwrap();
        for what in [0, 4, 5, 6, 7, 8, 9, 7, 7, 0] {
            // Choose an offset at which the deleted characters have consecutive dots, as the fast path requires.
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
            assert_eq!(same, out, "a second commit appends nothing");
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
            assert!(
                ben.apply_op(&delta).is_none(),
                "a duplicate does not take the fast path"
            );
            assert_eq!(ada.canonical(), ben.canonical());
        }
    }

    /// When several replicas create the same container concurrently, every such delta except the first to arrive must merge
    /// on the fast path.
    #[test]
    fn creating_a_container_takes_the_fast_path() {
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
                let changes = merge_general(&mut long, &delta).unwrap();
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
