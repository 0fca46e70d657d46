use std::path::Path;
use std::time::Duration;

use driftwood_crdt::{Doc, Edit, EditError, ReplicaId};
use driftwood_sync::Reason;
use serde_json::json;

use super::*;
use crate::settings::encryption::EncryptedNames;
use crate::util::json::{from_value, to_value};

fn load(rules: &str, schema: &str) -> Result<Rules, String> {
    let (rules, schema) = (rules.to_owned(), schema.to_owned());
    let read: Read = Arc::new(move |path| match path.to_str() {
        Some("rules.toml") => Ok(rules.clone()),
        Some("s.json") => Ok(schema.clone()),
        Some("word.json") => Ok(r#"{ "type": "string" }"#.into()),
        _ => Err(std::io::ErrorKind::NotFound.into()),
    });
    parse(Path::new("rules.toml"), &read, &EncryptedNames::default())
}

fn with_rule(allow: &str) -> String {
    let rule = format!("on = ['update']\nallow = '''{allow} '''\nmessage = 'No.'");
    format!("[[documents]]\nnames = '{{id}}'\n[[documents.rule]]\n{rule}")
}

const WITH_SCHEMA: &str = "[[documents]]\nnames = '*'\nschema = 's.json'";

fn plan(rules: &str, schema: &serde_json::Value) -> Plan {
    let rules = load(rules, &schema.to_string()).unwrap_or_else(|error| panic!("{error}"));
    let name = DocumentName::new("one").expect("a name");
    rules.plan(&name).expect("it matches")
}

type Change<'a> = &'a dyn Fn(&mut Edit<'_>) -> Result<(), EditError>;

type Set<'a> = &'a dyn Fn(&mut Edit<'_>, Value) -> Result<(), EditError>;

fn edited(doc: &Doc, replica: u64, change: Change<'_>) -> Doc {
    let mut copy = Doc::new(ReplicaId::new(replica));
    copy.merge(&doc.whole()).expect("a whole state");
    // A higher ID writes later.
    let mut edit = copy.edit(replica * 60_000);
    change(&mut edit).expect("a valid edit");
    edit.commit();
    copy
}

fn made(change: Change<'_>) -> Doc {
    edited(&Doc::new(ReplicaId::new(1)), 1, change)
}

/// Returns the reason if the plan refuses the merge of `theirs` into `doc`.
fn objection(plan: &Plan, doc: &Doc, theirs: &Doc) -> Option<Reason> {
    let budget = Budget {
        time: Duration::from_secs(600),
        json_bytes: 1 << 20,
    };
    let (delta, claims) = (theirs.delta_since(doc.version()), json!({ "sub": "ada" }));
    match plan.judge(
        (&mut doc.clone(), &mut None),
        (&delta, &to_value(&claims)),
        budget,
    ) {
        Ok(()) => None,
        Err(Objection::Refused(reason)) => Some(reason),
        Err(other) => panic!("{other:?}"),
    }
}

fn allows(plan: &Plan, doc: &Doc, change: Change<'_>) -> bool {
    objection(plan, doc, &edited(doc, 2, change)).is_none()
}

#[test]
fn an_error_names_its_line_and_cause() {
    let rule = with_rule("true");
    for (rules, schema, expected) in [
        ("", "", "rules.toml has no [[documents]] table"),
        (
            "[[documents]]\nname = 'a'",
            "",
            "line 2: unknown field `name`",
        ),
        (
            "[[documents]]\nnames = “a”",
            "",
            "line 2 has typographic quotes",
        ),
        ("[[documents]]\nnames = 'a'", "", "line 2: add a `schema`"),
        (
            "[[documents]]\nnames = 'a'\nsummary = []",
            "",
            "line 3: `summary` is empty",
        ),
        (
            &rule.replace("{id}", "a.e2ee/*"),
            "",
            "line 2: the relay cannot read",
        ),
        (
            &rule.replace("{id}", "{id}*"),
            "",
            "line 2: a placeholder or",
        ),
        (
            &rule.replace("{id}", "{id}/{id}"),
            "",
            "line 2: the pattern has {id} twice",
        ),
        (
            &rule.replace("{id}", "{a b}"),
            "",
            "line 2: a placeholder is",
        ),
        (
            &rule.replace("update", "edit"),
            "",
            "line 4: unknown variant `edit`",
        ),
        (&rule.replace("'update'", ""), "", "line 4: `on` is empty"),
        (&rule.replace("No.", ""), "", "line 6: `message` must"),
        (&with_rule("1 +"), "", "line 5: `allow`: at 1:"),
        (&with_rule("touched('a')"), "", "unknown function `touched`"),
        (&with_rule("touches()"), "", "write `touches('PATH')`"),
        (&with_rule("name.team == 'a'"), "", "no placeholder {team}"),
        (
            &WITH_SCHEMA.replace("s.json", "t.json"),
            "",
            "line 3: cannot read t.json",
        ),
        (
            WITH_SCHEMA,
            "{\n\"a\": 1,\n}",
            "line 3: s.json: line 2 has a trailing comma",
        ),
        (
            WITH_SCHEMA,
            r#"{ "type": "text" }"#,
            "line 3: s.json: at /type",
        ),
        (
            WITH_SCHEMA,
            r#"{ "pattern": "(?=a)" }"#,
            "cannot have lookarounds",
        ),
        (
            WITH_SCHEMA,
            r#"{ "$ref": "https://example.invalid/a" }"#,
            "downloads no schemas",
        ),
    ] {
        let error = load(rules, schema).expect_err(expected);
        assert!(error.contains(expected), "{expected}: {error}");
    }
    assert!(load("documents = []", "").is_ok());
}

#[test]
fn a_pattern_captures_whole_segments() {
    for (pattern, name, expected) in [
        (
            "teams/{team}/issues/*",
            "teams/red/issues/a/b",
            Some(json!({ "team": "red" })),
        ),
        (
            "teams/{team}/issues/*",
            "teams//issues/",
            Some(json!({ "team": "" })),
        ),
        ("teams/{team}/issues/*", "teams/red/x/issues/1", None),
        ("*/page-{id}", "a/page-7", Some(json!({ "id": "7" }))),
        ("*/page-{id}", "a/page-7/b", None),
        ("notes/*", "suggestions/notes/a", None),
        ("plan", "plans", None),
        ("*", "any/name", Some(json!({}))),
    ] {
        let captures = pattern.parse::<Pattern>().expect("valid").captures(name);
        assert_eq!(
            captures.as_ref().map(from_value),
            expected,
            "{pattern} {name}"
        );
    }
}

#[test]
fn a_condition_sees_the_parts_that_it_names() {
    let doc = made(&|it| {
        it.map("meta")
            .set("tags", to_value(&json!({ "a": [1, 2.5], "b": "x" })))?;
        it.list("items").insert(0, 7)?;
        it.text("body").insert(0, "Hello")
    });
    let change: Change<'_> = &|it| {
        it.map("meta").set("a.b", true)?;
        it.text("body").insert(5, "!")
    };
    for (allow, expected) in [
        ("before.body + '!' == after.body", true),
        ("has(after.body) && !has(after.other)", true),
        (
            "has(after.meta.tags.b) && after.meta.tags['a'][1] > 2",
            true,
        ),
        ("size(after.meta) == size(before.meta) + 1", true),
        ("after.?meta.?none.orValue(3) == 3", true),
        (
            "after.items.all(after, after == 7) && size(after.items) == 1",
            true,
        ),
        ("after[['items'][0]] == [7]", true),
        (
            "type(after.body) == string && after.body.lowerAscii().matches('^h')",
            true,
        ),
        ("name.id == 'one' && claims.sub == 'ada'", true),
        (r"changed == ['body', 'meta.a\\.b']", true),
        (
            r"touches('meta') && touches('meta.*') && touches('meta.a\\.b.c')",
            true,
        ),
        (
            "touches('meta.a.b') || touches('items') || touches('bod')",
            false,
        ),
        ("after.meta.none != 1", false),
        ("after.body", false),
    ] {
        let plan = plan(&with_rule(allow), &json!(true));
        assert_eq!(allows(&plan, &doc, change), expected, "{allow}");
    }
}

#[test]
fn a_view_omits_what_no_rule_reads() {
    let schema =
        json!({ "properties": { "body": { "type": "string" }, "meta": { "required": ["a"] } } });
    let doc = made(&|it| {
        it.map("meta").set("a", 1)?;
        it.map("meta").set("b", 2)?;
        it.list("items").insert(0, 7)?;
        it.text("body").insert(0, "Hello")
    });
    let delta = edited(&doc, 2, &|it| it.text("body").insert(0, "x")).delta_since(doc.version());
    let budget = Budget {
        time: Duration::ZERO,
        json_bytes: 0,
    };
    let (state, mut view) = (&mut doc.clone(), None);
    let verdict =
        plan(WITH_SCHEMA, &schema).judge((state, &mut view), (&delta, &no_claims()), budget);
    assert!(verdict.is_ok(), "the schema needs no check");
    let expected = json!({ "body": "", "meta": { "a": 1 } });
    assert_eq!(view.as_ref().map(from_value), Some(expected));
}

#[test]
fn an_invalid_document_stays_editable_but_gets_no_worse() {
    let meta = json!({
        "additionalProperties": false,
        "required": ["missing"],
        "properties": { "missing": true, "title": { "$ref": "word.json" }, "state": { "enum": ["open"] } },
    });
    let (body, items) = (
        json!({ "maxLength": 3 }),
        json!({ "items": { "type": "string" } }),
    );
    let schema = json!({ "properties": { "meta": meta, "body": body, "items": items } });
    let plan = plan(WITH_SCHEMA, &schema);
    let doc = made(&|it| {
        it.map("meta").set("state", "odd")?;
        it.map("meta").set("extra", 1)?;
        it.list("items").insert(0, 7)?;
        it.text("body").insert(0, "Hello")
    });
    let cases: [(&str, Change<'_>, bool); 9] = [
        ("a valid key", &|it| it.map("meta").set("title", "a"), true),
        ("a repair", &|it| it.map("meta").set("state", "open"), true),
        ("a shift", &|it| it.list("items").insert(0, "a"), true),
        (
            "less text",
            &|it| it.text("body").delete(0..1).map(drop),
            true,
        ),
        ("more text", &|it| it.text("body").insert(0, "x"), false),
        (
            "a new violation",
            &|it| it.map("meta").set("title", 1),
            false,
        ),
        (
            "another bad value",
            &|it| it.map("meta").set("state", "x"),
            false,
        ),
        (
            "another extra key",
            &|it| it.map("meta").set("more", 1),
            false,
        ),
        (
            "a repeated violation",
            &|it| it.list("items").insert(0, 7),
            false,
        ),
    ];
    for (what, change, expected) in cases {
        assert_eq!(allows(&plan, &doc, change), expected, "{what}");
    }
    let is_refused = objection(&plan, &Doc::new(ReplicaId::new(9)), &doc).is_some();
    assert!(is_refused, "a new document must pass in full");
}

#[test]
fn a_value_that_loses_in_a_list_or_tree_must_pass_too() {
    let record = json!({ "properties": { "n": { "type": "integer" } } });
    let node =
        json!({ "properties": { "data": record, "children": { "$ref": "#/properties/tree" } } });
    let schema =
        json!({ "properties": { "list": { "items": record }, "tree": { "items": node } } });
    let plan = plan(WITH_SCHEMA, &schema);
    let base = made(&|it| {
        for index in 0..2 {
            it.list("list").insert_map(index)?;
            let parent = it.tree("tree").create(None, index)?;
            it.tree("tree").create(Some(parent), 0)?;
        }
        Ok(())
    });
    let tree = base.tree("tree");
    let node = tree.children(Some(tree.children(None)[1]))[0];
    let in_list = |it: &mut Edit<'_>, n: Value| it.list("list").map(1)?.set("n", n);
    let in_tree = |it: &mut Edit<'_>, n: Value| it.tree("tree").data(node).set("n", n);
    let places: [(Set<'_>, &str); 2] = [
        (&in_list, "list.1.n"),
        (&in_tree, "tree.1.children.0.data.n"),
    ];
    for (write, path) in places {
        let winner = edited(&base, 9, &|it| write(it, Value::Int(1)));
        let valid = edited(&base, 2, &|it| write(it, Value::Int(2)));
        assert_eq!(objection(&plan, &winner, &valid), None);
        let invalid = edited(&base, 2, &|it| write(it, Value::Null));
        let paths = objection(&plan, &winner, &invalid).map(|it| it.paths);
        assert_eq!(paths, Some(vec![path.to_owned()]));
    }
}

#[test]
fn a_write_into_a_deleted_record_is_refused_if_a_rule_reads_it() {
    let record =
        json!({ "properties": { "approved": { "const": false }, "text": { "type": "string" } } });
    let schema = json!({
        "properties": { "tasks": { "additionalProperties": record }, "list": { "items": record } }
    });
    let plan = plan(WITH_SCHEMA, &schema);
    let base = made(&|it| {
        it.map("tasks").map("t").text("text").insert(0, "a")?;
        it.list("list").insert_map(0)?.set("approved", false)
    });
    let deleted = edited(&base, 9, &|it| {
        it.map("tasks").delete("t")?;
        it.list("list").delete(0..1)
    });
    let paths = |change: Change<'_>| {
        objection(&plan, &deleted, &edited(&base, 2, change)).map(|it| it.paths.join(" "))
    };
    let in_map = paths(&|it| it.map("tasks").map("t").set("approved", true));
    assert_eq!(in_map.as_deref(), Some("tasks.t.approved"));
    let in_list = paths(&|it| it.list("list").map(0)?.set("approved", true));
    assert_eq!(in_list.as_deref(), Some("list.*.approved"));
    assert_eq!(paths(&|it| it.map("tasks").map("t").set("note", 1)), None);
    let typing = paths(&|it| it.map("tasks").map("t").text("text").insert(1, "b"));
    assert_eq!(typing, None);
}

#[test]
fn a_number_that_json_lacks_does_not_pass_as_null() {
    let votes = json!({ "type": ["number", "null"], "maximum": 10 });
    let schema = json!({ "properties": { "meta": { "properties": { "votes": votes } } } });
    let plan = plan(WITH_SCHEMA, &schema);
    let base = made(&|it| it.map("meta").set("votes", 1));
    for (number, is_allowed) in [(9.5, true), (f64::INFINITY, false), (f64::NAN, false)] {
        let verdict = allows(&plan, &base, &|it| it.map("meta").set("votes", number));
        assert_eq!(verdict, is_allowed, "{number}");
    }
    assert!(allows(&plan, &base, &|it| it
        .map("meta")
        .set("unread", f64::NAN)));
}

#[test]
fn a_write_into_a_deleted_tree_node_is_refused_if_the_schema_reads_its_level() {
    let data = json!({ "properties": { "title": { "maxLength": 3 } } });
    let top = json!({ "properties": { "data": data } });
    let below = json!({ "properties": { "children": { "items": top } } });
    let base = made(&|it| {
        let parent = it.tree("tree").create(None, 0)?;
        it.tree("tree").create(Some(parent), 0).map(drop)
    });
    let parent = base.tree("tree").children(None)[0];
    let child = base.tree("tree").children(Some(parent))[0];
    let deleted = edited(&base, 9, &|it| it.tree("tree").delete(parent).map(drop));
    for (items, node) in [(&top, parent), (&below, child)] {
        let plan = plan(
            WITH_SCHEMA,
            &json!({ "properties": { "tree": { "items": items } } }),
        );
        for (key, is_refused) in [("title", true), ("note", false)] {
            let theirs = edited(&base, 2, &|it| it.tree("tree").data(node).set(key, "long"));
            assert_eq!(
                objection(&plan, &deleted, &theirs).is_some(),
                is_refused,
                "{key}"
            );
        }
    }
}

#[test]
fn summaries_select_the_union_of_their_roots_and_judge_nothing() {
    use driftwood_sync::FieldSelector as _;

    let tables = "[[documents]]\nnames = 't/{team}/i.x/*'\nsummary = ['meta', 'labels']\n\
        [[documents]]\nnames = 't/red/*/1'\nsummary = ['meta', 'due']";
    let rules = load(tables, "").expect("valid");
    let name = DocumentName::new("t/red/i.x/1").expect("a name");
    assert!(!rules.covers(&name) && rules.plan(&name).is_none());
    assert_eq!(rules.selection(&name).0, ["due", "labels", "meta"].into());
    let first = json!([r"^t/[^/]*/i\.x/.*$", ["labels", "meta"]]);
    let both = json!([first, ["^t/red/[^/]*/1$", ["due", "meta"]]]);
    for (prefixes, expected) in [
        (&["", "t", "t/re", "t/red/", "t/red/i.x/1"][..], Some(both)),
        (&["t/blue", "t//i", "t/red/i.x/12"], Some(json!([first]))),
        (&["u", "t/blue/j", "t/red/j/12"], None),
    ] {
        for prefix in prefixes {
            let expected = expected.as_ref().map(ToString::to_string);
            assert_eq!(rules.describe(prefix), expected, "{prefix}");
        }
    }
}
