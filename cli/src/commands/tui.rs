//! `driftwood tui`: terminal setup and the event loop of the full-screen editor.

mod app;
mod notes;
mod presence;

use std::io::{self, IsTerminal as _};
use std::time::{Duration, Instant};
use std::{iter, thread};

use anyhow::{Context as _, Result, bail};
use driftwood_client::storage::Storage;
use driftwood_client::{Repo, Subscription};
use ratatui::DefaultTerminal;
use ratatui::buffer::Buffer;
use ratatui::crossterm::clipboard::CopyToClipboard;
use ratatui::crossterm::event::{self, DisableBracketedPaste, EnableBracketedPaste, Event};
use ratatui::crossterm::execute;
use ratatui::crossterm::style::Colored;
use ratatui::style::Color;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval, sleep};

use self::app::App;
pub(super) use self::presence::identity;
use super::show::page;
use super::{Outcome, check_is_note, checked_relay, count, interrupted, load_existing};
use crate::access::{Access, TOKEN_POLL_PERIOD, TokenFile};
use crate::names::{self, NoteName};
use crate::note::notebook;
use crate::output::{complain, tell};
use crate::tui::{Action, Effect, Identity, draw};

/// Keystrokes within this period are committed together.
const COMMIT_PERIOD: Duration = Duration::from_millis(200);
/// The longest wait for the relay's acknowledgement on exit.
const UPLOAD_TIME: Duration = Duration::from_secs(1);

pub(super) async fn run(
    storage: &Storage,
    mut name: Option<NoteName>,
    relay: Option<String>,
    access: &Access,
    identity: Identity,
) -> Result<Outcome> {
    if !is_terminal() {
        bail!("`driftwood tui` needs an interactive terminal; use `driftwood edit` in scripts");
    }
    let relay = checked_relay(storage, access, relay).await?;
    if let Some(name) = &mut name {
        check_is_note(name)?;
        let is_missing = storage.transaction()?.version(name)?.is_empty();
        if let Some(relay) = relay.as_ref().filter(|_| is_missing) {
            let wanted = std::slice::from_mut(name);
            match super::sync::quietly(storage, access, relay, wanted).await? {
                Outcome::Done => names::resolve(storage, wanted)?,
                failed => return Ok(failed),
            }
        }
        load_existing(&storage.transaction()?, name, None)?;
    }
    let token_file = access.token_file()?;
    let repo = Repo::with_storage(storage.clone(), access.options()?)?;
    let updates = repo.events();
    let mut app = App::open(repo, identity).await?;
    if let Some(name) = &name {
        app.show(name).await?;
        app.act(Action::Write).await?;
    } else {
        app.show_selected().await?;
    }
    if let Some(relay) = &relay {
        app.repo
            .connect(relay)
            .await
            .context("cannot connect to the relay")?;
    }
    let mut terminal = Terminal::take().context("cannot use the terminal")?;
    let screen = terminal
        .0
        .as_mut()
        .expect("the terminal was just initialised");
    let result = event_loop(&mut app, screen, updates, token_file).await;
    // Edits are saved first, whatever ended the loop: the terminal may be gone.
    let committed = app.finish().await;
    let unsent = wait_for_upload(&app).await;
    let closed = app.repo.close().await;
    let drafts = save_drafts(&app);
    drop(terminal);
    if let Ok(unsent @ 1..) = unsent {
        let notes = count(unsent, "note");
        tell(format_args!(
            "{notes} waiting for the relay; run `driftwood sync` or `driftwood tui` to upload"
        ));
    }
    drafts.into_iter().for_each(complain);
    closed?;
    result.and(committed).map(|()| Outcome::Done)
}

/// Gives the relay a moment to acknowledge the last edits. Returns the number of notes that are still unsent.
async fn wait_for_upload(app: &App) -> Result<u64> {
    let began = Instant::now();
    loop {
        let (unsent, is_reachable) = app.unsent().await?;
        if unsent.is_empty() || !is_reachable || began.elapsed() > UPLOAD_TIME {
            return Ok(unsent.iter().filter(|name| **name != notebook()).count() as u64);
        }
        sleep(Duration::from_millis(10)).await;
    }
}

/// Writes each note that could not be stored to a draft file. Returns a message for each.
fn save_drafts(app: &App) -> Vec<String> {
    let unsaved = app
        .documents
        .iter()
        .filter(|(_, document)| document.status().saved.is_none());
    let messages = unsaved.map(|(name, document)| {
        match crate::drafts::save(
            app.repo.storage(),
            name,
            &document.read(|doc| page(name.as_str(), doc)),
        ) {
            Ok(path) => format!("`{name}` is not saved; it is in {}", path.display()),
            Err(error) => format!("`{name}` is not saved: {error:#}"),
        }
    });
    messages.collect()
}

