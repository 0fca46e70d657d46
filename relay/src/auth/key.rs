//! Reads and generates JSON Web Keys and key sets (RFC 7517, RFC 8037).

use std::io::Write as _;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use driftwood_store::files::create_private;
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde::{Deserialize, Serialize};

use super::Fingerprint;
use crate::util::syntax;

/// An HMAC secret must be at least as long as the hash output (RFC 7518 §3.2).
const SECRET_BYTES_MIN: usize = 32;

const SEED_BYTES: usize = 32;

/// The kinds of keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum KeyKind {
    /// A shared secret that signs and verifies tokens.
    Hs256,
    /// A key pair. The private key signs tokens, and a relay needs only the public key.
    Eddsa,
}

/// An unreadable or invalid key. The message never contains key material.
#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", .path.display())]
pub struct KeyError {
    path: PathBuf,
    problem: String,
}

impl KeyError {
    pub(crate) fn new(path: &Path, problem: &str) -> Self {
        Self {
            path: path.to_owned(),
            problem: problem.to_owned(),
        }
    }
}

/// A verification key, with its signing key if available.
pub(crate) struct Key {
    pub(super) id: Option<String>,
    pub(super) algorithm: Algorithm,
    pub(super) checks: DecodingKey,
    pub(super) signs: Option<EncodingKey>,
    /// An RSA key without `alg` verifies PS256 as well as RS256.
    also_pss: bool,
}

impl Key {
    pub(super) fn supports(&self, algorithm: Algorithm) -> bool {
        algorithm == self.algorithm || self.also_pss && algorithm == Algorithm::PS256
    }

    /// Identifies the key material, whatever its `kid` and file.
    pub(super) fn fingerprint(&self) -> Fingerprint {
        use jsonwebtoken::DecodingKeyKind::{RsaModulusExponent, SecretOrDer};
        let (SecretOrDer(bytes) | RsaModulusExponent { n: bytes, .. }) = self.checks.kind();
        Fingerprint::of(bytes)
    }

    /// The caller has checked the secret's length.
    pub(super) fn shared(id: Option<String>, secret: &[u8]) -> Self {
        let checks = DecodingKey::from_secret(secret).expect("the secret is not empty");
        Self {
            signs: EncodingKey::from_secret(secret).ok(),
            ..Self::public(id, Algorithm::HS256, checks)
        }
    }

    fn public(id: Option<String>, algorithm: Algorithm, checks: DecodingKey) -> Self {
        Self {
            id,
            algorithm,
            checks,
            signs: None,
            also_pss: false,
        }
    }
}

#[derive(Deserialize)]
#[serde(untagged)]
enum File {
    Set { keys: Vec<Jwk> },
    One(Jwk),
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "kty")]
enum Jwk {
    #[serde(rename = "oct")]
    Secret {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kid: Option<String>,
        alg: String,
        k: String,
    },
    #[serde(rename = "OKP")]
    Pair {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kid: Option<String>,
        crv: String,
        x: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        d: Option<String>,
    },
    #[serde(rename = "RSA")]
    Rsa {
        kid: Option<String>,
        alg: Option<String>,
        n: String,
        e: String,
    },
    #[serde(rename = "EC")]
    Ec {
        kid: Option<String>,
        crv: String,
        x: String,
        y: String,
    },
}

/// Reads the keys of a file.
pub(crate) fn read(path: &Path) -> Result<Vec<Key>, KeyError> {
    let keys = read_set(path)?;
    if keys.is_empty() {
        return Err(KeyError::new(path, "has no keys"));
    }
    Ok(keys)
}

/// Like [`read`], but accepts an empty key set.
pub(super) fn read_set(path: &Path) -> Result<Vec<Key>, KeyError> {
    let wrong = |problem: String| KeyError {
        path: path.to_owned(),
        problem,
    };
    let text = driftwood_net::secret::read_untrimmed(path)
        .map_err(|error| wrong(format!("cannot be read: {error}")))?;
    let jwks = match serde_json::from_str(text.trim()) {
        Ok(File::Set { keys }) => keys,
        Ok(File::One(jwk)) => vec![jwk],
        // The parser's own message may quote the file.
        Err(_) => return Err(wrong(format!("not a JSON Web Key: {}", diagnose(&text)))),
    };
    if jwks.iter().any(Jwk::is_secret) {
        warn_if_open(path);
    }
    let keys = jwks
        .iter()
        .map(|jwk| jwk.key().map_err(|it| wrong(it.into())));
    keys.collect()
}

