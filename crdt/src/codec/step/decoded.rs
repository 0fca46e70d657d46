//! A step as it was read: enough to merge it, and to make a delta of it.

use super::{CreatedContainers, OpContent, OpContext};
use crate::container::cell::Cells;
use crate::container::text::TextPayload;
use crate::container::BodyPayload;
use crate::counter::Tally;
use crate::document::{DeltaPayload, Key, TableEntry};
use crate::map::MapItem;
use crate::sequence::content::Content;
use crate::sequence::link::RunLink;
use crate::sequence::run::{PieceItem, RunItem};
use crate::sequence::RunItems;
use crate::{Delta, Dot, DotRun, Minute, Removal, Removals, ReplicaId};
use crate::{Sibling, Value, VersionVector};
use smallvec::SmallVec;

/// A step that was read and checked; its texts lie in the bytes.
pub(crate) struct DecodedOp<'a> {
    pub(super) context: OpContext,
    /// Its last change.
    pub(crate) last: Dot,
    pub(crate) minute: Minute,
    /// What the last change removes.
    pub(crate) removed: SmallVec<[DotRun; 1]>,
    pub(super) path: Vec<TableEntry>,
    pub(crate) made: CreatedContainers,
    pub(super) written: DecodedContent<'a>,
}

/// A [`OpContent`] with what it consists of.
pub(super) enum DecodedContent<'a> {
    Nothing,
    Text(RunLink, &'a str),
    List(RunLink, Cells),
    Value(&'a str, Sibling<Value>),
    Element(Value, Sibling<()>),
    Tally(Tally),
}

impl DecodedOp<'_> {
    /// What it writes.
    pub(crate) fn op_content(&self) -> OpContent<'_> {
        match &self.written {
            DecodedContent::Nothing => OpContent::Nothing,
            DecodedContent::Text(link, text) => OpContent::Text(*link, text),
            DecodedContent::List(link, cells) => OpContent::List(*link, cells.all()),
            DecodedContent::Value(key, sibling) => OpContent::Value(key, sibling),
            DecodedContent::Element(element, sibling) => OpContent::Element(element, sibling),
            DecodedContent::Tally(tally) => OpContent::Tally(tally),
        }
    }

    /// The way to its container; none where that is plain from what it hangs on, even if one was written.
    pub(crate) fn path(&self) -> &[TableEntry] {
        if self.op_content().has_implicit_path(self.made) {
            return &[];
        }
        &self.path
    }

    /// Whether it has the very next changes of its replica, for a copy that has seen all else that it builds on.
    pub(crate) fn follows(&self, version: &VersionVector) -> bool {
        let OpContext { own, seen, others } = &self.context;
        let is_seen = |&(other, seen): &(ReplicaId, u64)| seen <= version.get(other);
        version.get(*own) == *seen && others.iter().all(is_seen)
    }

    /// Whether each of the other replicas that it lists is of use: something was seen of it, or one of its dots is named.
    pub(super) fn uses_others(&self) -> bool {
        let others = &self.context.others;
        if others.iter().all(|&(_, seen)| seen > 0) {
            return true;
        }
        let mut unused: Vec<bool> = others.iter().map(|&(_, seen)| seen == 0).collect();
        let mut name = |dot: Dot| {
            if let Ok(number) = others.binary_search_by_key(&dot.replica, |&(other, _)| other) {
                unused[number] = false;
            }
        };
        self.removed.iter().for_each(|run| name(run.start));
        for place in &self.path {
            if let Key::Element(dot) = place.segment.key {
                name(dot);
            }
        }
        self.op_content().parent().map(name);
        !unused.contains(&true)
    }

    /// The delta that it is.
    pub(in crate::codec) fn into_delta(self) -> Delta {
        let (last, minute) = (self.last, self.minute);
        let mut delta = Delta {
            from: VersionVector::new(),
            to: VersionVector::new(),
            items: DeltaPayload::default(),
            removals: Removals::new(),
            complete: true,
        };
        delta.from.advance(self.context.own, self.context.seen);
        for &(other, seen) in &*self.context.others {
            delta.from.advance(other, seen);
        }
        delta.to.advance(last.replica, last.seq);
        if !self.removed.is_empty() {
            let runs = self.removed.to_vec();
            delta.removals.insert(last, Removal { minute, runs });
        }
        if let Some(body) = self.written.into_items() {
            let marks = self.made.items(&self.path, last);
            delta.items.bodies = marks.chain([(self.path.len() as u32, body)]).collect();
            delta.items.table = self.path;
        }
        delta
    }
}

impl DecodedContent<'_> {
    /// How many dots it takes.
    pub(super) fn len(&self) -> u64 {
        match self {
            Self::Text(link, _) | Self::List(link, _) => link.dots.len,
            _ => 1,
        }
    }

    fn into_items(self) -> Option<BodyPayload> {
        Some(match self {
            Self::Nothing => return None,
            Self::Text(link, text) => BodyPayload::Text(TextPayload {
                runs: lone(link, text.into()),
                marks: Vec::new(),
            }),
            Self::List(link, cells) => BodyPayload::List(lone(link, cells)),
            Self::Value(key, sibling) => BodyPayload::Map {
                values: vec![MapItem {
                    key: key.into(),
                    sibling,
                }],
                children: Vec::new(),
            },
            Self::Element(key, sibling) => BodyPayload::Set(vec![MapItem { key, sibling }]),
            Self::Tally(tally) => BodyPayload::Counter(vec![tally]),
        })
    }
}

/// One run, all alive.
fn lone<C: Content>(link: RunLink, content: C) -> RunItems<C> {
    let (len, content) = (link.dots.len, Some(content));
    RunItems::from(RunItem {
        start: link.dots.start,
        parent: link.parent,
        side: link.side,
        minute: link.minute,
        pieces: PieceItem { len, content }.into(),
    })
}

#[cfg(test)]
mod tests {
    use crate::codec::step::OTHERS;
    use crate::testing::test;
    use crate::{Delta, Doc, ReplicaId};

    /// Else one delta would have two encodings.
    #[test]
    fn a_replica_that_is_of_no_use_is_not_listed() {
        let mut doc = Doc::new(ReplicaId::new(1));
        let mut edit = doc.edit(1_700_000_000_000);
        edit.map("m").set("k", 1).unwrap();
        let step = edit.commit_encoded();
        let (own, rest) = step[1..].split_at(8);
        let with_seen = |seen| {
            let other = 2u64.to_le_bytes();
            [&[step[0] | OTHERS], own, &[1], &other, &[seen], rest].concat()
        };
        assert_eq!(Delta::decode(&with_seen(1)).unwrap().encode(), with_seen(1));
        let refused = Delta::decode(&with_seen(0)).unwrap_err().to_string();
        assert!(refused.contains("unused entry"), "{refused}");
    }
}
