//! Writes the rows of version 0.1 of the npm package, which the storage layer migrates.

use std::rc::Rc;

use driftwood_client_core::Acks;
use driftwood_client_core::storage::backend::{Key, Part, Value};
use driftwood_client_core::storage::copy::{Outstanding, StoredCopy};
use driftwood_client_core::storage::destination;
use driftwood_client_core::storage::layout::{CopyId, section};
use driftwood_client_core::storage::record::{self, Format, Kind};
use driftwood_crdt::Delta;
use driftwood_crdt::codec::Writer;
use driftwood_sync::DocumentName;

use super::Disk;
use super::drive::Connection;
use crate::rng::Rng;
use crate::story::User;

type Rows = Vec<(Key, Vec<u8>)>;

impl Disk {
    /// Rewrites all copies in the layout of version 0.1, and adds an edit as version 0.1.0 does: without an outbox entry or an
    /// origin. No client may be running.
    pub(in crate::device) fn write_with_first_release(
        &self,
        (user, name): (User, &DocumentName),
        format: Format,
        delta: &Delta,
    ) {
        let (drive, contents) = (&self.shared.drive, self.contents());
        let (edited, bytes) = (CopyId::new(user.owner(), name), delta.encode());
        let mut ids = vec![edited.clone()];
        let all = contents.copies.keys();
        ids.extend((all.map(|it| CopyId::new(it.0.owner(), &it.1))).filter(|it| *it != edited));
        let mut rows = Rows::new();
        for id in ids {
            let mut copy = contents.query(|view| StoredCopy::read(view, &id));
            if id == edited {
                let key = record::key(Kind::Delta, delta.from(), delta.to(), &bytes);
                (copy.records).push((key.into(), format.encode(Kind::Delta, &bytes)));
                copy.head.version.merge(delta.to());
                copy.head.origin = None;
                (copy.head.metadata).get_or_insert((Acks::default(), drive.rng.next()));
            }
            add_copy(&mut rows, &id, copy, &drive.rng);
        }
        for (id, work) in contents.query(Outstanding::all) {
            rows.extend(work.has_erased.then(|| (id.row("erased"), Vec::new())));
        }
        let stored = &mut drive.memory.borrow_mut().rows;
        // Version 0.1.0 made no comparisons.
        let comparisons = section("cmp", user.owner());
        stored.retain(|key, _| match key.text(0) {
            "commit" | "bucket" | "ids" => false,
            other => other != comparisons || key.text(2) != self.relays,
        });
        stored.extend(rows.into_iter().map(|it| (it.0, Value::from(&*it.1))));
        drive.changes.update(|it| it + 1);
        (self.shared.first_release.borrow_mut()).insert((user, name.clone()));
    }

    /// Starts a process that is killed after a few transactions of the migration. Returns whether it has left work half done.
    pub(crate) fn interrupt_migration(&self) -> bool {
        let drive = &self.shared.drive;
        let connection = Connection::new(drive.clone(), None, drive.rng.fork());
        let (database, before) = (connection.database(), drive.changes.get());
        let is_done = connection.run(drive.rng.below(4), database.migrate());
        connection.close(0);
        is_done.is_none() && drive.changes.get() > before
    }
}

fn add_copy(rows: &mut Rows, id: &CopyId, copy: StoredCopy, rng: &Rng) {
    let keyed = |kind, key: Rc<str>| id.row(kind).with(Part::Text(key));
    let head = copy.head;
    if let Some((mut acks, salt)) = head.metadata {
        let mut revision = "1".to_owned();
        // A batch of edits stored this receipt instead of its acknowledgements.
        if copy.outbox.is_empty() && acks.relay == head.version && rng.one_in(2) {
            revision = format!("={}", std::mem::take(&mut acks.relay).digest());
        }
        let mut out = Writer::new();
        acks.relay.write(&mut out);
        acks.replicated.write(&mut out);
        out.u64_le(salt);
        rows.push((
            id.row("doc"),
            record::encode(Kind::Metadata, &out.into_vec()),
        ));
        rows.push((id.row("rev"), revision.into_bytes()));
    }
    rows.extend((head.origin).map(|it| (id.row("rel"), destination::encode(&it))));
    rows.extend((copy.records.into_iter()).map(|it| (keyed("rec", it.0), it.1)));
    for (key, entry) in copy.outbox {
        let entry = destination::encode(&entry);
        if rng.one_in(3) {
            let mut out = Writer::new();
            out.bytes(&entry);
            out.str(id.name.as_str());
            let (batches, key) = (
                section("batch", id.owner.as_deref()),
                rng.next().to_string(),
            );
            let batch = record::encode(Kind::Batch, &out.into_vec());
            rows.push((Key::new(&[&batches, "", &key]), batch));
        } else {
            rows.push((keyed("out", key), entry));
        }
    }
}
