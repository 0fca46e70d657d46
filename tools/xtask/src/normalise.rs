//! Gives equivalent instructions of a wasm module the same bytes, which improves gzip compression.
//!
//! Most instructions access the stack frame, but the local that points to it has a different index in each function. This pass
//! renumbers the locals so that it has the same index, and clears the alignment hints of integer accesses. Neither changes what
//! a valid module does, whichever compiler wrote it.

use crate::wasm;
use anyhow::{Context, Result, bail};
use std::ops::Range;
use wasmparser::{FunctionBody, Operator, Parser, Payload, RefType, ValType};

/// The index of the frame pointer. The gap below it is filled with unused locals, which a baseline compiler must initialise.
const FRAME: usize = 7;

const I32: u8 = 0x7f;

/// Returns the module with normalised code. wasm-opt renumbers the locals whenever it writes a module, so it must run first.
///
/// # Errors
/// The input is not a valid module, or has a type that Rust does not emit.
pub(crate) fn code(module: &[u8]) -> Result<Vec<u8>> {
    let (mut types, mut parameters, mut bodies) = (Vec::new(), Vec::new(), Vec::new());
    for payload in Parser::new(0).parse_all(module) {
        match payload.context("reading the WebAssembly module")? {
            Payload::TypeSection(section) => {
                for signature in section.into_iter_err_on_gc_types() {
                    types.push(signature?.params().len());
                }
            }
            Payload::FunctionSection(section) => {
                for index in section {
                    parameters.push(types[index? as usize]);
                }
            }
            Payload::CodeSectionEntry(body) => {
                bodies.push(Body::read(&body, parameters[bodies.len()])?.write(module));
            }
            _ => {}
        }
    }
    wasm::with_code(module, &bodies)
}

struct Body {
    parameters: usize,
    /// The types of the locals that follow the parameters.
    types: Vec<u8>,
    /// Each instruction's position in the module, and the local that it names.
    instructions: Vec<(Range<usize>, Option<usize>)>,
    /// The first local after a read of a global, which is usually the stack pointer. A wrong guess only costs bytes.
    frame: Option<usize>,
}

impl Body {
    fn read(body: &FunctionBody<'_>, parameters: usize) -> Result<Self> {
        let mut types = Vec::new();
        for group in body.get_locals_reader()? {
            let (count, kind) = group?;
            types.resize(types.len() + count as usize, type_code(kind)?);
        }
        let (mut instructions, mut frame, mut has_read_global) = (Vec::new(), None, false);
        let mut reader = body.get_operators_reader()?;
        while !reader.eof() {
            let (operator, start) = reader.read_with_offset()?;
            has_read_global |= matches!(operator, Operator::GlobalGet { .. });
            let local = match operator {
                Operator::LocalGet { local_index }
                | Operator::LocalSet { local_index }
                | Operator::LocalTee { local_index } => Some(local_index as usize),
                _ => None,
            };
            frame = frame.or(local.filter(|_| has_read_global));
            instructions.push((start as usize..reader.original_position() as usize, local));
        }
        Ok(Self {
            parameters,
            types,
            instructions,
            frame,
        })
    }

    /// Returns the new index of each local. The indices are distinct, and parameters keep theirs.
    fn indices(&self) -> Vec<usize> {
        let frame = self.frame.filter(|&it| self.parameters <= it.min(FRAME));
        let mut indices: Vec<usize> = (0..self.parameters + self.types.len()).collect();
        let mut locals: Vec<(usize, &u8)> = (self.parameters..).zip(&self.types).collect();
        locals.sort_by_key(|&(_, &kind)| kind != I32);
        let mut next = self.parameters;
        for (local, &kind) in locals {
            if frame == Some(local) {
                indices[local] = FRAME;
                continue;
            }
            if frame.is_some() && (kind != I32 || next == FRAME) {
                next = next.max(FRAME + 1);
            }
            indices[local] = next;
            next += 1;
        }
        indices
    }

    fn write(&self, module: &[u8]) -> Vec<u8> {
        let indices = self.indices();
        let mut types = vec![I32; indices.iter().max().map_or(0, |last| last + 1)];
        for (&index, &kind) in indices[self.parameters..].iter().zip(&self.types) {
            types[index] = kind;
        }
        let groups = types[self.parameters..].chunk_by(u8::eq);
        let mut code = Vec::new();
        wasm::leb128(&mut code, groups.clone().count());
        for group in groups {
            wasm::leb128(&mut code, group.len());
            code.push(group[0]);
        }
        for (position, local) in &self.instructions {
            match (&module[position.clone()], local) {
                ([opcode, ..], Some(local)) => {
                    code.push(*opcode);
                    wasm::leb128(&mut code, indices[*local]);
                }
                // These are the integer loads and stores, with an alignment of up to 2^3 bytes.
                (
                    [
                        opcode @ (0x28 | 0x29 | 0x2c..=0x37 | 0x3a..=0x3e),
                        ..=3,
                        offset @ ..,
                    ],
                    _,
                ) => {
                    code.extend([*opcode, 0]);
                    code.extend(offset);
                }
                (other, _) => code.extend(other),
            }
        }
        code
    }
}

fn type_code(kind: ValType) -> Result<u8> {
    Ok(match kind {
        ValType::I32 => I32,
        ValType::I64 => 0x7e,
        ValType::F32 => 0x7d,
        ValType::F64 => 0x7c,
        ValType::V128 => 0x7b,
        ValType::Ref(RefType::EXTERNREF) => 0x6f,
        ValType::Ref(other) => bail!("the module has a local of the unsupported type {other}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// Two empty functions, with no parameter and with two.
    const MODULE: &[u8] = b"\0asm\x01\0\0\0\
        \x01\x09\x02\x60\0\0\x60\x02\x7f\x7f\0\
        \x03\x03\x02\0\x01\
        \x0a\x07\x02\x02\0\x0b\x02\0\x0b";

    /// A body that copies the stack pointer to the local `frame`, and loads an `i64` from there into the next local.
    fn body(i32_locals: u8, frame: u8, alignment: u8) -> Vec<u8> {
        let locals = [2, i32_locals, I32, 1, 0x7e];
        let load = [0x23, 0, 0x22, frame, 0x29, alignment, 8];
        [&locals[..], &load, &[0x21, frame + 1, 0x0b]].concat()
    }

    #[test]
    fn equivalent_functions_get_the_same_instructions() {
        let module = wasm::with_code(MODULE, &[body(1, 0, 3), body(1, 2, 2)]).unwrap();
        let module = code(&module).unwrap();
        let (functions, frame) = (wasm::functions(&module).unwrap(), FRAME as u8);
        assert_eq!(functions[0].code, body(frame + 1, frame, 0));
        assert_eq!(functions[1].code, body(frame - 1, frame, 0));
    }

    #[test]
    fn locals_stay_distinct_whichever_is_taken_for_the_frame_pointer() {
        for (parameters, count) in (0..2 * FRAME).flat_map(|n| [(n, 2), (n, 3 * FRAME)]) {
            for frame in (0..parameters + count).map(Some).chain([None]) {
                let body = Body {
                    parameters,
                    types: [I32, 0x7e, I32].repeat(count)[..count].to_vec(),
                    instructions: Vec::new(),
                    frame,
                };
                let indices = body.indices();
                assert!(indices[..parameters].iter().copied().eq(0..parameters));
                assert_eq!(BTreeSet::from_iter(indices).len(), parameters + count);
            }
        }
    }
}
