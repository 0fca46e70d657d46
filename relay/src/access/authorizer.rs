//! Asks the app's endpoint (`--authorize-url`) for a user's right, and caches the answers.
//!
//! Answers are keyed by token, because two tokens of one user may carry different claims. Limits apply to the user, who
//! can get any number of tokens. Concurrent lookups share one request. An answer is not cached if a revocation arrived
//! while its request was in flight.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use driftwood_sync::{DocumentName, Right, Shares};
use reqwest::{StatusCode, header};
use serde::{Deserialize, Serialize};
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::Instant;

use super::{Login, Revocation, lock};
use crate::auth::{Fingerprint, Need, Permission};
use crate::util::http_client::{self, Endpoint, FetchError};

const TIMEOUT: Duration = Duration::from_secs(5);

/// A failure is cached for this long, which paces retries.
const RETRY_DELAY: Duration = Duration::from_secs(2);

const REQUESTS_MAX: usize = 64;

/// Limits one user's concurrent requests, so that a user who opens many documents cannot take all request slots.
const REQUESTS_PER_USER_MAX: usize = 16;

const ANSWERS_PER_USER_MAX: usize = 16_384;
/// Limits the names of individually shared documents in one user's cached answers.
const SHARES_PER_USER_MAX: usize = 131_072;
const SWEEP_PERIOD: Duration = Duration::from_secs(10);

/// The document or prefix that an authorization request is about.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Target {
    Document(String),
    Prefix(String),
}

impl Target {
    fn text(&self) -> &str {
        let (Self::Document(text) | Self::Prefix(text)) = self;
        text
    }
}

/// The endpoint gave no usable answer. The cause is in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Unavailable;

/// The endpoint's decision; `Ok(None)` denies access.
pub(crate) type Decision = Result<Option<Right>, Unavailable>;

#[derive(Clone)]
pub(crate) struct Answer {
    pub(crate) decision: Decision,
    history: Option<bool>,
    /// The documents under the requested prefix that are shared with the user one by one, if the endpoint names them.
    pub(crate) shares: Option<Shares>,
    pub(super) expires: Instant,
}

impl Answer {
    pub(crate) fn meets(&self, need: Need) -> Result<bool, Unavailable> {
        let (right, history) = (self.decision?, self.history);
        Ok(Permission { right, history }.meets(need))
    }

    fn is_fresh(&self) -> bool {
        Instant::now() < self.expires
    }
}

/// The cached answers for all tokens of one user.
struct UserCache {
    requests: Semaphore,
    answers: Mutex<Answers>,
}

#[derive(Default)]
struct Answers {
    exact: HashMap<(Fingerprint, Target), Arc<OnceCell<Answer>>>,
    prefixes: HashMap<Fingerprint, HashMap<String, Answer>>,
    /// Counts the revocations that affected this user. An answer is not cached if the count changed during its request.
    epoch: u64,
    /// The number of shared names that were cached since the cache was last cleared.
    shares: usize,
}

impl Answers {
    fn cell(&mut self, token: Fingerprint, target: &Target) -> Arc<OnceCell<Answer>> {
        if self.exact.len() >= ANSWERS_PER_USER_MAX || self.shares >= SHARES_PER_USER_MAX {
            self.shares = 0;
            self.exact.clear();
            self.prefixes.clear();
        }
        let cell = self.exact.entry((token, target.clone())).or_default();
        if cell.get().is_some_and(|answer| !answer.is_fresh()) {
            *cell = Arc::default();
        }
        Arc::clone(cell)
    }

    /// The answer for the longest cached prefix of `name`.
    fn by_prefix(&self, token: Fingerprint, name: &str) -> Option<Answer> {
        let cached = self.prefixes.get(&token)?;
        let prefixes = (0..=name.len()).rev().filter_map(|end| name.get(..end));
        prefixes
            .filter_map(|prefix| cached.get(prefix).cloned())
            .find(Answer::is_fresh)
    }

    /// Drops the cached answers that have expired or whose request was abandoned. Returns whether any entries are left.
    fn sweep(&mut self) -> bool {
        self.prefixes.retain(|_, cached| {
            cached.retain(|_, answer| answer.is_fresh());
            !cached.is_empty()
        });
        self.exact.retain(|_, cell| {
            cell.get()
                .map_or(Arc::strong_count(cell) > 1, Answer::is_fresh)
        });
        !self.exact.is_empty() || !self.prefixes.is_empty()
    }
}

struct Cache {
    users: HashMap<Arc<str>, Arc<UserCache>>,
    swept: Instant,
}

