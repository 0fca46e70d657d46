//! Release platforms, under their Rust and npm names.

use crate::process;
use crate::workspace::Workspace;
use anyhow::{Context, Result};

/// The Rust target, and Node's `process.platform` and `process.arch`.
const SUPPORTED: [(&str, &str, &str); 7] = [
    ("x86_64-unknown-linux-gnu", "linux", "x64"),
    ("aarch64-unknown-linux-gnu", "linux", "arm64"),
    ("x86_64-apple-darwin", "darwin", "x64"),
    ("aarch64-apple-darwin", "darwin", "arm64"),
    ("x86_64-pc-windows-msvc", "win32", "x64"),
    ("x86_64-pc-windows-gnu", "win32", "x64"),
    ("aarch64-pc-windows-msvc", "win32", "arm64"),
];

/// The targets that `release.yml` builds.
const RELEASED: [&str; 5] = [
    "x86_64-unknown-linux-gnu",
    "aarch64-unknown-linux-gnu",
    "x86_64-apple-darwin",
    "aarch64-apple-darwin",
    "x86_64-pc-windows-msvc",
];

pub(super) struct Platform {
    pub(super) triple: &'static str,
    pub(super) os: &'static str,
    pub(super) cpu: &'static str,
}

impl Platform {
    pub(super) fn parse(target: &str) -> Result<Self> {
        let found = SUPPORTED.into_iter().find(|(triple, ..)| *triple == target);
        let (triple, os, cpu) = found.with_context(|| {
            let supported = SUPPORTED.map(|(triple, ..)| triple).join(", ");
            format!("unsupported release target {target}; expected one of {supported}")
        })?;
        Ok(Self { triple, os, cpu })
    }

    pub(super) fn released() -> Result<Vec<Self>> {
        RELEASED.into_iter().map(Self::parse).collect()
    }

    pub(super) fn host(workspace: &Workspace) -> Result<Self> {
        let host = process::read(workspace.command("rustc").arg("--print=host-tuple"));
        Self::parse(&host.context("`rustc --print=host-tuple` failed")?)
    }

    pub(super) fn executable(&self, program: &str) -> String {
        let suffix = if self.os == "win32" { ".exe" } else { "" };
        format!("{program}{suffix}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_target_of_the_release_workflow_can_be_packaged() {
        let workflow = include_str!("../../../../.github/workflows/release.yml");
        let targets = workflow
            .lines()
            .filter_map(|line| line.split_once(", target: "));
        let targets: Vec<_> = targets.map(|(_, it)| it.trim_end_matches(" }")).collect();
        assert_eq!(targets, RELEASED);
        let platforms = Platform::released().unwrap().into_iter();
        let files: Vec<_> = platforms
            .map(|it| it.executable(&format!("{}-{}", it.os, it.cpu)))
            .collect();
        assert_eq!(
            files,
            [
                "linux-x64",
                "linux-arm64",
                "darwin-x64",
                "darwin-arm64",
                "win32-x64.exe"
            ]
        );
    }
}
