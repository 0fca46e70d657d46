//! Authentication, access rights and the ownership of replica IDs.

use std::time::Duration;

use driftwood_crdt::{Delta, Doc, ReplicaId, VersionVector};
use driftwood_sync::{
    Channel, Config, ErrorCode, Grant, Hello, Input, LinkId, LinkKind, Message, Node, NodeId,
    Output, PROTOCOL_VERSIONS, Rate, Right, Rights, Role, Scope, Time, Token,
};

use crate::lone::sent;
use crate::world::name;
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

const ADA: LinkId = LinkId(1);
const BOB: LinkId = LinkId(2);

fn hello(role: Role, node: u64, token: Option<&str>) -> Message {
    Message::Hello(Hello {
        version_min: PROTOCOL_VERSIONS.0,
        version_max: PROTOCOL_VERSIONS.1,
        role,
        node: NodeId(node),
        token: token.map(|token| token.as_bytes().to_vec()),
        agent: String::new(),
    })
}

fn rights(principal: &str, right: Right) -> Rights {
    Rights {
        principal: principal.into(),
        relay: false,
        grants: vec![Grant {
            scope: Scope::Prefix("notes/".into()),
            right,
        }],
        expires: None,
    }
}

/// A relay that requires authentication.
struct Guarded {
    node: Node,
    now: Time,
}

impl Guarded {
    fn new() -> Self {
        Self::with(|_| {})
    }

    fn with(setup: impl FnOnce(&mut Config)) -> Self {
        let mut config = Config::new(Role::Relay, NodeId(1));
        config.guarded = true;
        setup(&mut config);
        Self {
            node: Node::new(config),
            now: Time::from_millis(1_700_000_000_000),
        }
    }

    fn input(&mut self, input: Input) -> Vec<Output> {
        self.node.handle(self.now, input).collect()
    }

    fn connect(&mut self, link: LinkId, kind: LinkKind) -> Vec<Output> {
        self.input(Input::Connected { link, kind })
    }

    fn say(&mut self, link: LinkId, message: &Message) -> Vec<Output> {
        let bytes = message.encode().to_vec();
        self.input(Input::Received { link, bytes })
    }

    /// Connects a client and admits it with these rights.
    fn join(&mut self, link: LinkId, rights: Rights) {
        self.connect(link, LinkKind::Down);
        let outputs = self.say(link, &hello(Role::Client, 10 + link.0, Some("sesame")));
        let token = Token(b"sesame".to_vec());
        assert_eq!(outputs, [Output::Login { link, token }]);
        self.input(Input::Admitted { link, rights });
        assert!(self.is_up(link));
    }

    fn open(&mut self, link: LinkId, document: &str, own: Option<u64>) -> Vec<Output> {
        self.say(
            link,
            &Message::Open {
                channel: 4,
                document: name(document),
                version: VersionVector::new(),
                own: own.map(ReplicaId::new),
            },
        )
    }

    fn delta(&mut self, link: LinkId, delta: Vec<u8>) -> Vec<Output> {
        let delta = delta.into();
        self.say(link, &Message::Delta { channel: 4, delta })
    }

    fn is_up(&self, link: LinkId) -> bool {
        self.node.links().any(|info| info.link == link)
    }
}

/// Returns the first change of a replica.
fn change(replica: u64) -> Vec<u8> {
    let mut doc = Doc::new(ReplicaId::new(replica));
    let mut edit = doc.edit(1_000);
    edit.text("body").insert(0, "hello").unwrap();
    edit.commit().encode()
}

/// Returns the first change of a replica, and its whole state after a second change.
fn two_changes(replica: u64) -> (Vec<u8>, Vec<u8>) {
    let mut doc = Doc::new(ReplicaId::new(replica));
    let mut changes = Vec::new();
    for _ in 0..2 {
        let mut edit = doc.edit(1_000);
        edit.text("body").insert(0, "hello").unwrap();
        changes.push(edit.commit().encode());
    }
    let both = doc.delta_since(&VersionVector::new()).encode();
    (changes.swap_remove(0), both)
}

fn told(outputs: &[Output]) -> Vec<(ErrorCode, Option<Channel>)> {
    let errors = sent(outputs)
        .into_iter()
        .filter_map(|message| match message {
            Message::Error { code, about, .. } => Some((code, about)),
            _ => None,
        });
    errors.collect()
}

