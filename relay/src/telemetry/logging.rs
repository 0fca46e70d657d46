//! Logging to standard error: text on a terminal, JSON lines otherwise. Logs never contain document content or
//! tokens.

use std::fmt::Write as _;
use std::io::{self, IsTerminal as _, stderr};

use tracing_subscriber::filter::{LevelFilter, ParseError};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, fmt};

/// An invalid log filter.
#[derive(Debug, thiserror::Error)]
pub enum LevelError {
    /// A bare word that is not a log level. Treating it as a module name would silence all other logging.
    #[error(
        "`{0}` is not a log level; expected error, warn, info, debug, trace, off, or a filter such as \
         driftwood_relay=debug"
    )]
    Unknown(String),
    /// The filter has a syntax error.
    #[error(transparent)]
    Malformed(#[from] ParseError),
}

/// Installs the process-wide logger. `filter` is a level or a list of `target=level` directives.
///
/// # Errors
/// When the filter cannot be understood.
///
/// # Panics
/// When called twice.
pub fn start(filter: &str) -> Result<(), LevelError> {
    let filter = parse(filter)?;
    let registry = tracing_subscriber::registry().with(filter);
    if stderr().is_terminal() {
        registry
            .with(
                fmt::layer()
                    .with_writer(|| EscapingStderr)
                    .with_target(false),
            )
            .init();
    } else {
        registry
            .with(
                fmt::layer()
                    .json()
                    .flatten_event(true)
                    .with_writer(|| EscapingStderr),
            )
            .init();
    }
    Ok(())
}

/// Standard error, with DEL, the C1 controls and Unicode's line separators written as `\uXXXX`. JSON allows them
/// unescaped, but terminals execute them and log collectors split lines at them. Logged user and document names are
/// untrusted input.
struct EscapingStderr;

impl io::Write for EscapingStderr {
    /// The log formatter writes one whole line per call, so `line` never ends in the middle of a UTF-8 character.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut escaped = String::with_capacity(line.len());
        for character in String::from_utf8_lossy(line).chars() {
            if matches!(character, '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}') {
                write!(escaped, "\\u{:04x}", u32::from(character)).map_err(io::Error::other)?;
            } else {
                escaped.push(character);
            }
        }
        stderr().write_all(escaped.as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        stderr().flush()
    }
}

/// Parses a filter of a default level and `target=level` directives.
pub(crate) fn parse(filter: &str) -> Result<EnvFilter, LevelError> {
    let mut words = filter.split(',');
    let unknown = |word: &&str| {
        !word.is_empty() && !word.contains(['=', '[', ']']) && word.parse::<LevelFilter>().is_err()
    };
    if let Some(word) = words.find(unknown) {
        return Err(LevelError::Unknown(word.to_owned()));
    }
    // A level for `driftwood_relay` also applies to the network and store crates, unless the filter sets their levels
    // explicitly.
    let levels = filter
        .split(',')
        .filter_map(|word| word.strip_prefix("driftwood_relay="));
    let mut directives: Vec<_> = levels.map(|level| format!("driftwood={level}")).collect();
    directives.push(filter.to_owned());
    Ok(EnvFilter::try_new(directives.join(","))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relay_log_level_also_applies_to_its_network_and_store_crates() {
        let filter = parse("driftwood_relay=debug").expect("a filter");
        tracing::subscriber::with_default(tracing_subscriber::registry().with(filter), || {
            assert!(tracing::enabled!(target: "driftwood_store::backend", tracing::Level::DEBUG));
            assert!(!tracing::enabled!(target: "hyper", tracing::Level::DEBUG));
        });
    }

    #[test]
    fn unknown_log_level_is_refused() {
        for good in [
            "info",
            "WARN",
            "off",
            "driftwood_relay=debug",
            "warn,hyper=trace",
        ] {
            assert!(parse(good).is_ok(), "{good}");
        }
        for bad in ["nonsense", "info,nonsense", "driftwood_relay=nonsense"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
