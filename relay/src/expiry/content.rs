//! Finds the attachments that a document may refer to.
//!
//! Any occurrence of a file's hash counts, whatever its form, so that a reference which the relay does not understand keeps its file.

use std::collections::BTreeSet;

use driftwood_crdt::{Doc, Value};
use driftwood_sync::DocumentName;

use crate::attachments::Sha256;
use crate::history::error::HistoryError;
use crate::history::{Cut, History};

const HASH_DIGITS: usize = 64;

/// Returns the files whose hashes occur nowhere in the document. O(size of the document).
pub(crate) fn unreferenced(doc: &Doc, mut files: BTreeSet<Sha256>) -> BTreeSet<Sha256> {
    if !files.is_empty() {
        // The value has whole keys and texts. The encoding also has marks, embeds and the losers of concurrent writes.
        in_value(&doc.to_value(), &mut files);
        in_bytes(&doc.canonical(), &mut files);
    }
    files
}

/// Returns the files whose hashes occur in no version of the document. Blocks.
pub(crate) fn outside_history(
    history: &History,
    name: &DocumentName,
    mut files: BTreeSet<Sha256>,
) -> Result<BTreeSet<Sha256>, HistoryError> {
    if !files.is_empty() && history.keeps(name) {
        let loaded = history.read(name, Cut::IfErased)?;
        loaded.timeline.scan(|bytes| in_bytes(bytes, &mut files))?;
        loaded.timeline.visit_states(|doc| {
            in_value(&doc.to_value(), &mut files);
            !files.is_empty()
        })?;
    }
    Ok(files)
}

// The depth limits for containers and values bound the recursion.
fn in_value(value: &Value, files: &mut BTreeSet<Sha256>) {
    match value {
        Value::String(text) => in_bytes(text.as_bytes(), files),
        Value::List(values) => values.iter().for_each(|it| in_value(it, files)),
        Value::Map(entries) => {
            for (key, value) in entries {
                in_bytes(key.as_bytes(), files);
                in_value(value, files);
            }
        }
        _ => {}
    }
}

fn in_bytes(bytes: &[u8], files: &mut BTreeSet<Sha256>) {
    for digits in bytes.split(|it| !it.is_ascii_hexdigit()) {
        // A window over the last 64 digits, as two halves.
        let (mut high, mut low) = (0u128, 0u128);
        for (index, &digit) in digits
            .iter()
            .enumerate()
            .filter(|_| digits.len() >= HASH_DIGITS)
        {
            high = high << 4 | low >> 124;
            low = low << 4 | u128::from(char::from(digit).to_digit(16).unwrap_or(0));
            if index + 1 >= HASH_DIGITS {
                let mut hash = [0; 32];
                hash[..16].copy_from_slice(&high.to_be_bytes());
                hash[16..].copy_from_slice(&low.to_be_bytes());
                files.remove(&Sha256(hash));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use driftwood_crdt::ReplicaId;

    use super::*;

    #[test]
    fn hashes_count_in_keys_edited_texts_and_losing_values_but_not_after_deletion()
    -> anyhow::Result<()> {
        let files: Vec<Sha256> = (1..=5).map(|it| Sha256([0xa0 + it; 32])).collect();
        let hashes: Vec<String> = files.iter().map(ToString::to_string).collect();
        let [mut doc, mut other] = [1, 2].map(|id| Doc::new(ReplicaId::new(id)));
        other.edit(1).map("m").set("cover", hashes[0].as_str())?;
        let mut edit = doc.edit(2);
        edit.map("m").set("cover", "none")?;
        edit.map("m").set(&hashes[1], 1)?;
        edit.text("t").insert(0, &hashes[2][32..])?;
        edit.text("t")
            .insert(0, &format!("face{}", &hashes[2][..32]))?;
        edit.map("m")
            .set("upper", hashes[3].to_uppercase().as_str())?;
        edit.map("m").set("gone", hashes[4].as_str())?;
        edit.map("m").delete("gone")?;
        edit.commit();
        doc.merge(&other.edit(1).commit())?;
        let unused = unreferenced(&doc, files.iter().copied().collect());
        assert_eq!(unused, BTreeSet::from([files[4]]));
        Ok(())
    }
}
