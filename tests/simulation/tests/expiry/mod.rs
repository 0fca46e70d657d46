//! Expiry with a wrong clock, and with files that another document or a version refers to.

use std::sync::Arc;

use driftwood_client_core::Action;
use driftwood_crdt::Edit;
use driftwood_net::clock::simulate_error;
use driftwood_relay::config::Options;
use driftwood_simulation::direct::{Client, DAY_MS, Site};
use driftwood_store::SimulatedDisk;
use driftwood_sync::DocumentName;
use driftwood_sync::deletion::Content;

const YEAR_MS: i64 = 365 * DAY_MS.cast_signed();

struct Desk {
    site: Site,
    client: Client,
}

fn name(text: &str) -> DocumentName {
    DocumentName::new(text).unwrap()
}

impl Desk {
    fn new(expire: &[&str], history: &[&str]) -> Self {
        let mut options = Options::default();
        options.expire = expire.iter().map(ToString::to_string).collect();
        options.history = history.iter().map(ToString::to_string).collect();
        let store = Arc::new(SimulatedDisk::default().open().unwrap());
        let site = Site::with_options(store, &options);
        let mut client = site.client("ada", false);
        for document in ["draft", "final"] {
            client.open(&name(document));
        }
        Self { site, client }
    }

    fn upload(&mut self) {
        self.site.sync(&mut self.client);
        self.site.disconnect(&mut self.client);
        self.site.pass(0);
    }

    fn edit(&mut self, document: &str, change: impl FnOnce(&mut Edit<'_>)) {
        let now = self.site.now();
        self.client.edit(&name(document), |doc| {
            let mut edit = doc.edit(now);
            change(&mut edit);
            edit.commit()
        });
        self.upload();
    }

    fn write(&mut self, document: &str, text: &str) {
        self.edit(document, |it| it.text("body").insert(0, text).unwrap());
    }

    fn clear(&mut self, document: &str) {
        let length = self.text(document).len();
        self.edit(document, |it| it.text("body").delete(0..length).unwrap());
    }

    fn delete(&mut self, document: &str, content: Content) {
        let now = self.site.now();
        self.client.edit(&name(document), |doc| {
            let delta = Action::Delete.delta::<Box<dyn std::error::Error>>(doc, content, now);
            let delta = delta.unwrap().unwrap();
            doc.merge(&delta).unwrap();
            delta
        });
        self.upload();
    }

    fn attach(&mut self, document: &str) -> String {
        self.site.attach("ada", &name(document), b"scan".to_vec())
    }

    fn text(&mut self, document: &str) -> String {
        self.upload();
        self.client.doc(&name(document)).text("body").to_string()
    }

    fn versions(&self, document: &str) -> usize {
        let (timeline, _) = self.site.relay().history(&name(document)).unwrap();
        timeline.versions().len()
    }

    fn pass_days(&mut self, days: usize) {
        (0..days).for_each(|_| self.site.pass(DAY_MS));
    }
}

#[test]
fn a_wrong_clock_neither_shortens_nor_extends_a_period() {
    for (at_deletion, later) in [(0, YEAR_MS), (-YEAR_MS, 0), (YEAR_MS, 0)] {
        let mut desk = Desk::new(&[":deleted=30d"], &[]);
        desk.write("draft", "Still wanted");
        simulate_error(at_deletion);
        desk.delete("draft", Content::Kept);
        simulate_error(later);
        desk.pass_days(29);
        simulate_error(0);
        assert_eq!(desk.text("draft"), "Still wanted");
        desk.pass_days(3);
        assert_eq!(desk.text("draft"), "");
    }
}

#[test]
fn a_wrong_clock_does_not_thin_a_history() {
    for error_ms in [YEAR_MS, -YEAR_MS] {
        let mut desk = Desk::new(&[], &["*"]);
        for round in 0..10 {
            simulate_error(if round < 5 || round == 9 { 0 } else { error_ms });
            desk.write("draft", "x");
            desk.site.pass(600_000);
        }
        assert_eq!(desk.versions("draft"), 10);
    }
}

#[test]
fn the_file_of_a_discarded_document_stays_while_another_document_refers_to_it() {
    let mut desk = Desk::new(&[], &[]);
    let hash = desk.attach("draft");
    desk.write("draft", &hash);
    desk.write("final", &hash);
    desk.delete("draft", Content::Discarded);
    desk.pass_days(10);
    assert_eq!(desk.site.files(), 1);
    desk.clear("final");
    desk.pass_days(1);
    assert_eq!(desk.site.files(), 1);
    desk.pass_days(4);
    assert_eq!(desk.site.files(), 0);
}

#[test]
fn the_file_of_a_discarded_document_goes_if_the_other_document_has_its_own_copy() {
    let mut desk = Desk::new(&[], &[]);
    for document in ["draft", "final"] {
        let hash = desk.attach(document);
        desk.write(document, &hash);
    }
    desk.delete("draft", Content::Discarded);
    desk.pass_days(3);
    assert_eq!(desk.site.files(), 1);
}

#[test]
fn a_version_keeps_a_file_whose_hash_was_typed_in_pieces() {
    let mut desk = Desk::new(&[":attachments=2d"], &["*"]);
    let hash = desk.attach("draft");
    desk.write("draft", &hash[32..]);
    desk.site.pass(600_000);
    desk.write("draft", &hash[..32]);
    let relay = desk.site.relay();
    relay.name_version(&name("draft"), "Approved").unwrap();
    desk.clear("draft");
    desk.site.attach("ada", &name("draft"), b"unused".to_vec());
    desk.pass_days(5);
    assert_eq!(desk.site.files(), 1);
}

#[test]
fn a_reference_that_comes_and_goes_between_two_passes_restarts_the_period() {
    let mut desk = Desk::new(&[":attachments=10d"], &[]);
    let hash = desk.attach("draft");
    desk.write("draft", "Title");
    desk.pass_days(8);
    desk.site.sync(&mut desk.client);
    for is_added in [true, false] {
        desk.client.edit(&name("draft"), |doc| {
            let mut edit = doc.edit(desk.site.now());
            if is_added {
                edit.map("files").set("scan", hash.as_str()).unwrap();
            } else {
                edit.map("files").delete("scan").unwrap();
            }
            edit.commit()
        });
        desk.site.sync(&mut desk.client);
    }
    desk.upload();
    desk.pass_days(9);
    assert_eq!(desk.site.files(), 1);
    desk.pass_days(3);
    assert_eq!(desk.site.files(), 0);
}

#[test]
fn a_document_that_is_emptied_and_deleted_keeps_its_history_for_the_period() {
    let mut desk = Desk::new(&[":deleted=5d"], &["*"]);
    desk.write("draft", "Chapter one");
    let relay = desk.site.relay();
    relay.name_version(&name("draft"), "Final").unwrap();
    desk.clear("draft");
    desk.delete("draft", Content::Kept);
    desk.pass_days(4);
    assert!(desk.versions("draft") > 0);
    desk.pass_days(3);
    assert_eq!(desk.versions("draft"), 0);
}