fn closed(outputs: &[Output]) -> Option<(u16, ErrorCode)> {
    outputs.iter().find_map(|output| match output {
        Output::Disconnect { code, reason, .. } => Some((*code, *reason)),
        _ => None,
    })
}

fn is_stored(outputs: &[Output]) -> bool {
    let mut outputs = outputs.iter();
    outputs.any(|output| matches!(output, Output::Store { .. }))
}

const STRANGER: Option<(u16, ErrorCode)> = Some((4401, ErrorCode::Unauthenticated));
const FORGER: Option<(u16, ErrorCode)> = Some((4403, ErrorCode::ForgedReplica));

#[test]
fn a_missing_or_invalid_token_closes_the_link() {
    let mut relay = Guarded::new();
    relay.connect(ADA, LinkKind::Down);
    let outputs = relay.say(ADA, &hello(Role::Client, 2, None));
    assert_eq!(closed(&outputs), STRANGER);

    relay.connect(BOB, LinkKind::Down);
    relay.say(BOB, &hello(Role::Client, 2, Some("guess")));
    let outputs = relay.input(Input::Denied { link: BOB });
    assert_eq!(closed(&outputs), STRANGER);
    assert!(!relay.is_up(BOB));
}

#[test]
fn message_before_authentication_completes_closes_the_link() {
    let mut relay = Guarded::new();
    relay.connect(ADA, LinkKind::Down);
    relay.say(ADA, &hello(Role::Client, 2, Some("sesame")));
    assert_eq!(closed(&relay.open(ADA, "notes/a", None)), STRANGER);
}

#[test]
fn a_forbidden_document_does_not_block_other_documents() {
    let mut relay = Guarded::new();
    relay.join(ADA, rights("ada", Right::Write));
    let outputs = relay.open(ADA, "plans", None);
    assert_eq!(told(&outputs), [(ErrorCode::Forbidden, Some(4))]);
    assert!(
        relay.delta(ADA, change(5)).is_empty(),
        "deltas on a refused channel are ignored"
    );
    assert!(told(&relay.open(ADA, "notes/a", None)).is_empty());
    assert!(is_stored(&relay.delta(ADA, change(5))));
}

#[test]
fn read_only_client_cannot_upload_whole_or_chunked_deltas() {
    let mut relay = Guarded::new();
    relay.join(ADA, rights("ada", Right::Read));
    relay.join(BOB, rights("bob", Right::Write));
    relay.open(ADA, "notes/a", None);
    relay.open(BOB, "notes/a", None);
    let outputs = relay.delta(ADA, change(5));
    assert_eq!(told(&outputs), [(ErrorCode::Forbidden, Some(4))]);
    assert!(!is_stored(&outputs) && relay.is_up(ADA));
    let part = Message::Part(driftwood_sync::Part {
        channel: 4,
        hash: 1,
        total: 300_000,
        offset: 0,
        bytes: vec![1; 100].into(),
    });
    let outputs = relay.say(ADA, &part);
    assert_eq!(told(&outputs), [(ErrorCode::Forbidden, Some(4))]);
    assert!(is_stored(&relay.delta(BOB, change(6))));
}

#[test]
fn an_authenticating_relay_forwards_only_durable_changes() {
    let mut relay = Guarded::new();
    relay.join(ADA, rights("ada", Right::Read));
    relay.join(BOB, rights("bob", Right::Write));
    relay.open(ADA, "notes/a", None);
    relay.open(BOB, "notes/a", None);
    let to_ada = |outputs: &[Output]| {
        let to_ada = |output: &&Output| matches!(output, Output::Send { link, .. } if *link == ADA);
        let frames: Vec<Output> = outputs.iter().filter(to_ada).cloned().collect();
        let is_delta = |message: &Message| matches!(message, Message::Delta { .. });
        sent(&frames).iter().any(is_delta)
    };
    assert!(!to_ada(&relay.delta(BOB, change(6))));
    let version = Delta::decode(&change(6)).unwrap().to().clone();
    let document = name("notes/a");
    let outputs = relay.input(Input::Flushed { document, version });
    assert!(to_ada(&outputs), "{outputs:?}");
}

