//! Acknowledgements of durability.
//!
//! A relay acknowledges only durable changes. Their senders and other relays are told at once, and the
//! remaining subscribers in a later batch. The replicated version is, per replica, the minimum of the
//! durable version and other relays' acknowledgements.

use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{ReplicaId, VersionVector};

use crate::base::config::{RELAY, Role};
use crate::base::error::ErrorCode;
use crate::base::ids::{Channel, DocumentKey, LinkId};
use crate::protocol::control::Control;
use crate::protocol::event::Event;
use crate::protocol::input::LinkKind;
use crate::protocol::message::Message;
use crate::protocol::output::{Level, Output};
use crate::replication::packing;
use crate::state::context::Context;
use crate::state::document::Document;

/// Takes the place of a channel in a warning that concerns every document.
const ALL_DOCUMENTS: Channel = Channel::MAX;

/// On a relay, sends the initial acknowledgements right after its `Open` message for a document.
pub(crate) fn send_first_acks(cx: &mut Context, link: LinkId, key: DocumentKey) {
    if !RELAY || cx.config.role() != Role::Relay {
        return;
    }
    let Some(document) = cx.documents.get(key) else {
        return;
    };
    let mesh = cx.links.get(&link).is_some_and(|link| link.is_mesh());
    let levels = if mesh {
        &[Level::Relay][..]
    } else {
        &[Level::Relay, Level::Replicated]
    };
    for &level in levels {
        let version = document.saved_version(Role::Relay, level);
        if let Some(peer) = document.peers.get(&link).filter(|_| !version.is_empty()) {
            let frame = packing::ack(peer, key, level, version);
            cx.outputs.send_frame(link, Some(key), frame);
        }
    }
}

/// Records which acknowledgements a peer awaits after its `Open` message. `Level::Replicated` is awaited only for the
/// peer's own replica ID. Otherwise a relay that is not linked to another would track every version entry forever.
pub(crate) fn owe_for_open(
    cx: &mut Context,
    link: LinkId,
    key: DocumentKey,
    theirs: &VersionVector,
) {
    let Some(document) = cx.documents.get(key).filter(|_| RELAY) else {
        return;
    };
    let own = document.peers.get(&link).and_then(|peer| peer.own);
    let own = own.map(|own| (own, theirs.get(own)));
    let relay = theirs.difference(&document.durable).collect();
    let replicated =
        own.filter(|&(own, seq)| seq > document.saved(Role::Relay, Level::Replicated, own));
    let replicated = replicated.into_iter().collect();
    note(cx, link, key, &relay, &replicated);
}

/// Records that a sender awaits acknowledgement, even of changes that are already durable.
pub(crate) fn owe_for_delta(cx: &mut Context, link: LinkId, key: DocumentKey, to: &VersionVector) {
    note(cx, link, key, to, to);
}

fn note(
    cx: &mut Context,
    link: LinkId,
    key: DocumentKey,
    relay: &VersionVector,
    replicated: &VersionVector,
) {
    if !RELAY || cx.config.role() != Role::Relay {
        return;
    }
    let mesh = cx.links.get(&link).is_some_and(|link| link.is_mesh());
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    if let Some(peer) = document.peers.get_mut(&link) {
        peer.owed_relay.note(relay.iter());
        if !mesh {
            peer.owed_replicated.note(replicated.iter());
        }
    }
}

/// Sends the awaited acknowledgements for changes that have reached their durability level.
pub(crate) fn send_owed(cx: &mut Context, key: DocumentKey) {
    // Only a relay has pending acknowledgements to send.
    let Some(document) = cx.documents.get_mut(key).filter(|_| RELAY) else {
        return;
    };
    let (durable, elsewhere) = (&document.durable, &document.elsewhere);
    for (&link, peer) in &mut document.peers {
        if peer.owed_relay.is_empty() && peer.owed_replicated.is_empty() {
            continue;
        }
        let relay = peer.owed_relay.take_due(|replica| durable.get(replica));
        let replicated = peer
            .owed_replicated
            .take_due(|replica| durable.get(replica).min(elsewhere.get(replica)));
        for (level, version) in [(Level::Relay, relay), (Level::Replicated, replicated)] {
            if version.is_empty() {
                continue;
            }
            if let Some(own) = peer.own {
                peer.told.note(own, level, &version);
            }
            let frame = packing::ack(peer, key, level, version);
            cx.outputs.send_frame(link, Some(key), frame);
        }
    }
}

