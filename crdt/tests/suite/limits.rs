//! An error for an exceeded limit identifies that limit in a form that callers can match on.

use crate::docs::doc;
use crate::testing::test;
use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::limits::{self, Limit};
use driftwood_crdt::{EditError, Value, VersionVector};

#[test]
fn limit_errors_have_stable_identifiers() {
    let mut doc = doc(1);
    let mut edit = doc.edit(0);
    let deep = (0..100).fold(Value::Null, |inner, _| Value::List(vec![inner]));
    let large = Value::Bytes(vec![0; limits::VALUE_BYTES_MAX + 1]);
    for (result, limit, what) in [
        (
            edit.map("m").set(&"k".repeat(1_025), 1),
            Limit::KeyBytes,
            "bytes of a key",
        ),
        (
            edit.map("m").set("k", deep),
            Limit::ValueDepth,
            "depth of a value",
        ),
        (
            edit.map("m").set("k", large),
            Limit::ValueBytes,
            "bytes of a value",
        ),
        (
            edit.counter("c").add(i64::MAX),
            Limit::Counter,
            "sum of a counter",
        ),
    ] {
        let (error, max) = (result.unwrap_err(), limit.max());
        assert_eq!(error.exceeded(), Some(limit));
        assert_eq!(error, EditError::Limit { what, max });
    }
    assert_eq!(EditError::Deleted.exceeded(), None);
}

#[test]
fn decode_error_distinguishes_exceeded_limit_from_truncated_input() {
    let exceeded = |count| {
        let mut out = Writer::new();
        out.varint(count);
        VersionVector::read(&mut Reader::new(&out.into_vec()))
            .unwrap_err()
            .exceeded()
    };
    assert_eq!(exceeded(33_793), Some(Limit::Replicas));
    assert_eq!(exceeded(33_792), None);
}
