//! Reads keys, tokens and certificates from a file, or from the environment when the path is
//! `env:NAME`.

use std::io;
use std::path::Path;

/// The environment variable that `path` names, if it has the form `env:NAME`.
pub fn variable(path: &Path) -> Option<&str> {
    path.to_str()?.strip_prefix("env:")
}

/// Reads the secret at `path`, without a byte order mark or surrounding whitespace. Errors never quote the secret.
///
/// # Errors
/// If the file cannot be read or decoded, or the variable is unset.
pub fn read(path: &Path) -> io::Result<String> {
    Ok(read_untrimmed(path)?.trim().to_owned())
}

/// Like [`read`], but keeps whitespace, so that a parser's line numbers match the file.
///
/// # Errors
/// As [`read`].
pub fn read_untrimmed(path: &Path) -> io::Result<String> {
    let text = match variable(path) {
        Some(name) => std::env::var(name)
            .ok()
            .filter(|value| !value.is_empty())
            .ok_or_else(|| io::Error::other("environment variable is unset, empty or not UTF-8"))?,
        None => super::text::read_small(path)?,
    };
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}
