//! Connects the TUI's model to the client's `Repo`.
//!
//! The editor works on its own copy of the open note, so a remote change cannot shift text offsets before the editor
//! has processed it. This module passes deltas between the editor's copy and the repo's copy.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use driftwood_client::{
    Connection, Document, DocumentName, DocumentStatus, Error, ErrorCode, Event, Level, Repo,
};
use driftwood_crdt::{Doc, EditError, MergeError, ReplicaId, SetAside, VersionVector};
use ratatui::crossterm::event::Event as TerminalEvent;

use super::notes::NoteList;
use super::presence::Presence;
use crate::commands::now_ms;
use crate::names::{first_free, slug};
use crate::problem::{describe, explain, refusal, warning};
use crate::tui::{
    Action, Effect, Identity, Model, OpenNote, SaveState, action, after_escape, letter,
};
use crate::{note, prefix};

/// How long a refusal's message outlasts the keystrokes that clear other messages.
const REFUSAL_TIME: Duration = Duration::from_secs(10);

pub(super) struct App {
    pub(super) repo: Repo,
    pub(super) model: Model,
    /// The documents of the open note and of previously opened notes that still have unsaved edits.
    pub(super) documents: BTreeMap<DocumentName, Document>,
    notes: NoteList,
    presence: Presence,
    /// The number of consecutive quit requests.
    quits: usize,
    /// The last storage error, until a write succeeds.
    storage_error: Option<String>,
    /// The message of the last refusal, and when that arrived.
    refusal: Option<(String, Instant)>,
    /// A pending action that the event loop must perform on the terminal, such as copying to the clipboard.
    pub(super) effect: Option<Effect>,
}

impl App {
    pub(super) async fn open(repo: Repo, identity: Identity) -> Result<Self> {
        let mut app = Self {
            notes: NoteList::open(&repo).await?,
            repo,
            model: Model::default(),
            documents: BTreeMap::new(),
            presence: Presence::new(identity),
            quits: 0,
            storage_error: None,
            refusal: None,
            effect: None,
        };
        app.update_list()?;
        Ok(app)
    }

    pub(super) async fn show(&mut self, name: &DocumentName) -> Result<()> {
        if self
            .model
            .open
            .as_ref()
            .is_some_and(|open| open.name == *name)
        {
            return Ok(());
        }
        self.commit()?;
        let document = self.repo.local_doc(name).await?;
        self.model.show(
            OpenNote::new(name.clone(), document.read(Doc::clone)),
            now_ms(),
        );
        self.documents.retain(|_, document| {
            self.presence.withdraw(document);
            document.status().saved.is_none()
        });
        self.documents.insert(name.clone(), document);
        if !note::is_markdown(name) {
            self.model.message =
                Some("this is a rich-text page or board; edit it in the web demo".into());
        }
        Ok(())
    }

    pub(super) async fn show_selected(&mut self) -> Result<()> {
        let Some(name) = self.model.selected_name() else {
            return Ok(());
        };
        match self.show(&name).await {
            // An encrypted note must not block the plain notes.
            Err(error) if matches!(error.downcast_ref(), Some(Error::Encryption(_))) => {
                self.show_error(Err(error));
                Ok(())
            }
            result => result,
        }
    }

    /// Handles terminal input. Consecutive letters become one insertion, because some terminals paste as keystrokes.
    pub(super) async fn on_input(&mut self, events: Vec<TerminalEvent>) -> Result<()> {
        let mut typed = String::new();
        for event in events {
            if let Some(letter) = letter(&self.model, &event) {
                typed.push(letter);
                continue;
            }
            self.insert(&std::mem::take(&mut typed));
            match event {
                TerminalEvent::Key(mut key) => {
                    if let Some(next) = after_escape(&self.model, key) {
                        self.act(Action::Leave).await?;
                        key = next;
                    }
                    if let Some(action) = action(&self.model, key) {
                        self.act(action).await?;
                    }
                }
                TerminalEvent::Paste(text) => {
                    let result = self.model.paste(&text, now_ms());
                    self.after_edit(result);
                }
                _ => {}
            }
        }
        self.insert(&typed);
        Ok(())
    }

