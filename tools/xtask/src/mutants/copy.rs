//! A copy of the source in Cargo's target folder. Mutants are applied only there, never to the checkout.

use super::catalog::Mutant;
use crate::workspace::Workspace;
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

/// Some folders of the repository, as a separate Cargo workspace.
pub(super) struct Copy {
    pub(super) root: PathBuf,
    target: PathBuf,
}

impl Copy {
    /// Copies `folders` and the root manifest. Replaces an earlier copy with the same `name`.
    pub(super) fn make(workspace: &Workspace, name: &str, folders: &[&str]) -> Result<Self> {
        let folder = workspace.cache().join("mutants");
        let (root, target) = (folder.join(name), folder.join("target"));
        if root.exists() {
            fs::remove_dir_all(&root).context("removing the last copy of the source")?;
        }
        for name in folders.iter().chain(&["Cargo.toml", "Cargo.lock"]) {
            copy_tree(&workspace.path(name), &root.join(name))
                .with_context(|| format!("copying {name}"))?;
        }
        Ok(Self { root, target })
    }

    /// Changes the copy's manifest in `folder`.
    pub(super) fn change_manifest(
        &self,
        folder: &str,
        change: impl FnOnce(&mut toml::Table) -> Result<()>,
    ) -> Result<()> {
        let path = self.root.join(folder).join("Cargo.toml");
        let mut manifest: toml::Table = fs::read_to_string(&path)?.parse()?;
        change(&mut manifest).with_context(|| format!("changing {}", path.display()))?;
        Ok(fs::write(path, manifest.to_string())?)
    }

    /// Applies a mutant, calls `test` and restores the file.
    pub(super) fn with<T>(&self, mutant: &Mutant, test: impl FnOnce() -> Result<T>) -> Result<T> {
        let file = self.root.join(&mutant.file);
        let source =
            fs::read_to_string(&file).with_context(|| format!("reading {}", mutant.file))?;
        fs::write(&file, source.replacen(&mutant.find, &mutant.replace, 1))?;
        let result = test();
        fs::write(&file, source)?;
        result.with_context(|| format!("testing the mutant {}", mutant.name))
    }

    /// Runs a Cargo command in the copy.
    pub(super) fn cargo(&self, command: &mut Command) -> Result<Output> {
        command
            .current_dir(&self.root)
            .env("CARGO_TARGET_DIR", &self.target)
            // xtask turns incremental builds off, but consecutive mutants differ in only a few lines.
            .env("CARGO_INCREMENTAL", "1")
            .stdin(Stdio::null())
            .output()
            .context("cannot start cargo")
    }
}

fn copy_tree(from: &Path, to: &Path) -> Result<()> {
    if !from.is_dir() {
        // `fs::copy` keeps the modification time on macOS and Windows. Cargo would then reuse the last mutant's build.
        return Ok(fs::write(to, fs::read(from)?)?);
    }
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        if name != "node_modules" {
            copy_tree(&from.join(&name), &to.join(&name))?;
        }
    }
    Ok(())
}
