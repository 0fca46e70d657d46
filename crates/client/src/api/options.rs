//! Settings for opening a repo.

use std::fmt::Display;
use std::future::Future;

use driftwood_crdt::ReplicaId;
use driftwood_net::connection::TokenSource;
use driftwood_net::tls::Trust;

use crate::engine::Settings;
use crate::vault::Vault;

/// Settings for [`Repo::open_with`](crate::Repo::open_with).
#[derive(Clone, Default)]
#[must_use]
pub struct Options(pub(super) Settings);

impl Options {
    /// Sets the authentication token. [`Repo::set_token`](crate::Repo::set_token) replaces it.
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.0.token = Some(token.into());
        self
    }

    /// Sets a callback that supplies a token before each connection attempt, and shortly before a JWT expires.
    ///
    /// The future runs on the repo's Tokio runtime. If it fails or takes over 30 seconds, the attempt is repeated.
    pub fn token_callback<F, E>(mut self, callback: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: Display,
    {
        self.0.token_source = Some(TokenSource::new(callback));
        self
    }

    /// Trusts these certificate authorities instead of the public roots.
    pub fn trust(mut self, trust: Trust) -> Self {
        self.0.trust = Some(trust);
        self
    }

    /// Sets the program name and version for the relay's log.
    pub fn agent(mut self, agent: impl Into<String>) -> Self {
        self.0.agent = Some(agent.into());
        self
    }

    /// Sets whether every stored document syncs in the background, which is the default.
    /// Otherwise only open and [tracked](crate::Repo::track) documents sync.
    pub fn sync_all(mut self, enabled: bool) -> Self {
        self.0.selective = !enabled;
        self
    }

    /// Sets whether the stored documents may be uploaded to a relay that shares no history with the folder's last relay.
    /// By default the repo refuses such a relay with `UNRELATED_RELAY`.
    pub fn new_relay(mut self, allowed: bool) -> Self {
        self.0.new_relay = allowed;
        self
    }

    /// Adds a vault, in place of an earlier one with the same scope. If several vaults cover a name, the longest scope applies.
    pub fn vault(mut self, vault: &Vault) -> Self {
        self.0.vaults.push(vault.clone());
        self
    }

    /// Adds a prefix whose documents are not encrypted although their names contain `.e2ee/`. Use it for documents that had such
    /// names before Driftwood reserved them. The relay needs the same `--plain-prefix`.
    ///
    /// A vault takes precedence. A copy that was stored as encrypted fails with `KEY_MISSING`, and is never uploaded as plain.
    pub fn plain_prefix(mut self, prefix: impl Into<String>) -> Self {
        self.0.plain_prefixes.push(prefix.into());
        self
    }

    /// Writes under this replica ID instead of one from the folder's pool. The ID must never have been used.
    pub fn replica(mut self, replica: ReplicaId) -> Self {
        self.0.replica = Some(replica);
        self
    }
}
