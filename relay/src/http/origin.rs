//! The origin allow-list. Any web page can open a WebSocket to any host, including loopback, so the relay checks
//! the `Origin` header.

use driftwood_net::is_loopback;

/// The allowed origins. Requests without an `Origin` header are not checked against it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Origins {
    /// Only web pages served from this machine.
    Loopback,
    /// Web pages of any origin.
    Any,
    /// Only the listed origins, such as `https://app.example`.
    Listed(Vec<String>),
}

/// An `--allow-origin` value that is not a valid web origin.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "--allow-origin `{0}` is not a valid origin; expected scheme://host[:port] such as https://notes.example, file:// or `*`"
)]
pub struct OriginError(String);

impl Origins {
    /// Parses the configured list. An empty list allows only loopback origins, and `*` allows any.
    pub(crate) fn new(allowed: &[String]) -> Result<Self, OriginError> {
        if allowed.is_empty() {
            return Ok(Self::Loopback);
        }
        if allowed.iter().any(|origin| origin == "*") {
            return Ok(Self::Any);
        }
        let tidy = |given: &String| {
            // Electron sends `file://` as the origin of a page that was loaded from a file.
            if given.eq_ignore_ascii_case("file://") {
                return Ok("file://".to_owned());
            }
            let origin = given.trim_end_matches('/').to_ascii_lowercase();
            let can_be = is_origin(&origin);
            can_be.then_some(origin).ok_or(OriginError(given.clone()))
        };
        let listed: Result<_, _> = allowed.iter().map(tidy).collect();
        listed.map(Self::Listed)
    }

    /// Whether a web page of this origin may connect.
    pub(crate) fn allow(&self, origin: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Listed(allowed) => allowed.contains(&origin.to_ascii_lowercase()),
            Self::Loopback => host(origin).is_some_and(is_loopback),
        }
    }

    /// Whether a `Host` header names this machine or an allowed origin's host. This defeats DNS rebinding.
    pub(crate) fn allow_host(&self, named: &str) -> bool {
        let named = format!("http://{}", named.to_ascii_lowercase());
        let Some(named) = host(&named) else {
            return false;
        };
        let listed = match self {
            Self::Any => true,
            Self::Listed(allowed) => allowed.iter().any(|origin| host(origin) == Some(named)),
            Self::Loopback => false,
        };
        listed || is_loopback(named)
    }
}

/// Whether a `Host` header names this machine.
pub(super) fn is_loopback_host(named: &str) -> bool {
    Origins::Loopback.allow_host(named)
}

/// Whether a browser could send `text` as an origin. Browsers send `null` for a page loaded from a file.
fn is_origin(text: &str) -> bool {
    let never = |letter: char| letter.is_whitespace() || "/?#@*".contains(letter);
    let named = text.split_once("://").is_some_and(|(scheme, rest)| {
        !scheme.is_empty() && !rest.contains(never) && host(text).is_some_and(|it| !it.is_empty())
    });
    named || text == "null"
}

/// The host of `scheme://host[:port]`.
fn host(origin: &str) -> Option<&str> {
    let (_, rest) = origin.split_once("://")?;
    if let Some(bracketed) = rest.strip_prefix('[') {
        return Some(bracketed.split_once(']')?.0);
    }
    Some(rest.split_once(':').map_or(rest, |(host, _)| host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_origins_are_allowed_by_default() {
        let origins = Origins::new(&[]).expect("the default");
        for good in [
            "http://localhost:5173",
            "https://localhost",
            "http://127.0.0.1:8080",
            "http://[::1]:3000",
            "http://notes.localhost",
        ] {
            assert!(origins.allow(good), "{good}");
        }
        for bad in [
            "https://evil.example",
            "http://localhost.evil.example",
            "http://127.0.0.1.evil.example",
            "null",
            "",
            "http://10.0.0.1",
        ] {
            assert!(!origins.allow(bad), "{bad}");
        }
    }

    #[test]
    fn configured_origin_list_replaces_the_loopback_default() {
        let origins = Origins::new(&["https://App.example/".into()]).expect("an origin");
        assert!(origins.allow("https://app.example"));
        assert!(!origins.allow("https://app.example:8443"));
        assert!(!origins.allow("http://localhost:5173"));
        let any = Origins::new(&["*".into()]).expect("any");
        assert!(any.allow("https://anyone.example"));
    }

    #[test]
    fn host_header_must_be_loopback_or_a_listed_origin() {
        let listed = Origins::new(&["https://App.example:8443".into()]).expect("an origin");
        let default = Origins::new(&[]).expect("the default");
        for named in ["localhost:4455", "127.0.0.1", "[::1]:4455"] {
            assert!(
                listed.allow_host(named) && default.allow_host(named),
                "{named}"
            );
        }
        assert!(listed.allow_host("app.Example") && !default.allow_host("app.example"));
        for named in ["evil.example:4455", "app.example.evil", "[::1", ""] {
            assert!(!listed.allow_host(named), "{named}");
        }
        let any = Origins::new(&["*".into()]).expect("any");
        assert!(any.allow_host("anyone.example"));
    }

    #[test]
    fn invalid_origins_are_refused() {
        for good in [
            "http://[::1]:3000",
            "null",
            "file://",
            "chrome-extension://abc",
        ] {
            let origins = Origins::new(&[good.into()]).expect(good);
            assert!(origins.allow(good), "{good}");
        }
        for bad in [
            "foo",
            "localhost:5173",
            "https://",
            "https://app.example/notes",
            "https://*.example",
            "https://a.example https://b.example",
        ] {
            let error = Origins::new(&[bad.into()]).expect_err(bad);
            assert!(error.to_string().contains(bad), "{error}");
        }
    }
}