    fn insert(&mut self, text: &str) {
        if !text.is_empty() {
            let result = self.model.put(text, now_ms());
            self.after_edit(result);
        }
    }

    fn after_edit(&mut self, result: Result<(), EditError>) {
        self.quits = 0;
        self.show_error(result.map_err(Into::into));
    }

    fn show_error(&mut self, result: Result<()>) {
        if let Err(error) = result {
            self.model.message = Some(format!("{error:#}"));
        }
    }

    /// Returns whether to exit. With unsaved edits, the user must ask to quit twice.
    pub(super) fn should_quit(&self) -> bool {
        let is_saved = self.model.open.is_none() || self.model.saved != SaveState::Nowhere;
        self.quits > usize::from(!is_saved)
    }

    /// Returns the documents that are waiting for upload, and whether the relay may be reachable. Documents that the relay has
    /// refused are left out.
    pub(super) async fn unsent(&self) -> Result<(Vec<DocumentName>, bool)> {
        let status = self.repo.status().await?;
        let has_relay = !matches!(
            status.connection,
            Connection::Local | Connection::Refused(_)
        );
        let is_waiting = |it: &DocumentStatus| {
            let code = it.error.as_ref().and_then(Error::code);
            has_relay
                && it.unsent > 0
                && !matches!(code, Some(ErrorCode::Forbidden | ErrorCode::Purged))
        };
        let waiting = status
            .documents
            .into_iter()
            .filter(|(_, it)| is_waiting(it));
        Ok((
            waiting.map(|(name, _)| name).collect(),
            !matches!(status.connection, Connection::Offline { .. }),
        ))
    }

    pub(super) async fn act(&mut self, action: Action) -> Result<()> {
        if action != Action::Quit {
            self.quits = 0;
        }
        let result = match self.model.update(action, now_ms()) {
            Ok(None) => Ok(()),
            Ok(Some(Effect::Quit)) => {
                self.quits += 1;
                return self.commit().map(drop);
            }
            Ok(Some(Effect::Open(name))) => self.show(&name).await,
            Ok(Some(Effect::Make(title))) => self.create(&title).await,
            Ok(Some(Effect::Unlist(name))) => self.unlist(&name).await,
            Ok(Some(Effect::Search(query))) => self.search(&query).await,
            Ok(effect @ Some(Effect::Copy(_) | Effect::Redraw)) => {
                self.effect = effect;
                Ok(())
            }
            Err(error) => Err(error.into()),
        };
        self.show_error(result);
        Ok(())
    }

    async fn create(&mut self, title: &str) -> Result<()> {
        let number = getrandom::u32().context("the system random number generator failed")?;
        let names = self.notes.names();
        let slug = first_free(&slug(title), |it| {
            it != prefix::strip(&note::notebook()) && names.find(it).is_none()
        });
        // The random suffix gives distinct document names to notes that two offline devices create with the same title.
        let name = prefix::document(&format!("{slug}-{number:08x}"))?;
        self.show(&name).await?;
        if let Some(open) = &mut self.model.open {
            // Write the initial title directly to the document, so that it cannot be undone.
            note::set_title(&mut open.doc.edit(now_ms()), title)?;
        }
        self.commit()?;
        self.notes.notebook.edit(|edit| {
            note::record_name(edit, &name, &slug)?;
            note::list(edit, &name, now_ms())
        })?;
        self.update_list()?;
        let row = self.model.notes.iter().position(|note| note.name == name);
        self.model.selected = row.unwrap_or(self.model.selected);
        self.model.update(Action::Write, now_ms())?;
        Ok(())
    }

