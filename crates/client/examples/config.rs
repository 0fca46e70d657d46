//! Distributed configuration: several processes watch one document, and keep working while the relay is down.
//!
//! ```sh
//! cargo run -p driftwood-client --example config -- node-a ws://127.0.0.1:4455
//! cargo run -p driftwood-client --example config -- node-b ws://127.0.0.1:4455
//! ```
//!
//! Type `key=value` into any of them. Each prints the settings at start-up and after every change.

use std::error::Error;
use std::{env, io, thread};

use driftwood_client::{Document, Event, Repo};

fn main() -> Result<(), Box<dyn Error>> {
    match env::args().skip(1).collect::<Vec<_>>().as_slice() {
        [folder, relay] => run(folder, relay),
        _ => Err("usage: config FOLDER RELAY_URL".into()),
    }
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(folder: &str, relay: &str) -> Result<(), Box<dyn Error>> {
    let repo = Repo::open(folder)?;
    let mut events = repo.events();
    repo.connect(relay).await?;

    // The stored settings are available at once, with or without the relay.
    let config = repo.doc("config").await?;
    let mut changes = config.changes();
    print(&config);

    let writer = config.clone();
    thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            if let Err(error) = set(&writer, &line) {
                eprintln!("{error}");
            }
        }
    });

    loop {
        tokio::select! {
            Some(_) = changes.next() => print(&config),
            Some(event) = events.next() => match event {
                Event::Connection(state) => eprintln!("{state:?}"),
                Event::Error { error, .. } => eprintln!("{error}"),
                _ => {}
            },
            _ = tokio::signal::ctrl_c() => return Ok(repo.close().await?),
        }
    }
}

fn set(config: &Document, line: &str) -> Result<(), Box<dyn Error>> {
    let (key, value) = line.split_once('=').ok_or("expected key=value")?;
    Ok(config.edit(|edit| edit.map("settings").set(key.trim(), value.trim()))?)
}

fn print(config: &Document) {
    let settings = config.read(|doc| doc.map("settings").entries());
    let pairs = settings
        .iter()
        .filter_map(|(key, value)| Some(format!("{key}={}", value.as_str()?)));
    println!("settings: {}", pairs.collect::<Vec<_>>().join(" "));
}
