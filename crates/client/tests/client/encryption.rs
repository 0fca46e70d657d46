//! End-to-end encryption, and the helpers of its tests.

mod features;
mod files;
mod formats;
mod keys;
mod plain;
mod secrecy;

use std::fmt::Debug;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use driftwood_client::{AttachmentRef, Document, Error, Level, Options, Repo, Vault, generate_key};

use crate::support::{Relay, body, prepend};

const SCOPE: &str = "team.e2ee/";
const PLAN: &str = "team.e2ee/plan";
const SIBLING: &str = "team.e2ee/plan2";

fn new_vault() -> Vault {
    Vault::new(SCOPE, [generate_key()]).expect("the key is valid")
}

async fn device(relay: &Relay, name: &str, vault: &Vault) -> Result<Repo> {
    relay.repo_with(name, Options::default().vault(vault)).await
}

fn offline_device(dir: &Path, name: &str, vault: &Vault) -> Result<Repo> {
    Ok(Repo::open_with(
        dir.join(name),
        Options::default().vault(vault),
    )?)
}

/// Prepends a text, and waits until the relay has it.
async fn upload(repo: &Repo, name: &str, text: &str) -> Result<Document> {
    let doc = repo.doc(name).await?;
    prepend(&doc, text)?;
    doc.saved(Level::Relay).await?;
    Ok(doc)
}

async fn download(repo: &Repo, name: &str) -> driftwood_client::Result<String> {
    let doc = repo.doc(name).await?;
    doc.synced().await?;
    Ok(body(&doc))
}

fn refer(doc: &Document, reference: &AttachmentRef) -> Result<()> {
    Ok(doc.edit(|edit| edit.map("files").set("file", reference))?)
}

/// Reads the file that [`refer`] has named.
async fn referred_file(doc: &Document) -> Result<String> {
    let item = doc.read(|doc| doc.map("files").get("file"));
    let reference = item.expect("the reference has arrived").try_into()?;
    Ok(std::io::read_to_string(doc.attachment(&reference).await?)?)
}

#[track_caller]
fn code(result: driftwood_client::Result<impl Debug>) -> String {
    match result.expect_err("the call fails") {
        Error::Encryption(error) => error.code().into(),
        Error::Attachment(error) => error.code().into(),
        Error::History(error) => error.code().into(),
        Error::Protocol(error) => error.code.as_str().into(),
        error => format!("{error:?}"),
    }
}

async fn until(mut holds: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    while !holds().await? {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}
