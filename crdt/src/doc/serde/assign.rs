//! Diffs a Rust value against a container and writes the differences.

use serde::Serialize;
use serde::ser::Error;

use super::AssignError;
use super::merge::merge;
use super::ser::Shape;
use crate::doc::edit::NodeEdit;
use crate::doc::edit::list::ListEdit;
use crate::doc::edit::revert::longest_increasing;
use crate::doc::edit::text::TextEdit;
use crate::doc::edit::unordered::{CounterEdit, MapEdit, SetEdit};
use crate::doc::read::{ItemRef, NodeRef};
use crate::limits::Limit;
use crate::model::{EditError, Kind, Value};
use crate::sequence::Unit;
use crate::util::ordered::{BTreeMap, BTreeSet};

impl NodeEdit<'_> {
    /// Writes a Rust value to the container, as far as it differs. A struct keeps the keys that are not its fields, and a
    /// map type replaces all keys. `None` empties the container. The call traverses it. See [`serde`](crate::serde).
    ///
    /// Lists are diffed, and equal elements are kept. After a long stretch without a match, the diff keeps only the common
    /// suffix of the rest. The remaining elements are paired in order, and updated in place if they are containers of the
    /// same kind. Texts are diffed by word, and equal words keep their marks.
    ///
    /// A record with an `id` field is moved to its new place, so concurrent edits follow it. Reorder other elements with
    /// [`ListEdit::move_to`].
    ///
    /// # Errors
    /// [`AssignError::Unsupported`] if the container cannot hold the value, or [`AssignError::Refused`] if a limit is
    /// exceeded or the container was deleted.
    ///
    /// A failed call normally writes nothing. Three errors are detected late and leave the call's earlier writes in place: a
    /// counter total over the limit, an invalid set value, and a list assigned to a tree with different content.
    pub fn assign<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), AssignError> {
        let found = ItemRef::Container(self.found(), self.kind());
        let shape = merge(Shape::of(value)?, Some(found));
        self.write_shape(shape)
    }

    /// Like [`assign`](Self::assign), but makes the container equal to the value. It deletes the keys that a struct lacks,
    /// including those that a newer version of your program wrote.
    ///
    /// # Errors
    /// See [`assign`](Self::assign).
    pub fn replace<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), AssignError> {
        self.write_shape(merge(Shape::of(value)?, None))
    }

    fn write_shape(&mut self, mut shape: Shape) -> Result<(), AssignError> {
        if shape == Shape::Absent {
            shape = Shape::empty(self.kind());
        }
        self.check_writable()?;
        let depth = self.state.containers.path(self.at).segments().len();
        if shape.check(depth).is_err() {
            shape.mark_texts(ItemRef::Container(self.found(), self.kind()));
            shape.check(depth)?;
        }
        assign(self.again(), shape)
    }

    fn kind(&self) -> Kind {
        let segment = &self.state.get(self.at).segment;
        segment.as_ref().map_or(Kind::Map, |segment| segment.kind)
    }

    fn found(&self) -> NodeRef<'_> {
        NodeRef::at_id(self.state, Some(self.at))
    }
}

impl MapEdit<'_> {
    /// Merges a struct into the map, or makes the map equal to a map type. It writes only the differences.
    ///
    /// ```
    /// # use driftwood_crdt::{Doc, ReplicaId};
    /// # use std::collections::BTreeMap;
    /// let mut doc = Doc::new(ReplicaId::new(1));
    /// let mut prices = BTreeMap::from([("tent", 120), ("rope", 15)]);
    /// doc.edit(0).map("prices").assign(&prices)?;
    /// prices.insert("rope", 18);
    /// let mut edit = doc.edit(0);
    /// edit.map("prices").assign(&prices)?; // writes the key `rope` and no other
    /// # Ok::<(), driftwood_crdt::serde::AssignError>(())
    /// ```
    ///
    /// # Errors
    /// See [`NodeEdit::assign`].
    pub fn assign<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), AssignError> {
        self.0.assign(value)
    }

    /// Makes the map equal to a struct or map. See [`NodeEdit::replace`].
    ///
    /// # Errors
    /// See [`NodeEdit::assign`].
    pub fn replace<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), AssignError> {
        self.0.replace(value)
    }
}

