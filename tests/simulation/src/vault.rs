//! The keys of encrypted stories. They run the Rust client's cipher, with seeded nonces.

use std::sync::{Arc, Mutex};

use driftwood_client_core::vault::{Keys, encode_key};
use driftwood_crdt::Doc;
use driftwood_crdt::codec::sealed::{self, Sealed};
use driftwood_sync::DocumentName;
use driftwood_sync::encryption::{Cipher, Purpose};

use crate::rng::Rng;

/// No story rotates its key more often.
const ROTATIONS_MAX: u8 = 9;

/// The key that is no generation of the team's.
const ODD_KEY: u8 = u8::MAX;

/// How an app uses the odd key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OddKey {
    Absent,
    /// It has no other.
    Foreign,
    /// It has rotated to it without storing it.
    Unstored,
    /// It reads with it.
    Found,
}

/// Returns an app's keys, starting with the one that writes.
pub(crate) fn keys(newest: u8, odd: OddKey) -> Vec<u8> {
    let generations = (0..=newest).rev();
    match odd {
        OddKey::Absent => generations.collect(),
        OddKey::Foreign => vec![ODD_KEY],
        OddKey::Unstored => [ODD_KEY].into_iter().chain(generations).collect(),
        OddKey::Found => generations.chain([ODD_KEY]).collect(),
    }
}

pub(crate) fn all_keys() -> Vec<u8> {
    keys(ROTATIONS_MAX, OddKey::Found)
}

pub(crate) fn cipher(scope: &str, keys: &[u8], rng: Rng) -> Arc<dyn Cipher> {
    let keys: Vec<_> = keys.iter().map(|&it| encode_key(&[it; 32])).collect();
    let rng = Mutex::new(rng);
    let random = move |bytes: &mut [u8]| {
        let rng = rng.lock().expect("a story has one thread");
        bytes.fill_with(|| rng.next() as u8);
        true
    };
    Arc::new(Keys::new(scope, &keys, Arc::new(random)).expect("the keys are valid"))
}

/// Decrypts and merges a relay's log, independently of the protocol's code.
pub(crate) fn read(name: &DocumentName, keys: &[u8], log: &[Arc<[u8]>]) -> Result<Doc, String> {
    let cipher = cipher(name.as_str(), keys, Rng::new(0));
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
