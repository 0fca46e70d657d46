//! Reads and rewrites the sections of a WebAssembly module.

use anyhow::{Context, Result};
use std::collections::BTreeMap;
use wasmparser::{BinaryReader, Name, NameSectionReader, Parser, Payload, TypeRef};

/// Returns the module without its `name`, `producers` and `target_features` sections, which are not needed to run it.
pub(crate) fn bare(module: &[u8]) -> Result<Vec<u8>> {
    without(module, &["name", "producers", "target_features"])
}

fn without(module: &[u8], unwanted: &[&str]) -> Result<Vec<u8>> {
    map_sections(module, |payload, bytes| match payload {
        Payload::CustomSection(section) if unwanted.contains(&section.name()) => None,
        _ => Some(bytes),
    })
}

/// Returns the module with other function bodies.
pub(crate) fn with_code(module: &[u8], bodies: &[Vec<u8>]) -> Result<Vec<u8>> {
    let mut code = Vec::new();
    leb128(&mut code, bodies.len());
    for body in bodies {
        leb128(&mut code, body.len());
        code.extend_from_slice(body);
    }
    map_sections(module, |payload, bytes| match payload {
        Payload::CodeSectionStart { .. } => Some(&code),
        _ => Some(bytes),
    })
}

/// Replaces the content of each section, or drops the section if `map` returns `None`.
fn map_sections<'a>(
    module: &'a [u8],
    map: impl Fn(&Payload<'a>, &'a [u8]) -> Option<&'a [u8]>,
) -> Result<Vec<u8>> {
    let mut new = module
        .get(..8)
        .context("invalid WebAssembly module")?
        .to_vec();
    for payload in Parser::new(0).parse_all(module) {
        let payload = payload.context("reading the WebAssembly module")?;
        let Some((id, place)) = payload.as_section() else {
            continue;
        };
        if let Some(bytes) = map(&payload, &module[place.start as usize..place.end as usize]) {
            new.push(id);
            leb128(&mut new, bytes.len());
            new.extend_from_slice(bytes);
        }
    }
    Ok(new)
}

/// Appends an unsigned LEB128 number.
pub(crate) fn leb128(to: &mut Vec<u8>, mut number: usize) {
    while number > 0x7f {
        to.push(number as u8 | 0x80);
        number >>= 7;
    }
    to.push(number as u8);
}

/// Returns the module with its functions renamed. `names` follows the order of the code section.
///
/// # Errors
/// The input is not a valid module.
pub(crate) fn renamed(module: &[u8], names: &[String]) -> Result<Vec<u8>> {
    let imported = imports(module)?;
    let mut entries = Vec::new();
    leb128(&mut entries, names.len());
    for (index, name) in (imported as usize..).zip(names) {
        leb128(&mut entries, index);
        string(&mut entries, name);
    }
    let mut section = Vec::new();
    string(&mut section, "name");
    // Subsection 1 holds the function names.
    section.push(1);
    leb128(&mut section, entries.len());
    section.append(&mut entries);
    let mut renamed = without(module, &["name"])?;
    renamed.push(0);
    leb128(&mut renamed, section.len());
    renamed.append(&mut section);
    Ok(renamed)
}

fn string(to: &mut Vec<u8>, string: &str) {
    leb128(to, string.len());
    to.extend_from_slice(string.as_bytes());
}

/// Counts the imported functions, which take the lowest function indices.
fn imports(module: &[u8]) -> Result<u32> {
    let mut count = 0;
    for payload in Parser::new(0).parse_all(module) {
        if let Payload::ImportSection(imports) =
            payload.context("reading the WebAssembly module")?
        {
            for import in imports.into_imports() {
                count += u32::from(matches!(import?.ty, TypeRef::Func(_)));
            }
        }
    }
    Ok(count)
}

/// A function's name and body.
#[derive(Default)]
pub(crate) struct Function<'a> {
    pub(crate) name: String,
    pub(crate) code: &'a [u8],
}

/// Returns the module's functions in the order of the code section.
///
/// # Errors
/// The input is not a valid module.
pub(crate) fn functions(module: &[u8]) -> Result<Vec<Function<'_>>> {
    let imported = imports(module)?;
    let (mut code, mut names) = (Vec::new(), BTreeMap::new());
    for payload in Parser::new(0).parse_all(module) {
        match payload.context("reading the WebAssembly module")? {
            Payload::CodeSectionEntry(body) => code.push(body.range()),
            Payload::CustomSection(section) if section.name() == "name" => {
                let reader = BinaryReader::new(section.data(), section.data_offset());
                for part in NameSectionReader::new(reader) {
                    if let Name::Function(named) = part? {
                        for name in named {
                            let name = name?;
                            names.insert(name.index, name.name.to_owned());
                        }
                    }
                }
            }
            _ => {}
        }
    }
    let functions = (imported..).zip(code).map(|(index, code)| Function {
        name: names.remove(&index).unwrap_or_default(),
        code: &module[code.start as usize..code.end as usize],
    });
    Ok(functions.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A module with one exported, named function.
    const MODULE: &[u8] = b"\0asm\x01\0\0\0\
        \x01\x04\x01\x60\0\0\
        \x03\x02\x01\0\
        \x07\x05\x01\x01f\0\0\
        \x0a\x04\x01\x02\0\x0b\
        \0\x0f\x04name\x01\x08\x01\0\x05a::bc";

    #[test]
    fn function_names_can_be_read_stripped_and_restored() {
        let functions = functions(MODULE).unwrap();
        assert_eq!(functions.len(), 1);
        assert_eq!(functions[0].name, "a::bc");
        assert_eq!(functions[0].code, b"\0\x0b");
        let nameless = bare(MODULE).unwrap();
        assert_eq!(nameless, &MODULE[..MODULE.len() - 17]);
        let again = renamed(&nameless, &["a::bc".to_owned()]).unwrap();
        assert_eq!(again, MODULE);
        assert!(bare(b"\0as").is_err());
    }
}