impl ListEdit<'_> {
    /// Gives the list the elements of a sequence, writing only the differences. A struct is merged into its old version.
    ///
    /// # Errors
    /// See [`NodeEdit::assign`].
    pub fn assign<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), AssignError> {
        self.0.assign(value)
    }

    /// Makes the list equal to a sequence. See [`NodeEdit::replace`].
    ///
    /// # Errors
    /// See [`NodeEdit::assign`].
    pub fn replace<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), AssignError> {
        self.0.replace(value)
    }
}

/// Makes the container equal to `shape`, recursively. The caller has checked the depth of `shape`, which bounds the recursion.
fn assign(node: NodeEdit<'_>, shape: Shape) -> Result<(), AssignError> {
    match (node.kind(), shape) {
        (Kind::Map, Shape::Map(fields)) => assign_map(node.into(), fields),
        (Kind::List, Shape::List(items)) => assign_list(node.into(), items),
        (Kind::Text, Shape::Text(text) | Shape::Plain(Value::String(text))) => {
            Ok(assign_text(&mut node.into(), &text)?)
        }
        (Kind::Set, Shape::Set(values)) => Ok(assign_set(&mut node.into(), values)?),
        (Kind::Set, Shape::List(items)) => {
            let values = items.into_iter().map(Shape::into_value).collect();
            Ok(assign_set(&mut node.into(), values)?)
        }
        (Kind::Counter, Shape::Counter(sum) | Shape::Plain(Value::Int(sum))) => {
            Ok(assign_counter(&mut node.into(), sum)?)
        }
        (kind, _) => Err(AssignError::custom(format_args!(
            "a {kind:?} cannot hold this value"
        ))),
    }
}

fn assign_map(mut map: MapEdit<'_>, fields: BTreeMap<String, Shape>) -> Result<(), AssignError> {
    let keys = map.0.found().as_map().keys();
    for key in keys.iter().filter(|key| !fields.contains_key(*key)) {
        map.delete(key)?;
    }
    for (key, field) in fields {
        assign_key(&mut map, &key, field).map_err(|error| error.within(&key))?;
    }
    Ok(())
}

fn assign_key(map: &mut MapEdit<'_>, key: &str, shape: Shape) -> Result<(), AssignError> {
    let there = match map.0.found().as_map().item(key) {
        _ if shape == Shape::Absent => return Ok(()),
        Some(ItemRef::Container(_, kind)) if shape.fits(kind) => {
            return assign(map.child(key, kind), shape);
        }
        Some(ItemRef::Value(value)) if shape.is_value(value) => return Ok(()),
        Some(tree @ ItemRef::Container(_, Kind::Tree)) if shape.fits(Kind::List) => {
            return keep_tree(tree, &shape);
        }
        Some(tree @ ItemRef::Container(_, Kind::Tree)) if shape.is(&Shape::found(tree)) => {
            return Ok(());
        }
        found => found.is_some(),
    };
    let Some(kind) = shape.kind() else {
        return Ok(map.set(key, shape.into_value())?);
    };
    // Delete the key's current item first. Otherwise, if its timestamp is newer, it would hide the new container.
    if there {
        map.delete(key)?;
    }
    map.create(key, kind)?;
    assign(map.child(key, kind), shape)
}

/// Assigns a list to a tree container: does nothing if they are equal, and fails otherwise. Replacing the tree with
/// a list would lose its node IDs.
fn keep_tree(tree: ItemRef<'_>, list: &Shape) -> Result<(), AssignError> {
    let advice =
        "this is a tree, which cannot be assigned to; leave it as it is, or delete it first";
    let is_same = list.is(&Shape::found(tree));
    is_same
        .then_some(())
        .ok_or_else(|| AssignError::custom(advice))
}

/// Returns a record's ID.
fn id_of(shape: &Shape) -> Option<Value> {
    let id = match shape {
        Shape::Map(fields) => fields.get("id")?.clone().into_value(),
        Shape::Plain(Value::Map(fields)) => fields.get("id")?.clone(),
        _ => return None,
    };
    (id != Value::Null).then_some(id)
}

