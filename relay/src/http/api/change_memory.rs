//! Estimates the memory of a write request from its text, before it is parsed.
//!
//! Three bytes of JSON can create a container of a kilobyte, so the body's length alone is a poor estimate.

use driftwood_crdt::limits::DEPTH_MAX;

/// The estimated memory per JSON object, array or path segment. It covers the parsed request, the document and the delta.
const CONTAINER_BYTES: u64 = 2 << 10;
const ITEM_BYTES: u64 = 256;
const BYTES_PER_BYTE: u64 = 8;

/// The nesting depth of the `at` arrays in `{"changes": [{"at": […]}]}`.
const PATH_DEPTH: usize = 4;

pub(super) fn estimate(json: &str) -> u64 {
    let (mut containers, mut items) = (0, 0);
    // While the scan is inside a path (an `at` array), `steps_left` is the number of further segments that the path may have.
    let (mut depth, mut steps_left) = (0usize, 0);
    let (mut in_string, mut is_escaped) = (false, false);
    for byte in json.bytes() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if in_string => is_escaped = true,
            b'"' => in_string = !in_string,
            _ if in_string => {}
            b'[' | b'{' => {
                (depth, containers) = (depth + 1, containers + 1);
                steps_left = DEPTH_MAX * usize::from(byte == b'[' && depth == PATH_DEPTH);
            }
            b']' | b'}' => (depth, steps_left) = (depth.saturating_sub(1), 0),
            b',' if steps_left > 0 => (steps_left, containers) = (steps_left - 1, containers + 1),
            b',' => items += 1,
            _ => {}
        }
    }
    containers * CONTAINER_BYTES + items * ITEM_BYTES + json.len() as u64 * BYTES_PER_BYTE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_estimate_ignores_brackets_and_commas_inside_strings() {
        let beyond_length = |json: &str| estimate(json) - json.len() as u64 * BYTES_PER_BYTE;
        assert_eq!(beyond_length(r#"["[{,\"[\\"]"#), CONTAINER_BYTES);
        let change = r#"{"changes": [{"at": ["a", "b", "c"], "value": [[], 1]}]}"#;
        assert_eq!(beyond_length(change), 8 * CONTAINER_BYTES + 2 * ITEM_BYTES);
    }
}
