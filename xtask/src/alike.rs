//! Code that does the same, in the same bytes: gzip finds again only what is equal.
//!
//! Most of a function loads from its frame and stores to it. But the local that points there has another number in each, after
//! however many parameters; and each access says how it is aligned, which changes nothing of what it does (WebAssembly Core
//! Specification 2.0, §4.4.7). So the frame gets one number in all functions, the locals of other types than `i32` those after
//! it, and no access promises any alignment.

use crate::wasm;
use anyhow::{bail, Context, Result};
use std::ops::{Range, RangeInclusive};
use wasmparser::{FunctionBody, Operator, Parser, Payload, RefType, ValType};

/// The number of the frame. Few functions have so many locals; those that are left out before it are declared and never used.
const FRAME: usize = 11;

/// The instructions that load and store. The byte after each is its alignment, if it is below [`NAMES_MEMORY`].
const ACCESSES: RangeInclusive<u8> = 0x28..=0x3e;
const NAMES_MEMORY: u8 = 0x40;

/// The type of most locals.
const I32: u8 = 0x7f;

/// The module with its code written so. wasm-opt numbers locals anew whenever it writes a module, so this comes after it.
///
/// # Errors
/// It is no module, or one with types that Rust does not make.
pub(crate) fn made_alike(module: &[u8]) -> Result<Vec<u8>> {
    let (mut types, mut parameters, mut code) = (Vec::new(), Vec::new(), Vec::new());
    for payload in Parser::new(0).parse_all(module) {
        match payload.context("reading the WebAssembly module")? {
            Payload::TypeSection(all) => {
                for function in all.into_iter_err_on_gc_types() {
                    types.push(function?.params().len());
                }
            }
            Payload::FunctionSection(all) => {
                for its_type in all {
                    parameters.push(types[its_type? as usize]);
                }
            }
            Payload::CodeSectionEntry(body) => {
                let function = Function::read(&body, parameters[code.len()])?;
                code.push(function.write(module));
            }
            _ => {}
        }
    }
    wasm::with_code(module, &code)
}

/// The code of a function, as far as it is about locals.
struct Function {
    parameters: usize,
    /// Those of the locals after the parameters.
    types: Vec<u8>,
    /// Where in the module each instruction is, and the local that it names.
    instructions: Vec<(Range<usize>, Option<usize>)>,
    /// The first local after a global was read, which is the stack pointer. A wrong guess costs bytes and no more.
    frame: Option<usize>,
}

impl Function {
    fn read(body: &FunctionBody<'_>, parameters: usize) -> Result<Self> {
        let mut types = Vec::new();
        for group in body.get_locals_reader()? {
            let (count, its_type) = group?;
            types.resize(types.len() + count as usize, type_code(its_type)?);
        }
        let (mut instructions, mut frame, mut is_frame_next) = (Vec::new(), None, false);
        let mut reader = body.get_operators_reader()?;
        while !reader.eof() {
            let (operator, start) = reader.read_with_offset()?;
            is_frame_next |= matches!(operator, Operator::GlobalGet { .. });
            let local = match operator {
                Operator::LocalGet { local_index }
                | Operator::LocalSet { local_index }
                | Operator::LocalTee { local_index } => Some(local_index as usize),
                _ => None,
            };
            frame = frame.or(local.filter(|_| is_frame_next));
            instructions.push((start..reader.original_position(), local));
        }
        Ok(Self {
            parameters,
            types,
            instructions,
            frame,
        })
    }

    /// The new number of each local; no two have the same, and parameters keep theirs.
    fn numbers(&self) -> Vec<usize> {
        let frame = self
            .frame
            .filter(|&frame| self.parameters <= frame.min(FRAME));
        let mut numbers: Vec<usize> = (0..self.parameters + self.types.len()).collect();
        let mut locals: Vec<(usize, &u8)> = (self.parameters..).zip(&self.types).collect();
        locals.sort_by_key(|&(_, &its_type)| its_type != I32);
        let mut next = self.parameters;
        for (local, &its_type) in locals {
            if frame == Some(local) {
                numbers[local] = FRAME;
                continue;
            }
            if its_type != I32 || next == FRAME {
                next = next.max(FRAME + 1);
            }
            numbers[local] = next;
            next += 1;
        }
        numbers
    }

