//! A client's connections to relays, for [`Client`](super::Client) and for a repo.

use std::collections::BTreeMap;
use std::time::Duration;

use driftwood_net::connection::{Close, Event, Links, SendQueues, TokenSource};
use driftwood_net::dialer::{
    Address, DialError, DialOptions, LinkState, QUIC_RETRY_INTERVAL, keep_connected,
};
use driftwood_net::tls::Trust;
use driftwood_sync::{Limits, LinkKind};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout};

/// The longest time that [`Incoming::drain`] waits for connections to end.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(3);

/// The close frame of a normal shutdown.
const DONE: Close = Close {
    code: 1000,
    reason: "DONE",
};

struct Dial {
    links: Links,
    stop: watch::Sender<Option<Close>>,
    task: JoinHandle<()>,
}

/// The sending side.
pub(crate) struct Connections {
    pub(crate) links: Links,
    pub(crate) send_queues: SendQueues,
    report: mpsc::UnboundedSender<(String, LinkState)>,
    dials: BTreeMap<String, Dial>,
    pub(crate) trust: Option<Trust>,
    pub(crate) tokens: Option<TokenSource>,
    pub(crate) quic_pause: Duration,
}

/// The receiving side.
pub(crate) struct Incoming {
    pub(crate) events: mpsc::Receiver<Event>,
    /// The state of each URL's connection. Read it before an [`Event::Up`], so that it is reported before the link's messages.
    pub(crate) states: mpsc::UnboundedReceiver<(String, LinkState)>,
}

impl Connections {
    pub(crate) fn new(limits: Limits) -> (Self, Incoming) {
        let (links, events) = Links::new(limits);
        let (report, states) = mpsc::unbounded_channel();
        let connections = Self {
            links,
            send_queues: SendQueues::default(),
            report,
            dials: BTreeMap::new(),
            trust: None,
            tokens: None,
            quic_pause: QUIC_RETRY_INTERVAL,
        };
        (connections, Incoming { events, states })
    }

    /// Keeps a connection to a relay, unless it does already.
    pub(crate) fn dial(&mut self, url: &str) -> Result<(), DialError> {
        let address = Address::parse(url)?;
        if self.dials.contains_key(url) {
            return Ok(());
        }
        let (stop, stopped) = watch::channel(None);
        let (links, report) = (
            self.links.for_relay(self.tokens.clone()),
            self.report.clone(),
        );
        let options = DialOptions {
            kind: LinkKind::Up,
            trust: self.trust.clone(),
            quic_pause: self.quic_pause,
        };
        let (name, handle) = (url.to_owned(), links.clone());
        let task = tokio::spawn(async move {
            let is_stopped = stopped.clone();
            let report = |state| {
                // The end of this connection must not be taken for a failure of the next one to the same address.
                if is_stopped.borrow().is_none() {
                    // The receiver is gone once the client is dropped.
                    drop(report.send((name.clone(), state)));
                }
            };
            keep_connected(address, options, links, stopped, report).await;
        });
        let links = handle;
        self.dials
            .insert(url.to_owned(), Dial { links, stop, task });
        Ok(())
    }

    /// Returns the handle of a relay that is being dialled.
    pub(crate) fn dialled(&self, url: &str) -> Option<&Links> {
        let dial = self.dials.get(url).filter(|it| !it.task.is_finished());
        dial.map(|it| &it.links)
    }

    pub(crate) fn hang_up(&mut self, url: &str) {
        if let Some(dial) = self.dials.remove(url) {
            let _ = dial.stop.send(Some(DONE));
        }
    }

    /// Starts to close all connections, and returns their tasks for [`Incoming::drain`].
    pub(crate) fn close(&mut self) -> Vec<JoinHandle<()>> {
        let stop = |dial: Dial| {
            let _ = dial.stop.send(Some(DONE));
            dial.task
        };
        std::mem::take(&mut self.dials)
            .into_values()
            .map(stop)
            .collect()
    }
}

impl Incoming {
    /// Waits for up to three seconds until closing connections have sent their queued messages.
    pub(crate) async fn drain(&mut self, tasks: Vec<JoinHandle<()>>) {
        let ended = async {
            for mut task in tasks {
                // Keep reading events while the connection closes, or it could block on the full event channel.
                loop {
                    tokio::select! {
                        _ = &mut task => break,
                        Some(_) = self.events.recv() => {}
                    }
                }
            }
        };
        // Unsent changes are uploaded when the document is next opened.
        let _ = timeout(CLOSE_TIME_MAX, ended).await;
    }
}

/// Waits until a time, or forever.
pub(crate) async fn at(instant: Option<Instant>) {
    match instant {
        Some(instant) => sleep_until(instant).await,
        None => std::future::pending().await,
    }
}
