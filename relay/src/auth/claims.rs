//! Token claims and the rights that they grant.

use std::str::FromStr;

use driftwood_sync::{Grant, Right, Rights, Scope, Time};
use serde::{Deserialize, Serialize};

use super::{RightArgument, TokenError};

/// The tolerated clock skew for `nbf`.
const SKEW_MS: u64 = 60_000;

/// The maximum length of a user ID in bytes. The ID is stored with every replica ID that the user owns.
const PRINCIPAL_BYTES_MAX: usize = 256;

/// The token claims that the relay uses. All others are ignored.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Claims {
    /// The user ID.
    pub(crate) sub: String,
    /// The expiry time.
    pub(crate) exp: Seconds,
    /// The time before which the token is not valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) nbf: Option<Seconds>,
    /// The time of issue.
    #[serde(
        default,
        deserialize_with = "lenient",
        skip_serializing_if = "Option::is_none"
    )]
    pub(crate) iat: Option<Seconds>,
    /// The audience. It is set only when issuing a token; in a received token it is checked before the claims are
    /// deserialized.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub(crate) aud: Option<String>,
    /// The value `relay` marks the token of another relay. Any other role is ignored, because issuers use this claim for
    /// their own purposes.
    #[serde(
        default,
        deserialize_with = "lenient",
        skip_serializing_if = "Option::is_none"
    )]
    pub(crate) role: Option<String>,
    /// Rights to documents.
    #[serde(default)]
    pub(crate) docs: Vec<DocClaim>,
}

/// Deserializes an optional claim. A value of the wrong type becomes `None` instead of an error.
fn lenient<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: serde::Deserializer<'de>,
    T: serde::de::DeserializeOwned,
{
    let value = serde_json::Value::deserialize(deserializer)?;
    Ok(serde_json::from_value(value).ok())
}

/// Seconds since the Unix epoch. The JSON value may be fractional (RFC 7519, section 2).
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(from = "f64")]
pub(crate) struct Seconds(pub(crate) u64);

impl From<f64> for Seconds {
    /// Negative times become 0.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    fn from(seconds: f64) -> Self {
        Self(seconds as u64)
    }
}

impl Seconds {
    fn as_millis(self) -> u64 {
        self.0.saturating_mul(1_000)
    }
}

/// A right to one document, or to all documents with a name prefix.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DocClaim {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    prefix: Option<String>,
    right: RightClaim,
    /// Whether the grant includes the version history. The default follows from `--history-access`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) history: Option<bool>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum RightClaim {
    Read,
    Write,
    Admin,
}

impl Claims {
    pub(super) fn from_json(claims: &serde_json::Value) -> Result<Self, TokenError> {
        // Replace serde's error message, which could quote the token.
        Self::deserialize(claims).map_err(|_| {
            TokenError::Claims(if !claims["sub"].is_string() {
                "`sub` must be a string"
            } else if !claims["exp"].is_number() {
                "`exp` must be a number"
            } else if !claims["nbf"].is_number() && !claims["nbf"].is_null() {
                "`nbf` must be a number"
            } else {
                "`docs` must be a list of { name or prefix, right }, each with an optional boolean `history`"
            })
        })
    }

    /// The rights, if the token is valid at `now`.
    pub(crate) fn rights(self, now: Time) -> Result<Rights, TokenError> {
        let expires = Time::from_millis(self.exp.as_millis());
        if now >= expires {
            return Err(TokenError::Expired);
        }
        let begins = self.nbf.map_or(0, Seconds::as_millis);
        if begins > now.as_millis().saturating_add(SKEW_MS) {
            return Err(TokenError::Early);
        }
        if self.sub.is_empty() || self.sub.len() > PRINCIPAL_BYTES_MAX {
            return Err(TokenError::Claims("`sub` must be 1 to 256 bytes long"));
        }
        let grants = self.docs.into_iter().map(DocClaim::grant);
        let grants: Vec<Grant> = grants.collect::<Result<_, _>>()?;
        let relay = self.role.as_deref() == Some("relay");
        let rights = Rights {
            principal: self.sub.into(),
            relay,
            grants,
            expires: Some(expires),
        };
        if relay && !is_global_admin(&rights) {
            let what = "a peer token needs `admin` for the prefix \"\"";
            return Err(TokenError::Claims(what));
        }
        Ok(rights)
    }
}

/// Whether the rights include `admin` on every document.
pub(crate) fn is_global_admin(rights: &Rights) -> bool {
    let all = |grant: &Grant| matches!(&grant.scope, Scope::Prefix(prefix) if prefix.is_empty());
    let mut grants = rights.grants.iter();
    grants.any(|grant| grant.right == Right::Admin && all(grant))
}

impl DocClaim {
    /// The claim of a peer token: `admin` on every document.
    pub(crate) fn everything() -> Self {
        Self {
            name: None,
            prefix: Some(String::new()),
            right: RightClaim::Admin,
            history: None,
        }
    }

    fn grant(self) -> Result<Grant, TokenError> {
        let scope = match (self.name, self.prefix) {
            (Some(name), None) => Scope::Name(name.into()),
            (None, Some(prefix)) => Scope::Prefix(prefix.into()),
            _ => {
                let what = "each entry of `docs` needs either `name` or `prefix`";
                return Err(TokenError::Claims(what));
            }
        };
        let right = match self.right {
            RightClaim::Read => Right::Read,
            RightClaim::Write => Right::Write,
            RightClaim::Admin => Right::Admin,
        };
        Ok(Grant { scope, right })
    }
}

/// `NAME:RIGHT` on a command line; a name that ends with `*` is a prefix.
impl FromStr for DocClaim {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("`{text}` is not NAME:RIGHT, such as `notes/*:write`");
        let (name, right) = text.rsplit_once(':').ok_or_else(wrong)?;
        let RightArgument { right, history } = right.parse()?;
        let right = match right {
            Right::Read => RightClaim::Read,
            Right::Write => RightClaim::Write,
            Right::Admin => RightClaim::Admin,
        };
        let (name, prefix) = match name.strip_suffix('*') {
            Some(prefix) => (None, Some(prefix.to_owned())),
            None if name.is_empty() => return Err(wrong()),
            None => (Some(name.to_owned()), None),
        };
        Ok(Self {
            name,
            prefix,
            right,
            history,
        })
    }
}
