//! The attachment side of `backup`, `restore`, `migrate` and `verify`. All functions block.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use bytes::Bytes;
use driftwood_store::Store;
use driftwood_sync::PurgeId;
use futures_util::{TryStreamExt as _, stream};
use ring::digest::{Context, SHA256};

use crate::attachments::{
    Attachment, AttachmentError, AttachmentStore, Inventory, PART_BYTES, block_on,
};

/// The result of hashing every stored attachment.
pub(crate) struct Verified {
    pub(crate) intact: Vec<Attachment>,
    /// One message per damaged file.
    pub(crate) damaged: Vec<String>,
}

/// Hashes the attachments of all documents that are not purged.
pub(crate) fn verify(
    store: &dyn Store,
    attachments: &AttachmentStore,
    stop: &AtomicBool,
) -> Result<Verified> {
    let purged: BTreeSet<_> = store
        .marks()?
        .iter()
        .filter(|it| it.is_purged())
        .map(|it| it.id)
        .collect();
    let Inventory {
        mut files, orphans, ..
    } = block_on(attachments.inventory())?;
    files.retain(|file| !purged.contains(&PurgeId::of(&file.document)));
    let damaged = orphans
        .iter()
        .map(|path| format!("attachments/{path}: the `name` file beside it is missing or damaged"));
    let mut verified = Verified {
        intact: Vec::new(),
        damaged: damaged.collect(),
    };
    for file in files {
        ensure!(!stop.load(Ordering::Relaxed), "the relay is shutting down");
        match block_on(attachments.verify(&file)) {
            Ok(()) => verified.intact.push(file),
            // The file was freed or purged after it was listed.
            Err(error) if is_gone(attachments, &file, &error) => {}
            Err(error) => {
                let (name, id) = (
                    file.document.as_str().escape_debug(),
                    PurgeId::of(&file.document),
                );
                verified.damaged.push(format!(
                    "`{name}`: attachments/{id}/{}: {error}",
                    file.sha256
                ));
            }
        }
    }
    Ok(verified)
}

/// Writes as many bytes as the file has. Returns `false` if it was freed or purged meanwhile, and the rest is padding.
pub(super) fn export(
    attachments: &AttachmentStore,
    file: &Attachment,
    out: &mut dyn Write,
) -> Result<bool> {
    let (mut chunks, mut left) = (attachments.read(file, 0..file.size), file.size);
    loop {
        match block_on(chunks.try_next()) {
            Ok(Some(chunk)) => {
                out.write_all(&chunk)?;
                left = left.saturating_sub(chunk.len() as u64);
            }
            Ok(None) => return Ok(true),
            Err(error) if is_gone(attachments, file, &error) => {
                io::copy(&mut io::repeat(0).take(left), out)?;
                return Ok(false);
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Whether a read has failed because the file was deleted. A bucket may then just break off its response.
fn is_gone(attachments: &AttachmentStore, file: &Attachment, error: &AttachmentError) -> bool {
    matches!(error, AttachmentError::Missing)
        || matches!(
            block_on(attachments.size(&file.document, file.sha256)),
            Ok(None)
        )
}

/// Reads a file's content from a backup, and returns whether it matches its hash. If so, it is stored in `target`, if there is one.
pub(super) fn import(
    file: &Attachment,
    input: &mut impl Read,
    target: Option<&AttachmentStore>,
) -> Result<bool> {
    let chunks = (0..file.size).step_by(PART_BYTES as usize).map(|offset| {
        let mut chunk = vec![0; file.part_len(offset) as usize];
        input.read_exact(&mut chunk).map(|()| Bytes::from(chunk))
    });
    if let Some(target) = target {
        return match block_on(target.write(file, stream::iter(chunks).err_into())) {
            Err(AttachmentError::HashMismatch) => Ok(false),
            written => Ok(written.map(|()| true)?),
        };
    }
    let mut hash = Context::new(&SHA256);
    for chunk in chunks {
        hash.update(&anyhow::Context::context(chunk, "the backup is truncated")?);
    }
    Ok(file.sha256 == hash.finish().into())
}

/// Copies the intact attachments to another store.
pub(crate) fn copy(
    store: &dyn Store,
    from: &AttachmentStore,
    to: &AttachmentStore,
) -> Result<Verified> {
    let verified = verify(store, from, &AtomicBool::new(false))?;
    for file in &verified.intact {
        // Skip a file that the target already has, because source and target can be the same bucket.
        if block_on(to.size(&file.document, file.sha256))? != Some(file.size) {
            block_on(to.write(file, from.read(file, 0..file.size)))?;
        }
    }
    Ok(verified)
}
