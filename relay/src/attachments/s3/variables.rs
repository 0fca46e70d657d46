//! Reads the `AWS_*` environment variables. If a setting has several variable names, the first non-empty variable is used.

use anyhow::Context as _;
use reqwest::Url;

pub(super) fn text(names: &[&str]) -> Option<String> {
    names
        .iter()
        .filter_map(|name| Some(std::env::var(name).ok()?.trim().to_owned()))
        .find(|value| !value.is_empty())
}

pub(super) fn url(names: &[&str]) -> anyhow::Result<Option<Url>> {
    let Some((name, value)) = names.iter().find_map(|name| Some((name, text(&[name])?))) else {
        return Ok(None);
    };
    Url::parse(&value)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https") && url.password().is_none())
        .with_context(|| format!("{name} must be an http or https URL without a password"))
        .map(Some)
}

pub(super) fn flag(name: &str) -> anyhow::Result<bool> {
    match text(&[name]).map(|value| value.to_lowercase()).as_deref() {
        Some("true" | "1") => Ok(true),
        Some("false" | "0") | None => Ok(false),
        Some(_) => anyhow::bail!("{name} must be true or false"),
    }
}
