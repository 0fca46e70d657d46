//! Chooses whether attachments are stored in the data folder or in an S3 bucket. All synchronous functions block.
//!
//! A data folder or database records the bucket that it uses. Otherwise a forgotten `--attachments` would hide every file from
//! clients, backups and purges.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use driftwood_store::postgres::Database;
use object_store::ObjectStoreExt as _;

use super::{AttachmentStore, block_on, s3};
use crate::settings::Options;

const URL_FILE: &str = "attachments-url";

/// Opens the attachment store that belongs to a data folder. The caller must already have opened the folder's document store.
pub(crate) fn open(data: &Path, options: &Options) -> Result<AttachmentStore> {
    check(data, options)?;
    match &options.attachments {
        Some(url) => open_bucket(url, options),
        None => Ok(AttachmentStore::in_folder(data)?),
    }
}

/// Checks that `--attachments` names the place where a data folder has its files.
pub(crate) fn check(data: &Path, options: &Options) -> Result<()> {
    let wanted = options.attachments.as_deref().map(normalize);
    if let Some(url) = recorded_url(data)? {
        ensure!(
            wanted == Some(&url),
            "{} keeps its attachments in a bucket; pass --attachments {url}",
            data.display()
        );
    } else if wanted.is_some() {
        ensure!(
            block_on(AttachmentStore::in_folder(data)?.document_ids())?.is_empty(),
            "{0} has attachments; copy them to the bucket with `driftwood-relay migrate --from {0} --to NEW-FOLDER --attachments URL`",
            data.display()
        );
    }
    Ok(())
}

/// Like [`open`], for a caller that will store files. Records the bucket in the data folder.
pub(crate) fn open_for_writing(data: &Path, options: &Options) -> Result<AttachmentStore> {
    let store = open(data, options)?;
    let (Some(url), None) = (&options.attachments, recorded_url(data)?) else {
        return Ok(store);
    };
    driftwood_store::files::replace(&data.join(URL_FILE), format!("{url}\n").as_bytes())?;
    Ok(store)
}

/// Opens the store of a starting relay, if it has one. `in_database` is the bucket that its database has recorded.
///
/// A recorded bucket may be unreachable, because documents sync without it. A new one must work, so that no typing error is recorded.
pub(crate) fn open_for_serving(
    data: Option<&Path>,
    in_database: Option<String>,
    options: &Options,
) -> Result<Option<AttachmentStore>> {
    let recorded = data.map_or(Ok(in_database), recorded_url)?;
    let wanted = options.attachments.as_deref().map(normalize);
    if let Some(url) = wanted.filter(|_| wanted == recorded.as_deref()) {
        let bucket = s3::connect(url, options)?;
        // A missing object and refused credentials have other kinds of error.
        if let Err(error @ object_store::Error::Generic { .. }) =
            block_on(bucket.head(&"probe".into()))
        {
            tracing::warn!(%error, url, "the bucket is unreachable; attachment requests fail until it returns");
            return Ok(Some(AttachmentStore::in_bucket(bucket)));
        }
    }
    match data {
        Some(data) => open_for_writing(data, options).map(Some),
        None => wanted.map(|url| open_bucket(url, options)).transpose(),
    }
}

/// Opens the attachment store that the data folder has recorded. Ignores `--attachments`, which names the target during
/// a migration.
pub(crate) fn open_recorded(data: &Path, options: &Options) -> Result<AttachmentStore> {
    match recorded_url(data)? {
        Some(url) => open_bucket(&url, options),
        None => Ok(AttachmentStore::in_folder(data)?),
    }
}

/// Opens a bucket, and checks that the credentials can list, write, read and delete in it.
pub(crate) fn open_bucket(url: &str, options: &Options) -> Result<AttachmentStore> {
    let bucket = s3::connect(normalize(url), options)?;
    let probe = format!("probe-{:016x}", driftwood_net::random()).into();
    let probed = block_on(async {
        object_store::ObjectStore::list_with_delimiter(&bucket, Some(&probe)).await?;
        bucket.put(&probe, "probe".into()).await?;
        let read = bucket.head(&probe).await;
        bucket.delete(&probe).await.and(read)
    });
    probed.map_err(|error| {
        anyhow::anyhow!("cannot use {url}; check the bucket and the AWS_* variables: {error}")
    })?;
    Ok(AttachmentStore::in_bucket(bucket))
}

/// Opens the bucket in `--attachments` for a relay that uses a shared database. Without that flag, returns an empty store.
pub(crate) fn open_bucket_or_empty(options: &Options) -> Result<AttachmentStore> {
    let url = options.attachments.as_deref();
    url.map_or_else(
        || Ok(AttachmentStore::empty()),
        |url| open_bucket(url, options),
    )
}

/// Checks that `--attachments` names the bucket that the database has recorded. If it has recorded none and `record` is
/// set, records this bucket.
pub(crate) async fn check_database(
    database: &Database,
    options: &Options,
    record: bool,
) -> Result<()> {
    let wanted = options.attachments.as_deref().map(normalize);
    let mut recorded = database.attachments_url().await?;
    if let Some(url) = wanted.filter(|_| record && recorded.is_none()) {
        database.record_attachments_url(url).await?;
        recorded = database.attachments_url().await?;
    }
    match recorded {
        Some(url) if wanted != Some(&url) => anyhow::bail!(
            "database {} keeps its attachments in a bucket; pass --attachments {url}",
            database.address()
        ),
        _ => Ok(()),
    }
}

fn recorded_url(data: &Path) -> Result<Option<String>> {
    match driftwood_net::text::read(data.join(URL_FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => Ok(Some(normalize(&text.context(URL_FILE)?).to_owned())),
    }
}

fn normalize(url: &str) -> &str {
    url.trim().trim_end_matches('/')
}
