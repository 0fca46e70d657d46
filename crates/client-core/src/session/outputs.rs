//! Turns the protocol node's outputs into commands, and records what they show about each document.

use std::sync::Arc;

use driftwood_crdt::VersionVector;
use driftwood_sync::{
    DocumentName, Event, Input, Level, LinkId, LinkKind, Output, Right, deletion,
};

use super::Session;
use crate::command::{Command, Notice};
use crate::problem::{Impact, MergeRefusal, is_over_capacity};
use crate::progress::{Access, Fault};

/// A delta that the node wants stored.
#[derive(Debug)]
pub(super) struct Arrival {
    document: DocumentName,
    delta: Arc<[u8]>,
    from: VersionVector,
    to: VersionVector,
    /// `None` for a local commit.
    origin: Option<LinkId>,
}

impl Session {
    pub(super) fn on_output(&mut self, output: Output) -> Option<Command> {
        match output {
            Output::Send {
                link,
                channel,
                frame,
            } => Some(Command::Send {
                link,
                channel,
                frame,
            }),
            Output::Disconnect { link, code, reason } => {
                self.remove_link(link);
                Some(Command::Disconnect { link, code, reason })
            }
            Output::Store {
                document,
                delta,
                from,
                to,
                origin,
            } => self.on_arrival(Arrival {
                document,
                delta,
                from,
                to,
                origin,
            }),
            Output::Load {
                link,
                document,
                since,
                anchors,
            } => {
                self.on_export(&document, link, &since);
                Some(Command::Export {
                    document,
                    link,
                    since,
                    anchors,
                })
            }
            output => self.notice_of(output).map(Command::Notify),
        }
    }

    fn notice_of(&mut self, output: Output) -> Option<Notice> {
        Some(match output {
            Output::Saved {
                document,
                level,
                version,
            } => {
                if let Some(progress) = self.update(&document) {
                    let was_unsent = !progress.acks.relay.includes(&progress.queued);
                    progress.acks.add(level, &version);
                    if was_unsent && progress.acks.relay.includes(&progress.queued) {
                        progress.abandoned = None;
                        let is_deleted = deletion::is_deleted(&progress.queued);
                        self.has_made_room |= is_deleted;
                    }
                }
                if level == Level::Relay && !version.is_empty() {
                    self.resume_abandoned(&document);
                }
                self.clear_fault_if_recovered(&document);
                Notice::Saved {
                    document,
                    level,
                    version,
                }
            }
            Output::Synced { document, link } => {
                let is_relay = self.link_kind(link) == Some(LinkKind::Up);
                if let Some(progress) = self.update(&document) {
                    progress.is_loaded |= is_relay;
                }
                self.clear_fault_if_recovered(&document);
                Notice::Synced { document, link }
            }
            Output::Presence {
                document,
                peer,
                state,
            } => Notice::Presence {
                document,
                peer,
                state,
            },
            Output::Forked { document, replica } => Notice::Forked { document, replica },
            Output::Problem {
                document,
                link,
                error,
            } => {
                let impact = match Impact::of(error, document.is_some()) {
                    Impact::Document
                        if link.and_then(|it| self.link_kind(it)) == Some(LinkKind::Tab) =>
                    {
                        Impact::Warning
                    }
                    impact => impact,
                };
                if impact == Impact::Login {
                    self.node.confirm_next_login();
                }
                Notice::Problem {
                    document,
                    link,
                    error,
                    impact,
                }
            }
            // The remaining outputs authenticate and purge, which only relays do.
            _ => return None,
        })
    }

    pub(super) fn on_event(&mut self, event: Event) -> Command {
        if let Event::Access {
            document, right, ..
        } = &event
            && let Some(progress) = self.update(document)
        {
            progress.access = match right {
                None => Access::None,
                Some(Right::Read) => Access::Read,
                Some(_) => Access::Write,
            };
            if right.is_some() {
                self.revoked.remove(document);
            }
        }
        Command::Notify(Notice::Event(event))
    }

    fn on_arrival(&mut self, arrival: Arrival) -> Option<Command> {
        self.progress(&arrival.document)?;
        let Some(link) = arrival.origin else {
            return self.store(arrival);
        };
        // A delta is merged before it is stored, so that the log can always be loaded.
        let (document, delta) = (arrival.document.clone(), Arc::clone(&arrival.delta));
        self.merging = Some(arrival);
        Some(Command::Merge {
            document,
            delta,
            link,
        })
    }

    /// Rejects the delta of the last [`Command::Merge`]. `version` defaults to the changes that were accepted before.
    pub(crate) fn refuse(&mut self, refusal: MergeRefusal, version: Option<VersionVector>) {
        let Some(Arrival {
            document, origin, ..
        }) = self.merging.take()
        else {
            return;
        };
        let accepted = || Some(self.progress(&document)?.queued.clone());
        let version = version.or_else(accepted).unwrap_or_default();
        self.input(Input::Refused {
            document,
            link: origin,
            code: refusal.code,
            version,
            anchors: refusal.anchors,
        });
    }

    pub(super) fn store(&mut self, arrival: Arrival) -> Option<Command> {
        let Arrival {
            document,
            delta,
            from,
            to,
            origin,
        } = arrival;
        let is_from_tab = origin.and_then(|link| self.link_kind(link)) == Some(LinkKind::Tab);
        let is_local = origin.is_none() || is_from_tab && !self.is_passed_on(&document, &to);
        let progress = self.update(&document)?;
        progress.queued.merge(&to);
        // An abandoned upload has left the outbox. The relay may have content now, so the deletion is needed again.
        let was_abandoned = progress.abandoned.is_some();
        progress.reconsider_upload();
        if origin.is_none() {
            // The edit may have made room, so the relay decides again.
            let is_full = |fault: &mut _| matches!(fault, Fault::Protocol(error) if is_over_capacity(error.code));
            progress.fault.take_if(is_full);
            // A local change must not wait behind a sibling's.
            self.release_deferred(&document);
        } else if is_from_tab {
            self.defer(&document, &from, &to);
        }
        let is_unsent = is_local && self.mark_unsent(&document, &to);
        if self.sends_unstored(&document) {
            self.allow_sending(&document, &to);
        }
        Some(Command::Store {
            document,
            delta,
            from,
            to,
            is_unsent: is_unsent || was_abandoned,
        })
    }

    /// Returns whether a sibling tab's delta only has changes that the sibling got from a relay before this tab did.
    fn is_passed_on(&self, name: &DocumentName, to: &VersionVector) -> bool {
        self.progress(name).is_some_and(|it| {
            to.difference(&it.queued)
                .all(|new| self.node.is_relayed(name, new))
        })
    }

    /// Returns whether an open document is downloaded, and a relay that accepts its changes has acknowledged them all.
    pub(crate) fn is_in_sync(&self, name: &DocumentName) -> bool {
        let node = &self.node;
        self.progress(name).is_some_and(|it| {
            node.is_synced(name)
                && !node.is_refused(name)
                && node.unsaved(name, Level::Relay, &it.queued).is_empty()
        })
    }

    pub(super) fn clear_fault_if_recovered(&mut self, name: &DocumentName) {
        let has_fault = self.progress(name).is_some_and(|it| it.fault.is_some());
        if has_fault
            && self.is_in_sync(name)
            && let Some(progress) = self.update(name)
        {
            progress.fault = None;
        }
    }
}
