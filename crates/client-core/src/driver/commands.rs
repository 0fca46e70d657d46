//! Executes the commands of the core.

use driftwood_crdt::{Delta, Dot, VersionVector};
use driftwood_sync::{DocumentName, ErrorCode, Event as NodeEvent, Level, LinkId, ProtocolError};

use super::io::{Content as _, Event, HostEvent, Record, Shell, Stage, Write};
use super::{Driver, Error};
use crate::command::{Command, Notice};
use crate::problem::Impact;

impl<S: Shell> Driver<S> {
    /// Completes a command, or starts a task for it.
    pub(super) fn execute(&self, shell: &S, command: Command) {
        if let Command::Export { document, link, .. } = &command {
            let document = self.relay_of(*link).and(self.document(document));
            if let Some(document) = document
                && let Some(held) = &mut document.state_mut().held_exports
            {
                return held.push(command);
            }
        }
        match command {
            Command::Send {
                link,
                channel,
                frame,
            } => shell.send(link, channel, frame),
            Command::Disconnect { link, code, reason } => {
                shell.disconnect(link, code, reason);
                self.disconnected(link);
            }
            Command::Merge {
                document,
                delta,
                link,
            } => {
                let Some(document) = self.document(&document) else {
                    return;
                };
                // The content of a revoked copy returns with the access.
                let is_outdated = || {
                    document
                        .outdating_plan(&delta)
                        .is_some_and(|it| !it.is_revocation)
                };
                if self.relay_of(link).is_none() && is_outdated() {
                    document.merge_stored_soon();
                    return (self.core_mut()).refuse(ErrorCode::RULE_REFUSED.into(), None);
                }
                match document.merge_remote(&delta) {
                    Ok(()) => document.report_hidden_edits(),
                    Err(refusal) => self.core_mut().refuse(refusal, None),
                }
            }
            Command::Store {
                document,
                delta,
                from,
                to,
                is_unsent,
            } => {
                let Some(document) = self.document(&document) else {
                    return;
                };
                document.emit(Event::Status);
                document.keep_commit(&delta, is_unsent);
                if self.options.settings.has_relay && Delta::is_erasing(&delta) {
                    document.erase_from_entries(&delta);
                }
                if document.is_persistent() {
                    let (delta, from, to) = (&delta, &from, &to);
                    document.store_record(Write::Delta { delta, from, to });
                }
                if is_unsent {
                    document.store_outbox_entry();
                }
                if document.is_persistent() && self.sends_first() {
                    // Other tabs hear of the change when it is stored.
                    self.mark_dirty(&document.name);
                } else if self.core().sends_unstored(&document.name) {
                    self.note_written(&document.name);
                }
                document.repair_soon();
            }
            Command::Export {
                document,
                link,
                since,
                anchors,
            } => self.export(&document, link, since, &anchors),
            Command::ReadOutbox => self.read_outbox(),
            Command::Load { document, goal } => self.load_in_background(document, goal),
            Command::Unload { document, goal } => self.unload(&document, goal),
            Command::ReadComparison => self.read_for_comparison(None),
            Command::ListCopies { state, is_first } => {
                self.read_for_comparison(Some((state, is_first)));
            }
            Command::StoreComparison(state) => {
                if shell.is_connected() {
                    self.store_acks();
                    let owner = self.setup().owner();
                    shell.store_record(owner, Record::Comparison(state));
                }
            }
            Command::ReadClock => self.core_mut().clock_read(shell.now(), shell.system_time()),
            Command::RenewToken => {
                let client = self.shell();
                self.spawn(async move { client.renew_token().await });
            }
            Command::Notify(notice) => {
                self.act_on(&notice);
                shell.on(HostEvent::Notice(notice));
            }
        }
    }

    fn export(&self, name: &DocumentName, link: LinkId, since: VersionVector, anchors: &[Dot]) {
        let Some(document) = self.document(name) else {
            return;
        };
        document.commit();
        let is_upload = self.relay_of(link).is_some();
        if is_upload && anchors.is_empty() && document.sends_singly() {
            return document.export_singly(link, since);
        }
        let (version, deltas) = if is_upload && document.is_encrypted() {
            document.export_with_anchors(&since)
        } else {
            document.export(&since, anchors)
        };
        self.core_mut().exported(name, link, version, deltas);
    }