/// Explains why `text` is neither a key nor a key set, without quoting it.
fn diagnose(text: &str) -> String {
    let create = "create a key with `driftwood-relay token --new-key eddsa FILE`";
    let Ok(json) = serde_json::from_str::<serde_json::Value>(text.trim()) else {
        if text.contains("-----BEGIN") {
            return format!("the file is in PEM format; convert it, or {create}");
        }
        let problem = syntax::json_problem(text).unwrap_or_default();
        return if text.contains('{') {
            problem
        } else {
            format!("{problem}; {create}")
        };
    };
    let problem = match json.get("keys").map(serde_json::Value::as_array) {
        _ if json.is_array() => Some("a list of keys must have the form {\"keys\": [...]}".into()),
        Some(None) => Some("`keys` must be a list".into()),
        Some(Some(keys)) => keys.iter().zip(1..).find_map(|(key, number)| {
            Some(format!("key {number} of the set: {}", invalid_member(key)?))
        }),
        None => invalid_member(&json),
    };
    let problem = problem.unwrap_or_else(|| "a member occurs twice".into());
    format!("{problem}; correct the file, or {create}")
}

fn invalid_member(key: &serde_json::Value) -> Option<String> {
    let (required, optional): (&[&str], &[&str]) = match key["kty"].as_str() {
        Some("oct") => (&["alg", "k"], &["kid"]),
        Some("OKP") => (&["crv", "x"], &["kid", "d"]),
        Some("RSA") => (&["n", "e"], &["kid", "alg"]),
        Some("EC") => (&["crv", "x", "y"], &["kid"]),
        _ => return Some("`kty` must be `oct`, `OKP`, `RSA` or `EC`".into()),
    };
    if let Some(name) = required.iter().find(|name| key[name].is_null()) {
        return Some(format!("`{name}` is missing"));
    }
    let mut names = required.iter().chain(optional);
    let name = names.find(|name| !key[name].is_null() && !key[name].is_string())?;
    Some(format!("`{name}` must be a string"))
}

/// Parses the supported public keys of a provider's key set. Any symmetric secrets in the set are ignored.
pub(super) fn public_set(text: &[u8]) -> Result<Vec<Key>, &'static str> {
    #[derive(Deserialize)]
    struct Set {
        keys: Vec<serde_json::Value>,
    }
    // Replace serde's error message, which could quote the response.
    let set: Set =
        serde_json::from_slice(text).map_err(|_| "response is not a JSON Web Key Set")?;
    let jwks = set.keys.into_iter().filter_map(|key| {
        let signs = key["use"].as_str().is_none_or(|purpose| purpose == "sig");
        let jwk = serde_json::from_value(key).ok()?;
        (signs && !matches!(jwk, Jwk::Secret { .. })).then_some(jwk)
    });
    Ok(jwks.filter_map(|jwk| jwk.key().ok()).collect())
}

/// Generates a key and writes it to a new file that only its owner can read.
pub(crate) fn make(kind: KeyKind, path: &Path) -> Result<(), KeyError> {
    let id = Some(format!("{:016x}", driftwood_net::random()));
    let mut bytes = [0; SEED_BYTES];
    getrandom::fill(&mut bytes).expect("the operating system has randomness");
    let secret = URL_SAFE_NO_PAD.encode(bytes);
    let jwk = match kind {
        KeyKind::Hs256 => Jwk::Secret {
            kid: id,
            alg: "HS256".into(),
            k: secret,
        },
        KeyKind::Eddsa => {
            let pair = Ed25519KeyPair::from_seed_unchecked(&bytes).expect("32 bytes are a seed");
            Jwk::Pair {
                kid: id,
                crv: "Ed25519".into(),
                x: URL_SAFE_NO_PAD.encode(pair.public_key()),
                d: Some(secret),
            }
        }
    };
    write(path, &jwk).map_err(|error| KeyError {
        path: path.to_owned(),
        problem: format!("cannot be created: {error}"),
    })
}

/// The public key of the first Ed25519 key in a file, as JSON.
pub(crate) fn public_key(path: &Path) -> Result<String, KeyError> {
    let keys = read(path)?;
    let public = keys.iter().find(|key| key.algorithm == Algorithm::EdDSA);
    let public = public.ok_or_else(|| KeyError {
        path: path.to_owned(),
        problem: "has no Ed25519 key pair; create one with --new-key eddsa".into(),
    })?;
    let jsonwebtoken::DecodingKeyKind::SecretOrDer(bytes) = public.checks.kind() else {
        unreachable!("an Ed25519 key is stored as bytes");
    };
    let jwk = Jwk::Pair {
        kid: public.id.clone(),
        crv: "Ed25519".into(),
        x: URL_SAFE_NO_PAD.encode(bytes),
        d: None,
    };
    Ok(serde_json::to_string(&jwk).expect("a key of strings serializes to JSON"))
}