#[test]
fn a_login_expires_unless_the_same_principal_renews_it() {
    let until = |relay: &Guarded, seconds| Rights {
        expires: Some(relay.now + Duration::from_secs(seconds)),
        ..rights("ada", Right::Write)
    };
    let mut relay = Guarded::new();
    let first = until(&relay, 3);
    relay.join(ADA, first.clone());
    assert_eq!(relay.node.next_deadline(), first.expires);
    relay.now = relay.now + Duration::from_secs(2);

    let token = Token(b"fresh".to_vec());
    let outputs = relay.say(
        ADA,
        &Message::Login {
            token: token.clone(),
        },
    );
    assert_eq!(outputs, [Output::Login { link: ADA, token }]);
    let rights = until(&relay, 5);
    relay.input(Input::Admitted { link: ADA, rights });
    relay.now = relay.now + Duration::from_secs(4);
    relay.input(Input::Tick);
    assert!(relay.is_up(ADA), "the new expiry applies");
    relay.now = relay.now + Duration::from_secs(1);
    assert_eq!(closed(&relay.input(Input::Tick)), STRANGER);

    let mut relay = Guarded::new();
    relay.join(ADA, self::rights("ada", Right::Write));
    let rights = self::rights("bob", Right::Write);
    let outputs = relay.input(Input::Admitted { link: ADA, rights });
    assert_eq!(closed(&outputs), STRANGER);
}

#[test]
fn an_expired_login_is_refused() {
    let mut relay = Guarded::new();
    relay.connect(ADA, LinkKind::Down);
    relay.say(ADA, &hello(Role::Client, 2, Some("old")));
    let rights = Rights {
        expires: Some(relay.now),
        ..rights("ada", Right::Write)
    };
    let outputs = relay.input(Input::Admitted { link: ADA, rights });
    assert_eq!(closed(&outputs), STRANGER);
}

#[test]
fn a_new_token_can_widen_or_narrow_the_rights() {
    let mut relay = Guarded::new();
    relay.join(ADA, rights("ada", Right::Read));
    relay.open(ADA, "notes/a", None);
    let more = rights("ada", Right::Write);
    let outputs = relay.input(Input::Admitted {
        link: ADA,
        rights: more,
    });
    // After the upgrade to write access, the relay requests the changes that the client could not upload before.
    assert!(
        matches!(sent(&outputs)[..], [Message::Gap { .. }]),
        "{outputs:?}"
    );
    let mut less = rights("ada", Right::Read);
    less.grants.clear();
    let outputs = relay.input(Input::Admitted {
        link: ADA,
        rights: less,
    });
    assert_eq!(told(&outputs), [(ErrorCode::Forbidden, Some(4))]);
    assert!(relay.delta(ADA, change(5)).is_empty() && relay.is_up(ADA));
}

#[test]
fn a_replica_id_belongs_to_its_first_writer() {
    let mut relay = Guarded::new();
    relay.join(ADA, rights("ada", Right::Write));
    relay.join(BOB, rights("bob", Right::Write));
    relay.open(ADA, "notes/a", Some(5));
    let outputs = relay.delta(ADA, change(5));
    let bound = Output::Bind {
        document: name("notes/a"),
        replica: ReplicaId::new(5),
        principal: "ada".into(),
    };
    let at = |wanted: &Output| outputs.iter().position(|output| output == wanted);
    let store = outputs
        .iter()
        .position(|output| matches!(output, Output::Store { .. }));
    assert!(at(&bound).is_some() && at(&bound) < store, "{outputs:?}");

    // Bob may resend Ada's stored change, but may not upload new changes under her replica ID.
    relay.open(BOB, "notes/a", Some(6));
    assert!(closed(&relay.delta(BOB, change(5))).is_none());
    let (_, forged) = two_changes(5);
    let outputs = relay.delta(BOB, forged.clone());
    assert_eq!(told(&outputs), [(ErrorCode::Forbidden, Some(4))]);
    assert!(!is_stored(&outputs) && relay.is_up(BOB));

    // Bob also may not declare Ada's replica ID as his own when he opens the document.
    let again = LinkId(3);
    relay.join(again, rights("bob", Right::Write));
    let outputs = relay.open(again, "notes/a", Some(5));
    assert_eq!(told(&outputs), [(ErrorCode::ForgedReplica, Some(4))]);
    assert_eq!(closed(&outputs), FORGER);

    // An admin of the document may upload other users' changes, to restore what the relay has lost.
    let admin = LinkId(4);
    relay.join(admin, rights("root", Right::Admin));
    relay.open(admin, "notes/a", None);
    assert!(is_stored(&relay.delta(admin, forged)));
}

