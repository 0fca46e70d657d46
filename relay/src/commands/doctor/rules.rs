//! Checks the file of `--rules`, and lists the documents that violate their schemas.

use super::Findings;
use crate::admin::Request;
use crate::admin::violations::Violations;
use crate::commands::maintenance;
use crate::server::rules::NO_CLAIMS;
use crate::server::setup;
use crate::settings::{Config, Options};

pub(super) fn file(
    options: &Options,
    has_tokens: bool,
    findings: &mut Findings<'_>,
) -> anyhow::Result<()> {
    // The check of the settings reports an invalid flag.
    if setup::encrypted_names(options).is_err() {
        return Ok(());
    }
    match setup::rules(options) {
        Ok(Some((_, rules))) if rules.reads_claims() && !has_tokens => findings.warn(NO_CLAIMS),
        Ok(Some((_, rules))) => findings.good(&format!("the rules are valid ({rules})")),
        Ok(None) => Ok(()),
        Err(error) => findings.wrong(&error.to_string()),
    }
}

pub(super) fn documents(
    config: &Config,
    options: &Options,
    findings: &mut Findings<'_>,
) -> anyhow::Result<()> {
    let Some(path) = (options.rules.as_ref()).filter(|_| setup::rules(options).is_ok()) else {
        return Ok(());
    };
    let request = Request::Violations {
        rules: std::path::absolute(path)?,
        plain_prefixes: options.plain_prefix.clone(),
    };
    let mut answer = Vec::new();
    if let Err(error) = maintenance::answer(config, options, request, &mut answer) {
        return findings.warn(&format!("cannot check the documents' schemas: {error:#}"));
    }
    let Violations {
        checked,
        count,
        listed,
    } = serde_json::from_slice(&answer)?;
    for (name, problem) in &listed {
        findings.warn(&format!("`{}` {problem}", name.escape_debug()))?;
    }
    match count - listed.len() {
        0 if count == 0 => findings.good(&format!("documents that pass their schemas: {checked}")),
        0 => Ok(()),
        more => findings.warn(&format!("{more} more documents have such problems")),
    }
}
