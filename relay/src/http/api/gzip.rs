//! Decides whether a response is compressed, and at which level.

use axum::http::{HeaderMap, header};
use flate2::Compression;

/// A shorter body fits in one packet, so compression saves no time.
const BYTES_MIN: u64 = 1 << 10;

/// A longer body gets the fastest level, so that compressing it does not keep other requests waiting.
const THOROUGH_BYTES_MAX: u64 = 1 << 20;

/// Whether the request's `Accept-Encoding` admits gzip (RFC 9110 §12.5.3).
pub(super) fn is_accepted(headers: &HeaderMap) -> bool {
    let is_weighted = |wanted: &str| {
        let values = headers.get_all(header::ACCEPT_ENCODING).iter();
        let mut items = values.flat_map(|value| value.to_str().unwrap_or_default().split(','));
        items.find_map(|item| {
            let (coding, weight) = item.split_once(';').unwrap_or((item, "q=1"));
            let weight = weight.split_once('=');
            let weight = weight.and_then(|(_, it)| it.trim().parse::<f32>().ok());
            let matches = coding.trim().eq_ignore_ascii_case(wanted);
            matches.then(|| weight.is_some_and(|weight| weight > 0.0))
        })
    };
    is_weighted("gzip").or_else(|| is_weighted("*")) == Some(true)
}

/// The level for a body of `len` bytes, or `None` if it is not worth compressing.
pub(super) fn level(len: u64) -> Option<Compression> {
    match len {
        ..BYTES_MIN => None,
        BYTES_MIN..=THOROUGH_BYTES_MAX => Some(Compression::default()),
        _ => Some(Compression::fast()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gzip_is_accepted_by_name_or_wildcard_unless_its_weight_is_zero() {
        for (value, accepted) in [
            ("gzip, deflate, br, zstd", true),
            ("br;q=1.0, GZIP ; q=0.5", true),
            ("*", true),
            ("gzip;q=0", false),
            ("*, gzip;q=0.000", false),
            ("gzip;q=high", false),
            ("identity", false),
            ("", false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(header::ACCEPT_ENCODING, value.parse().expect("a header"));
            assert_eq!(is_accepted(&headers), accepted, "{value}");
        }
        assert!(!is_accepted(&HeaderMap::new()));
    }
}
