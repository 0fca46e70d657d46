//! Authentication: verifies JSON Web Tokens (RFC 7519) against local keys and a provider's key set.
//!
//! No error or log line quotes a token or a key.

mod claims;
mod crypto;
mod jwt;
mod key;
mod permission;
mod set;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock, RwLockReadGuard};

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use driftwood_net::secret;
use driftwood_sync::{Rights, Time};
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use ring::hmac;
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub(crate) use self::claims::{Claims, DocClaim, Seconds, is_global_admin};
use self::jwt::Jwt;
use self::key::Key;
pub use self::key::KeyError;
pub(crate) use self::key::{KeyKind, make as make_key, public_key};
pub(crate) use self::permission::{Need, Permission, RightArgument};
pub(crate) use self::set::KeySet;

/// Why a token is not accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TokenError {
    #[error("missing `Authorization: Bearer` token")]
    Missing,
    #[error("malformed token or unsupported algorithm (HS256, RS256, PS256, ES256, EdDSA)")]
    Malformed,
    #[error("no configured key matches the token's `kid` and `alg`")]
    Unknown,
    #[error("token signature is invalid")]
    Signature,
    #[error("token has expired (exp)")]
    Expired,
    #[error("token is not valid yet (nbf)")]
    Early,
    #[error("token audience (aud) is missing or does not match --auth-audience")]
    Audience,
    #[error(
        "token has no audience (aud); add the claim, or start the relay with --auth-audience-optional"
    )]
    NoAudience,
    #[error("token issuer (iss) is missing or does not match --auth-issuer")]
    Issuer,
    #[error("token was revoked by an administrator")]
    Revoked,
    #[error(
        "the user was revoked, and this token has no `iat` claim to show that it is newer; issue tokens with `iat`"
    )]
    RevokedWithoutIssueTime,
    #[error("token's signing key was removed from this relay or a linked relay")]
    KeyRemoved,
    #[error("invalid token claims: {0}")]
    Claims(&'static str),
}

/// Identifies a key or a token without revealing it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Fingerprint([u8; 16]);

impl Fingerprint {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        // A plain SHA-256 could leak a key: HMAC hashes a long secret before use, so that hash could sign tokens too.
        let tag = hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA256, b"driftwood fingerprint"),
            bytes,
        );
        Self(*tag.as_ref().first_chunk().expect("a tag has 32 bytes"))
    }
}

/// A valid token.
pub(crate) struct Verified {
    pub(crate) rights: Rights,
    /// The `history` flag of each grant in `rights`.
    pub(crate) history: Vec<Option<bool>>,
    pub(crate) claims: Value,
    pub(crate) issued_s: Option<u64>,
    pub(crate) key: Fingerprint,
    pub(crate) token: Fingerprint,
}

/// The keys that a relay trusts, and their sources.
pub(crate) struct Keys {
    paths: Vec<PathBuf>,
    /// The keys of each file in `paths`.
    from_files: RwLock<Vec<Vec<Key>>>,
    published: Option<KeySet>,
    /// The value that a token's `aud` claim must contain.
    audience: Option<String>,
    /// Whether a token may omit `aud` even though `audience` is set.
    is_audience_optional: bool,
}

impl Keys {
    /// Reads the key files. `None` if there are no files and no key set: authentication is off.
    pub(crate) fn read(paths: &[PathBuf], set: Option<KeySet>) -> Result<Option<Self>, KeyError> {
        crypto::install();
        let keys = paths.iter().map(|path| key::read(path));
        let keys: Vec<Vec<Key>> = keys.collect::<Result<_, _>>()?;
        let guarded = !keys.is_empty() || set.is_some();
        Ok(guarded.then(|| Self {
            paths: paths.to_vec(),
            from_files: RwLock::new(keys),
            published: set,
            audience: None,
            is_audience_optional: false,
        }))
    }

    /// Sets the audience that the claim `aud` must name, and whether a token may omit the claim.
    pub(crate) fn named(self, audience: Option<String>, is_audience_optional: bool) -> Self {
        Self {
            audience,
            is_audience_optional,
            ..self
        }
    }

