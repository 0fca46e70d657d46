//! Lists what a namespace holds: its users, its documents and their unsent work.

use std::time::Duration;

use driftwood_sync::DocumentName;

use super::backend::{Key, Part, Pending, Range, Result, Write};
use super::changes::Changes;
use super::copy::{self, HEAD, Head, Outstanding};
use super::database::Database;
use super::layout::{self, ATTACHMENT_OUTBOX, ATTACHMENTS, CopyId, VIEWS, visible_to};
use super::view::View;
use super::{comparison, set_aside};
use crate::driver::io::OutboxRow;
use crate::driver::{Owner, has_local_changes};

fn user_key() -> Key {
    Key::new(&["user", ""])
}

/// Returns the user who signed in last.
pub fn last_user(view: &View<'_>) -> Owner {
    Some(str::from_utf8(&view.row(user_key())?.bytes()).ok()?.into())
}

/// Begins a transaction that records `user` for [`last_user`], and deletes the views of all other owners.
pub fn set_last_user(database: &Database, user: &str) -> Pending<Result<()>> {
    let (all, mut changes) = (layout::sections(VIEWS, "", "A"), Changes::default());
    let own = Key::new(&[&layout::section(VIEWS, Some(user))]);
    changes.set_row(user_key(), Some(user.as_bytes().into()));
    changes.push(Write::Delete(Range::new(all.lower, own.clone())));
    changes.push(Write::Delete(Range::new(own.with(Part::End), all.upper)));
    database.write(&changes, None, Duration::ZERO)
}

/// Returns the users who have stored documents or attachments.
pub fn owners(view: &View<'_>) -> Vec<Owner> {
    let mut owners = Vec::new();
    let mut add = |id: CopyId| {
        if id.owner.is_some() && !owners.contains(&id.owner) {
            owners.push(id.owner);
        }
    };
    copy::scan_heads(view, &[HEAD], &mut |id, head| {
        if head.metadata.is_some() {
            add(id);
        }
    });
    let files = view.keys(layout::sections(ATTACHMENTS, "@", "A"));
    files.filter_map(CopyId::of_row).for_each(add);
    owners
}

/// Returns the names of the documents that `user` or a guest has stored. Names may repeat, as in all of these lists.
pub fn documents(view: &View<'_>, user: Option<&str>) -> Vec<DocumentName> {
    let names = visible_to(user).flat_map(|owner| copy::names(view, owner, ""));
    names.collect()
}

/// Returns the documents for which `user` or a guest has a row in a section.
pub fn with_row(view: &View<'_>, section: &str, user: Option<&str>) -> Vec<DocumentName> {
    let keys = visible_to(user).flat_map(|it| view.keys(layout::section_range(section, it)));
    (keys.filter_map(|it| DocumentName::new(it.text(1)).ok())).collect()
}

fn outstanding(view: &View<'_>, user: Option<&str>) -> Vec<(CopyId, Outstanding)> {
    let mut all = Outstanding::all(view);
    all.retain(|it| it.0.owner.is_none() || it.0.owner.as_deref() == user);
    all
}

/// Returns the documents whose records still hold erased content.
pub fn erased(view: &View<'_>, user: Option<&str>) -> Vec<DocumentName> {
    let all = outstanding(view, user).into_iter();
    all.filter_map(|it| it.1.has_erased.then_some(it.0.name))
        .collect()
}

/// Returns the outbox entries of `user` and of the guest.
pub fn outbox(view: &View<'_>, user: Option<&str>) -> Vec<OutboxRow> {
    let mut rows = Vec::new();
    for (id, work) in outstanding(view, user) {
        for (_, destination) in work.outbox {
            let name = id.name.clone();
            rows.push(OutboxRow { name, destination });
        }
    }
    rows
}

/// Returns the copies of all owners whose changes or files an outbox lists, or that have work which was set aside.
pub(super) fn copies_in_outboxes(view: &View<'_>) -> Vec<CopyId> {
    let mut copies = Vec::new();
    for (id, work) in Outstanding::all(view) {
        copies.extend((!work.outbox.is_empty()).then_some(id));
    }
    for range in layout::all_owners(ATTACHMENT_OUTBOX) {
        copies.extend(view.keys(range).filter_map(CopyId::of_row));
    }
    copies.append(&mut set_aside::copies(view));
    copies
}

/// Returns the documents of `user` and of the guest with changes that a relay may lack, or with files in the outbox.
pub fn unsent(view: &View<'_>, user: Option<&str>) -> Vec<DocumentName> {
    let mut names = with_row(view, ATTACHMENT_OUTBOX, user);
    names.extend(outbox(view, user).into_iter().map(|it| it.name));
    for owner in visible_to(user) {
        names.append(&mut comparison::pending(view, owner));
        Head::scan(view, owner, "", &mut |name, head| {
            let acks = head.metadata.as_ref().map(|it| &it.0);
            let is_local = acks.is_some_and(|it| has_local_changes(head.origin.as_ref(), it));
            names.extend((is_local || comparison::has_unlisted_changes(&head)).then_some(name));
        });
    }
    names
}
