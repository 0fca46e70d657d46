//! Extracts the failures from a step's output, so that the end of a log is enough to diagnose them.

use crate::tally::plain;

/// The number of lines that a failure keeps after its heading, besides those that name a seed.
const DETAIL_LINES: usize = 24;

/// The number of lines that a failure's brief form keeps after its heading, besides those that name a seed.
const BRIEF_LINES: usize = 5;

/// The number of lines about seeds that a failure keeps beyond those limits.
const SEED_LINES: usize = 2;

const LINE_CHARS: usize = 400;

/// One failed test or compiler error: the line that names it, and what the runner printed below.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Failure {
    pub(super) heading: String,
    details: Vec<String>,
}

impl Failure {
    pub(super) fn full(&self) -> Vec<String> {
        self.shortened(DETAIL_LINES)
    }

    pub(super) fn brief(&self) -> Vec<String> {
        self.shortened(BRIEF_LINES)
    }

    /// A Rust test prints its own output before its assertion, so a long failure is quoted from its panic on.
    fn shortened(&self, limit: usize) -> Vec<String> {
        let panic = self
            .details
            .iter()
            .position(|it| it.contains("panicked at"));
        let last_start = self.details.len().saturating_sub(limit);
        let (before, rest) = self.details.split_at(panic.unwrap_or(0).min(last_start));
        let (kept, after) = rest.split_at(rest.len().min(limit));
        let seeds = before.iter().chain(after).filter(|it| names_seed(it));
        let details = kept.iter().chain(seeds.rev().take(SEED_LINES));
        let details = details.map(|line| format!("    {line}"));
        [self.heading.clone()].into_iter().chain(details).collect()
    }
}

/// Returns the failures that the runners and compilers report in `output`. If there are none, its last lines stand for one.
pub(super) fn parse(output: &[String]) -> Vec<Failure> {
    let lines = output.iter().map(|line| plain(line));
    let lines = lines.filter(|line| !is_noise(line));
    let lines: Vec<String> = lines
        .map(|line| line.chars().take(LINE_CHARS).collect())
        .collect();
    let mut failures: Vec<Failure> = Vec::new();
    let (mut is_open, mut in_node_report) = (false, false);
    for line in &lines {
        if is_heading(line, in_node_report) {
            let (heading, details) = (line.clone(), Vec::new());
            failures.push(Failure { heading, details });
            is_open = true;
        } else if ends_failure(line) {
            is_open = false;
        } else if let Some(failure) = failures.last_mut().filter(|_| is_open) {
            failure.details.push(line.clone());
        }
        in_node_report |= line == NODE_REPORT;
    }
    if failures.is_empty() {
        failures.push(Failure {
            heading: "The output ends with:".to_owned(),
            details: lines[lines.len().saturating_sub(DETAIL_LINES)..].to_vec(),
        });
    }
    failures
}

/// Node marks a failed test when it ends, and repeats it with its error after this line.
const NODE_REPORT: &str = "✖ failing tests:";

fn is_heading(line: &str, in_node_report: bool) -> bool {
    let is_cargo = line.starts_with("---- ") && line.ends_with(" ----");
    let is_playwright = numbered(line, ") ").is_some_and(|title| title.contains(" › "));
    let is_vitest = line.starts_with("FAIL ") || line.contains("⎯ Unhandled Rejection ⎯");
    let is_vitest = is_vitest || line.contains("⎯ Uncaught Exception ⎯");
    let is_node = in_node_report && line.starts_with("✖ ");
    let is_compiler = line.starts_with("error[") || line.starts_with("error: ");
    let is_compiler = is_compiler && !is_cargo_verdict(line) || line.contains(": error TS");
    is_cargo || is_playwright || is_vitest || is_node || is_compiler
}

/// Whether Cargo only says that an earlier error has failed the command.
fn is_cargo_verdict(line: &str) -> bool {
    let verdicts = ["test failed", "doctest failed", "could not compile"];
    line.strip_prefix("error: ").is_some_and(|rest| {
        verdicts.iter().any(|it| rest.starts_with(it)) || numbered(rest, " target").is_some()
    })
}

fn ends_failure(line: &str) -> bool {
    let starts = ["failures:", "test result: ", "test at ", "⎯⎯⎯", "$ "];
    starts.iter().any(|start| line.starts_with(start))
        || numbered(line, " failed") == Some("")
        || is_cargo_verdict(line)
}