    pub(crate) fn published(&self) -> Option<&KeySet> {
        self.published.as_ref()
    }

    /// Reads the files again. A deleted file loses its keys; an invalid one keeps its previous keys.
    pub(crate) fn reload(&self) {
        let read = |path: &PathBuf| match path.try_exists() {
            Ok(false) if secret::variable(path).is_none() => Ok(Vec::new()),
            _ => key::read_set(path),
        };
        let all: Vec<_> = self.paths.iter().map(read).collect();
        let mut files = (self.from_files.write()).unwrap_or_else(PoisonError::into_inner);
        for (keys, new) in files.iter_mut().zip(all) {
            match new {
                Ok(new) => *keys = new,
                Err(error) => tracing::warn!(%error, "invalid key file; keeping its previous keys"),
            }
        }
        drop(files);
        tracing::info!(keys = self.len(), "reloaded the key files");
    }

    /// The key files to watch for changes.
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        self.paths.clone()
    }

    /// The fingerprints of the keys from files.
    pub(crate) fn local_fingerprints(&self) -> BTreeSet<Fingerprint> {
        self.keys().iter().flatten().map(Key::fingerprint).collect()
    }

    /// The fingerprints of the keys in the provider's set.
    pub(crate) fn published_fingerprints(&self) -> BTreeSet<Fingerprint> {
        let of = |set: &KeySet| set.keys().iter().map(Key::fingerprint).collect();
        self.published().map_or_default(of)
    }

    pub(crate) fn len(&self) -> usize {
        self.keys().iter().map(Vec::len).sum()
    }

    fn keys(&self) -> RwLockReadGuard<'_, Vec<Vec<Key>>> {
        self.from_files
            .read()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// The rights that a token itself grants.
    pub(crate) fn verify(&self, token: &[u8], now: Time) -> Result<Rights, TokenError> {
        Ok(self.authenticate(token, now)?.rights)
    }

    /// Checks a token's signature, issuer, audience and lifetime.
    pub(crate) fn authenticate(&self, token: &[u8], now: Time) -> Result<Verified, TokenError> {
        let jwt = Jwt::parse(token)?;
        let (key, issuer) = self.signer_of(&jwt)?;
        let claims = jwt.claims()?;
        let named = claims["iss"].as_str().unwrap_or_default();
        if issuer.is_some_and(|issuer| !set::same_issuer(issuer, named)) {
            return Err(TokenError::Issuer);
        }
        let is_ours = |aud: &Value| self.audience.as_ref().is_some_and(|ours| aud == ours);
        let is_for_us = match &claims["aud"] {
            Value::Null => issuer.is_none(),
            Value::Array(several) => several.iter().any(is_ours),
            one => is_ours(one),
        };
        if !is_for_us {
            return Err(TokenError::Audience);
        }
        let ours = Claims::from_json(&claims)?;
        let history = ours.docs.iter().map(|it| it.history).collect();
        let (issued_s, rights) = (ours.iat.map(|time| time.0), ours.rights(now)?);
        if claims["aud"].is_null() && self.audience.is_some() && !self.is_audience_optional {
            // A peer token signed with a local key may omit `aud`, because a relay presents the same token to all its
            // peers, and their audiences may differ.
            let is_own_peer = rights.relay && self.local_fingerprints().contains(&key);
            if !is_own_peer {
                return Err(TokenError::NoAudience);
            }
        }
        Ok(Verified {
            issued_s,
            rights,
            history,
            claims,
            key,
            token: jwt.fingerprint(),
        })
    }

    /// The key that signed a token, and the issuer that this key is bound to.
    fn signer_of(&self, jwt: &Jwt<'_>) -> Result<(Fingerprint, Option<&str>), TokenError> {
        let (local, set) = (self.keys(), self.published());
        let (fetched, issuer) = (set.map(KeySet::keys), set.and_then(KeySet::issuer));
        let fetched = fetched.iter().flat_map(|keys| keys.iter());
        let local = local.iter().flatten().map(|key| (key, None));
        let mut error = TokenError::Unknown;
        for (key, issuer) in fetched.map(|key| (key, issuer)).chain(local) {
            if jwt.is_signed_by(key) {
                return Ok((key.fingerprint(), issuer));
            }
            if jwt.fits(key) && (jwt.key_id.is_none() || key.id.is_some()) {
                error = TokenError::Signature;
            }
        }
        // The provider may have rotated its keys.
        set.inspect(|set| set.want());
        Err(error)
    }
}

