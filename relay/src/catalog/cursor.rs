//! The cursor of the change feed.
//!
//! It is encrypted with a new nonce each time, so that it reveals nothing about changes that its reader may not see. The key belongs
//! to the store's epoch, so a cursor from before a restore, or from another relay, does not decrypt.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

#[derive(Clone, Copy)]
pub(crate) struct Cursor {
    pub(super) key: [u8; 32],
    /// The reader has every change up to this number.
    pub(super) after: u64,
    /// The head when the reader began. It has never seen a document that was purged before.
    pub(super) start: u64,
}

fn cipher(key: &[u8; 32]) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, key).expect("the key has 32 bytes"))
}

impl Cursor {
    pub(crate) fn encode(&self, prefix: &str) -> String {
        let mut nonce = [0; NONCE_LEN];
        getrandom::fill(&mut nonce).expect("the operating system has randomness");
        let mut bytes = [self.after, self.start].map(u64::to_le_bytes).concat();
        let unique = Nonce::assume_unique_for_key(nonce);
        (cipher(&self.key).seal_in_place_append_tag(unique, Aad::from(prefix), &mut bytes))
            .expect("the message is short");
        BASE64_URL_SAFE_NO_PAD.encode([&nonce[..], &bytes].concat())
    }

    /// Returns `None` unless the cursor was made with this key and for this prefix.
    pub(super) fn decode(text: &str, key: [u8; 32], prefix: &str) -> Option<Self> {
        let mut bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk_mut()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let opened = cipher(&key).open_in_place(nonce, Aad::from(prefix), sealed);
        let ([after, start], []) = opened.ok()?.as_chunks() else {
            return None;
        };
        Some(Self {
            key,
            after: u64::from_le_bytes(*after),
            start: u64::from_le_bytes(*start),
        })
    }
}
