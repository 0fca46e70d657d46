//! Collects the results of the steps and prints the summary.

use super::record::{Entry, Record};
use super::steps::{Step, Tier, STEPS};
use super::turns::{Audience, End};
use crate::tally::{Suite, Tally};
use anyhow::Result;
use std::mem;
use std::time::{Duration, Instant};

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

/// The summary quotes at most this many failure lines from a failed step's output, followed by this many final lines.
const EXCERPT_LINES: usize = 20;

/// The result of one step.
struct Verdict {
    name: &'static str,
    end: End,
    suites: Vec<Suite>,
    excerpt: Vec<String>,
    /// If this result is reused from an earlier run, the commit of that run.
    kept_from: Option<String>,
}

/// The first lines of a step's output that mark a failure, and its last lines.
fn excerpt(lines: &[String]) -> Vec<String> {
    let (head, tail) = lines.split_at(lines.len().saturating_sub(EXCERPT_LINES));
    let marked = (head.iter()).filter(|line| FAILURE_MARKS.iter().any(|mark| line.contains(mark)));
    let lines = marked.take(EXCERPT_LINES).chain(tail);
    lines.map(|line| line.chars().take(200).collect()).collect()
}

impl Verdict {
    /// A test step fails if its output reports no tests or a failed test, even if the runner exited successfully.
    fn of(step: &Step, mut end: End, lines: &[String]) -> Self {
        let mut suites = Vec::new();
        if let (Some(count), End::Ran { ok, .. }) = (step.suites, &mut end) {
            suites = count(lines);
            *ok &= !suites.is_empty() && suites.iter().all(|suite| suite.tally.failed == 0);
        }
        Self {
            name: step.name,
            end,
            suites,
            excerpt: excerpt(lines),
            kept_from: None,
        }
    }

    fn kept(step: &Step, entry: Entry) -> Self {
        let Entry {
            ok,
            took,
            commit,
            lines,
        } = entry;
        Self {
            kept_from: Some(commit),
            ..Self::of(step, End::Ran { ok, took }, &lines)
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

/// Prints each step's output, records its result, and builds the summary.
pub(super) struct Report {
    record: Record,
    started: Instant,
    /// The total duration of the earlier runs that this run continues.
    elapsed_earlier: Duration,
    /// The number of steps, including those whose result is reused from an earlier run.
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
        if let End::Ran { ok, took } = verdict.end {
            if step.suites.is_some() && verdict.suites.is_empty() {
                println!("No test was run");
            }
            let elapsed = self.elapsed_earlier + self.started.elapsed();
            let written = self.record.write(step.name, ok, took, &lines);
            if let Err(error) = written.and_then(|()| self.record.set_elapsed(elapsed)) {
                println!("Warning: a resumed run may repeat this step: {error:#}");
            }
        }
        let (word, seconds, good) = (verdict.word(), verdict.seconds(), verdict.is_good());
        println!("-- {}: {word} ({seconds:.1} s)", step.name);
        self.verdicts.push(verdict);
        good
    }
}

impl Report {
    /// Starts a report with the results reused from earlier runs (`kept`), and deletes the stored results of the `pending` steps.
    pub(super) fn start(
        record: Record,
        kept: Vec<(&Step, Entry)>,
        pending: &[&Step],
    ) -> Result<Self> {
        for step in pending {
            record.remove(step.name)?;
        }
        if !kept.is_empty() {
            println!("Keeping the earlier results of {} steps", kept.len());
        }
        let steps = kept.len() + pending.len();
        let kept = kept.into_iter();
        Ok(Self {
            started: Instant::now(),
            elapsed_earlier: record.elapsed(),
            record,
            steps,
            lines: Vec::new(),
            verdicts: kept
                .map(|(step, entry)| Verdict::kept(step, entry))
                .collect(),
        })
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
        let mut lines = Vec::new();
        // Repeat each failed step's output in the summary, because a CI service may keep only the end of the log.
        for verdict in self.verdicts.iter().filter(|verdict| verdict.has_failed()) {
            lines.push(format!("\n== From the output of {} ==", verdict.name));
            lines.extend_from_slice(&verdict.excerpt);
        }
        lines.push("\n== Summary ==".to_owned());
        let mut total = Tally::default();
        for verdict in &self.verdicts {
            let (name, seconds, word) = (verdict.name, verdict.seconds(), verdict.word());
            let origin = verdict.kept_from.as_ref();
            let origin = origin.map_or(String::new(), |commit| {
                format!(" (earlier run at {commit})")
            });
            lines.push(format!("{name:<14} {seconds:>7.1} s  {word}{origin}"));
            for suite in &verdict.suites {
                lines.push(format!("{:26} {}: {}", "", suite.name, suite.tally));
            }
            total.add(verdict.tally());
        }
        let mut took = self.started.elapsed();
        if self.verdicts.iter().any(|it| it.kept_from.is_some()) {
            lines.push(time_row("earlier runs", self.elapsed_earlier));
            lines.push(time_row("this run", took));
            took += self.elapsed_earlier;
        }
        lines.push(time_row("total", took));
        lines.extend(tier.into_iter().flat_map(left_out));
        lines.push(format!("\n{total}"));
        lines.join("\n")
    }
}

fn time_row(label: &str, time: Duration) -> String {
    let seconds = time.as_secs_f64();
    format!("{label:<14} {seconds:>7.1} s  ({:.1} min)", seconds / 60.0)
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

    #[test]
    fn output_excerpt_keeps_early_failure_line_and_last_lines() {
        let mut lines: Vec<String> = (0..100)
            .map(|index| format!("test {index} ... ok"))
            .collect();
        lines[3] = "test 3 ... FAILED".to_owned();
        let expected = [&lines[3..4], &lines[100 - EXCERPT_LINES..]].concat();
        assert_eq!(excerpt(&lines), expected);
    }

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
    fn a_continued_run_reports_earlier_failures_counts_and_time() {
        let folder = tempfile::tempdir().unwrap();
        let record = || Record::new(folder.path(), "abc");
        let [first, second] = ["first", "second"].map(|name| Step {
            name,
            suites: Some(tally::playwright),
            ..STEP
        });
        let finish = |report: &mut Report, step: &Step, output: &str| {
            output.lines().for_each(|line| report.line(line.to_owned()));
            let took = Duration::from_secs(90);
            report.end(step, End::Ran { ok: true, took })
        };
        let mut report = Report::start(record(), vec![], &[&first]).unwrap();
        report.elapsed_earlier = Duration::from_secs(600);
        assert!(!finish(
            &mut report,
            &first,
            "Error: lost\n1 failed\n2 passed"
        ));

        let kept = vec![(&first, record().read("first").unwrap())];
        let mut report = Report::start(record(), kept, &[&second]).unwrap();
        assert!(report.elapsed_earlier >= Duration::from_secs(600));
        assert!(finish(&mut report, &second, "4 passed"));
        assert_eq!(report.failures(), ["first"]);
        let summary = report.summary(Some(Tier::Gate));
        for part in [
            "Error: lost",
            "90.0 s  FAILED (earlier run at abc)",
            "\nearlier runs",
        ] {
            assert!(summary.contains(part), "{summary}");
        }
        assert!(summary.ends_with("\n6 passed, 1 failed"), "{summary}");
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