/// Moves the records with an ID into the order of `ids`.
fn reorder(list: &mut ListEdit<'_>, ids: &[Option<Value>]) -> Result<(), EditError> {
    let old = list.0.found().as_list().items().zip(0..);
    let old = old.filter_map(|(item, index)| Some((id_of(&Shape::found(item))?, index)));
    let mut indexes: BTreeMap<Value, usize> = old.collect();
    let wanted = ids.iter().flatten().filter_map(|id| indexes.remove(id));
    let (wanted, mut previous): (Vec<usize>, _) = (wanted.collect(), None);
    let mut order: Vec<usize> = (0..list.len()).collect();
    for (&index, stays) in wanted.iter().zip(longest_increasing(&wanted)) {
        if !stays {
            let from = order.iter().take_while(|&&it| it != index).count();
            order.remove(from);
            let before = order.iter().position(|&it| Some(it) == previous);
            let to = before.map_or(0, |at| at + 1);
            order.insert(to, index);
            list.move_to(from, to)?;
        }
        previous = Some(index);
    }
    Ok(())
}

fn assign_list(mut list: ListEdit<'_>, items: Vec<Shape>) -> Result<(), AssignError> {
    let ids: Vec<_> = items.iter().map(id_of).collect();
    if ids.iter().any(Option::is_some) {
        reorder(&mut list, &ids)?;
    }
    let old: Vec<_> = list.0.found().as_list().items().collect();
    let lens = (old.len(), items.len());
    // Convert each element once, because it may be compared thousands of times.
    let found: Vec<Shape> = old.iter().copied().map(Shape::found).collect();
    let old_ids: Vec<_> = found.iter().map(id_of).collect();
    let mut kept = common(lens, |at, item| match (&old_ids[at], &ids[item]) {
        (Some(old), Some(new)) => old == new,
        _ => items[item].is(&found[at]),
    });
    let is_edited = |&&(at, item): &&(usize, usize)| !items[item].is(&found[at]);
    let edited: BTreeSet<usize> = kept.iter().filter(is_edited).map(|it| it.1).collect();
    drop(found);
    kept.push(lens);
    // Do not update in place a deleted element that is visible only because it has live content. Replacing that
    // content would make the element disappear.
    let now = list.0.found().as_list();
    let old = old
        .into_iter()
        .enumerate()
        .map(|(index, found)| match found {
            ItemRef::Container(_, kind) if !now.is_kept(index) => Some(kind),
            _ => None,
        });
    let old: Vec<Option<Kind>> = old.collect();

    let mut items = items.into_iter();
    let (mut old_at, mut at) = (0, 0);
    for (old_end, end) in kept {
        // Between two matched elements, pair the old and new ones in order.
        let mut gone = old_at..old_end;
        for (index, item) in (at..end).zip(&mut items) {
            let done = match gone.next() {
                Some(at) => {
                    // A record with another ID must not get the concurrent edits of the one that it replaces.
                    let is_same = old_ids[at].is_none() || old_ids[at] == ids[index];
                    assign_element(&mut list, index, old[at].filter(|_| is_same), item)
                }
                None => insert(&mut list, index, item),
            };
            done.map_err(|error| error.within(format_args!("[{index}]")))?;
        }
        if !gone.is_empty() {
            list.delete(end..end + gone.len())?;
        }
        if let Some(item) = items.next().filter(|_| edited.contains(&end)) {
            let done = assign_element(&mut list, end, old[old_end], item);
            done.map_err(|error| error.within(format_args!("[{end}]")))?;
        }
        (old_at, at) = (old_end + 1, end + 1);
    }
    Ok(())
}

/// Replaces one element. A container that can hold `item` is updated in place.
fn assign_element(
    list: &mut ListEdit<'_>,
    index: usize,
    kind: Option<Kind>,
    item: Shape,
) -> Result<(), AssignError> {
    if let Some(kind) = kind.filter(|&kind| item.fits(kind)) {
        return assign(list.child(index, kind)?, item);
    }
    let there = list.0.found().as_list().item(index);
    if let Some(tree) = there.filter(|_| kind == Some(Kind::Tree) && item.fits(Kind::List)) {
        return keep_tree(tree, &item);
    }
    // Insert before deleting, so that the new element can be anchored to the old one.
    insert(list, index, item)?;
    Ok(list.delete(index + 1..index + 2)?)
}

fn insert(list: &mut ListEdit<'_>, index: usize, item: Shape) -> Result<(), AssignError> {
    match item.kind() {
        Some(kind) => {
            list.insert_child(index, kind)?;
            assign(list.child(index, kind)?, item)
        }
        None => Ok(list.insert(index, item.into_value())?),
    }
}

