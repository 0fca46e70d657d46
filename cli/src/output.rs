//! All terminal output. It neutralises control characters, because collaborators control the content of notes.
//!
//! - A **line** always shows control characters as visible symbols.
//! - A **text** is unchanged in a pipe or file. On a terminal, only line breaks and tabs keep their effect.
//! - **JSON** escapes all control characters.

use std::fmt::{Display, Write as _};
use std::io::{self, ErrorKind, IsTerminal as _, Write};
use std::sync::LazyLock;

use indicatif::{MultiProgress, ProgressBar, ProgressFinish, ProgressStyle};
use serde_json::Value;

/// Standard output, or a buffer in tests.
pub(crate) struct Output<W> {
    out: W,
    is_terminal: bool,
}

/// Standard output.
#[allow(clippy::disallowed_methods)]
pub(crate) fn stdout() -> Output<io::StdoutLock<'static>> {
    let out = io::stdout().lock();
    let is_terminal = out.is_terminal();
    Output { out, is_terminal }
}

impl<W: Write> Output<W> {
    /// Prints a line.
    pub(crate) fn line(&mut self, line: impl Display) -> io::Result<()> {
        writeln!(self.out, "{}", one_line(&line.to_string()))
    }

    /// Prints a multi-line text without adding a final line break.
    pub(crate) fn text(&mut self, text: &str) -> io::Result<()> {
        if self.is_terminal {
            self.out.write_all(harmless(text).as_bytes())?;
        } else {
            self.out.write_all(text.as_bytes())?;
        }
        self.out.flush()
    }

    /// Prints JSON in one line.
    pub(crate) fn json(&mut self, value: &Value) -> io::Result<()> {
        writeln!(self.out, "{}", escaped(&value.to_string()))
    }

    pub(crate) fn pretty_json(&mut self, value: &Value) -> io::Result<()> {
        writeln!(self.out, "{}", escaped(&format!("{value:#}")))
    }
}

static BARS: LazyLock<MultiProgress> = LazyLock::new(MultiProgress::new);

/// Shows a progress bar on standard error, if that is a terminal. Dropping the bar clears it.
pub(crate) fn progress_bar(total: usize, unit: &'static str) -> ProgressBar {
    let style = ProgressStyle::with_template("{bar:30} {human_pos}/{human_len} {msg}, {eta} left")
        .expect("the template is valid");
    BARS.add(
        ProgressBar::new(total as u64)
            .with_style(style)
            .with_message(unit)
            .with_finish(ProgressFinish::AndClear),
    )
}

/// Prints a line on standard error.
#[allow(clippy::disallowed_methods)]
pub(crate) fn tell(line: impl Display) {
    // A closed standard error is no reason to stop.
    let _ = BARS.suspend(|| writeln!(io::stderr(), "{}", one_line(&line.to_string())));
}

/// Prints an error or warning on standard error.
pub(crate) fn complain(problem: impl Display) {
    tell(format_args!("driftwood: {problem}"));
}

/// Reports a completed change as text or JSON. An output error does not fail the command, because a script might then
/// repeat the change.
pub(crate) fn confirm(as_json: bool, words: &str, facts: &Value) {
    let mut out = stdout();
    let printed = if as_json {
        out.json(facts)
    } else {
        out.line(words)
    };
    match printed {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => complain(format_args!(
            "{words} (the command succeeded, but writing to standard output failed: {error})"
        )),
        _ => {}
    }
}

/// Replaces all control characters, including line breaks, with visible symbols. Tabs become spaces.
pub(crate) fn one_line(text: &str) -> String {
    let symbol = |c| match c {
        '\n' => '⏎',
        '\t' => ' ',
        c => symbol(c),
    };
    text.chars().map(symbol).collect()
}

/// Replaces control characters with visible symbols, except for line breaks and tabs.
fn harmless(text: &str) -> String {
    let kept = |c| match c {
        '\n' | '\t' => c,
        c => symbol(c),
    };
    // Convert CRLF first, so that its CR is not shown as a symbol.
    text.replace("\r\n", "\n").chars().map(kept).collect()
}

/// Escapes the control characters that JSON allows unescaped in strings.
fn escaped(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for c in json.chars() {
        if c.is_control() && c != '\n' {
            let _ = write!(escaped, "\\u{:04x}", u32::from(c));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Maps a control character to a visible symbol.
fn symbol(c: char) -> char {
    match c {
        '\0'..='\x1f' => char::from_u32(0x2400 + u32::from(c))
            .expect("Unicode has a symbol for each C0 control character"),
        '\x7f' => '␡',
        c if c.is_control() => char::REPLACEMENT_CHARACTER,
        c => c,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVIL: &str = "a\x1b[2J\u{9b}2J\x07\x7f\rb\tc\r\nd";

    fn printed(
        is_terminal: bool,
        print: fn(&mut Output<&mut Vec<u8>>) -> io::Result<()>,
    ) -> String {
        let mut out = Vec::new();
        let mut output = Output {
            out: &mut out,
            is_terminal,
        };
        print(&mut output).expect("there is room");
        String::from_utf8(out).expect("UTF-8")
    }

    #[test]
    fn single_line_output_replaces_all_control_characters() {
        for is_terminal in [true, false] {
            let line = printed(is_terminal, |out| out.line(EVIL));
            assert_eq!(line, "a␛[2J�2J␇␡␍b c␍⏎d\n");
        }
    }

    #[test]
    fn text_is_escaped_only_on_terminals() {
        assert_eq!(printed(false, |out| out.text(EVIL)), EVIL);
        assert_eq!(printed(true, |out| out.text(EVIL)), "a␛[2J�2J␇␡␍b\tc\nd");
    }

    #[test]
    fn json_escapes_control_characters() {
        let compact = printed(true, |out| out.json(&EVIL.into()));
        let pretty = printed(true, |out| out.pretty_json(&EVIL.into()));
        for text in [compact, pretty] {
            assert!(!text.trim_end().contains(char::is_control), "{text:?}");
            assert_eq!(serde_json::from_str::<Value>(&text).expect("JSON"), EVIL);
        }
    }
}
