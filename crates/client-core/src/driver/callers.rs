//! Keeps the callers of a server apart; see [`Setup::verifies_logins`](super::Setup).
//!
//! On a device, the guest is the person who signs in next, and a user's tokens are all that person's. On a server, any stranger is
//! the guest, and a user may hand a token with few rights to another program. So a guest's copies pass only to a token that the app
//! gives to the guest's client, and a user's stored copy opens only if the relay does not refuse it to the caller's token.

use driftwood_sync::{
    DocumentName, DocumentState, ErrorCode, ProtocolError, Reporter, WorkspaceEntry,
};

use super::io::{Content as _, Shell};
use super::loading::Step;
use super::workspace::Task;
use super::{Document, Driver, Workspace};
use crate::progress::{Access, Fault};
use crate::workspace::Knowledge;

const FORBIDDEN: ProtocolError = ProtocolError {
    code: ErrorCode::Forbidden,
    value: 0,
    reporter: Reporter::Here,
};

/// Returns whether the app sees a document only because it is stored.
fn is_unlisted_copy(entry: &WorkspaceEntry) -> bool {
    !entry.is_listed() && matches!(entry.state(), DocumentState::Live | DocumentState::Deleted)
}

impl<S: Shell> Driver<S> {
    /// Records the grants of a token that has replaced another. Those of a first token are recorded when it is verified.
    pub(super) fn store_grants(&self) {
        if self.setup().serves_caller() {
            let client = self.shell();
            self.spawn(async move {
                // Failing storage takes no copy either.
                let _ = client.record_grants().await;
            });
        }
    }

    pub(super) async fn may_have_foreign_grants(&self) -> bool {
        self.shell().has_other_grants().await.unwrap_or(true)
    }
}

impl<S: Shell> Document<S> {
    /// Returns whether opening the document must [check the access](Self::check_access), because another token may have stored it.
    pub fn needs_access_check(&self) -> bool {
        self.client.setup().serves_caller() && !self.content().version().is_empty()
    }

    /// Waits for the relay's statement of the access, for as long as a relay answers.
    ///
    /// # Errors
    /// The relay's refusal, if the token may not read the document.
    pub async fn check_access(&self) -> Result<(), S::Error> {
        if !self.client.may_have_foreign_grants().await {
            return Ok(());
        }
        let step = || {
            let progress = self.progress();
            if progress.access == Access::Unknown && progress.fault.is_none() && self.is_open() {
                Step::Pending(0)
            } else {
                Step::Done
            }
        };
        self.client.while_relay_answers(step).await;
        let progress = self.progress();
        let is_forbidden =
            matches!(progress.fault, Some(Fault::Protocol(it)) if it.code == ErrorCode::Forbidden);
        match progress.access {
            Access::None => Err(FORBIDDEN.into()),
            Access::Unknown if is_forbidden => Err(FORBIDDEN.into()),
            _ => Ok(()),
        }
    }
}

impl<S: Shell> Workspace<S> {
    /// Returns whether opening the workspace must [check the access](Self::check_access), because another token may have filled it.
    pub fn needs_access_check(&self) -> bool {
        self.client.setup().serves_caller()
    }

    /// Waits for the listing of what the token may read, and for the relay's answer about each copy that it omits, for as long as a
    /// relay answers.
    pub async fn check_access(&self) {
        let client = &self.client;
        if !client.may_have_foreign_grants().await {
            return;
        }
        self.download_listing(&|| false).await;
        if !self.listing_status().listed {
            return;
        }
        let mut unlisted = Vec::new();
        for entry in client.node().workspace_entries(&self.prefix) {
            unlisted.extend(is_unlisted_copy(entry).then(|| entry.name().clone()));
        }
        for name in &unlisted {
            client.update(|core| core.refresh(name.clone()));
        }

        let step = || {
            unlisted.retain(|name| {
                let node = client.node();
                (node.workspace_entry(&self.prefix, name)).is_some_and(is_unlisted_copy)
                    && !client.core().is_refused(name)
            });
            if unlisted.is_empty() || self.has_ended() {
                Step::Done
            } else {
                Step::Pending(unlisted.len() as u64)
            }
        };
        client.while_relay_answers(step).await;
    }

    /// Asks the relay about a stored copy that the listing omits, for as long as a relay answers.
    ///
    /// # Errors
    /// The relay's refusal, if the token may not read the document.
    pub async fn check_copy(&self, name: &DocumentName) -> Result<(), S::Error> {
        let client = &self.client;
        let is_listed = (client.node().workspace_entry(&self.prefix, name))
            .is_some_and(WorkspaceEntry::is_listed);
        if !is_listed && client.may_have_foreign_grants().await {
            self.run(name, Task::CheckAccess, &|| false).await?;
        }
        Ok(())
    }

    /// Returns whether the app must not read a stored copy, because the relay refuses the document to the caller's token.
    pub fn withholds(&self, name: &DocumentName) -> bool {
        self.client.setup().serves_caller()
            && self.client.core().knowledge(&self.prefix, name) == Knowledge::Revoked
    }
}
