//! Many documents on one connection, and many clients behind one address.

use std::collections::{BTreeSet, VecDeque};
use std::net::IpAddr;
use std::time::Duration;

use driftwood_sync::{Backoff, Event, Input, Level, LinkId, LinkKind, Rate, Role};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use crate::host::Effect;
use crate::world::{World, name};

#[test]
fn two_thousand_documents_sync_and_reconnect_within_a_tight_rate_limit() {
    let mut world = World::new(1);
    let relay = world.add(Role::Relay, |it| it.limits.messages = Rate::of(250));
    let [client, tab] = [(); 2].map(|()| world.add(Role::Client, |_| {}));
    world.route(client, relay, (LinkKind::Up, LinkKind::Down));
    world.route(client, tab, (LinkKind::Tab, LinkKind::Tab));
    let names: Vec<String> = (0..2_000).map(|number| format!("notes/{number}")).collect();
    for document in &names {
        world.open(client, document);
        world.open(tab, document);
    }
    for expected in ["x", "xx"] {
        for document in &names {
            world.type_text(client, document, "x");
        }
        world.connect_all();
        world.run(Duration::from_secs(60));
        assert_eq!(world.closes, []);
        for document in &names {
            assert!(world.hosts[client].node.is_synced(&name(document)));
            assert_eq!(
                world.saved(client, client, document, Level::Relay),
                world.made(client, document)
            );
            assert_eq!(world.text(tab, document), expected);
        }
        world.crash(relay);
    }
}

const RELAY: usize = 0;
const CLIENTS: usize = 15_000;

/// Simulates many clients behind one proxy address. Frames are passed directly between hosts, because `World::settle`
/// scans every connection for each frame and would be too slow.
struct Proxy {
    world: World,
    /// The client of each link, by link number.
    links: Vec<usize>,
    stranger: usize,
}

impl Proxy {
    fn new(token: fn(usize) -> String) -> Self {
        let mut world = World::new(1);
        world.guarded = true;
        world.relay();
        for client in 1..=CLIENTS {
            world.add(Role::Client, |it| {
                it.token = Some(token(client).into_bytes());
            });
            world.open(client, &client.to_string());
        }
        let stranger = world.add(Role::Client, |it| it.token = Some(b"invalid".to_vec()));
        Self {
            world,
            links: Vec::new(),
            stranger,
        }
    }

    fn deliver(&mut self, inputs: impl Into<VecDeque<(usize, Input)>>) {
        let (mut inputs, world) = (inputs.into(), &mut self.world);
        while let Some((host, input)) = inputs.pop_front() {
            let mut effects = world.hosts[host].handle(world.now, input);
            while !world.hosts[host].jobs.is_empty() {
                effects.extend(world.hosts[host].work(world.now, &mut world.random));
            }
            for effect in effects {
                let (link, input) = match effect {
                    Effect::Send(link, _, frame) => (
                        link,
                        Input::Received {
                            link,
                            bytes: frame.to_vec(),
                        },
                    ),
                    Effect::Close(link, ..) => (link, Input::Disconnected { link }),
                };
                inputs.push_back((
                    if host == RELAY {
                        self.links[link.0 as usize]
                    } else {
                        RELAY
                    },
                    input,
                ));
            }
        }
    }

    /// Connects a client to the relay. Returns whether the relay kept the connection open.
    fn dial(&mut self, client: usize) -> bool {
        let link = LinkId(self.links.len() as u64);
        self.links.push(client);
        self.deliver([
            (
                RELAY,
                Input::Connected {
                    link,
                    kind: LinkKind::Down,
                },
            ),
            (
                RELAY,
                Input::Address {
                    link,
                    address: IpAddr::from([192, 0, 2, 1]),
                },
            ),
            (
                client,
                Input::Connected {
                    link,
                    kind: LinkKind::Up,
                },
            ),
        ]);
        self.world.hosts[client].node.links().count() == 1
    }

    /// Every client edits offline and redials with its backoff until it is online, while invalid
    /// tokens arrive from the same address. Returns the simulated time that this takes.
    fn connect_all(&mut self) -> Duration {
        let start = self.world.now;
        let mut backoffs: Vec<Backoff> = (0..=CLIENTS as u64).map(Backoff::new).collect();
        let mut due: BTreeSet<_> = (1..=CLIENTS)
            .map(|it| (start + backoffs[it].next_delay(), it))
            .collect();
        for client in 1..=CLIENTS {
            self.world.type_text(client, &client.to_string(), "x");
        }
        while let Some((at, client)) = due.pop_first() {
            assert!(
                at - start < Duration::from_secs(120),
                "{} are still offline",
                due.len() + 1
            );
            self.world.now = at;
            self.deliver([(RELAY, Input::Tick)]);
            assert!(client % 2 == 0 || !self.dial(self.stranger));
            if !self.dial(client) {
                let Some(Event::RetryAfter { wait, .. }) = self.world.hosts[client].events.pop()
                else {
                    panic!("disconnected without a wait");
                };
                backoffs[client].at_least(wait);
                let delay = backoffs[client].next_delay();
                assert!(delay >= wait);
                due.insert((at + delay, client));
            }
        }
        assert_eq!(self.world.hosts[RELAY].node.links().count(), CLIENTS);
        for client in 1..=CLIENTS {
            let document = client.to_string();
            assert_eq!(
                self.world.saved(client, client, &document, Level::Relay),
                self.world.made(client, &document)
            );
        }
        self.world.now - start
    }

    fn restart_relay(&mut self) {
        self.world.crash(RELAY);
        for (link, &client) in (0..).map(LinkId).zip(&self.links) {
            self.world.input(client, Input::Disconnected { link });
        }
    }
}

#[test]
fn fifteen_thousand_users_behind_one_address_reconnect_after_a_restart() {
    let mut proxy = Proxy::new(|client| format!("person-{client}"));
    proxy.connect_all();
    proxy.restart_relay();
    assert!(
        proxy.connect_all() <= Duration::from_millis(250),
        "each succeeds at the first attempt"
    );
}

#[test]
fn fifteen_thousand_clients_with_one_token_are_throttled_but_all_connect() {
    let took = Proxy::new(|_| "person".into()).connect_all();
    println!("online after {took:?} of simulated time");
    assert!(took > Duration::from_secs(10));
}
