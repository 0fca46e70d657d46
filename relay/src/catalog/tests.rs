use std::path::Path;

use driftwood_crdt::{Doc, Edit, EditError, ReplicaId, Value};
use driftwood_store::MemoryStore;
use driftwood_sync::LinkId;
use serde_json::{Value as Json, json};

use super::local::LocalTable;
use super::slots::{Medium, MemoryFile};
use super::task::Pass;
use super::*;
use crate::builds::set_aside::{Place, SetAside};
use crate::rules::{Read, parse};
use crate::util::json::{from_value, untag};

/// A store and the bytes of its catalog, which outlive each relay.
#[derive(Default)]
struct Disk {
    store: Arc<MemoryStore>,
    file: MemoryFile,
    docs: BTreeMap<String, Doc>,
}

fn name(text: &str) -> DocumentName {
    DocumentName::new(text).expect("a name")
}

fn select(catalog: &Catalog, roots: &str) {
    let text = format!("[[documents]]\nnames = 'issues/*'\nsummary = {roots}");
    let read: Read = Arc::new(move |_| Ok(text.clone()));
    let rules = parse(Path::new("rules.toml"), &read, &EncryptedNames::default());
    catalog.queue.set_rules(Arc::new(rules.expect("valid")));
}

fn catch_up(catalog: &Catalog) {
    catalog.step(&mut Pass::default()).expect("a step");
}

impl Disk {
    fn start(&self) -> Arc<Catalog> {
        self.start_with(1, u64::MAX)
    }

    fn start_with(&self, epoch: u64, bytes_max: u64) -> Arc<Catalog> {
        let (file, key) = (self.file.clone(), driftwood_net::random().to_le_bytes());
        let key = key.repeat(4).try_into().expect("32 bytes");
        let table = LocalTable::open(Medium::Memory { file, bytes_max }, epoch, key);
        let builds = Builds::new(1 << 30, 1 << 27, SetAside::open(Place::Memory));
        let source = (Arc::clone(&self.store) as _, Arc::new(builds));
        let (table, encrypted) = (Box::new(table.expect("opened")), EncryptedNames::default());
        let catalog = Catalog::new(table, source, encrypted, Arc::default());
        select(&catalog, "['meta', 'labels']");
        catch_up(&catalog);
        catalog
    }

