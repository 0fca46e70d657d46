//! An authenticating relay whose data folder is replaced by an older one.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use driftwood_crdt::{Doc, ReplicaId};
use driftwood_sync::{ErrorCode, Input, Level};

use crate::login::Office;
use crate::support::{Guest, Program, copy_folder, name, until};

const TRIP: &str = "trip";

/// Three users who have each written once, and are offline.
struct Team {
    office: Office,
    users: [Guest; 3],
}

impl Team {
    async fn new() -> Self {
        let office = Office::new("eddsa");
        let users = [1, 2, 3].map(|id| user(&office, id));
        let mut team = Self { office, users };
        let relay = team.start();
        team.take_turns(relay.address, "a").await;
        relay.signal("TERM").await;
        team
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.office.folder.path().join(name)
    }

    fn start(&self) -> Program {
        let key = self.office.key().to_str().expect("utf-8");
        Program::start_with(&self.path("data"), "127.0.0.1:0", &["--auth-key", key])
    }

    async fn take_turns(&mut self, relay: SocketAddr, text: &str) {
        for user in &mut self.users {
            user.dial(relay);
            let is_synced = |user: &Guest| user.client.node().is_synced(&name(TRIP));
            until("synced", [user], |[user]| is_synced(user)).await;
            user.write(TRIP, text);
            until("saved", [user], |[user]| user.saved(TRIP, Level::Relay)).await;
            leave(user, relay).await;
        }
    }

    /// Starts the relay, lets each user write once more, and kills the relay.
    async fn write_more(&mut self) {
        let relay = self.start();
        self.take_turns(relay.address, "b").await;
        relay.kill();
    }

    /// Asserts that one reconnecting user restores the lost changes of all users. Also asserts that no other user can then
    /// write under that user's replica ID, even after a restart.
    async fn assert_recovery(&mut self) {
        let relay = self.start();
        let mut reader = user(&self.office, 4);
        let last = &mut self.users[2];
        reader.dial(relay.address);
        last.dial(relay.address);
        until("restored", [last, &mut reader], |[_, reader]| {
            reader.body(TRIP) == "aaabbb"
        })
        .await;
        last.write(TRIP, "c");
        until("saved", [last], |[last]| last.saved(TRIP, Level::Relay)).await;
        relay.kill();
        self.assert_forgery_is_refused(3).await;
    }

    async fn assert_forgery_is_refused(&self, victim: u64) {
        let relay = self.start();
        let mut forger = user(&self.office, 5);
        forger.dial(relay.address);
        until("synced", [&mut forger], |[forger]| {
            forger.client.node().is_synced(&name(TRIP))
        })
        .await;
        let mut doc = Doc::new(ReplicaId::new(victim));
        for delta in forger.log(TRIP) {
            doc.merge_without_events(&delta).expect("it merges");
        }
        let mut edit = doc.edit(1_700_000_000_000);
        edit.text("body").insert(0, "!").expect("within limits");
        let (document, delta) = (name(TRIP), edit.commit().encode().into());
        forger.client.handle(Input::Local { document, delta });
        until("refused", [&mut forger], |[forger]| {
            forger.problems().contains(&ErrorCode::Forbidden)
        })
        .await;
    }
}

fn user(office: &Office, id: u64) -> Guest {
    let token = office.token(&format!("user{id}"), &["--doc", "*:write"]);
    let mut guest = Guest::with_token(id, &token);
    guest.open(TRIP);
    guest
}

async fn leave(user: &mut Guest, relay: SocketAddr) {
    user.hang_up(relay);
    let is_offline = |user: &Guest| user.client.node().links().count() == 0;
    until("offline", [user], |[user]| is_offline(user)).await;
}

fn run(command: &str, file: &Path, data: &Path) {
    let mut program = Command::new(env!("CARGO_BIN_EXE_driftwood-relay"));
    let output = program.arg(command).arg(file).arg("--data").arg(data);
    let output = output.output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
}

#[tokio::test]
async fn one_reconnecting_user_restores_the_changes_that_an_old_data_folder_lacks() {
    let mut team = Team::new().await;
    let (data, copy) = (team.path("data"), team.path("copy"));
    copy_folder(&data, &copy);
    team.write_more().await;
    fs::remove_dir_all(&data).expect("removed");
    copy_folder(&copy, &data);
    team.assert_recovery().await;
}

#[tokio::test]
async fn one_reconnecting_user_restores_the_changes_that_a_backup_lacks() {
    let mut team = Team::new().await;
    let (data, backup) = (team.path("data"), team.path("backup"));
    run("backup", &backup, &data);
    team.write_more().await;
    fs::remove_dir_all(&data).expect("removed");
    run("restore", &backup, &data);
    team.assert_recovery().await;
}

#[tokio::test]
async fn one_client_restores_all_changes_after_the_data_folder_is_wiped() {
    let mut team = Team::new().await;
    team.write_more().await;
    fs::remove_dir_all(team.path("data")).expect("removed");
    team.assert_recovery().await;
}

#[tokio::test]
async fn forged_replica_ids_are_refused_after_a_clean_stop_or_a_crash() {
    let mut team = Team::new().await;
    team.assert_forgery_is_refused(1).await;
    team.write_more().await;
    team.assert_forgery_is_refused(1).await;
}
