//! Revocations, the notices that carry them to linked relays, and the list of refused tokens.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use driftwood_sync::{DocumentName, RevocationEntry, Time};
use serde::{Deserialize, Serialize};

use super::Login;
use crate::auth::{Fingerprint, TokenError};
use crate::util::syntax;

const FILE_NAME: &str = "revocations.json";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Action {
    /// Ask the authorization endpoint again.
    Recheck,
    /// Close the connections. Clients may reconnect, and are then checked again.
    Disconnect,
    /// Close a user's connections and refuse the tokens issued so far.
    Revoke,
}

/// The body of `POST /api/revocations`. If several of `user`, `document` and `prefix` are given, all must match.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Revocation {
    pub(crate) action: Action,
    pub(super) user: Option<String>,
    pub(super) document: Option<String>,
    pub(super) prefix: Option<String>,
}

impl Revocation {
    pub(crate) fn parse(json: &str) -> Result<Self, String> {
        let this: Self = serde_json::from_str(json).map_err(|error| error.to_string())?;
        let prefix = this.prefix.iter().filter(|prefix| !prefix.is_empty());
        for name in this.document.iter().chain(prefix) {
            DocumentName::new(name).map_err(|error| error.to_string())?;
        }
        let problem = match (&this.user, &this.document, &this.prefix) {
            (None, None, None) => "expected `user`, `document` or `prefix`",
            (_, Some(_), Some(_)) => "`document` and `prefix` cannot be combined",
            (Some(user), ..) if !(1..=256).contains(&user.len()) => {
                "`user` must be 1 to 256 bytes long"
            }
            _ if this.action == Action::Revoke && this.names_documents() => {
                "the action `revoke` takes only `user`"
            }
            _ => return Ok(this),
        };
        Err(problem.into())
    }

    pub(super) fn names_documents(&self) -> bool {
        self.document.is_some() || self.prefix.is_some()
    }

    pub(super) fn covers_user(&self, user: &str) -> bool {
        self.user.as_ref().is_none_or(|ours| ours == user)
    }

    pub(super) fn covers_document(&self, name: &str) -> bool {
        self.document.as_ref().is_none_or(|ours| ours == name)
            && self
                .prefix
                .as_ref()
                .is_none_or(|ours| name.starts_with(ours))
    }

    /// Whether this revocation covers any document whose name starts with `prefix`.
    pub(super) fn overlaps(&self, prefix: &str) -> bool {
        let mut names = self.document.iter().chain(&self.prefix);
        self.covers_document(prefix) || names.any(|name| name.starts_with(prefix))
    }
}

/// A JSON message about a revocation or a key change, which a relay sends to its linked relays.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Notice {
    Revocation {
        revocation: Revocation,
        time_s: u64,
    },
    /// A key was removed from a relay's key files, or added to them.
    Key {
        key: Fingerprint,
        removed: bool,
        time_ms: u64,
    },
    /// The identity provider has removed a key from its key set.
    KeySetChanged,
}

/// The user or token that a [`RevocationEntry`] revokes. Its JSON form is used in databases, in backups and between relays.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Subject {
    User(String),
    /// A token's expiry in milliseconds, and its fingerprint.
    Token(u64, Fingerprint),
}

impl Subject {
    fn entry(&self, value: u64) -> RevocationEntry {
        RevocationEntry {
            subject: serde_json::to_vec(self).expect("a subject is strings and numbers"),
            value,
            expires: Time::from_millis(match self {
                Self::User(_) => u64::MAX,
                Self::Token(expires_ms, _) => *expires_ms,
            }),
        }
    }
}

/// The tokens that are refused although their signatures are valid.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Denylist {
    /// For each revoked user, the Unix time in seconds up to which issued tokens are refused.
    users: BTreeMap<String, u64>,
    /// Tokens that were in use when their user was revoked, as (expiry in milliseconds, fingerprint).
    tokens: BTreeSet<(u64, Fingerprint)>,
    /// For each signing key, the time when any relay last added or removed it, and whether that change was a removal.
    #[serde(skip)]
    keys: BTreeMap<Fingerprint, (u64, bool)>,
    #[serde(skip)]
    folder: Option<PathBuf>,
    /// Counts the changes of `users` and `tokens`.
    #[serde(skip)]
    revision: u64,
}