pub(crate) fn on_ack(
    cx: &mut Context,
    link: LinkId,
    channel: Channel,
    level: Level,
    version: &VersionVector,
) {
    let Some(kind) = cx.links.get(&link).map(|session| session.kind) else {
        return;
    };
    let Some(key) = cx.key_of(link, channel) else {
        return;
    };
    if let Some(peer) = cx.peer_mut(link, key).filter(|_| kind == LinkKind::Up) {
        let [relay, replicated] = &mut peer.subscription.get_or_insert_default().acknowledged;
        if level >= Level::Relay {
            relay.merge(version);
        }
        if level == Level::Replicated {
            replicated.merge(version);
        }
    }
    match (cx.config.role(), kind, level) {
        (Role::Relay, LinkKind::Mesh, Level::Relay) => saved_elsewhere(cx, key, version),
        (Role::Client, LinkKind::Up | LinkKind::Tab, Level::Relay) => {
            raise(cx, key, Level::Relay, version);
        }
        (Role::Client, LinkKind::Up | LinkKind::Tab, Level::Replicated) => {
            raise(cx, key, Level::Relay, version);
            raise(cx, key, Level::Replicated, version);
        }
        (Role::Client, LinkKind::Tab, Level::Local) => {
            if let Some(document) = cx.documents.get_mut(key).filter(|it| it.open) {
                document.relayed.merge(version);
            }
        }
        // Ignore the acknowledgement: this kind of peer is not trusted to report durability.
        _ => {}
    }
}

/// Records that a version is durable on another relay.
pub(crate) fn saved_elsewhere(cx: &mut Context, key: DocumentKey, version: &VersionVector) {
    if let Some(document) = cx.documents.get_mut(key).filter(|_| RELAY) {
        let known = &document.elsewhere;
        let raised = version
            .iter()
            .filter(|&(replica, seq)| seq > known.get(replica));
        let raised: Vec<ReplicaId> = raised.map(|(replica, _)| replica).collect();
        document.elsewhere.merge(version);
        if cx.config.role() == Role::Relay && !raised.is_empty() {
            cx.outputs.push(Output::Saved {
                document: document.name.clone(),
                level: Level::Replicated,
                version: version.clone(),
            });
        }
        send_owed(cx, key);
        queue_batch(cx, key, raised);
    }
}

/// Tells a document's clients whether the shared store keeps only one copy of its data, without a standby. A client is
/// told only when this changes.
pub(crate) fn report_copies(cx: &mut Context, key: DocumentKey, is_single: bool) {
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    for (&link, peer) in &mut document.peers {
        let Some(about) = peer.their_channel.filter(|_| peer.single_copy != is_single) else {
            continue;
        };
        peer.single_copy = is_single;
        let warning = Control::Warning {
            about,
            code: ErrorCode::NOT_REPLICATED,
            used: if is_single { 1 } else { 2 },
            limit: 2,
        };
        cx.outputs.send_frame(link, Some(key), warning.encode());
    }
}

/// Tells a client whether this relay is without peers.
fn report_lone(cx: &mut Context, link: LinkId) {
    if (cx.links.get(&link)).is_some_and(|it| it.kind == LinkKind::Down && it.is_ready()) {
        let warning = Control::Warning {
            about: ALL_DOCUMENTS,
            code: ErrorCode::NOT_REPLICATED,
            used: if cx.is_lone { 1 } else { 2 },
            limit: 2,
        };
        cx.outputs.send_frame(link, None, warning.encode());
    }
}

/// On a relay without peers, tells a new client so. If the link is to the first peer, withdraws that from all clients.
pub(crate) fn on_link_ready(cx: &mut Context, link: LinkId) {
    if !(RELAY && cx.is_lone) {
        return;
    }
    if !cx.links.get(&link).is_some_and(|it| it.is_mesh()) {
        return report_lone(cx, link);
    }
    cx.is_lone = false;
    for client in cx.links.keys().copied().collect::<Vec<_>>() {
        report_lone(cx, client);
    }
}

/// Records on a client whether a relay's store keeps only a single copy.
pub(crate) fn on_copies(cx: &mut Context, link: LinkId, key: DocumentKey, is_single: bool) {
    if let Some(session) = cx.links.get_mut(&link).filter(|_| key == ALL_DOCUMENTS) {
        session.is_lone_relay = is_single;
        for document in session
            .documents
            .iter()
            .filter_map(|&it| cx.documents.get(it))
        {
            let document = document.name.clone();
            cx.events.push(Event::Replication { document });
        }
        return;
    }
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    if let Some(peer) = document.peers.get_mut(&link) {
        peer.single_copy = is_single;
        cx.events.push(Event::Replication {
            document: document.name.clone(),
        });
    }
}

/// Adds these replicas' version entries to the next batched acknowledgement. Without batching, a client that only reads
/// would receive one acknowledgement per delta, which would double its traffic.
pub(crate) fn queue_batch(cx: &mut Context, key: DocumentKey, replicas: Vec<ReplicaId>) {
    let Some(document) = cx.documents.get_mut(key).filter(|_| RELAY) else {
        return;
    };
    if cx.config.role() == Role::Client || replicas.is_empty() || document.peers.is_empty() {
        return;
    }
    document.ack_batch.extend(replicas);
    if document.ack_batch_due.is_none() {
        document.ack_batch_due = Some(cx.now + cx.config.limits.news_time);
        cx.arm_document(key);
    }
}

