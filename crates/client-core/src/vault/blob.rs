//! Wraps a vault's keys under a passphrase.
//!
//! A blob is `w1`, followed by base64url of the salt, the nonce, a check and the encrypted keys. The version fixes the parameters
//! of Argon2id, so a server that stores the blob cannot weaken them. The check commits to the key, which the cipher does not.

use argon2::{Algorithm, Argon2, Block, Params, Version};
use base64::Engine as _;
use chacha20poly1305::XChaCha20Poly1305;
use chacha20poly1305::aead::{Aead as _, Payload};
use subtle::ConstantTimeEq as _;
use unicode_normalization::UnicodeNormalization as _;
use zeroize::Zeroizing;

use super::{
    BASE64, KEY_BYTES, Keys, NONCE_BYTES, Random, Secret, VaultError, check_scope, derive, encode,
};

const PREFIX: &str = "w1";
const SEPARATOR: &str = ".";
const SALT_BYTES: usize = 16;
const CHECK_BYTES: usize = 32;
const MEMORY_KIB: u32 = 64 << 10;
const PASSES: u32 = 3;
const LANES: u32 = 1;

impl Keys {
    /// Encrypts all keys under a passphrase. It needs 64 MiB of memory, and is slow on purpose.
    ///
    /// # Errors
    /// If the passphrase is empty, or the source of randomness fails.
    pub fn wrap(&self, passphrase: &str) -> Result<String, VaultError> {
        if passphrase.is_empty() {
            return Err(VaultError::EmptyPassphrase);
        }
        let (salt, nonce) = (self.random::<SALT_BYTES>()?, self.random::<NONCE_BYTES>()?);
        let (cipher, check) = stretch(passphrase, &salt, &self.scope);
        let keys = Zeroizing::new(Zeroizing::new(self.encode()).join(SEPARATOR));
        let sealed = cipher.encrypt(&nonce.into(), payload(keys.as_bytes()));
        let sealed = sealed.expect("the keys are far below the cipher's size limit");
        Ok(encode(
            PREFIX,
            &[&salt[..], &nonce, &check, &sealed].concat(),
        ))
    }

    /// Decrypts the result of [`Self::wrap`], at the same cost.
    ///
    /// # Errors
    /// If the scope is invalid, if it or the passphrase differs, or if the blob was altered.
    pub fn unwrap(
        scope: &str,
        blob: &str,
        passphrase: &str,
        random: Random,
    ) -> Result<Self, VaultError> {
        check_scope(scope)?;
        let plain = open(scope, blob, passphrase).ok_or(VaultError::WrongPassphrase)?;
        let keys = str::from_utf8(&plain).map_err(|_| VaultError::WrongPassphrase)?;
        Self::parse(scope, keys.split(SEPARATOR), random)
    }
}

fn open(scope: &str, blob: &str, passphrase: &str) -> Option<Zeroizing<Vec<u8>>> {
    let bytes = BASE64.decode(blob.strip_prefix(PREFIX)?).ok()?;
    let (salt, rest) = bytes.split_first_chunk()?;
    let (nonce, rest) = rest.split_first_chunk::<NONCE_BYTES>()?;
    let (check, sealed) = rest.split_at_checked(CHECK_BYTES)?;
    let (cipher, expected) = stretch(passphrase, salt, scope);
    if check.ct_ne(&expected).into() {
        return None;
    }
    cipher
        .decrypt(nonce.into(), payload(sealed))
        .ok()
        .map(Zeroizing::new)
}

fn payload(msg: &[u8]) -> Payload<'_, 'static> {
    Payload {
        msg,
        aad: PREFIX.as_bytes(),
    }
}

/// Derives a blob's cipher and check.
fn stretch(
    passphrase: &str,
    salt: &[u8; SALT_BYTES],
    scope: &str,
) -> (XChaCha20Poly1305, [u8; CHECK_BYTES]) {
    let params = Params::new(MEMORY_KIB, PASSES, LANES, None).expect("the parameters are valid");
    let mut memory = vec![Block::new(); params.block_count()];
    let (passphrase, mut secret) = (
        Zeroizing::new(passphrase.nfc().collect::<String>()),
        Secret::default(),
    );
    Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
        .hash_password_into_with_memory(passphrase.as_bytes(), salt, &mut *secret, &mut memory)
        .expect("the passphrase is shorter than 4 GiB");
    memory.iter_mut().for_each(zeroize::Zeroize::zeroize);
    let bytes = derive::<{ KEY_BYTES + CHECK_BYTES }>(&secret, "wrap", scope);
    let (key, check) = bytes.split_last_chunk().expect("the check follows the key");
    (super::cipher_with(key), *check)
}