    /// Stores an edit without telling a catalog, and returns the new digest.
    fn edit(
        &mut self,
        text: &str,
        change: impl Fn(&mut Edit<'_>) -> std::result::Result<(), EditError>,
    ) -> u64 {
        let doc = self.docs.entry(text.into());
        let doc = doc.or_insert_with(|| Doc::new(ReplicaId::new(1)));
        let mut edit = doc.edit(0);
        change(&mut edit).expect("a valid edit");
        let delta = edit.commit();
        let appended = self.store.append(&name(text), &delta.encode(), delta.to());
        appended.expect("stored");
        doc.version().digest()
    }

    fn set(&mut self, text: &str, title: &str) -> u64 {
        self.edit(text, |it| it.map("meta").set("title", title))
    }

    fn holds(&self, text: &str) -> bool {
        (self.file.bytes().windows(text.len())).any(|it| it == text.as_bytes())
    }
}

fn fields(catalog: &Catalog, text: &str, digest: u64) -> Option<Json> {
    let question = FieldsQuestion {
        link: LinkId(1),
        ticket: 1,
        documents: vec![(name(text), digest)],
    };
    let fields = catalog.answer(&[question]).expect("answered")[0].fields[0].take();
    fields.map(|it| serde_json::from_str(&it).expect("JSON"))
}

/// Returns the rows after a cursor and advances it, or returns `None` if it is gone.
fn follow(catalog: &Catalog, cursor: &mut Option<String>) -> Option<Vec<Row>> {
    let changes = catalog.changes(("", cursor.as_deref()), |_| true, 100);
    let changes = changes.expect("readable")?;
    *cursor = Some(changes.next.encode(""));
    Some(changes.rows)
}

#[test]
fn fields_have_tagged_values_and_whole_tree_nodes() {
    let mut disk = Disk::default();
    let digest = disk.edit("issues/1", |it| {
        it.map("meta").set("$key", Value::Bytes(vec![0, 255]))?;
        it.map("meta").set("large", i64::MAX)?;
        it.map("meta").set("nan", f64::NAN)?;
        it.text("body").insert(0, "not selected")?;
        it.tree("labels").create(None, 0).map(drop)
    });
    let tagged = fields(&disk.start(), "issues/1", digest).expect("fields");
    let (large, nan) = (
        json!({ "$int": i64::MAX.to_string() }),
        json!({ "$float": "NaN" }),
    );
    let meta = json!({ "$map": { "$key": { "$bytes": "AP8=" }, "large": large, "nan": nan } });
    let id = &tagged["labels"][0]["id"];
    let labels = json!([{ "id": id, "data": {}, "children": [] }]);
    assert_eq!(tagged, json!({ "meta": meta, "labels": labels }));
    let plain: Json = serde_json::from_str(&untag(&tagged.to_string())).expect("JSON");
    assert_eq!(
        plain["meta"],
        from_value(&disk.docs["issues/1"].to_value())["meta"]
    );
}

#[test]
fn the_largest_roots_are_left_out_of_large_fields() {
    let mut disk = Disk::default();
    let catalog = disk.start();
    for (meta, labels, kept) in [(2_000, 2_000, 2), (2_200, 2_000, 1), (5_000, 5_000, 0)] {
        let text = format!("issues/{meta}");
        let digest = disk.edit(&text, |it| {
            it.text("meta").insert(0, &"m".repeat(meta))?;
            it.text("labels").insert(0, &"l".repeat(labels))
        });
        let fields = fields(&catalog, &text, digest).expect("fields");
        let fields = fields.get("$rest").unwrap_or(&fields);
        let roots: Vec<_> = fields.as_object().expect("an object").keys().collect();
        assert_eq!(roots, ["labels", "meta"][..kept]);
    }
}

#[test]
fn a_question_gets_current_fields_and_no_outdated_byte_stays() {
    let mut disk = Disk::default();
    let catalog = disk.start();
    for title in ["short secret", &"long secret".repeat(40), "public"] {
        let digest = disk.set("issues/1", title);
        let expected = json!({ "meta": { "title": title } });
        assert_eq!(fields(&catalog, "issues/1", digest), Some(expected));
        assert!(disk.holds(title));
    }
    assert!(!disk.holds("secret"));
    let digest = disk.set("issues/1", "public again");
    select(&catalog, "['labels']");
    assert_eq!(fields(&catalog, "issues/1", digest), Some(json!({})));
    for text in ["notes/1", "issues/a.e2ee/1"] {
        let digest = disk.set(text, "unselected");
        assert_eq!(fields(&catalog, text, digest), None);
    }
    assert_eq!(fields(&catalog, "issues/missing", 0), None);
}

#[test]
fn a_row_that_was_built_before_a_purge_is_not_stored() {
    let mut disk = Disk::default();
    let (catalog, issue) = (disk.start(), name("issues/1"));
    disk.set("issues/1", "secret");
    let lookup = catalog.table.look_up(std::slice::from_ref(&issue));
    let lookups = vec![(issue.clone(), lookup.expect("read").remove(0))];
    catalog.purge(&[PurgeId::of(&issue)]).expect("purged");
    let updated = catalog.update(&catalog.queue.rules(), lookups, Failed::Skip);
    updated.expect("built").1.expect("skipped");
    assert!(!disk.holds("secret"));
}

#[test]
fn a_catalog_without_room_builds_fields_for_each_reader() {
    let mut disk = Disk::default();
    let digest = disk.set("issues/1", "unstored");
    let (catalog, mut cursor) = (disk.start_with(1, 0), None);
    let rows = follow(&catalog, &mut cursor).expect("valid");
    assert!(rows[0].fields.is_some() && fields(&catalog, "issues/1", digest).is_some());
    assert!(!disk.holds("unstored"));
    assert_eq!(follow(&catalog, &mut cursor), Some(Vec::new()));
}

#[test]
fn a_cursor_survives_a_restart_but_no_loss_of_rows() {
    type Loss = fn(&mut Disk, MemoryFile) -> u64;
    let losses: [Loss; 3] = [
        |_, _| 2,
        |disk, snapshot| {
            disk.file = snapshot;
            1
        },
        |disk, _| {
            disk.file.with(|bytes| bytes[600] ^= 1);
            1
        },
    ];
    for lose in losses {
        let (mut disk, mut cursor) = (Disk::default(), None);
        disk.set("issues/1", "first");
        disk.set("issues/2", "first");
        assert_eq!(
            follow(&disk.start(), &mut cursor).map(|it| it.len()),
            Some(2)
        );
        let snapshot = disk.file.fork();
        disk.set("issues/2", "second");
        let rows = follow(&disk.start(), &mut cursor).expect("valid");
        assert_eq!(
            rows.iter().map(|it| it.name.as_str()).collect::<Vec<_>>(),
            ["issues/2"]
        );

        let epoch = lose(&mut disk, snapshot);
        while driftwood_net::clock::system().as_millis() <= rows[0].number / 1024 {}
        let catalog = disk.start_with(epoch, u64::MAX);
        assert_eq!(follow(&catalog, &mut cursor), None);
        assert_eq!(follow(&catalog, &mut None).map(|it| it.len()), Some(2));
    }
}
