//! Applies the access policy to sync connections. Also applies revocations to running HTTP requests.
//!
//! [`Sessions`] lives in the event loop and never waits. Each open document or workspace that depends on the
//! authorization endpoint has one background check. The check sends its decision, and later a message that the decision
//! has expired. A new check replaces the old one, whose messages are then ignored, so a slow answer cannot undo a
//! revocation.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::Value;
use driftwood_net::clock;
use driftwood_sync::{Denial, DocumentName, LinkId, Node, RevocationEntry, Rights, Shares};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{sleep_until, timeout};

use super::authorizer::{Decision, Unavailable};
use super::revocation::Notice;
use super::{Access, Action, Interruption, Login, Revocation, Target};
use crate::auth::{Fingerprint, TokenError};

/// Access to a document is suspended if a routine request to the authorization endpoint takes longer than this, including
/// the time that it is queued.
const CHECK_GRACE: Duration = Duration::from_secs(10);

/// How long a recheck requested through `POST /api/revocations` waits for the authorization endpoint before access is
/// suspended. Such a recheck must take effect within two seconds.
const RECHECK_GRACE: Duration = Duration::from_millis(1_500);

/// What background tasks report to [`Sessions`].
pub(crate) enum Update {
    /// The stored revocations were loaded.
    Started,
    Decided(CheckId, Decision, Option<Shares>),
    Expired(CheckId),
    /// The keys were reloaded.
    Keys,
    Revoke(Revocation, oneshot::Sender<usize>),
    /// Recent revocations read from the shared database, in case the notifications about them were lost.
    Stored(Vec<RevocationEntry>),
}

/// An action that the event loop must apply to the sync state machine (`Node`).
pub(crate) enum Effect {
    Access(LinkId, Resource, Decision, Option<Shares>),
    Deny(LinkId, Denial),
    Publish(Vec<u8>),
    /// Revocations to replicate to all linked relays, including those that connect later.
    Replicate(Vec<RevocationEntry>),
}

/// What a connection wants access to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Resource {
    Document(DocumentName),
    Workspace(Arc<str>),
}

impl Resource {
    fn is_open(&self, node: &Node, link: LinkId) -> bool {
        match self {
            Self::Document(name) => node.has_open(link, name),
            Self::Workspace(prefix) => node.subscribed_prefixes(link).any(|it| it == &**prefix),
        }
    }
}

#[derive(Clone)]
pub(crate) struct CheckId {
    link: LinkId,
    resource: Resource,
    number: u64,
}

struct Check {
    number: u64,
    task: JoinHandle<()>,
}

impl Drop for Check {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Default)]
struct Session {
    address: Option<IpAddr>,
    login: Option<Arc<Login>>,
    checks: BTreeMap<Resource, Check>,
}

/// The logins of all connections.
pub(crate) struct Sessions {
    pub(crate) access: Arc<Access>,
    updates: mpsc::UnboundedReceiver<Update>,
    links: BTreeMap<LinkId, Session>,
    checks_started: u64,
    /// When `checks_started` reaches this value, the authorization checks of closed documents are dropped.
    prune_at: u64,
    started_ms: u64,
    local_keys: BTreeSet<Fingerprint>,
    published_keys: BTreeSet<Fingerprint>,
}

impl Sessions {
    pub(super) fn new(access: Arc<Access>, updates: mpsc::UnboundedReceiver<Update>) -> Self {
        Self {
            local_keys: access.keys.local_fingerprints(),
            published_keys: BTreeSet::new(),
            access,
            updates,
            links: BTreeMap::new(),
            checks_started: 0,
            prune_at: 0,
            started_ms: driftwood_net::clock::now().as_millis(),
        }
    }

    pub(crate) fn connected(&mut self, link: LinkId, address: IpAddr) {
        self.links.entry(link).or_default().address = Some(address);
    }

    pub(crate) fn disconnected(&mut self, link: LinkId) {
        self.links.remove(&link);
    }

    /// The claims of a connection's newest token.
    pub(crate) fn claims(&self, link: LinkId) -> Option<Arc<Value>> {
        self.links.get(&link)?.login.as_ref()?.claims.clone()
    }

    /// Handles a connection's first or renewed token.
    pub(crate) fn login(&mut self, link: LinkId, token: &[u8]) -> Result<Rights, Denial> {
        let session = self.links.entry(link).or_default();
        let login = self
            .access
            .login(Some(token), session.address)
            .map_err(denial)?;
        let mut rights = login.rights.clone();
        let address = session.address.map(tracing::field::display);
        tracing::info!(
            link = link.0,
            address,
            principal = &*rights.principal,
            "logged in"
        );
        session.login = Some(Arc::new(login));
        // Convert the expiry to the sync node's clock, which is monotonic and may be ahead of the system clock.
        rights.expires = rights
            .expires
            .map(|at| driftwood_net::clock::now() + (at - clock::system()));
        Ok(rights)
    }

