//! Encodes plain values.

use crate::bytes::{Column, DecodeError, Reader, Writer};
use crate::limits::{self, Limit};
use crate::model::{Value, ValueMap};

/// The code of null, false and true, which a second byte distinguishes. Every value thus takes at least two
/// bytes, so decoding it to a 32-byte [`Value`] expands it at most 16 times.
const SIMPLE: u8 = 0;

pub(super) const INT: u8 = 3;

const FLOAT: u8 = 4;

const STRING: u8 = 5;

const BYTES: u8 = 6;

const LIST: u8 = 7;

const MAP: u8 = 8;

/// The minimum encoded size of a value.
pub(super) const VALUE_BYTES: usize = 2;

/// Writes a value's type code and content. The value depth limit bounds the recursion.
pub(crate) fn write(out: &mut Writer, value: &Value) {
    out.byte(code(value));
    write_content(out, value);
}

/// Reads a column of type codes and a column of contents into `values`.
pub(super) fn read_all<'a>(
    input: &mut Reader<'_>,
    values: impl ExactSizeIterator<Item = &'a mut Value>,
) -> Result<(), DecodeError> {
    input.switch_to(Column::Codes);
    let codes = input.raw(values.len())?;
    input.switch_to(Column::Contents);
    for (&code, value) in codes.iter().zip(values) {
        *value = match code {
            INT => Value::Int(input.signed()?),
            _ => read_sized(input, code)?,
        };
    }
    Ok(())
}

/// Returns the type code of a value.
pub(super) fn code(value: &Value) -> u8 {
    match value {
        Value::Null | Value::Bool(_) => SIMPLE,
        Value::Int(_) => INT,
        Value::Float(_) => FLOAT,
        Value::String(_) => STRING,
        Value::Bytes(_) => BYTES,
        Value::List(_) => LIST,
        Value::Map(_) => MAP,
    }
}

/// Writes a value's content. Its type code is written separately.
pub(super) fn write_content(out: &mut Writer, value: &Value) {
    match value {
        Value::Null => out.byte(0),
        Value::Bool(value) => out.byte(1 + u8::from(*value)),
        Value::Int(number) => out.signed(*number),
        Value::Float(number) => out.u64_le(number.to_bits()),
        Value::String(text) => out.str(text),
        Value::Bytes(raw) => out.bytes(raw),
        Value::List(values) => {
            out.count(values.len(), VALUE_BYTES);
            for value in values {
                write(out, value);
            }
        }
        Value::Map(values) => {
            out.count(values.len(), 1 + VALUE_BYTES);
            for (key, value) in values.iter() {
                out.str(key);
                write(out, value);
            }
        }
    }
}

pub(crate) fn read(input: &mut Reader<'_>) -> Result<Value, DecodeError> {
    let code = input.byte()?;
    read_sized(input, code)
}

/// Reads the content of a value whose type code is `code`, and enforces the size limit.
pub(super) fn read_sized(input: &mut Reader<'_>, code: u8) -> Result<Value, DecodeError> {
    let start = input.offset();
    let value = read_content(input, code, 0)?;
    if 1 + input.offset() - start > limits::VALUE_BYTES_MAX {
        return Err(input.exceeds(Limit::ValueBytes));
    }
    Ok(value)
}

fn read_at(input: &mut Reader<'_>, depth: usize) -> Result<Value, DecodeError> {
    if depth > limits::DEPTH_MAX {
        return Err(input.exceeds(Limit::ValueDepth));
    }
    let code = input.byte()?;
    read_content(input, code, depth)
}

fn read_content(input: &mut Reader<'_>, code: u8, depth: usize) -> Result<Value, DecodeError> {
    Ok(match code {
        SIMPLE => match input.byte()? {
            0 => Value::Null,
            1 => Value::Bool(false),
            2 => Value::Bool(true),
            _ => return Err(input.error("unknown kind of value")),
        },
        INT => Value::Int(input.signed()?),
        FLOAT => Value::Float(f64::from_bits(input.u64_le()?)),
        STRING => Value::String(input.str()?.to_owned()),
        BYTES => Value::Bytes(input.bytes()?.to_vec()),
        LIST => {
            let max = limits::VALUE_BYTES_MAX;
            let values = input.many_within(max, Limit::ValueBytes, VALUE_BYTES, |input, _| {
                read_at(input, depth + 1)
            })?;
            Value::List(values)
        }
        MAP => {
            let max = limits::VALUE_BYTES_MAX;
            let entries =
                input.many_within(max, Limit::ValueBytes, 1 + VALUE_BYTES, |input, before| {
                    let key = input.str()?;
                    let last = before.last();
                    if last.is_some_and(|(last, _): &(String, Value)| key <= last.as_str()) {
                        return Err(input.error("keys out of order"));
                    }
                    Ok((key.to_owned(), read_at(input, depth + 1)?))
                })?;
            Value::Map(ValueMap::from_sorted(entries))
        }
        _ => return Err(input.error("unknown kind of value")),
    })
}
