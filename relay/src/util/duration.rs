//! Durations as operators write them.

use std::time::Duration;

const UNITS: [(&str, u64); 4] = [("d", 86_400), ("h", 3_600), ("m", 60), ("s", 1)];

/// Parses whole seconds, such as `45s`, `20m`, `12h` or `30d`. It refuses `20M`, which humantime reads as months.
pub(crate) fn parse(text: &str) -> Option<Duration> {
    let duration = humantime::parse_duration(text).ok()?;
    (duration.subsec_nanos() == 0 && !text.contains('M')).then_some(duration)
}

/// Formats a duration in the largest unit of which it has at least two, rounded up.
pub(crate) fn format(duration: Duration) -> String {
    let seconds = duration.as_millis().div_ceil(1_000) as u64;
    let fitting = UNITS.iter().find(|(_, unit)| seconds >= 2 * unit);
    let (name, unit) = fitting.unwrap_or(&UNITS[3]);
    format!("{}{name}", seconds.div_ceil(*unit))
}

/// Formats whole seconds exactly and in words, so that nobody takes `6m` for six months.
pub(crate) fn words(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let fitting = UNITS
        .iter()
        .position(|(_, unit)| seconds.is_multiple_of(*unit));
    let index = fitting.unwrap_or(3);
    let (count, name) = (
        seconds / UNITS[index].1,
        ["day", "hour", "minute", "second"][index],
    );
    format!("{count} {name}{}", if count == 1 { "" } else { "s" })
}
