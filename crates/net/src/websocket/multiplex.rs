//! Multiplexes logical connections (*sublinks*) over one accepted WebSocket, so that a browser's tabs can share it.
//!
//! The node sees each sublink as an ordinary link, with its own handshake, login and limits. All sublinks end with the
//! connection. docs/reference/protocol.md specifies the frames.

use std::future::{Future, poll_fn};
use std::net::IpAddr;
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Poll;

use bytes::Bytes;
use driftwood_sync::{Input, LinkId, LinkKind};
use futures_util::task::AtomicWaker;
use futures_util::{Sink, SinkExt as _};
use tokio::time::Instant;
use tokio_tungstenite::tungstenite::Message;

use crate::connection::send_queue::{Close, Next, SendQueue, Transport};
use crate::connection::{Closed, Links};

const ATTACH: u8 = 0x80;
const CARRY: u8 = 0x81;
const DETACH: u8 = 0x82;

/// The maximum number of logical connections (sublinks) multiplexed over one WebSocket at a time.
const SUBLINKS_MAX: usize = 64;

#[derive(Clone)]
pub(super) struct Sublink {
    number: u16,
    link: LinkId,
    outbox: SendQueue,
    started: Instant,
}

#[derive(Default)]
struct State {
    open: Vec<Sublink>,
    /// The highest number given to a multiplexed connection so far. Numbers are never reused, so a late frame cannot
    /// reach the wrong connection.
    last: u16,
}

/// The logical connections (sublinks) multiplexed over one WebSocket.
#[derive(Default)]
pub(super) struct Sublinks {
    state: Mutex<State>,
    /// Wakes the writer task when a multiplexed connection is added, so that the task also polls the new send queue.
    writer: AtomicWaker,
}

impl Sublinks {
    /// Returns the link that a received frame belongs to and the message in it, or `None` if the frame needs no further action.
    ///
    /// A frame that is not a valid multiplexing frame is assigned to `carrier`, the WebSocket's own link. The sync `Node`
    /// rejects it there if it is malformed.
    pub(super) async fn route(
        &self,
        links: &Links,
        carrier: LinkId,
        address: Option<IpAddr>,
        frame: Bytes,
    ) -> Option<(LinkId, Bytes)> {
        let [tag @ ATTACH..=DETACH, low, high, ref message @ ..] = *frame else {
            return Some((carrier, frame));
        };
        let number = u16::from_le_bytes([low, high]);
        // Numbers start at 1, so this is not a late frame for a closed sublink.
        if number == 0 {
            return Some((carrier, frame));
        }
        let (is_new, has_room, sublink) = {
            let state = self.state();
            let sublink = state.open.iter().find(|it| it.number == number);
            let has_room = state.open.len() < SUBLINKS_MAX;
            (number > state.last, has_room, sublink.cloned())
        };
        // Frames for a closed multiplexed connection are ignored: the client may have sent them before it received the
        // relay's `DETACH` frame.
        match (tag, is_new, message) {
            (CARRY, false, _) => return Some((sublink?.link, frame.slice(3..))),
            (ATTACH, true, []) if has_room => Box::pin(self.attach(links, number, address)).await?,
            (DETACH, false, []) => Box::pin(self.end(links, &sublink?, None)).await,
            _ => return Some((carrier, frame)),
        }
        None
    }

    async fn attach(&self, links: &Links, number: u16, address: Option<IpAddr>) -> Option<()> {
        // Cancel safety: no await separates the completion of `begin` from adding the logical connection to `state.open`.
        // `end_all` therefore closes that connection even if this future is dropped.
        let begun = links.begin(
            LinkKind::Down,
            None,
            links.outbox(LinkKind::Down, Transport::WebSocket),
        );
        let (link, outbox) = begun.await?;
        {
            let mut state = self.state();
            state.last = number;
            state.open.push(Sublink {
                number,
                link,
                outbox,
                started: Instant::now(),
            });
        }
        self.writer.wake();
        let address = address?;
        links.input(Input::Address { link, address }).await
    }