/// Diffs by word, including each word's trailing separators. A diff by character would keep scattered letters
/// and spaces that match by chance.
fn assign_text(edit: &mut TextEdit<'_>, text: &str) -> Result<(), EditError> {
    let old: Vec<char> = edit.0.found().as_text().to_string().chars().collect();
    let new: Vec<char> = text.chars().collect();
    let [old, new] = [&old, &new].map(|chars| {
        let words = chars.chunk_by(|a, b| a.is_alphanumeric() || !b.is_alphanumeric());
        words.collect::<Vec<_>>()
    });
    let lens = (old.len(), new.len());
    let (mut old_at, mut new_at, mut offset) = (0, 0, 0);
    for (old_end, new_end) in common(lens, |a, b| old[a] == new[b])
        .into_iter()
        .chain([lens])
    {
        let (was, is) = (old[old_at..old_end].concat(), new[new_at..new_end].concat());
        if was != is {
            replace_unlike(edit, offset, &was, &is)?;
        }
        offset += is.len() + new.get(new_end).map_or(0, |word| word.len());
        (old_at, new_at) = (old_end + 1, new_end + 1);
    }
    Ok(())
}

/// Replaces `old`, which is at `offset`, with `new`. Their common prefix and suffix are left untouched.
fn replace_unlike(
    edit: &mut TextEdit<'_>,
    offset: usize,
    old: &[char],
    new: &[char],
) -> Result<(), EditError> {
    let start = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let ends = old[start..].iter().rev().zip(new[start..].iter().rev());
    let end = ends.take_while(|(a, b)| a == b).count();
    let between: String = new[start..new.len() - end].iter().collect();
    let range = offset + start..offset + old.len() - end;
    // A line's attributes are marks on its "\n". New lines go after that, so that the line which grows keeps them.
    if let Some((rest, lines)) = between.split_once('\n') {
        let ends_line = old[start..].iter().position(|&it| it == '\n') == Some(range.len());
        if ends_line
            && end > 0
            && continues_line(edit, range.start)
            && !edit.marks_at(Unit::Chars, range.end)?.is_empty()
        {
            edit.insert(range.end + 1, &format!("{lines}\n"))?;
            return edit.replace(range, rest);
        }
    }
    edit.replace(range, &between)
}

/// Whether a line has characters before `offset`.
fn continues_line(edit: &TextEdit<'_>, offset: usize) -> bool {
    let before = offset.saturating_sub(1)..offset;
    let before = edit.0.found().as_text().slice(Unit::Chars, before);
    before.is_ok_and(|it| !it.is_empty() && it != "\n")
}

fn assign_set(set: &mut SetEdit<'_>, values: BTreeSet<Value>) -> Result<(), EditError> {
    let old: BTreeSet<Value> = set.0.found().as_set().iter().cloned().collect();
    for value in old.difference(&values) {
        set.delete(value)?;
    }
    values
        .into_iter()
        .filter(|value| !old.contains(value))
        .try_for_each(|value| set.add(value))
}

fn assign_counter(counter: &mut CounterEdit<'_>, sum: i64) -> Result<(), EditError> {
    let difference = i128::from(sum) - counter.0.found().as_counter().value();
    match i64::try_from(difference) {
        Ok(0) => Ok(()),
        Ok(by) => counter.add(by),
        Err(_) => Err(Limit::Counter.edit_error()),
    }
}

/// The maximum number of element pairs for an exact diff.
const COMPARISONS_MAX: usize = 1 << 14;

/// The window sizes, as (old elements, new elements), in which a large diff looks for the next match. They are
/// small because a comparison can be expensive.
const WINDOWS: [(usize, usize); 3] = [(32, 32), (4, 256), (256, 4)];

/// Returns the index pairs of a common subsequence, in order. O(n).
///
/// The common prefix and suffix always match. Between them, a small range is diffed exactly and a large one
/// window by window. If no window has a match, the rest of that range counts as replaced.
pub(crate) fn common(
    (old, new): (usize, usize),
    same: impl Fn(usize, usize) -> bool,
) -> Vec<(usize, usize)> {
    let shorter = old.min(new);
    let start = (0..shorter).take_while(|&at| same(at, at)).count();
    let ends = 1..=shorter - start;
    let end = ends.take_while(|at| same(old - at, new - at)).count();
    let mut pairs: Vec<(usize, usize)> = (0..start).map(|at| (at, at)).collect();
    let (mut row, mut column) = (start, start);
    loop {
        let (rows, columns) = (old - end - row, new - end - column);
        let is_all = rows.saturating_mul(columns) <= COMPARISONS_MAX;
        let windows = if is_all {
            &[(rows, columns)]
        } else {
            &WINDOWS[..]
        };
        let found = windows.iter().find_map(|&(most, widest)| {
            let window = (most.min(rows), widest.min(columns));
            let found = longest(window, |a, b| same(row + a, column + b));
            (!found.is_empty()).then_some(found)
        });
        let found = found.unwrap_or_default().into_iter();
        let before = pairs.len();
        pairs.extend(found.map(|(a, b)| (row + a, column + b)));
        if is_all || pairs.len() == before {
            break;
        }
        let (a, b) = pairs[pairs.len() - 1];
        let rest = (old - end - a).min(new - end - b);
        let more = (1..rest).take_while(|at| same(a + at, b + at)).count();
        pairs.extend((1..=more).map(|at| (a + at, b + at)));
        (row, column) = (a + more + 1, b + more + 1);
    }
    pairs.extend((0..end).map(|at| (old - end + at, new - end + at)));
    pairs
}

