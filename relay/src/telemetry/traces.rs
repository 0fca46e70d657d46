//! Records spans for the OTLP exporter.
//!
//! Recording is off unless a collector is configured. Each operation has a budget of spans per second, and a
//! separate budget for slow ones. Spans can contain document names, but never content or tokens.

mod open_spans;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use driftwood_net::clock::unix_nanos;
use driftwood_net::connection::{Closed, Transport};
use driftwood_net::random;
use driftwood_sync::{LinkId, LinkKind};
use tokio::sync::Notify;

pub(crate) use self::open_spans::OpenSpans;

/// The capacity of the buffer. Further spans are dropped.
pub(crate) const SPANS_MAX: usize = 2048;

/// The threshold for a slow span.
const SLOW: Duration = Duration::from_millis(100);

/// The maximum number of slow spans recorded per second for each kind of operation.
const SLOW_MAX: u32 = 50;

/// The operation that a span covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    /// A connection, from its first to its last byte.
    Connection,
    /// The verification of a token.
    Login,
    /// A group commit.
    Commit,
    /// The fsync within a group commit.
    Fsync,
    /// Reading the changes that a peer lacks.
    Load,
    /// Incremental anti-entropy with another relay.
    Gossip,
    /// Set reconciliation with another relay.
    Survey,
    /// An incoming HTTP request.
    Request,
    /// A request to the webhook.
    Webhook,
}

/// The number of `Operation` variants.
const KINDS: usize = Operation::Webhook as usize + 1;

impl Operation {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Connection => "connection",
            Self::Login => "login",
            Self::Commit => "commit",
            Self::Fsync => "fsync",
            Self::Load => "load",
            Self::Gossip => "gossip",
            Self::Survey => "survey",
            Self::Request => "request",
            Self::Webhook => "webhook",
        }
    }

    /// The maximum number of spans sampled per second for this operation, not counting slow ones.
    fn per_second(self) -> u32 {
        match self {
            // Sample few commits, because continuous typing causes up to 200 per second.
            Self::Commit => 1,
            // An fsync is recorded only if its commit was sampled, so allow one per normal or slow commit span.
            Self::Fsync => 1 + SLOW_MAX,
            _ => 20,
        }
    }
}

