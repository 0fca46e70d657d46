//! The rules by which the relays on one database delete data. Each running relay announces its own, so that none deletes what another keeps.
//!
//! Every function here blocks.

use driftwood_store::StoreError;
use driftwood_store::postgres::PostgresStore;
use driftwood_sync::RelayId;
use serde::{Deserialize, Serialize};

use crate::settings::encryption::EncryptedNames;
use crate::settings::expiry::Retention;
use crate::settings::history::HistorySettings;
use crate::settings::{Options, capacity};

/// A relay counts as running for this long after its last announcement.
pub(crate) const RUNNING_SECONDS: u32 = 30;

/// A relay's flags, as its operator wrote them.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Flags {
    history: Vec<String>,
    history_keep: Option<String>,
    max_document_bytes: Option<String>,
    expire: Vec<String>,
}

pub(crate) struct Rules {
    pub(crate) history: HistorySettings,
    pub(crate) document_bytes: u64,
    pub(crate) retention: Retention,
}

#[derive(Clone)]
pub(crate) struct Announcement {
    relay: RelayId,
    flags: String,
}

impl Announcement {
    /// Returns `None` for a relay that keeps no history and frees nothing.
    pub(crate) fn new(relay: RelayId, options: &Options) -> Option<Self> {
        let flags = Flags {
            history: options.history.clone(),
            history_keep: options.history_keep.clone(),
            max_document_bytes: options.max_document_bytes.clone(),
            expire: options.expire.clone(),
        };
        let has_rules = !flags.history.is_empty() || !flags.expire.is_empty();
        let flags = serde_json::to_string(&flags).expect("strings serialize to JSON");
        has_rules.then_some(Self { relay, flags })
    }

    pub(crate) fn send(&self, store: &PostgresStore) -> Result<(), StoreError> {
        store.announce_relay(self.relay, &self.flags, RUNNING_SECONDS)
    }

    pub(crate) fn withdraw(&self, store: &PostgresStore) -> Result<(), StoreError> {
        store.announce_relay(self.relay, &self.flags, 0)
    }
}

/// Returns the rules of all running relays, including this one. It omits flags that this version cannot parse.
pub(crate) fn read(store: &PostgresStore) -> Result<Vec<Rules>, StoreError> {
    let parse = |text: String| {
        let flags: Flags = serde_json::from_str(&text).ok()?;
        let options = Options {
            history: flags.history,
            history_keep: flags.history_keep,
            ..Options::default()
        };
        Some(Rules {
            history: HistorySettings::parse(&options, EncryptedNames::default()).ok()?,
            document_bytes: capacity::document_bytes(flags.max_document_bytes.as_deref()).ok()?,
            retention: Retention::parse(&flags.expire, EncryptedNames::default()).ok()?,
        })
    };
    Ok(store
        .running_relays()?
        .into_iter()
        .filter_map(parse)
        .collect())
}
