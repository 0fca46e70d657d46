//! Explains why a file that a person edited is not JSON or TOML, without quoting it.

use serde::de::IgnoredAny;

/// The first syntax error in `text` and its remedy; `None` if the text is JSON.
pub(crate) fn json_problem(text: &str) -> Option<String> {
    let error = serde_json::from_str::<serde_json::Value>(text).err()?;
    if text.trim().is_empty() {
        return Some("the file is empty".into());
    }
    if error.is_eof() {
        return Some(
            "the JSON ends too early; the file is truncated or lacks a closing bracket".into(),
        );
    }
    let (line, column) = (error.line(), error.column());
    let line_start: usize = text
        .split_inclusive('\n')
        .take(line.saturating_sub(1))
        .map(str::len)
        .sum();
    let at = (0..=line_start + column.saturating_sub(1)).rfind(|&at| text.is_char_boundary(at));
    let (before, rest) = text.split_at(at.unwrap_or_default());
    if let Some(problem) = rest.chars().next().and_then(|it| pasted(it, line)) {
        return Some(problem);
    }
    let follows_value = serde_json::from_str::<IgnoredAny>(before).is_ok();
    let trailing_comma =
        |line| format!("line {line} has a trailing comma, which JSON does not allow; remove it");
    Some(match rest.chars().next() {
        Some('}' | ']') if before.trim_end().ends_with(',') => {
            trailing_comma(before.trim_end().lines().count())
        }
        Some(',') if follows_value && rest[1..].trim().is_empty() => trailing_comma(line),
        Some('/' | '#') => {
            format!("line {line} has a comment, which JSON does not allow; remove it")
        }
        Some('\'') => format!("line {line} has single quotes; JSON needs double quotes"),
        _ if follows_value => format!("line {line} has more text after the end of the JSON value"),
        // The parser's syntax errors contain only a position.
        _ => format!("invalid JSON: {error}"),
    })
}

/// Explains a TOML error that a pasted character, such as a typographic quote, has caused. Searches the error's line up to the
/// end of the error's span.
pub(crate) fn toml_problem(text: &str, error: &toml::de::Error) -> Option<String> {
    let span = error.span()?;
    let before = text.get(..span.start)?;
    let (line, start) = (
        before.split('\n').count(),
        before.rfind('\n').map_or(0, |at| at + 1),
    );
    let characters = text[start..]
        .char_indices()
        .take_while(|&(at, it)| start + at <= span.end && it != '\n');
    // Stop at the first quote, because a TOML string may contain any character.
    characters
        .take_while(|(_, it)| !matches!(it, '"' | '\''))
        .find_map(|(_, it)| pasted(it, line))
}

/// Describes `character` if it is typical of text pasted from a web page or a word processor.
fn pasted(character: char, line: usize) -> Option<String> {
    let is_space = character.is_whitespace() && !character.is_ascii();
    match character {
        '`' => Some(format!("line {line} has a Markdown code fence; remove it")),
        '‘' | '’' | '“' | '”' => Some(format!(
            "line {line} has typographic quotes; use straight double quotes"
        )),
        _ if is_space || matches!(character, '\u{200b}' | '\u{feff}') => {
            let code = u32::from(character);
            Some(format!(
                "line {line} has the invisible character U+{code:04X}; remove it"
            ))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_error_reports_cause_and_line_without_quoting_the_input() {
        for (text, expected) in [
            ("", "the file is empty"),
            (" \r\n", "the file is empty"),
            ("{\"k\": \"sesame\"", "ends too early"),
            ("{\"k\": \"sesame\",}", "line 1 has a trailing comma"),
            (
                "{\r\n\"k\": [\"sesame é\",\r\n\r\n]}",
                "line 2 has a trailing comma",
            ),
            ("{\"k\": \"sesame\"},\n", "line 1 has a trailing comma"),
            ("// sesame\n{}", "line 1 has a comment"),
            ("{\n\"é\": 1, /* sesame */ }", "line 2 has a comment"),
            ("{}\n# sesame", "line 2 has a comment"),
            ("```json\n{}\n```", "line 1 has a Markdown code fence"),
            ("{'k': 'sesame'}", "quotes"),
            ("{“k”: “sesame”}", "quotes"),
            ("{\u{a0}\"k\": \"sesame\"}", "U+00A0"),
            ("{}\n{\"k\": \"sesame\"}", "line 2 has more text"),
            ("{\"k\": \"sesame\n\"}", "invalid JSON: control character"),
            (
                "{\"k\": sesame}",
                "invalid JSON: expected value at line 1 column 7",
            ),
        ] {
            let problem = json_problem(text).expect(text);
            assert!(
                problem.contains(expected) && !problem.contains("sesame"),
                "{text}: {problem}"
            );
        }
        assert_eq!(json_problem("{\"url\": \"https://a/#,]\"}"), None);
    }
}
