//! Operating a relay: metrics, inspection, backups, migration and the `doctor` command.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use clap::Parser as _;
use driftwood_crdt::ReplicaId;
use driftwood_relay::config::{Args, Config};
use driftwood_relay::server::Server;
use driftwood_store::{CHECKPOINT_RECORDS, LogStore, MemoryStore, Store, Stored};
use driftwood_sync::{ErrorCode, Level};
use tempfile::TempDir;
use tokio::sync::oneshot;

use crate::loopback::http;
use crate::store_contract::{append, replay};
use crate::store_log::{find, segments};
use crate::support::{Author, Guest, Program, Relay, name, soon, until};

/// Runs a command on a data folder. Returns whether it reported success and its output, or the error that stopped it.
pub(crate) fn command(data: &Path, args: &[&str]) -> Result<(bool, String), String> {
    let data = data.to_str().expect("utf-8");
    let args = ["driftwood-relay"].into_iter().chain(args.iter().copied());
    let parsed = Args::try_parse_from(args.chain(["--data", data])).expect("flags parse");
    let (config, command) = parsed.split().expect("a configuration");
    let mut out = Vec::new();
    let done = command.expect("a command").run(&config, &mut out);
    let done = done.map_err(|error| format!("{error:#}"))?;
    Ok((done, String::from_utf8(out).expect("utf-8")))
}

/// Runs `command` on a blocking thread, so that a relay in this process can answer it.
async fn meanwhile(data: &Path, args: &[&'static str]) -> (bool, String) {
    let (data, args) = (data.to_owned(), args.to_vec());
    let task = tokio::task::spawn_blocking(move || command(&data, &args));
    soon("an answer", task)
        .await
        .expect("no panic")
        .expect("the command runs")
}

pub(crate) fn metric(text: &str, name: &str) -> f64 {
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    let value = line.unwrap_or_else(|| panic!("no {name} in {text}"));
    value.parse().expect("a number")
}

pub(crate) fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
}

#[tokio::test]
async fn metrics_count_activity_and_contain_no_document_names() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    let config = Config {
        listen: "127.0.0.1:0".into(),
        peers: vec![format!("ws://{}", relay.address)],
        ..Config::default()
    };
    let second = Relay::start_with(&config, Arc::new(MemoryStore::new())).await;
    let mut ann = Guest::at(relay.address, 1, "secret-plans");
    let mut bob = Guest::at(relay.address, 2, "secret-plans");
    for _ in 0..5 {
        ann.write("secret-plans", "whatever ");
        until("replicated", [&mut ann, &mut bob], |[ann, bob]| {
            ann.saved("secret-plans", Level::Replicated)
                && bob.version("secret-plans") == ann.version("secret-plans")
        })
        .await;
    }
    let ready = http(relay.address, &get("/readyz")).await;
    assert!(ready.starts_with("HTTP/1.1 200"), "{ready}");
    let text = http(relay.address, &get("/metrics")).await;
    assert!(
        text.contains("openmetrics-text") && text.ends_with("# EOF\n"),
        "{text}"
    );
    for (name, least) in [
        ("driftwood_connections{kind=\"client\"}", 2.0),
        ("driftwood_connections{kind=\"relay\"}", 1.0),
        ("driftwood_documents", 1.0),
        ("driftwood_deltas_in_total", 5.0),
        ("driftwood_deltas_out_total", 10.0),
        ("driftwood_deltas_stored_total", 5.0),
        ("driftwood_received_bytes_total", 100.0),
        ("driftwood_sent_bytes_total", 100.0),
        ("driftwood_acknowledgement_seconds_count", 5.0),
        ("driftwood_fsync_seconds_count", 5.0),
        ("driftwood_replication_seconds_count", 1.0),
    ] {
        assert!(metric(&text, name) >= least, "{name}: {text}");
    }
    for name in [
        "driftwood_backlog_bytes",
        "driftwood_unstored_bytes",
        "driftwood_gossip_lag_seconds",
    ] {
        assert!(metric(&text, name) <= 0.0, "{name}: {text}");
    }
    assert!(!text.contains("secret"), "{text}");
    for relay in [second, relay] {
        relay.stop().await.expect("a clean shutdown");
    }
}

