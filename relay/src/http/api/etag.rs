//! The entity tags in `If-Match` and `If-None-Match` headers (RFC 9110 §13.1).
//!
//! Weak tags match too, even in `If-Match`: a compressing proxy weakens our tags, which still
//! identify one exact version.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use headers::{ETag, Header as _, IfNoneMatch};

/// Returns the version's digest in an entity tag of this relay. The quotes are optional, because a listing has none.
pub(super) fn digest_of(tag: &str) -> Option<u64> {
    let digits = tag.strip_prefix("W/").unwrap_or(tag).trim_matches('"');
    let is_valid = digits.len() == 16 && digits.bytes().all(|it| it.is_ascii_hexdigit());
    u64::from_str_radix(digits, 16).ok().filter(|_| is_valid)
}

/// The value of a conditional header: `*` or a list of entity tags.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct EntityTags(IfNoneMatch);

impl EntityTags {
    /// Combines all headers with this name. Returns `None` if there are none.
    pub(super) fn read(headers: &HeaderMap, name: &HeaderName) -> Option<Self> {
        // `IfNoneMatch` has the weak comparison, which `IfMatch` lacks.
        let tags = IfNoneMatch::decode(&mut headers.get_all(name).iter()).ok();
        tags.filter(|_| headers.contains_key(name)).map(Self)
    }

    /// Whether the header is `*`, which matches any version.
    pub(super) fn is_wildcard(&self) -> bool {
        self.0 == IfNoneMatch::any()
    }

    /// Whether `tag` matches. `None` stands for a document that does not exist, and never matches.
    pub(super) fn name(&self, tag: Option<&HeaderValue>) -> bool {
        ETag::decode(&mut tag.into_iter()).is_ok_and(|tag| !self.0.precondition_passes(&tag))
    }
}

#[cfg(test)]
mod tests {
    use axum::http::header::IF_NONE_MATCH;

    use super::*;

    #[test]
    fn etag_matches_in_a_list_as_a_weak_tag_or_by_wildcard() {
        let tag = HeaderValue::from_static("\"b1\"");
        for (lines, matches) in [
            (&["\"b1\""][..], true),
            (&["W/\"b1\""], true),
            (&["\"a0\", W/\"b1\" ,\"c2\""], true),
            (&["\"a0\",\"b1\""], true),
            (&["\"a0\"", "\"b1\""], true),
            (&["*"], true),
            (&["\"a0\", \"c2\""], false),
            (&["b1"], false),
            (&["w/\"b1\""], false),
            (&[""], false),
        ] {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(IF_NONE_MATCH, line.parse().expect("a header"));
            }
            let tags = EntityTags::read(&headers, &IF_NONE_MATCH).expect("some");
            assert_eq!(tags.name(Some(&tag)), matches, "{lines:?}");
            assert!(!tags.name(None));
        }
        assert_eq!(EntityTags::read(&HeaderMap::new(), &IF_NONE_MATCH), None);
    }
}
