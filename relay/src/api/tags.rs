//! Versions that a request names, by their `ETag` (RFC 9110 §13.1).

use axum::http::{HeaderMap, HeaderName, HeaderValue};

/// How tags are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Compare {
    /// Those that say that they are weak (`W/"…"`) are like others: for `If-None-Match`.
    Weakly,
    /// Those are like none: for `If-Match`.
    Strongly,
}

/// What such a header names: any version, or some.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Tags(Vec<String>);

impl Tags {
    /// All headers of this name together; none if there is none.
    pub(super) fn read(headers: &HeaderMap, name: &HeaderName) -> Option<Self> {
        let values = headers.get_all(name).iter();
        let values: Vec<&str> = values.map(|it| it.to_str().unwrap_or_default()).collect();
        // Ours have no comma, so that one within somebody else's does no harm.
        let tags = values.iter().flat_map(|value| value.split(','));
        let tags = tags.map(|tag| tag.trim().to_owned()).collect();
        (!values.is_empty()).then_some(Self(tags))
    }

    /// Whether any version is meant.
    pub(super) fn are_all(&self) -> bool {
        self.0.iter().any(|named| named == "*")
    }

    /// Whether the version with this tag is among them; `None` stands for a document that is not there.
    pub(super) fn name(&self, tag: Option<&HeaderValue>, compare: Compare) -> bool {
        let Some(tag) = tag else {
            return false;
        };
        self.0.iter().any(|named| {
            let plain = named
                .strip_prefix("W/")
                .filter(|_| compare == Compare::Weakly);
            named == "*" || plain.unwrap_or(named).as_bytes() == tag.as_bytes()
        })
    }
}

#[cfg(test)]
mod tests {
    use axum::http::header::IF_NONE_MATCH;

    use super::*;

    #[test]
    fn lists_weak_tags_and_any_are_understood() {
        let tag = HeaderValue::from_static("\"b1\"");
        for (lines, weakly, strongly) in [
            (&["\"b1\""][..], true, true),
            (&["W/\"b1\""], true, false),
            (&["\"a0\", W/\"b1\" ,\"c2\""], true, false),
            (&["\"a0\",\"b1\""], true, true),
            (&["\"a0\"", "\"b1\""], true, true),
            (&["*"], true, true),
            (&["\"a0\", \"c2\""], false, false),
            (&["b1"], false, false),
            (&["w/\"b1\""], false, false),
            (&[""], false, false),
        ] {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(IF_NONE_MATCH, line.parse().expect("a header"));
            }
            let tags = Tags::read(&headers, &IF_NONE_MATCH).expect("some");
            let named = [Compare::Weakly, Compare::Strongly].map(|it| tags.name(Some(&tag), it));
            assert_eq!(named, [weakly, strongly], "{lines:?}");
            assert!(!tags.name(None, Compare::Weakly));
        }
        assert_eq!(Tags::read(&HeaderMap::new(), &IF_NONE_MATCH), None);
    }
}
