//! Three connections write, erase, adopt and remove at random, and must all read what a map of copies holds.

use std::collections::BTreeMap;

use driftwood_client_core::storage::changes::{Changes, Rewrite};
use driftwood_client_core::storage::layout::CopyId;
use driftwood_client_core::storage::removal::Removal;
use driftwood_client_core::storage::{adoption, inventory};

use crate::support::{Disk, copy_id, put};

const DOCUMENTS: usize = 600;

type Records = BTreeMap<String, Vec<u8>>;

fn assert_gone(disk: &Disk, records: &Records) {
    for key in records.keys().take(2) {
        assert!(!disk.holds(&format!("<{key}>")), "a row still has {key}");
    }
}

fn play(seed: u64) -> usize {
    let (disk, mut model) = (Disk::with_seed(seed), BTreeMap::<CopyId, Records>::new());
    let (mut tabs, mut most_buckets) = ([(); 3].map(|()| disk.connect()), 0);
    for step in 0..700 {
        let pick = || copy_id([None, Some("ada")][disk.below(2)], disk.below(DOCUMENTS));
        let (tab, id, mut changes) = (&mut tabs[disk.below(3)], pick(), Changes::default());
        let guest = CopyId::new(None, &id.name);
        match disk.below(100) {
            0..=84 => {
                for index in 0..[1, 1, 1, 1, 60][disk.below(5)] {
                    let (id, key) = (pick(), format!("r{step}.{index}"));
                    let size = [20, 200, 200, 900, 9_000][disk.below(4 + usize::from(index == 0))];
                    let bytes = put(&mut changes, &id, &key, size);
                    model.entry(id).or_default().insert(key, bytes);
                }
                if disk.below(20) == 0 {
                    changes.rewrite = Rewrite::Buckets;
                    disk.run(tab.update(move |_| Ok(changes.clone()))).unwrap();
                } else {
                    disk.write(tab, &changes);
                }
            }
            85..=87 => {
                let (old, key) = (model.remove(&id).unwrap_or_default(), format!("s{step}"));
                for (key, bytes) in &old {
                    assert!(disk.holds(&format!("<{key}>")), "the search finds {key}");
                    changes.copy(&id).delete_record(key, Some(bytes.len()));
                }
                let bytes = put(&mut changes, &id, &key, 100);
                model.insert(id.clone(), [(key, bytes)].into());
                changes.rewrite = Rewrite::Erasure;
                disk.run(tab.update(move |_| Ok(changes.clone()))).unwrap();
                assert_gone(&disk, &old);
            }
            88..=90 => {
                let (user, name) = (id.owner.as_deref(), &id.name);
                let removal = Removal::of(name, user, false);
                disk.run(removal.execute(tab, Some((name, user)), false))
                    .unwrap();
                for id in [&id, &guest] {
                    assert_gone(&disk, &model.remove(id).unwrap_or_default());
                }
            }
            91..=95 => {
                disk.run(adoption::adopt(tab, &id.name, &"ada".into()))
                    .unwrap();
                if let Some(mut moved) = model.remove(&guest) {
                    let heir = CopyId::new(Some("ada"), &id.name);
                    model.entry(heir).or_default().append(&mut moved);
                }
            }
            96 if step < 200 => {
                disk.run(Removal::everything().execute(tab, None, false))
                    .unwrap();
                assert!(!disk.holds("notes/"), "a wipe leaves no name");
                model.clear();
            }
            _ => *tab = disk.connect(),
        }
        for id in [id, pick()] {
            let records = disk.read(&tabs[disk.below(3)], &id).records.into_iter();
            let found: Records = records.map(|it| (it.0.to_string(), it.1)).collect();
            assert!(
                found == model.get(&id).cloned().unwrap_or_default(),
                "seed {seed}, step {step}: {id:?}"
            );
        }
        most_buckets = most_buckets.max(disk.keys("bucket").len());
    }
    for tab in tabs {
        let listed = disk.run(tab.read(|view| inventory::documents(view, Some("ada"))));
        assert!(
            listed.unwrap().iter().eq(model.keys().map(|it| &it.name)),
            "seed {seed}"
        );
    }
    most_buckets
}

#[test]
fn connections_read_what_the_model_holds() {
    let buckets = (1..=3).map(play).max();
    assert!(
        buckets > Some(8),
        "the histories fill several buckets: {buckets:?}"
    );
}

#[test]
fn the_log_stays_short_while_a_user_types() {
    let (disk, id) = (Disk::default(), copy_id(None, 1));
    let tab = disk.connect();
    for key in 0..1_000 {
        let mut changes = Changes::default();
        put(&mut changes, &id, &key.to_string(), 20);
        disk.write(&tab, &changes);
        assert!(disk.keys("commit").len() <= 256);
    }
    assert_eq!(disk.read(&disk.connect(), &id).records.len(), 1_000);
}

#[test]
fn a_download_in_name_order_rewrites_no_bucket() {
    let disk = Disk::default();
    let (tab, mut buckets) = (disk.connect(), Vec::new());
    for batch in 1..5 {
        let mut changes = Changes::default();
        for number in batch * 1_000..batch * 1_000 + 500 {
            put(&mut changes, &copy_id(None, number), "first", 100);
        }
        changes.rewrite = Rewrite::Buckets;
        disk.run(tab.update(move |_| Ok(changes.clone()))).unwrap();
        let now = disk.keys("bucket");
        assert!(buckets.iter().all(|it| now.contains(it)) && now.len() > buckets.len());
        buckets = now;
    }
}
