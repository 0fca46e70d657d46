//! Authorization: the rights of an authenticated user, and their revocation.
//!
//! A user's right to a document is the highest of three: the token's `docs` claim, the
//! [`rules`] in the settings, and the answer of the app's endpoint ([`authorizer`]). HTTP requests
//! use [`Access`] directly; [`Sessions`] applies it to sync connections, and applies revocations to both.

mod authorizer;
mod requests;
mod revocation;
mod rules;
mod sessions;

use std::collections::HashMap;
use std::net::IpAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use driftwood_crdt::Value;
use driftwood_net::clock;
use driftwood_store::StoreError;
use driftwood_store::postgres::Database;
use driftwood_sync::{DocumentName, RevocationEntry, Rights};
use tokio::sync::{mpsc, oneshot};

pub(crate) use self::authorizer::{Answer, Authorizer, Target};
use self::requests::Requests;
pub(crate) use self::requests::{Interruption, RunningRequest};
pub(crate) use self::revocation::{Action, Denylist, Revocation};
pub(crate) use self::rules::Rule;
pub(crate) use self::sessions::{Effect, Resource, Sessions, Update};
use crate::auth::{Fingerprint, Keys, Need, Permission, TokenError};
use crate::util::json::to_value;

/// How often a shared database is asked for new revocations.
const REVOCATION_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How often the whole denylist is compared with the shared database, because a restore or a failover can roll the
/// database back.
const REVOCATION_AUDIT_INTERVAL: Duration = Duration::from_secs(30);

/// Consecutive polls for revocations overlap by this much, so that a slowly committed revocation is not missed.
const REVOCATION_POLL_OVERLAP: Duration = Duration::from_secs(60);

/// A user with an accepted token.
#[derive(Clone)]
pub(crate) struct Login {
    /// The rights that the token and the rules grant.
    pub(crate) rights: Rights,
    /// The `history` flag of each grant in `rights`. Only HTTP routes serve history, so the sync node does not know the flags.
    history: Vec<Option<bool>>,
    /// All claims of the token, kept only if write rules may read them.
    pub(crate) claims: Option<Arc<Value>>,
    token: Fingerprint,
    key: Fingerprint,
    issued_s: Option<u64>,
    /// When the token was presented.
    logged_in_s: u64,
    /// The token itself, kept only if there is an authorization endpoint to send it to.
    bearer: String,
}

impl Login {
    /// Whether the token or a rule grants what a request needs. O(grants).
    pub(crate) fn meets(&self, document: &DocumentName, need: Need) -> bool {
        let mut grants = self.rights.grants.iter().enumerate();
        self.rights.relay
            || grants.any(|(index, grant)| {
                let (right, history) = (
                    Some(grant.right),
                    self.history.get(index).copied().flatten(),
                );
                grant.scope.includes(document) && Permission { right, history }.meets(need)
            })
    }
}

/// The access policy of a relay that has authentication on.
pub(crate) struct Access {
    pub(crate) keys: Keys,
    pub(crate) authorizer: Option<Authorizer>,
    rules: Vec<Rule>,
    keeps_claims: AtomicBool,
    denylist: Mutex<Denylist>,
    requests: Requests,
    /// The revision of the denylist that was last saved. The lock keeps an older denylist from overwriting a newer one.
    saved: Mutex<u64>,
    /// The shared database, if there is one. The denylist is then stored there instead of in the data folder.
    database: OnceLock<Database>,
    updates: mpsc::UnboundedSender<Update>,
}

impl Access {
    /// Creates the access policy and its per-connection state (`Sessions`). Revocations are stored in the folder
    /// `data`, if given.
    pub(crate) fn start(
        keys: Keys,
        rules: Vec<Rule>,
        authorizer: Option<Authorizer>,
        data: Option<&Path>,
    ) -> std::io::Result<Sessions> {
        let (updates, receiver) = mpsc::unbounded_channel();
        let denylist = Mutex::new(Denylist::load(data)?);
        let access = Self {
            keys,
            authorizer,
            rules,
            keeps_claims: AtomicBool::new(false),
            denylist,
            requests: Requests::default(),
            saved: Mutex::default(),
            database: OnceLock::new(),
            updates,
        };
        access.send(Update::Started);
        Ok(Sessions::new(Arc::new(access), receiver))
    }

    /// Makes each later login keep its token's claims.
    pub(crate) fn keep_claims(&self) {
        self.keeps_claims.store(true, Ordering::Relaxed);
    }

    /// Verifies a token and applies the rules. Logs the reason for a refusal.
    pub(crate) fn login(
        &self,
        token: Option<&[u8]>,
        address: Option<IpAddr>,
    ) -> Result<Login, TokenError> {
        let address = address.map(tracing::field::display);
        let login = token
            .ok_or(TokenError::Missing)
            .and_then(|token| self.verify(token));
        login.inspect_err(|reason| tracing::info!(address, %reason, "refused a token"))
    }