    fn act_on(&self, notice: &Notice) {
        match notice {
            // The report of the write has already told the app.
            Notice::Saved {
                level: Level::Local,
                ..
            } => {}
            Notice::Saved { document, .. } | Notice::UploadAbandoned(document) => {
                if let Some(document) = self.document(document) {
                    document.on_acks_changed();
                }
            }
            Notice::AcksWithdrawn(document) => {
                if let Some(document) = self.document(document) {
                    document.on_acks_withdrawn();
                }
            }
            Notice::Synced { document, link } => {
                let Some(document) = self.document(document) else {
                    return;
                };
                if self.relay_of(*link).is_some() {
                    document.state_mut().has_synced = true;
                    document.on(Stage::Synced);
                    document.verify_leased_id();
                    document.store_origin();
                    document.mark_if_empty();
                }
                document.repair_soon();
                document.emit(Event::Status);
            }
            Notice::Forked { document, replica } => self.on_fork(document, *replica),
            Notice::Problem {
                document,
                link,
                error,
                impact,
            } => self.on_problem(document.as_ref(), *link, *error, *impact),
            Notice::UploadFailed(name, error) => {
                self.report(Error::UploadFailed(name.clone(), (*error).into()));
            }
            Notice::DownloadFailed(name, error) => self.download_failed(name, (*error).into()),
            Notice::Workspace => {
                self.review_rights();
                self.wake_workspaces();
            }
            Notice::Event(NodeEvent::Lent { document, last }) => self.on_lent(document, *last),
            Notice::Event(NodeEvent::RelayVersion { document, .. }) => self.repeat_report(document),
            Notice::Event(NodeEvent::Uploaded { ticket, documents }) => {
                self.batches.borrow_mut().on_answer(*ticket, documents);
            }
            Notice::Event(NodeEvent::ErasureCrossed { document, version }) => {
                if let Some(document) = self.document(document) {
                    document.on_erasure_crossed(version.clone());
                }
            }
            Notice::Event(
                event @ (NodeEvent::Refusal { document, .. }
                | NodeEvent::Withdrawn { document, .. }
                | NodeEvent::Downloaded { document, .. }),
            ) => {
                if let Some(document) = self.document(document) {
                    document.on_withdrawal_event(event);
                }
            }
            Notice::Event(NodeEvent::Liveness) => self.emit_all(&Event::Status),
            Notice::Event(NodeEvent::LoginAccepted { link }) if self.options.confirms_refusals => {
                let has_token_source = || self.shell().has_token_source();
                self.core_mut()
                    .connection
                    .on_login_accepted(*link, &has_token_source);
            }
            Notice::Event(
                NodeEvent::Access { document, .. }
                | NodeEvent::Progress { document, .. }
                | NodeEvent::Replication { document },
            ) => {
                if self.node().access(document).is_some() {
                    self.core_mut().revocations.spared.remove(document);
                }
                if let Some(document) = self.document(document) {
                    document.repair_soon();
                    document.emit(Event::Status);
                }
            }
            Notice::Status(_)
            | Notice::Presence { .. }
            | Notice::RelayLostData
            | Notice::Event(_) => {}
        }
    }

    /// Gives the core the changes whose attachment references an earlier session may have failed to record as late.
    fn repeat_report(&self, name: &DocumentName) {
        let since = self.core_mut().take_unreported(name);
        if let Some((document, since)) = self.document(name).zip(since) {
            document.commit();
            let (_, deltas) = document.export(&since, &[]);
            self.core_mut().report_references(name, &deltas);
        }
    }

    fn on_problem(
        &self,
        name: Option<&DocumentName>,
        link: Option<LinkId>,
        error: ProtocolError,
        impact: Impact,
    ) {
        let document = name.and_then(|name| self.document(name));
        if let Some(document) = &document {
            document.store_origin();
        }
        if error.is_held() {
            self.retry_unreadable();
        }
        let relay = link.and_then(|link| self.relay_of(link));
        // Tabs have no login. One refuses another if the browser has dropped the first message between them, or if one is
        // outdated, which that tab learns from its relay.
        let is_between_tabs = link.is_some() && relay.is_none();
        if is_between_tabs && error.code == ErrorCode::RULE_REFUSED {
            // One of the two tabs has missed that a commit was set aside.
            let client = self.shell();
            return self.spawn(async move { _ = client.apply_removals().await });
        }
        if let Some(document) = document.as_ref().filter(|_| !is_between_tabs) {
            if error.code == ErrorCode::Forbidden && document.on_forbidden(error) {
                return;
            }
            document.on_refusal(error, link.is_some(), impact);
        }
        match (impact, relay) {
            (Impact::None, _) => return,
            (Impact::Login, _) if is_between_tabs => return,
            (Impact::Login, Some(relay)) if !self.on_connection_refused(relay, error) => return,
            (Impact::ReplicaId, _) if self.options.shares_replica_id => self.replace_lease(None),
            _ => {}
        }
        if let Some(document) = document {
            if error.code == ErrorCode::Purged && !self.options.has_outbox() {
                // No relay holds the copy any more, and only its acknowledgements can show that.
                self.core_mut().forget_acks(&document.name);
                document.on_acks_withdrawn();
            } else if error.code == ErrorCode::Purged
                && !document.is_background()
                && document.has_unsent()
            {
                // A sibling tab may have stored an acknowledgement that this tab has missed.
                document.merge_stored_soon();
            } else if error.code == ErrorCode::Forbidden && document.has_unverifiable_acks() {
                // A sibling tab may have withdrawn them, and finished its comparison before this tab first connected.
                document.merge_stored_soon();
            }
            document.emit(Event::Error(error.into()));
            document.emit(Event::Status);
            self.wake_workspaces();
        } else if name.is_none() {
            self.emit_all(&Event::Error(error.into()));
        }
    }

    /// Reports a failure of background work to all documents and workspaces.
    pub(super) fn report(&self, error: Error<S::Error>) {
        self.emit_all(&Event::Error(error.into()));
    }
}
