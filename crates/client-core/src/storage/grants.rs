//! Records the grants under which a server has stored each user's copies.
//!
//! While a user's tokens have all had the same grants, a stored copy opens without asking the relay.

use std::time::Duration;

use super::backend::{Key, Range, Result};
use super::changes::Changes;
use super::database::Database;
use super::provenance::has_had_relay;
use super::view::View;
use crate::account::Destination;

const GRANTS: &str = "grants";
/// Stands for the grants of copies that were stored without a record.
const UNKNOWN: &str = "";

fn recorded<'a>(view: &View<'a>, user: &str) -> Vec<&'a str> {
    let keys = view.keys(Range::under(Key::new(&[GRANTS, user])));
    keys.map(|key| key.text(2)).collect()
}

/// Returns whether the user's copies may have been stored under other grants than the connection's.
pub fn has_others(view: &View<'_>, own: &Destination) -> bool {
    recorded(view, &own.user) != [&own.grants]
}

/// Records a connection's grants. Two different ones already mean that every token is checked, so no more are kept.
///
/// # Errors
/// The backend's failure.
pub async fn record(database: &Database, own: &Destination) -> Result<()> {
    let query = |view: &View<'_>| {
        let (known, mut changes) = (recorded(view, &own.user), Changes::default());
        let mut add = |grants| {
            changes.set_row(Key::new(&[GRANTS, &own.user, grants]), Some([][..].into()));
        };
        if view.is_complete() && known.len() <= 1 && !known.contains(&&*own.grants) {
            add(&own.grants);
            if known.is_empty() && has_had_relay(view, Some(&own.user)) {
                add(UNKNOWN);
            }
        }
        changes
    };
    match database.read(query).await? {
        changes if changes.is_empty() => Ok(()),
        changes => database.write(&changes, None, Duration::ZERO).await,
    }
}