/// A relay records a rollback of its store as a replica ownership record with a reserved principal name. A user with
/// such a name must not be able to forge that record.
#[test]
fn user_name_that_imitates_a_rollback_record_is_not_stored_as_replica_owner() {
    let mut relay = Guarded::new();
    let principal = format!("\0note rollback 0 {}", relay.now.as_millis());
    relay.join(ADA, rights(&principal, Right::Write));
    relay.open(ADA, "notes/a", Some(5));
    let outputs = relay.delta(ADA, change(5));
    let binds = |output: &Output| matches!(output, Output::Bind { .. });
    assert!(is_stored(&outputs) && !outputs.iter().any(binds));
}

/// Bob can hold Ada's unsent changes if they also sync directly, or if he signs in on her device.
#[test]
fn delta_with_another_users_changes_is_refused_until_that_user_uploads_them() {
    let mut relay = Guarded::new();
    relay.join(ADA, rights("ada", Right::Write));
    relay.join(BOB, rights("bob", Right::Write));
    relay.open(ADA, "notes/a", Some(5));
    relay.open(BOB, "notes/a", Some(6));
    let (first, both) = two_changes(5);
    relay.delta(ADA, first);
    let mut bobs = Doc::new(ReplicaId::new(6));
    bobs.merge_encoded(&both).unwrap();
    let mut edit = bobs.edit(1_000);
    edit.text("body").insert(0, "and bob").unwrap();
    drop(edit.commit());
    let all = bobs.delta_since(&VersionVector::new()).encode();
    let outputs = relay.delta(BOB, all.clone());
    assert_eq!(told(&outputs), [(ErrorCode::Forbidden, Some(4))]);
    assert!(!is_stored(&outputs) && relay.is_up(BOB));

    let outputs = relay.delta(ADA, both);
    assert!(matches!(sent_to(BOB, &outputs)[..], [Message::Gap { .. }]));
    assert!(is_stored(&relay.delta(BOB, all)));
}

#[test]
fn users_with_each_others_unsent_changes_do_not_deadlock() {
    each_holds_the_others(false);
}

#[test]
fn forwarded_changes_beyond_the_version_claimed_by_their_author_are_refused() {
    each_holds_the_others(true);
}

/// Runs a scenario in which Ada and Bob each have changes by the other that the relay lacks, as if they had synced
/// through a relay that no longer exists. With `is_forged`, Bob uploads more of Ada's changes than she has reported.
fn each_holds_the_others(is_forged: bool) {
    const EVE: LinkId = LinkId(3);
    let mut relay = Guarded::new();
    let write = |doc: &mut Doc| {
        let mut edit = doc.edit(1_000);
        edit.text("body").insert(0, "x").unwrap();
        edit.commit().encode()
    };
    let [mut ada, mut bob] = [5, 6].map(|id| Doc::new(ReplicaId::new(id)));
    for (link, who, own) in [(ADA, "ada", 5), (BOB, "bob", 6), (EVE, "eve", 7)] {
        relay.join(link, rights(who, Right::Write));
        relay.open(link, "notes/a", Some(own));
    }
    relay.delta(ADA, write(&mut ada));
    relay.delta(BOB, write(&mut bob));
    let all = |doc: &Doc| doc.delta_since(&VersionVector::new()).encode();
    write(&mut ada);
    write(&mut bob);
    let adas = all(&ada);
    ada.merge_without_events(&all(&bob)).unwrap();
    bob.merge_without_events(&adas).unwrap();
    let mut more = ada.clone();
    write(&mut more);
    assert!(!is_stored(&relay.delta(ADA, all(&ada))));
    assert!(
        !is_stored(&relay.delta(EVE, adas)),
        "Ada's refused delta has no changes of Eve"
    );
    if is_forged {
        assert!(
            !is_stored(&relay.delta(BOB, all(&more))),
            "the delta has more changes of Ada than she has reported"
        );
        return;
    }
    let outputs = relay.delta(BOB, all(&bob));
    assert!(is_stored(&outputs) && told(&outputs).is_empty());
    assert!(matches!(sent_to(ADA, &outputs)[..], [Message::Gap { .. }]));
}

