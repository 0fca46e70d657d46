//! Checks that no relay holds what its rules forbid, and that each insertion is either accepted once or listed as refused.

use driftwood_crdt::Value;
use driftwood_sync::DocumentName;

use super::Monitor;
use crate::content::Change;
use crate::ledger::Entry;
use crate::story::User;
use crate::violation::Kind;
use crate::world::World;

/// The second rule depends on the state, so a commit that it has refused can be allowed a moment later.
pub(crate) const RULES: &str = r#"
[[documents]]
names = "*/*"

[[documents.rule]]
on = ["create", "update"]
allow = "!touches('data')"
message = "Write letters only."

[[documents.rule]]
on = ["update"]
allow = "!has(after.body) || size(after.body) % 6 != 4"
message = "That length is not allowed."
"#;

/// An insertion that its device must not lose.
pub(super) struct Written {
    device: usize,
    user: User,
    name: DocumentName,
    letter: char,
    is_stored: bool,
}

/// Returns whether some changes insert a letter.
fn inserts(changes: &Value, letter: char) -> bool {
    let Value::List(changes) = changes else {
        return false;
    };
    changes.iter().any(|change| {
        let Value::Map(fields) = change else {
            return false;
        };
        let text = |key| fields.get(key).and_then(Value::as_str).unwrap_or_default();
        text("container") == "text" && text("value").contains(letter)
    })
}

impl Monitor {
    /// Excuses the insertions that a device has only in memory, because of a fault.
    pub(super) fn forget_unstored_letters(&mut self, device: usize) {
        self.written
            .retain(|it| it.is_stored || it.device != device);
    }

    /// Excuses the insertions in a copy that the app has removed.
    pub(super) fn forget_letters(&mut self, device: usize, name: &DocumentName) {
        let tabs: Vec<_> = self.tabs(device).collect();
        self.written
            .retain(|it| it.name != *name || !tabs.contains(&it.device));
    }
}

impl World {
    /// Records an insertion, unless its page has just ended or its copy was just destroyed.
    pub(super) fn note_letter(
        &mut self,
        device: usize,
        user: User,
        name: &DocumentName,
        change: &Change,
    ) {
        let (monitor, disk) = (&mut self.monitor, &self.devices[device].host.disk);
        let is_owed = user != User::Guest
            && self.devices[device].shell().is_some()
            && !(disk.has_new_removals() && monitor.tally.removals > 0);
        let letter = change.letter().filter(|_| is_owed);
        monitor.written.extend(letter.map(|letter| Written {
            device,
            user,
            name: name.clone(),
            letter,
            is_stored: false,
        }));
    }

    pub(super) fn on_replayed(
        &mut self,
        device: usize,
        user: User,
        name: &DocumentName,
        mut changes: Vec<Change>,
    ) {
        self.log(format_args!(
            "Device({device}) replays in {name}: {changes:?}"
        ));
        let monitor = &mut self.monitor;
        monitor.allow_unsent(device);
        for tab in monitor.tabs(device) {
            // These watch dots that may have moved.
            monitor.watches[tab].journaled.clear();
            monitor.watches[tab].unstored.clear();
        }
        changes.retain(|it| !monitor.ledger.has(name, it));
        monitor.tally.replays += changes.len();
        for change in changes {
            monitor.ledger.push(
                name,
                Entry {
                    user: Some(user),
                    change,
                },
            );
        }
    }

    /// Records the changes of the replacements that a device's disk has committed.
    pub(crate) fn note_replacements(&mut self, device: usize) {
        for (id, user, name, changes) in std::mem::take(&mut self.monitor.replacing) {
            let contents = self.devices[device].host.disk.contents();
            if contents.plans.contains(&id) {
                self.on_replayed(device, user, &name, changes);
                if contents.revocations.contains(&id) {
                    self.on_revoked(device, user, &name);
                }
            } else {
                self.monitor.replacing.push((id, user, name, changes));
            }
        }
    }

    pub(super) fn note_stored_letters(&mut self, index: usize) {
        let (disk, monitor) = (&self.devices[index].host.disk, &mut self.monitor);
        for it in monitor
            .written
            .iter_mut()
            .filter(|it| it.device == index && !it.is_stored)
        {
            it.is_stored =
                monitor
                    .ledger
                    .count(&it.name, &disk.version(it.user, &it.name), it.letter)
                    > 0;
        }
    }

    pub(super) fn check_rules(&mut self) {
        for name in self
            .monitor
            .notebooks
            .clone()
            .iter()
            .flat_map(|it| &it.notes)
        {
            if (self.servers.iter())
                .any(|it| it.read(name).is_some_and(|it| !it.map("data").is_empty()))
            {
                self.report(self.violation(Kind::RuleBroken, None, Some(name)));
            }
        }
    }

    /// Checks that neither a rule nor a revocation has lost or doubled an insertion.
    pub(super) fn check_refused_work(&mut self) {
        for Written {
            device,
            user,
            name,
            letter,
            ..
        } in std::mem::take(&mut self.monitor.written)
        {
            let is_revoked = self.monitor.revoked.contains(&(device, user, name.clone()));
            if !(is_revoked || self.monitor.setup.has_rules) {
                continue;
            }
            let disk = &self.devices[device].host.disk;
            let entries = disk.contents().refused(user, &name);
            let listed = entries
                .iter()
                .filter(|it| inserts(it.changes(), letter))
                .count();
            let mut kept = self.server_of(device).holds.of(&name);
            kept.merge(&disk.version(user, &name));
            if is_revoked {
                // The device no longer has the changes that a relay loses later.
                kept.merge(&self.published(&name));
            }
            let accepted = self.monitor.ledger.count(&name, &kept, letter);
            self.log(format_args!(
                "{letter:?} in {name} is listed {listed} and accepted {accepted} times"
            ));
            self.monitor.tally.refusals += listed;
            // Without access, a client cannot learn that the relay has a change. A retry leaves it out. A story without rules can
            // restore a version, which inserts its letters again.
            let is_doubled = accepted > 1 || listed + accepted > 1 && !is_revoked;
            // A letter that is removed again before its upload leaves no trace.
            if listed + accepted == 0 && !self.monitor.ledger.removes(&name, letter) {
                self.report_on(Kind::RefusedWorkLost(letter), device, &name);
            } else if listed > 1 || is_doubled && self.monitor.setup.has_rules {
                self.report_on(Kind::RefusedWorkDoubled(letter), device, &name);
            }
        }
    }
}