#[tokio::test]
async fn a_backup_of_a_running_relay_restores_into_a_new_folder() {
    let folder = TempDir::new().expect("temporary folder");
    let data = folder.path().join("data");
    let config = Config {
        listen: "127.0.0.1:0".into(),
        data: data.clone(),
        ..Config::default()
    };
    let server = Server::bind(&config).await.expect("a relay");
    let address = server.address();
    let (stop, stopped) = oneshot::channel::<()>();
    let serving = tokio::spawn(server.serve(async {
        let _ = stopped.await;
    }));
    let mut ann = Guest::at(address, 1, "trip");
    ann.open("work");
    ann.write("trip", "boots");
    ann.write("work", "mail");
    until("saved", [&mut ann], |[ann]| {
        ann.saved("trip", Level::Relay) && ann.saved("work", Level::Relay)
    })
    .await;

    let file = folder.path().join("backup");
    let path: &'static str = Box::leak(file.to_str().expect("utf-8").into());
    let (good, said) = meanwhile(&data, &["backup", path]).await;
    assert!(good && said.contains("2 documents in 2 deltas"), "{said}");
    let (good, said) = meanwhile(&data, &["verify"]).await;
    assert!(
        good && said.contains("2 documents in 2 deltas, 0 damaged"),
        "{said}"
    );
    let (good, said) = meanwhile(&data, &["inspect"]).await;
    assert!(
        good && said.contains("trip") && said.contains("in 2 documents"),
        "{said}"
    );
    let (good, said) = meanwhile(&data, &["inspect", "trip"]).await;
    assert!(
        good && said.contains("replica   0000000000000001"),
        "{said}"
    );
    assert!(!said.contains("boots"));
    let (good, said) = meanwhile(&data, &["doctor"]).await;
    assert!(good && said.contains("in 2 documents"), "{said}");
    drop(stop);
    soon("the relay stops", serving)
        .await
        .expect("no panic")
        .expect("a clean shutdown");
    assert!(!data.join("relay.sock").exists());

    // With the relay stopped, commands read the folder directly. They do not overwrite an existing backup or store.
    let (good, said) = command(&data, &["inspect"]).expect("the command runs");
    assert!(good && said.contains("in 2 documents"), "{said}");
    let again = command(&data, &["backup", path]).expect_err("the file exists");
    assert!(again.contains("choose another name"), "{again}");
    let full = command(&data, &["restore", path]).expect_err("it is not empty");
    assert!(full.contains("new folder"), "{full}");

    let new = folder.path().join("new");
    let (good, said) = command(&new, &["restore", path]).expect("the command runs");
    assert!(good && said.contains("2 documents"), "{said}");
    let store = Arc::new(LogStore::open(&new).expect("a store"));
    let relay = Relay::start(store).await;
    let mut bob = Guest::at(relay.address, 2, "trip");
    until("bob has it", [&mut bob], |[bob]| {
        bob.body("trip") == "boots"
    })
    .await;
    relay.stop().await.expect("a clean shutdown");
}

#[test]
fn restoring_a_damaged_backup_writes_no_documents() {
    let folder = TempDir::new().expect("temporary folder");
    let data = folder.path().join("data");
    let store = LogStore::open(&data).expect("a store");
    append(&store, "trip", &Author::new(1).write("boots"));
    store.flush().expect("flushed");
    drop(store);
    let file = folder.path().join("backup");
    let path = file.to_str().expect("utf-8");
    command(&data, &["backup", path]).expect("the command runs");
    let whole = std::fs::read(&file).expect("read");
    std::fs::write(&file, &whole[..whole.len() - 1]).expect("written");
    let new = folder.path().join("new");
    for args in [["verify", path], ["restore", path]] {
        let error = command(&new, &args).expect_err("the backup is truncated");
        assert!(
            error.contains("cannot be used: the backup is truncated"),
            "{error}"
        );
    }
    assert!(!new.exists());
}