#[test]
fn refused_upload_is_requested_again_when_two_users_hold_each_others_changes() {
    let mut relay = Guarded::new();
    let mut docs = [1, 2, 3].map(|id| Doc::new(ReplicaId::new(id)));
    let mut states = Vec::new();
    for (id, doc) in (1..).zip(&mut docs) {
        relay.join(LinkId(id), rights(&id.to_string(), Right::Write));
        relay.open(LinkId(id), "notes/a", Some(id));
        let (first, both) = two_changes(id);
        relay.delta(LinkId(id), first);
        doc.merge_without_events(&both).unwrap();
        states.push(both);
    }
    // Ada holds a change by Bob that the relay lacks. Bob holds changes by Ada and by a third user that the relay lacks.
    let mut outputs = Vec::new();
    for ((id, doc), count) in (1..).zip(&mut docs).zip([2, 3]) {
        for delta in &states[..count] {
            doc.merge_without_events(delta).unwrap();
        }
        outputs = relay.delta(LinkId(id), doc.whole().encode());
        assert!(!is_stored(&outputs));
    }
    assert!(matches!(sent_to(ADA, &outputs)[..], [Message::Gap { .. }]));
    assert!(is_stored(&relay.delta(ADA, docs[0].whole().encode())));
}

fn sent_to(to: LinkId, outputs: &[Output]) -> Vec<Message> {
    let is_to = |output: &&Output| matches!(output, Output::Send { link, .. } if *link == to);
    sent(&outputs.iter().filter(is_to).cloned().collect::<Vec<_>>())
}

#[test]
fn a_reader_may_forward_changes_that_the_relay_already_has() {
    let mut relay = Guarded::new();
    relay.join(ADA, rights("ada", Right::Read));
    relay.join(BOB, rights("bob", Right::Write));
    relay.open(ADA, "notes/a", Some(5));
    relay.open(BOB, "notes/a", Some(6));
    let (first, both) = two_changes(6);
    relay.delta(BOB, first.clone());
    assert_eq!(told(&relay.delta(ADA, first)), []);
    // If Ada forwards Bob's change before Bob uploads it, the relay refuses her delta only until Bob's upload arrives.
    assert!(!is_stored(&relay.delta(ADA, both.clone())));
    let outputs = relay.delta(BOB, both);
    assert!(matches!(sent_to(ADA, &outputs)[..], [Message::Gap { .. }]));
}

#[test]
fn presence_under_another_users_node_id_is_dropped() {
    const EVE: LinkId = LinkId(3);
    let mut relay = Guarded::new();
    relay.join(ADA, rights("ada", Right::Read));
    relay.join(BOB, rights("bob", Right::Read));
    relay.connect(EVE, LinkKind::Down);
    relay.say(EVE, &hello(Role::Client, 10 + ADA.0, Some("sesame")));
    relay.input(Input::Admitted {
        link: EVE,
        rights: rights("eve", Right::Read),
    });
    for link in [ADA, BOB, EVE] {
        relay.open(link, "notes/a", None);
    }
    for (link, count, is_told) in [(ADA, 1, true), (EVE, 1 << 50, false), (ADA, 2, true)] {
        let presence = Message::Presence {
            channel: 4,
            peer: NodeId(10 + ADA.0),
            count,
            state: Some([1].into()),
        };
        let outputs = relay.say(link, &presence);
        assert_eq!(sent_to(BOB, &outputs).len(), usize::from(is_told));
    }
}

#[test]
fn replica_ownership_survives_a_restart() {
    let mut relay = Guarded::new();
    relay.input(Input::Open {
        document: name("notes/a"),
        version: VersionVector::from_iter([(ReplicaId::new(5), 1)]),
        own: None,
    });
    relay.input(Input::Bound {
        document: name("notes/a"),
        replica: ReplicaId::new(5),
        principal: "ada".into(),
    });
    relay.join(BOB, rights("bob", Right::Write));
    assert_eq!(closed(&relay.open(BOB, "notes/a", Some(5))), FORGER);
}

