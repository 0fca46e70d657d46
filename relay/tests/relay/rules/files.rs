//! The rules file: a bad one at start-up, reloads, encrypted names and `doctor`.

use std::fs;
use std::time::Duration;

use driftwood_sync::Message;
use tokio::time::sleep;

use super::scene::{ISSUE, RULES, Refusal, Site, issue, schema};
use crate::store_sealed;
use crate::support::soon;

/// Runs the relay program to its end. Returns whether it has succeeded, and its output.
fn run(site: &Site, args: &[&str]) -> (bool, String) {
    let output = site.command(args).output().expect("it runs");
    let text = [output.stdout, output.stderr].concat();
    (
        output.status.success(),
        String::from_utf8_lossy(&text).into(),
    )
}

async fn logged(site: &Site, text: &str, count: usize) {
    let found = || fs::read_to_string(site.path("log")).map(|it| it.matches(text).count());
    soon(text, async {
        while found().expect("read") < count {
            sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

#[test]
fn a_bad_file_stops_the_start_and_fails_doctor() {
    let site = Site::new(&RULES.replace("claims.sub", "claim.sub"));
    for args in [&[][..], &["doctor"]] {
        let (is_ok, output) = run(&site, args);
        let cause = "rules.toml, line 8: `allow`: unknown variable `claim`";
        assert!(!is_ok && output.contains(cause), "{output}");
    }
}

#[tokio::test]
async fn a_reload_follows_the_file_and_its_schemas_and_survives_a_bad_one() {
    let site = Site::new(&format!("\u{feff}{}", RULES.replace('\n', "\r\n")));
    let relay = site.start(&[]);
    let ada = site.user(relay.address, "ada");
    assert_eq!(ada.send(ISSUE, &issue("ada").whole()).await, Ok(()));
    assert_eq!(ada.post(ISSUE, "state", "later").await.0, 422);

    site.write("issue.json", &schema(&["open", "later"]));
    logged(&site, "rules loaded", 2).await;
    assert_eq!(ada.post(ISSUE, "state", "later").await.0, 200);

    site.write("rules.toml", "");
    logged(&site, "has no [[documents]] table", 1).await;
    assert_eq!(ada.post(ISSUE, "author", "ben").await.0, 422);

    let (mut note, mut socket) = (issue("ada"), ada.open("notes/1", None).await);
    assert_eq!(socket.decision_on(&note.whole()).await, Ok(()));
    site.write(
        "rules.toml",
        &RULES.replace("teams/{team}/issues/*", "notes/{team}"),
    );
    logged(&site, "rules loaded", 3).await;
    assert_eq!(ada.post(ISSUE, "author", "ben").await.0, 200);
    let forbidden = super::set(&mut note, "author", "ben");
    assert!(socket.decision_on(&forbidden).await.is_err());
}

#[tokio::test]
async fn doctor_lists_the_documents_that_violate_their_schema() {
    let site = Site::new(RULES);
    let relay = site.start(&[]);
    let ada = site.user(relay.address, "ada");
    assert_eq!(ada.send(ISSUE, &issue("ada").whole()).await, Ok(()));
    assert_eq!(ada.post("teams/red/issues/2", "author", "ada").await.0, 200);
    let (_, output) = run(&site, &["doctor"]);
    assert!(output.contains("pass their schemas: 2"), "{output}");

    site.write("issue.json", &schema(&["done"]));
    let (_, running) = run(&site, &["doctor"]);
    relay.kill();
    for output in [running, run(&site, &["doctor"]).1] {
        let line = format!("`{ISSUE}` violates its schema: meta.state is invalid");
        assert!(
            output.contains(&line) && !output.contains("issues/2"),
            "{output}"
        );
    }
}

#[tokio::test]
async fn an_encrypted_name_does_not_escape_a_wildcard() {
    let site = Site::new(RULES);
    let relay = site.start(&[]);
    let (ada, delta) = (site.user(relay.address, "ada"), issue("ada").whole());
    let mut socket = ada.open("teams/red/issues/x.e2ee/1", None).await;
    let (channel, record) = (1, store_sealed::state(&[(1, 2)]));
    socket
        .say(
            &Message::Delta {
                channel,
                delta: record.into(),
            }
            .encode(),
        )
        .await;
    let decision = socket.decision(&delta).await;
    let names_cause = matches!(&decision, Err(Refusal::Rule(it)) if it.contains("encrypted"));
    assert!(names_cause, "{decision:?}");
}
