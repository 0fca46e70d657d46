//! Authentication, with real keys, tokens and sockets.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Arc;

use clap::Parser as _;
use driftwood_relay::config::{Args, Config, Rates};
use driftwood_relay::server::{ServeError, Server};
use driftwood_store::{LogStore, MemoryStore, Store};
use driftwood_sync::{ErrorCode, Input, Level, Token};
use tempfile::TempDir;

use crate::support::{Guest, Program, Relay, name, until};

/// A token issuer: a signing key in a temporary folder, with helpers to start relays that trust it.
pub(crate) struct Office {
    pub(crate) folder: TempDir,
    key: PathBuf,
}

impl Office {
    pub(crate) fn new(kind: &str) -> Self {
        let folder = TempDir::new().expect("temporary folder");
        let key = folder.path().join("key");
        command(&["token", "--new-key", kind, text(&key)]);
        Self { folder, key }
    }

    /// Returns the path of the key file.
    pub(crate) fn key(&self) -> &Path {
        &self.key
    }

    /// Issues a token with the `token` command.
    pub(crate) fn token(&self, sub: &str, more: &[&str]) -> String {
        let args = ["token", "--key", text(&self.key), "--sub", sub];
        command(&[&args[..], more].concat()).trim().to_owned()
    }

    /// The public half of the key.
    pub(crate) fn public(&self) -> String {
        command(&["token", "--public", text(&self.key)])
    }

    pub(crate) fn config(&self) -> Config {
        Config {
            listen: "127.0.0.1:0".into(),
            auth_keys: vec![self.key.clone()],
            ..Config::default()
        }
    }

    pub(crate) fn peer_token(&self, sub: &str) -> PathBuf {
        let path = self.folder.path().join(sub);
        let token = self.token(sub, &["--relay"]);
        std::fs::write(&path, token + "\n").expect("written");
        path
    }

    async fn relay(&self) -> Relay {
        Relay::start_with(&self.config(), Arc::new(MemoryStore::new())).await
    }

    /// Starts a relay with these rate limits, and two clients, Ada and Bob, that have the document `trip` open.
    async fn two_at_a_relay(&self, rates: Rates) -> (Relay, [Guest; 2]) {
        let config = Config {
            rates,
            ..self.config()
        };
        let relay = Relay::start_with(&config, Arc::new(MemoryStore::new())).await;
        let guests = [(1, "ada"), (2, "bob")].map(|(replica, sub)| {
            let mut guest = self.guest(relay.address, replica, sub, "*:write");
            guest.open("trip");
            guest
        });
        (relay, guests)
    }

    fn guest(&self, relay: SocketAddr, replica: u64, sub: &str, doc: &str) -> Guest {
        let mut guest = Guest::with_token(replica, &self.token(sub, &["--doc", doc]));
        guest.dial(relay);
        guest
    }
}

fn text(path: &Path) -> &str {
    path.to_str().expect("utf-8")
}

/// Runs a relay command in this process and returns its output.
fn command(args: &[&str]) -> String {
    let args = std::iter::once("driftwood-relay").chain(args.iter().copied());
    let parsed = Args::try_parse_from(args).expect("flags parse");
    let (config, command) = parsed.split().expect("a configuration");
    let mut out = Vec::new();
    let command = command.expect("a command");
    assert!(command.run(&config, &mut out).expect("the command runs"));
    String::from_utf8(out).expect("utf-8")
}

