//! Three-way merge of YAML front matter. It combines the typed lines, and never writes a parsed value back.

use std::collections::BTreeSet;

use super::block::{Block, List, field};
use super::parse;
use crate::merge::{self, Kind};

/// Merges three blocks with LF line endings, of which any may be absent (empty). Returns `None` for a conflict.
pub(in crate::markdown) fn merge(base: &str, ours: &str, theirs: &str) -> Option<String> {
    if let Some(merged) = merge::whole(base, ours, theirs) {
        return Some(merged.to_owned());
    }
    let [mut base, mut ours, mut theirs] = [base, ours, theirs].map(Block::of);
    let keys = ours.entries.iter().chain(&theirs.entries);
    let keys: BTreeSet<String> = keys.filter_map(|it| it.key.clone()).collect();
    // Settle each key that both sides have touched, so that the remaining changes do not overlap.
    for key in &keys {
        let (old, our, their) = (base.get(key), ours.get(key), theirs.get(key));
        if our == old || their == old {
            continue;
        }
        let merged = merge_entry(old, our, their)?;
        if old.is_some() && our.is_some() && their.is_some() {
            for block in [&mut base, &mut ours, &mut theirs] {
                block.replace(key, &merged);
            }
        } else {
            let (keeper, other) = if their.is_some() {
                (&mut theirs, &mut ours)
            } else {
                (&mut ours, &mut theirs)
            };
            keeper.replace(key, &merged);
            other.replace(key, "");
            base.replace(key, "");
        }
    }
    let content = merge::text(
        &base.content(),
        &ours.content(),
        &theirs.content(),
        Kind::Fields,
    )?;
    let opening = merge::whole(base.opening, ours.opening, theirs.opening)?;
    let closing = merge::whole(base.closing, ours.closing, theirs.closing)?;
    let merged = format!("{opening}{content}{closing}");
    parse(&merged)
        .is_ok_and(|(length, _)| length == merged.len())
        .then_some(merged)
}

fn merge_entry(base: Option<&str>, ours: Option<&str>, theirs: Option<&str>) -> Option<String> {
    if ours == theirs {
        return ours.map(str::to_owned);
    }
    let added_comments = || {
        let lines = [ours, theirs].into_iter().flatten().flat_map(str::lines);
        let comments = lines.filter_map(|line| Some(&line[line.find('#')?..]));
        comments.filter(|comment| base.is_none_or(|base| !base.contains(comment)))
    };
    let as_list = [(theirs, ours), (ours, theirs)]
        .into_iter()
        .filter_map(|(layout, other)| merge_list(base, layout?, other))
        .find(|merged| added_comments().all(|it| merged.contains(it.trim_end_matches(']'))));
    as_list.or_else(|| {
        merge::text(base?, ours?, theirs?, Kind::Fields).filter(|it| field(it).is_some())
    })
}

/// Applies the additions and removals of `other` to the list `layout`. An absent entry counts as an empty list.
fn merge_list(base: Option<&str>, layout: &str, other: Option<&str>) -> Option<String> {
    let [base, other] = [base, other].map(|it| List::of(it.unwrap_or("absent: []\n")));
    let (base, other, list) = (base?, other?, List::of(layout)?);
    let keep = |value: &str| other.has(value) || !base.has(value);
    let added: Vec<_> = other
        .items
        .iter()
        .filter(|it| !base.has(&it.value))
        .cloned()
        .collect();
    let merged = list.edited(keep, &added);
    // An item can mean something else in another layout, such as one with a comma inside `[...]`.
    let kept = list.items.iter().filter(|it| keep(&it.value));
    let expected = kept.chain(added.iter().filter(|it| !list.has(&it.value)));
    let found = List::of(&merged)?.items;
    found
        .iter()
        .map(|it| &it.value)
        .eq(expected.map(|it| &it.value))
        .then_some(merged)
}