/// Returns a longest common subsequence, by dynamic programming over suffixes (Wagner and Fischer 1974).
fn longest(
    (rows, columns): (usize, usize),
    same: impl Fn(usize, usize) -> bool,
) -> Vec<(usize, usize)> {
    let mut table = vec![vec![0usize; columns + 1]; rows + 1];
    for row in (0..rows).rev() {
        for column in (0..columns).rev() {
            table[row][column] = if same(row, column) {
                table[row + 1][column + 1] + 1
            } else {
                table[row + 1][column].max(table[row][column + 1])
            };
        }
    }
    let (mut row, mut column) = (0, 0);
    let mut pairs = Vec::with_capacity(table[0][0]);
    while row < rows && column < columns {
        if same(row, column) {
            pairs.push((row, column));
            (row, column) = (row + 1, column + 1);
        } else if table[row + 1][column] >= table[row][column + 1] {
            row += 1;
        } else {
            column += 1;
        }
    }
    pairs
}

#[cfg(test)]
mod tests {

    use super::*;
    use proptest::prelude::*;

    /// Returns the length of the longest common subsequence, by brute force.
    fn model(old: &[u8], new: &[u8]) -> usize {
        match (old, new) {
            ([a, old_rest @ ..], [b, new_rest @ ..]) => {
                let skipped = model(old_rest, new).max(model(old, new_rest));
                if a == b {
                    skipped.max(1 + model(old_rest, new_rest))
                } else {
                    skipped
                }
            }
            _ => 0,
        }
    }

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn diff_of_short_sequences_finds_longest_common_subsequence(
            old in prop::collection::vec(0..4u8, 0..8),
            new in prop::collection::vec(0..4u8, 0..8),
        ) {
            let pairs = common((old.len(), new.len()), |a, b| old[a] == new[b]);
            prop_assert!(pairs.iter().all(|&(a, b)| old[a] == new[b]));
            prop_assert!(pairs.windows(2).all(|w| w[0].0 < w[1].0 && w[0].1 < w[1].1));
            prop_assert_eq!(pairs.len(), model(&old, &new));
        }
    }

    /// Covers single insertions and deletions, and blocks of 200, spread over a long sequence.
    #[test]
    fn diff_of_long_sequences_finds_scattered_changes() {
        let old: Vec<usize> = (0..10_000).collect();
        let mut new = old.clone();
        new.retain(|at| at % 1_000 != 5 && !(3_000..3_200).contains(at));
        new.splice(7_000..7_000, 20_000..20_200);
        new.insert(1, 30_000);
        let pairs = common((old.len(), new.len()), |a, b| old[a] == new[b]);
        assert!(pairs.iter().all(|&(a, b)| old[a] == new[b]));
        assert!(pairs.windows(2).all(|w| w[0].0 < w[1].0 && w[0].1 < w[1].1));
        assert_eq!(pairs.len(), new.len() - 201);
    }

    #[test]
    fn diff_without_nearby_match_keeps_only_common_prefix_and_suffix() {
        let (old, new) = (10 + 200 + 10, 10 + 300 + 10);
        // The sequences match at both ends and at one position in between.
        let same = |a: usize, b: usize| {
            (a < 10 && a == b) || (a >= 210 && a + 100 == b) || (a, b) == (190, 290)
        };
        let pairs = common((old, new), same);
        assert_eq!(pairs.len(), 20);
        assert!(!pairs.contains(&(190, 290)));
        assert!(common((100, 100), |a, b| (a, b) == (50, 60)).contains(&(50, 60)));
    }
}