#[tokio::test]
async fn a_token_with_a_wrong_or_missing_audience_is_refused() {
    let office = Office::new("eddsa");
    let config = Config {
        auth_audience: Some("notes".into()),
        ..office.config()
    };
    let relay = Relay::start_with(&config, Arc::new(MemoryStore::new())).await;
    let guest = |replica, audience: &[&str]| {
        let rights = [&["--doc", "*:write"], audience].concat();
        let mut guest = Guest::with_token(replica, &office.token("ada", &rights));
        guest.open("trip");
        guest.write("trip", "x");
        guest.dial(relay.address);
        guest
    };
    let mut here = guest(1, &["--audience", "notes"]);
    let mut configured = guest(2, &["--auth-audience", "notes"]);
    let mut anywhere = guest(4, &[]);
    let mut there = guest(3, &["--audience", "staging"]);
    until("let in", [&mut here, &mut configured], |both| {
        both.iter().all(|guest| guest.saved("trip", Level::Relay))
    })
    .await;
    until("refused", [&mut there, &mut anywhere], |both| {
        both.iter()
            .all(|guest| guest.problems().contains(&ErrorCode::Unauthenticated))
    })
    .await;
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn only_clients_with_a_valid_token_can_log_in() {
    for kind in ["hs256", "eddsa"] {
        let office = Office::new(kind);
        let relay = office.relay().await;
        let mut ada = office.guest(relay.address, 1, "ada", "notes/*:write");
        ada.open("notes/trip");
        ada.write("notes/trip", "x");
        until("saved", [&mut ada], |[ada]| {
            ada.saved("notes/trip", Level::Relay)
        })
        .await;

        let other = Office::new(kind);
        let mut strangers = [
            Guest::new(2),
            Guest::with_token(3, "sesame"),
            Guest::with_token(4, &other.token("ada", &["--doc", "*:admin"])),
        ];
        for stranger in &mut strangers {
            stranger.open("notes/trip");
            stranger.dial(relay.address);
            until("refused", [stranger], |[stranger]| {
                stranger.problems().contains(&ErrorCode::Unauthenticated)
            })
            .await;
            assert_eq!(stranger.body("notes/trip"), "");
        }
        relay.stop().await.expect("a clean shutdown");
    }
}

#[tokio::test]
async fn read_and_write_rights_apply_per_document() {
    let office = Office::new("eddsa");
    let relay = office.relay().await;
    let mut ada = office.guest(relay.address, 1, "ada", "*:write");
    ada.open("trip");
    ada.write("trip", "from ada");
    let token = office.token("bob", &["--doc", "trip:read", "--doc", "own:write"]);
    let mut bob = Guest::with_token(2, &token);
    for document in ["trip", "own", "secret"] {
        bob.open(document);
        bob.write(document, "bob");
    }
    bob.dial(relay.address);
    until(
        "bob syncs the permitted documents",
        [&mut ada, &mut bob],
        |[ada, bob]| {
            ada.saved("trip", Level::Relay)
                && bob.body("trip").contains("from ada")
                && bob.saved("own", Level::Relay)
                && bob.problems().len() == 2
        },
    )
    .await;
    assert_eq!(bob.problems(), [ErrorCode::Forbidden; 2]);
    assert!(!bob.saved("trip", Level::Relay) && !bob.saved("secret", Level::Relay));
    assert_eq!(ada.body("trip"), "from ada");

    // A new token on the same connection grants the access that was refused.
    let token = office.token("bob", &["--doc", "*:write"]);
    let token = Token(token.into_bytes());
    bob.client.handle(Input::Token { token });
    until("all is saved", [&mut ada, &mut bob], |[_, bob]| {
        ["trip", "own", "secret"]
            .iter()
            .all(|it| bob.saved(it, Level::Relay))
    })
    .await;
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn a_login_that_expires_ends_the_connection() {
    let office = Office::new("hs256");
    let relay = office.relay().await;
    let token = office.token("ada", &["--doc", "*:write", "--expires", "1s"]);
    let mut ada = Guest::with_token(1, &token);
    ada.open("trip");
    ada.dial(relay.address);
    until("expired", [&mut ada], |[ada]| {
        ada.problems().contains(&ErrorCode::Unauthenticated)
    })
    .await;
    let token = Token(office.token("ada", &["--doc", "*:write"]).into_bytes());
    ada.client.handle(Input::Token { token });
    ada.write("trip", "x");
    until("reconnected", [&mut ada], |[ada]| {
        ada.saved("trip", Level::Relay)
    })
    .await;
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn replica_ownership_survives_a_restart_and_a_forger_is_disconnected() {
    let office = Office::new("eddsa");
    let data = TempDir::new().expect("temporary folder");
    let open = || Arc::new(LogStore::open(data.path()).expect("a store"));
    let relay = Relay::start_with(&office.config(), open()).await;
    let mut ada = office.guest(relay.address, 7, "ada", "*:write");
    ada.open("trip");
    ada.write("trip", "mine");
    until("saved", [&mut ada], |[ada]| ada.saved("trip", Level::Relay)).await;
    let held = ada.version("trip").clone();
    ada.client.close().await;
    relay.stop().await.expect("a clean shutdown");

    let relay = Relay::start_with(&office.config(), open()).await;
    // Bob uses Ada's replica ID, repeats her first change, and then adds his own.
    let mut bob = office.guest(relay.address, 7, "bob", "*:write");
    bob.open("trip");
    bob.write("trip", "mine");
    bob.write("trip", "not hers");
    until("bob is disconnected", [&mut bob], |[bob]| {
        bob.problems().contains(&ErrorCode::ForgedReplica)
    })
    .await;
    relay.stop().await.expect("a clean shutdown");
    let store = open();
    let version = store.version(&name("trip")).expect("read").expect("there");
    assert_eq!(version, held);
}

#[tokio::test]
async fn a_replaced_key_takes_effect_without_a_restart() {
    let (office, next) = (Office::new("eddsa"), Office::new("hs256"));
    let relay = office.relay().await;
    let mut ada = office.guest(relay.address, 1, "ada", "*:write");
    ada.open("trip");
    ada.write("trip", "x");
    until("saved", [&mut ada], |[ada]| ada.saved("trip", Level::Relay)).await;
    std::fs::copy(&next.key, &office.key).expect("copied");
    let mut bob = next.guest(relay.address, 2, "bob", "*:write");
    bob.open("trip");
    until("bob logs in", [&mut ada, &mut bob], |[_, bob]| {
        bob.body("trip") == "x"
    })
    .await;
    until("the replaced key's session ends", [&mut ada], |[ada]| {
        ada.problems().contains(&ErrorCode::Unauthenticated)
    })
    .await;
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn deleting_a_key_file_revokes_its_tokens_and_does_not_stop_other_keys_from_reloading() {
    let offices = ["eddsa", "eddsa", "hs256"].map(Office::new);
    let [first, second, next] = &offices;
    let config = Config {
        auth_keys: vec![first.key.clone(), second.key.clone()],
        ..first.config()
    };
    let relay = Relay::start_with(&config, Arc::new(MemoryStore::new())).await;
    let [token, next_token] = [second, next].map(|it| it.token("ada", &["--doc", "*:write"]));
    let guest = |token: &str, replica| {
        let mut guest = Guest::with_token(replica, token);
        guest.dial(relay.address);
        guest.open("trip");
        guest.write("trip", "x");
        guest
    };
    let is_in = |guest: &Guest| guest.saved("trip", Level::Relay);
    let mut bob = guest(&token, 1);
    until("bob logs in", [&mut bob], |[bob]| is_in(bob)).await;

    std::fs::remove_file(&second.key).expect("deleted");
    std::fs::copy(&next.key, &first.key).expect("copied");
    let mut cid = guest(&next_token, 2);
    until("cid logs in", [&mut cid], |[cid]| is_in(cid)).await;
    let mut bob = guest(&token, 3);
    until("bob is refused", [&mut bob], |[bob]| {
        bob.problems().contains(&ErrorCode::Unauthenticated)
    })
    .await;
    relay.stop().await.expect("a clean shutdown");
}

#[cfg(unix)]
#[test]
fn a_world_readable_key_file_causes_a_warning_unless_the_key_is_public() {
    use std::os::unix::fs::PermissionsExt;
    let office = Office::new("eddsa");
    let public = office.folder.path().join("public");
    std::fs::write(&public, office.public()).expect("written");
    for (key, warns) in [(&public, false), (&office.key, true)] {
        std::fs::set_permissions(key, PermissionsExt::from_mode(0o644)).expect("set");
        let log = office.folder.path().join("log");
        let mut command = Command::new(env!("CARGO_BIN_EXE_driftwood-relay"));
        command.args(["--listen", "127.0.0.1:0", "--auth-key", text(key)]);
        command.arg("--data").arg(office.folder.path().join("data"));
        let log_file = std::fs::File::create(&log).expect("a file");
        drop(Program::spawn(command.stderr(log_file)));
        let said = std::fs::read_to_string(&log).expect("read");
        assert_eq!(said.contains("chmod 600"), warns, "{said}");
    }
}

#[tokio::test]
async fn relays_log_in_to_each_other() {
    let office = Office::new("eddsa");
    let peer = |config: Config, to: SocketAddr| Config {
        peers: vec![format!("ws://{to}")],
        ..config
    };
    let store = || Arc::new(MemoryStore::new());
    let first = Config {
        peer_token: Some(office.peer_token("relay-1")),
        ..office.config()
    };
    let one = Relay::start_with(&first, store()).await;
    let second = Config {
        peer_token: Some(office.peer_token("relay-2")),
        ..office.config()
    };
    let two = Relay::start_with(&peer(second, one.address), store()).await;
    let mut ada = office.guest(one.address, 1, "ada", "*:write");
    let mut bob = office.guest(two.address, 2, "bob", "*:write");
    ada.open("trip");
    bob.open("trip");
    ada.write("trip", "over the mesh");
    until("bob sees it", [&mut ada, &mut bob], |[ada, bob]| {
        bob.body("trip") == "over the mesh" && ada.saved("trip", Level::Replicated)
    })
    .await;

    // With authentication on, a relay that has peers but no peer token refuses to start.
    let config = peer(office.config(), one.address);
    let refused = Server::bind_with(&config, store()).await;
    assert!(matches!(refused.map(drop), Err(ServeError::NoPeerToken)));
    for relay in [two, one] {
        relay.stop().await.expect("a clean shutdown");
    }
}

#[tokio::test]
async fn only_the_user_above_the_change_rate_is_rate_limited() {
    let office = Office::new("hs256");
    let rates = Rates {
        principal_changes: 2,
        ..Rates::default()
    };
    let (relay, [mut ada, mut bob]) = office.two_at_a_relay(rates).await;
    until("both are connected", [&mut ada, &mut bob], |[ada, bob]| {
        ada.client.node().links().count() + bob.client.node().links().count() == 2
    })
    .await;
    bob.write("trip", "b");
    for _ in 0..2_000 {
        ada.write("trip", "a");
    }
    until(
        "only ada is rate limited",
        [&mut ada, &mut bob],
        |[ada, bob]| {
            ada.problems().contains(&ErrorCode::RateLimited) && bob.saved("trip", Level::Relay)
        },
    )
    .await;
    assert_eq!(bob.problems(), []);
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn login_works_under_the_lowest_rate_limits() {
    let office = Office::new("hs256");
    let rates = Rates {
        principal_changes: 1,
        address_changes: 1,
        ..Rates::default()
    };
    let (relay, [mut ada, mut bob]) = office.two_at_a_relay(rates).await;
    ada.write("trip", "boots");
    until("bob sees it", [&mut ada, &mut bob], |[ada, bob]| {
        bob.body("trip") == "boots" && ada.saved("trip", Level::Relay)
    })
    .await;
    // A token renewal also counts towards the principal's rate limit.
    let token = office.token("ada", &["--doc", "*:write"]).into_bytes();
    let token = Token(token);
    ada.client.handle(Input::Token { token });
    ada.write("trip", " and socks");
    until("bob sees that too", [&mut ada, &mut bob], |[ada, bob]| {
        bob.body("trip") == "boots and socks" && ada.saved("trip", Level::Relay)
    })
    .await;
    assert_eq!((ada.problems(), bob.problems()), (vec![], vec![]));
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn without_authentication_keys_a_relay_listens_on_loopback_only() {
    let data = TempDir::new().expect("temporary folder");
    let config = Config {
        listen: "0.0.0.0:0".into(),
        data: data.path().join("data"),
        ..Config::default()
    };
    let refused = Server::bind(&config).await.map(drop).expect_err("refused");
    let said = refused.to_string();
    assert!(matches!(refused, ServeError::Open { .. }));
    assert!(
        said.contains("--auth-key") && said.contains("--insecure-allow-anyone"),
        "{said}"
    );
    let insecure = Config {
        insecure_allow_anyone: true,
        ..config.clone()
    };
    Server::bind(&insecure)
        .await
        .map(drop)
        .expect("the insecure flag allows it");
    let office = Office::new("hs256");
    let guarded = Config {
        auth_keys: vec![office.key.clone()],
        ..config
    };
    Server::bind(&guarded)
        .await
        .map(drop)
        .expect("authentication allows it");
}

fn program(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_driftwood-relay"))
        .args(args)
        .stdin(Stdio::null())
        .output()
        .expect("it runs")
}

#[test]
fn the_token_command_explains_invalid_arguments() {
    let office = Office::new("hs256");
    let key = text(&office.key);
    for (args, wanted) in [
        (&["token"][..], "--key"),
        (&["token", "--key", key], "--sub"),
        (&["token", "--key", key, "--sub", "ada"], "--doc NAME:RIGHT"),
        (
            &["token", "--key", key, "--sub", "ada", "--doc", "notes"],
            "notes/*:write",
        ),
        (
            &["token", "--key", key, "--sub", "", "--doc", "a:read"],
            "`sub`",
        ),
        (
            &[
                "token", "--key", "/nowhere", "--sub", "a", "--doc", "a:read",
            ],
            "/nowhere",
        ),
        (
            &["token", "--new-key", "rsa", "/nowhere/key"],
            "hs256 or eddsa",
        ),
        (&["token", "--new-key", "hs256", key], "exists"),
        (&["token", "--public", key], "no Ed25519 key pair"),
    ] {
        let output = program(args);
        assert!(!output.status.success(), "{args:?}");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(said.contains(wanted), "{args:?}: {said}");
    }
    let made = program(&["token", "--key", key, "--sub", "ada", "--doc", "a:read"]);
    assert!(made.status.success());
    assert_eq!(
        String::from_utf8_lossy(&made.stdout)
            .trim()
            .split('.')
            .count(),
        3
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logs_contain_no_tokens_keys_or_document_content() {
    let office = Office::new("hs256");
    let folder = TempDir::new().expect("temporary folder");
    let log = std::fs::File::create(folder.path().join("log")).expect("a file");
    let mut command = Command::new(env!("CARGO_BIN_EXE_driftwood-relay"));
    command.args(["--listen", "127.0.0.1:0", "--log", "trace"]);
    command.arg("--data").arg(folder.path().join("data"));
    command.arg("--auth-key").arg(&office.key).stderr(log);
    let program = Program::spawn(&mut command);
    let good = office.token("ada", &["--doc", "*:write"]);
    let forged = Office::new("hs256").token("ada", &["--doc", "*:write"]);
    let mut ada = Guest::with_token(1, &good);
    let mut eve = Guest::with_token(2, &forged);
    for guest in [&mut ada, &mut eve] {
        guest.open("trip");
        guest.write("trip", "whiskers on kittens");
        guest.dial(program.address);
    }
    until(
        "ada logs in and eve is refused",
        [&mut ada, &mut eve],
        |[ada, eve]| {
            ada.saved("trip", Level::Relay) && eve.problems().contains(&ErrorCode::Unauthenticated)
        },
    )
    .await;
    assert!(program.signal("TERM").await.success());
    let log = std::fs::read_to_string(folder.path().join("log")).expect("utf-8");
    assert!(
        log.contains("logged in") && log.contains("refused a token"),
        "{log}"
    );
    let key = std::fs::read_to_string(&office.key).expect("a key");
    let key: serde_json::Value = serde_json::from_str(&key).expect("JSON");
    let secret = key["k"].as_str().expect("a secret");
    let parts = good.split('.').chain(forged.split('.'));
    for word in parts.chain([secret, "whiskers"]) {
        assert!(!log.contains(word), "{word} in {log}");
    }
}