    fn write(&self, module: &[u8]) -> Vec<u8> {
        let numbers = self.numbers();
        let mut types = vec![I32; numbers.iter().max().map_or(0, |last| last + 1)];
        for (&number, &its_type) in numbers[self.parameters..].iter().zip(&self.types) {
            types[number] = its_type;
        }
        let groups = types[self.parameters..].chunk_by(u8::eq);
        let mut code = Vec::new();
        wasm::leb128(&mut code, groups.clone().count());
        for group in groups {
            wasm::leb128(&mut code, group.len());
            code.push(group[0]);
        }
        for (place, local) in &self.instructions {
            match (&module[place.clone()], local) {
                ([instruction, ..], Some(local)) => {
                    code.push(*instruction);
                    wasm::leb128(&mut code, numbers[*local]);
                }
                ([access, ..NAMES_MEMORY, offset @ ..], _) if ACCESSES.contains(access) => {
                    code.extend([*access, 0]);
                    code.extend(offset);
                }
                (other, _) => code.extend(other),
            }
        }
        code
    }
}

fn type_code(its_type: ValType) -> Result<u8> {
    Ok(match its_type {
        ValType::I32 => I32,
        ValType::I64 => 0x7e,
        ValType::F32 => 0x7d,
        ValType::F64 => 0x7c,
        ValType::V128 => 0x7b,
        ValType::Ref(RefType::EXTERNREF) => 0x6f,
        ValType::Ref(other) => bail!("the module has a local of type {other}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// Two functions, of no parameter and of two, whose code is yet to come.
    const MODULE: &[u8] = b"\0asm\x01\0\0\0\
        \x01\x09\x02\x60\0\0\x60\x02\x7f\x7f\0\
        \x03\x03\x02\0\x01\
        \x0a\x07\x02\x02\0\x0b\x02\0\x0b";

    /// Declares locals, takes the stack pointer into one, and loads 64 bits from 8 after it into the next.
    fn code(narrow: u8, frame: u8, alignment: u8) -> Vec<u8> {
        let locals = [2, narrow, I32, 1, 0x7e];
        let load = [0x29, alignment, 8];
        [
            &locals[..],
            &[0x23, 0, 0x22, frame],
            &load,
            &[0x21, frame + 1, 0x0b],
        ]
        .concat()
    }

    #[test]
    fn functions_that_do_the_same_get_the_same_instructions() {
        let module = wasm::with_code(MODULE, &[code(1, 0, 3), code(1, 2, 2)]).unwrap();
        let module = made_alike(&module).unwrap();
        let (functions, frame) = (wasm::functions(&module).unwrap(), FRAME as u8);
        assert_eq!(functions[0].code, code(frame + 1, frame, 0));
        assert_eq!(functions[1].code, code(frame - 1, frame, 0));
    }

    #[test]
    fn no_two_locals_become_one_whatever_is_taken_for_the_frame() {
        for (parameters, count) in (0..2 * FRAME).flat_map(|n| [(n, 2), (n, 3 * FRAME)]) {
            for frame in (0..parameters + count).map(Some).chain([None]) {
                let function = Function {
                    parameters,
                    types: [I32, 0x7e, I32].repeat(count)[..count].to_vec(),
                    instructions: Vec::new(),
                    frame,
                };
                let numbers = function.numbers();
                assert!(numbers[..parameters].iter().copied().eq(0..parameters));
                assert_eq!(BTreeSet::from_iter(numbers).len(), parameters + count);
            }
        }
    }
}