impl Denylist {
    pub(crate) fn load(folder: Option<&Path>) -> io::Result<Self> {
        let stored = match folder.map(|folder| driftwood_net::text::read(folder.join(FILE_NAME))) {
            Some(Ok(text)) => serde_json::from_str(&text).map_err(|error| {
                let problem = syntax::json_problem(&text).unwrap_or_else(|| error.to_string());
                io::Error::new(io::ErrorKind::InvalidData, problem)
            })?,
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => Self::default(),
        };
        Ok(Self {
            folder: folder.map(Path::to_owned),
            ..stored
        })
    }

    /// The revoked users and tokens.
    pub(crate) fn entries(&self) -> Vec<RevocationEntry> {
        let users = self.users.iter();
        let users = users.map(|(user, &time_s)| Subject::User(user.clone()).entry(time_s));
        let tokens = self.tokens.iter();
        let tokens = tokens.map(|&(expires, token)| Subject::Token(expires, token).entry(0));
        users.chain(tokens).collect()
    }

    /// Adds entries to the denylist. Returns each newly revoked user with the time of the revocation.
    pub(crate) fn merge(&mut self, entries: &[RevocationEntry]) -> BTreeMap<String, u64> {
        let mut news = BTreeMap::new();
        for entry in entries {
            match serde_json::from_slice(&entry.subject) {
                Ok(Subject::User(user)) if self.users.get(&user) < Some(&entry.value) => {
                    self.users.insert(user.clone(), entry.value);
                    self.revision += 1;
                    news.insert(user, entry.value);
                }
                Ok(Subject::User(_)) => {}
                Ok(Subject::Token(expires, token)) => {
                    self.revision += u64::from(self.tokens.insert((expires, token)));
                }
                Err(error) => tracing::warn!(%error, "ignored an unknown kind of revocation"),
            }
        }
        news
    }

    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    /// Atomically replaces the file that the list was loaded from, if there is one.
    pub(crate) fn save(&self) -> io::Result<()> {
        let Some(folder) = &self.folder else {
            return Ok(());
        };
        driftwood_store::files::replace_private(&folder.join(FILE_NAME), &serde_json::to_vec(self)?)
            .map(drop)
    }

    pub(super) fn check(&self, login: &Login) -> Result<(), TokenError> {
        let revoked_s = self.users.get(&*login.rights.principal);
        let predates = login
            .issued_s
            .zip(revoked_s)
            .is_some_and(|(issued, &revoked)| issued <= revoked);
        if predates || self.tokens.contains(&entry(login)) {
            return Err(TokenError::Revoked);
        }
        if revoked_s.is_some() && login.issued_s.is_none() {
            return Err(TokenError::RevokedWithoutIssueTime);
        }
        // Logins of other relays are exempt, so that they can still deliver the notice that a removed key was restored.
        if !login.rights.relay && matches!(self.keys.get(&login.key), Some((_, true))) {
            return Err(TokenError::KeyRemoved);
        }
        Ok(())
    }

    pub(super) fn add_user(&mut self, user: &str, time_s: u64) -> RevocationEntry {
        let revoked_s = self.users.entry(user.to_owned()).or_default();
        *revoked_s = time_s.max(*revoked_s);
        self.tokens
            .retain(|(expires_ms, _)| expires_ms / 1_000 >= time_s);
        self.revision += 1;
        Subject::User(user.to_owned()).entry(time_s)
    }

    /// Adds one token to the denylist. Revoking a user refuses tokens by their issue time, which misses tokens
    /// from an issuer whose clock is ahead.
    pub(super) fn add_token(&mut self, login: &Login) -> RevocationEntry {
        let (expires_ms, token) = entry(login);
        self.revision += u64::from(self.tokens.insert((expires_ms, token)));
        Subject::Token(expires_ms, token).entry(0)
    }

    /// Records a key change. Notices can be replayed out of order, so the later change wins.
    pub(super) fn note_key(&mut self, key: Fingerprint, removed: bool, time_ms: u64) {
        let latest = self.keys.entry(key).or_default();
        *latest = (time_ms, removed).max(*latest);
    }
}

fn entry(login: &Login) -> (u64, Fingerprint) {
    (
        login.rights.expires.map_or(u64::MAX, Time::as_millis),
        login.token,
    )
}
