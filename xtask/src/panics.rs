//! Panics without words.
//!
//! Wherever the module could panic it has a message, a file and a line, and code that hands these on with the numbers that were
//! wrong. Nobody who meets one in a page can do more than reload it. So what only panics is made to say just that, and wasm-opt
//! then drops all that was passed. The compiler does the same with flags that are not stable.

use crate::wasm::{self, Function};
use anyhow::{ensure, Context, Result};
use std::collections::BTreeSet;
use std::ops::Range;
use wasmparser::{BinaryReader, DataKind, FunctionBody, Operator, Parser, Payload};

/// What every panic comes to, and what tells the page of one; that takes nothing and gives nothing.
const PANIC: &str = "::panicking::panic_fmt";
const REPORT: &str = "driftwood_wasm::raw::report_panic";

/// Instructions.
const UNREACHABLE: u8 = 0x00;
const NOP: u8 = 0x01;
const END: u8 = 0x0b;
const CALL: u8 = 0x10;

/// The module, in which a panic is reported at once. Nothing in it moves.
///
/// # Errors
/// It is no module, or has not the functions that this goes by.
pub(crate) fn wordless(module: &[u8]) -> Result<Vec<u8>> {
    let functions = wasm::functions(module)?;
    let named = |name: &str| {
        let found = functions
            .iter()
            .find(|function| function.name.contains(name));
        found.with_context(|| format!("the module has no function {name}"))
    };
    let panics = only_panicking(&functions, named(PANIC)?.index)?;
    // No locals.
    let mut stub = vec![0, CALL];
    wasm::leb128(&mut stub, named(REPORT)?.index as usize);
    stub.push(UNREACHABLE);
    let mut wordless = module.to_vec();
    for function in functions
        .iter()
        .filter(|function| panics.contains(&function.index))
    {
        let code = &mut wordless[function.start..][..function.code.len()];
        ensure!(code.len() > stub.len(), "{} is too short", function.name);
        code.fill(NOP);
        code[..stub.len()].copy_from_slice(&stub);
        code[code.len() - 1] = END;
    }
    for (address, bytes) in data(module)? {
        erase_locations(&mut wordless[bytes], address);
    }
    Ok(wordless)
}

/// The numbers of the one that panics, and of those that never return and call one of these.
fn only_panicking(functions: &[Function], panic: u32) -> Result<BTreeSet<u32>> {
    let mut endless = Vec::new();
    for function in functions {
        endless.extend(calls_if_endless(function.code)?.map(|calls| (function.index, calls)));
    }
    let mut panics = BTreeSet::from([panic]);
    loop {
        let (more, rest): (Vec<_>, _) = endless
            .into_iter()
            .partition(|(_, calls)| !panics.is_disjoint(calls));
        if more.is_empty() {
            return Ok(panics);
        }
        panics.extend(more.into_iter().map(|(index, _)| index));
        endless = rest;
    }
}

/// What a function calls, if it is sure that it never returns.
fn calls_if_endless(code: &[u8]) -> Result<Option<BTreeSet<u32>>> {
    let body = FunctionBody::new(BinaryReader::new(code, 0));
    let (mut calls, mut depth, mut is_stuck) = (BTreeSet::new(), 0, false);
    for operator in body.get_operators_reader()? {
        let operator = operator?;
        match &operator {
            Operator::End if depth == 0 => break,
            Operator::End => depth -= 1,
            Operator::Block { .. } | Operator::Loop { .. } | Operator::If { .. } => depth += 1,
            Operator::Call { function_index } => _ = calls.insert(*function_index),
            Operator::Br { relative_depth } | Operator::BrIf { relative_depth }
                if *relative_depth < depth => {}
            Operator::Br { .. }
            | Operator::BrIf { .. }
            | Operator::BrTable { .. }
            | Operator::Return
            | Operator::ReturnCall { .. }
            | Operator::ReturnCallIndirect { .. } => return Ok(None),
            _ => {}
        }
        is_stuck = matches!(operator, Operator::Unreachable);
    }
    Ok(is_stuck.then_some(calls))
}

/// What memory begins with: at which address, and where in the module it is.
fn data(module: &[u8]) -> Result<Vec<(usize, Range<usize>)>> {
    let mut all = Vec::new();
    for payload in Parser::new(0).parse_all(module) {
        let Payload::DataSection(segments) = payload? else {
            continue;
        };
        for segment in segments {
            let segment = segment?;
            let DataKind::Active { offset_expr, .. } = segment.kind else {
                continue;
            };
            if let Operator::I32Const { value } = offset_expr.get_operators_reader().read()? {
                let end = segment.range.end;
                all.push((usize::try_from(value)?, end - segment.data.len()..end));
            }
        }
    }
    Ok(all)
}

/// Puts zeros in the place of each `std::panic::Location` in data at this address, and of the name of its file. It is four
/// numbers: where that name is, how long it is without the zero after it, a line and a column.
fn erase_locations(data: &mut [u8], address: usize) {
    let file_at = |location: &[u8]| {
        let (numbers, _) = location.as_chunks();
        let [start, len] = [0, 1].map(|at| u32::from_le_bytes(numbers[at]) as usize);
        let start = start.checked_sub(address)?;
        let name = data.get(start..=start.checked_add(len)?)?;
        name.ends_with(b".rs\0").then_some(start..start + len)
    };
    let locations = (0..).zip(data.windows(16));
    let aligned = locations.filter(|(at, _)| (address + at).is_multiple_of(4));
    let found = aligned.filter_map(|(at, location)| Some([at..at + 16, file_at(location)?]));
    for bytes in found.flatten().collect::<Vec<_>>() {
        data[bytes].fill(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_can_do_nothing_else_counts_as_a_panic() {
        let codes: [&[u8]; 8] = [
            // The panic itself; one that calls the next; one that calls the panic.
            b"\0\0\x0b",
            b"\0\x10\x02\0\x0b",
            b"\0\x02\x40\x41\0\x0d\0\x0b\x10\0\0\x0b",
            // These may return: by `return`, by a branch out of everything, by the end of a block.
            b"\0\x41\0\x04\x40\x0f\x0b\x10\0\0\x0b",
            b"\0\x02\x40\x41\0\x0d\x01\x0b\x10\0\0\x0b",
            b"\0\x02\x40\x41\0\x0d\0\x10\0\0\x0b\x0b",
            // These never do, and do not panic: so it is with what throws.
            b"\0\x10\x03\0\x0b",
            b"\0\x10\x06\0\x0b",
        ];
        let functions = (0..).zip(codes).map(|(index, code)| Function {
            index,
            code,
            ..Function::default()
        });
        let panics = only_panicking(&functions.collect::<Vec<_>>(), 0).unwrap();
        assert_eq!(panics, BTreeSet::from([0, 1, 2]));
    }

    #[test]
    fn locations_go_and_other_strings_stay() {
        let numbers =
            |all: &[u32]| -> Vec<u8> { all.iter().flat_map(|n| n.to_le_bytes()).collect() };
        let (location, string) = (numbers(&[1_000, 4, 17, 9]), numbers(&[1_005, 7, 17, 9]));
        let mut data = [b"a.rs\0see b.rs...", &location[..], &string, &location].concat();
        erase_locations(&mut data, 1_000);
        assert_eq!(
            data,
            [b"\0\0\0\0\0see b.rs...", &[0; 16][..], &string, &[0; 16]].concat()
        );
    }
}
