//! A hostile client that sends raw WebSocket frames.

use std::net::{Ipv4Addr, SocketAddr};

use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::{
    Channel, Control, ErrorCode, Hello, Message, NodeId, PROTOCOL_VERSIONS, Role,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};

use crate::support::{name, soon};

/// The error codes that the relay sent before it closed a connection, and the close code.
pub(crate) type Ending = (Vec<ErrorCode>, Option<u16>);

/// One hostile connection.
pub(crate) struct Hostile {
    stream: TcpStream,
}

pub(crate) fn hello(token: Option<&str>) -> Message {
    Message::Hello(Hello {
        version_min: PROTOCOL_VERSIONS.0,
        version_max: PROTOCOL_VERSIONS.1,
        role: Role::Client,
        node: NodeId(0xbad),
        token: token.map(|token| token.as_bytes().to_vec()),
        agent: "test".into(),
    })
}

/// Decodes a relay's frame. Returns `None` for a control message.
pub(crate) fn decode(frame: &[u8]) -> Option<Message> {
    let is_control = Control::decode(frame).expect("a valid message").is_some();
    (!is_control).then(|| Message::decode(frame).expect("a valid message"))
}

pub(crate) fn open(channel: Channel, document: &str, own: Option<u64>) -> Message {
    Message::Open {
        channel,
        document: name(document),
        version: VersionVector::new(),
        own: own.map(ReplicaId::new),
    }
}

/// Builds a masked WebSocket frame. The mask is zero, so the payload bytes are unchanged.
pub(crate) fn frame(first: u8, length: &[u8], payload: &[u8]) -> Vec<u8> {
    let mut frame = vec![first];
    frame.extend_from_slice(length);
    frame[1] |= 0x80;
    frame.extend_from_slice(&[0; 4]);
    frame.extend_from_slice(payload);
    frame
}

/// Encodes a frame's payload length in the 64-bit form.
pub(crate) fn long(bytes: u64) -> Vec<u8> {
    [&[127][..], &bytes.to_be_bytes()].concat()
}

impl Hostile {
    /// Opens a TCP connection and sends nothing.
    pub(crate) async fn tcp(relay: SocketAddr, from: Ipv4Addr) -> Self {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind((from, 0).into()).expect("127/8 is loopback");
        let stream = soon("connected", socket.connect(relay)).await;
        let stream = stream.expect("it listens");
        stream.set_nodelay(true).expect("a socket");
        Self { stream }
    }

    /// Connects and completes the WebSocket handshake.
    pub(crate) async fn upgraded(relay: SocketAddr, from: Ipv4Addr) -> Self {
        let mut hostile = Self::tcp(relay, from).await;
        let request = "GET /sync HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\n\
                       Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
                       Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
        hostile.raw(request.as_bytes()).await;
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let byte = soon("an upgrade", hostile.stream.read_u8()).await;
            head.push(byte.expect("received"));
        }
        hostile
    }

    /// Connects and logs in with a valid token.
    pub(crate) async fn inside(relay: SocketAddr, from: Ipv4Addr, token: &str) -> Self {
        let mut hostile = Self::upgraded(relay, from).await;
        hostile.say(&hello(Some(token))).await;
        hostile
    }

    pub(crate) fn into_stream(self) -> TcpStream {
        self.stream
    }

    /// Sends bytes without framing. Ignores errors, because the relay may close the connection during the write.
    pub(crate) async fn raw(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes).await;
    }

    /// Sends a binary frame.
    pub(crate) async fn send(&mut self, payload: &[u8]) {
        self.raw(&frame(0x82, &long(payload.len() as u64), payload))
            .await;
    }

    pub(crate) async fn say(&mut self, message: &Message) {
        self.send(&message.encode()).await;
    }

    /// Sends a frame header that declares `length`, then up to `bytes` zeros. Returns how the relay closed the
    /// connection.
    pub(crate) async fn pour(mut self, first: u8, length: u64, bytes: usize) -> Ending {
        self.raw(&frame(first, &long(length), &[])).await;
        self.pour_on(&vec![0; 64 << 10], bytes >> 16).await
    }

    /// Sends `piece` up to `times` times while reading the replies. Returns how the relay closed the connection.
    pub(crate) async fn pour_on(self, piece: &[u8], times: usize) -> Ending {
        let (read, mut write) = self.stream.into_split();
        let pouring = async {
            for _ in 0..times {
                if write.write_all(piece).await.is_err() {
                    break;
                }
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            ending = listen(read) => ending,
            () = pouring => unreachable!("the sender never completes"),
        }
    }

    /// Reads until the relay closes the connection.
    pub(crate) async fn last_words(self) -> Ending {
        let (read, _write) = self.stream.into_split();
        listen(read).await
    }

    /// Reads messages until `want` returns a value.
    pub(crate) async fn until<T>(&mut self, what: &str, want: impl Fn(Message) -> Option<T>) -> T {
        soon(what, async {
            loop {
                let (_, payload) = read_frame(&mut self.stream).await.expect("still connected");
                if let Some(found) = decode(&payload).and_then(&want) {
                    return found;
                }
            }
        })
        .await
    }

    /// Waits until the relay acknowledges any change of `replica`.
    pub(crate) async fn acknowledged(&mut self, replica: u64) {
        self.until("an acknowledgement", |message| match message {
            Message::Ack { version, .. } => {
                (version.get(ReplicaId::new(replica)) > 0).then_some(())
            }
            _ => None,
        })
        .await;
    }

    /// The code of the next error that does not close the connection.
    pub(crate) async fn refusal(&mut self, what: &str) -> ErrorCode {
        let code = |message| match message {
            Message::Error { code, .. } => Some(code),
            _ => None,
        };
        self.until(what, code).await
    }
}

async fn listen(mut stream: impl tokio::io::AsyncRead + Unpin) -> Ending {
    let mut codes = Vec::new();
    let close = soon("it closes", async {
        loop {
            match read_frame(&mut stream).await {
                Some((8, payload)) => {
                    let code = payload.first_chunk().map(|code| u16::from_be_bytes(*code));
                    return code;
                }
                Some((_, payload)) => {
                    if let Ok(Message::Error { code, .. }) = Message::decode(&payload) {
                        codes.push(code);
                    }
                }
                None => return None,
            }
        }
    })
    .await;
    (codes, close)
}

/// Reads a frame and returns its opcode and payload, or `None` at the end of the stream.
pub(crate) async fn read_frame(
    stream: &mut (impl tokio::io::AsyncRead + Unpin),
) -> Option<(u8, Vec<u8>)> {
    let first = stream.read_u8().await.ok()?;
    let length = match stream.read_u8().await.ok()? {
        126 => u64::from(stream.read_u16().await.ok()?),
        127 => stream.read_u64().await.ok()?,
        short => u64::from(short),
    };
    let mut payload = vec![0; usize::try_from(length).expect("it fits")];
    stream.read_exact(&mut payload).await.ok()?;
    Some((first & 0x0f, payload))
}
