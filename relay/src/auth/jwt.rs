//! Splits a compact JWT (RFC 7515 §7.1) once, so that it can be tried against several keys.
//!
//! The header is parsed here because jsonwebtoken rejects the algorithm name `Ed25519` (RFC 9864).

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use jsonwebtoken::Algorithm;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

use super::key::Key;
use super::{Fingerprint, TokenError};

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<IgnoredAny>,
}

/// A token whose signature has not been verified.
pub(super) struct Jwt<'a> {
    algorithm: Algorithm,
    pub(super) key_id: Option<String>,
    signed: &'a str,
    payload: &'a str,
    signature: &'a str,
}

impl<'a> Jwt<'a> {
    pub(super) fn parse(token: &'a [u8]) -> Result<Self, TokenError> {
        let token = std::str::from_utf8(token).map_err(|_| TokenError::Malformed)?;
        let (signed, signature) = token.rsplit_once('.').ok_or(TokenError::Malformed)?;
        let (header, payload) = signed.split_once('.').ok_or(TokenError::Malformed)?;
        let header: Header = decode(header)?;
        let algorithm = match header.alg.as_str() {
            // No extension is supported, so a critical one must be refused.
            _ if header.crit.is_some() => return Err(TokenError::Malformed),
            "HS256" => Algorithm::HS256,
            "RS256" => Algorithm::RS256,
            "PS256" => Algorithm::PS256,
            "ES256" => Algorithm::ES256,
            "EdDSA" | "Ed25519" => Algorithm::EdDSA,
            _ => return Err(TokenError::Malformed),
        };
        Ok(Self {
            algorithm,
            key_id: header.kid,
            signed,
            payload,
            signature,
        })
    }

    /// Whether `key` supports the token's algorithm. If both the key and the token have a `kid`, they must also be equal.
    pub(super) fn fits(&self, key: &Key) -> bool {
        let ids = self.key_id.as_ref().zip(key.id.as_ref());
        key.supports(self.algorithm) && ids.is_none_or(|(wanted, id)| wanted == id)
    }

    pub(super) fn is_signed_by(&self, key: &Key) -> bool {
        let message = self.signed.as_bytes();
        self.fits(key)
            && jsonwebtoken::crypto::verify(self.signature, message, &key.checks, self.algorithm)
                .unwrap_or(false)
    }

    pub(super) fn claims(&self) -> Result<Value, TokenError> {
        decode(self.payload).map(Value::Object)
    }

    /// Identifies the token. Omits the signature, because an ECDSA signature has a second valid form.
    pub(super) fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(self.signed.as_bytes())
    }
}

fn decode<T: DeserializeOwned>(part: &str) -> Result<T, TokenError> {
    let bytes = BASE64_URL_SAFE_NO_PAD
        .decode(part)
        .map_err(|_| TokenError::Malformed)?;
    serde_json::from_slice(&bytes).map_err(|_| TokenError::Malformed)
}
