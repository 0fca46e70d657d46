//! `verifyLogin`: decides whether a caller's token may select a user's copies on a server.

use std::time::Duration;

use driftwood_client_core::code;
use driftwood_client_core::driver::Verdict;
use driftwood_client_core::storage::backend::{Key, Part, Range, Write};
use driftwood_client_core::storage::changes::Changes;
use driftwood_client_core::storage::{grants, provenance};
use driftwood_sync::Time;
use js_sys::Promise;
use wasm_bindgen::prelude::*;

use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::registry;
use crate::setup::{Login, Selection, Setup, has_adapter};
use crate::storage::opening;

/// The section of the tokens that a relay has accepted. A key has the token's expiry and its digest.
const ACCEPTED: &str = "login";
/// How long the relays may take to answer.
const PATIENCE: Duration = Duration::from_secs(10);
/// The same, for a token that passes without an answer.
const SHORT_PATIENCE: Duration = Duration::from_secs(2);

/// Resolves to whether a relay has just accepted the token, or rejects if the token must not be used.
///
/// `digest` is a cryptographic hash of the token, a space and a hash of the relays. `was_accepted` is whether this process has seen them accept it.
#[wasm_bindgen(js_name = verifyLogin)]
pub fn verify_login(setup: JsValue, digest: String, was_accepted: bool) -> Promise {
    host::promise(async move {
        let mut setup = Selection::read(&setup)?.setup;
        let login = setup.login.take();
        match login.filter(|it| setup.namespace.is_none() || would_join(&setup, it)) {
            Some(login) => Ok(verify(setup, login, &digest, was_accepted).await?.into()),
            None => Ok(JsValue::FALSE),
        }
    })
}

/// Without a relay: rejects unless the storage records the token as accepted, or its user has never had a relay there.
#[wasm_bindgen(js_name = checkStoredLogin)]
pub fn check_stored_login(setup: JsValue, token_hash: String) -> Promise {
    host::promise(async move {
        let setup = Selection::read(&setup)?.setup;
        let expires = setup.login.as_ref().and_then(|it| it.expires);
        let expires = expires.map_or(u64::MAX, Time::as_millis);
        let database = opening::open(&setup.database).await?;
        let end = key(expires, &format!("{token_hash}!"));
        let (rows, owner) = (Range::new(key(expires, &token_hash), end), setup.owner());
        let is_allowed = database.read(|view| {
            let is_accepted = expires > host::now_ms() && view.keys(rows.clone()).count() > 0;
            is_accepted || view.is_complete() && !provenance::has_had_relay(view, owner.as_deref())
        });
        if is_allowed.await? {
            return Ok(JsValue::UNDEFINED);
        }
        let message = "the token has expired or no relay has accepted it, so it cannot select a user's stored documents; pass relay to verify it, or a namespace to work offline";
        Err(Failure::new(code::UNAUTHENTICATED, message))
    })
}

/// The app has chosen a namespace's copies itself, so a token matters there only if it could replace another.
fn would_join(setup: &Setup, login: &Login) -> bool {
    registry::clients_of(&setup.database).iter().any(|client| {
        let other = client.setup();
        let is_rival = |it: &Login| it.identity == login.identity && it.token != login.token;
        other.relays == setup.relays && other.login.as_ref().is_some_and(is_rival)
    })
}

async fn verify(
    setup: Setup,
    login: Login,
    digest: &str,
    mut was_accepted: bool,
) -> Result<bool, Failure> {
    let selects_copies = setup.namespace.is_none() && login.user.is_some();
    let (now, expires) = (host::now_ms(), login.expires.map(Time::as_millis));
    let own = key(expires.unwrap_or(u64::MAX), digest);
    let (mut database, mut is_stored) = (None, false);
    if selects_copies && has_adapter(&setup) {
        let opened = database.insert(opening::open(&setup.database).await?);
        is_stored = opened.read(|view| view.row(own.clone()).is_some()).await == Ok(true);
        was_accepted |= is_stored;
    }
    let passes_offline = !selects_copies || was_accepted && expires.is_none_or(|it| it > now);
    let patience = if passes_offline {
        SHORT_PATIENCE
    } else {
        PATIENCE
    };
    let caller = Setup {
        login: Some(login.clone()),
        ..setup.clone()
    };
    let (result, change) = match registry::verify(setup, login, patience).await {
        Verdict::Accepted => {
            if let Some(database) = &database {
                // On a full disk the token stores no copy either.
                let _ = grants::record(database, &caller.destination()).await;
            }
            let row = [][..].into();
            (Ok(true), (!is_stored).then_some(Some(row)))
        }
        Verdict::Refused(refusal) if refusal.code == code::UNAUTHENTICATED => {
            (Err(refusal), is_stored.then_some(None))
        }
        _ if passes_offline => return Ok(false),
        Verdict::Refused(refusal) => return Err(refusal),
        Verdict::Unreachable => {
            let message = "no relay can be reached to verify the token; try again later, or pass a namespace to work offline";
            return Err(Failure::new(code::OFFLINE, message));
        }
    };
    if let Some((database, value)) = database.zip(change) {
        let mut changes = Changes::default();
        changes.push(Write::Delete(Range::new(key(0, ""), key(now, ""))));
        changes.set_row(own, value);
        // The relay's answer stands even if the disk is full.
        let _ = database.write(&changes, None, Duration::ZERO).await;
    }
    result
}

fn key(expires_ms: u64, digest: &str) -> Key {
    let key = Key::new(&[ACCEPTED]).with(Part::Number(expires_ms));
    key.with(Part::Text(digest.into()))
}