    /// Starts the authorization check for an `Open` message or a workspace subscription. The sync `Node` delays that
    /// request until the check has a result.
    pub(crate) fn opened(&mut self, node: &Node, link: LinkId, resource: Resource) {
        if self.checks_started >= self.prune_at {
            self.prune(node);
        }
        self.check(link, resource, CHECK_GRACE);
    }

    /// Drops the authorization checks of closed documents, in amortised constant time. It visits every connection,
    /// because a connection that has closed its documents may never open another.
    fn prune(&mut self, node: &Node) {
        self.prune_at = self.checks_started;
        for (&link, session) in &mut self.links {
            session.checks.retain(|it, _| it.is_open(node, link));
            self.prune_at += 1 + session.checks.len() as u64;
        }
    }

    /// The next update for [`apply`](Self::apply). Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<Update> {
        self.updates.recv().await
    }

    pub(crate) fn apply(&mut self, node: &Node, update: Update) -> Vec<Effect> {
        match update {
            Update::Decided(id, decision, shares) if self.keep_check(node, &id) => {
                // If the token or an `--auth-rule` grants access, an outage of the authorization endpoint must not
                // suspend it.
                let login = self.links[&id.link].login.as_ref();
                let granted = match &id.resource {
                    Resource::Document(name) => login.and_then(|login| login.rights.to(name)),
                    // For a workspace, the `Node` itself compares the prefix with the token's grants.
                    Resource::Workspace(_) => None,
                };
                let decision = decision.or(granted.map(|_| None).ok_or(Unavailable));
                vec![Effect::Access(id.link, id.resource, decision, shares)]
            }
            Update::Expired(id) if self.keep_check(node, &id) => {
                self.check(id.link, id.resource, CHECK_GRACE);
                Vec::new()
            }
            Update::Decided(..) | Update::Expired(_) => Vec::new(),
            Update::Keys => self.keys_reloaded(),
            Update::Started => vec![Effect::Replicate(self.access.denylist().entries())],
            Update::Stored(entries) => self.merge(&entries),
            Update::Revoke(revocation, reply) => {
                let time_s = clock::system().as_millis() / 1_000;
                let (affected, mut effects) = self.revoke(node, &revocation, time_s);
                effects.push(publish(&Notice::Revocation { revocation, time_s }));
                let _ = reply.send(affected);
                effects
            }
        }
    }

    /// Applies a linked relay's message about a revocation or a key change.
    pub(crate) fn notice(&mut self, node: &Node, payload: &[u8]) -> Vec<Effect> {
        match serde_json::from_slice(payload) {
            Ok(Notice::Revocation { revocation, time_s }) => {
                return self.revoke_remote(node, &revocation, time_s);
            }
            // Ignore a key change from before this relay started: the key files that it read at start-up are more recent.
            Ok(Notice::Key { time_ms, .. }) if time_ms < self.started_ms => {}
            Ok(Notice::Key {
                key,
                removed,
                time_ms,
            }) => {
                if removed && self.local_keys.contains(&key) {
                    tracing::warn!(
                        "a linked relay removed a key that this relay has too; its tokens are refused until a restart, so delete it here as well"
                    );
                }
                self.access.denylist().note_key(key, removed, time_ms);
                return self.end_invalid_logins();
            }
            Ok(Notice::KeySetChanged) => {
                self.access.keys.published().inspect(|set| set.refresh());
            }
            Err(error) => tracing::warn!(%error, "ignored an unknown notice from a linked relay"),
        }
        Vec::new()
    }

    /// Applies revocations from a linked relay or a shared database. They keep their original times, so tokens that
    /// were issued since then stay valid.
    pub(crate) fn merge(&mut self, entries: &[RevocationEntry]) -> Vec<Effect> {
        let mut denylist = self.access.denylist();
        let revision = denylist.revision();
        let users = denylist.merge(entries);
        if denylist.revision() == revision {
            return Vec::new();
        }
        drop(denylist);
        if !users.is_empty() {
            tracing::info!(
                users = users.len(),
                "received revocations from another relay"
            );
        }
        let mut effects = vec![Effect::Replicate(self.deny_tokens_in_use(&users))];
        effects.extend(self.end_invalid_logins());
        self.save_in_background();
        effects
    }

    /// Adds tokens of current connections and requests to the denylist, if they were presented at or before the time when
    /// their user was revoked.
    fn deny_tokens_in_use(&self, revoked_s: &BTreeMap<String, u64>) -> Vec<RevocationEntry> {
        let requests = self.access.requests.running();
        let logins = self.logins().map(|(_, login)| login);
        let logins = logins.chain(requests.iter().map(|request| request.login()));
        // A revocation may arrive after the user has signed in again. Those newer logins stay valid.
        let earlier = logins
            .filter(|login| revoked_s.get(&*login.rights.principal) >= Some(&login.logged_in_s));
        let mut denylist = self.access.denylist();
        earlier.map(|login| denylist.add_token(login)).collect()
    }

    fn save_in_background(&self) {
        let access = Arc::clone(&self.access);
        tokio::task::spawn_blocking(move || access.save_denylist());
    }

    /// Applies another relay's revocation. If that denies tokens in use on this relay, the denylist is saved.
    fn revoke_remote(&mut self, node: &Node, revocation: &Revocation, time_s: u64) -> Vec<Effect> {
        let (_, effects) = self.revoke(node, revocation, time_s);
        if revocation.action == Action::Revoke {
            self.save_in_background();
        }
        effects
    }

    fn check(&mut self, link: LinkId, resource: Resource, grace: Duration) {
        let Some(Session {
            login: Some(login),
            checks,
            ..
        }) = self.links.get_mut(&link)
        else {
            return;
        };
        self.checks_started += 1;
        let number = self.checks_started;
        let id = CheckId {
            link,
            resource: resource.clone(),
            number,
        };
        let task = tokio::spawn(run_check(
            Arc::clone(&self.access),
            Arc::clone(login),
            id,
            grace,
        ));
        checks.insert(resource, Check { number, task });
    }

    /// Whether `id` is the current authorization check of an open document. If the document was closed, its check is dropped.
    fn keep_check(&mut self, node: &Node, id: &CheckId) -> bool {
        let Some(session) = self.links.get_mut(&id.link) else {
            return false;
        };
        if !id.resource.is_open(node, id.link) {
            session.checks.remove(&id.resource);
        }
        session
            .checks
            .get(&id.resource)
            .is_some_and(|check| check.number == id.number)
    }

    fn logins(&self) -> impl Iterator<Item = (LinkId, &Login)> {
        self.links
            .iter()
            .filter_map(|(&link, session)| Some((link, session.login.as_deref()?)))
    }

    /// Applies a revocation. Returns the number of matching connections, and the effects.
    fn revoke(
        &mut self,
        node: &Node,
        revocation: &Revocation,
        time_s: u64,
    ) -> (usize, Vec<Effect>) {
        if let Some(authorizer) = &self.access.authorizer {
            authorizer.forget(revocation);
        }
        let covers = |name: &DocumentName| revocation.covers_document(name.as_str());
        let matching = self.logins().filter(|(link, login)| {
            revocation.covers_user(&login.rights.principal)
                && (!revocation.names_documents()
                    || !login.rights.relay
                        && (node.open_documents(*link).iter().any(covers)
                            || node
                                .subscribed_prefixes(*link)
                                .any(|it| revocation.overlaps(it))))
        });
        let links: Vec<LinkId> = matching.map(|(link, _)| link).collect();
        let Revocation {
            action,
            user,
            document,
            prefix,
        } = revocation;
        tracing::info!(
            ?action,
            principal = user,
            document,
            prefix,
            connections = links.len(),
            "applied a revocation"
        );
        let mut requests = self.access.requests.running();
        requests.retain(|request| request.matches(revocation));
        let effects = match action {
            Action::Recheck => {
                for request in requests {
                    request.recheck(&self.access, revocation, RECHECK_GRACE);
                }
                for &link in &links {
                    let names = self.links[&link].checks.keys().filter(|it| match it {
                        Resource::Document(name) => covers(name),
                        Resource::Workspace(prefix) => revocation.overlaps(prefix),
                    });
                    for name in names.cloned().collect::<Vec<_>>() {
                        self.check(link, name, RECHECK_GRACE);
                    }
                }
                Vec::new()
            }
            Action::Disconnect => {
                for request in requests {
                    request.interrupt(Interruption::Disconnected);
                }
                let deny = |&link| Effect::Deny(link, Denial::Revoked);
                links.iter().map(deny).collect()
            }
            Action::Revoke => {
                let user = user.clone().unwrap_or_default();
                let entry = self.access.denylist().add_user(&user, time_s);
                let mut entries = self.deny_tokens_in_use(&[(user, time_s)].into());
                entries.push(entry);
                let mut effects = self.end_invalid_logins();
                effects.push(Effect::Replicate(entries));
                effects
            }
        };
        (links.len(), effects)
    }

    /// Announces key changes to linked relays, and ends the logins that are now invalid. The announcements are sent
    /// first, because a linked relay's own login may depend on a removed key.
    fn keys_reloaded(&mut self) -> Vec<Effect> {
        let keys = &self.access.keys;
        let (local, published) = (keys.local_fingerprints(), keys.published_fingerprints());
        let time_ms = driftwood_net::clock::now().as_millis();
        let mut effects = Vec::new();
        for &key in local.symmetric_difference(&self.local_keys) {
            let removed = !local.contains(&key) && !published.contains(&key);
            self.access.denylist().note_key(key, removed, time_ms);
            effects.push(publish(&Notice::Key {
                key,
                removed,
                time_ms,
            }));
        }
        if !self.published_keys.is_subset(&published) {
            effects.push(publish(&Notice::KeySetChanged));
        }
        (self.local_keys, self.published_keys) = (local, published);
        effects.extend(self.end_invalid_logins());
        effects
    }

    fn end_invalid_logins(&self) -> Vec<Effect> {
        let mut keys = self.access.keys.local_fingerprints();
        keys.extend(self.access.keys.published_fingerprints());
        let denylist = self.access.denylist();
        let refusal = |login: &Login| {
            if keys.contains(&login.key) {
                denylist.check(login).err()
            } else {
                Some(TokenError::KeyRemoved)
            }
        };
        for request in self.access.requests.running() {
            if let Some(reason) = refusal(request.login()) {
                request.interrupt(Interruption::Token(reason));
            }
        }
        let invalid = self.logins().filter_map(|(link, login)| {
            let reason = refusal(login)?;
            tracing::info!(link = link.0, principal = &*login.rights.principal, %reason, "ended a session");
            Some(Effect::Deny(link, denial(reason)))
        });
        invalid.collect()
    }
}