#[test]
fn a_client_changes_its_replica_id_after_a_forged_replica_error() {
    let mut client = Node::new(Config::new(Role::Client, NodeId(3)));
    let now = Time::from_millis(5_000);
    let (document, own) = (name("notes/a"), ReplicaId::new(5));
    let mut step = |input| -> Vec<Output> { client.handle(now, input).collect() };
    step(Input::Open {
        document: document.clone(),
        version: VersionVector::new(),
        own: Some(own),
    });
    let kind = LinkKind::Up;
    step(Input::Connected { link: ADA, kind });
    let bytes = hello(Role::Relay, 1, None).encode().to_vec();
    let opened = sent(&step(Input::Received { link: ADA, bytes }));
    let [
        Message::Open {
            channel,
            own: Some(said),
            ..
        },
    ] = opened[..]
    else {
        panic!("{opened:?}");
    };
    assert_eq!(said, own);
    let error = Message::Error {
        code: ErrorCode::ForgedReplica,
        about: Some(channel),
        value: 0,
    };
    let bytes = error.encode().to_vec();
    let outputs = step(Input::Received { link: ADA, bytes });
    let forked = Output::Forked {
        document: document.clone(),
        replica: own,
    };
    assert!(outputs.contains(&forked), "{outputs:?}");
    // The client declares its new replica ID to the relay.
    let outputs = step(Input::Open {
        document,
        version: VersionVector::new(),
        own: Some(ReplicaId::new(6)),
    });
    assert!(
        matches!(sent(&outputs)[..], [Message::Open { own: Some(own), .. }] if own == ReplicaId::new(6)),
        "{outputs:?}"
    );
}

fn a_relays_rights() -> Rights {
    Rights {
        relay: true,
        ..rights("relay-2", Right::Admin)
    }
}

fn logins(outputs: &[Output]) -> usize {
    let messages = sent(outputs);
    let logins = messages
        .iter()
        .filter(|message| matches!(message, Message::Login { .. }));
    logins.count()
}

#[test]
fn a_relay_sends_its_token_only_to_other_relays() {
    let mut relay = Guarded::with(|config| config.token = Some(b"ours".to_vec()));
    // The peer of an incoming connection is not yet authenticated, so the relay's `Hello` carries no token.
    let outputs = relay.connect(ADA, LinkKind::Down);
    assert!(
        matches!(&sent(&outputs)[..], [Message::Hello(hello)] if hello.token.is_none()),
        "{outputs:?}"
    );
    relay.say(ADA, &hello(Role::Relay, 9, Some("theirs")));
    let rights = a_relays_rights();
    let outputs = relay.input(Input::Admitted { link: ADA, rights });
    assert_eq!(logins(&outputs), 1);
    let first = sent(&outputs).into_iter().next();
    assert!(
        matches!(first, Some(Message::Login { .. })),
        "`Login` is the first message"
    );
    // A client never receives the relay's token.
    relay.connect(BOB, LinkKind::Down);
    relay.say(BOB, &hello(Role::Client, 8, Some("sesame")));
    let rights = self::rights("bob", Right::Admin);
    let outputs = relay.input(Input::Admitted { link: BOB, rights });
    assert_eq!(logins(&outputs), 0);
}

#[test]
fn peer_relay_on_an_outgoing_connection_must_authenticate() {
    let mut relay = Guarded::with(|config| config.token = Some(b"ours".to_vec()));
    let outputs = relay.connect(ADA, LinkKind::Mesh);
    assert!(
        matches!(&sent(&outputs)[..], [Message::Hello(hello)] if hello.token.is_some()),
        "{outputs:?}"
    );
    assert!(relay.say(ADA, &hello(Role::Relay, 9, None)).is_empty());
    let token = Token(b"theirs".to_vec());
    let outputs = relay.say(ADA, &Message::Login { token });
    assert!(matches!(outputs[..], [Output::Login { .. }]));
    let rights = a_relays_rights();
    let outputs = relay.input(Input::Admitted { link: ADA, rights });
    let messages = sent(&outputs);
    assert!(
        messages
            .iter()
            .any(|it| matches!(it, Message::Since { .. }))
    );
    assert_eq!(logins(&outputs), 0, "the token was already sent in `Hello`");

    // On an outgoing connection, the peer relay is disconnected if it sends any other message between `Hello` and `Login`.
    relay.connect(BOB, LinkKind::Mesh);
    relay.say(BOB, &hello(Role::Relay, 8, None));
    let ping = Message::Ping { number: 1 };
    assert_eq!(closed(&relay.say(BOB, &ping)), STRANGER);
}