/// A backup contains every user's documents, so other accounts on the machine must not be able to read it.
#[cfg(unix)]
#[test]
fn a_backup_is_readable_only_by_its_owner() {
    use std::os::unix::fs::PermissionsExt;
    let folder = TempDir::new().expect("temporary folder");
    let data = folder.path().join("data");
    drop(LogStore::open(&data).expect("a store"));
    // Simulate the leftover file of an interrupted backup.
    let partial = folder.path().join("backup.partial");
    std::fs::write(&partial, "half").expect("written");
    let open = PermissionsExt::from_mode(0o644);
    std::fs::set_permissions(&partial, open).expect("set");
    let file = folder.path().join("backup");
    command(&data, &["backup", file.to_str().expect("utf-8")]).expect("the command runs");
    let mode = file.metadata().expect("there").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
}

#[cfg(unix)]
#[test]
fn a_backup_leaves_the_unfinished_file_of_a_running_one_alone() {
    let folder = TempDir::new().expect("temporary folder");
    let (data, file) = (folder.path().join("data"), folder.path().join("backup"));
    drop(LogStore::open(&data).expect("a store"));
    let partial = folder.path().join("backup.partial");
    std::fs::write(&partial, "half").expect("written");
    let running = std::fs::File::open(&partial).expect("opened");
    running.lock().expect("locked");
    let error = command(&data, &["backup", file.to_str().expect("utf-8")]).expect_err("refused");
    assert!(error.contains("another backup is writing it"), "{error}");
    assert_eq!(std::fs::read(&partial).expect("still there"), b"half");
    assert!(!file.exists());
}

#[test]
fn a_backup_that_fails_leaves_no_file() {
    let folder = TempDir::new().expect("temporary folder");
    let file = folder.path().join("backup");
    let path = file.to_str().expect("utf-8");
    let error = command(&folder.path().join("nowhere"), &["backup", path]);
    let error = error.expect_err("there is nothing to back up");
    assert!(error.contains("there is no data folder"), "{error}");
    let empty = TempDir::new().expect("temporary folder");
    let error = command(empty.path(), &["backup", path]).expect_err("the folder is empty");
    assert!(error.contains("there is no store"), "{error}");
    let left = std::fs::read_dir(folder.path()).expect("a folder");
    assert_eq!(left.count(), 0);
}

#[test]
fn a_damaged_document_is_reported_and_the_others_are_backed_up() {
    let folder = TempDir::new().expect("temporary folder");
    let data = folder.path().join("data");
    let store = LogStore::open(&data).expect("a store");
    for document in ["hurt", "well"] {
        let mut author = Author::new(1);
        append(&store, document, &author.write("a"));
        append(&store, document, &author.write("b"));
    }
    store.flush().expect("flushed");
    drop(store);
    let log = segments(&data).remove(0);
    let mut bytes = std::fs::read(&log).expect("read");
    bytes[find(&log, "hurt")] ^= 1;
    std::fs::write(&log, bytes).expect("written");

    for args in [&["verify"][..], &["doctor"], &["inspect"]] {
        let (good, said) = command(&data, args).expect("the command runs");
        assert!(!good && said.contains("hurt"), "{args:?}: {said}");
        assert!(
            args != ["doctor"] || said.contains("WRONG  hurt  DAMAGED: "),
            "{said}"
        );
    }
    let file = folder.path().join("backup");
    let path = file.to_str().expect("utf-8");
    let (good, said) = command(&data, &["backup", path]).expect("the command runs");
    assert!(
        !good && said.contains("1 documents in 2 deltas, 1 damaged documents skipped"),
        "{said}"
    );
    assert!(command(&data, &["verify", path]).expect("intact").0);
}

