//! The npm tarballs: the client library, the relay's launcher, and one relay binary per platform.

use super::platform::Platform;
use super::{Binaries, VERSION, copy, copy_folder, notices, recreate, stage};
use crate::owner::Owner;
use crate::process;
use crate::workspace::Workspace;
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

pub(crate) const CLIENT: &str = "driftwood-sync";
pub(crate) const LAUNCHER: &str = "driftwood-relay";

/// The file name of a package's tarball. It omits the scope, so the manual's commands work with and without one.
pub(crate) fn tarball(unscoped_name: &str) -> String {
    format!("{unscoped_name}-{VERSION}.tgz")
}

/// The unscoped names of the binary packages that a release must have.
pub(crate) fn released_binaries() -> Result<Vec<String>> {
    Ok(Platform::released()?.iter().map(binary_package).collect())
}

fn binary_package(platform: &Platform) -> String {
    format!("{LAUNCHER}-{}-{}", platform.os, platform.cpu)
}

/// Replaces the content of `out` with the tarballs. The client must have been built.
pub(super) fn pack(
    workspace: &Workspace,
    owner: &Owner,
    all: &[Binaries],
    out: &Path,
) -> Result<()> {
    recreate(out)?;
    let packer = Packer {
        workspace,
        owner,
        out,
    };
    packer.client()?;
    packer.relay(all)
}

struct Packer<'a> {
    workspace: &'a Workspace,
    owner: &'a Owner,
    out: &'a Path,
}

impl Packer<'_> {
    fn client(&self) -> Result<()> {
        let source = self.workspace.path("wasm");
        ensure!(
            source.join("dist/core.wasm").is_file(),
            "the npm package is not built; run `cargo xtask build`"
        );
        ensure!(
            read_manifest(&source)?["version"] == VERSION,
            "wasm/package.json must have the version of Cargo.toml, {VERSION}"
        );
        let folder = stage(self.workspace, CLIENT)?;
        copy(&source.join("package.json"), &folder.join("package.json"))?;
        copy_folder(&source.join("dist"), &folder.join("dist"))?;
        self.copy_readme("wasm", &folder)?;
        self.pack(CLIENT, "wasm", &folder)
    }

    /// Packs the launcher, and one package with the relay binary for each platform in `all`. The launcher lists only those
    /// platforms as optional dependencies.
    fn relay(&self, all: &[Binaries]) -> Result<()> {
        const SOURCE: &str = "tools/packaging/relay";
        let source = self.workspace.path(SOURCE);
        let mut manifest = read_manifest(&source)?;
        manifest["version"] = VERSION.into();
        for binaries in all {
            let name = self.binary(binaries)?;
            let dependency = &mut manifest["optionalDependencies"][&name];
            ensure!(
                dependency.is_null(),
                "two targets produce the package {name}; choose one"
            );
            *dependency = VERSION.into();
        }
        let folder = stage(self.workspace, LAUNCHER)?;
        for file in ["binary.js", "launcher.js"] {
            copy(&source.join(file), &folder.join(file))?;
        }
        self.copy_readme(SOURCE, &folder)?;
        write(&folder.join("package.json"), &format!("{manifest:#}\n"))?;
        self.pack(LAUNCHER, SOURCE, &folder)
    }

    /// Packs the relay binary for one platform, and returns the package's name.
    fn binary(&self, binaries: &Binaries) -> Result<String> {
        let (os, cpu) = (binaries.platform.os, binaries.platform.cpu);
        let unscoped = binary_package(&binaries.platform);
        // npm's spam filter refuses such names without a scope, and anyone could claim the name of the next platform.
        let name = match &self.owner.npm_scope {
            Some(scope) => format!("@{scope}/{unscoped}"),
            None => unscoped.clone(),
        };
        let description = format!("The {os}-{cpu} binary of the package {LAUNCHER}");
        let mut manifest = json!({
            "name": name,
            "version": VERSION,
            "description": description,
            "license": env!("CARGO_PKG_LICENSE"),
            "os": [os],
            "cpu": [cpu],
            "publishConfig": { "access": "public" },
            // Yarn would otherwise keep the binary in a zip file, where it cannot run.
            "preferUnplugged": true,
        });
        if os == "linux" {
            manifest["libc"] = json!(["glibc"]);
        }
        let readme = format!(
            "# {name}\n\n{description}, the Driftwood sync server. Install `{LAUNCHER}`, which selects the binary for \
             your platform.\n\nMIT licence. `THIRD-PARTY.txt` has the licences of the libraries in the binary.\n"
        );
        let folder = stage(self.workspace, &unscoped)?;
        binaries.copy("driftwood-relay", &folder)?;
        notices(
            self.workspace,
            &binaries.platform,
            &["driftwood-relay"],
            &folder,
        )?;
        write(&folder.join("README.md"), &readme)?;
        write(&folder.join("package.json"), &format!("{manifest:#}\n"))?;
        self.pack(&unscoped, "relay", &folder)?;
        Ok(name)
    }

    /// Copies the README of a folder in the repository. Its links to other folders then point to the release's tag.
    fn copy_readme(&self, source: &str, folder: &Path) -> Result<()> {
        let mut text = fs::read_to_string(self.workspace.path(source).join("README.md"))
            .with_context(|| format!("cannot read {source}/README.md"))?;
        if let Some(repository) = &self.owner.repository {
            let to_root = "../".repeat(source.split('/').count());
            text = text.replace(
                &format!("]({to_root}"),
                &format!("]({repository}/blob/v{VERSION}/"),
            );
        }
        write(&folder.join("README.md"), &text)
    }

    /// Packs `folder`. `source` is the package's folder in the repository.
    fn pack(&self, unscoped_name: &str, source: &str, folder: &Path) -> Result<()> {
        if let Some(repository) = &self.owner.repository {
            // npm edits the manifest, because `serde_json` sorts keys and the order of the conditions in `exports` matters.
            let mut npm = self.workspace.npm(&["pkg", "set", "repository.type=git"]);
            npm.arg(format!("repository.url=git+{repository}.git"))
                .arg(format!("repository.directory={source}"))
                .arg(format!("homepage={repository}#readme"))
                .arg(format!("bugs.url={repository}/issues"));
            process::run(npm.current_dir(folder))?;
        }
        // The `prepack` script would build the package a second time.
        let mut npm = self
            .workspace
            .npm(&["pack", "--ignore-scripts", "--loglevel=warn"]);
        process::run(npm.current_dir(folder))?;
        let manifest = read_manifest(folder)?;
        let name = manifest["name"].as_str().unwrap_or(unscoped_name);
        let packed = tarball(&name.trim_start_matches('@').replace('/', "-"));
        copy(&folder.join(packed), &self.out.join(tarball(unscoped_name)))
    }
}

fn read_manifest(folder: &Path) -> Result<Value> {
    let file = folder.join("package.json");
    let context = || format!("cannot read {}", file.display());
    serde_json::from_slice(&fs::read(&file).with_context(context)?).with_context(context)
}

fn write(file: &Path, text: &str) -> Result<()> {
    fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
}