pub(crate) struct Authorizer {
    pub(crate) endpoint: Endpoint,
    lifetime: Duration,
    requests: Semaphore,
    cache: Mutex<Cache>,
    /// When a failure was last logged.
    warned: Mutex<Option<Instant>>,
}

impl Authorizer {
    pub(crate) fn new(endpoint: Endpoint, lifetime: Duration) -> Self {
        let cache = Mutex::new(Cache {
            users: HashMap::new(),
            swept: Instant::now(),
        });
        Self {
            endpoint,
            lifetime,
            requests: Semaphore::new(REQUESTS_MAX),
            cache,
            warned: Mutex::default(),
        }
    }

    /// Returns the user's right to `target`, from the cache or the authorization endpoint. Waits if too many requests
    /// are running.
    pub(crate) async fn ask(&self, login: &Login, target: &Target) -> Answer {
        let cache = self.cache_of(login);
        let cell = lock(&cache.answers).cell(login.token, target);
        // The future is boxed. Otherwise the task of every open document would be large enough to hold an HTTP request.
        cell.get_or_init(|| Box::pin(self.resolve(&cache, login, target)))
            .await
            .clone()
    }

    /// Whether the latest cached answer about a document has granted a right, even if that answer has expired. It is only a hint.
    pub(crate) fn has_granted(&self, login: &Login, document: &DocumentName) -> bool {
        let cache = self.cache_of(login);
        let answers = lock(&cache.answers);
        let key = (login.token, Target::Document(document.as_str().into()));
        let exact = answers.exact.get(&key).and_then(|it| it.get().cloned());
        let answer = exact.or_else(|| answers.by_prefix(login.token, document.as_str()));
        answer.is_some_and(|it| matches!(it.decision, Ok(Some(_))))
    }

    /// Drops the cached answers that a revocation may have made wrong.
    pub(super) fn forget(&self, revocation: &Revocation) {
        let cache = lock(&self.cache);
        for (_, user) in cache
            .users
            .iter()
            .filter(|(name, _)| revocation.covers_user(name))
        {
            let mut answers = lock(&user.answers);
            answers.epoch += 1;
            for cached in answers.prefixes.values_mut() {
                cached.retain(|prefix, _| !revocation.overlaps(prefix));
            }
            answers
                .exact
                .retain(|(_, target), _| !revocation.overlaps(target.text()));
        }
    }

    fn cache_of(&self, login: &Login) -> Arc<UserCache> {
        let mut cache = lock(&self.cache);
        if cache.swept.elapsed() > SWEEP_PERIOD {
            cache
                .users
                .retain(|_, user| lock(&user.answers).sweep() || Arc::strong_count(user) > 1);
            cache.swept = Instant::now();
        }
        let user = Arc::clone(&login.rights.principal);
        Arc::clone(cache.users.entry(user).or_insert_with(|| {
            Arc::new(UserCache {
                requests: Semaphore::new(REQUESTS_PER_USER_MAX),
                answers: Mutex::default(),
            })
        }))
    }

    async fn resolve(&self, cache: &UserCache, login: &Login, target: &Target) -> Answer {
        let by_prefix = || lock(&cache.answers).by_prefix(login.token, target.text());
        if let Some(answer) = by_prefix() {
            return answer;
        }
        let _own_turn = cache.requests.acquire().await;
        // While this lookup waited, an earlier request may have cached an answer for a prefix that covers the target.
        if let Some(answer) = by_prefix() {
            return answer;
        }
        let _turn = self.requests.acquire().await;
        let epoch = lock(&cache.answers).epoch;
        match self.request(login, target).await {
            Ok(Reply {
                right,
                history,
                prefix,
                shares,
            }) => {
                let answer = Answer {
                    decision: Ok(right),
                    history,
                    shares,
                    expires: Instant::now() + self.lifetime,
                };
                let mut answers = lock(&cache.answers);
                answers.shares += answer.shares.as_ref().map_or(0, |it| it.names().len());
                if let Some(prefix) = prefix.filter(|_| answers.epoch == epoch) {
                    answers
                        .prefixes
                        .entry(login.token)
                        .or_default()
                        .insert(prefix, answer.clone());
                }
                answer
            }
            Err(error) => {
                let mut warned = lock(&self.warned);
                if warned.is_none_or(|at| at.elapsed() > RETRY_DELAY) {
                    *warned = Some(Instant::now());
                    tracing::warn!(%error, principal = &*login.rights.principal, "--authorize-url failed; access is suspended until it answers");
                }
                Answer {
                    decision: Err(Unavailable),
                    history: None,
                    shares: None,
                    expires: Instant::now() + RETRY_DELAY,
                }
            }
        }
    }

