//! `driftwood tui` in a pseudo-terminal.
#![cfg(unix)]

use std::fs;
use std::io::{Read as _, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

use driftwood_relay::config::Config;
use portable_pty::{Child, CommandBuilder, PtySize, native_pty_system};

use crate::guarded::relay_command;
use crate::rules::{MESSAGE, strict_relay};
use crate::support::{Device, Relay, developer_variables, until};

/// A running command and its emulated screen.
struct Screen {
    child: Box<dyn Child + Send + Sync>,
    keys: Box<dyn Write + Send>,
    shown: Arc<Mutex<vt100::Parser>>,
    is_closed: Arc<AtomicBool>,
}

const UNDO: &str = "\x1a";
const TO_DOS: &str = "\x0f";
const INTERRUPT: &str = "\x03";
const QUIT: &str = "\x11";
const ESCAPE: &str = "\x1b";

impl Screen {
    /// Starts a command in a pseudo-terminal.
    fn start(device: &Device, args: &[&str]) -> Self {
        Self::start_in(device, args, &[("TERM", "xterm-256color")])
    }

    /// Starts a command in a pseudo-terminal, with extra environment variables.
    fn start_in(device: &Device, args: &[&str], variables: &[(&str, &str)]) -> Self {
        let (rows, cols) = (24, 100);
        let size = PtySize {
            rows,
            cols,
            ..PtySize::default()
        };
        let pty = native_pty_system().openpty(size);
        let pty = pty.expect("the TUI tests need a pseudo-terminal");
        let asked = device.command(args);
        let mut command = CommandBuilder::new(asked.get_program());
        command.args(asked.get_args());
        for variable in developer_variables() {
            command.env_remove(variable);
        }
        command.env_remove("NO_COLOR");
        for (name, value) in variables {
            command.env(name, value);
        }
        let child = pty.slave.spawn_command(command).expect("it starts");
        let mut output = pty.master.try_clone_reader().expect("it can be read");
        let keys = pty.master.take_writer().expect("it can be written");
        let shown = Arc::new(Mutex::new(vt100::Parser::new(
            rows.try_into().unwrap(),
            cols.try_into().unwrap(),
            0,
        )));
        let screen = Arc::clone(&shown);
        let is_closed = Arc::new(AtomicBool::new(false));
        let closed = Arc::clone(&is_closed);
        thread::spawn(move || {
            // The terminal stays open until this thread ends.
            let _pty = pty.master;
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = output.read(&mut bytes) {
                screen.lock().expect("no panic").process(&bytes[..count]);
                if closed.load(Ordering::SeqCst) {
                    break;
                }
            }
        });
        Self {
            child,
            keys,
            shown,
            is_closed,
        }
    }

    fn press(&mut self, keys: &str) {
        self.keys.write_all(keys.as_bytes()).expect("it reads");
        self.keys.flush().expect("it reads");
    }

    fn text(&self) -> String {
        let screen = self.shown.lock().expect("no panic");
        screen.screen().contents()
    }

    fn shows(&self, part: &str) {
        until(&format!("the screen shows `{part}`"), || {
            self.text().contains(part)
        });
    }

    /// The row and column of `part` on the screen.
    fn find(&self, part: &str) -> (u16, u16) {
        let screen = self.shown.lock().expect("no panic");
        let rows = screen.screen().rows(0, 100).enumerate();
        let mut places =
            rows.filter_map(|(row, text)| Some((row, text.split_once(part)?.0.chars().count())));
        let (row, column) = places.next().expect("it is shown");
        (row as u16, column as u16)
    }

    /// Returns the content and style of a terminal cell.
    fn cell(&self, (row, column): (u16, u16)) -> vt100::Cell {
        let screen = self.shown.lock().expect("no panic");
        screen.screen().cell(row, column).expect("in it").clone()
    }

    /// The selected row of the note list.
    fn chosen(&self) -> String {
        let screen = self.shown.lock().expect("no panic");
        let screen = screen.screen();
        let is_chosen = |&row: &u16| screen.cell(row, 1).is_some_and(vt100::Cell::inverse);
        let row = (0..24).find(is_chosen);
        row.and_then(|row| screen.rows(1, 26).nth(row.into()))
            .unwrap_or_default()
    }

    /// Sends `keys`, closes the terminal, and waits for the program to exit.
    fn close(mut self, keys: &str) {
        self.is_closed.store(true, Ordering::SeqCst);
        self.press(keys);
        // Drop the writer. The reader thread closes the terminal after the program's next output.
        self.keys = Box::new(std::io::sink());
        until("it ends", || {
            self.child
                .try_wait()
                .expect("the process status is readable")
                .is_some()
        });
    }

    /// Waits for the program to exit with success and to restore the terminal.
    fn ends(self) {
        self.ends_with(0);
    }

    fn ends_with(mut self, code: u32) {
        let mut status = None;
        until("it ends", || {
            status = self
                .child
                .try_wait()
                .expect("the process status is readable");
            status.is_some()
        });
        assert_eq!(
            status.map(|it| it.exit_code()),
            Some(code),
            "{}",
            self.text()
        );
        until("the terminal is as it was", || {
            let screen = self.shown.lock().expect("no panic");
            !screen.screen().alternate_screen()
        });
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // Killing fails if the process has already exited.
        let _ = self.child.kill();
    }
}

#[test]
fn tui_edits_merge_with_edits_from_other_cli_commands() {
    let device = Device::new();
    let mut screen = Screen::start(&device, &["tui"]);
    screen.shows("no notes yet");
    screen.press("n");
    screen.shows("Title of the new note:");
    screen.press("Trip to Skye\r");
    screen.shows("this note is empty");
    screen.press("Boots\rMap");
    screen.shows("saved here");
    let list: serde_json::Value =
        serde_json::from_str(&device.run(&["list", "--json"])).expect("JSON");
    assert_eq!(list[0]["title"], "Trip to Skye");
    assert_eq!(list[0]["name"], "trip-to-skye");
    let name = list[0]["name"].as_str().expect("a name").to_owned();
    until("it is on disk", || device.body(&name) == "Boots\nMap");

    device.run(&["new", "books", "--title", "Books to read"]);
    screen.shows("Books to read");
    until("the same note is chosen", || {
        screen.chosen().trim() == "Trip to Skye"
    });

    device.write(&name, "Tent\nBoots\nMap");
    screen.shows("Tent");
    // The cursor is still after "Map".
    screen.press("s");
    until("it is on disk", || {
        device.body(&name) == "Tent\nBoots\nMaps"
    });
    // The typing forms one or two undo steps, depending on timing.
    until("all of that is undone", || {
        screen.press(UNDO);
        device.body(&name) == "Tent\n"
    });
    screen.press("x");
    screen.press(QUIT);
    screen.ends();
    assert_eq!(device.body(&name), "Tent\nx");
}

#[test]
fn a_refused_edit_leaves_the_screen_with_the_rules_message_while_typing_goes_on() {
    let (mut relay, device) = (strict_relay(), Device::new());
    device.run(&["new", "trip", "--text", "Boots"]);
    device.run(&["sync", "--relay", &relay.url()]);
    relay.stop();
    let mut screen = Screen::start(&device, &["tui", "trip"]);
    screen.shows("Boots");
    screen.press("\x1b[200~secret \x1b[201~\x1b[F");
    until("it is on disk", || device.body("trip") == "secret Boots");

    let (_relay, mut typed) = (relay.restarted(), String::from("Boots"));
    until("the message is shown", || {
        screen.press("x");
        typed.push('x');
        screen.text().contains(MESSAGE)
    });
    screen.press("!");
    typed.push('!');
    until("no letter is lost", || device.body("trip") == typed);
    assert!(screen.text().contains(MESSAGE));
    screen.press(QUIT);
    screen.ends_with(1);
}

#[test]
fn two_devices_see_each_others_edits_through_a_relay() {
    let relay = Relay::start();
    let (here, there) = (Device::new(), Device::new());
    here.run(&["new", "trip", "--title", "Trip", "--text", "Boots"]);
    here.run(&["sync", "--relay", &relay.url()]);
    let mut near = Screen::start(&here, &["tui", "trip"]);
    // The second device has no notes yet.
    let mut far = Screen::start(&there, &["tui", "--relay", &relay.url()]);
    far.shows("Boots");
    near.shows("saved on the relay");
    far.shows("saved on the relay");
    near.press("Tent ");
    far.shows("Tent Boots");
    far.press("\rSocks ");
    near.shows("Socks");
    far.press(ESCAPE);
    // Wait, because a key directly after Escape would be read as Alt plus that key.
    far.shows("Enter write");
    far.press("q");
    near.press(QUIT);
    near.ends();
    far.ends();
    assert_eq!(here.body("trip"), there.body("trip"));
}

#[test]
fn note_keeps_syncing_after_switching_to_another_note() {
    let relay = Relay::start();
    let (here, there) = (Device::new(), Device::new());
    here.run(&["new", "trip", "--text", "Boots"]);
    here.run(&["sync", "--relay", &relay.url()]);
    let mut screen = Screen::start(&here, &["tui", "trip"]);
    screen.shows("Boots");
    screen.press(ESCAPE);
    screen.shows("Enter write");
    screen.press("n");
    screen.shows("Title of the new note:");
    screen.press("Books\r");
    screen.shows("this note is empty");
    here.write("trip", "Boots and socks");
    until("it has arrived", || {
        there.run(&["sync", "--relay", &relay.url()]);
        there.body("trip") == "Boots and socks"
    });
    screen.press(QUIT);
    screen.ends();
}

#[test]
fn todo_and_tag_edits_are_shared_with_other_cli_commands() {
    let device = Device::new();
    device.run(&["new", "trip", "--title", "Trip"]);
    device.run(&["set", "trip", "todo:add", "buy a tent"]);
    let mut screen = Screen::start(&device, &["tui", "trip"]);
    screen.shows("[ ] buy a tent");
    screen.press(TO_DOS);
    screen.shows("Space done");
    screen.press("nboots\rmap\r");
    screen.shows("[ ] map");
    // Entering an empty to-do closes the prompt and leaves the last added to-do selected.
    screen.press("\r");
    screen.shows("Space done");
    screen.press("KK x");
    screen.press(" k");
    screen.press("\r s\r");
    screen.press("#skye, hiking\r");
    screen.shows("#hiking #skye");
    let todos = || device.json("trip")["todos"].clone();
    until("all is on disk", || {
        let todo = |text: &str, done: bool| serde_json::json!({ "text": text, "done": done });
        todos()
            == serde_json::json!([
                todo("map s", true),
                todo("buy a tent", false),
                todo("boots", false)
            ])
    });
    device.run(&["set", "trip", "todo:remove", "2"]);
    until("it goes from the screen", || {
        !screen.text().contains("tent")
    });
    screen.press("d");
    until("one is left", || {
        todos().as_array().map(Vec::len) == Some(1)
    });
    screen.press("u");
    until("it is back", || todos().as_array().map(Vec::len) == Some(2));
    screen.press("nnobody wants this");
    screen.shows("nobody");
    screen.press(INTERRUPT);
    until("it was not meant", || !screen.text().contains("nobody"));
    screen.press("nrope");
    screen.shows("rope");
    screen.press(ESCAPE);
    until("it is there", || todos()[2]["text"] == "rope");
    screen.shows("Space done");
    // Quitting also saves a to-do that is still being typed.
    screen.press("nsocks");
    screen.shows("socks");
    screen.press(QUIT);
    screen.ends();
    assert_eq!(todos()[3]["text"], "socks");
}

#[test]
fn remote_cursors_are_shown() {
    let relay = Relay::start();
    let (here, there) = (Device::new(), Device::new());
    here.run(&["new", "trip", "--title", "Trip", "--text", "Boots\nMap"]);
    here.run(&["sync", "--relay", &relay.url()]);
    let mut near = Screen::start(&here, &["tui", "trip", "--as", "Ada"]);
    let mut far = Screen::start(&there, &["tui", "--relay", &relay.url(), "--as", "Bo"]);
    far.shows("● Ada");
    near.shows("● Bo");
    // A peer who only views the note has no cursor.
    let has_cursor = |screen: &Screen, before: &str| {
        let (row, column) = screen.find(before);
        screen.cell((row, column)).underline()
    };
    assert!(!has_cursor(&near, "Map"));
    far.press("\r\x1b[B");
    until("the cursor is seen", || has_cursor(&near, "Map"));
    let place = near.find("Map");
    assert_ne!(near.cell(place).bgcolor(), vt100::Color::Default);
    near.press("Tent\r");
    // The remote cursor moves with its text.
    until("the cursor is seen", || {
        near.text().contains("Tent")
            && near.find("Map").0 == place.0 + 1
            && has_cursor(&near, "Map")
    });
    far.press(QUIT);
    far.ends();
    until("nobody else is here", || !near.text().contains("Bo "));
    assert!(!has_cursor(&near, "Map"));
}

#[test]
fn reconnects_after_relay_restart() {
    let mut relay = Relay::start();
    let device = Device::new();
    device.run(&["new", "trip", "--text", "Boots"]);
    let args = ["tui", "trip", "--relay", &relay.url()];
    let mut screen = Screen::start(&device, &args);
    screen.shows("saved on the relay");
    relay.stop();
    screen.shows("offline");
    screen.press("Tent ");
    screen.shows("saved here");
    let mut relay = relay.restarted();
    screen.shows("saved on the relay");
    until("nothing is wrong any more", || {
        !screen.text().contains("offline")
    });
    relay.stop();
    screen.shows("offline");
    screen.press("Map ");
    screen.shows("saved here");
    screen.press(QUIT);
    screen.shows("1 note waiting for the relay");
    screen.ends();
    let relay = relay.restarted();
    assert!(
        device
            .run(&["sync", "--relay", &relay.url()])
            .contains("trip")
    );
    assert_eq!(device.body("trip"), "Tent Map Boots");
}

#[test]
fn quit_waits_for_the_relay_to_acknowledge_edits() {
    let relay = Relay::start();
    let device = Device::new();
    device.run(&["new", "trip"]);
    let args = ["tui", "trip", "--relay", &relay.url()];
    let mut screen = Screen::start(&device, &args);
    screen.shows("F1 help");
    screen.press("Boots");
    screen.shows("Boots");
    screen.shows("saved on the relay");
    screen.press(QUIT);
    screen.ends();
    device.run(&["forget", "trip"]);
}

#[cfg(unix)]
#[test]
fn purged_note_is_not_reported_as_waiting_for_upload() {
    let relay = Relay::start();
    let device = Device::new();
    device.run(&["new", "trip"]);
    device.run(&["sync", "--relay", &relay.url()]);
    let store = relay.folder().join("store");
    crate::guarded::relay_command(&["purge", "trip", "--data", store.to_str().expect("utf-8")]);
    let mut screen = Screen::start(&device, &["tui", "trip"]);
    // Check for the message before typing, because any key clears it.
    screen.shows("purged");
    screen.press("Boots");
    screen.shows("Boots");
    screen.press(QUIT);
    let shown = Arc::clone(&screen.shown);
    screen.ends();
    until("all is read", || Arc::strong_count(&shown) == 1);
    let left = shown.lock().expect("no panic").screen().contents();
    assert!(!left.contains("waiting for the relay"), "{left}");
}

/// A connection can have only 256 open documents.
#[test]
fn notes_still_sync_beyond_the_per_connection_document_limit() {
    const NOTES: usize = 260;
    let relay = Relay::start();
    let device = Device::new();
    device.run(&["new", "first", "--text", "Boots"]);
    for number in 1..NOTES {
        device.run(&["new", &format!("note-{number}")]);
    }
    let args = ["tui", "--relay", &relay.url()];
    let mut screen = Screen::start(&device, &args);
    screen.shows("? help");
    screen.press(&"j".repeat(NOTES));
    screen.shows("Boots");
    screen.shows("saved on the relay");
}

/// A key press must not replace the authentication error with "offline", which suggests a temporary problem.
#[test]
fn authentication_error_stays_on_screen_until_resolved() {
    let mut token = String::new();
    let relay = Relay::start_with(|folder| {
        let key = folder.join("key");
        let path = key.to_str().expect("utf-8");
        relay_command(&["token", "--new-key", "hs256", path]);
        let make = ["token", "--key", path, "--sub", "ann", "--doc", "*:write"];
        token = relay_command(&make);
        Config {
            auth_keys: vec![key],
            ..Config::default()
        }
    });
    let device = Device::new();
    device.run(&["new", "trip"]);
    let file = relay.folder().join("token");
    fs::write(&file, "one that has expired").expect("written");
    let (url, path) = (relay.url(), file.to_str().expect("utf-8"));
    let args = ["tui", "--relay", &url, "--token-file", path];
    let mut screen = Screen::start(&device, &args);
    screen.shows("--token-file");
    screen.press("\rBoots");
    screen.shows("Boots");
    screen.shows("--token-file");
    fs::write(&file, token).expect("written");
    screen.shows("saved on the relay");
    screen.press(QUIT);
    screen.ends();
}

/// The text arrives as individual key presses, and is far longer than one 1,024-byte read from the terminal.
#[test]
fn long_typed_input_arrives_in_full() {
    let device = Device::new();
    device.run(&["new", "trip"]);
    let mut screen = Screen::start(&device, &["tui", "trip"]);
    screen.shows("this note is empty");
    let lines: Vec<String> = (0..500)
        .map(|line| format!("line {line} of many"))
        .collect();
    screen.press(&lines.join("\r"));
    screen.shows("line 499 of many");
    until("it is on disk", || device.body("trip") == lines.join("\n"));
    // Programs that simulate typing send Enter as a line feed instead of a carriage return.
    screen.press("\nend");
    until("it is on disk", || {
        device.body("trip").ends_with("many\nend")
    });
}

#[test]
fn selection_is_visible_without_colours() {
    let device = Device::new();
    device.run(&["new", "trip", "--text", "Boots"]);
    let variables = [("NO_COLOR", "1"), ("TERM", "vt100")];
    let mut screen = Screen::start_in(&device, &["tui", "trip"], &variables);
    screen.shows("Boots");
    let place = screen.find("Boots");
    until("the cursor is seen", || screen.cell(place).inverse());
    screen.press("\x1b[1;2C\x1b[1;2C");
    until("what is selected is seen", || {
        screen.cell(place).inverse() && screen.cell((place.0, place.1 + 1)).inverse()
    });
    let is_plain = |row, column| {
        let cell = screen.cell((row, column));
        (cell.fgcolor(), cell.bgcolor()) == (vt100::Color::Default, vt100::Color::Default)
    };
    assert!((0..24).all(|row| (0..100).all(|column| is_plain(row, column))));
}

#[test]
fn text_that_cannot_be_stored_is_written_to_a_draft_file() {
    let device = Device::new();
    device.run(&["new", "trip", "--text", "Boots"]);
    let mut screen = Screen::start(&device, &["tui", "trip"]);
    screen.shows("saved here");
    let (store, away) = (device.folder().join("store"), device.folder().join("away"));
    fs::rename(&store, &away).expect("it is there");
    fs::write(&store, "").expect("there is room");
    screen.press("Tent ");
    screen.shows("trying again");
    screen.press(QUIT);
    screen.shows("again quits");
    // The program saves and exits as soon as the store's folder is restored.
    fs::remove_file(&store).expect("it is there");
    fs::rename(&away, &store).expect("it is there");
    screen.ends();
    assert_eq!(device.body("trip"), "Tent Boots");

    let mut screen = Screen::start(&device, &["tui", "trip"]);
    screen.shows("saved here");
    fs::rename(&store, &away).expect("it is there");
    fs::write(&store, "").expect("there is room");
    screen.press("Map ");
    screen.shows("trying again");
    screen.press(QUIT);
    screen.shows("again quits");
    screen.press(QUIT);
    screen.shows("`trip` is not saved");
    let drafts = fs::read_dir(device.folder().join("drafts")).expect("it is there");
    let drafts = drafts.map(|draft| fs::read_to_string(draft.expect("readable").path()));
    let drafts: Vec<String> = drafts.map(|draft| draft.expect("UTF-8")).collect();
    assert_eq!(drafts.len(), 1);
    assert!(drafts[0].contains("Map Tent Boots"), "{drafts:?}");
}

#[test]
fn search_filters_notes_by_content() {
    let device = Device::new();
    device.run(&["new", "trip", "--title", "Trip", "--text", "Boots, map"]);
    device.run(&[
        "new",
        "books",
        "--title",
        "Books",
        "--text",
        "On maps\nOn boots",
    ]);
    device.run(&["new", "other", "--title", "Other"]);
    let mut screen = Screen::start(&device, &["tui"]);
    screen.shows("Other");
    screen.press("/BOOTS\r");
    screen.shows("Notes with “BOOTS”");
    until("only those are listed", || !screen.text().contains("Other"));
    screen.shows("On maps");
    // The cursor is at the match.
    screen.press("\rred ");
    until("it is on disk", || {
        device.body("books") == "On maps\nOn red boots"
    });
    screen.press("\x06MAP");
    screen.shows("Find (");
    screen.press(ESCAPE);
    screen.shows("F1 help");
    screen.press("all ");
    until("it is on disk", || {
        device.body("books") == "On all maps\nOn red boots"
    });
    screen.press(ESCAPE);
    screen.shows("? help");
    screen.press(ESCAPE);
    screen.shows("Other");
    screen.press("dn\r");
    screen.shows("? help");
    screen.press("dy\r");
    until("one is off the list", || {
        device.run(&["list"]).lines().count() == 3
    });
    until("nor on the screen", || !screen.text().contains("Books"));
}

#[test]
fn closing_the_terminal_saves_a_todo_that_is_still_being_typed() {
    let device = Device::new();
    device.run(&["new", "trip", "--text", "Boots"]);
    let mut screen = Screen::start(&device, &["tui", "trip"]);
    screen.shows("F1 help");
    screen.press(TO_DOS);
    screen.press("nbuy a tent");
    screen.shows("buy a tent");
    screen.close("s");
    assert_eq!(device.json("trip")["todos"][0]["text"], "buy a tents");
}

#[test]
fn closing_the_terminal_saves_a_title_that_is_still_being_typed() {
    let device = Device::new();
    let mut screen = Screen::start(&device, &["tui"]);
    screen.shows("? help");
    screen.press("\x0eSkye");
    screen.shows("Skye");
    screen.close("!");
    assert!(device.run(&["list"]).contains("Skye!"));
}

/// Through `tmux` or `ssh`, Escape and the next key often arrive in one read.
#[test]
fn escape_and_the_next_key_in_one_read_are_handled_separately() {
    let device = Device::new();
    device.run(&["new", "trip", "--text", "Boots"]);
    device.run(&["new", "books", "--text", "On maps"]);
    let mut screen = Screen::start(&device, &["tui", "books"]);
    screen.shows("On maps");
    screen.press("\x1bj");
    screen.shows("Boots");
    screen.press("\r");
    screen.shows("F1 help");
    screen.press("\x1bq");
    screen.ends();
    assert_eq!(device.body("trip"), "Boots");
}

#[test]
fn tui_refuses_to_start_without_a_terminal() {
    let device = Device::new();
    assert!(device.fails(1, &["tui"]).contains("interactive terminal"));
}

#[test]
fn note_given_as_argument_is_downloaded_on_a_new_device() {
    let (relay, here) = (Relay::start(), Device::new());
    here.run(&["new", "draft", "--text", "Boots"]);
    here.run(&["rename", "draft", "trip"]);
    here.run(&["new", "newer"]);
    here.run(&["sync", "--relay", &relay.url()]);
    for (name, expected) in [("trip", "Boots"), ("tirp", "not found")] {
        Screen::start(&Device::new(), &["tui", name, "--relay", &relay.url()]).shows(expected);
    }
}
