//! Decides from the unreadable documents and the listings which uploads a vault must hold back.

use std::mem::take;

use crate::base::encryption::is_reserved;
use crate::base::ids::{DocumentKey, DocumentName};
use crate::replication::{catch_up, sealing, uplink};
use crate::state::context::Context;
use crate::state::key_history::Vault;
use crate::state::keyring::HELD;
use crate::state::locks::{Doubt, Hold, Lock};
use crate::workspace::Workspaces;
use crate::workspace::entry::{DocumentState, Keep, WorkspaceEntry};

impl Workspaces {
    /// Ends the locks that new keys may lift.
    pub(crate) fn check_keys_again(&mut self, cx: &mut Context) {
        self.release(cx, &|cx, name, lock| {
            (lock.key.as_ref()).is_none_or(|key| cx.keyring.has_key(name, key))
        });
        for workspace in &mut self.open {
            workspace.try_keys(cx);
        }
    }

    fn release(&mut self, cx: &mut Context, ends: &dyn Fn(&Context, &DocumentName, &Lock) -> bool) {
        let locks = cx.keyring.locks.iter().filter(|it| ends(cx, it.0, it.1));
        for name in &locks.map(|it| it.0.clone()).collect::<Vec<_>>() {
            cx.keyring.unlock(name);
            self.containing(cx, name).for_each(|it| it.schedule(name));
            if let Some(key) = cx.documents.key(name) {
                sealing::reopen(cx, key);
            }
        }
        cx.keyring.needs_review = true;
    }

    /// Removes outdated locks, and recomputes which uploads each vault holds back.
    pub(super) fn review_locks(&mut self, cx: &mut Context) {
        let has_news = !cx.keyring.locks.is_empty() && self.open.iter().any(|it| it.changed);
        if !take(&mut cx.keyring.needs_review) && !has_news {
            return;
        }
        let mut locks = take(&mut cx.keyring.locks);
        locks.retain(|name, lock| {
            let mut stale = self.open.iter().filter(|it| it.is_stale(name));
            let entry = stale.next().and_then(|it| it.index.get(name));
            let digest =
                (lock.version.as_ref()).and_then(|it| lock.key.as_ref().map(|_| it.digest()));
            lock.is_unchanged =
                digest.is_some() && digest == entry.and_then(WorkspaceEntry::listed_digest);
            entry.is_some()
                || self.upholds(cx, name, lock)
                || cx.documents.by_name(name).is_some_and(|it| it.open)
                    && !uplink::is_purged(cx, name)
        });
        cx.keyring.locks = locks;
        let mut has_eased = false;
        for index in 0..cx.keyring.vaults.len() {
            let hold = self.hold_of(cx, &cx.keyring.vaults[index]);
            has_eased |= hold < std::mem::replace(&mut cx.keyring.vaults[index].hold, hold);
        }
        if has_eased {
            self.release(cx, &|_, _, lock| lock.refusal == HELD);
        }
        for workspace in &mut self.open {
            workspace.changed |= is_reserved(&workspace.prefix);
        }
    }

    /// Whether a lock is evidence for a running hold. Closing its document or workspace must not end that, unlike a listing without it.
    fn upholds(&self, cx: &Context, name: &DocumentName, lock: &Lock) -> bool {
        let key = lock.key.as_ref().filter(|it| it.doubt.is_some());
        let holds =
            |it: &Vault| it.hold != Hold::Nothing && key.is_some_and(|key| key.scope == it.scope);
        let mut listings = (self.open.iter()).filter(|it| it.is_listed() && it.contains(cx, name));
        cx.keyring.vaults.iter().any(holds)
            && !uplink::is_purged(cx, name)
            && listings.all(|it| it.index.get(name).is_some_and(|it| it.is_stale(Keep::All)))
    }

    /// A stray document alone must not stop a team, so it counts only on a device that can read no other.
    fn hold_of(&self, cx: &Context, vault: &Vault) -> Hold {
        let keys = cx.keyring.locks.values().filter_map(|it| it.key.as_ref());
        let doubt = keys
            .filter(|it| it.scope == vault.scope)
            .filter_map(|it| it.doubt)
            .max();
        let is_readable = |it: &WorkspaceEntry| {
            vault.covers(it.name().as_str())
                && it.state() == DocumentState::Live
                && it.is_listed()
                && !it.is_stale(Keep::All)
        };
        match doubt {
            Some(Doubt::Rotation) => Hold::Everything,
            None => Hold::Nothing,
            _ if vault.read_on.is_some() => Hold::Nothing,
            Some(Doubt::Stray)
                if self
                    .open
                    .iter()
                    .any(|it| it.index.entries().any(is_readable)) =>
            {
                Hold::Nothing
            }
            _ => Hold::NewDocuments,
        }
    }

    /// Whether a document could not upload now, because no listing has it and a workspace is trying the keys.
    pub(crate) fn awaits_trial(&self, cx: &Context, name: &DocumentName) -> bool {
        let mut entries = self.open.iter().filter_map(|it| it.index.get(name));
        cx.keyring.is_untried(name) && !entries.any(WorkspaceEntry::is_listed)
    }

    /// Lets the new documents of the workspaces upload that have finished trying their keys.
    pub(super) fn review_trials(&mut self, cx: &mut Context) {
        let mut untried = self.loading.clone();
        for workspace in &mut self.open {
            untried.extend(
                workspace
                    .is_trying_keys(cx)
                    .then(|| workspace.prefix.clone()),
            );
        }
        let has_ended = cx.keyring.untried.iter().any(|it| !untried.contains(it));
        cx.keyring.untried = untried;
        if has_ended {
            for key in cx.documents.open().collect::<Vec<DocumentKey>>() {
                for link in cx.client_links() {
                    catch_up::schedule(cx, link, key);
                }
            }
        }
    }
}