    async fn request(&self, login: &Login, target: &Target) -> Result<Reply, FetchError> {
        let mut question = serde_json::json!(target);
        question["user"] = (*login.rights.principal).into();
        let request = self
            .endpoint
            .request()
            .timeout(TIMEOUT)
            .bearer_auth(&login.bearer)
            .header(header::CONTENT_TYPE, "application/json");
        let response = request.body(question.to_string()).send().await?;
        if response.status() == StatusCode::FORBIDDEN {
            return Ok(Reply::default());
        }
        Reply::parse(&http_client::body(response).await?, target)
    }
}

/// The content of the endpoint's response.
#[derive(Default)]
struct Reply {
    right: Option<Right>,
    history: Option<bool>,
    /// The prefix that `right` applies to, if the app names one.
    prefix: Option<String>,
    shares: Option<Shares>,
}

impl Reply {
    fn parse(body: &[u8], target: &Target) -> Result<Self, FetchError> {
        #[derive(Deserialize)]
        struct Json {
            right: String,
            history: Option<bool>,
            prefix: Option<String>,
            documents: Option<serde_json::Value>,
        }
        let invalid = || {
            FetchError("expected JSON whose `right` is none, read, write or admin, and whose optional `history` is a boolean".into())
        };
        let text = driftwood_net::text::decode(body).map_err(|_| invalid())?;
        let json: Json = serde_json::from_str(&text).map_err(|_| invalid())?;
        let shares = match (target, json.documents) {
            (Target::Prefix(prefix), Some(documents)) => Some(parse_shares(documents, prefix)?),
            _ => None,
        };
        // A cached answer for the whole prefix would hide the rights to the shared documents.
        let prefix = json.prefix.filter(|_| shares.is_none());
        if prefix
            .as_ref()
            .is_some_and(|prefix| !target.text().starts_with(prefix))
        {
            return Err(FetchError(
                "the answer's `prefix` does not cover the requested name".into(),
            ));
        }
        Ok(Self {
            right: parse_right(&json.right).map_err(|()| invalid())?,
            history: json.history,
            prefix,
            shares,
        })
    }
}

fn parse_right(right: &str) -> Result<Option<Right>, ()> {
    match right {
        "none" => Ok(None),
        "read" => Ok(Some(Right::Read)),
        "write" => Ok(Some(Right::Write)),
        "admin" => Ok(Some(Right::Admin)),
        _ => Err(()),
    }
}

/// Reads the `documents` of an answer, and keeps those under `prefix`.
fn parse_shares(documents: serde_json::Value, prefix: &str) -> Result<Shares, FetchError> {
    #[derive(Deserialize)]
    struct Share {
        name: String,
        right: String,
    }
    let invalid = |problem: String| FetchError(format!("invalid `documents`: {problem}"));
    let documents: Vec<Share> = serde_json::from_value(documents)
        .map_err(|_| invalid("expected an array of objects with a `name` and a `right`".into()))?;
    let mut shares = Vec::new();
    for Share { name, right } in documents {
        if name.starts_with(prefix) {
            let name = DocumentName::new(&name).map_err(|error| invalid(error.to_string()))?;
            let right = parse_right(&right).map_err(|()| {
                invalid(format!(
                    "the right to `{name}` must be none, read, write or admin"
                ))
            })?;
            shares.extend(right.map(|right| (name, right)));
        }
    }
    Ok(Shares::from_iter(shares))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_with_many_tokens_cannot_exceed_the_authorization_cache_limit() {
        let token = |number: usize| Fingerprint::of(&number.to_le_bytes());
        let target = Target::Document("notes/trip".into());
        let answer = Answer {
            decision: Ok(Some(Right::Write)),
            history: None,
            shares: None,
            expires: Instant::now() + Duration::from_secs(3_600),
        };
        let mut answers = Answers::default();
        for number in 0..3 * ANSWERS_PER_USER_MAX {
            assert!(
                answers
                    .cell(token(number), &target)
                    .set(answer.clone())
                    .is_ok()
            );
            assert!(answers.by_prefix(token(number), "notes/trip").is_none());
            answers
                .prefixes
                .insert(token(number), [("notes/".into(), answer.clone())].into());
            assert!(answers.by_prefix(token(number), "notes/trip").is_some());
            assert!(answers.exact.len().max(answers.prefixes.len()) <= ANSWERS_PER_USER_MAX);
        }
    }
}
