//! Turns the reports of the driver and the cache into events.

use std::sync::Arc;

use driftwood_client_core::{Impact, Notice};
use driftwood_sync::{DocumentName, ErrorCode, Level, ProtocolError};

use super::Engine;
use super::cache::Report;
use crate::error::Error;
use crate::event::Event;

impl Engine {
    pub(super) fn on_report(&mut self, report: Report) {
        match report {
            Report::Notice(notice) => self.on_notice(notice),
            Report::UploadRound => self.attachments.retry_all(),
            Report::ReplicaChanged(forked) => {
                if let Some(replica) = self.shell.leased_id() {
                    self.events.send(&Event::ReplicaChanged { replica, forked });
                }
            }
            Report::External(name, change) => self.on_external_change(name, &change),
            Report::Replaced(name) => self.refresh_document(name),
            Report::Refused(work) => self.events.send(&Event::Refused(work)),
            Report::Error(error) => self.events.send(&Event::Error {
                document: None,
                error,
            }),
            Report::Failed(name, error) => self.fail(name, error),
            Report::RemovedWhileLoaded(name) => {
                if self.shell.core().is_held(&name) && self.has_lost_copy(&name) {
                    self.fail(name.clone(), Error::NotFound(name));
                }
            }
            Report::Expired(name) => self.events.send(&Event::Expired(name)),
            Report::EditHidden(document, edit) => {
                self.events.send(&Event::EditHidden { document, edit });
            }
            Report::Recovered(name) => {
                if let Some(document) = self.shell.document(&name) {
                    document.on_recovery();
                }
            }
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
                let is_first = self.tracked(&document).warned.insert(code);
                if is_first {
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
            Notice::RelayLostData => self.refill_attachments(),
            // The driver has acted on the others. The cause of a failed transfer was reported as a `Notice::Problem`.
            _ => {}
        }
    }

    fn on_problem(&mut self, document: Option<DocumentName>, error: ProtocolError, impact: Impact) {
        match (impact, document) {
            (Impact::Document, Some(name)) => self.report_fault(name, Error::Protocol(error)),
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