/// An attribute's value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Value {
    Text(String),
    Number(u64),
    Bool(bool),
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<bool> for Value {
    fn from(is: bool) -> Self {
        Self::Bool(is)
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Self {
        Self::Number(number)
    }
}

impl From<usize> for Value {
    fn from(number: usize) -> Self {
        Self::Number(number as u64)
    }
}

pub(crate) type Attribute = (&'static str, Value);

/// A span ID with its trace ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SpanId {
    pub(crate) trace: u128,
    pub(crate) span: u64,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Parent {
    /// The span starts a trace.
    Root,
    /// The span is a child of a connection's span, which is recorded when the connection ends.
    Link(LinkId),
    /// The span is a child of the span with the given ID.
    Span(SpanId),
}

#[derive(Debug, Clone)]
pub(crate) struct Span {
    pub(crate) what: Operation,
    pub(crate) id: SpanId,
    pub(crate) parent: Option<u64>,
    /// The start time, in nanoseconds since the Unix epoch.
    pub(crate) start: u64,
    pub(crate) end: u64,
    pub(crate) failed: bool,
    pub(crate) attributes: Vec<Attribute>,
}

/// An operation's start, duration and outcome.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timing {
    begun: Instant,
    lasted: Duration,
    failed: bool,
}

impl Timing {
    /// Returns the timing of a successful operation that started at `begun` and ends now.
    pub(crate) fn since(begun: Instant) -> Self {
        Self::of(begun, begun.elapsed())
    }

    pub(crate) fn of(begun: Instant, lasted: Duration) -> Self {
        Self {
            begun,
            lasted,
            failed: false,
        }
    }

    pub(crate) fn lasted(&self) -> Duration {
        self.lasted
    }

    pub(crate) fn failed(self, failed: bool) -> Self {
        Self { failed, ..self }
    }
}

/// The span recorder. Clones share one buffer, and the default records nothing.
#[derive(Clone, Default)]
pub(crate) struct Traces(Option<Arc<Shared>>);

struct Shared {
    /// A random seed for this process's span and trace IDs.
    seed: u64,
    next: AtomicU64,
    begun: Instant,
    noted: Mutex<SpanBuffer>,
    news: Notify,
}

#[derive(Default)]
struct SpanBuffer {
    spans: VecDeque<Span>,
    /// For each `Operation`: the second being counted, and the numbers of normal and slow spans in that second.
    counts: [(u64, u32, u32); KINDS],
    lost: u64,
}

impl SpanBuffer {
    /// Counts a span, and returns whether it is within this second's sampling budget.
    fn admits(&mut self, what: Operation, is_slow: bool, second: u64) -> bool {
        let (at, others, slow) = &mut self.counts[what as usize];
        if *at != second {
            (*at, *others, *slow) = (second, 0, 0);
        }
        let (count, max) = if is_slow {
            (slow, SLOW_MAX)
        } else {
            (others, what.per_second())
        };
        *count += 1;
        *count <= max
    }
}

impl Traces {
    /// Records the span of a connection that has ended.
    pub(crate) fn connection(
        &self,
        link: LinkId,
        kind: LinkKind,
        transport: Transport,
        ended: Closed,
    ) {
        let begun = Instant::now();
        let timing = begun.checked_sub(ended.duration).unwrap_or(begun);
        let timing = Timing::of(timing, ended.duration);
        self.record(Operation::Connection, Parent::Link(link), timing, || {
            let reason = ended
                .close
                .map_or("closed by the other side", |it| it.reason);
            [
                ("driftwood.link", link.0.into()),
                ("driftwood.dialled", (kind != LinkKind::Down).into()),
                ("driftwood.transport", transport.to_string().as_str().into()),
                (
                    "driftwood.close.code",
                    ended.close.map_or(0, |it| u64::from(it.code)).into(),
                ),
                ("driftwood.close.reason", reason.into()),
            ]
        });
    }

    pub(crate) fn enabled() -> Self {
        Self(Some(Arc::new(Shared {
            seed: random(),
            next: AtomicU64::new(0),
            begun: Instant::now(),
            noted: Mutex::default(),
            news: Notify::new(),
        })))
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    /// Records a finished span. Returns `None` if it was not sampled.
    pub(crate) fn record<const N: usize>(
        &self,
        what: Operation,
        within: Parent,
        timing: Timing,
        attributes: impl FnOnce() -> [Attribute; N],
    ) -> Option<SpanId> {
        let shared = self.0.as_ref()?;
        let second = shared.begun.elapsed().as_secs();
        let mut noted = shared.noted();
        if !noted.admits(what, timing.lasted >= SLOW, second) {
            return None;
        }
        if noted.spans.len() >= SPANS_MAX {
            noted.lost += 1;
            return None;
        }
        let (id, parent) = shared.place(what, within);
        let start = unix_nanos().saturating_sub(nanos(timing.begun.elapsed()));
        noted.spans.push_back(Span {
            what,
            id,
            parent,
            start,
            end: start + nanos(timing.lasted),
            failed: timing.failed,
            attributes: attributes().into(),
        });
        drop(noted);
        shared.news.notify_one();
        Some(id)
    }

    /// Removes up to `max` of the oldest spans.
    pub(crate) fn take(&self, max: usize) -> Vec<Span> {
        let Some(shared) = &self.0 else {
            return Vec::new();
        };
        let mut noted = shared.noted();
        let count = noted.spans.len().min(max);
        noted.spans.drain(..count).collect()
    }

    /// Adds `count` to the number of lost spans, after their export has failed.
    pub(crate) fn lose(&self, count: usize) {
        if let Some(shared) = &self.0 {
            shared.noted().lost += count as u64;
        }
    }

    /// Returns the number of lost spans and resets it.
    pub(crate) fn take_lost(&self) -> u64 {
        let shared = self.0.as_ref();
        shared.map_or(0, |shared| std::mem::take(&mut shared.noted().lost))
    }

    /// Waits until a span is recorded.
    pub(crate) async fn news(&self) {
        match &self.0 {
            Some(shared) => shared.news.notified().await,
            None => std::future::pending().await,
        }
    }
}

impl Shared {
    fn noted(&self) -> MutexGuard<'_, SpanBuffer> {
        // A panic cannot leave the data half updated, so poisoning is ignored.
        self.noted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the IDs of a new span and of its parent. A connection's span ID is derived from its `LinkId`, so its
    /// child spans can be recorded before the connection ends.
    fn place(&self, what: Operation, within: Parent) -> (SpanId, Option<u64>) {
        if let (Operation::Connection, Parent::Link(link)) = (what, within) {
            return (self.of_link(link), None);
        }
        let span = self.draw(1, self.next.fetch_add(1, Ordering::Relaxed));
        let parent = match within {
            Parent::Root => {
                let trace = self.trace(self.draw(2, span));
                return (SpanId { trace, span }, None);
            }
            Parent::Link(link) => self.of_link(link),
            Parent::Span(id) => id,
        };
        let trace = parent.trace;
        (SpanId { trace, span }, Some(parent.span))
    }

    fn of_link(&self, link: LinkId) -> SpanId {
        SpanId {
            trace: self.trace(self.draw(3, link.0)),
            span: self.draw(4, link.0),
        }
    }

    fn trace(&self, low: u64) -> u128 {
        u128::from(self.seed) << 64 | u128::from(low)
    }

    /// Derives a nonzero ID from the seed and `number` with `SplitMix64`. Each value of `place` gives an independent
    /// sequence of IDs.
    fn draw(&self, place: u64, number: u64) -> u64 {
        let seed = self.seed.wrapping_add(place << 60).wrapping_add(number);
        let mut z = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)).max(1)
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quick() -> Timing {
        Timing::of(Instant::now(), Duration::ZERO)
    }

    #[test]
    fn slow_and_fast_spans_have_separate_sampling_limits() {
        let mut noted = SpanBuffer::default();
        let mut count = |slow, second| {
            let tried = (0..1_000).filter(|_| noted.admits(Operation::Commit, slow, second));
            tried.count()
        };
        assert_eq!(count(false, 7), 1);
        assert_eq!(count(true, 7), SLOW_MAX as usize);
        assert_eq!(count(false, 8), 1);
    }

    #[test]
    fn spans_are_dropped_and_counted_when_the_buffer_is_full() {
        let traces = Traces::enabled();
        let shared = traces.0.as_ref().expect("tracing is enabled");
        let mut noted = 0;
        while noted < SPANS_MAX {
            // Reset the sampling budget, as if a second had passed.
            shared.noted().counts = Default::default();
            noted += usize::from(
                traces
                    .record(Operation::Load, Parent::Root, quick(), || [])
                    .is_some(),
            );
        }
        shared.noted().counts = Default::default();
        assert_eq!(
            traces.record(Operation::Load, Parent::Root, quick(), || []),
            None
        );
        assert_eq!((traces.take_lost(), traces.take_lost()), (1, 0));
        assert_eq!(traces.take(10).len(), 10);
        assert_eq!(traces.take(usize::MAX).len(), SPANS_MAX - 10);
    }

    #[test]
    fn login_span_is_a_child_of_its_connection_span() {
        let traces = Traces::enabled();
        let link = Parent::Link(LinkId(3));
        let login = traces.record(Operation::Login, link, quick(), || []);
        let own = traces.record(Operation::Connection, link, quick(), || []);
        let other = traces.record(
            Operation::Connection,
            Parent::Link(LinkId(4)),
            quick(),
            || [],
        );
        let [login, own, other] = [login, own, other].map(|id| id.expect("the span is sampled"));
        assert_eq!(login.trace, own.trace);
        assert_ne!(own.trace, other.trace);
        let parents: Vec<_> = traces.take(2).into_iter().map(|it| it.parent).collect();
        assert_eq!(parents, [Some(own.span), None]);
    }

    #[test]
    fn disabled_tracing_records_nothing() {
        let traces = Traces::default();
        let attributes = || -> [Attribute; 0] { panic!("attributes must not be evaluated") };
        assert!(
            traces
                .record(Operation::Load, Parent::Root, quick(), attributes)
                .is_none()
        );
    }
}
