//! Executes the core's commands that need the engine, and turns its notices into events.

use std::sync::Arc;

use driftwood_client_core::{Command, Impact, Notice};
use driftwood_sync::{DocumentName, ErrorCode, Level, ProtocolError};

use super::cache::Report;
use super::{comparison, Engine};
use crate::error::Error;
use crate::event::Event;

impl Engine {
    pub(super) fn on_report(&mut self, report: Report) {
        match report {
            Report::Failed(name, error) => self.fail(name, error),
            Report::Expired(name) => self.events.send(&Event::Expired(name)),
            Report::Recovered(name) => {
                if let Err(error) = self.settle_recoveries(&name) {
                    self.fail(name, error);
                }
            }
            Report::Link(url, state) => self.uplink.on_link(self.client.host_mut(), url, state),
            // The core asks for the stored list of documents with unsent changes. A repo keeps no such list, because it syncs all
            // its stored documents.
            Report::Command(Command::ReadOutbox) => {
                self.client.update(|core| core.outbox_read(Vec::new()));
                self.attachments.retry_all();
            }
            Report::Command(Command::Load { document, .. }) => {
                if self.workspaces.contains(&document) {
                    self.track(&document, Level::Relay);
                }
                if let Err(error) = self.open(&document) {
                    self.fail(document, error);
                }
            }
            Report::Command(Command::Unload { document, .. }) => {
                self.documents.unloading.push(document);
            }
            Report::Command(Command::ReadComparison) => comparison::read_state(&mut self.client),
            Report::Command(Command::ListCopies { state, .. }) => {
                comparison::list_copies(&mut self.client, &state);
            }
            Report::Command(Command::StoreComparison(state)) => {
                self.client.host_mut().comparison = Some(state);
            }
            Report::Command(Command::Notify(notice)) => self.on_notice(notice),
            // `driver::Client` executes the other commands, and its connection task renews tokens.
            Report::Command(_) => {}
        }
    }

    fn on_notice(&mut self, notice: Notice) {
        match notice {
            Notice::Status(document) | Notice::UploadAbandoned(document) => {
                self.documents.touch(&document);
            }
            Notice::Saved {
                document,
                level: Level::Local,
                ..
            } => self.on_stored(document),
            Notice::Saved { .. }
            | Notice::Synced { .. }
            | Notice::Event(driftwood_sync::Event::LoginAccepted { .. }) => {
                self.uplink.on_accepted();
            }
            Notice::Workspace => {
                let is_listed = |prefix: &Arc<str>| {
                    self.node()
                        .workspace_status(prefix)
                        .is_some_and(|it| it.listed)
                };
                if self.workspaces.open.keys().any(is_listed) {
                    self.uplink.on_accepted();
                }
            }
            Notice::Presence {
                document,
                peer,
                state,
            } => {
                let peers = &mut self.tracked(&document).peers;
                match &state {
                    Some(state) => peers.insert(peer, Arc::clone(state)),
                    None => peers.remove(&peer),
                };
                self.events.send(&Event::Presence {
                    document,
                    peer,
                    state,
                });
            }
            Notice::Forked { document, replica } => {
                if replica == self.identity.current() {
                    self.change_replica_id(Some(document));
                }
            }
            Notice::Problem {
                document,
                error,
                impact,
                ..
            } => self.on_problem(document, error, impact),
            Notice::Event(driftwood_sync::Event::NearLimit {
                document,
                code,
                used,
                limit,
            }) => {
                if self.tracked(&document).warned.insert(code) {
                    self.events.send(&Event::NearLimit {
                        document,
                        code,
                        used,
                        limit,
                    });
                }
            }
            Notice::Event(driftwood_sync::Event::Liveness) => self.documents.touch_all(),
            Notice::Event(driftwood_sync::Event::LateReferences { document, hashes }) => {
                self.attachments.queue_again(&document, &hashes);
            }
            Notice::RelayLostData => self.attachments.relay_lost_data(self.client.core()),
            Notice::AcksWithdrawn(document) => {
                comparison::store_withdrawal(&mut self.client, &document);
            }
            // A failed transfer needs no event, because its cause was reported as a `Notice::Problem`.
            Notice::UploadFailed(..) | Notice::DownloadFailed(..) | Notice::Event(_) => {}
        }
    }

    fn on_problem(&mut self, document: Option<DocumentName>, error: ProtocolError, impact: Impact) {
        match (impact, document) {
            (Impact::Login, _) => self.uplink.on_refused(&mut self.client, error),
            (Impact::ReplicaId, _) => self.change_replica_id(None),
            (Impact::Document, Some(name)) => {
                if error.code == ErrorCode::Purged {
                    self.client.update(|core| core.forget_acks(&name));
                }
                self.report_fault(name, Error::Protocol(error));
            }
            (Impact::Warning, document) if error.code != ErrorCode::RateLimited => {
                self.events.send(&Event::Error {
                    document,
                    error: Error::Protocol(error),
                });
            }
            _ => {}
        }
    }
}
