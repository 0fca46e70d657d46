//! The two names that only the project's owner can supply. `Cargo.toml` holds them, and only publishing requires them.

use crate::workspace::Workspace;
use anyhow::{Context, Result, ensure};
use std::fs;

/// The remedy for a missing name.
pub(crate) const HOW_TO_SET: &str = "In Cargo.toml, set `repository` under [workspace.package] to the \
    repository's https address, and `npm-scope` under [workspace.metadata.driftwood] to an npm user or organisation \
    that you own. See docs/internals/releasing.md";

pub(crate) struct Owner {
    /// The address of the repository's web page.
    pub(crate) repository: Option<String>,
    /// The scope of the npm packages that hold the relay's binaries, without the `@`.
    pub(crate) npm_scope: Option<String>,
}

impl Owner {
    pub(crate) fn read(workspace: &Workspace) -> Result<Self> {
        let manifest = fs::read_to_string(workspace.path("Cargo.toml"));
        Self::parse(&manifest.context("cannot read Cargo.toml")?)
    }

    fn parse(manifest: &str) -> Result<Self> {
        let manifest = toml::Value::Table(manifest.parse().context("cannot parse Cargo.toml")?);
        let text = |path: &str| {
            let value = path.split('.').try_fold(&manifest, |it, key| it.get(key))?;
            value.as_str().filter(|text| !text.is_empty())
        };
        let repository = text("workspace.package.repository").map(|address| {
            let page = address.trim_end_matches('/').trim_end_matches(".git");
            ensure!(
                page.starts_with("https://") && !page.contains([' ', '@', '#', '?']),
                "Cargo.toml: `repository` must be the https address of the repository's page, not \"{address}\""
            );
            Ok(page.to_owned())
        });
        let npm_scope = text("workspace.metadata.driftwood.npm-scope").map(|scope| {
            let name = scope.strip_prefix('@').unwrap_or(scope);
            let is_allowed = |c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '_' | '.');
            ensure!(
                !name.is_empty() && name.chars().all(is_allowed),
                "Cargo.toml: `npm-scope` must be the lower-case name of an npm user or organisation, not \"{scope}\""
            );
            Ok(name.to_owned())
        });
        Ok(Self {
            repository: repository.transpose()?,
            npm_scope: npm_scope.transpose()?,
        })
    }

    /// Returns the repository's address. Fails unless both names are set.
    pub(crate) fn require(&self) -> Result<&str> {
        let missing = match (&self.repository, &self.npm_scope) {
            (Some(repository), Some(_)) => return Ok(repository),
            (None, Some(_)) => "the repository's address is",
            (Some(_), None) => "the npm scope is",
            (None, None) => "the repository's address and the npm scope are",
        };
        anyhow::bail!("cannot publish: {missing} not set. {HOW_TO_SET}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(repository: &str, scope: &str) -> Result<Owner> {
        Owner::parse(&format!(
            "[workspace]\npackage.repository = '{repository}'\nmetadata.driftwood.npm-scope = '{scope}'"
        ))
    }

    #[test]
    fn publishing_names_each_missing_value() {
        for (repository, scope, missing) in [
            ("", "", "the repository's address and the npm scope are"),
            ("", "x", "the repository's address is"),
            ("https://127.0.0.1", "", "the npm scope is"),
        ] {
            let error = parse(repository, scope).unwrap().require().unwrap_err();
            let expected = format!("cannot publish: {missing} not set");
            assert!(error.to_string().starts_with(&expected), "{error}");
        }
    }

    #[test]
    fn names_are_normalised_or_refused() {
        let owner = parse("https://127.0.0.1/x.git", "@x").unwrap();
        assert_eq!(owner.require().unwrap(), "https://127.0.0.1/x");
        assert_eq!(owner.npm_scope.unwrap(), "x");
        assert!(parse("git@127.0.0.1:x.git", "").is_err());
        assert!(parse("https://token@127.0.0.1/x", "").is_err());
        assert!(parse("", "@").is_err());
        assert!(parse("", "X/y").is_err());
    }
}
