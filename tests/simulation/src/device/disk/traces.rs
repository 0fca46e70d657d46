//! Finds records in a drive's raw rows, including those that the storage layer no longer reads.

use driftwood_client_core::storage::record::{self, Kind};
use driftwood_sync::DocumentName;

use super::Disk;
use crate::story::User;

impl Disk {
    /// Returns every record that any copy of a document has had, oldest first.
    pub(crate) fn past_records(&self, name: &DocumentName) -> Vec<Vec<u8>> {
        self.contents();
        let all = self.shared.past_records.borrow();
        all.get(name).cloned().unwrap_or_default()
    }

    /// Returns whether another document has had the same record, as imported content and some markers do.
    pub(crate) fn is_shared_record(&self, name: &DocumentName, record: &Vec<u8>) -> bool {
        let all = self.shared.past_records.borrow();
        all.iter().any(|it| it.0 != name && it.1.contains(record))
    }

    /// Returns the first part of the key of a row that has a record's payload.
    pub(crate) fn section_with(&self, record: &[u8]) -> Option<String> {
        let (_, payload) = record::decode(record).expect("no story damages a record");
        let memory = self.shared.drive.memory.borrow();
        let has_payload = |row: &[u8]| inflate(row).windows(payload.len()).any(|it| it == payload);
        let (key, _) = memory.rows.iter().find(|it| has_payload(&it.1.bytes()))?;
        Some(key.text(0).to_owned())
    }

    /// Returns the first part of the key of a user's row that is named after a document, such as its journal. A revocation keeps the
    /// refused work and the guest's rows.
    pub(crate) fn section_of(
        &self,
        name: &DocumentName,
        user: User,
        is_revocation: bool,
    ) -> Option<String> {
        let memory = self.shared.drive.memory.borrow();
        let keys = memory.rows.keys().filter(|it| it.text(1) == name.as_str());
        let is_due = |section: &&str| match section.split_once('@') {
            Some((kind, owner)) => {
                Some(owner) == user.owner() && !(is_revocation && kind == "refused")
            }
            None => !is_revocation,
        };
        keys.map(|it| it.text(0)).find(is_due).map(str::to_owned)
    }

    pub(crate) fn has_buckets(&self) -> bool {
        let memory = self.shared.drive.memory.borrow();
        memory.rows.keys().any(|it| it.text(0) == "bucket")
    }
}

fn inflate(row: &[u8]) -> Vec<u8> {
    match record::decode(row) {
        Ok((Kind::Commit | Kind::Bucket | Kind::Listing, [1, data @ ..])) => {
            miniz_oxide::inflate::decompress_to_vec(data).expect("no story damages a row")
        }
        _ => row.to_vec(),
    }
}
