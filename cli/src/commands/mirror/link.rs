//! The mirror's connection to the relay. It keeps the listed documents in sync, and tells which of them are current.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use driftwood_client::storage::Storage;
use driftwood_client::{
    Connection, Document, DocumentName, Error, ErrorCode, Event, Level, Repo, Subscription,
};
use tokio::time::timeout;

use crate::access::Access;
use crate::mirror::Relay;
use crate::problem::log_event;
use crate::{note, prefix};

/// The name of a document that is never written. Opening it takes one round trip to the relay.
const PROBE: &str = "notebook~probe";
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Link {
    pub(super) repo: Repo,
    url: Option<String>,
    events: Subscription<Event>,
    notebook: Document,
    tracked: BTreeSet<DocumentName>,
    /// The documents that the last view found purged.
    pub(super) purged: BTreeSet<DocumentName>,
    connection: Connection,
    /// Whether the last view found the relay answering and every document settled.
    is_settled: bool,
    prints_events: bool,
}

impl Link {
    pub(super) async fn open(
        storage: &Storage,
        access: &Access,
        url: Option<String>,
        prints_events: bool,
    ) -> Result<Self> {
        let stored = storage.transaction()?.documents()?;
        let repo = Repo::with_storage(storage.clone(), access.options()?)?;
        let mut link = Self {
            events: repo.events(),
            notebook: repo.local_doc(note::notebook()).await?,
            tracked: BTreeSet::new(),
            purged: BTreeSet::new(),
            connection: if url.is_some() {
                Connection::Connecting
            } else {
                Connection::Local
            },
            is_settled: url.is_none(),
            prints_events,
            repo,
            url,
        };
        link.track(
            stored
                .into_iter()
                .map(|it| it.name)
                .chain([note::notebook()]),
        );
        if let Some(url) = &link.url {
            link.repo.connect(url).await?;
        }
        Ok(link)
    }

    /// Starts syncing documents. Returns whether any of them is new.
    pub(super) fn track(&mut self, documents: impl IntoIterator<Item = DocumentName>) -> bool {
        let new: Vec<_> = documents
            .into_iter()
            .filter(|it| self.tracked.insert(it.clone()))
            .collect();
        let has_new = !new.is_empty();
        if has_new {
            self.repo.track(new, Level::Relay);
        }
        has_new
    }

    pub(super) fn is_online(&self) -> bool {
        matches!(self.connection, Connection::Online(_))
    }

    /// Returns whether a pass may be able to apply changes from the files.
    pub(super) fn accepts_changes(&self) -> bool {
        self.url.is_none() || self.is_online()
    }

    /// Returns whether more is expected from the relay without a reconnection.
    pub(super) fn is_catching_up(&self) -> bool {
        self.connection == Connection::Connecting || (self.is_online() && !self.is_settled)
    }

    /// Finds out which documents are current. With `probe`, it first checks that the relay still answers: a lost connection
    /// looks open for a while, for example after the computer wakes up, and edits would then be merged into outdated notes.
    pub(super) async fn view(&mut self, probe: bool) -> Result<Relay> {
        if self.url.is_none() {
            return Ok(Relay::None);
        }
        self.is_settled = false;
        if !self.is_online() || (probe && !self.answers().await?) {
            return Ok(Relay::Unreachable);
        }
        // The query makes the repo read what the last pass stored, so the notebook and the status include it.
        let mut status = self.repo.status().await?;
        let listed: Vec<_> = self.notebook.read(|it| {
            note::listed(it)
                .into_keys()
                .chain(note::listed_attachments(it))
                .collect()
        });
        if self.track(listed) {
            status = self.repo.status().await?;
        }
        if !matches!(status.connection, Connection::Online(_)) {
            return Ok(Relay::Unreachable);
        }
        let purged = status.documents.iter().filter(|(_, it)| {
matches!(&it.error, Some(Error::Protocol(error)) if error.code == ErrorCode::Purged)
});
        self.purged = purged.map(|(name, _)| name.clone()).collect();
        let current = status
            .documents
            .into_iter()
            .filter(|(_, it)| it.is_settled(Level::Relay));
        let current: BTreeSet<_> = current.map(|(name, _)| name).collect();
        self.is_settled = self.tracked.is_subset(&current);
        Ok(Relay::Connected(current))
    }

    async fn answers(&self) -> Result<bool> {
        let probe = self.repo.local_doc(prefix::document(PROBE)?).await?;
        // A refusal is an answer too.
        let answer = timeout(PROBE_TIMEOUT, probe.synced()).await;
        Ok(answer.is_ok())
    }

    /// Waits for an event after which a pass may have work. This method is cancel safe.
    pub(super) async fn changed(&mut self) {
        while let Some(event) = self.events.next().await {
            if self.on_event(&event) {
                return;
            }
        }
        std::future::pending::<()>().await;
    }

    /// Handles the queued events, and returns whether a pass may have work.
    pub(super) fn has_changed(&mut self) -> bool {
        let mut has_changed = false;
        while let Some(event) = self.events.try_next() {
            has_changed |= self.on_event(&event);
        }
        has_changed
    }

    fn on_event(&mut self, event: &Event) -> bool {
        let is_news = match event {
            Event::Status(name)
            | Event::Error {
                document: Some(name),
                ..
            } if prefix::strip(name) == PROBE => return false,
            Event::Connection(connection) => {
                (self.connection, self.is_settled) = (connection.clone(), false);
                true
            }
            Event::Stored(_) => true,
            Event::Status(_) | Event::Error { .. } => !self.is_settled,
            _ => false,
        };
        if self.prints_events {
            log_event(self.url.as_deref().unwrap_or_default(), event);
        }
        is_news
    }
}
