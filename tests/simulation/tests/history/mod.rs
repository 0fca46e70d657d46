//! A relay's history over many checkpoints and years, with the real client core.

use std::ops::ControlFlow;
use std::sync::Arc;

use driftwood_crdt::{Edit, Unit, VersionOp};
use driftwood_relay::config::Options;
use driftwood_simulation::direct::{Client, DAY_MS, Site};
use driftwood_store::{CHECKPOINT_RECORDS, SimulatedDisk, Store};
use driftwood_sync::DocumentName;

const USERS: [&str; 3] = ["ada", "bob", "cy"];

struct Team {
    site: Site,
    store: Arc<dyn Store>,
    name: DocumentName,
    clients: Vec<Client>,
}

impl Team {
    fn new(document_bytes: Option<&str>) -> Self {
        let (store, mut options) = (
            Arc::new(SimulatedDisk::default().open().unwrap()),
            Options::default(),
        );
        options.history.push("notes/".into());
        options.max_document_bytes = document_bytes.map(Into::into);
        let (site, name) = (
            Site::with_options(store.clone(), &options),
            DocumentName::new("notes/a").unwrap(),
        );
        let mut clients: Vec<Client> = USERS.iter().map(|it| site.client(it, false)).collect();
        for client in &mut clients {
            client.open(&name);
        }
        Self {
            site,
            store,
            name,
            clients,
        }
    }

