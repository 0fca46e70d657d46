//! Checks the relays that have connected to this one. No setting names them, but expiry and purges wait for them.

use super::Findings;
use crate::admin::{self, Request, known_peers};
use crate::settings::Config;

/// Returns the IDs of the linked relays, or `None` if this relay is not running.
fn linked(config: &Config) -> anyhow::Result<Option<Vec<u64>>> {
    let mut answer = Vec::new();
    let is_running = admin::ask(&config.data, &Request::LinkedRelays, &mut answer)?;
    Ok(is_running
        .map(|_| serde_json::from_slice(&answer))
        .transpose()?)
}

pub(super) fn check(config: &Config, findings: &mut Findings<'_>) -> anyhow::Result<()> {
    let known = known_peers::callers(&config.data).and_then(|callers| {
        let linked = if callers.is_empty() {
            None
        } else {
            linked(config)?
        };
        Ok((callers, linked))
    });
    let (callers, linked) = match known {
        Ok(known) => known,
        Err(error) => return findings.warn(&format!("cannot check the known peers: {error:#}")),
    };
    let consequence = "expiry and purges wait for it";
    callers.iter().try_for_each(|relay| match &linked {
        Some(linked) if linked.contains(&relay.0) => {
            findings.good(&format!("relay {relay} is linked to this one"))
        }
        Some(_) => findings.wrong(&format!(
            "relay {relay} used to connect and is not linked now; {consequence}; \
             start it, or run `driftwood-relay expiry forget {relay}` if it is gone"
        )),
        None => findings.good(&format!(
            "relay {relay} has connected before; after a start, {consequence}"
        )),
    })
}
