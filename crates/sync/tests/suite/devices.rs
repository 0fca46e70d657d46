//! Workspace support (syncing all documents under a name prefix) for simulated hosts. It runs a client's download jobs,
//! persists its document list, and serves a relay's document reads.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use driftwood_crdt::{Delta, VersionVector};
use driftwood_sync::{
    ChangeKind, DocumentName, DocumentState, DocumentUpdate, Event, FetchedDocument, Input, Keep,
    LinkKind, Listing, Right, Role, Shares, WorkspaceEntry, WorkspaceStatus,
};

use crate::world::{World, name};

pub(crate) const PREFIX: &str = "notes/";

#[derive(Default)]
pub(crate) struct Device {
    keep: Option<Keep>,
    persisted: BTreeMap<DocumentName, Vec<u8>>,
    pub(crate) cursor: Vec<u8>,
    /// Whether it merges fetched and pushed changes into closed copies.
    takes_updates: bool,
    /// Documents that stay open only until they are synced and uploaded. The value is true if the workspace requested
    /// the sync and must be notified when it ends.
    background: BTreeMap<DocumentName, bool>,
    pub(crate) changes: Vec<(String, ChangeKind)>,
    pub(crate) refreshes: usize,
    pub(crate) disk_is_full: bool,
    /// On a relay, the access right that its simulated authorization endpoint returns.
    pub(crate) endpoint: Option<Right>,
    /// The documents that this endpoint shares one by one. With them, it also answers questions about documents.
    pub(crate) shares: Option<Shares>,
    /// On a relay, the digest and the change number of each document.
    catalog: BTreeMap<DocumentName, (u64, u64)>,
}

impl World {
    pub(crate) fn device(&mut self, relays: &[usize], token: &str, keep: Keep) -> usize {
        let host = self.add(Role::Client, |it| it.token = Some(token.into()));
        for &relay in relays {
            self.route(host, relay, (LinkKind::Up, LinkKind::Down));
        }
        self.hosts[host].device.keep = Some(keep);
        self.open_workspace(host);
        host
    }

    fn open_workspace(&mut self, host: usize) {
        let device = &self.hosts[host].device;
        let Some(keep) = device.keep else { return };
        let entries = device
            .persisted
            .iter()
            .map(|(name, bytes)| WorkspaceEntry::decode(name.clone(), bytes).unwrap())
            .collect();
        let stored = Listing {
            entries,
            cursor: device.cursor.clone(),
            selection: None,
        };
        let takes_updates = device.takes_updates;
        self.call(host, |node, now| {
            node.open_workspace(now, PREFIX, keep.into(), stored)
                .collect()
        });
        if takes_updates {
            self.take_updates(host);
        }
    }

    /// Numbers a relay's changes since the last call, as its catalog does in the background.
    pub(crate) fn update_catalog(&mut self, relay: usize, key: [u64; 2]) {
        let host = &mut self.hosts[relay];
        let catalog = &mut host.device.catalog;
        let head = catalog.values().map(|it| it.1).max().unwrap_or(0) + 1;
        for name in host.node.documents() {
            let digest = host.node.version(name).unwrap().digest();
            if catalog.get(name).is_none_or(|it| it.0 != digest) {
                catalog.insert(name.clone(), (digest, head));
            }
        }
        host.node.set_change_head(key, head);
    }

    pub(crate) fn take_updates(&mut self, host: usize) {
        self.hosts[host].device.takes_updates = true;
        self.call(host, |node, now| {
            node.fetch_workspace_updates(now, PREFIX, true).collect()
        });
    }

    fn store_update(
        &mut self,
        host: usize,
        DocumentUpdate {
            name,
            digest,
            deltas,
        }: DocumentUpdate,
    ) {
        let shell = &mut self.hosts[host];
        let mut version = shell.durable(&name);
        if shell.docs.contains_key(&name) || version.is_empty() {
            return self.refresh(host, name);
        }
        let (_, mut log) = shell.durable_log(name.clone());
        for delta in deltas {
            let (from, to) = Delta::span(&delta).unwrap();
            if version.includes(&from) && !version.includes(&to) {
                version.merge(&to);
                log.push(delta);
            }
        }
        if version.digest() != digest {
            return self.refresh(host, name);
        }
        shell.put(name.clone(), log);
        self.call(host, |node, now| {
            node.workspace_stored(now, &name, &version).collect()
        });
        self.job_done(host, &name, true);
    }

    pub(crate) fn restart(&mut self, host: usize) {
        self.crash(host);
        self.hosts[host].events.clear();
        self.hosts[host]
            .device
            .background
            .values_mut()
            .for_each(|is_job| *is_job = false);
        self.open_workspace(host);
    }

    pub(crate) fn status(&self, host: usize) -> WorkspaceStatus {
        self.hosts[host].node.workspace_status(PREFIX).unwrap()
    }

    pub(crate) fn names(&self, host: usize) -> Vec<&str> {
        let entries = self.hosts[host].node.workspace_entries(PREFIX);
        entries
            .filter(|it| it.state() == DocumentState::Live)
            .map(|it| it.name().as_str())
            .collect()
    }

    pub(crate) fn open_briefly(&mut self, host: usize, document: &str) {
        self.hosts[host]
            .device
            .background
            .entry(name(document))
            .or_default();
        if !self.hosts[host].docs.contains_key(document) {
            self.open(host, document);
        }
    }

    pub(crate) fn write(&mut self, host: usize, document: &str, text: &str) {
        self.open_briefly(host, document);
        self.type_text(host, document, text);
    }

