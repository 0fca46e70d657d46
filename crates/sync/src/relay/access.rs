//! Per-document access on a relay: deferred `Open` messages, and rights that change while a client is connected.
//!
//! A client's access is the greater of what its token grants and what the I/O layer decides. An `Open` message
//! without a decision is *parked*: the client is not subscribed, so it can neither read nor write. A refused
//! `Open` message stays parked too, so that a later grant reaches the client without a reconnect.

use crate::base::config::RELAY;
use crate::base::error::{Denial, ErrorCode};
use crate::base::ids::{Channel, DocumentName, LinkId};
use crate::base::rights::Right;
use crate::protocol::control::Control;
use crate::protocol::event::Event;
use crate::protocol::input::LinkKind;
use crate::state::context::Context;
use crate::state::link_access::ParkedOpen;

pub(crate) fn has_open(cx: &Context, link: LinkId, document: &DocumentName) -> bool {
    let access = cx.links.get(&link).and_then(|it| it.access.as_ref());
    access.is_some_and(|it| it.parked.contains_key(document))
        || cx.their_channel(link, document).is_some()
}

pub(crate) fn open_documents(cx: &Context, link: LinkId) -> Vec<DocumentName> {
    let Some(session) = cx.links.get(&link) else {
        return Vec::new();
    };
    let open = session
        .channels
        .values()
        .filter_map(|&key| cx.documents.get(key));
    let parked = session.access.iter().flat_map(|it| it.parked.keys());
    open.map(|it| &it.name).chain(parked).cloned().collect()
}

/// Whether the I/O layer has yet to decide on this client's access.
pub(crate) fn needs_decision(cx: &Context, link: LinkId, name: &DocumentName) -> bool {
    let session = cx.links.get(&link).filter(|_| RELAY && cx.defers_opens);
    session.is_some_and(|session| {
        let decided = session
            .access
            .as_ref()
            .is_some_and(|it| it.decided.contains_key(name));
        !decided && !session.may(name, Right::Write)
    })
}

pub(crate) fn request_access(cx: &mut Context, link: LinkId, name: &DocumentName) {
    cx.events.push(Event::AccessRequest {
        link,
        document: name.clone(),
    });
}

pub(crate) fn park(cx: &mut Context, link: LinkId, name: &DocumentName, open: ParkedOpen) {
    if let Some(session) = cx.links.get_mut(&link) {
        session.access.get_or_insert_default().park(name, open);
    }
}

/// Drops the cached access decision for a document, unless the client has it open or has a pending `Open` message
/// for it.
pub(crate) fn forget_unless_open(cx: &mut Context, link: LinkId, name: &DocumentName) {
    if !has_open(cx, link, name)
        && let Some(access) = cx.link_access(link)
    {
        access.forget(name);
    }
}

/// Tells a client that it has no access to a document.
pub(crate) fn forbid(
    cx: &mut Context,
    link: LinkId,
    name: &DocumentName,
    channel: Channel,
    reason: Denial,
) {
    send_status(cx, link, name, channel);
    cx.refuse(link, name, channel, ErrorCode::Forbidden, reason as u64);
}

pub(crate) fn send_status(cx: &mut Context, link: LinkId, name: &DocumentName, about: Channel) {
    let session = cx.links.get(&link).filter(|_| RELAY);
    let Some(session) = session.filter(|it| it.kind == LinkKind::Down) else {
        return;
    };
    let right = session.right(name);
    let bytes = right.map_or(0, |_| cx.size(name));
    let status = Control::Status {
        about,
        right,
        bytes,
    };
    cx.outputs
        .send_frame(link, cx.documents.key(name), status.encode());
}
