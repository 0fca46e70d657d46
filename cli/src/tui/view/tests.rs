use driftwood_crdt::{Doc, ReplicaId, Side, Unit};
use driftwood_sync::{DocumentName, NodeId};
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui_textarea::{Input, Key};

use super::*;
use crate::note;
use crate::tui::{Action, Identity, Listed, OpenNote};

fn drawn(model: &Model, width: u16) -> Vec<String> {
    let mut terminal = Terminal::new(TestBackend::new(width, 6)).expect("a screen");
    terminal.draw(|frame| draw(model, frame)).expect("drawn");
    let buffer = terminal.backend().buffer();
    let row = |y| {
        (0..width)
            .map(|x| buffer[(x, y)].symbol())
            .collect::<String>()
    };
    (0..6).map(|y| row(y).trim_end().to_owned()).collect()
}

fn only(key: Key) -> Input {
    Input {
        key,
        ..Input::default()
    }
}

fn press(model: &mut Model, action: Action) {
    let effect = model.update(action, 1).expect("it is short");
    assert_eq!(effect, None);
}

fn model() -> Model {
    let mut doc = Doc::new(ReplicaId::new(1));
    let mut edit = doc.edit(1);
    // The text contains a clear-screen sequence.
    note::set_title(&mut edit, "Trip\x1b[2J").expect("short");
    edit.text(note::BODY)
        .insert(0, "Boots\x1b[2J\nMap")
        .expect("short");
    note::add_tag(&mut edit, "skye").expect("short");
    note::add_todo(&mut edit, "buy a tent").expect("short");
    drop(edit);
    let name = DocumentName::new("trip").expect("a name");
    let mut model = Model {
        link: "linked".to_owned(),
        ..Model::default()
    };
    model.list(vec![Listed {
        name: name.clone(),
        title: "Trip".to_owned(),
    }]);
    model.show(OpenNote::new(name, doc), 1);
    model
}

#[test]
fn list_and_note_are_side_by_side() {
    assert_eq!(
        drawn(&model(), 80),
        [
            "╭ Notes ───────────────────╮╭ Trip␛[2J ────────────────────────────────────────╮",
            "│Trip                      ││Boots[2J                                          │",
            "│                          ││Map                                               │",
            "│                          ││                                                  │",
            "╰──────────────────────────╯╰ #skye 0 of 1 done ───────────────────────────────╯",
            " saving · linked          ? help  q quit  Enter write  n new  / find  o to-dos",
        ]
    );
}

#[test]
fn narrow_terminal_shows_one_pane() {
    let mut model = model();
    assert_eq!(drawn(&model, 30)[0], "╭ Notes ─────────────────────╮");
    press(&mut model, Action::Write);
    assert_eq!(drawn(&model, 30)[0], "╭ Trip␛[2J ──────────────────╮");
    press(&mut model, Action::Todos);
    assert_eq!(drawn(&model, 30)[2], "│[ ] buy a tent              │");
    for (width, height) in [(1, 1), (2, 2), (3, 3), (9, 4), (80, 1), (1, 30)] {
        for action in [Action::Help, Action::Help, Action::Ask(Prompt::Todo)] {
            press(&mut model, action);
            let size = TestBackend::new(width, height);
            let mut terminal = Terminal::new(size).expect("a screen");
            terminal.draw(|frame| draw(&model, frame)).expect("drawn");
        }
    }
}

#[test]
fn title_prompt_is_drawn_on_the_last_screen_line() {
    let mut model = model();
    press(&mut model, Action::Ask(Prompt::Title));
    assert!(drawn(&model, 80)[5].starts_with(" Title:  Trip"));
    let _ = model.paste("\nto\nSkye", 1);
    press(&mut model, Action::Answer);
    let open = model.open.as_ref().expect("it is open");
    assert!(note::title(&open.doc).ends_with("to Skye"));
}

#[test]
fn long_error_message_wraps_onto_several_lines() {
    let mut model = model();
    model.trouble = Some("the disk is full, and so nothing could be written".to_owned());
    let lines = drawn(&model, 30);
    assert_eq!(lines[4], " the disk is full, and so");
    assert_eq!(lines[5], " nothing could be written");
}