    async fn unlist(&mut self, name: &DocumentName) -> Result<()> {
        self.notes.notebook.edit(|edit| note::unlist(edit, name))?;
        self.update_list()?;
        self.show_selected().await
    }

    async fn search(&mut self, query: &str) -> Result<()> {
        self.model.query = (!query.is_empty()).then(|| query.to_owned());
        self.notes.search(query, self.model.open.as_ref())?;
        self.update_list()?;
        self.show_selected().await
    }

    fn update_list(&mut self) -> Result<()> {
        let rows = self.notes.rows(self.model.open.as_ref())?;
        self.model.list(rows);
        Ok(())
    }

    /// Commits all edits, including the text of an unfinished prompt.
    pub(super) async fn finish(&mut self) -> Result<()> {
        let prompt = match self.model.take_new_title() {
            Some(title) => self.create(&title).await,
            None => self.model.keep_answer(now_ms()).map_err(Into::into),
        };
        self.commit().and(prompt)
    }

    /// Passes the editor's new edits to the repo. Returns whether there were any.
    fn commit(&mut self) -> Result<bool> {
        let Some(open) = &mut self.model.open else {
            return Ok(false);
        };
        let deltas = open.commits(now_ms());
        let has_edits = !deltas.is_empty();
        for delta in deltas {
            let written = delta.from().get(open.doc.replica());
            match self.documents[&open.name].merge(delta) {
                Err(Error::Merge(MergeError::Gap { .. })) => {
                    return self.restart(written).map(|()| true);
                }
                merged => merged?,
            }
        }
        Ok(has_edits)
    }

    /// Moves the editor to the repo's copy, from which a refused edit has gone. The editor's changes after its sequence number
    /// `written` have not reached the repo, so they are made again.
    fn restart(&mut self, written: u64) -> Result<()> {
        let Some(open) = &mut self.model.open else {
            return Ok(());
        };
        let (document, own) = (&self.documents[&open.name], open.doc.replica());
        let passed_on = (open.doc.version().iter())
            .map(|(id, seq)| (id, if id == own { written } else { seq }))
            .filter(|it| it.1 > 0);
        let typed = SetAside::of_copy(&open.doc, &passed_on.collect::<VersionVector>());
        let unused = getrandom::u64().context("the system random number generator failed")?;
        let again = document.read(|doc| typed.retry(doc, ReplicaId::new(unused), now_ms()));
        let merged = again.map_err(Error::from).and_then(|it| document.merge(it));
        open.restart(document.read(Doc::clone));
        self.model.follow();
        self.show_error(merged.context("the last keystrokes needed the refused edit"));
        Ok(())
    }

    /// Follows the repo's copy if that has another replica ID, which it also gets when a refused edit leaves it.
    fn follow_replica(&mut self) -> Result<()> {
        let has_moved = |open: &OpenNote| {
            self.documents[&open.name].read(|doc| doc.replica() != open.doc.replica())
        };
        if !self.model.open.as_ref().is_some_and(has_moved) {
            return Ok(());
        }
        self.commit()?;
        let Some(open) = &mut self.model.open else {
            return Ok(());
        };
        let (own, version) = (open.doc.replica(), open.doc.version());
        let document = &self.documents[&open.name];
        let replica = document.read(|doc| doc.version().includes(version).then(|| doc.replica()));
        let Some(replica) = replica else {
            let written = version.get(own);
            return self.restart(written);
        };
        let _empty = open.doc.set_replica(replica);
        Ok(())
    }

    /// Commits edits, publishes presence and updates the list. Returns whether to redraw.
    pub(super) async fn tick(&mut self) -> Result<bool> {
        let has_edits = self.commit()?;
        let open = self
            .model
            .open
            .as_ref()
            .map(|open| (open, &self.documents[&open.name]));
        let published = self.presence.publish(&self.notes.notebook, open);
        self.show_error(published);
        if self.notes.stale.is_empty() {
            return Ok(has_edits);
        }
        let mut result = self.update_list();
        if self.model.open.is_none() {
            // No note is open yet, as on a new device whose first notes have just been downloaded. Open one.
            result = result.and(self.show_selected().await);
        }
        self.show_error(result);
        Ok(true)
    }

