//! The cost of many writers and old tombstones, between the real client core and the real relay.

use std::sync::Arc;

use driftwood_crdt::{Doc, Edit, ReplicaId, Value};
use driftwood_simulation::direct::{Client, DAY_MS, Site};
use driftwood_store::SimulatedDisk;
use driftwood_sync::DocumentName;

fn start() -> (Site, DocumentName) {
    let store = Arc::new(SimulatedDisk::default().open().unwrap());
    (Site::new(store, &[]), DocumentName::new("jobs").unwrap())
}

fn download(site: &mut Site, name: &DocumentName, borrows: bool) -> Client {
    let mut client = site.client("ada", borrows);
    client.open(name);
    site.sync(&mut client);
    client
}

fn set(site: &mut Site, client: &mut Client, name: &DocumentName, value: i64) {
    let now = site.now();
    client.edit(name, |doc| {
        let mut edit = doc.edit(now);
        edit.map("m").set("last", value).unwrap();
        edit.commit()
    });
    site.sync(client);
}

#[test]
fn successive_processes_of_one_user_share_one_replica_id() {
    let count = if std::env::var_os("DRIFTWOOD_FULL_SCALE").is_some() {
        5_000
    } else {
        200
    };
    let (mut site, name) = start();
    for value in 0..count {
        let mut process = download(&mut site, &name, true);
        set(&mut site, &mut process, &name, value);
        site.disconnect(&mut process);
        site.pass(60_000);
    }
    let reader = download(&mut site, &name, false);
    assert_eq!(reader.doc(&name).version().len(), 1);
    let content = reader.doc(&name).map("m").to_value();
    assert_eq!(
        content.as_map().unwrap().get("last"),
        Some(&Value::Int(count - 1))
    );
}

#[test]
fn a_returned_replica_id_is_not_lent_to_another_user() {
    let (mut site, name) = start();
    for (value, user) in (1..).zip(["ada", "bob", "ada", "bob"]) {
        let mut process = site.client(user, true);
        process.open(&name);
        site.sync(&mut process);
        set(&mut site, &mut process, &name, value);
        site.disconnect(&mut process);
    }
    let reader = download(&mut site, &name, false);
    assert_eq!(reader.doc(&name).version().len(), 2);
}

