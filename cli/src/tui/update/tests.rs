use driftwood_crdt::{Doc, ReplicaId};

use super::*;
use crate::note::BODY;

fn open(name: &str, doc: &Doc) -> OpenNote {
    OpenNote::new(DocumentName::new(name).expect("a name"), doc.clone())
}

fn text(model: &Model) -> String {
    let open = model.open.as_ref().expect("it is open");
    open.doc.text(BODY).to_string()
}

#[test]
fn clipboard_and_undo_survive_switching_notes() {
    let mut model = Model::default();
    let (trip, books) = (Doc::new(ReplicaId::new(1)), Doc::new(ReplicaId::new(1)));
    let act = |model: &mut Model, action| model.update(action, 1).expect("it is short");
    model.show(open("trip", &trip), 1);
    act(&mut model, Action::Write);
    model.paste("Boots", 1).expect("it is short");
    model.open.as_mut().expect("it is open").area.select_all();
    assert_eq!(
        act(&mut model, Action::Cut),
        Some(Effect::Copy("Boots".to_owned()))
    );
    assert_eq!(text(&model), "");
    let trip = model.open.as_ref().expect("it is open").doc.clone();

    model.show(open("books", &books), 1);
    let paste = Input {
        key: Key::Paste,
        ..Input::default()
    };
    act(&mut model, Action::Type(paste));
    assert_eq!(text(&model), "Boots");

    model.show(open("trip", &trip), 1);
    act(&mut model, Action::Undo);
    assert_eq!(text(&model), "Boots");
    act(&mut model, Action::Redo);
    assert_eq!(text(&model), "");
}

#[test]
fn title_prompt_merges_remote_edits() {
    let mut model = Model::default();
    let mut doc = Doc::new(ReplicaId::new(1));
    note::set_title(&mut doc.edit(1), "Trip").expect("it is short");
    let _known = doc.edit(1).commit();
    let mut other = doc.clone();
    let _nothing = other.set_replica(ReplicaId::new(2));
    model.show(open("trip", &doc), 1);
    let act = |model: &mut Model, action| model.update(action, 1).expect("it is short");
    act(&mut model, Action::Ask(Prompt::Title));
    model.paste(" to Skye", 1).expect("it is short");
    note::set_title(&mut other.edit(2), "Our Trip").expect("it is short");
    let here = model.open.as_mut().expect("it is open");
    here.merge(&other.edit(2).commit(), 2)
        .expect("the delta has no missing dependencies");
    model.follow();
    act(&mut model, Action::Answer);
    let here = model.open.as_ref().expect("it is open");
    assert_eq!(note::title(&here.doc), "Our Trip to Skye");
    assert_eq!(note::other_titles(&here.doc), [""; 0]);
}

#[test]
fn text_pasted_into_the_find_prompt_is_used_as_the_query() {
    let mut model = Model::default();
    model.show(open("trip", &Doc::new(ReplicaId::new(1))), 1);
    let act = |model: &mut Model, action| model.update(action, 1).expect("it is short");
    act(&mut model, Action::Write);
    model.paste("Boots, map", 1).expect("it is short");
    act(&mut model, Action::Ask(Prompt::Find));
    model.paste("map", 1).expect("it is short");
    act(&mut model, Action::Answer);
    assert_eq!(model.message, None);
}
