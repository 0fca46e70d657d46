//! The result of a bulk edit, which is also part of its error.

use driftwood_sync::DocumentName;

use super::Error;

/// The result of [`Workspace::update`](crate::Workspace::update). Each name is in `updated` or `failed`, in the order in which it was passed.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct UpdateResult {
    /// The documents whose edit is stored on this device.
    pub updated: Vec<DocumentName>,
    /// The other names, each with its error. It is empty unless the result is part of an [`Error::Update`].
    pub failed: Vec<(String, Error)>,
    /// The failed documents whose edit was made but could not be stored. The repo keeps trying, so do not repeat those edits.
    pub edited: Vec<DocumentName>,
}

impl UpdateResult {
    pub(crate) fn describe_failures(&self) -> String {
        let (failed, total) = (self.failed.len(), self.failed.len() + self.updated.len());
        let first = self.failed.first();
        let cause = first.map(|(name, error)| format!(", such as `{name}`: {error}"));
        let cause = cause.unwrap_or_default();
        format!("the update failed for {failed} of {total} documents{cause}")
    }
}
