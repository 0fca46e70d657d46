//! Set reconciliation between two relays, with traffic proportional to the difference.
//!
//! The initiator requests symbols (see `riblt`), decodes them, and reports the document hashes that it lacks. Both
//! relays open the differing documents and move them to the end of their change feeds, so an interrupted repair
//! resumes through the feed. All other documents count as replicated.

use std::time::Duration;

use driftwood_crdt::ordered::BTreeSet;

use crate::algo::riblt::solve;
use crate::base::config::RELAY;
use crate::base::hash::HashKey;
use crate::base::ids::{DocumentKey, LinkId};
use crate::protocol::message::{Message, Symbols};
use crate::relay::anti_entropy;
use crate::relay::change_feed::{Feed, SYMBOLS_MIN};
use crate::replication::acks;
use crate::state::context::Context;
use crate::state::mesh_link::{Confirming, LocalSketch};

/// The batch size and interval for marking documents as replicated.
const CONFIRM_MAX: usize = 2_048;
const CONFIRM_PAUSE: Duration = Duration::from_millis(10);

/// Answers another relay's request for more set reconciliation symbols. Restarts from the first symbol if a
/// document has changed since the previous request.
pub(crate) fn on_survey(cx: &mut Context, feed: &mut Feed, link: LinkId, from: u64, number: u64) {
    if cx.mesh_link(link).is_none() {
        return;
    }
    let head = feed.head();
    let there = usize::try_from(from).unwrap_or(usize::MAX);
    let few = feed.len() < cx.config.limits.survey_min;
    let sketch = feed.sketch(cx);
    let all = sketch.symbols();
    // Increase the number of sent symbols by half in each round, so that few unneeded symbols are sent.
    let end = SYMBOLS_MIN
        .max(there.saturating_add(there / 2))
        .min(all.len());
    let start = if number == head { there } else { 0 };
    let enough = few || there >= all.len();
    let symbols = Symbols {
        secret: sketch.secret().0,
        number: head,
        from: start as u64,
        symbols: if enough {
            Vec::new()
        } else {
            all[start..end].to_vec()
        },
    };
    cx.outputs.send(link, &Message::Symbols(symbols));
}

pub(crate) fn on_symbols(cx: &mut Context, feed: &mut Feed, link: LinkId, symbols: &Symbols) {
    let Some(session) = cx.mesh_link(link) else {
        return;
    };
    let Some(mut survey) = session.exchange().survey.take() else {
        return;
    };
    if symbols.from == 0 {
        survey.theirs.clear();
        survey.number = symbols.number;
    }
    let follow = (survey.theirs.len() as u64, survey.number) == (symbols.from, symbols.number);
    survey.theirs.extend(&symbols.symbols);
    let secret = HashKey(symbols.secret);
    let ours = survey.ours.take();
    let ours = ours.filter(|ours| ours.sketch.secret() == secret);
    let ours = ours.unwrap_or_else(|| local_sketch(cx, feed, secret));
    let len = survey.theirs.len();
    if symbols.symbols.is_empty() || !follow || len > ours.sketch.symbols().len() {
        // Requesting the peer's whole change feed is now cheaper than requesting more symbols.
        return anti_entropy::request_feed(cx, feed, link, 0);
    }
    if let Some(differ) = solve(&ours.sketch.symbols()[..len], &survey.theirs) {
        return compared(cx, feed, link, survey.number, &ours, &differ);
    }
    let (from, number) = (len as u64, survey.number);
    survey.ours = Some(ours);
    if let Some(session) = cx.links.get_mut(&link) {
        session.exchange().survey = Some(survey);
    }
    cx.outputs.send(link, &Message::Survey { from, number });
}

fn local_sketch(cx: &Context, feed: &Feed, secret: HashKey) -> LocalSketch {
    let (sketch, mut items) = feed.sketch_under(cx, secret, feed.symbols());
    items.sort_unstable();
    let head = feed.head();
    LocalSketch {
        sketch,
        items,
        head,
    }
}

