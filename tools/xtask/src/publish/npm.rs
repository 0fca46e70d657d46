//! Publishes the npm tarballs: the relay's binaries, then its launcher, then the client.

use crate::dist::{self, VERSION};
use crate::owner::HOW_TO_SET;
use crate::process;
use crate::workspace::Workspace;
use anyhow::{Context, Result, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;
use sha2::{Digest, Sha512};
use std::path::{self, Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, thread};

/// How long the registry may take to list a version that it has accepted.
const LISTING_TIMEOUT: Duration = Duration::from_mins(20);
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The options of `cargo xtask publish npm`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The folder with the tarballs
    #[arg(value_name = "DIR", default_value = "target/dist")]
    folder: PathBuf,
    /// Publish to this registry [default: the one in npm's configuration]
    #[arg(long, value_name = "URL")]
    registry: Option<String>,
    /// Sign a statement of provenance, which works only in CI
    #[arg(long)]
    provenance: bool,
}

struct Tarball {
    file: PathBuf,
    name: String,
    /// The checksum, in the form in which the registry reports it.
    integrity: String,
}

pub(super) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let folder = path::absolute(&args.folder)?;
    let read = |name: &str| Tarball::read(workspace, &folder, name);
    let (launcher, client) = (read(dist::npm::LAUNCHER)?, read(dist::npm::CLIENT)?);
    let mut binaries = Vec::new();
    for name in dist::npm::released_binaries()? {
        let tarball = read(&name)?;
        ensure!(
            tarball.name.starts_with('@'),
            "cannot publish: {name} was packed without an npm scope. {HOW_TO_SET}"
        );
        binaries.push(tarball);
    }

    let registry = Registry { workspace, args };
    let mut missing = Vec::new();
    for tarball in binaries.iter().chain([&launcher, &client]) {
        if registry.has(tarball)? {
            println!(
                "Skipped {}: version {VERSION} is already published",
                tarball.name
            );
        } else {
            missing.push(tarball);
        }
    }
    for tarball in missing {
        // npm silently skips an optional dependency that it cannot find, and the user's lock file then omits it.
        if tarball.name == launcher.name {
            binaries.iter().try_for_each(|it| registry.wait_for(it))?;
        }
        registry.publish(tarball)?;
    }
    Ok(())
}

impl Tarball {
    fn read(workspace: &Workspace, folder: &Path, name: &str) -> Result<Self> {
        let file_name = dist::npm::tarball(name);
        let file = folder.join(&file_name);
        let bytes = fs::read(&file).with_context(|| {
            format!(
                "cannot read {}. A release needs the tarballs of all platforms, which release.yml builds",
                file.display()
            )
        })?;
        let mut tar = workspace.command("tar");
        tar.current_dir(folder)
            .args(["-xzOf", &file_name, "package/package.json"]);
        let manifest: Value = process::read(&mut tar)
            .and_then(|text| text.parse().ok())
            .with_context(|| format!("{file_name} is not an npm package; pack it again"))?;
        ensure!(
            manifest["repository"]["url"].is_string(),
            "cannot publish: {name} was packed without the repository's address. {HOW_TO_SET}"
        );
        Ok(Self {
            file,
            name: manifest["name"].as_str().unwrap_or(name).to_owned(),
            integrity: format!("sha512-{}", BASE64_STANDARD.encode(Sha512::digest(bytes))),
        })
    }
}

struct Registry<'a> {
    workspace: &'a Workspace,
    args: &'a Args,
}

impl Registry<'_> {
    fn npm(&self, args: &[&str]) -> Command {
        let mut npm = self.workspace.npm(args);
        npm.args(
            self.args
                .registry
                .iter()
                .map(|url| format!("--registry={url}")),
        );
        npm
    }

    /// Whether the tarball is published. Fails if its version is published with other content.
    fn has(&self, tarball: &Tarball) -> Result<bool> {
        let spec = format!("{}@{VERSION}", tarball.name);
        let mut view = self.npm(&["view", &spec, "dist.integrity", "--json", "--prefer-online"]);
        let output = view.output().context("cannot start npm")?;
        let answer: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        if answer["error"]["code"] == "E404" {
            return Ok(false);
        }
        // npm 12 wraps the answer in an array.
        let Some(integrity) = answer.get(0).unwrap_or(&answer).as_str() else {
            let reason = String::from_utf8_lossy(&output.stderr);
            bail!("cannot ask the registry for {spec}:\n{reason}");
        };
        ensure!(
            integrity == tarball.integrity,
            "{spec} is already published with other content. To resume a release, use the tarballs of its first attempt. \
             Otherwise raise the version"
        );
        Ok(true)
    }

    fn wait_for(&self, tarball: &Tarball) -> Result<()> {
        let started = Instant::now();
        while !self.has(tarball)? {
            ensure!(
                started.elapsed() < LISTING_TIMEOUT,
                "the registry does not list {} yet; run this command again later to resume",
                tarball.name
            );
            println!("Waiting for the registry to list {}", tarball.name);
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    fn publish(&self, tarball: &Tarball) -> Result<()> {
        println!("Publish: {}", tarball.name);
        let mut npm = self.npm(&["publish", "--access=public"]);
        npm.args(self.args.provenance.then_some("--provenance"))
            .args(VERSION.contains('-').then_some("--tag=next"));
        // npm keeps the terminal, so that it can ask for a second factor.
        let status = npm
            .arg(&tarball.file)
            .status()
            .context("cannot start npm")?;
        ensure!(
            status.success(),
            "cannot publish {}; fix the error above, and run this command again to resume",
            tarball.name
        );
        Ok(())
    }
}
