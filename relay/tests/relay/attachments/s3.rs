//! Attachments in a real S3 server on loopback. `DRIFTWOOD_WEED` names its binary if `weed` is not on the `PATH`.

use std::net::TcpListener;
use std::process::{Child, Command, Stdio};

use reqwest::Method;
use tempfile::TempDir;

use super::{Client, File, PART, eventually, folder, json, on_disk, start, text};
use crate::support::Program;

const LIVE: &str = "--attachments=s3://files/live";

struct Seaweed {
    child: Child,
    endpoint: String,
    _data: TempDir,
}

impl Seaweed {
    async fn start() -> Self {
        let data = folder();
        let identities = r#"{"identities":[{"name":"relay","actions":["Admin"],"credentials":[{"accessKey":"test","secretKey":"test-secret"}]}]}"#;
        std::fs::write(data.path().join("s3.json"), identities).expect("written");
        let listeners = [(); 8].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
        let ports = listeners.map(|listener| listener.local_addr().expect("bound").port());
        let mut command =
            Command::new(std::env::var_os("DRIFTWOOD_WEED").unwrap_or_else(|| "weed".into()));
        command.current_dir(data.path()).args([
            "-logtostderr",
            "server",
            "-dir=.",
            "-ip=127.0.0.1",
            "-master.telemetry=false",
            "-master.peers=none",
            "-volume.max=64",
            "-volume.minFreeSpace=0",
            "-filer.localSocket=filer.sock",
            "-s3",
            "-s3.config=s3.json",
            "-s3.localSocket=s3.sock",
            "-s3.port.iceberg=0",
        ]);
        for (service, ports) in ["s3", "filer", "master", "volume"]
            .iter()
            .zip(ports.chunks(2))
        {
            command.args([
                format!("-{service}.port={}", ports[0]),
                format!("-{service}.port.grpc={}", ports[1]),
            ]);
        }
        let child = command
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("SeaweedFS is installed");
        let server = Self {
            child,
            endpoint: format!("http://127.0.0.1:{}", ports[0]),
            _data: data,
        };
        let http = Client::builder().build().expect("a client");
        // SeaweedFS stores a bucket as a directory, so writing a file creates it. The write succeeds once the server's
        // storage is ready.
        let marker = format!("http://127.0.0.1:{}/buckets/files/ready", ports[2]);
        eventually("SeaweedFS starts", async || {
            http.get(&server.endpoint).send().await.is_ok()
                && http
                    .put(&marker)
                    .body("ready")
                    .send()
                    .await
                    .is_ok_and(|it| it.status().is_success())
        })
        .await;
        server
    }

    fn command(&self, data: &TempDir, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_driftwood-relay"));
        command
            .args([
                "--listen=127.0.0.1:0",
                "--log=warn",
                "--data",
                text(data.path()),
            ])
            .args(args)
            .env_clear()
            .envs([
                ("AWS_ENDPOINT_URL", &*self.endpoint),
                ("AWS_ACCESS_KEY_ID", "test"),
                ("AWS_SECRET_ACCESS_KEY", "test-secret"),
            ]);
        command
    }

    fn relay(&self, data: &TempDir, args: &[&str]) -> (Program, Client) {
        let relay = Program::spawn(&mut self.command(data, args));
        let client = Client::new(&relay);
        (relay, client)
    }
}