    /// Deletes or restores a document on `host`. `marker` is `deletion::delete` or `deletion::restore`.
    pub(crate) fn mark(
        &mut self,
        host: usize,
        document: &str,
        marker: fn(&VersionVector) -> Option<Delta>,
    ) {
        self.open_briefly(host, document);
        let doc = self.hosts[host].docs.get_mut(document).unwrap();
        if let Some(delta) = marker(doc.version()) {
            doc.merge(&delta).unwrap();
            self.input(
                host,
                Input::Local {
                    document: name(document),
                    delta: delta.encode().into(),
                },
            );
        }
    }

    fn job_done(&mut self, host: usize, document: &DocumentName, ok: bool) {
        self.call(host, |node, now| {
            node.workspace_job_done(now, document, ok).collect()
        });
    }

    fn refresh(&mut self, host: usize, document: DocumentName) {
        self.open_briefly(host, document.as_str());
        self.hosts[host].device.refreshes += 1;
        self.hosts[host].device.background.insert(document, true);
    }

    fn store_fetched(
        &mut self,
        host: usize,
        FetchedDocument {
            name,
            version,
            deltas,
        }: FetchedDocument,
    ) {
        let shell = &mut self.hosts[host];
        if shell.device.disk_is_full {
            return self.job_done(host, &name, false);
        }
        if shell.device.takes_updates && !shell.durable(&name).is_empty() {
            let digest = version.digest();
            return self.store_update(
                host,
                DocumentUpdate {
                    name,
                    digest,
                    deltas,
                },
            );
        }
        if shell.docs.contains_key(&name) || !shell.durable(&name).is_empty() {
            return self.refresh(host, name);
        }
        shell.put(name.clone(), deltas);
        self.call(host, |node, now| {
            node.workspace_stored(now, &name, &version).collect()
        });
        self.job_done(host, &name, true);
    }

    /// Handles a host's events, and closes the background documents that have finished syncing. Returns whether there
    /// was any work.
    pub(crate) fn serve(&mut self, host: usize) -> bool {
        let events = std::mem::take(&mut self.hosts[host].events);
        let had_events = !events.is_empty();
        let right = self.hosts[host].device.endpoint;
        let shares = self.hosts[host].device.shares.clone();
        for event in events {
            match event {
                Event::Read { link, documents } => {
                    let logs = documents
                        .into_iter()
                        .map(|name| self.hosts[host].durable_log(name))
                        .collect();
                    self.call(host, |node, now| {
                        node.documents_read(now, link, logs).collect()
                    });
                }
                Event::FindChanged {
                    link,
                    ticket,
                    after,
                    mut documents,
                } => {
                    let catalog = &self.hosts[host].device.catalog;
                    documents.retain(|(name, digest)| {
                        catalog
                            .get(name)
                            .is_none_or(|it| it.0 != *digest || it.1 > after)
                    });
                    let names = documents.into_iter().map(|it| it.0).collect();
                    self.call(host, |node, now| {
                        node.changed_found(now, link, ticket, names).collect()
                    });
                }
                Event::WorkspaceAccessRequest { link, prefix } => self.call(host, |node, now| {
                    node.set_workspace_shares(now, link, &prefix, right, shares.clone())
                        .collect()
                }),
                Event::AccessRequest { link, document } if shares.is_some() => {
                    let right = shares.as_ref().and_then(|it| it.right(&document));
                    self.call(host, |node, now| {
                        node.set_access(now, link, &document, right).collect()
                    });
                }
                Event::Fetched { documents } => {
                    for document in documents {
                        self.store_fetched(host, document);
                    }
                }
                Event::Pushed { documents } => {
                    for document in documents {
                        self.store_update(host, document);
                    }
                }
                Event::Refresh { document } => self.refresh(host, document),
                _ => {}
            }
        }
        let shell = &self.hosts[host];
        // The simulated client does not track unsent changes of closed documents. If closing a document interrupts its
        // upload, the workspace sync must finish that upload.
        let is_over = |name: &&DocumentName| {
            shell.jobs.is_empty() && (shell.node.is_synced(name) || shell.node.is_refused(name))
        };
        let finished: BTreeSet<DocumentName> = shell
            .device
            .background
            .keys()
            .filter(is_over)
            .cloned()
            .collect();
        for document in &finished {
            let ok = self.hosts[host].node.is_synced(document);
            let effects = self.hosts[host].shut(self.now, document);
            self.apply(host, effects);
            if self.hosts[host].device.background.remove(document) == Some(true) {
                self.job_done(host, document, ok);
            }
        }
        let shell = &mut self.hosts[host];
        shell.device.cursor = shell.node.workspace_cursor(PREFIX).to_vec();
        for change in shell.node.take_workspace_changes(PREFIX) {
            let name = change.entry.name();
            shell
                .device
                .changes
                .extend(change.kind.map(|kind| (name.to_string(), kind)));
            shell
                .device
                .persisted
                .insert(name.clone(), change.entry.encode());
        }
        had_events || !finished.is_empty()
    }

    /// Runs the simulation for `seconds`, and handles every host's workspace events twice a second.
    pub(crate) fn serve_for(&mut self, seconds: u64) {
        for _ in 0..seconds * 2 {
            self.run(Duration::from_millis(500));
            while (0..self.hosts.len())
                .filter(|&host| self.serve(host))
                .count()
                > 0
            {
                self.settle();
            }
        }
    }

    pub(crate) fn sync_all(&mut self) {
        self.connect_all();
        self.serve_for(2);
    }

    pub(crate) fn cut_all(&mut self) {
        for link in self.links() {
            self.cut(link);
        }
    }
}
