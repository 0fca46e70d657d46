//! Reports and limits the download size of the npm package.

use crate::wasm::{self, Function};
use crate::workspace::Workspace;
use anyhow::{Context, Result, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::{fs, iter};

/// The limit on the gzipped wasm and JavaScript. Keep it a little above the measured size, which varies between compiler versions.
const GZIP_MAX: usize = 1_082_000;

/// The files that every browser app loads. All others belong to optional entry points.
const CORE: [&str; 3] = ["core.wasm", "driftwood.js", "index.js"];

/// How many Rust modules the report lists separately.
const NAMED: usize = 25;

/// Prints the size of each file of the npm package, and the code size of each Rust module. `named` is the wasm module
/// with its function names.
pub(crate) fn report(workspace: &Workspace, named: &[u8]) -> Result<()> {
    print_files(workspace)?;
    print_modules(named)
}

/// Fails if the built package exceeds the size limit.
pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let total = print_files(workspace)?;
    ensure!(
        total <= GZIP_MAX,
        "the npm package is {total} bytes gzipped, above the limit of {GZIP_MAX} in tools/xtask/src/size.rs"
    );
    Ok(())
}

/// Returns the gzipped size of the files that every app loads.
fn print_files(workspace: &Workspace) -> Result<usize> {
    let dist = workspace.path("wasm/dist");
    let mut files = Vec::new();
    collect(&dist, &mut files)?;
    files.sort();
    let mut total = 0;
    println!("Package driftwood-sync:");
    for file in &files {
        let bytes = fs::read(file).with_context(|| format!("reading {}", file.display()))?;
        let packed = gzip(&[&bytes])?;
        if CORE.iter().any(|name| file.ends_with(name)) {
            total += packed;
        }
        let name = file.strip_prefix(&dist).unwrap_or(file).display();
        println!("  {name:<32} {:>9} bytes {packed:>9} gzip", bytes.len());
    }
    println!(
        "  {:<32} {:>9}       {total:>9} gzip",
        "total of the main entry point", ""
    );
    Ok(total)
}

/// Prints how much of the wasm code comes from each Rust module, including those of dependencies.
fn print_modules(named: &[u8]) -> Result<()> {
    let functions = wasm::functions(named)?;
    let mut modules: BTreeMap<String, Vec<&Function>> = BTreeMap::new();
    for function in &functions {
        let module = module_of(&function.name);
        modules.entry(module).or_default().push(function);
    }
    let mut sizes = Vec::new();
    for (module, functions) in &modules {
        let code: Vec<&[u8]> = functions.iter().map(|function| function.code).collect();
        sizes.push((gzip(&code)?, code.concat().len(), code.len(), module));
    }
    sizes.sort_unstable_by(|a, b| b.cmp(a));
    println!("core.wasm by module, each compressed separately:");
    for (packed, bytes, count, module) in sizes.iter().take(NAMED) {
        println!("  {module:<32} {bytes:>9} bytes {packed:>9} gzip {count:>6} functions");
    }
    let rest: usize = sizes.iter().skip(NAMED).map(|size| size.0).sum();
    println!("  {:<32} {:>9}       {rest:>9} gzip", "others", "");
    Ok(())
}

/// Extracts `crate::module` from a function name: `<driftwood_crdt::codec::varint::Reader>::str` gives `driftwood_crdt::codec`.
fn module_of(name: &str) -> String {
    // Remove the numeric prefix that the `order` module adds to function names for sorting.
    let name = name.trim_start_matches(|c: char| c.is_ascii_digit() || c == ' ');
    let name = name.trim_start_matches(['<', '&', '(', '[', '*']);
    let name = ["dyn ", "mut ", "const "]
        .iter()
        .fold(name, |name, start| name.trim_start_matches(start));
    let mut parts = name.split("::").map(|part| {
        let end = part.find(|c: char| !c.is_alphanumeric() && c != '_');
        &part[..end.unwrap_or(part.len())]
    });
    let first = parts.next().unwrap_or_default();
    match parts.next() {
        _ if first.is_empty() => "(glue)".to_owned(),
        Some(second) if second.starts_with(char::is_lowercase) => format!("{first}::{second}"),
        _ => first.to_owned(),
    }
}

fn collect(folder: &Path, files: &mut Vec<PathBuf>) -> Result<()> {
    let entries = fs::read_dir(folder)
        .with_context(|| format!("no package was built: {} is missing", folder.display()))?;
    for entry in entries {
        let path = entry?.path();
        let extension = path.extension().and_then(OsStr::to_str);
        if path.is_dir() {
            collect(&path, files)?;
        } else if iter::once("wasm")
            .chain(["js", "cjs"])
            .any(|wanted| extension == Some(wanted))
        {
            files.push(path);
        }
    }
    Ok(())
}

fn gzip(parts: &[&[u8]]) -> Result<usize> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    for part in parts {
        encoder.write_all(part)?;
    }
    Ok(encoder.finish()?.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn module_is_parsed_from_function_name() {
        for (name, module) in [
            (
                "driftwood_crdt::codec::delta::read",
                "driftwood_crdt::codec",
            ),
            (
                "<driftwood_crdt::dot::DotSet as core::clone::Clone>::clone",
                "driftwood_crdt::dot",
            ),
            ("alloc::vec::Vec<T,A>::push", "alloc::vec"),
            ("<&mut core::fmt::Formatter>::pad", "core::fmt"),
            ("driftwood_wasm::Client", "driftwood_wasm"),
            ("rawdocument_seed multivalue shim", "rawdocument_seed"),
            ("core[ed718c3d60ebd546]::fmt::write", "core::fmt"),
            ("", "(glue)"),
            (
                "000123 driftwood_sync::node::Node::handle",
                "driftwood_sync::node",
            ),
        ] {
            assert_eq!(module_of(name), module, "{name}");
        }
    }
}
