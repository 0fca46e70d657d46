use driftwood_client::DocumentName;
use driftwood_crdt::{Doc, ReplicaId};

use super::*;

/// Creates `N` editors of one note that contains these to-dos.
fn editors<const N: usize>(todos: &[&str]) -> [OpenNote; N] {
    let mut base = Doc::new(ReplicaId::new(9));
    let mut edit = base.edit(1);
    for todo in todos {
        note::add_todo(&mut edit, todo).expect("it is short");
    }
    let _known = edit.commit();
    std::array::from_fn(|at| {
        let id = at as u64 + 1;
        let mut doc = base.clone();
        let _nothing = doc.set_replica(ReplicaId::new(id));
        OpenNote::new(DocumentName::new("trip").expect("a name"), doc)
    })
}

/// Whether all editors have the same version.
fn is_synced(notes: &[OpenNote]) -> bool {
    let versions = notes.iter().map(|open| open.doc.version());
    versions.clone().zip(versions.skip(1)).all(|(a, b)| a == b)
}

/// Syncs the editors in turn until none has new changes.
fn exchange(notes: &mut [OpenNote]) {
    let mut relay = Doc::new(ReplicaId::new(99));
    // Merging a conflicting to-do text can itself write to the document, so repeat until nothing is uncommitted.
    while notes.iter().any(|open| open.doc.has_uncommitted()) || !is_synced(notes) {
        for open in &mut *notes {
            let _sent = open.commits(2);
            let news = open.doc.delta_since(relay.version());
            relay
                .merge(&news)
                .expect("the delta has no missing dependencies");
            let news = relay.delta_since(open.doc.version());
            open.merge(&news, 3)
                .expect("the delta has no missing dependencies");
        }
    }
}

fn shown(open: &OpenNote) -> Vec<String> {
    let todos = note::todos(&open.doc).into_iter();
    let line = |todo: Todo| format!("{}{}", if todo.done { "x " } else { "" }, todo.text);
    todos.map(line).collect()
}

fn reword(open: &mut OpenNote, text: &str) {
    let todo = open.todo().expect("there is one");
    open.reword(todo.id, &todo.text, text, 2).expect("short");
}

#[test]
fn todo_text_edit_merges_with_concurrent_completion_and_move() {
    let mut notes: [OpenNote; 2] = editors(&["tent", "boots"]);
    reword(&mut notes[0], "a tent");
    notes[1].tick(2).expect("it is there");
    notes[1].move_todo(1, 2).expect("it is there");
    exchange(&mut notes);
    for open in &notes {
        assert_eq!(shown(open), ["boots", "x a tent"]);
        let selected = open.todo().map(|todo| todo.text);
        assert_eq!(selected.as_deref(), Some("a tent"), "it stays chosen");
    }
}

#[test]
fn concurrent_edits_of_a_todo_text_are_merged() {
    let mut notes: [OpenNote; 2] = editors(&["buy a tent"]);
    reword(&mut notes[0], "buy a large tent");
    reword(&mut notes[1], "buy a tent and pegs");
    exchange(&mut notes);
    for open in &notes {
        assert_eq!(shown(open), ["buy a large tent and pegs"]);
    }
}

#[test]
fn concurrent_text_edits_of_several_todos_are_merged() {
    let mut notes: [OpenNote; 2] = editors(&["tent", "map"]);
    for (open, texts) in notes
        .iter_mut()
        .zip([["a tent", "a map"], ["tents", "maps"]])
    {
        for text in texts {
            reword(open, text);
            open.choose_todo(1);
        }
    }
    exchange(&mut notes);
    for open in &notes {
        assert_eq!(shown(open), ["a tents", "a maps"]);
    }
}

#[test]
fn three_concurrent_edits_of_a_todo_text_are_merged() {
    let texts = ["buy a large tent", "buy a tent and pegs", "soon buy a tent"];
    for order in [
        [0, 1, 2],
        [0, 2, 1],
        [1, 0, 2],
        [1, 2, 0],
        [2, 0, 1],
        [2, 1, 0],
    ] {
        let mut notes: [OpenNote; 3] = editors(&["buy a tent"]);
        for (open, text) in notes.iter_mut().zip(order) {
            reword(open, texts[text]);
        }
        exchange(&mut notes);
        for open in &notes {
            assert_eq!(shown(open), ["soon buy a large tent and pegs"], "{order:?}");
        }
    }
}

#[test]
fn editing_a_deleted_todo_recreates_it() {
    let mut notes: [OpenNote; 2] = editors(&["tent"]);
    let todo = notes[0].todo().expect("there is one");
    notes[1].remove_todo(2).expect("it is there");
    exchange(&mut notes);
    assert_eq!(shown(&notes[0]), [""; 0]);
    let reworded = notes[0].reword(todo.id, "tent", "a tent", 4);
    assert!(reworded.is_ok());
    assert_eq!(shown(&notes[0]), ["a tent"]);
}

#[test]
fn each_todo_action_is_one_undo_step() {
    let [mut open] = editors(&["tent", "boots"]);
    open.add_todo("map", 2).expect("short");
    open.remove_todo(2).expect("it is there");
    open.tick(2).expect("it is there");
    open.set_tags("", "skye, #hiking", 2).expect("short");
    assert_eq!(shown(&open), ["tent", "x boots"]);
    assert_eq!(open.tags_line(), "hiking, skye");
    assert!(open.undo(2) && open.tags_line().is_empty());
    assert!(open.undo(2));
    assert_eq!(shown(&open), ["tent", "boots"]);
    assert!(open.undo(2));
    assert_eq!(shown(&open), ["tent", "boots", "map"]);
    assert!(open.undo(2) && !open.undo(2));
    assert_eq!(shown(&open), ["tent", "boots"]);
}

#[test]
fn concurrently_added_tags_are_kept() {
    let mut notes: [OpenNote; 2] = editors(&[]);
    notes[0].set_tags("", "skye", 2).expect("short");
    exchange(&mut notes);
    notes[1].set_tags("skye", "skye, boat", 2).expect("short");
    notes[0].set_tags("skye", "hiking", 2).expect("short");
    exchange(&mut notes);
    assert_eq!(notes[0].tags_line(), "boat, hiking");
    assert_eq!(notes[1].tags_line(), "boat, hiking");
}
