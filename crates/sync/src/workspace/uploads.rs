//! The client's side of `Upload` messages, which carry the changes of many closed documents.

use std::collections::VecDeque;

use crate::base::ids::{Channel, DocumentName, LinkId};
use crate::protocol::event::Event;
use crate::protocol::input::LinkKind;
use crate::protocol::workspace::{DocumentUpload, WorkspaceMessage};
use crate::state::context::Context;

/// The most unanswered messages. Their documents stay within what a relay accepts after it has asked for a pause.
const UNANSWERED_MAX: usize = 8;

#[derive(Debug)]
struct Sent {
    ticket: u64,
    link: LinkId,
    channel: Channel,
    names: Vec<DocumentName>,
}

#[derive(Debug, Default)]
pub(crate) struct Uploads {
    waiting: VecDeque<(u64, Vec<DocumentUpload>)>,
    unanswered: Vec<Sent>,
}

/// Returns the link to a connected relay.
pub(crate) fn link(cx: &Context) -> Option<LinkId> {
    let mut links = cx.links.iter();
    let found = links.find(|(_, it)| it.kind == LinkKind::Up && it.is_ready());
    found.map(|(link, _)| *link)
}

fn report(cx: &mut Context, ticket: u64, documents: Vec<(DocumentName, u64)>) {
    cx.events.push(Event::Uploaded { ticket, documents });
}

impl Uploads {
    pub(crate) fn add(&mut self, ticket: u64, documents: Vec<DocumentUpload>) {
        self.waiting.push_back((ticket, documents));
    }

    pub(crate) fn on_answer(
        &mut self,
        cx: &mut Context,
        answered: (LinkId, Channel),
        digests: Vec<Option<u64>>,
    ) {
        let mut all = self.unanswered.iter();
        if let Some(index) = all.position(|it| (it.link, it.channel) == answered) {
            let Sent { ticket, names, .. } = self.unanswered.remove(index);
            let stored = names.into_iter().zip(digests);
            let stored = stored.filter_map(|(name, digest)| Some((name, digest?)));
            report(cx, ticket, stored.collect());
        }
    }

    /// Ends the uploads whose link is gone, and sends the waiting ones.
    pub(crate) fn advance(&mut self, cx: &mut Context) {
        self.unanswered.retain(|sent| {
            let is_connected = cx.links.contains_key(&sent.link);
            if !is_connected {
                report(cx, sent.ticket, Vec::new());
            }
            is_connected
        });
        while !self.waiting.is_empty() && self.unanswered.len() < UNANSWERED_MAX {
            let link = link(cx);
            if link.is_some_and(|it| cx.links.get(&it).is_some_and(|it| it.is_busy())) {
                return;
            }
            let Some((ticket, mut documents)) = self.waiting.pop_front() else {
                return;
            };
            // A document has a channel while this client or a sibling tab has it open. The relay would ignore that one after a higher one.
            documents.retain(|it| {
                let has_channel = cx.documents.by_name(&it.name).is_some();
                !has_channel && !cx.keyring.is_encrypted(it.name.as_str())
            });
            let Some(link) = link.filter(|_| !documents.is_empty()) else {
                report(cx, ticket, Vec::new());
                continue;
            };
            let channel = cx.documents.skip_keys(documents.len());
            self.unanswered.push(Sent {
                ticket,
                link,
                channel,
                names: documents.iter().map(|it| it.name.clone()).collect(),
            });
            let message = WorkspaceMessage::Upload { channel, documents };
            cx.outputs.send_workspace(link, &message);
        }
    }
}
