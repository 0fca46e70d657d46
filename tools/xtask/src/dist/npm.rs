//! The npm tarballs: the client library, the relay's launcher, and one relay binary per platform.

use super::{Binaries, VERSION, copy, stage};
use crate::process;
use crate::workspace::Workspace;
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

/// Packs `driftwood-sync`, which must have been built.
pub(super) fn pack_client(workspace: &Workspace, out: &Path) -> Result<()> {
    let folder = workspace.path("wasm");
    ensure!(
        folder.join("dist/core.wasm").is_file(),
        "the npm package is not built; run `cargo xtask build`"
    );
    ensure!(
        read_manifest(&folder)?["version"] == VERSION,
        "wasm/package.json must have the version of Cargo.toml, {VERSION}"
    );
    pack(workspace, &folder, out)
}

/// Packs the npm package `driftwood-relay`, a launcher, and one package with the relay binary for each platform in `all`.
/// The launcher lists only those platforms as optional dependencies.
pub(super) fn pack_relay(workspace: &Workspace, all: &[Binaries], out: &Path) -> Result<()> {
    let source = workspace.path("tools/packaging/relay");
    let mut manifest = read_manifest(&source)?;
    manifest["version"] = VERSION.into();
    for binaries in all {
        let name = pack_platform(workspace, binaries, out)?;
        let dependency = &mut manifest["optionalDependencies"][&name];
        ensure!(
            dependency.is_null(),
            "two targets produce the package {name}; choose one"
        );
        *dependency = VERSION.into();
    }
    let folder = stage(workspace, "driftwood-relay")?;
    for file in ["launcher.js", "README.md"] {
        copy(&source.join(file), &folder.join(file))?;
    }
    write_manifest(&folder, &manifest)?;
    pack(workspace, &folder, out)
}

/// Packs the npm package with the relay binary for one platform, and returns the package's name.
fn pack_platform(workspace: &Workspace, binaries: &Binaries, out: &Path) -> Result<String> {
    let (os, cpu) = (binaries.platform.os, binaries.platform.cpu);
    let name = format!("driftwood-relay-{os}-{cpu}");
    let mut manifest = json!({
        "name": name,
        "version": VERSION,
        "description": format!("The {os}-{cpu} binary of the package driftwood-relay"),
        "license": env!("CARGO_PKG_LICENSE"),
        "os": [os],
        "cpu": [cpu],
        // Yarn would otherwise keep the binary in a zip file, where it cannot run.
        "preferUnplugged": true,
    });
    if os == "linux" {
        manifest["libc"] = json!(["glibc"]);
    }
    let folder = stage(workspace, &name)?;
    binaries.copy("driftwood-relay", &folder)?;
    write_manifest(&folder, &manifest)?;
    pack(workspace, &folder, out)?;
    Ok(name)
}

fn pack(workspace: &Workspace, folder: &Path, out: &Path) -> Result<()> {
    // The `prepack` script would build the package a second time.
    let mut npm = workspace.npm(&["pack", "--ignore-scripts", "--loglevel=warn"]);
    process::run(npm.arg("--pack-destination").arg(out).current_dir(folder))
}

fn read_manifest(folder: &Path) -> Result<Value> {
    let file = folder.join("package.json");
    let context = || format!("cannot read {}", file.display());
    serde_json::from_slice(&fs::read(&file).with_context(context)?).with_context(context)
}

fn write_manifest(folder: &Path, manifest: &Value) -> Result<()> {
    let file = folder.join("package.json");
    fs::write(&file, format!("{manifest:#}\n"))
        .with_context(|| format!("cannot write {}", file.display()))
}