#[test]
fn a_user_token_cannot_authenticate_a_relay() {
    let mut relay = Guarded::new();
    relay.connect(ADA, LinkKind::Down);
    relay.say(ADA, &hello(Role::Relay, 9, Some("sesame")));
    let rights = rights("ada", Right::Admin);
    let outputs = relay.input(Input::Admitted { link: ADA, rights });
    assert_eq!(closed(&outputs), STRANGER);
}

#[test]
fn connections_of_one_principal_or_address_share_a_rate_limit() {
    let small = Rate {
        per_second: 10,
        burst: 10,
    };
    let flood = |setup: fn(&mut Config, Rate), address: bool, principals: [&str; 2]| {
        let mut relay = Guarded::with(|config| setup(config, small));
        for (link, principal) in [ADA, BOB].into_iter().zip(principals) {
            relay.join(link, rights(principal, Right::Write));
            if address {
                let address = [10, 0, 0, 1].into();
                relay.input(Input::Address { link, address });
            }
            relay.open(link, "notes/a", None);
        }
        let mut codes = Vec::new();
        for _ in 0..14 {
            for link in [ADA, BOB] {
                codes.extend(told(&relay.delta(link, change(5))));
            }
        }
        let limited = codes
            .iter()
            .filter(|(code, _)| *code == ErrorCode::RateLimited);
        (limited.count(), relay.is_up(ADA), relay.is_up(BOB))
    };
    let principal: fn(&mut Config, Rate) = |config, pace| config.limits.principal.changes = pace;
    let address: fn(&mut Config, Rate) = |config, pace| config.limits.address.changes = pace;
    // Each connection gets one warning, and a second error when it is closed.
    assert_eq!(flood(principal, false, ["ada", "ada"]), (4, false, false));
    assert_eq!(flood(address, true, ["ada", "bob"]), (4, false, false));
    // When the two connections do not share a rate limit, each can send 14 changes with at most a warning, and stays open.
    assert_eq!(flood(principal, false, ["ada", "bob"]), (2, true, true));
    assert_eq!(flood(address, false, ["ada", "bob"]), (0, true, true));
}

#[test]
fn failed_logins_are_rate_limited_without_blocking_valid_tokens() {
    let mut relay = Guarded::with(|config| config.limits.address.changes = Rate::of(100));
    let mut guess = |link, address: [u8; 4], is_valid| {
        relay.connect(link, LinkKind::Down);
        let address = address.into();
        relay.input(Input::Address { link, address });
        relay.say(link, &hello(Role::Client, 2, Some("guess")));
        let rights = rights("ada", Right::Write);
        closed(&relay.input(if is_valid {
            Input::Admitted { link, rights }
        } else {
            Input::Denied { link }
        }))
    };
    let refused = Some((4401, ErrorCode::Unauthenticated));
    let limited = Some((4429, ErrorCode::RateLimited));
    for number in 0..100 {
        let expected = if number < 10 { refused } else { limited };
        assert_eq!(
            guess(LinkId(number), [10, 0, 0, 1], false),
            expected,
            "{number}"
        );
    }
    assert_eq!(guess(LinkId(100), [10, 0, 0, 2], false), refused);
    assert_eq!(guess(LinkId(101), [10, 0, 0, 1], true), None);
}

#[test]
fn the_rate_limit_also_counts_bytes() {
    let mut relay = Guarded::with(|config| {
        config.limits.principal.bytes = Rate {
            per_second: 100,
            burst: 1_000,
        };
    });
    relay.join(ADA, rights("ada", Right::Write));
    let mut last = Vec::new();
    let mut messages = 0;
    while relay.is_up(ADA) {
        last = relay.open(ADA, &"x".repeat(256), None);
        messages += 1;
    }
    // The relay closes the link once the client exceeds twice the burst of 1,000 bytes. Seven messages of 263 bytes
    // fit, and the eighth does not.
    assert_eq!(messages, 8);
    assert_eq!(closed(&last), Some((4429, ErrorCode::RateLimited)));
}

