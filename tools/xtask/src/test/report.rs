//! Collects the results of the steps and prints the summary.

use super::failures::{self, Failure};
use super::steps::{STEPS, Step, Tier};
use super::turns::{Audience, End};
use crate::tally::{Suite, Tally};
use std::mem;
use std::time::Instant;

/// The summary quotes this many failures of a step, and names up to [`NAMED_FAILURES`] more.
const QUOTED_FAILURES: usize = 3;
const NAMED_FAILURES: usize = 10;

/// The result of one step.
struct Verdict {
    name: &'static str,
    end: End,
    suites: Vec<Suite>,
    /// Empty unless the step failed.
    failures: Vec<Failure>,
}

impl Verdict {
    /// A test step fails if its output reports no tests or a failed test, even if the runner exited successfully.
    fn of(step: &Step, mut end: End, lines: &[String]) -> Self {
        let mut suites = Vec::new();
        if let (Some(count), End::Ran { ok, .. }) = (step.suites, &mut end) {
            suites = count(lines);
            *ok &= !suites.is_empty() && suites.iter().all(|suite| suite.tally.failed == 0);
        }
        let failures = match end {
            End::Ran { ok: false, .. } => failures::parse(lines),
            _ => Vec::new(),
        };
        Self {
            name: step.name,
            end,
            suites,
            failures,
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

    /// The step's test counts. A skipped step counts as one skipped test, and a failed step as at least one failed test.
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

/// Prints each step's output and builds the summary.
pub(super) struct Report {
    started: Instant,
    steps: usize,
    /// The output of the current step.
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
        let lines = mem::take(&mut self.lines);
        let verdict = Verdict::of(step, end, &lines);
        let has_run = matches!(verdict.end, End::Ran { .. });
        if has_run && step.suites.is_some() && verdict.suites.is_empty() {
            println!("No test was run");
        }
        let (word, seconds, good) = (verdict.word(), verdict.seconds(), verdict.is_good());
        println!("-- {}: {word} ({seconds:.1} s)", step.name);
        self.verdicts.push(verdict);
        good
    }
}

impl Report {
    pub(super) fn start(steps: usize) -> Self {
        Self {
            started: Instant::now(),
            steps,
            lines: Vec::new(),
            verdicts: Vec::new(),
        }
    }

    pub(super) fn failures(&self) -> Vec<&'static str> {
        let failed = self.verdicts.iter().filter(|verdict| verdict.has_failed());
        failed.map(|verdict| verdict.name).collect()
    }

    /// Returns the summary, whose last line is the test count that CI reads. If a whole `tier` ran, the summary also
    /// lists the steps of higher tiers, which did not run.
    ///
    /// Steps overlap, so the total time is less than the sum of the steps.
    pub(super) fn summary(&self, tier: Option<Tier>) -> String {
        let mut lines = vec!["\n== Summary ==".to_owned()];
        let mut total = Tally::default();
        for verdict in &self.verdicts {
            let (name, seconds, word) = (verdict.name, verdict.seconds(), verdict.word());
            lines.push(format!("{name:<14} {seconds:>7.1} s  {word}"));
            for suite in &verdict.suites {
                lines.push(format!("{:26} {}: {}", "", suite.name, suite.tally));
            }
            total.add(verdict.tally());
        }
        let seconds = self.started.elapsed().as_secs_f64();
        let (label, minutes) = ("total", seconds / 60.0);
        lines.push(format!("{label:<14} {seconds:>7.1} s  ({minutes:.1} min)"));
        lines.extend(tier.into_iter().flat_map(left_out));
        // Repeat the failures after the table, because a CI service may keep only the end of the log.
        let failed = || self.verdicts.iter().filter(|verdict| verdict.has_failed());
        for Verdict { name, failures, .. } in failed() {
            lines.push(format!("\n== Failures of {name} =="));
            let (quoted, others) = failures.split_at(failures.len().min(QUOTED_FAILURES));
            lines.extend(quoted.iter().flat_map(Failure::full));
            let named = others.iter().take(NAMED_FAILURES);
            lines.extend(named.map(|failure| failure.heading.clone()));
        }
        // The failures of the last step alone can fill what the service keeps.
        if failed().flat_map(|verdict| &verdict.failures).count() > 1 {
            for Verdict { name, failures, .. } in failed() {
                lines.push(format!("\n== First failure of {name} =="));
                lines.extend(failures.iter().take(1).flat_map(Failure::brief));
            }
        }
        if total != Tally::default() {
            lines.push(format!("\n{total}"));
        }
        lines.join("\n")
    }
}

/// Returns a paragraph for each tier above `tier`, with its command and the steps that it adds.
fn left_out(tier: Tier) -> impl Iterator<Item = String> {
    let higher = [(Tier::Gate, ""), (Tier::Full, "full scale, ")].into_iter();
    let higher = higher.filter(move |(other, _)| *other > tier);
    higher.map(|(other, extra)| {
        let steps = STEPS.iter().filter(|step| step.tier == other);
        let names = steps.map(|step| step.name).collect::<Vec<_>>().join(", ");
        let flag = other.name();
        format!("\nLeft to `cargo xtask test --{flag}`:\n  {extra}{names}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tally;
    use crate::test::steps::STEP;
    use std::time::Duration;

    #[test]
    fn step_fails_if_no_test_ran_or_one_failed() {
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

    #[test]
    fn the_summary_repeats_a_failure_and_adds_up_the_counts() {
        let mut report = Report::start(2);
        for (name, output) in [
            ("first", "Error: lost\n1 failed\n2 passed"),
            ("second", "4 passed"),
        ] {
            let step = Step {
                name,
                suites: Some(tally::playwright),
                ..STEP
            };
            output.lines().for_each(|line| report.line(line.to_owned()));
            let took = Duration::from_secs(90);
            report.end(&step, End::Ran { ok: true, took });
        }
        assert_eq!(report.failures(), ["first"]);
        let summary = report.summary(Some(Tier::Gate));
        let places = ["90.0 s  FAILED", "Error: lost"].map(|part| summary.find(part));
        assert!(places[0].is_some() && places.is_sorted(), "{summary}");
        assert!(summary.ends_with("\n6 passed, 1 failed"), "{summary}");
    }

    #[test]
    fn the_summary_ends_with_the_first_failures_of_several_steps() {
        let mut report = Report::start(2);
        for name in ["first", "second"] {
            for number in 1..=100 {
                report.line(format!("FAIL {name} > seed {number}"));
                report.line("AssertionError: lost".to_owned());
            }
            let took = Duration::ZERO;
            report.end(&Step { name, ..STEP }, End::Ran { ok: false, took });
        }
        let summary = report.summary(None);
        let end = "== First failure of first ==\nFAIL first > seed 1\n    AssertionError: lost\n\n\
                   == First failure of second ==\nFAIL second > seed 1\n    AssertionError: lost\n\n0 passed, 2 failed";
        assert!(summary.ends_with(end), "{summary}");
    }

    #[test]
    fn the_summary_names_the_steps_of_higher_tiers() {
        let [quick, gate, full] =
            [Tier::Quick, Tier::Gate, Tier::Full].map(|tier| left_out(tier).collect::<String>());
        assert!(quick.contains("--gate") && quick.contains("postgres") && quick.ends_with(&gate));
        assert!(gate.contains("--full") && gate.contains("mutants") && !gate.contains("postgres"));
        assert_eq!(full, "");
    }
}