/// Sends the batched acknowledgement if it is due.
pub(crate) fn send_batch(cx: &mut Context, key: DocumentKey) {
    send_batch_if_due(cx, key, Duration::ZERO);
}

/// Sends the batched acknowledgement before it is due, because a delta is about to be sent anyway.
pub(crate) fn piggyback_batch(cx: &mut Context, key: DocumentKey) {
    let limits = &cx.config.limits;
    let early = limits.news_time.saturating_sub(limits.news_pause);
    send_batch_if_due(cx, key, early);
}

fn send_batch_if_due(cx: &mut Context, key: DocumentKey, early: Duration) {
    let Some(document) = cx.documents.get_mut(key).filter(|_| RELAY) else {
        return;
    };
    let due = cx.now + early;
    if document.ack_batch_due.take_if(|at| due >= *at).is_none() {
        return;
    }
    let replicas = std::mem::take(&mut document.ack_batch);
    for level in [Level::Relay, Level::Replicated] {
        let saved = |&replica| (replica, document.saved(Role::Relay, level, replica));
        let version: VersionVector = replicas.iter().map(saved).collect();
        if version.is_empty() {
            continue;
        }
        let frame = Message::Ack {
            channel: key,
            level,
            version: version.clone(),
        }
        .encode();
        for (&link, peer) in &mut document.peers {
            let mesh = cx.links.get(&link).is_none_or(|link| link.is_mesh());
            // Skip a peer if the batch covers only its own changes and those were already acknowledged to it.
            let told = peer
                .own
                .is_some_and(|own| peer.told.has(own, level, &version));
            if !mesh && !told && peer.is_subscribed() {
                cx.outputs.send_frame(link, Some(key), Arc::clone(&frame));
            }
        }
    }
}

/// Makes a client forget its acknowledgements, except those that arrived on the current links to relays.
pub(crate) fn withdraw(cx: &mut Context, key: DocumentKey) {
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    (document.elsewhere, document.replicated, document.relayed) = Default::default();
    let [relay, replicated] = on_current_links(document);
    raise(cx, key, Level::Relay, &relay);
    raise(cx, key, Level::Replicated, &replicated);
}

/// Returns what relays have acknowledged on their current links, at [`Level::Relay`] and [`Level::Replicated`].
pub(crate) fn on_current_links(document: &Document) -> [VersionVector; 2] {
    let (mut relay, mut replicated) = (VersionVector::new(), VersionVector::new());
    for peer in document.peers.values() {
        if let Some(uplink) = &peer.subscription {
            relay.merge(&uplink.acknowledged[0]);
            replicated.merge(&uplink.acknowledged[1]);
        }
    }
    [relay, replicated]
}

/// Records an acknowledgement on a client, and forwards it to the other tabs.
fn raise(cx: &mut Context, key: DocumentKey, level: Level, version: &VersionVector) {
    // Ignore the acknowledgement if the document is closed. Recording it now would suppress the `Saved` output
    // after the document is opened again.
    let Some(document) = cx.documents.get_mut(key).filter(|it| it.open) else {
        return;
    };
    let known = match level {
        Level::Replicated => &mut document.replicated,
        _ => &mut document.elsewhere,
    };
    if known.includes(version) {
        return;
    }
    known.merge(version);
    document
        .resumable_upload
        .take_if(|it| known.includes(&it.to));
    cx.outputs.push(Output::Saved {
        document: document.name.clone(),
        level,
        version: version.clone(),
    });
    for (&link, peer) in &mut document.peers {
        if let Some(uplink) = &mut peer.subscription {
            let kept = &mut uplink.unacknowledged;
            kept.retain(|(to, _)| !document.elsewhere.includes(to));
        }
        let tab = cx
            .links
            .get(&link)
            .is_some_and(|session| session.kind == LinkKind::Tab);
        if tab && peer.is_subscribed() {
            let ack = Message::Ack {
                channel: key,
                level,
                version: version.clone(),
            };
            cx.outputs.send(link, &ack);
        }
    }
}

/// Records changes that a client has received from a relay. The other tabs hear of that before the changes reach them, so that they
/// do not take them for unsent edits of this device.
pub(crate) fn note_relayed(cx: &mut Context, key: DocumentKey, version: &VersionVector) {
    let Some(document) = cx.documents.get_mut(key).filter(|_| !version.is_empty()) else {
        return;
    };
    document.relayed.merge(version);
    for (&link, peer) in &document.peers {
        let is_tab = (cx.links.get(&link)).is_some_and(|it| it.kind == LinkKind::Tab);
        if is_tab && peer.is_subscribed() {
            let ack = Message::Ack {
                channel: key,
                level: Level::Local,
                version: version.clone(),
            };
            cx.outputs.send(link, &ack);
        }
    }
}