    /// Brings the open note and its save indicator up to date.
    pub(super) fn refresh(&mut self) {
        let merged = self.merge_remote();
        self.show_error(merged);
        if let Some((message, _)) =
            (self.refusal.as_ref()).filter(|it| it.1.elapsed() < REFUSAL_TIME)
        {
            self.model.message.get_or_insert_with(|| message.clone());
        }
        let Some(open) = &self.model.open else { return };
        let document = &self.documents[&open.name];
        let is_committed = document.read(|doc| doc.version().includes(open.doc.version()));
        self.model.saved = match document.status().saved.filter(|_| is_committed) {
            None => SaveState::Nowhere,
            Some(_) if open.doc.version().is_empty() => SaveState::Here,
            Some(Level::Local) => SaveState::Here,
            Some(Level::Relay) => SaveState::Relay,
            Some(Level::Replicated) => SaveState::Replicated,
        };
        let error = self
            .storage_error
            .clone()
            .filter(|_| self.model.saved == SaveState::Nowhere);
        self.model.trouble = error.map(|error| match self.quits {
            0 => error,
            _ => format!("^Q again quits and saves a draft file; {error}"),
        });
    }

    fn merge_remote(&mut self) -> Result<()> {
        self.follow_replica()?;
        let Some(open) = &mut self.model.open else {
            return Ok(());
        };
        let (document, seen) = (&self.documents[&open.name], open.doc.version());
        // A copy that has just been replaced is left to the next call.
        let has_news =
            |doc: &Doc| doc.replica() == open.doc.replica() && !seen.includes(doc.version());
        if let Some(delta) = document.read(|doc| has_news(doc).then(|| doc.delta_since(seen))) {
            match open.merge(&delta, now_ms()) {
                // The delta refers to tombstones that the editor's copy has garbage-collected. The repo's copy has
                // fetched them from the relay again, so merge its full state.
                Err(MergeError::MissingAnchors { .. }) => {
                    open.merge(&document.read(Doc::whole), now_ms())?;
                }
                merged => merged?,
            }
            self.model.follow();
        }
        Ok(())
    }

    pub(super) fn on_event(&mut self, event: Event) -> Result<()> {
        if let Some(warning) = warning(&event) {
            let earlier = self.model.message.take().map(|message| message + "; ");
            self.model.message = Some(earlier.unwrap_or_default() + &warning);
        }
        match event {
            Event::Connection(Connection::Online(_)) => self.model.link.clear(),
            Event::Connection(Connection::Offline { reason, .. }) => {
                self.model.link = format!("offline: {reason}");
            }
            Event::Connection(Connection::Refused(error)) => self.model.link = explain(error),
            Event::Stored(name) => {
                self.storage_error = None;
                self.notes.stale.insert(name);
            }
            Event::Presence {
                document,
                peer,
                state,
            } => self.model.set_peer(document, peer, state.as_deref()),
            Event::ReplicaChanged { .. } => self.follow_replica()?,
            Event::Refused(work) if !work.applied => {
                self.model.forget(&work.name);
                self.model.message = None;
                self.refusal = Some((refusal(&work), Instant::now()));
            }
            Event::Error { document, error } => match (document, error) {
                (Some(name), error) => {
                    self.model.message = Some(format!("`{name}`: {}", describe(&error)));
                }
                (None, Error::Protocol(error)) => {
                    self.model.message = Some(format!("the relay: {}", explain(error)));
                }
                (None, error) => {
                    self.storage_error = Some(format!("{}; trying again", describe(&error)));
                    if self.model.saved != SaveState::Nowhere {
                        self.model.message.clone_from(&self.storage_error);
                    }
                }
            },
            _ => {}
        }
        Ok(())
    }
}