/// The rights that a token claims, without verifying its signature. For diagnostics only.
pub(crate) fn unverified_rights(token: &[u8], now: Time) -> Result<Rights, TokenError> {
    Claims::from_json(&Jwt::parse(token)?.claims()?)?.rights(now)
}

/// A key that can sign.
pub(crate) struct Signer {
    key: Key,
    signs: EncodingKey,
}

impl Signer {
    /// Reads the first signing key in a file.
    ///
    /// # Errors
    /// When the file cannot be used, or has only public keys.
    pub(crate) fn read(path: &Path) -> Result<Self, KeyError> {
        Ok(Self::all(path, key::read(path)?)?.remove(0))
    }

    /// Every signing key in a file of JSON Web Keys or of Standard Webhooks secrets (`whsec_…`).
    pub(crate) fn read_for_webhooks(path: &Path) -> Result<Vec<Self>, KeyError> {
        let Some(text) = secret::read(path)
            .ok()
            .filter(|text| text.starts_with("whsec_"))
        else {
            return Self::all(path, key::read(path)?);
        };
        let keys = text.split_whitespace().map(|word| {
            let secret = BASE64_STANDARD.decode(word.strip_prefix("whsec_")?).ok()?;
            (secret.len() >= 24).then(|| Key::shared(None, &secret))
        });
        let invalid = || KeyError::new(path, "expected `whsec_` and at least 24 bytes in base64");
        Self::all(path, keys.collect::<Option<_>>().ok_or_else(invalid)?)
    }

    fn all(path: &Path, keys: Vec<Key>) -> Result<Vec<Self>, KeyError> {
        crypto::install();
        let signer = |key: Key| key.signs.clone().map(|signs| Self { key, signs });
        let signers: Vec<Self> = keys.into_iter().filter_map(signer).collect();
        if signers.is_empty() {
            let problem = "signing needs an HS256 secret or an Ed25519 private key";
            return Err(KeyError::new(path, problem));
        }
        Ok(signers)
    }

    /// One entry of the Standard Webhooks header `webhook-signature`.
    pub(crate) fn standard_signature(&self, message: &[u8]) -> String {
        let version = match self.key.algorithm {
            Algorithm::HS256 => "v1",
            _ => "v1a",
        };
        let bytes = BASE64_URL_SAFE_NO_PAD
            .decode(self.sign(message))
            .expect("just encoded");
        format!("{version},{}", BASE64_STANDARD.encode(bytes))
    }

    /// A signature in base64url.
    pub(crate) fn sign(&self, message: &[u8]) -> String {
        let signed = jsonwebtoken::crypto::sign(message, &self.signs, self.key.algorithm);
        signed.expect("the key is for this algorithm")
    }

    /// Signs a token with these claims.
    pub(crate) fn token(&self, claims: &Claims) -> anyhow::Result<String> {
        let mut header = Header::new(self.key.algorithm);
        header.kid.clone_from(&self.key.id);
        Ok(jsonwebtoken::encode(&header, claims, &self.signs)?)
    }
}

/// Returns the verifier and the signer of an HS256 secret that no file holds.
#[cfg(feature = "simulation")]
pub(crate) fn from_secret(secret: &[u8]) -> (Keys, Signer) {
    crypto::install();
    let keys = Keys {
        paths: Vec::new(),
        from_files: RwLock::new(vec![vec![Key::shared(None, secret)]]),
        published: None,
        audience: None,
        is_audience_optional: false,
    };
    let key = Key::shared(None, secret);
    let signs = EncodingKey::from_secret(secret).expect("the secret is not empty");
    (keys, Signer { key, signs })
}

/// Signs a token with the first signing key in a file.
pub(crate) fn sign(path: &Path, claims: &Claims) -> anyhow::Result<String> {
    Signer::read(path)?.token(claims)
}
