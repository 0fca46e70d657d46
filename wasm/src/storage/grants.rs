//! Records the grants under which a server has stored each user's copies.
//!
//! While a user's tokens have all had the same grants, a stored copy opens without asking the relay.

use js_sys::{Array, Uint8Array};

use crate::platform::error::Failure;
use crate::setup::Setup;
use crate::storage::database::{Database, Operation, prefix};
use crate::storage::layout::part;
use crate::storage::provenance::has_had_relay;

const GRANTS: &str = "grants";
/// Stands for the grants of copies that were stored without a record.
const UNKNOWN: &str = "";

async fn recorded(database: &Database, user: &str) -> Result<Vec<String>, Failure> {
    let keys = database.keys(&prefix(&[GRANTS, user])?).await?;
    Ok(keys.iter().map(|key| part(key, 2)).collect())
}

/// Returns whether the user's copies may have been stored under other grants than the setup's.
pub(crate) async fn has_others(database: &Database, setup: &Setup) -> Result<bool, Failure> {
    let own = setup.destination();
    Ok(recorded(database, &own.user).await? != [own.grants])
}

/// Records the setup's grants. Two different ones already mean that every token is checked, so no more are kept.
pub(crate) async fn record(database: &Database, setup: &Setup) -> Result<(), Failure> {
    let own = setup.destination();
    let known = recorded(database, &own.user).await?;
    if known.len() > 1 || known.contains(&own.grants) {
        return Ok(());
    }
    let row = |grants: &str| -> Operation {
        let key = Array::of3(&GRANTS.into(), &own.user.as_str().into(), &grants.into());
        (key.into(), Some(Uint8Array::new_with_length(0).into()))
    };
    let mut rows = vec![row(&own.grants)];
    if known.is_empty() && has_had_relay(database, Some(&own.user)).await? {
        rows.push(row(UNKNOWN));
    }
    database.write(&rows, &[])?.complete().await.map(drop)
}