#[test]
fn migration_between_backends_keeps_documents_owners_and_the_relay_id() {
    let folder = TempDir::new().expect("temporary folder");
    let [old, log, redb] = ["old", "log", "redb"].map(|name| folder.path().join(name));
    let store = LogStore::open(&old).expect("a store");
    let mut author = Author::new(1);
    for at in 0..CHECKPOINT_RECORDS {
        append(&store, "trip", &author.write("boots "));
        if at == 900 {
            store.checkpoint(&name("trip")).expect("checkpointed");
        }
    }
    append(&store, "work", &Author::new(2).write("desk"));
    let replica = ReplicaId::new(1);
    store.bind(&name("trip"), replica, "ada").expect("bound");
    let (documents, owners) = (store.documents(), store.owners());
    drop(store);

    std::fs::write(old.join("relay-id"), "00000000000000a7\n").expect("written");
    for (from, to, kind) in [(&old, &redb, "redb"), (&redb, &log, "log")] {
        let [from, into] = [from, to].map(|path| path.to_str().expect("utf-8"));
        let args = ["migrate", "--from", from, "--to", into, "--store", kind];
        let (good, said) = command(&old, &args).expect("the command runs");
        assert!(good && said.contains("2 documents"), "{said}");
        let number = std::fs::read_to_string(to.join("relay-id")).expect("a relay ID");
        assert_eq!(number, "00000000000000a7\n");
        let again = command(&old, &args).expect_err("it has documents");
        assert!(again.contains("choose a new folder"), "{again}");
        let same = ["migrate", "--from", from, "--to", &format!("{from}/.")];
        let same = command(&old, &same).expect_err("it is the same folder");
        assert!(same.contains("is the source folder"), "{same}");

        let store = driftwood_store::open(to, None).expect("a store");
        let versions = |stored: &Vec<Stored>| -> Vec<_> {
            let stored = stored.iter();
            stored
                .map(|it| (it.name.clone(), it.version.clone()))
                .collect()
        };
        let moved = store.documents().expect("read");
        assert_eq!(
            versions(&moved),
            versions(documents.as_ref().expect("read"))
        );
        assert_eq!(
            store.owners().expect("read"),
            *owners.as_ref().expect("read")
        );
        assert_eq!(replay(&*store, "trip").canonical(), author.doc.canonical());
        drop(store);
        for args in ["verify", "inspect", "doctor"] {
            let (good, said) = command(to, &[args]).expect("the command runs");
            assert!(good && said.contains("2 documents"), "{args}: {said}");
        }
        let file = folder.path().join(format!("backup of {kind}"));
        let path = file.to_str().expect("utf-8");
        command(to, &["backup", path]).expect("the command runs");
        let new = folder.path().join(format!("new {kind}"));
        let args = ["restore", path, "--store", kind];
        assert!(
            command(&new, &args)
                .expect("the command runs")
                .1
                .contains("2 documents")
        );
        let store = driftwood_store::open(&new, None).expect("a store");
        assert_eq!(replay(&*store, "trip").canonical(), author.doc.canonical());
    }
}

#[test]
fn doctor_command_reports_invalid_settings() {
    let folder = TempDir::new().expect("temporary folder");
    let data = folder.path().join("data");
    let (good, said) = command(&data, &["doctor"]).expect("the command runs");
    assert!(good && said.contains("does not exist yet"), "{said}");
    let key = folder.path().join("key");
    std::fs::write(&key, "nonsense").expect("written");
    let key = key.to_str().expect("utf-8");
    let foreign = folder.path().join("foreign");
    std::fs::create_dir(&foreign).expect("made");
    std::fs::write(foreign.join("holiday.jpg"), "not ours").expect("written");
    let everybody = [
        "doctor",
        "--listen",
        "0.0.0.0:4455",
        "--insecure-allow-anyone",
    ];
    let (good, said) = command(&data, &everybody).expect("the command runs");
    assert!(good && said.contains("anyone has full access"), "{said}");
    let set = "http://127.0.0.1:1/keys";
    let logged_in = ["--auth-keys-url", set, "--peer", "ws://localhost"];
    for (data, flags, wanted) in [
        (
            &data,
            &["--listen", "0.0.0.0:4455"][..],
            "anyone has full access",
        ),
        (&data, &["--listen", "nonsense"], "--listen nonsense"),
        (&data, &["--quic", "0.0.0.0:4455"], "anyone has full access"),
        (&data, &logged_in, "--peer needs --peer-token"),
        (&data, &["--auth-key", key], "not a JSON Web Key"),
        (&data, &["--peer", "ftp://localhost"], "ftp://localhost"),
        (&data, &["--peer-token", "/nowhere"], "/nowhere"),
        (&data, &["--log", "nonsense"], "--log nonsense"),
        (&data, &["--allow-origin", "foo"], "--allow-origin `foo`"),
        (&data, &["--tls-cert", key], "given together"),
        (
            &data,
            &["--tls-cert", key, "--tls-key", key],
            "no certificate",
        ),
        (&data, &["--peer-ca", "/nowhere/ca"], "/nowhere/ca"),
        (&foreign, &[], "not a Driftwood store"),
    ] {
        let (good, said) = command(data, &[&["doctor"], flags].concat()).expect("the command runs");
        let wrong = said
            .lines()
            .any(|line| line.starts_with("WRONG") && line.contains(wanted));
        assert!(!good && wrong, "{flags:?}: {said}");
    }
}