    /// Waits until at least one multiplexed connection (sublink) has frames to write.
    pub(super) fn next(&self) -> impl Future<Output = Vec<(Sublink, Next)>> + '_ {
        poll_fn(|context| {
            self.writer.register(context.waker());
            let mut ready = Vec::new();
            for sublink in &self.state().open {
                if let Poll::Ready(next) = pin!(sublink.outbox.next()).poll(context) {
                    ready.push((sublink.clone(), next));
                }
            }
            if ready.is_empty() {
                Poll::Pending
            } else {
                Poll::Ready(ready)
            }
        })
    }

    /// Writes the queued frames that [`Self::next`] returned. Returns `None` if the socket has failed or the node has stopped.
    pub(super) async fn write(
        &self,
        links: &Links,
        sink: &mut (impl Sink<Message> + Unpin),
        ready: Vec<(Sublink, Next)>,
    ) -> Option<()> {
        for (sublink, next) in ready {
            let wrap = |tag: u8, message: &[u8]| {
                let frame = [&[tag][..], &sublink.number.to_le_bytes(), message].concat();
                Message::Binary(frame.into())
            };
            match next {
                Next::Frames(frames) => {
                    let mut bytes = 0;
                    for (_, frame) in frames {
                        bytes += frame.len();
                        sink.feed(wrap(CARRY, &frame)).await.ok()?;
                    }
                    if sublink.outbox.sent(bytes) {
                        links.input(Input::Drained { link: sublink.link }).await?;
                    }
                }
                Next::Close(close) => {
                    self.end(links, &sublink, Some(close)).await;
                    sink.feed(wrap(DETACH, &[])).await.ok()?;
                }
            }
        }
        sink.flush().await.ok()
    }

    /// Closes the logical connections (sublinks) that were still open when the WebSocket closed.
    pub(super) async fn end_all(&self, links: &Links) {
        let open = self.state().open.clone();
        for sublink in &open {
            self.end(links, sublink, None).await;
        }
    }

    async fn end(&self, links: &Links, sublink: &Sublink, close: Option<Close>) {
        let ended = Closed {
            duration: sublink.started.elapsed(),
            close,
            remote_code: None,
        };
        links
            .end(sublink.link, LinkKind::Down, Transport::WebSocket, ended)
            .await;
        // Remove the multiplexed connection last, so that `end_all` still closes it if this future is dropped earlier.
        self.state().open.retain(|it| it.number != sublink.number);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use driftwood_sync::{ErrorCode, Limits};
    use futures_util::StreamExt as _;
    use tokio::io::DuplexStream;
    use tokio::sync::mpsc::Receiver;
    use tokio_tungstenite::WebSocketStream;
    use tokio_tungstenite::tungstenite::protocol::Role;

    use super::*;
    use crate::connection::{Event, SendQueues};

    /// An accepted test connection: the client's WebSocket, and the relay side's event queue and send queues.
    struct Connection {
        client: WebSocketStream<DuplexStream>,
        events: Receiver<Event>,
        send_queues: SendQueues,
    }

    impl Connection {
        async fn accept() -> (Self, LinkId) {
            let (links, events) = Links::new(Limits::default());
            let (near, far) = tokio::io::duplex(1 << 16);
            let server = WebSocketStream::from_raw_socket(far, Role::Server, None).await;
            tokio::spawn(links.drive(server, LinkKind::Down, None, std::future::pending()));
            let mut connection = Self {
                client: WebSocketStream::from_raw_socket(near, Role::Client, None).await,
                events,
                send_queues: SendQueues::default(),
            };
            let carrier = connection.connected().await;
            (connection, carrier)
        }

        async fn input(&mut self) -> Input {
            let event = self.events.recv().await.expect("the connection runs");
            self.send_queues.apply(event).0
        }

        async fn connected(&mut self) -> LinkId {
            match self.input().await {
                Input::Connected { link, .. } => link,
                other => panic!("{other:?}"),
            }
        }

        async fn disconnected(&mut self) -> LinkId {
            match self.input().await {
                Input::Disconnected { link } => link,
                other => panic!("{other:?}"),
            }
        }

        async fn received(&mut self) -> (LinkId, Vec<u8>) {
            match self.input().await {
                Input::Received { link, bytes } => (link, bytes),
                other => panic!("{other:?}"),
            }
        }

        async fn send(&mut self, frame: &[u8]) {
            let frame = Message::Binary(frame.to_vec().into());
            self.client.send(frame).await.expect("the socket is open");
        }

        async fn attach(&mut self, number: u8) -> LinkId {
            self.send(&[ATTACH, number, 0]).await;
            self.connected().await
        }

        async fn frame(&mut self) -> Vec<u8> {
            let frame = self.client.next().await.expect("the socket is open");
            frame.expect("a valid frame").into_data().into()
        }
    }

    #[tokio::test]
    async fn multiplexed_connections_deliver_messages_and_close_independently() {
        let (mut it, carrier) = Connection::accept().await;
        let [first, second, third] = [it.attach(1).await, it.attach(2).await, it.attach(3).await];
        it.send(&[CARRY, 2, 0, 7, 8]).await;
        assert_eq!(it.received().await, (second, vec![7, 8]));

        it.send_queues.send(first, None, [9].into());
        it.send_queues
            .close(first, 4401, ErrorCode::Unauthenticated);
        assert_eq!(it.frame().await, [CARRY, 1, 0, 9]);
        assert_eq!(it.frame().await, [DETACH, 1, 0]);
        assert_eq!(it.disconnected().await, first);

        it.send(&[DETACH, 2, 0]).await;
        assert_eq!(it.disconnected().await, second);
        for late in [&[CARRY, 1, 0, 7][..], &[DETACH, 1, 0], &[CARRY, 2, 0, 7]] {
            it.send(late).await;
        }
        it.send(&[5]).await;
        assert_eq!(it.received().await, (carrier, vec![5]));

        it.client.close(None).await.expect("the socket is open");
        assert_eq!(it.disconnected().await, third);
    }

    #[tokio::test]
    async fn congested_multiplexed_connection_reports_when_its_queue_drains() {
        let (mut it, _) = Connection::accept().await;
        let sublink = it.attach(1).await;
        let frame = vec![0; Limits::default().backlog_bytes + 1];
        let pressure = it.send_queues.send(sublink, None, frame.into());
        assert!(matches!(pressure, Some(Input::Congested { link }) if link == sublink));
        it.frame().await;
        assert!(matches!(it.input().await, Input::Drained { link } if link == sublink));
    }

    #[tokio::test]
    async fn invalid_multiplex_frames_are_delivered_as_plain_websocket_messages() {
        let (mut it, carrier) = Connection::accept().await;
        it.attach(1).await;
        let (reused, unknown, trailing) = ([ATTACH, 1, 0], [CARRY, 2, 0, 7], [ATTACH, 2, 0, 7]);
        for frame in [&reused[..], &unknown, &trailing, &[DETACH, 1]] {
            it.send(frame).await;
            assert_eq!(it.received().await, (carrier, frame.to_vec()));
        }
        for number in 2..=64 {
            it.attach(number).await;
        }
        it.send(&[ATTACH, 65, 0]).await;
        assert_eq!(it.received().await, (carrier, vec![ATTACH, 65, 0]));
    }
}