/// Adds a peer with this selection.
fn add_peer(model: &mut Model, peer: u64, name: &str, selected: [usize; 2]) {
    let open = model.open.as_ref().expect("it is open");
    let text = open.doc.text(note::BODY);
    let cursor = |at| text.cursor(Unit::Chars, at, Side::Left).expect("in it");
    let identity = Identity {
        name: name.to_owned(),
        ..Identity::invent(0)
    };
    let said = identity.in_note(Some(&selected.map(cursor)));
    model.set_peer(open.name.clone(), NodeId(peer), Some(&said));
}

#[test]
fn peer_cursors_and_names_are_drawn() {
    let mut model = model();
    add_peer(&mut model, 1, "Ada", [12, 10]);
    add_peer(&mut model, 2, "Bo\x1b", [13, 13]);
    let mut terminal = Terminal::new(TestBackend::new(80, 6)).expect("a screen");
    terminal.draw(|frame| draw(&model, frame)).expect("drawn");
    let buffer = terminal.backend().buffer();
    let underlined = |y: u16| {
        let is_marked = |&x: &u16| buffer[(x, y)].modifier.contains(Modifier::UNDERLINED);
        (29..79)
            .filter(is_marked)
            .map(|x| x - 29)
            .collect::<Vec<_>>()
    };
    assert_eq!(underlined(1), [] as [u16; 0]);
    assert_eq!(underlined(2), [0, 1, 3]);
    let lines = drawn(&model, 80);
    assert!(lines[0].ends_with("─● Ada ● Bo␛ ╮"), "{}", lines[0]);
    assert!(lines[2].ends_with("  Bo␛ Ada│"), "{}", lines[2]);
    model.set_peer(model.notes[0].name.clone(), NodeId(1), None);
    assert!(!drawn(&model, 80).concat().contains("Ada"));
}

#[test]
fn cursor_is_visible_at_the_end_of_a_full_width_line() {
    let mut model = model();
    press(&mut model, Action::Write);
    let _ = model.paste(&"x".repeat(50), 1);
    let _ = model.paste("\n", 1);
    press(&mut model, Action::Type(only(Key::Up)));
    press(&mut model, Action::Type(only(Key::End)));
    let end = |model: &Model, mark: Modifier| {
        let mut terminal = Terminal::new(TestBackend::new(80, 6)).expect("a screen");
        terminal.draw(|frame| draw(model, frame)).expect("drawn");
        terminal.backend().buffer()[(78, 1)].modifier.contains(mark)
    };
    assert!(end(&model, Modifier::REVERSED));
    press(&mut model, Action::Type(only(Key::Home)));
    assert!(!end(&model, Modifier::REVERSED) && !end(&model, Modifier::UNDERLINED));
    add_peer(&mut model, 1, "Ada", [50, 50]);
    assert!(end(&model, Modifier::UNDERLINED));
}

#[test]
fn drawing_many_peers_succeeds_at_any_terminal_size() {
    let mut model = model();
    press(&mut model, Action::Write);
    for (peer, at) in (0..).zip([0, 1, 5, 10, 11, 13, 13, 13]) {
        add_peer(&mut model, peer, "日本語 Somebody", [at, 13 - at]);
    }
    for width in (1..100).step_by(7) {
        for height in 1..9 {
            let size = TestBackend::new(width, height);
            let mut terminal = Terminal::new(size).expect("a screen");
            terminal.draw(|frame| draw(&model, frame)).expect("drawn");
        }
    }
}

#[test]
fn help_screen_scrolls() {
    let mut model = model();
    press(&mut model, Action::Help);
    assert_eq!(
        drawn(&model, 60)[1],
        "│ In the notes                                             │"
    );
    press(&mut model, Action::Choose(4));
    assert_eq!(
        drawn(&model, 60)[1],
        "│ Everywhere                                               │"
    );
    press(&mut model, Action::Help);
    assert!(!drawn(&model, 60).concat().contains("Everywhere"));
}
