//! Presence: small ephemeral states that are renewed periodically and never stored.
//!
//! Each update has a higher count, so the newest wins on any path and nothing loops. When a client's link is lost,
//! its relay announces the departure with the client's last count. That removes only the route through this relay,
//! so a client that is reachable another way stays present.

use std::sync::Arc;

use crate::base::config::{RELAY, Role};
use crate::base::encryption::PRESENCE_BYTES_MAX;
use crate::base::error::ErrorCode;
use crate::base::ids::{Channel, DocumentKey, DocumentName, LinkId, NodeId, PeerId};
use crate::protocol::event::Event;
use crate::protocol::input::LinkKind;
use crate::protocol::message::Message;
use crate::protocol::output::Output;
use crate::protocol::shared::Broadcast;
use crate::replication::opens;
use crate::state::context::Context;
use crate::state::presence_table::RemotePresence;
use crate::state::shared::BUS;

/// Sets this node's presence.
pub(crate) fn announce(cx: &mut Context, name: &DocumentName, state: Option<Arc<[u8]>>) {
    let limits = &cx.config.limits;
    let mut max = limits.presence_bytes;
    if cx.keyring.is_encrypted(name.as_str()) {
        max = max.min(PRESENCE_BYTES_MAX);
    }
    if state.as_ref().is_some_and(|state| state.len() > max) {
        let code = ErrorCode::LimitPresence;
        return cx.outputs.problem(Some(name), None, code, max as u64);
    }
    let Some(key) = cx.documents.key(name) else {
        return;
    };
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let presences = &mut document.presences;
    if state.is_none() && presences.own.is_none() {
        return;
    }
    presences.own = state;
    let next = presences.next(limits);
    // Rapid updates are coalesced, but a departure is sent at once.
    presences.renew = next.filter(|&next| presences.own.is_some() && cx.now < next);
    if presences.renew.is_none() {
        announce_now(cx, key);
    }
    cx.arm_document(key);
}

fn announce_now(cx: &mut Context, key: DocumentKey) {
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let presences = &mut document.presences;
    let state = presences.own.clone();
    presences.announced = Some(cx.now);
    presences.renew = state
        .as_ref()
        .map(|_| cx.now + cx.config.limits.presence_time);
    // Derive the update counter from the clock, so that it keeps increasing after the document is closed and reopened.
    presences.count = presences.count.max(cx.now.as_millis()) + 1;
    let count = presences.count;
    spread(cx, key, cx.config.node, count, state, None);
}

pub(crate) fn on_presence(
    cx: &mut Context,
    link: LinkId,
    channel: Channel,
    peer: PeerId,
    count: u64,
    state: Option<Arc<[u8]>>,
) {
    let limits = &cx.config.limits;
    let Some(session) = cx.links.get(&link) else {
        return;
    };
    let Some(key) = cx.key_of(link, channel) else {
        return;
    };
    // Only relays may forward another node's presence.
    let relayed = session.is_mesh() || session.kind == LinkKind::Up;
    if peer == cx.config.node || !(relayed || session.remote == Some(peer)) {
        return;
    }
    if state
        .as_ref()
        .is_some_and(|state| state.len() > limits.presence_bytes)
    {
        let max = limits.presence_bytes as u64;
        return cx.reject(link, key, ErrorCode::LimitPresence, max);
    }
    if !relayed && is_impersonating(cx, link, key, peer) {
        return;
    }
    let state = match (state, cx.documents.get(key)) {
        (Some(sealed), Some(it)) if session.kind == LinkKind::Up && cx.is_encrypted(key) => {
            // A peer with another key is not shown. Only its changes cause an error.
            let Some(plain) = cx.keyring.open_presence(&it.name, (peer, count), &sealed) else {
                return;
            };
            Some(plain)
        }
        (state, _) => state,
    };
    let (kind, update) = (session.kind, (peer, count, state));
    receive(cx, key, (link, kind), update);
}

/// Handles a presence update that another relay on the shared store broadcast for one of its clients.
pub(crate) fn on_broadcast(
    cx: &mut Context,
    name: &DocumentName,
    peer: PeerId,
    count: u64,
    state: Option<Arc<[u8]>>,
) {
    if let Some(key) = cx.documents.key(name) {
        receive(cx, key, (BUS, LinkKind::Mesh), (peer, count, state));
    }
}

/// Sends the presences of this relay's clients to the other relays on a shared store.
pub(crate) fn repeat_to_relays(cx: &mut Context, name: &DocumentName) {
    let presences = cx.documents.by_name(name).map(|it| &it.presences.others);
    for (&peer, presence) in presences.into_iter().flatten() {
        if presence.via != BUS && presence.state.is_some() {
            cx.events.push(Event::Broadcast(Broadcast::Presence {
                document: name.clone(),
                peer,
                count: presence.count,
                state: presence.state.clone(),
            }));
        }
    }
}

fn receive(
    cx: &mut Context,
    key: DocumentKey,
    (link, kind): (LinkId, LinkKind),
    (peer, count, state): (PeerId, u64, Option<Arc<[u8]>>),
) {
    let limits = &cx.config.limits;
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let expires = cx.now + limits.presence_expiry;
    let news = RemotePresence {
        state: state.clone(),
        count,
        expires,
        via: link,
        also: None,
        is_tab: kind == LinkKind::Tab,
    };
    let presences = &mut document.presences;
    let is_mesh = RELAY && kind == LinkKind::Mesh;
    let is_news = document.open && !presences.take_path(peer, &news, is_mesh);
    if is_news && presences.take(peer, news, limits) {
        pass_on(cx, key, peer, count, state, Some(link));
    }
    cx.arm_document(key);
}