#[test]
fn with_10_000_replica_ids_a_reconnect_and_a_first_write_each_cost_under_4_kb() {
    let (mut site, name) = start();
    let (mut author, now) = (download(&mut site, &name, false), site.now());
    author.edit(&name, |doc| {
        for id in 1..=10_000_u64 {
            let mut writer = Doc::new(ReplicaId::new(id.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
            let mut edit = writer.edit(now);
            edit.map("m").set(&id.to_string(), 0).unwrap();
            doc.merge(&edit.commit()).unwrap();
        }
        doc.whole()
    });
    site.sync(&mut author);
    site.disconnect(&mut author);
    let mut device = download(&mut site, &name, false);
    site.disconnect(&mut device);
    for value in 1..=10 {
        let mut writer = download(&mut site, &name, false);
        set(&mut site, &mut writer, &name, value);
        site.disconnect(&mut writer);
    }

    let mut traffic = vec![device.sent + device.received];
    site.sync(&mut device);
    assert_eq!(device.doc(&name).version().len(), 10_010);
    traffic.push(device.sent + device.received);
    set(&mut site, &mut device, &name, 11);
    traffic.push(device.sent + device.received);
    let costs = [traffic[1] - traffic[0], traffic[2] - traffic[1]];
    println!("reconnect and first write: {costs:?} bytes");
    assert!(costs.iter().all(|&it| it < 4_000), "{costs:?}");

    site.disconnect(&mut device);
    let reader = download(&mut site, &name, false);
    assert_eq!(reader.doc(&name).canonical(), device.doc(&name).canonical());
}

/// Makes 50,000 random insertions and deletions in a list of 50. Returns their author, a device with an unsent insertion from
/// before most of them, and a device that downloads the list eight days later.
fn age_list(site: &mut Site, name: &DocumentName) -> [Client; 3] {
    let mut author = download(site, name, false);
    let churn = |site: &mut Site, author: &mut Client, rounds: usize| {
        author.edit(name, |doc| {
            let mut edit = doc.edit(site.now());
            for _ in 0..rounds {
                edit.list("items").insert(site.below(51), 7).unwrap();
                let index = site.below(51);
                edit.list("items").delete(index..index + 1).unwrap();
            }
            edit.commit()
        });
        site.sync(author);
    };
    author.edit(name, |doc| {
        let mut edit = doc.edit(site.now());
        for _ in 0..50 {
            edit.list("items").insert(0, 7).unwrap();
        }
        edit.commit()
    });
    churn(site, &mut author, 10_000);
    site.disconnect(&mut author);
    let mut absent = download(site, name, false);
    site.disconnect(&mut absent);
    absent.edit(name, |doc| {
        let mut edit = doc.edit(site.now());
        edit.list("items").insert(25, "late").unwrap();
        edit.commit()
    });
    for _ in 0..4 {
        churn(site, &mut author, 10_000);
    }
    site.disconnect(&mut author);
    let mut early = download(site, name, false);
    assert!(early.received > 50_000, "{}", early.received);
    site.disconnect(&mut early);

    site.pass(8 * DAY_MS);
    let mut lean = download(site, name, false);
    println!(
        "first download: {} bytes, and {} after eight days",
        early.received, lean.received
    );
    assert!(lean.received < 5_000, "{}", lean.received);
    site.disconnect(&mut lean);

    [author, absent, lean]
}

#[test]
fn a_relay_that_a_lean_device_has_refilled_can_merge_an_edit_at_an_omitted_tombstone() {
    let (mut site, name) = start();
    let [_, mut absent, mut lean] = age_list(&mut site, &name);
    let (mut empty, _) = start();
    empty.pass(9 * DAY_MS);
    for client in [&mut lean, &mut absent] {
        empty.sync(client);
        empty.disconnect(client);
    }
    let reader = download(&mut empty, &name, false);
    assert_eq!(reader.doc(&name).list("items").len(), 51);
    assert_eq!(reader.doc(&name).to_value(), absent.doc(&name).to_value());
}

#[test]
fn a_first_download_omits_old_tombstones_and_a_year_old_edit_still_merges() {
    let (mut site, name) = start();
    let [mut author, mut absent, mut lean] = age_list(&mut site, &name);
    site.pass(365 * DAY_MS);
    for client in [&mut absent, &mut lean, &mut author] {
        site.sync(client);
        site.disconnect(client);
    }
    assert_eq!(lean.doc(&name).list("items").len(), 51);
    for other in [&absent, &author] {
        assert_eq!(lean.doc(&name).to_value(), other.doc(&name).to_value());
    }
}

/// Returns the first download of a document, eight days after 2,000 rounds of an edit at intervals of a minute.
fn download_after(round: impl Fn(&mut Edit<'_>, usize)) -> usize {
    let (mut site, name) = start();
    let mut author = download(&mut site, &name, false);
    site.disconnect(&mut author);
    for number in 0..2_000 {
        author.edit(&name, |doc| {
            let mut edit = doc.edit(site.now());
            round(&mut edit, number);
            edit.commit()
        });
        site.pass(60_000);
    }
    site.sync(&mut author);
    site.disconnect(&mut author);
    site.pass(8 * DAY_MS);
    download(&mut site, &name, false).received
}

#[test]
fn a_map_keeps_a_queue_and_a_replaced_string_small() {
    let queue = download_after(|edit, number| {
        edit.map("queue").set(&number.to_string(), 7).unwrap();
        if let Some(oldest) = number.checked_sub(50) {
            edit.map("queue").delete(&oldest.to_string()).unwrap();
        }
    });
    let string = download_after(|edit, number| {
        edit.map("m")
            .set("status", format!("{number:04}").as_str())
            .unwrap();
    });
    assert!(queue < 1_500 && string < 300, "{queue} and {string} bytes");
}