#[test]
fn a_client_sends_a_new_token_at_once_and_reopens_refused_documents() {
    let mut client = Node::new(Config::new(Role::Client, NodeId(3)));
    let now = Time::from_millis(5_000);
    let mut step = |input| -> Vec<Output> { client.handle(now, input).collect() };
    step(Input::Open {
        document: name("notes/a"),
        version: VersionVector::new(),
        own: None,
    });
    let kind = LinkKind::Up;
    step(Input::Connected { link: ADA, kind });
    let bytes = hello(Role::Relay, 1, None).encode().to_vec();
    let opened = sent(&step(Input::Received { link: ADA, bytes }));
    let [Message::Open { channel, .. }] = opened[..] else {
        panic!("{opened:?}");
    };
    let refused = Message::Error {
        code: ErrorCode::Forbidden,
        about: Some(channel),
        value: 0,
    };
    let bytes = refused.encode().to_vec();
    step(Input::Received { link: ADA, bytes });
    let token = Token(b"fresh".to_vec());
    let messages = sent(&step(Input::Token {
        token: token.clone(),
    }));
    assert_eq!(messages[0], Message::Login { token });
    assert!(matches!(messages[1], Message::Open { .. }) && messages.len() == 2);
    // Every later `Hello` carries the new token.
    let link = BOB;
    let messages = sent(&step(Input::Connected { link, kind }));
    assert!(
        matches!(&messages[..], [Message::Hello(hello)] if hello.token.as_deref() == Some(b"fresh"))
    );
}

#[test]
fn a_document_counts_as_refused_only_if_all_relays_refuse_it() {
    let (now, document) = (Time::from_millis(5_000), name("notes/a"));
    let mut client = Node::new(Config::new(Role::Client, NodeId(3)));
    let (version, own) = (VersionVector::new(), None);
    let opening = Input::Open {
        document: document.clone(),
        version: version.clone(),
        own,
    };
    client.handle(now, opening).for_each(drop);
    let mut channel = 0;
    for (link, node) in [(ADA, 1), (BOB, 2)] {
        let kind = LinkKind::Up;
        let connected = Input::Connected { link, kind };
        client.handle(now, connected).for_each(drop);
        let bytes = hello(Role::Relay, node, None).encode().to_vec();
        let outputs: Vec<Output> = client
            .handle(now, Input::Received { link, bytes })
            .collect();
        let [Message::Open { channel: given, .. }] = sent(&outputs)[..] else {
            panic!("{outputs:?}");
        };
        channel = given;
    }
    let mut is_refused_after = |link, message: Message| {
        let bytes = message.encode().to_vec();
        let outputs = client.handle(now, Input::Received { link, bytes });
        outputs.for_each(drop);
        client.is_refused(&document)
    };
    let refusal = Message::Error {
        code: ErrorCode::Forbidden,
        about: Some(channel),
        value: 0,
    };
    let opened = Message::Open {
        channel: 4,
        document: document.clone(),
        version,
        own,
    };
    assert!(
        !is_refused_after(ADA, opened),
        "one relay accepts the document"
    );
    assert!(
        !is_refused_after(BOB, refusal.clone()),
        "the first relay still accepts it"
    );
    assert!(is_refused_after(ADA, refusal));
    // The client still sends presence to the relay that had opened the document.
    let state = Some([1].into());
    let outputs: Vec<Output> = client
        .handle(now, Input::Presence { document, state })
        .collect();
    assert!(matches!(
        sent_to(ADA, &outputs)[..],
        [Message::Presence { .. }]
    ));
    assert_eq!(sent_to(BOB, &outputs), []);
}

#[test]
fn debug_output_of_messages_hides_tokens() {
    let token = Token(b"sesame".to_vec());
    let shown = format!(
        "{:?} {:?} {:?} {:?}",
        Message::Login {
            token: token.clone()
        },
        Output::Login {
            link: ADA,
            token: token.clone()
        },
        Input::Token {
            token: token.clone()
        },
        token
    );
    assert!(!shown.contains("sesame") && !shown.contains("115, 101"));
}

#[test]
fn relay_sends_its_renewed_token_on_incoming_relay_connections() {
    let mut relay = Guarded::with(|config| config.token = Some(b"old".to_vec()));
    relay.connect(ADA, LinkKind::Down);
    relay.say(ADA, &hello(Role::Relay, 9, Some("sesame")));
    let rights = Rights {
        relay: true,
        ..rights("other", Right::Admin)
    };
    relay.input(Input::Admitted { link: ADA, rights });
    let token = Token(b"new".to_vec());
    let shown = relay.input(Input::Token {
        token: token.clone(),
    });
    assert_eq!(sent(&shown), [Message::Login { token }]);
}