/// Empty lines, the frames of Rust's backtraces, and the frames of JavaScript libraries.
fn is_noise(line: &str) -> bool {
    let is_rust_frame = numbered(line, ": ").is_some_and(|it| it.contains("::"));
    let libraries = ["/rustc/", "node:", "node_modules"];
    let is_library = line.starts_with("at ") && libraries.iter().any(|it| line.contains(it));
    let is_hint = line == "stack backtrace:" || line.contains("RUST_BACKTRACE");
    line.is_empty() || is_rust_frame || is_library || is_hint
}

fn names_seed(line: &str) -> bool {
    line.to_lowercase().contains("seed")
}

/// If `line` starts with a number and `separator`, returns the rest.
fn numbered<'a>(line: &'a str, separator: &str) -> Option<&'a str> {
    let (number, rest) = line.split_once(separator)?;
    number.parse::<u32>().ok().map(|_| rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failures(output: &str) -> Vec<Failure> {
        parse(&output.lines().map(str::to_owned).collect::<Vec<_>>())
    }

    fn quoted(output: &str) -> Vec<String> {
        let lines = failures(output).into_iter().flat_map(|it| it.full());
        lines.map(|line| line.trim().to_owned()).collect()
    }

    #[test]
    fn a_talkative_rust_test_keeps_its_name_assertion_and_seed() {
        let output = format!(
            "test storm::ring ... FAILED\n\nfailures:\n\n---- storm::ring stdout ----\nring: DRIFTWOOD_SEED=7\n{}\n\
             thread 'storm::ring' panicked at relay/tests/relay/storm.rs:9:5:\nassertion failed: is_whole\n\
             stack backtrace:\n   0: core::panicking::panic\n\n\nfailures:\n    storm::ring\n\n\
             test result: FAILED. 1 passed; 1 failed\n\nerror: test failed, to rerun pass `--test relay`\n\
             error: 1 target failed:",
            "a step\n".repeat(100)
        );
        let [failure] = &failures(&output)[..] else {
            panic!("{:?}", failures(&output));
        };
        let brief = failure.brief().join("\n");
        assert!(brief.starts_with("---- storm::ring stdout ----"), "{brief}");
        assert!(brief.contains("assertion failed: is_whole"), "{brief}");
        assert!(brief.ends_with("DRIFTWOOD_SEED=7"), "{brief}");
        assert_eq!(failure.brief().len(), 1 + BRIEF_LINES + 1);
    }

    #[test]
    fn playwright_failures_end_at_its_summary() {
        let output = "  ✘  1 e2e/a.spec.ts:3:1 › tabs agree (1.0s)\n\n  1) e2e/a.spec.ts:3:1 › tabs agree ───\n\n\
             \x20   Error: expect(received).toBe(expected)\n\n    Expected: 2\n\n  1 failed\n    e2e/a.spec.ts:3:1 › tabs agree";
        assert_eq!(
            quoted(output),
            [
                "1) e2e/a.spec.ts:3:1 › tabs agree ───",
                "Error: expect(received).toBe(expected)",
                "Expected: 2"
            ]
        );
    }

    #[test]
    fn vitest_failures_end_at_their_rule() {
        let output = "⎯⎯⎯⎯⎯⎯⎯ Failed Tests 1 ⎯⎯⎯⎯⎯⎯⎯\n\n FAIL  test/a.test.ts > seed 4\nAssertionError: expected 1 to be 2\n\n\
             ⎯⎯⎯⎯⎯⎯⎯⎯[1/1]⎯\n\n Test Files  1 failed (1)";
        assert_eq!(
            quoted(output),
            [
                "FAIL  test/a.test.ts > seed 4",
                "AssertionError: expected 1 to be 2"
            ]
        );
    }

    #[test]
    fn node_failures_come_from_its_closing_report() {
        let output = "✖ purge (3ms)\n✔ login (1ms)\nℹ fail 1\n\n✖ failing tests:\n\ntest at a.test.mjs:3:1\n✖ purge (3ms)\n\
             \x20 AssertionError: 1 !== 2\n      at Test.run (node:internal/test_runner/test:796:25)";
        assert_eq!(quoted(output), ["✖ purge (3ms)", "AssertionError: 1 !== 2"]);
    }

    #[test]
    fn a_compiler_error_is_a_failure_but_cargos_verdict_is_not() {
        let output =
            "error[E0425]: cannot find value `x`\n --> a.rs:1:1\n\nerror: could not compile `a`";
        assert_eq!(
            quoted(output),
            ["error[E0425]: cannot find value `x`", "--> a.rs:1:1"]
        );
    }

    #[test]
    fn output_without_a_known_failure_is_quoted_from_its_end() {
        let output = "a line\n".repeat(100) + "the download is too large";
        let quoted = quoted(&output);
        assert_eq!(quoted.len(), 1 + DETAIL_LINES);
        assert_eq!(quoted.last().unwrap(), "the download is too large");
    }
}
