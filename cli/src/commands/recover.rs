//! `driftwood recover`: brings back the content of a note that a relay has expired.

use anyhow::{Result, ensure};
use driftwood_client::storage::Storage;
use driftwood_client::{Keep, Options, Repo};
use serde_json::json;

use super::Outcome;
use crate::names::NoteName;
use crate::output::confirm;

pub(super) async fn run(storage: &Storage, name: &NoteName, as_json: bool) -> Result<Outcome> {
    let (repo, document) = (
        Repo::with_storage(storage.clone(), Options::default())?,
        name.document.as_str(),
    );
    let is_recovered = repo
        .workspace_with(document, Keep::Opened)
        .await?
        .recover(document)
        .await?;
    repo.close().await?;
    ensure!(
        is_recovered,
        "this device has no copy of `{name}` from before an expiry"
    );
    confirm(
        as_json,
        &format!("{name}: recovered; `driftwood sync` sends it to the other devices"),
        &json!({ "name": name.as_str(), "recovered": true }),
    );
    Ok(Outcome::Done)
}