fn write(path: &Path, jwk: &Jwk) -> std::io::Result<()> {
    let mut file = create_private(path)?;
    serde_json::to_writer(&mut file, jwk)?;
    writeln!(file)?;
    file.sync_all()
}

#[cfg(unix)]
fn warn_if_open(path: &Path) {
    use std::os::unix::fs::PermissionsExt as _;
    let mode = std::fs::metadata(path).map(|meta| meta.permissions().mode());
    if mode.is_ok_and(|mode| mode & 0o077 != 0) {
        tracing::warn!(path = %path.display(), "private key is readable by other users; run `chmod 600` on it");
    }
}

#[cfg(not(unix))]
fn warn_if_open(_path: &Path) {}

impl Jwk {
    /// Whether the key contains material that can sign tokens.
    fn is_secret(&self) -> bool {
        matches!(self, Self::Secret { .. } | Self::Pair { d: Some(_), .. })
    }

    fn key(&self) -> Result<Key, &'static str> {
        match self {
            Self::Secret { kid, alg, k } => {
                if alg != "HS256" {
                    return Err("a key of type `oct` needs \"alg\": \"HS256\"");
                }
                let secret = decode(k)?;
                if secret.len() < SECRET_BYTES_MIN {
                    return Err("a secret needs 32 bytes or more");
                }
                Ok(Key::shared(kid.clone(), &secret))
            }
            Self::Rsa { kid, alg, n, e } => {
                let algorithm = match alg.as_deref() {
                    None | Some("RS256") => Algorithm::RS256,
                    Some("PS256") => Algorithm::PS256,
                    Some(_) => return Err("an RSA key must be for RS256 or PS256"),
                };
                let (n, e) = (decode_integer(n)?, decode_integer(e)?);
                if !(256..=1024).contains(&n.len()) {
                    return Err("an RSA key must have 2048 to 8192 bits");
                }
                let checks = DecodingKey::from_rsa_raw_components(&n, &e);
                Ok(Key {
                    also_pss: alg.is_none(),
                    ..Key::public(kid.clone(), algorithm, checks)
                })
            }
            Self::Ec { kid, crv, x, y } => {
                let (x, y) = (decode_integer(x)?, decode_integer(y)?);
                if crv != "P-256" || x.len() > 32 || y.len() > 32 {
                    return Err("an EC key must be on the curve P-256");
                }
                // An uncompressed point: the byte 4, then both coordinates in 32 bytes each.
                let mut point = [0; 65];
                point[0] = 4;
                point[33 - x.len()..33].copy_from_slice(&x);
                point[65 - y.len()..].copy_from_slice(&y);
                let checks = DecodingKey::from_ec_der(&point);
                Ok(Key::public(kid.clone(), Algorithm::ES256, checks))
            }
            Self::Pair { kid, crv, x, d } => {
                if crv != "Ed25519" {
                    return Err("a key of type `OKP` needs \"crv\": \"Ed25519\"");
                }
                let public = decode(x)?;
                let seed = d.as_ref().map(|d| decode(d)).transpose()?;
                let halves = "the private and public keys do not match";
                if let Some(seed) = &seed {
                    Ed25519KeyPair::from_seed_and_public_key(seed, &public).map_err(|_| halves)?;
                } else if public.len() != SEED_BYTES {
                    return Err("an Ed25519 key must have 32 bytes");
                }
                Ok(Key {
                    id: kid.clone(),
                    algorithm: Algorithm::EdDSA,
                    checks: DecodingKey::from_ed_der(&public),
                    signs: seed.map(|seed| EncodingKey::from_ed_der(&seed)),
                    also_pss: false,
                })
            }
        }
    }
}

/// Drops leading zeros, which some issuers add and ring rejects.
fn decode_integer(text: &str) -> Result<Vec<u8>, &'static str> {
    Ok(decode(text)?
        .into_iter()
        .skip_while(|&byte| byte == 0)
        .collect())
}

fn decode(text: &str) -> Result<Vec<u8>, &'static str> {
    let text = text.trim_end_matches('=');
    URL_SAFE_NO_PAD
        .decode(text)
        .map_err(|_| "a key parameter is not valid base64url")
}