/// Splits the decoded set difference into this relay's documents and the hashes that only the peer has, and sends
/// those hashes to the peer.
fn compared(
    cx: &mut Context,
    feed: &mut Feed,
    link: LinkId,
    number: u64,
    ours: &LocalSketch,
    differ: &BTreeSet<u64>,
) {
    let find = |item: &u64| ours.items.binary_search_by_key(item, |&(item, _)| item);
    let items = differ.iter().filter(|item| find(item).is_err());
    let message = Message::Unmatched {
        number,
        head: ours.head,
        items: items.copied().collect(),
    };
    cx.outputs.send(link, &message);
    let found = differ.iter().filter_map(|item| find(item).ok());
    let keys: Vec<DocumentKey> = found.map(|at| ours.items[at].1).collect();
    matched(cx, feed, link, (ours.head, &keys), number);
    // The peer moves its differing documents past `number` only once `Unmatched` has arrived. If the link fails before
    // that, a saved position would skip them, so the next link must compare again.
    if let Some(session) = cx.links.get_mut(&link)
        && let Some(remote) = session.remote.filter(|_| keys.len() < differ.len())
    {
        session.exchange().reconciled = feed.take_cursor(remote);
    }
}

/// Handles an `Unmatched` message: finds the local documents whose hashes the other relay lacks.
pub(crate) fn on_unmatched(
    cx: &mut Context,
    feed: &mut Feed,
    link: LinkId,
    number: u64,
    head: u64,
    items: &[u64],
) {
    if cx.mesh_link(link).is_none() {
        return;
    }
    let mut keys = Vec::new();
    if !items.is_empty() {
        let secret = feed.sketch(cx).secret();
        for (_, key) in feed.range(0, number) {
            let document = cx.documents.get(key);
            let entry = document.and_then(|it| Some((&it.name, it.listed?.digest)));
            let item = entry.map(|(name, digest)| secret.item(name, digest));
            if item.is_some_and(|item| items.binary_search(&item).is_ok()) {
                keys.push(key);
            }
        }
    }
    matched(cx, feed, link, (number, &keys), head);
}

/// Ends a set reconciliation that covered our change feed up to position `upto` and the peer's up to `head`.
fn matched(
    cx: &mut Context,
    feed: &mut Feed,
    link: LinkId,
    (upto, differ): (u64, &[DocumentKey]),
    head: u64,
) {
    for &key in differ {
        // A document that changed during the reconciliation is already at a later position in the change feed.
        let listed = cx.documents.get(key).and_then(|it| it.listed);
        if listed.is_some_and(|entry| entry.number <= upto) {
            feed.renumber(cx, key);
        }
        anti_entropy::differs(cx, link, key);
    }
    let (now, limits) = (cx.now, &cx.config.limits);
    let (due, survey_due) = (now + limits.audit_time, now + limits.survey_time);
    let Some(session) = cx.links.get_mut(&link) else {
        return;
    };
    let initiates = session.initiates(cx.config.node);
    let exchange = session.exchange();
    exchange.due = Some(due);
    exchange.survey_due = initiates.then_some(survey_due);
    exchange.is_compared = true;
    exchange.confirming = Some(Confirming {
        after: 0,
        upto,
        due: now,
    });
    if let Some(remote) = session.remote {
        feed.set_cursor(remote, head);
    }
    confirm(cx, feed, link);
    cx.arm_link(link);
}

/// Marks as replicated the next batch of documents that reconciliation found to be equal on both relays.
pub(crate) fn confirm(cx: &mut Context, feed: &Feed, link: LinkId) {
    let now = cx.now;
    let Some(session) = cx.links.get_mut(&link).filter(|_| RELAY) else {
        return;
    };
    let Some(exchange) = &mut session.exchange else {
        return;
    };
    let Some(Confirming { after, upto, .. }) = exchange.confirming.take_if(|it| now >= it.due)
    else {
        return;
    };
    let listed = feed.range(after, upto).take(CONFIRM_MAX);
    let listed: Vec<(u64, DocumentKey)> = listed.collect();
    if let Some(&(after, _)) = listed.get(CONFIRM_MAX - 1) {
        let due = now + CONFIRM_PAUSE;
        exchange.confirming = Some(Confirming { after, upto, due });
    }
    for (_, key) in listed {
        // The document's position in the change feed has not changed since the comparison, so neither has its
        // durable version.
        if let Some(document) = cx.documents.get(key) {
            let version = document.durable.clone();
            acks::saved_elsewhere(cx, key, &version);
        }
    }
}
