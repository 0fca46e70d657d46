//! Tests of the core against the scripted messages of one relay.

use driftwood_sync::{Control, Frame, Hello, LinkKind, Message, NodeId, PROTOCOL_VERSIONS, Role};

use super::*;

const LINK: LinkId = LinkId(1);
const NOW: Time = Time::from_millis(1_800_000_000_000);

/// The relay's channel for the document.
const THEIRS: u64 = 7;

fn name() -> DocumentName {
    DocumentName::new("trip").unwrap()
}

fn version(seq: u64) -> VersionVector {
    [(ReplicaId::new(1), seq)].into_iter().collect()
}

/// A client that has two changes of one open document.
struct Client {
    core: Core,
    sent: Vec<Message>,
    /// The client's channel for the document.
    channel: u64,
}

impl Client {
    /// Connects to a relay that has acknowledged `held` changes.
    fn connect(held: u64) -> Self {
        let mut core = Core::new(Config::new(Role::Client, NodeId(1)), Settings::NATIVE);
        let copy = LocalCopy {
            version: version(2),
            ..LocalCopy::default()
        };
        core.open(&name(), &copy, None);
        Self::connect_core(core, held)
    }

    fn connect_core(mut core: Core, held: u64) -> Self {
        let kind = LinkKind::Up;
        core.handle(Input::Connected { link: LINK, kind });
        let (sent, channel) = (Vec::new(), 0);
        let mut client = Self {
            core,
            sent,
            channel,
        };
        let hello = Message::Hello(Hello {
            version_min: PROTOCOL_VERSIONS.0,
            version_max: PROTOCOL_VERSIONS.1,
            role: Role::Relay,
            node: NodeId(2),
            token: None,
            agent: String::new(),
        });
        client.receive(&hello.encode());
        let Some(&Message::Open { channel, .. }) = client.sent.last() else {
            panic!("the client opens its document");
        };
        client.channel = channel;
        let open = Message::Open {
            channel: THEIRS,
            document: name(),
            version: version(held),
            own: None,
        };
        client.receive(&open.encode());
        client.acknowledge(held);
        client
    }

    fn receive(&mut self, frame: &Frame) {
        let bytes = frame.to_vec();
        self.core.handle(Input::Received { link: LINK, bytes });
        while let Some(command) = self.core.poll(NOW) {
            match command {
                Command::Send { frame, .. } => self.sent.push(Message::decode(&frame).unwrap()),
                Command::ReadClock => self.core.clock_read(NOW, NOW),
                _ => {}
            }
        }
    }

    fn acknowledge(&mut self, seq: u64) {
        let ack = Message::Ack {
            channel: THEIRS,
            level: Level::Relay,
            version: version(seq),
        };
        self.receive(&ack.encode());
    }

    fn refuse(&mut self, code: ErrorCode, value: u64) {
        let about = Some(self.channel);
        self.receive(&Message::Error { code, about, value }.encode());
    }

    fn status(&self) -> Status {
        self.core.status(&name()).unwrap()
    }
}

#[test]
fn a_full_disk_on_the_relay_is_no_fault_of_a_document_that_is_in_sync() {
    let mut client = Client::connect(2);
    client.refuse(ErrorCode::StorageFull, 0);
    assert_eq!(client.status().fault, None);
}

#[test]
fn a_full_disk_on_the_relay_is_a_fault_until_the_unsent_changes_are_acknowledged() {
    let mut client = Client::connect(1);
    client.refuse(ErrorCode::StorageFull, 0);
    let code = client.status().error().map(|it| it.code);
    assert_eq!(code, Some(ErrorCode::StorageFull));
    client.acknowledge(2);
    assert_eq!(client.status().fault, None);
}

#[test]
fn changes_stay_refused_with_read_access_when_the_relay_requests_them_again() {
    let mut client = Client::connect(1);
    let status = Control::Status {
        about: client.channel,
        right: Some(Right::Read),
        bytes: 0,
    };
    client.receive(&status.encode());
    client.refuse(ErrorCode::Forbidden, 0);
    let gap = Message::Gap {
        channel: THEIRS,
        version: version(1),
    };
    client.receive(&gap.encode());
    assert!(client.status().is_refused);
    client.acknowledge(2);
    assert!(!client.status().is_refused);
}

#[test]
fn the_client_states_its_time_to_a_relay_that_finds_it_ahead() {
    let mut client = Client::connect(1);
    client.refuse(ErrorCode::ClockAhead, NOW.as_millis());
    let statement = Message::Error {
        code: ErrorCode::ClockAhead,
        about: None,
        value: NOW.as_millis(),
    };
    assert!(client.sent.contains(&statement));
}

#[test]
fn unpolled_versions_share_one_call_and_reach_a_later_link() {
    let mut core = Core::new(Config::new(Role::Client, NodeId(1)), Settings::NATIVE);
    let copy = LocalCopy {
        is_volatile: true,
        ..LocalCopy::default()
    };
    core.open(&name(), &copy, None);
    while core.poll(NOW).is_some() {}
    for seq in 1..=30 {
        core.applied(&name(), &version(seq));
    }
    assert!(!core.has_backlog());
    let client = Client::connect_core(core, 0);
    let is_current =
        |it: &Message| matches!(it, Message::Open { version: sent, .. } if *sent == version(30));
    assert!(client.sent.iter().any(is_current));
}
