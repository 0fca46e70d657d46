//! The keys of encrypted stories. They run the Rust client's cipher, with seeded nonces.

use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};

use driftwood_client_core::vault::{encode_key, Keys};
use driftwood_crdt::codec::sealed::{self, Sealed};
use driftwood_crdt::Doc;
use driftwood_sync::encryption::{Cipher, Purpose};
use driftwood_sync::DocumentName;

use crate::rng::Rng;

/// No story rotates its key more often.
pub(crate) const ROTATIONS_MAX: u8 = 5;

/// Returns a cipher with these generations of the key. The newest one writes.
pub(crate) fn cipher(scope: &str, generations: RangeInclusive<u8>, rng: Rng) -> Arc<dyn Cipher> {
    let keys: Vec<_> = generations.rev().map(|it| encode_key(&[it; 32])).collect();
    let rng = Mutex::new(rng);
    let random = move |bytes: &mut [u8]| {
        let rng = rng.lock().expect("a story has one thread");
        bytes.fill_with(|| rng.next() as u8);
        true
    };
    Arc::new(Keys::new(scope, &keys, Arc::new(random)).expect("the keys are valid"))
}

/// Decrypts and merges a relay's log, independently of the protocol's code.
pub(crate) fn read(
    name: &DocumentName,
    generations: RangeInclusive<u8>,
    log: &[Arc<[u8]>],
) -> Result<Doc, String> {
    let cipher = cipher(name.as_str(), generations, Rng::new(0));
    let mut doc = driftwood_store::empty_document();
    for record in log
        .iter()
        .flat_map(|it| sealed::records(it).expect("a valid bundle"))
    {
        let sealed = Sealed::read(record).map_err(|it| it.to_string())?;
        let [id @ .., _, _] = sealed.key_id.to_le_bytes();
        let opened = cipher.open(name, Purpose::Delta, id, sealed.header, sealed.body);
        let mut plain = opened.map_err(|it| format!("{it:?}"))?;
        while plain.pop() == Some(0) {}
        doc.merge_without_events(&plain)
            .map_err(|it| it.to_string())?;
    }
    Ok(doc)
}