async fn run_check(access: Arc<Access>, login: Arc<Login>, id: CheckId, grace: Duration) {
    let Some(authorizer) = &access.authorizer else {
        return;
    };
    let target = match &id.resource {
        Resource::Document(name) => Target::Document(name.to_string()),
        Resource::Workspace(prefix) => Target::Prefix(prefix.to_string()),
    };
    let mut asking = pin!(authorizer.ask(&login, &target));
    let answer = if let Ok(answer) = timeout(grace, &mut asking).await {
        answer
    } else {
        access.send(Update::Decided(id.clone(), Err(Unavailable), None));
        asking.await
    };
    access.send(Update::Decided(id.clone(), answer.decision, answer.shares));
    sleep_until(answer.expires).await;
    access.send(Update::Expired(id));
}

fn publish(notice: &Notice) -> Effect {
    Effect::Publish(serde_json::to_vec(notice).expect("a notice is plain data"))
}

fn denial(error: TokenError) -> Denial {
    match error {
        TokenError::Expired => Denial::Expired,
        TokenError::Revoked => Denial::Revoked,
        TokenError::KeyRemoved => Denial::KeyRemoved,
        TokenError::Unknown => Denial::UnknownKey,
        _ => Denial::Unspecified,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::access::Denylist;
    use crate::auth::{KeyKind, Keys, make_key, sign};

    #[test]
    fn revocation_from_another_relay_survives_a_restart() -> anyhow::Result<()> {
        let folder = tempfile::tempdir()?;
        let key = folder.path().join("key");
        make_key(KeyKind::Hs256, &key)?;
        let start = || {
            let keys = Keys::read(std::slice::from_ref(&key), None)?.expect("one key");
            anyhow::Ok(Access::start(keys, Vec::new(), None, Some(folder.path()))?)
        };
        let now_s = clock::system().as_millis() / 1_000;
        let claims = json!({ "sub": "eve", "iat": now_s, "exp": now_s + 3_600 });
        let token = sign(&key, &serde_json::from_value(claims)?)?;
        assert!(start()?.login(LinkId(1), token.as_bytes()).is_ok());

        // One thread runs the blocking tasks in order, so the empty task ends after the save.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .max_blocking_threads(1)
            .build()?;
        runtime.block_on(async {
            start()?.merge(&[Denylist::default().add_user("eve", now_s)]);
            anyhow::Ok(tokio::task::spawn_blocking(|| ()).await?)
        })?;
        let login = start()?.login(LinkId(1), token.as_bytes());
        assert_eq!(login, Err(Denial::Revoked));
        Ok(())
    }
}