/// Whether another principal is present under this peer ID.
fn is_impersonating(cx: &Context, link: LinkId, key: DocumentKey, peer: PeerId) -> bool {
    let principal = |link| {
        let session = cx.links.get(&link).filter(|it| RELAY && !it.is_mesh())?;
        Some(&session.rights.as_ref()?.principal)
    };
    let known = cx
        .documents
        .get(key)
        .and_then(|it| it.presences.others.get(&peer));
    let links = known
        .into_iter()
        .flat_map(|known| known.also.into_iter().chain([known.via]));
    links
        .filter_map(principal)
        .any(|other| Some(other) != principal(link))
}

/// Sends the current presences to a new subscriber. A congested subscriber receives the other participants'
/// presences only when they are next renewed.
pub(crate) fn send_presences(cx: &mut Context, link: LinkId, key: DocumentKey) {
    let is_busy = RELAY && cx.links.get(&link).is_some_and(|it| it.is_busy_with(key));
    let seals = cx.is_uplink(link) && cx.is_encrypted(key);
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let presences = &mut document.presences;
    // Increment the update counter, because the peer may have seen this node's departure with the current value
    // and would ignore it.
    presences.count += u64::from(presences.own.is_some());
    let own = presences
        .own
        .iter()
        .filter(|_| !seals)
        .map(|own| (cx.config.node, presences.count, own));
    let others = presences
        .others
        .iter()
        .filter(|(_, other)| other.via != link);
    let others =
        others.filter_map(|(&peer, other)| Some((peer, other.count, other.state.as_ref()?)));
    let relay = cx.config.role() == Role::Relay && !is_busy;
    for (peer, count, state) in own.chain(others.filter(|_| relay)) {
        let state = Some(Arc::clone(state));
        cx.outputs.send(
            link,
            &Message::Presence {
                channel: key,
                peer,
                count,
                state,
            },
        );
    }
    // Send this node's presence with its new update counter on the other links too. Otherwise only this link would carry
    // the newest update, and the presence would end when this link closes.
    if let Some(own) = presences.own.clone() {
        let count = presences.count;
        let sent = (!seals).then_some(link);
        spread(cx, key, cx.config.node, count, Some(own), sent);
    }
}

/// Renews this node's presence and drops expired ones.
pub(crate) fn renew_presences(cx: &mut Context, key: DocumentKey) {
    let Some(document) = cx.documents.get(key) else {
        return;
    };
    let now = cx.now;
    if document.presences.renew.is_some_and(|at| now >= at) {
        announce_now(cx, key);
    }
    drop_presences(cx, key, |other| now >= other.expires);
}

/// Drops the presences that arrived only through this link.
pub(crate) fn presence_lost(cx: &mut Context, link: LinkId, key: DocumentKey) {
    drop_presences(cx, key, |other| !other.outlives(link));
    cx.arm_document(key);
}

fn drop_presences(cx: &mut Context, key: DocumentKey, gone: impl Fn(&mut RemotePresence) -> bool) {
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let mut left = Vec::new();
    document.presences.others.retain(|&peer, other| {
        let drop = gone(other);
        if drop && other.state.is_some() {
            left.push((peer, other.count, other.via));
        }
        !drop
    });
    for (peer, count, via) in left {
        pass_on(cx, key, peer, count, None, Some(via));
    }
}

/// Passes on a presence update: a client reports it to its I/O layer, and a relay forwards it.
fn pass_on(
    cx: &mut Context,
    key: DocumentKey,
    peer: NodeId,
    count: u64,
    state: Option<Arc<[u8]>>,
    via: Option<LinkId>,
) {
    let Some(document) = cx.documents.get(key) else {
        return;
    };
    match cx.config.role() {
        Role::Client => {
            let document = document.name.clone();
            cx.outputs.push(Output::Presence {
                document,
                peer,
                state,
            });
        }
        Role::Relay => {
            if via != Some(BUS) {
                let (document, state) = (document.name.clone(), state.clone());
                cx.broadcast(|| Broadcast::Presence {
                    document,
                    peer,
                    count,
                    state,
                });
            }
            spread(cx, key, peer, count, state, via);
        }
    }
}

/// Sends a presence to all subscribers except its source. Congested links wait for the next renewal.
fn spread(
    cx: &mut Context,
    key: DocumentKey,
    peer: PeerId,
    count: u64,
    state: Option<Arc<[u8]>>,
    via: Option<LinkId>,
) {
    if cx.config.role() == Role::Relay && state.is_some() {
        opens::open_to_mesh(cx, key);
    }
    let Some(document) = cx.documents.get(key) else {
        return;
    };
    let encode = |state| {
        Message::Presence {
            channel: key,
            peer,
            count,
            state,
        }
        .encode()
    };
    let frame = encode(state.clone());
    let secret = state.filter(|_| cx.is_encrypted(key));
    for (&link, subscriber) in &document.peers {
        let Some(session) = cx.links.get(&link) else {
            continue;
        };
        let may = session.pushes() && !session.is_busy_with(key);
        // A peer whose writes were refused still takes part in presence.
        let is_open = subscriber.open_sent && subscriber.their_channel.is_some();
        if Some(link) == via || !is_open || !may {
            continue;
        }
        let Some(state) = secret.as_ref().filter(|_| session.kind == LinkKind::Up) else {
            cx.outputs.send_frame(link, Some(key), Arc::clone(&frame));
            continue;
        };
        if subscriber.sealed.as_ref().is_some_and(|it| it.is_verified) {
            let sealed = cx
                .keyring
                .seal_presence(&document.name, (peer, count), state);
            cx.outputs.send_frame(link, Some(key), encode(sealed));
        }
    }
}