/// Writes a certificate for `localhost` and its key, and returns their paths. `from` and `upto` give the validity
/// period in days from now.
fn certificate(folder: &Path, from: i64, upto: i64) -> [String; 2] {
    let day = rcgen::date_time_ymd(1970, 1, 2) - rcgen::date_time_ymd(1970, 1, 1);
    let now = driftwood_net::clock::now().as_millis() / 86_400_000;
    let now = rcgen::date_time_ymd(1970, 1, 1) + day * now as i32;
    let names = vec!["localhost".to_owned()];
    let mut params = rcgen::CertificateParams::new(names).expect("a name");
    params.not_before = now + day * from as i32;
    params.not_after = now + day * upto as i32;
    let key = rcgen::KeyPair::generate().expect("a key");
    let signed = params.self_signed(&key).expect("signed");
    let files = ["cert", "key"].map(|kind| folder.join(format!("{kind}{from}{upto}")));
    std::fs::write(&files[0], signed.pem()).expect("written");
    std::fs::write(&files[1], key.serialize_pem()).expect("written");
    files.map(|file| file.to_str().expect("utf-8").to_owned())
}

#[test]
fn doctor_command_checks_the_certificate_and_the_webhook_and_key_set_urls() {
    let folder = TempDir::new().expect("temporary folder");
    let data = folder.path().join("data");
    let doctor = |flags: &[&str]| {
        let said = command(&data, &[&["doctor"], flags].concat()).expect("the command runs");
        println!("{}", said.1);
        said
    };
    for (from, upto, wanted) in [
        (-1, 100, Ok("days and matches its key")),
        (-30, 3, Err("expires in")),
        (-30, -2, Err("has expired")),
        (3, 100, Err("not valid yet")),
    ] {
        let [cert, key] = certificate(folder.path(), from, upto);
        let (good, said) = doctor(&["--tls-cert", &cert, "--tls-key", &key]);
        let (is_good, words) = wanted.map_or_else(|it| (false, it), |it| (true, it));
        assert!(good == is_good && said.contains(words), "{said}");
    }
    // A CA certificate, which is what `openssl req -x509` creates by default.
    let mut params = rcgen::CertificateParams::new(vec!["localhost".into()]).expect("a name");
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let pair = rcgen::KeyPair::generate().expect("a key");
    let signed = params.self_signed(&pair).expect("signed");
    let [cert, key] = ["ca", "ca.key"].map(|name| folder.path().join(name));
    std::fs::write(&cert, signed.pem()).expect("written");
    std::fs::write(&key, pair.serialize_pem()).expect("written");
    let [cert, key] = [&cert, &key].map(|path| path.to_str().expect("utf-8"));
    let (good, said) = doctor(&["--tls-cert", cert, "--tls-key", key]);
    assert!(
        !good && said.contains("basicConstraints=critical,CA:FALSE"),
        "{said}"
    );

    let [cert, _] = certificate(folder.path(), -1, 50);
    let [_, key] = certificate(folder.path(), -1, 51);
    let (good, said) = doctor(&["--tls-cert", &cert, "--tls-key", &key]);
    assert!(
        !good && said.contains("does not match the certificate"),
        "{said}"
    );

    // One port with a listener, and one closed port.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound");
    let nobody = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let nowhere = nobody.local_addr().expect("bound");
    drop(nobody);
    let hook = folder
        .path()
        .join("hook")
        .to_str()
        .expect("utf-8")
        .to_owned();
    command(&data, &["token", "--new-key", "hs256", &hook]).expect("a key");
    // Answers the webhook check, then serves an empty key set.
    let serving = std::thread::spawn(move || {
        use std::io::{Read as _, Write as _};
        for _ in 0..2 {
            let (mut stream, _) = listener.accept().expect("a request");
            drop(stream.read(&mut [0; 1024]));
            let answer = "HTTP/1.1 200 OK\r\nContent-Length: 11\r\n\r\n{\"keys\":[]}";
            stream.write_all(answer.as_bytes()).expect("answered");
        }
    });
    let url = |address| format!("http://{address}/there");
    let (good, said) = doctor(&["--webhook", &url(address), "--webhook-key", &hook]);
    assert!(good && said.contains("can be reached"), "{said}");
    let (good, said) = doctor(&["--webhook", &url(nowhere), "--webhook-key", &hook]);
    assert!(!good && said.contains("queued until it responds"), "{said}");
    let (good, said) = doctor(&["--webhook", &url(address)]);
    assert!(!good && said.contains("needs --webhook-key"), "{said}");
    let (good, said) = doctor(&["--auth-keys-url", &url(nowhere)]);
    assert!(!good && said.contains("tokens will be refused"), "{said}");
    let (good, said) = doctor(&["--auth-keys-url", &url(address)]);
    serving.join().expect("served");
    assert!(!good && said.contains("key set has no"), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn admin_commands_work_while_the_relay_runs() {
    let folder = TempDir::new().expect("temporary folder");
    let data = folder.path().join("data");
    let program = Program::start(&data, "127.0.0.1:0", &[]);
    let mut ann = Guest::at(program.address, 1, "trip");
    ann.write("trip", "boots");
    until("saved", [&mut ann], |[ann]| ann.saved("trip", Level::Relay)).await;
    let run = |args: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_driftwood-relay"));
        command.args(args).arg("--data").arg(&data);
        let output = command.output().expect("it runs");
        let said = [output.stdout, output.stderr].concat();
        (
            output.status.success(),
            String::from_utf8_lossy(&said).into_owned(),
        )
    };
    let (good, said) = run(&["verify"]);
    assert!(good && said.contains("1 documents"), "{said}");
    let (good, said) = run(&["inspect", "tirp"]);
    assert!(
        !good && said.contains("there is no document `tirp`"),
        "{said}"
    );
    let (good, said) = run(&["purge", "--lift", "tirp"]);
    assert!(!good && said.contains("`tirp` was not purged"), "{said}");
    let (good, said) = run(&["--print-config"]);
    assert!(
        good && said.contains("listen = \"127.0.0.1:4455\""),
        "{said}"
    );
    // A killed relay leaves a stale admin socket. The command gets no answer there and reads the folder directly.
    program.kill();
    let (good, said) = run(&["inspect"]);
    assert!(good && said.contains("trip"), "{said}");
}

/// The path of a Unix socket is limited to about 100 bytes.
#[cfg(unix)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn admin_commands_work_on_a_folder_with_a_long_path() {
    let folder = TempDir::new().expect("temporary folder");
    let data = folder.path().join("long/".repeat(40)).join("data");
    let program = Program::start(&data, "127.0.0.1:0", &[]);
    let mut ann = Guest::at(program.address, 1, "trip");
    ann.write("trip", "boots");
    until("saved", [&mut ann], |[ann]| ann.saved("trip", Level::Relay)).await;
    let (good, said) = meanwhile(&data, &["inspect"]).await;
    assert!(good && said.contains("trip"), "{said}");
    let (good, said) = meanwhile(&data, &["purge", "trip"]).await;
    assert!(good && said.contains("this relay"), "{said}");
    program.kill();
    let (good, said) = meanwhile(&data, &["inspect"]).await;
    assert!(good && said.contains("1 purged"), "{said}");
}

#[tokio::test]
async fn a_refused_delta_is_counted_in_the_metrics() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    let mut ann = Guest::at(relay.address, 1, "trip");
    let far = name("trip");
    let author = ann.client.host_mut().authors.get_mut(&far).expect("open");
    let ahead = driftwood_net::clock::now() + Duration::from_hours(3 * 24);
    let mut edit = author.doc.edit(ahead.as_millis());
    edit.map("meta").set("title", "x").expect("fits");
    let delta = edit.commit().encode().into();
    let document = far;
    ann.client
        .handle(driftwood_sync::Input::Local { document, delta });
    until("refused", [&mut ann], |[ann]| {
        ann.problems().contains(&ErrorCode::ClockAhead)
    })
    .await;
    let text = http(relay.address, &get("/metrics")).await;
    let refused = metric(&text, "driftwood_refusals_total{code=\"CLOCK_AHEAD\"}");
    assert!(refused >= 1.0);
    relay.stop().await.expect("a clean shutdown");
}
