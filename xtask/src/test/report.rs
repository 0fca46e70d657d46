//! What came of the steps, and the summary at the end.

use super::steps::Step;
use super::turns::{Audience, End};
use crate::tally::{Suite, Tally};
use std::mem;
use std::time::Duration;

/// How the compilers and test runners mark a failure.
const FAILURE_MARKS: [&str; 7] = [
    "FAIL",
    "✘",
    "✖",
    "panicked at",
    "Error:",
    "error:",
    "error[",
];

/// The most marked lines of a failed step that are repeated, and the number of its last lines.
const EXCERPT_LINES: usize = 20;

/// What came of one step.
struct Verdict {
    name: &'static str,
    end: End,
    suites: Vec<Suite>,
    excerpt: Vec<String>,
}

/// The first lines of a step's output that mark a failure, and its last lines.
fn excerpt(lines: &[String]) -> Vec<String> {
    let (head, tail) = lines.split_at(lines.len().saturating_sub(EXCERPT_LINES));
    let marked = (head.iter()).filter(|line| FAILURE_MARKS.iter().any(|mark| line.contains(mark)));
    let lines = marked.take(EXCERPT_LINES).chain(tail);
    lines.map(|line| line.chars().take(200).collect()).collect()
}

impl Verdict {
    /// A test runner that is content, but closes with no test at all or with one that failed, is not believed.
    fn of(step: &Step, mut end: End, lines: &[String]) -> Self {
        let mut suites = Vec::new();
        if let (Some(count), End::Ran { ok, .. }) = (step.suites, &mut end) {
            suites = count(lines);
            if suites.is_empty() {
                println!("No test was run");
            }
            *ok &= !suites.is_empty() && suites.iter().all(|suite| suite.tally.failed == 0);
        }
        Self {
            name: step.name,
            end,
            suites,
            excerpt: excerpt(lines),
        }
    }

    fn is_good(&self) -> bool {
        matches!(self.end, End::Ran { ok: true, .. })
    }

    fn has_failed(&self) -> bool {
        matches!(self.end, End::Ran { ok: false, .. })
    }

    fn word(&self) -> String {
        match self.end {
            End::Ran { ok: true, .. } => "ok".to_owned(),
            End::Ran { ok: false, .. } => "FAILED".to_owned(),
            End::Skipped { need } => format!("skipped: needs {need}"),
        }
    }

    fn seconds(&self) -> f64 {
        match self.end {
            End::Ran { took, .. } => took.as_secs_f64(),
            End::Skipped { .. } => 0.0,
        }
    }

    /// The tests of the step. A step that failed without a failing test, a lint say, counts as one itself, as does a skipped step.
    fn tally(&self) -> Tally {
        let mut tally = Tally::default();
        for suite in &self.suites {
            tally.add(suite.tally);
        }
        if self.has_failed() {
            tally.failed = tally.failed.max(1);
        }
        if matches!(self.end, End::Skipped { .. }) {
            tally.skipped = 1;
        }
        tally
    }
}

/// Prints the steps as they are taken, and keeps what came of them.
pub(super) struct Report {
    steps: usize,
    /// What the present step has written.
    lines: Vec<String>,
    verdicts: Vec<Verdict>,
}

impl Audience for Report {
    fn begin(&mut self, step: &Step) {
        let (number, of) = (self.verdicts.len() + 1, self.steps);
        println!("\n== {number}/{of} {}: {} ==", step.name, step.about);
    }

    fn line(&mut self, line: String) {
        println!("{line}");
        self.lines.push(line);
    }

    fn end(&mut self, step: &Step, end: End) -> bool {
        let verdict = Verdict::of(step, end, &mem::take(&mut self.lines));
        let (word, seconds, good) = (verdict.word(), verdict.seconds(), verdict.is_good());
        println!("-- {}: {word} ({seconds:.1} s)", step.name);
        self.verdicts.push(verdict);
        good
    }
}

impl Report {
    pub(super) fn of(steps: usize) -> Self {
        Self {
            steps,
            lines: Vec::new(),
            verdicts: Vec::new(),
        }
    }

    pub(super) fn failures(&self) -> Vec<&'static str> {
        let failed = self.verdicts.iter().filter(|verdict| verdict.has_failed());
        failed.map(|verdict| verdict.name).collect()
    }

    /// Prints the summary, whose last line is the plain count that CI reads. As steps run side by side, all of them `took` less
    /// than their sum.
    pub(super) fn print(&self, took: Duration) {
        // A CI service may keep only the end of the output.
        for verdict in self.verdicts.iter().filter(|verdict| verdict.has_failed()) {
            println!("\n== From the output of {} ==", verdict.name);
            println!("{}", verdict.excerpt.join("\n"));
        }
        println!("\n== Summary ==");
        let mut total = Tally::default();
        for verdict in &self.verdicts {
            let (name, seconds, word) = (verdict.name, verdict.seconds(), verdict.word());
            println!("{name:<12} {seconds:>7.1} s  {word}");
            for suite in &verdict.suites {
                println!("{:24} {}: {}", "", suite.name, suite.tally);
            }
            total.add(verdict.tally());
        }
        println!("{:<12} {:>7.1} s", "total", took.as_secs_f64());
        println!("\n{total}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tally;
    use crate::test::steps::STEP;

    #[test]
    fn an_excerpt_keeps_an_early_failure_and_the_end() {
        let mut lines: Vec<String> = (0..100)
            .map(|index| format!("test {index} ... ok"))
            .collect();
        lines[3] = "test 3 ... FAILED".to_owned();
        let expected = [&lines[3..4], &lines[100 - EXCERPT_LINES..]].concat();
        assert_eq!(excerpt(&lines), expected);
    }

    #[test]
    fn a_runner_is_believed_only_with_tests_that_passed() {
        let step = Step {
            suites: Some(tally::playwright),
            ..STEP
        };
        let good = |ok, line: &str| {
            let took = Duration::ZERO;
            Verdict::of(&step, End::Ran { ok, took }, &[line.to_owned()]).is_good()
        };
        assert!(good(true, "6 passed (12.3s)"));
        assert!(!good(false, "6 passed (12.3s)"));
        assert!(!good(true, "1 failed"));
        assert!(!good(true, "Nothing to do"));
    }
}