impl Drop for Seaweed {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn assert_prints(command: &mut Command, success: bool, expected: &str) {
    let output = command.output().expect("it runs");
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
    assert!(
        output.status.success() == success && printed.contains(expected),
        "{printed}"
    );
}

#[tokio::test]
#[ignore = "needs SeaweedFS: micromamba install -c conda-forge seaweedfs"]
async fn attachments_are_stored_in_an_s3_bucket_needs_seaweedfs() {
    let s3 = Seaweed::start().await;
    relays_share_a_bucket(&s3).await;
    maintenance_moves_files_in_and_out(&s3).await;

    let data = folder();
    assert_prints(
        s3.command(&data, &[LIVE])
            .env("AWS_SECRET_ACCESS_KEY", "wrong"),
        false,
        "cannot use s3://files/live",
    );
    assert_prints(
        &mut s3.command(&data, &["--attachments=files"]),
        false,
        "must be s3://BUCKET",
    );
    let (_relay, client) = s3.relay(&data, &[LIVE]);
    drop(s3);
    assert_eq!(
        client.put(&File::new("work", 9), 0, 9).await["code"],
        "UNAVAILABLE"
    );
    assert_eq!(
        client
            .request(Method::GET, "/readyz")
            .send()
            .await
            .expect("a response")
            .status(),
        200
    );
}

async fn relays_share_a_bucket(s3: &Seaweed) {
    let data = [(); 3].map(|()| folder());
    let ((killed, first), (_second, second)) =
        (s3.relay(&data[0], &[LIVE]), s3.relay(&data[1], &[LIVE]));
    let [empty, large, unfinished] =
        [0, 11 * PART + 1, 2 * PART].map(|size| File::new("trip", size));
    tokio::join!(second.wait(&empty, "stored"), first.upload(&empty));
    assert_eq!(first.put(&large, 0, 3 * PART).await["offset"], 3 * PART);
    killed.kill();
    assert_eq!(second.resume(&large).await["offset"], 3 * PART);
    assert_eq!(
        second.put(&large, 3 * PART, large.bytes.len()).await["replicated"],
        true
    );
    let wrong = File {
        bytes: large.bytes.slice(..2 * PART),
        ..unfinished.clone()
    };
    assert_eq!(
        second.put(&wrong, 0, 2 * PART).await["code"],
        "HASH_MISMATCH"
    );
    assert_eq!(second.put(&unfinished, 0, PART).await["offset"], PART);

    let (_third, third) = s3.relay(&data[2], &[LIVE, "--quota=trip:bytes=13MiB"]);
    third.assert_serves(&empty).await;
    third.assert_serves(&large).await;
    let range = third
        .file(Method::GET, &large, "")
        .header("range", "bytes=5-9")
        .send()
        .await
        .expect("a response");
    assert_eq!(range.bytes().await.expect("a body"), large.bytes[5..10]);
    eventually("the quota counts the bucket", async || {
        third.resume(&File::new("trip", 1)).await["code"] == "QUOTA_BYTES"
    })
    .await;
    assert!(data.iter().all(|data| on_disk(data).is_empty()));

    // The second relay is not a peer of the third and does not receive the purge. Its listing shows what the bucket holds.
    third.purge("trip").await;
    assert_eq!(
        json(second.request(Method::GET, "/api/attachments?document=trip")).await["attachments"],
        serde_json::json!([])
    );
    assert_eq!(second.resume(&unfinished).await["offset"], 0);
}

async fn maintenance_moves_files_in_and_out(s3: &Seaweed) {
    let [local, migrated, restored, back, backups] = [(); 5].map(|()| folder());
    let run = |data, args: &[&str], success, expected| {
        assert_prints(&mut s3.command(data, args), success, expected);
    };
    let (file, backup) = (File::new("work", PART + 1), backups.path().join("backup"));
    let (relay, client) = start(&local, &[]);
    client.upload(&file).await;
    relay.kill();
    run(&local, &[LIVE], false, "copy them to the bucket");
    run(
        &local,
        &[
            LIVE,
            "migrate",
            "--from",
            text(local.path()),
            "--to",
            text(migrated.path()),
        ],
        true,
        "1 attachments",
    );
    run(
        &migrated,
        &["backup", text(&backup)],
        false,
        "pass --attachments s3://files/live",
    );
    let (_relay, _) = s3.relay(&migrated, &[LIVE]);
    run(&migrated, &["backup", text(&backup)], true, "1 attachments");
    run(
        &restored,
        &[
            "--attachments=s3://files/restored/",
            "restore",
            text(&backup),
        ],
        true,
        "1 attachments",
    );
    run(
        &restored,
        &[
            "migrate",
            "--from",
            text(restored.path()),
            "--to",
            text(back.path()),
        ],
        true,
        "1 attachments",
    );
    let (_relay, client) = start(&back, &[]);
    client.assert_serves(&file).await;
}