    fn verify(&self, token: &[u8]) -> Result<Login, TokenError> {
        let now = clock::system();
        let verified = self.keys.authenticate(token, now)?;
        let (mut rights, mut history) = (verified.rights, verified.history);
        for rule in &self.rules {
            rights.grants.extend(rule.grants(&verified.claims));
            history.resize(rights.grants.len(), rule.history);
        }
        let bearer = self
            .authorizer
            .as_ref()
            .map(|_| String::from_utf8_lossy(token));
        let keeps_claims = self.keeps_claims.load(Ordering::Relaxed);
        let login = Login {
            rights,
            history,
            claims: keeps_claims.then(|| Arc::new(to_value(&verified.claims))),
            token: verified.token,
            key: verified.key,
            issued_s: verified.issued_s,
            logged_in_s: now.as_millis() / 1_000,
            bearer: bearer.unwrap_or_default().into_owned(),
        };
        self.denylist().check(&login)?;
        Ok(login)
    }

    /// Registers an HTTP request, so that revocations can interrupt it until it is dropped.
    pub(crate) fn watch(
        &self,
        request: &Arc<RunningRequest>,
        login: &Login,
    ) -> Result<(), TokenError> {
        self.requests.add(request, login.clone());
        // A revocation may have been applied since the login.
        self.denylist().check(login)
    }

    /// Applies a revocation here and sends it to linked relays. Returns the number of local
    /// connections that it affects, or `None` if the relay is shutting down.
    pub(crate) async fn revoke(&self, revocation: Revocation) -> Option<usize> {
        let (reply, affected) = oneshot::channel();
        self.send(Update::Revoke(revocation, reply));
        affected.await.ok()
    }

    /// Writes the denylist to the data folder or the database, and logs a failure. Blocks.
    pub(crate) fn save_denylist(&self) -> Result<(), StoreError> {
        let mut saved_revision = lock(&self.saved);
        if *saved_revision == self.denylist().revision() {
            return Ok(());
        }
        let denylist = self.denylist().clone();
        let saved = match self.database.get() {
            Some(database) => tokio::runtime::Handle::current()
                .block_on(database.save_revocations(&denylist.entries(), clock::system())),
            None => denylist.save().map_err(StoreError::Io),
        };
        saved.inspect_err(
            |error| tracing::error!(%error, "cannot save revocations; a restart will lose them"),
        )?;
        *saved_revision = denylist.revision();
        Ok(())
    }

    /// Loads the denylist from a shared database. Later revocations are saved to that database.
    pub(crate) async fn use_database(&self, database: &Database) -> Result<(), StoreError> {
        let entries = database.revocations(None).await?;
        self.denylist().merge(&entries);
        self.database.get_or_init(|| database.clone());
        Ok(())
    }

    /// Polls the shared database and applies the revocations that other relays have saved there. Also saves again any
    /// revocations that the database has lost. Returns at once if there is no database.
    pub(crate) async fn follow_database(self: Arc<Self>) {
        let (mut polled, mut audited) = (Instant::now(), Instant::now());
        while let Some(database) = self.database.get() {
            tokio::time::sleep(REVOCATION_POLL_INTERVAL).await;
            let (now, age) = (Instant::now(), polled.elapsed() + REVOCATION_POLL_OVERLAP);
            let is_audit = audited.elapsed() >= REVOCATION_AUDIT_INTERVAL;
            // A failed poll is skipped: the health check reports the outage, and the next poll fetches the missed
            // revocations.
            let Ok(entries) = database
                .revocations((!is_audit).then_some(age.as_secs()))
                .await
            else {
                continue;
            };
            polled = now;
            let lost = is_audit.then(|| self.missing_from(&entries));
            if !entries.is_empty() {
                self.send(Update::Stored(entries));
            }
            if let Some(lost) = lost {
                audited = now;
                if !lost.is_empty() {
                    tracing::warn!(
                        count = lost.len(),
                        "the database lacks revocations; saving them again"
                    );
                    if let Err(error) = database.save_revocations(&lost, clock::system()).await {
                        tracing::error!(%error, "cannot save revocations; a restart will lose them");
                    }
                }
            }
        }
    }

    /// Returns this relay's unexpired revocations that are not in `stored`.
    fn missing_from(&self, stored: &[RevocationEntry]) -> Vec<RevocationEntry> {
        let stored: HashMap<_, _> = stored.iter().map(|it| (&it.subject, it.value)).collect();
        let (mut entries, now) = (self.denylist().entries(), clock::system());
        entries.retain(|it| it.expires >= now && stored.get(&it.subject) < Some(&it.value));
        entries
    }

    /// Reloads the token verification keys when they change, and ends the sessions whose tokens were signed with a
    /// removed key. Never returns.
    pub(crate) async fn follow_keys(self: Arc<Self>) {
        let access = Arc::clone(&self);
        let files = crate::util::file_watch::watch(self.keys.files(), async move || {
            access.keys.reload();
            access.send(Update::Keys);
        });
        let published = async {
            if let Some(set) = self.keys.published() {
                set.follow(|| self.send(Update::Keys)).await;
            }
        };
        tokio::join!(files, published);
    }

    fn denylist(&self) -> MutexGuard<'_, Denylist> {
        lock(&self.denylist)
    }

    fn send(&self, update: Update) {
        // The receiver is gone only during shutdown.
        let _ = self.updates.send(update);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
