//! TLS: certificate validation and reloading, for clients and peer relays.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use driftwood_client::driver::{LinkState, Notice};
use driftwood_net::tls::Trust;
use driftwood_relay::config::Config;
use driftwood_relay::server::Server;
use driftwood_store::MemoryStore;
use driftwood_sync::Level;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::login::Office;
use crate::loopback::http;
use crate::operation::{get, metric};
use crate::support::{Guest, Relay, soon, until};

/// A test certificate authority, with a temporary folder for the certificates that it signs.
pub(crate) struct Authority {
    folder: TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    pub(crate) fn new() -> Self {
        let folder = TempDir::new().expect("temporary folder");
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(Vec::new()).expect("names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let own = params.self_signed(&key).expect("signed");
        std::fs::write(folder.path().join("ca"), own.pem()).expect("written");
        let issuer = Issuer::new(params, key);
        Self { folder, issuer }
    }

    pub(crate) fn ca(&self) -> PathBuf {
        self.folder.path().join("ca")
    }

    pub(crate) fn trust(&self) -> Trust {
        Trust::from_file(&self.ca()).expect("certificates")
    }

    /// Writes a certificate for `localhost` and `127.0.0.1` to `cert`, and its key to `key`.
    pub(crate) fn sign(&self, cert: &Path, key: &Path) {
        self.sign_for(&["localhost", "127.0.0.1"], cert, key);
    }

    fn sign_for(&self, names: &[&str], cert: &Path, key: &Path) {
        let pair = KeyPair::generate().expect("a key");
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let params = CertificateParams::new(names).expect("names");
        let signed = params.signed_by(&pair, &self.issuer).expect("signed");
        std::fs::write(key, pair.serialize_pem()).expect("written");
        std::fs::write(cert, signed.pem()).expect("written");
    }

    /// Returns a relay `Config` that uses a certificate signed by this authority.
    pub(crate) fn config(&self) -> Config {
        let (cert, key) = (
            self.folder.path().join("cert"),
            self.folder.path().join("key"),
        );
        self.sign(&cert, &key);
        Config {
            listen: "127.0.0.1:0".into(),
            tls_cert: Some(cert),
            tls_key: Some(key),
            ..Config::default()
        }
    }

    async fn relay(&self) -> Relay {
        Relay::start_with(&self.config(), Arc::new(MemoryStore::new())).await
    }
}

/// Creates a client that dials `host` over TLS. Without `trust`, it uses the default root certificates.
fn guest(trust: Option<Trust>, replica: u64, host: &str, relay: SocketAddr) -> Guest {
    let mut guest = Guest::new(replica);
    if let Some(trust) = trust {
        guest.client.set_trust(trust);
    }
    guest.open("trip");
    let url = format!("wss://{host}:{}", relay.port());
    guest.client.dial(&url).expect("an address");
    guest
}

/// Returns the reason for each of the client's disconnections so far.
pub(crate) fn reasons(guest: &Guest) -> Vec<&str> {
    let reason = |notice| match notice {
        &Notice::Link {
            state: LinkState::Offline { ref reason, .. },
            ..
        } => Some(&reason[..]),
        _ => None,
    };
    guest
        .client
        .host()
        .notices
        .iter()
        .filter_map(reason)
        .collect()
}

#[tokio::test]
async fn a_stalled_handshake_is_closed() {
    let relay = Authority::new().relay().await;
    let mut stream = TcpStream::connect(relay.address).await.expect("it listens");
    // Send a TLS record header without its body.
    stream.write_all(&[0x16, 3, 1, 2, 0]).await.expect("sent");
    let mut rest = Vec::new();
    // Both a reset and a clean close are acceptable.
    let _ = soon("the connection closes", stream.read_to_end(&mut rest)).await;
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn only_clients_that_trust_the_certificate_connect() {
    let authority = Authority::new();
    let relay = authority.relay().await;
    for (replica, host) in [(1, "localhost"), (2, "127.0.0.1")] {
        let mut ann = guest(Some(authority.trust()), replica, host, relay.address);
        ann.write("trip", "x");
        until("saved", [&mut ann], |[ann]| ann.saved("trip", Level::Relay)).await;
    }
    for trust in [None, Some(Authority::new().trust())] {
        let mut eve = guest(trust, 3, "localhost", relay.address);
        until("rejected", [&mut eve], |[eve]| !reasons(eve).is_empty()).await;
        assert!(
            reasons(&eve)[0].contains("untrusted issuer"),
            "{:?}",
            reasons(&eve)
        );
        assert_eq!(eve.body("trip"), "");
    }
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn a_certificate_for_another_host_is_rejected() {
    let authority = Authority::new();
    let config = authority.config();
    let (Some(cert), Some(key)) = (&config.tls_cert, &config.tls_key) else {
        unreachable!("they were just made");
    };
    authority.sign_for(&["localhost"], cert, key);
    let relay = Relay::start_with(&config, Arc::new(MemoryStore::new())).await;
    let mut ann = guest(Some(authority.trust()), 1, "127.0.0.1", relay.address);
    until("rejected", [&mut ann], |[ann]| !reasons(ann).is_empty()).await;
    assert!(
        reasons(&ann)[0].contains("not valid for name"),
        "{:?}",
        reasons(&ann)
    );
    let mut bob = guest(Some(authority.trust()), 2, "localhost", relay.address);
    bob.write("trip", "x");
    until("saved", [&mut bob], |[bob]| bob.saved("trip", Level::Relay)).await;
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn a_ws_or_wss_mismatch_error_suggests_the_right_scheme() {
    let authority = Authority::new();
    let sealed = authority.relay().await;
    let plain = Relay::start(Arc::new(MemoryStore::new())).await;
    let mut ann = guest(Some(authority.trust()), 1, "localhost", plain.address);
    let mut bob = Guest::at(sealed.address, 2, "trip");
    until("both get an error", [&mut ann, &mut bob], |[ann, bob]| {
        !reasons(ann).is_empty() && !reasons(bob).is_empty()
    })
    .await;
    assert!(reasons(&ann)[0].contains("ws://"), "{:?}", reasons(&ann));
    assert!(reasons(&bob)[0].contains("wss://"), "{:?}", reasons(&bob));
    for relay in [sealed, plain] {
        relay.stop().await.expect("a clean shutdown");
    }
}

#[tokio::test]
async fn peer_relays_connect_over_tls() {
    let authority = Authority::new();
    let one = authority.relay().await;
    let config = Config {
        listen: "127.0.0.1:0".into(),
        peers: vec![format!("wss://localhost:{}", one.address.port())],
        peer_ca: Some(authority.ca()),
        ..Config::default()
    };
    let two = Relay::start_with(&config, Arc::new(MemoryStore::new())).await;
    let mut ann = guest(Some(authority.trust()), 1, "localhost", one.address);
    let mut bob = Guest::at(two.address, 2, "trip");
    ann.write("trip", "sealed");
    until("bob sees it", [&mut ann, &mut bob], |[ann, bob]| {
        bob.body("trip") == "sealed" && ann.saved("trip", Level::Replicated)
    })
    .await;
    for relay in [two, one] {
        relay.stop().await.expect("a clean shutdown");
    }
}

#[tokio::test]
async fn a_new_certificate_is_reloaded_and_an_invalid_one_is_ignored() {
    let (old, new) = (Authority::new(), Authority::new());
    let config = old.config();
    let relay = Relay::start_with(&config, Arc::new(MemoryStore::new())).await;
    let cert = config.tls_cert.expect("configured");
    let key = config.tls_key.expect("configured");
    let whole = std::fs::read(&cert).expect("read");
    std::fs::write(&cert, "half a certif").expect("written");
    let mut ann = guest(Some(old.trust()), 1, "localhost", relay.address);
    ann.write("trip", "x");
    until("the old certificate still works", [&mut ann], |[ann]| {
        ann.saved("trip", Level::Relay)
    })
    .await;
    std::fs::write(&cert, whole).expect("written");

    new.sign(&cert, &key);
    let mut bob = guest(Some(new.trust()), 2, "localhost", relay.address);
    until(
        "the new certificate is used",
        [&mut ann, &mut bob],
        |[_, bob]| bob.body("trip") == "x",
    )
    .await;
    // Existing connections stay open.
    ann.write("trip", "y");
    until("ann still syncs", [&mut ann, &mut bob], |[_, bob]| {
        bob.body("trip") == "xy"
    })
    .await;
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn plaintext_and_silent_connections_are_closed() {
    let authority = Authority::new();
    let relay = authority.relay().await;
    let mut plain = TcpStream::connect(relay.address).await.expect("it listens");
    let request = get("/healthz");
    plain.write_all(request.as_bytes()).await.expect("sent");
    let silent = TcpStream::connect(relay.address).await.expect("it listens");
    for mut stream in [plain, silent] {
        let mut answer = Vec::new();
        let _ = soon("closed", stream.read_to_end(&mut answer)).await;
        assert!(!answer.starts_with(b"HTTP"), "{answer:?}");
    }
    let mut ann = guest(Some(authority.trust()), 1, "localhost", relay.address);
    ann.write("trip", "x");
    until("saved", [&mut ann], |[ann]| ann.saved("trip", Level::Relay)).await;
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn invalid_tls_settings_fail_at_startup_with_a_reason() {
    let (authority, other) = (Authority::new(), Authority::new());
    let good = authority.config();
    let key = |path: PathBuf| Config {
        tls_key: Some(path),
        ..good.clone()
    };
    let nowhere = PathBuf::from("/nowhere/key");
    for (config, wanted) in [
        (
            key(other.config().tls_key.expect("configured")),
            "does not match the certificate",
        ),
        (key(nowhere.clone()), "/nowhere/key"),
        (
            key(good.tls_cert.clone().expect("configured")),
            "not a PEM private key",
        ),
        (
            Config {
                tls_cert: good.tls_key.clone(),
                ..good.clone()
            },
            "has no certificate",
        ),
        (
            Config {
                tls_key: None,
                ..good.clone()
            },
            "given together",
        ),
        (
            Config {
                peer_ca: Some(nowhere),
                ..good.clone()
            },
            "--peer-ca /nowhere/key",
        ),
    ] {
        let refused = Server::bind_with(&config, Arc::new(MemoryStore::new())).await;
        let said = refused
            .map(drop)
            .expect_err("it cannot be used")
            .to_string();
        assert!(said.contains(wanted), "{said}");
    }
    let started = Server::bind_with(&good, Arc::new(MemoryStore::new())).await;
    started.map(drop).expect("these TLS settings are valid");
}

#[tokio::test]
async fn a_changed_peer_token_is_sent_without_a_restart() {
    let office = Office::new("eddsa");
    let config = Config {
        peer_token: Some(office.peer_token("relay-1")),
        ..office.config()
    };
    let one = Relay::start_with(&config, Arc::new(MemoryStore::new())).await;
    let path = office.peer_token("relay-2");
    let config = Config {
        peers: vec![format!("ws://{}", one.address)],
        peer_token: Some(path.clone()),
        ..office.config()
    };
    let two = Relay::start_with(&config, Arc::new(MemoryStore::new())).await;
    let logins = async |wanted: f64| {
        soon("a login", async {
            loop {
                let text = http(one.address, &get("/metrics")).await;
                let name = "driftwood_logins_total{kind=\"accepted\"}";
                if text.contains(name) && metric(&text, name) >= wanted {
                    return;
                }
            }
        })
        .await;
    };
    logins(1.0).await;
    // A token for the same subject, with a different expiry.
    std::fs::write(
        &path,
        office.token("relay-2", &["--relay", "--expires", "300d"]),
    )
    .expect("written");
    logins(2.0).await;
    for relay in [two, one] {
        relay.stop().await.expect("a clean shutdown");
    }
}
