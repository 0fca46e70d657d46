//! Plays the restore of a version. The first relay stands for the keeper, which orders the restores of all devices.

use driftwood_client_core::restore::Restore;
use driftwood_crdt::{Delta, Doc, Dot, Kind as Container, Path};
use driftwood_sync::restore::{Admission, checksum};
use driftwood_sync::{DocumentName, Right};

use super::World;
use crate::content::{Change, Edit};
use crate::ledger::Entry;
use crate::story::User;
use crate::violation::Kind;

/// How long the requests take, so that other edits arrive meanwhile.
const REQUEST_MS: u64 = 50;

/// A device's request to restore a version.
struct Request {
    user: User,
    restore: Restore,
    /// The document that the edit reverts.
    base: Doc,
}

/// Returns each letter of the text with its dot.
fn letters(doc: &Doc) -> Vec<(Dot, char)> {
    let mut all = Vec::new();
    doc.text("body").for_each_run(&mut |start, text, _| {
        let dots = (start.seq..).map(|seq| Dot::new(start.replica, seq));
        all.extend(dots.zip(text.chars()));
    });
    all
}

/// Describes a restore as one change for each letter that it inserts. The first change has its removals.
fn changes(base: &Doc, edit: &Delta) -> Vec<Change> {
    let mut restored = base.clone();
    restored.merge(edit).expect("the edit applies to its base");
    let (before, after) = (letters(base), letters(&restored));
    let removed = before.iter().filter(|it| !after.contains(it));
    let mut removed: Vec<char> = removed.map(|it| it.1).collect();
    let inserted = after.iter().filter(|it| !before.contains(it));
    let mut edits: Vec<Edit> = inserted.map(|it| Edit::Insert(it.1, 0)).collect();
    if edits.is_empty() {
        edits.push(Edit::Erase);
    }
    let (replica, end) = edit.to().iter().next().expect("the edit is not empty");
    let (mut version, seqs) = (base.version().clone(), end + 1 - edits.len() as u64..);
    let change = |(edit, seq)| {
        let base = version.clone();
        version.advance(replica, seq);
        Change {
            edit,
            base,
            last: Dot::new(replica, seq),
            removed: std::mem::take(&mut removed),
            copied: Vec::new(),
        }
    };
    edits.into_iter().zip(seqs).map(change).collect()
}

impl World {
    /// Lets a device and the next one restore the text of the same version, which `letter` selects.
    pub(super) fn restore_version(&mut self, device: usize, name: &DocumentName, letter: char) {
        let Some((id, past)) = self.version_to_restore(name, letter) else {
            return;
        };
        let version = (id, checksum(&past.encode_for_reading()));
        self.open(device, name);
        let devices = [device, (device + 1) % self.devices.len()];
        let requests = devices.map(|it| self.prepare_restore(it, name, &past));
        for request in requests.into_iter().flatten() {
            self.wait(REQUEST_MS);
            self.submit_restore(name, version, &request);
        }
    }

    fn version_to_restore(&self, name: &DocumentName, letter: char) -> Option<(u64, Doc)> {
        let server = &self.servers[0];
        // A relay that has lost a restore cannot order the next one after it.
        let has_lost = server.held_before_loss.is_some();
        let relay = &server.process.as_ref().filter(|_| !has_lost)?.relay;
        let timeline = relay.versions(name).ok()?;
        let index = (letter as usize).checked_rem(timeline.versions().len())?;
        let past = timeline.at(index).expect("the history is intact");
        Some((timeline.versions()[index].id, past))
    }

    fn prepare_restore(&self, device: usize, name: &DocumentName, past: &Doc) -> Option<Request> {
        let (host, doc) = (&self.devices[device].host, self.document(device, name)?);
        let may_write = !host.is_guest && host.right_to(name) >= Some(Right::Write);
        if !may_write || !doc.version().includes(past.version()) {
            return None;
        }
        let only = [Path::root("body", Container::Text)];
        let restore = Restore::prepare((&doc, past), &only, self.rng.next(), self.now);
        Some(Request {
            user: host.user,
            restore: restore.expect("the document is far below every limit")?,
            base: doc.clone(),
        })
    }

    fn submit_restore(&mut self, name: &DocumentName, version: (u64, u32), request: &Request) {
        let (server, edit) = (&mut self.servers[0], request.restore.delta());
        let Some(process) = &mut server.process else {
            return;
        };
        let submitted = (request.user.name(), edit);
        let admission = process.relay.restore_version(name, version, submitted).ok();
        let kept = process.relay.versions(name).map(|it| it.version());
        server.read_versions();
        self.log(format_args!("Relay(0) decides {admission:?} on {name}"));
        self.monitor.tally.overtaken_restores +=
            usize::from(admission == Some(Admission::Overtaken));
        if admission == Some(Admission::Admitted) {
            self.monitor.tally.restores += 1;
            let user = Some(request.user);
            for change in changes(&request.base, edit) {
                self.monitor.ledger.add(name, Entry { user, change });
            }
            if kept.is_ok_and(|it| !it.includes(request.base.version())) {
                let kind =
                    Kind::WrongHistory("a restore has replaced content of no version".into());
                self.report(self.violation(kind, None, Some(name)));
            }
        }
        self.after_server(0);
    }
}