    /// Connects a user, and uploads `count` edits one by one.
    fn edit(&mut self, user: usize, count: usize, change: impl Fn(&mut Edit<'_>)) {
        let (client, now) = (&mut self.clients[user], self.site.now());
        self.site.sync(client);
        for _ in 0..count {
            client.edit(&self.name, |doc| {
                let mut edit = doc.edit(now);
                change(&mut edit);
                edit.commit()
            });
            self.site.sync(client);
        }
        self.site.disconnect(client);
    }

    /// Adds a version that needs 10 KB in the history.
    fn replace_blob(&mut self) {
        let noise: Vec<u8> = (0..10_000).map(|_| self.site.below(256) as u8).collect();
        self.edit(0, 1, |it| {
            it.map("m")
                .set("blob", driftwood_crdt::Value::Bytes(noise.clone()))
                .unwrap();
        });
        self.site.pass(61_000);
        self.site.pass(DAY_MS);
    }
}

#[test]
fn each_version_keeps_its_state_and_its_authors_across_checkpoints() {
    let (mut team, mut noted) = (Team::new(None), Vec::new());
    for round in 0..40 {
        let (writer, deleter) = (round % 3, (round + 1) % 3);
        team.edit(writer, 60, |it| {
            it.text("body").insert(0, &format!("{round:02}")).unwrap();
        });
        // After the first round, this deletes the text of the previous one.
        team.edit(deleter, 25, |it| {
            it.text("body")
                .delete(if round == 0 { 0..1 } else { 120..121 })
                .unwrap();
        });
        noted.push(team.clients[deleter].doc(&team.name).canonical());
        team.site.pass(61_000);
    }
    assert!((team.store.load(&team.name).unwrap().len() as u64) < 2 * CHECKPOINT_RECORDS);

    let (timeline, authors) = team.site.relay().history(&team.name).unwrap();
    assert_eq!(timeline.versions().len(), noted.len());
    for (round, canonical) in noted.iter().enumerate() {
        assert!(timeline.at(round).unwrap().canonical() == *canonical);
        let mut found = Vec::new();
        let _ = timeline
            .compare(round.checked_sub(1), round)
            .unwrap()
            .for_each(Unit::Chars, &mut |it| {
                let user = authors
                    .of(it.author.unwrap().dot)
                    .filter(|it| it.verified)
                    .unwrap();
                found.push((
                    matches!(it.op, VersionOp::Remove { .. }),
                    user.user.to_string(),
                ));
                ControlFlow::Continue(())
            });
        let expected = [
            (true, USERS[(round + 1) % 3].into()),
            (false, USERS[round % 3].into()),
        ];
        assert!(round == 0 || found == expected, "round {round}: {found:?}");
    }
}

#[test]
fn ten_years_leave_few_versions_and_every_name_and_the_oldest_can_be_restored() {
    let step = if std::env::var_os("DRIFTWOOD_FULL_SCALE").is_some() {
        1
    } else {
        9
    };
    let (mut team, mut labels) = (Team::new(None), Vec::new());
    for (count, day) in (0..3_653).step_by(step).enumerate() {
        team.edit(count % 3, 1, |it| {
            it.text("body").insert(0, &format!("day {day}\n")).unwrap();
            it.map("meta").set("day", day).unwrap();
        });
        if count % 100 == 50 {
            labels.push(format!("day {day}"));
            team.site
                .relay()
                .name_version(&team.name, &labels[count / 100])
                .unwrap();
        }
        team.site.pass(step as u64 * DAY_MS);
    }
    let (timeline, _) = team.site.relay().history(&team.name).unwrap();
    let (named, unnamed): (Vec<_>, Vec<_>) = timeline
        .versions()
        .iter()
        .partition(|it| it.label.is_some());
    println!(
        "{} unnamed versions, {} bytes",
        unnamed.len(),
        timeline.to_bytes().len()
    );
    assert!((120..=300).contains(&unnamed.len()));
    assert!(named.iter().filter_map(|it| it.label.as_ref()).eq(&labels));

    let oldest = timeline.at(0).unwrap();
    assert_eq!(oldest.text("body").to_string(), "day 0\n");
    team.edit(0, 1, |it| it.restore(&oldest).unwrap());
    for user in 0..3 {
        team.edit(user, 0, |_| {});
        assert_eq!(
            team.clients[user].doc(&team.name).to_value(),
            oldest.to_value()
        );
    }
}

#[test]
fn a_full_history_drops_old_unnamed_versions_and_then_refuses_names_and_stops() {
    let mut team = Team::new(Some("64KiB"));
    (0..20).for_each(|_| team.replace_blob());
    let (timeline, _) = team.site.relay().history(&team.name).unwrap();
    assert!((3..=6).contains(&timeline.versions().len()) && timeline.to_bytes().len() <= 64 << 10);

    let results = (0..8).map(|number| {
        team.replace_blob();
        team.site
            .relay()
            .name_version(&team.name, &number.to_string())
            .map_err(|it| it.to_string())
    });
    let results: Vec<_> = results.collect();
    assert!(results[..6].iter().all(Result::is_ok), "{results:?}");
    assert!(results[6..].iter().all(|it| {
        it.as_ref()
            .is_err_and(|it| it.contains("no room for another name"))
    }));
    let timeline = team.site.relay().versions(&team.name).unwrap();
    assert_eq!(
        timeline
            .versions()
            .iter()
            .filter(|it| it.label.is_some())
            .count(),
        6
    );
    let stopped = team.site.relay().history(&team.name).map(drop).unwrap_err();
    assert!(stopped.to_string().contains("--max-document-bytes"));
}

#[test]
fn an_erasure_reaches_a_history_that_has_stopped() {
    let mut team = Team::new(Some("64KiB"));
    team.edit(0, 1, |it| it.text("body").insert(0, "secret").unwrap());
    for number in 0..8 {
        team.replace_blob();
        let named = (team.site.relay()).name_version(&team.name, &number.to_string());
        assert_eq!(named.is_ok(), number < 6);
    }
    let texts = |team: &Team| -> Vec<String> {
        let timeline = team.site.relay().versions(&team.name).unwrap();
        let text = |index| timeline.at(index).unwrap().text("body").to_string();
        (0..timeline.versions().len()).map(text).collect()
    };
    assert_eq!(texts(&team), ["secret"; 6]);

    team.edit(0, 1, |it| it.text("body").erase(0..6).unwrap());
    assert_eq!(texts(&team), [""; 6]);
    assert!(team.site.relay().history(&team.name).is_err());
}