#[allow(clippy::disallowed_methods)]
fn is_terminal() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal()
}

/// Restores the terminal on drop.
struct Terminal(Option<DefaultTerminal>);

impl Terminal {
    fn take() -> io::Result<Self> {
        let terminal = Self(Some(ratatui::try_init()?));
        execute!(out(), EnableBracketedPaste)?;
        Ok(terminal)
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // On a closed terminal, ratatui's destructor would panic while printing its error.
        if let Some(mut terminal) = self.0.take()
            && terminal.show_cursor().is_err()
        {
            std::mem::forget(terminal);
        }
        let _ = execute!(out(), DisableBracketedPaste);
        let _ = ratatui::try_restore();
    }
}

#[allow(clippy::disallowed_methods)]
fn out() -> io::Stdout {
    io::stdout()
}

/// Reads terminal events on a separate thread, which ends with the process.
fn events() -> mpsc::UnboundedReceiver<io::Result<Event>> {
    let (sender, events) = mpsc::unbounded_channel();
    thread::spawn(move || {
        loop {
            let event = event::read();
            let is_last = event.is_err();
            if sender.send(event).is_err() || is_last {
                break;
            }
        }
    });
    events
}

/// Removes all colours from the screen buffer. When colours are disabled, the escape sequence for a colour would also
/// reset reverse video.
fn without_colours(buffer: &mut Buffer) {
    for cell in &mut buffer.content {
        (cell.fg, cell.bg) = (Color::Reset, Color::Reset);
    }
}

/// Completes on an interrupt or a terminal hangup.
async fn ended() {
    #[cfg(unix)]
    {
        use tokio::signal::unix::{SignalKind, signal};
        if let Ok(mut hangup) = signal(SignalKind::hangup()) {
            tokio::select! {
                () = interrupted() => {}
                _ = hangup.recv() => {}
            }
            return;
        }
    }
    interrupted().await;
}

/// Collects all queued terminal events.
fn typed(
    first: Option<io::Result<Event>>,
    events: &mut mpsc::UnboundedReceiver<io::Result<Event>>,
) -> io::Result<Vec<Event>> {
    let ahead = iter::from_fn(|| events.try_recv().ok());
    first.into_iter().chain(ahead).collect()
}

async fn event_loop(
    app: &mut App,
    terminal: &mut DefaultTerminal,
    mut updates: Subscription<driftwood_client::Event>,
    mut token_file: TokenFile,
) -> Result<()> {
    let mut events = events();
    let [mut commit, mut poll] = [COMMIT_PERIOD, TOKEN_POLL_PERIOD].map(|period| {
        let mut ticks = interval(period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks
    });
    let mut ended = std::pin::pin!(ended());
    let has_colours = !Colored::ansi_color_disabled();
    let mut needs_redraw = true;
    loop {
        if std::mem::replace(&mut needs_redraw, true) {
            app.refresh();
            if app.should_quit() {
                return Ok(());
            }
            match app.effect.take() {
                Some(Effect::Redraw) => terminal.clear()?,
                Some(Effect::Copy(text)) => {
                    // OSC 52 sets the terminal's clipboard, even over `ssh`. Terminals without support ignore it.
                    execute!(out(), CopyToClipboard::to_clipboard_from(text))?;
                }
                _ => {}
            }
            let drawn = terminal.draw(|frame| {
                draw(&app.model, frame);
                if !has_colours {
                    without_colours(frame.buffer_mut());
                }
            });
            if let Err(error) = drawn {
                // Apply the remaining input, so that it is saved even if the terminal is gone.
                app.on_input(typed(None, &mut events).unwrap_or_default())
                    .await?;
                return Err(error.into());
            }
        }
        tokio::select! {
            Some(update) = updates.next() => {
                app.on_event(update)?;
                iter::from_fn(|| updates.try_next()).try_for_each(|update| app.on_event(update))?;
            }
            event = events.recv() => {
                let typed = typed(event, &mut events).context("cannot read the terminal")?;
                app.on_input(typed).await?;
            }
            _ = commit.tick() => needs_redraw = app.tick().await?,
            _ = poll.tick() => {
                token_file.reload(&app.repo);
                needs_redraw = false;
            }
            () = &mut ended => {
                return app.on_input(typed(None, &mut events).unwrap_or_default()).await;
            }
        }
    }
}
