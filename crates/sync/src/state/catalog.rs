//! A relay's cached listing of the documents in the shared store, for the names and prefixes that workspaces
//! subscribe to.

use std::collections::VecDeque;
use std::ops::Bound;
use std::time::Duration;

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};

use crate::base::ids::DocumentName;
use crate::base::rights::Scope;
use crate::base::time::Time;
use crate::protocol::workspace::Summary;

/// How often a watched name or prefix (a `Scope`) is listed again, in case the announcement of a change was lost.
const RELIST_INTERVAL: Duration = Duration::from_secs(60);

/// The maximum numbers of prefixes and of individual document names in one listing request to the store.
const PREFIXES_MAX: usize = 16;
const NAMES_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(crate) struct Catalog {
    entries: BTreeMap<DocumentName, Summary>,
    prefixes: BTreeMap<Box<str>, Watch>,
    names: BTreeMap<Box<str>, Watch>,
    /// The names and prefixes that the store must list next. New ones are first, because clients wait for them.
    due: VecDeque<Scope>,
    /// The watched documents that are known to have changed.
    changed: BTreeSet<DocumentName>,
    /// The scopes of the running listing request. Only one request runs at a time, so that an older answer cannot
    /// replace a newer one.
    running: Option<Vec<Scope>>,
}

#[derive(Debug, Default)]
struct Watch {
    is_loaded: bool,
    /// When to list the scope again; `None` while it is queued or being listed.
    relist_at: Option<Time>,
}

impl Catalog {
    pub(crate) fn get(&self, name: &DocumentName) -> Summary {
        self.entries.get(name).copied().unwrap_or(Summary::Missing)
    }

    pub(crate) fn names_in<'a>(
        &'a self,
        scope: &'a Scope,
    ) -> impl Iterator<Item = &'a DocumentName> {
        let (Scope::Name(start) | Scope::Prefix(start)) = scope;
        let range = (Bound::Included(&**start), Bound::Unbounded);
        let names = self.entries.range::<str, _>(range).map(|(name, _)| name);
        names.take_while(|name| scope.includes(name))
    }

    /// Starts watching a document name or prefix, and returns whether the store has listed it already.
    pub(crate) fn watch(&mut self, scope: &Scope) -> bool {
        let (watches, key) = self.watches(scope);
        if let Some(watch) = watches.get(key) {
            return watch.is_loaded;
        }
        watches.insert(key.into(), Watch::default());
        self.due.push_front(scope.clone());
        false
    }

    fn watches<'s>(&mut self, scope: &'s Scope) -> (&mut BTreeMap<Box<str>, Watch>, &'s str) {
        match scope {
            Scope::Name(name) => (&mut self.names, name),
            Scope::Prefix(prefix) => (&mut self.prefixes, prefix),
        }
    }

    fn is_watched(&self, name: &DocumentName) -> bool {
        let text = name.as_str();
        let mut prefixes = (0..=text.len()).filter_map(|end| text.get(..end));
        self.names.contains_key(text)
            || !self.prefixes.is_empty() && prefixes.any(|it| self.prefixes.contains_key(it))
    }

    pub(crate) fn document_changed(&mut self, name: &DocumentName) {
        if self.is_watched(name) {
            self.changed.insert(name.clone());
        }
    }

    /// Drops the scopes that are no longer in use, with their entries. O(scopes + dropped entries).
    pub(crate) fn retain(&mut self, used: &BTreeSet<&Scope>) {
        let prefixes = self.prefixes.keys().cloned().map(Scope::Prefix);
        let all = prefixes.chain(self.names.keys().cloned().map(Scope::Name));
        let unused: Vec<Scope> = all.filter(|scope| !used.contains(&scope)).collect();
        for scope in unused {
            let (watches, key) = self.watches(&scope);
            watches.remove(key);
            let names = self.names_in(&scope).filter(|name| !self.is_watched(name));
            for name in names.cloned().collect::<Vec<_>>() {
                self.entries.remove(&name);
            }
        }
        self.due.retain(|scope| used.contains(&scope));
    }

    /// Queues the scopes whose listing is too old to be listed again, or every scope if `all` is set.
    pub(crate) fn relist(&mut self, now: Time, all: bool) {
        // With `all`, also queue the scopes of the running request, which may have read the store before the
        // latest changes.
        let running = self.running.iter().flatten().filter(|_| all);
        self.due.extend(running.cloned());
        let is_due = |watch: &mut Watch| watch.relist_at.take_if(|at| all || now >= *at).is_some();
        for (prefix, watch) in &mut self.prefixes {
            self.due
                .extend(is_due(watch).then(|| Scope::Prefix(prefix.clone())));
        }
        for (name, watch) in &mut self.names {
            self.due
                .extend(is_due(watch).then(|| Scope::Name(name.clone())));
        }
    }

    /// The scopes of the next request, unless one is running or nothing is due.
    pub(crate) fn take_request(&mut self) -> Option<Vec<Scope>> {
        if self.running.is_some() || self.due.is_empty() && self.changed.is_empty() {
            return None;
        }
        let changed = std::iter::from_fn(|| self.changed.pop_first()).take(NAMES_MAX);
        let mut scopes: Vec<Scope> = changed.map(|it| Scope::Name(it.as_str().into())).collect();
        let mut prefixes = 0;
        while prefixes < PREFIXES_MAX && scopes.len() < 2 * NAMES_MAX {
            let Some(scope) = self.due.pop_front() else {
                break;
            };
            prefixes += usize::from(matches!(scope, Scope::Prefix(_)));
            scopes.push(scope);
        }
        self.running = Some(scopes.clone());
        Some(scopes)
    }

    pub(crate) fn request_failed(&mut self) {
        self.due.extend(self.running.take().into_iter().flatten());
    }

    /// Applies the answer to the running request, and returns the names whose entries changed, each with its previous digest.
    pub(crate) fn update(
        &mut self,
        now: Time,
        listed: Vec<(DocumentName, Summary)>,
    ) -> Vec<(DocumentName, Option<u64>)> {
        let listed: BTreeMap<DocumentName, Summary> = listed.into_iter().collect();
        let mut changed = Vec::new();
        for scope in self.running.take().into_iter().flatten() {
            let gone = self.names_in(&scope).filter(|it| !listed.contains_key(*it));
            for name in gone.cloned().collect::<Vec<_>>() {
                // The store lists a purged document only when it is asked for that name.
                if self.entries.remove(&name) != Some(Summary::Purged) {
                    changed.push((name, None));
                }
            }
            let (watches, key) = self.watches(&scope);
            if let Some(watch) = watches.get_mut(key) {
                watch.is_loaded = true;
                watch.relist_at = Some(now + RELIST_INTERVAL);
            }
        }
        for (name, summary) in listed {
            if !self.is_watched(&name) {
                continue;
            }
            match self.entries.insert(name.clone(), summary) {
                before if before == Some(summary) => {}
                Some(Summary::Stored { digest, .. }) => changed.push((name, Some(digest))),
                _ => changed.push((name, None)),
            }
        }
        changed
    }
}
