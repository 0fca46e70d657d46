//! The keys that an app supplies for its encrypted documents.

use std::fmt;
use std::mem::take;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use driftwood_client_core::vault::{Keys, Random, encode_key};
use driftwood_sync::DocumentName;
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::sync::Notify;

use crate::error::Result;

/// Returns a new random key for a [`Vault`]. It consists of letters, digits, `-` and `_`.
///
/// # Panics
/// If the operating system supplies no random bytes.
pub fn generate_key() -> String {
    let bytes = ring::rand::generate(&SystemRandom::new());
    encode_key(
        &bytes
            .expect("the operating system supplies random bytes")
            .expose(),
    )
}

pub(crate) fn system_random() -> Random {
    Arc::new(|bytes| SystemRandom::new().fill(bytes).is_ok())
}

/// The keys of the encrypted documents whose names start with a *scope*. Clones share the keys.
///
/// A document is encrypted if its name contains `.e2ee/`. Relays then cannot read its content, presence or attachments. The copy in
/// the data folder is not encrypted. Driftwood never stores or sends a vault's keys, so the app must keep them. Store a key
/// before you write under it, as [`Workspace::rotate`](crate::Workspace::rotate) does.
///
/// ```no_run
/// use driftwood_client::{generate_key, Options, Repo, Vault};
///
/// # async fn store_keys(_: Vec<String>) -> driftwood_client::Result<()> { Ok(()) }
/// # async fn example() -> driftwood_client::Result<()> {
/// let keys = vec![generate_key()];
/// store_keys(keys.clone()).await?; // your function
/// let vault = Vault::new("teams/7.e2ee/", &keys)?;
/// let repo = Repo::open_with("data", Options::default().vault(&vault))?;
/// repo.connect("ws://localhost:4455").await?;
/// let doc = repo.doc("teams/7.e2ee/plan").await?;
/// doc.edit(|edit| edit.text("body").insert(0, "Secret"))?;
///
/// let notes = repo.workspace(vault.scope()).await?;
/// notes.rotate(&vault, store_keys, |done, total| println!("{done} of {total}")).await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Vault {
    scope: Arc<str>,
    state: Arc<Mutex<State>>,
}

struct State {
    keys: Arc<Keys>,
    repos: Vec<Weak<KeySignal>>,
}

/// Tells a repo that one of its vaults has new keys.
#[derive(Default)]
pub(crate) struct KeySignal {
    pending: Mutex<Vec<Arc<Keys>>>,
    pub(crate) wake: Notify,
}

impl KeySignal {
    fn raise(&self, keys: &Arc<Keys>) {
        let mut pending = self.pending();
        pending.retain(|it| it.scope() != keys.scope());
        pending.push(Arc::clone(keys));
        self.wake.notify_one();
    }

    /// Returns the latest keys of each scope that has changed since the last call.
    pub(crate) fn take(&self) -> Vec<Arc<Keys>> {
        take(&mut self.pending())
    }

    fn pending(&self) -> MutexGuard<'_, Vec<Arc<Keys>>> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Vault {
    /// Creates a vault. The first key writes, and all keys read.
    ///
    /// Keys from [`generate_key`] cover every name that starts with the scope. Keys from [`share`](Self::share) cover only the
    /// name that equals it.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the scope lacks `.e2ee/`, there are no keys, or one is malformed.
    pub fn new(scope: &str, keys: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self> {
        Ok(Self::of(Keys::parse(scope, keys, system_random())?))
    }

    fn of(keys: Keys) -> Self {
        Self {
            scope: keys.scope().into(),
            state: Arc::new(Mutex::new(State {
                keys: Arc::new(keys),
                repos: Vec::new(),
            })),
        }
    }

    /// Returns the scope.
    pub fn scope(&self) -> &str {
        &self.scope
    }

    /// Returns the keys, starting with the one that writes.
    pub fn keys(&self) -> Vec<String> {
        self.current().encode()
    }

    /// Replaces the keys in every repo that was given this vault, even if a later vault has taken its place. Each edit after this
    /// call is sealed under the new first key, and documents that lacked a key are retried at once.
    ///
    /// `[old, new]` takes a rotation back, also if the vault was created with that list.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if there are no keys, or one is malformed. The vault is then unchanged.
    pub fn set_keys(&self, keys: impl IntoIterator<Item = impl AsRef<str>>) -> Result<()> {
        let keys = Arc::new(Keys::parse(&self.scope, keys, system_random())?);
        let mut state = self.state();
        let is_repeated = state.keys.encode() == keys.encode();
        let confirmed = is_repeated.then(|| Arc::new(keys.confirmed()));
        state.keys = keys;
        for repo in state.repos.iter().filter_map(Weak::upgrade) {
            repo.raise(confirmed.as_ref().unwrap_or(&state.keys));
        }
        Ok(())
    }

    /// Returns keys that open one document and its attachments, until the next rotation. The recipient passes them to
    /// [`new`](Self::new), with the document's name as the scope.
    ///
    /// # Errors
    /// If the name is invalid, or `INVALID_ARGUMENT` if it is outside the vault.
    pub fn share(&self, name: impl AsRef<str>) -> Result<Vec<String>> {
        Ok(self.current().share(&DocumentName::new(name.as_ref())?)?)
    }

    /// Encrypts all keys under a passphrase, and returns a *blob* that the app can store on a server.
    ///
    /// This call blocks while Argon2id makes three passes over 64 MiB. A stolen blob allows offline guessing, so require a strong passphrase.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the passphrase is empty.
    pub fn wrap(&self, passphrase: &str) -> Result<String> {
        Ok(self.current().wrap(passphrase)?)
    }

    /// Creates a vault from the result of [`wrap`](Self::wrap). It blocks for as long as that call.
    ///
    /// # Errors
    /// `WRONG_PASSPHRASE` for another passphrase or scope, or an altered blob. `INVALID_ARGUMENT` if the scope lacks `.e2ee/`.
    pub fn unwrap(scope: &str, blob: &str, passphrase: &str) -> Result<Self> {
        Ok(Self::of(Keys::unwrap(
            scope,
            blob,
            passphrase,
            system_random(),
        )?))
    }

    pub(crate) fn current(&self) -> Arc<Keys> {
        Arc::clone(&self.state().keys)
    }

    /// Raises a repo's signal now, and after each change of the keys.
    pub(crate) fn subscribe(&self, signal: &Arc<KeySignal>) {
        let (mut state, repo) = (self.state(), Arc::downgrade(signal));
        state
            .repos
            .retain(|it| it.strong_count() > 0 && !it.ptr_eq(&repo));
        state.repos.push(repo);
        signal.raise(&state.keys);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Vault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Vault").field(&self.scope).finish()
    }
}
