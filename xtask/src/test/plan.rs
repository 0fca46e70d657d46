//! Selects the steps to run, and the results of earlier runs to keep.

use super::record::{Entry, Record};
use super::steps::{Step, Tier, STEPS};
use anyhow::{Context, Result};

/// Which results of earlier runs are reused instead of running their steps again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reuse {
    Nothing,
    /// Reuse passed results from any commit. The dependencies of the remaining steps run again, because the source may
    /// have changed.
    Passed,
    /// Reuse passed and failed results from the current commit, so that no step runs twice.
    SameCommit,
}

pub(super) struct Plan {
    pub(super) kept: Vec<(&'static Step, Entry)>,
    pub(super) pending: Vec<&'static Step>,
}

impl Plan {
    pub(super) fn new(chosen: &[&'static Step], reuse: Reuse, record: &Record) -> Self {
        let is_reusable = |entry: &Entry| match reuse {
            Reuse::Nothing => false,
            Reuse::Passed => entry.ok,
            Reuse::SameCommit => entry.commit == record.commit(),
        };
        let reusable = |&step: &&'static Step| {
            let entry = record.read(step.name).filter(is_reusable)?;
            Some((step, entry))
        };
        let mut kept: Vec<_> = chosen.iter().filter_map(reusable).collect();
        let mut pending = chosen.to_vec();
        pending.retain(|step| !kept.iter().any(|(other, _)| other.name == step.name));
        if reuse == Reuse::Passed {
            pending = with_dependencies(|step| contains(&pending, step));
            kept.retain(|(step, _)| !contains(&pending, step));
        }
        Self { kept, pending }
    }
}

pub(super) fn named(name: &str) -> Result<&'static Step> {
    let step = STEPS.iter().find(|step| step.name == name);
    step.with_context(|| format!("unknown step \"{name}\"; see `cargo xtask test --list`"))
}

/// Returns the steps in `only` and their dependencies. If `only` is empty, returns the steps of `tier` and of lower tiers.
pub(super) fn choose(tier: Tier, only: &[String]) -> Result<Vec<&'static Step>> {
    if only.is_empty() {
        return Ok(with_dependencies(|step| step.tier <= tier));
    }
    let wanted: Vec<_> = only.iter().map(|name| named(name)).collect::<Result<_>>()?;
    Ok(with_dependencies(|step| contains(&wanted, step)))
}

fn with_dependencies(is_wanted: impl Fn(&Step) -> bool) -> Vec<&'static Step> {
    let mut steps: Vec<&Step> = Vec::new();
    // Dependencies precede their dependents, so one backward pass finds all of them.
    for step in STEPS.iter().rev() {
        if is_wanted(step) || steps.iter().any(|later| later.needs.contains(&step.name)) {
            steps.push(step);
        }
    }
    steps.reverse();
    steps
}

fn contains(steps: &[&Step], step: &Step) -> bool {
    steps.iter().any(|other| other.name == step.name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn names(steps: &[&'static Step]) -> Vec<&'static str> {
        steps.iter().map(|step| step.name).collect()
    }

    fn tier(tier: Tier) -> Vec<&'static Step> {
        choose(tier, &[]).unwrap()
    }

    /// Records `steps` at the commit "old". Only the step `failing` fails.
    fn recorded(steps: &[&Step], failing: &str) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        let record = Record::new(folder.path(), "old");
        for step in steps {
            let ok = step.name != failing;
            record.write(step.name, ok, Duration::ZERO, &[]).unwrap();
        }
        folder
    }

    #[test]
    fn only_flag_selects_a_step_and_its_dependencies() {
        let only = |name: &str| choose(Tier::Quick, &[name.to_owned()]).map(|steps| names(&steps));
        assert_eq!(only("fmt").unwrap(), ["fmt"]);
        assert_eq!(only("page").unwrap(), ["setup", "package", "page"]);
        assert!(only("hosts").unwrap().ends_with(&["pack", "hosts"]));
        assert!(only("none").is_err());
    }

    #[test]
    fn each_tier_includes_the_lower_tiers() {
        let tiers = [Tier::Quick, Tier::Gate, Tier::Full].map(|it| names(&tier(it)));
        let included = |name| tiers.each_ref().map(|steps| steps.contains(&name));
        assert_eq!(included("smoke"), [true, true, true]);
        assert_eq!(included("postgres"), [false, true, true]);
        assert_eq!(included("mutants"), [false, false, true]);
        assert_eq!(tiers[2].len(), STEPS.len());
    }

    #[test]
    fn continue_flag_runs_each_step_once_despite_a_failure() {
        let (quick, gate) = (tier(Tier::Quick), tier(Tier::Gate));
        let folder = recorded(&quick, "native");
        let plan = Plan::new(&gate, Reuse::SameCommit, &Record::new(folder.path(), "old"));
        let kept: Vec<_> = plan.kept.iter().map(|(step, _)| *step).collect();
        assert_eq!(names(&kept), names(&quick));
        assert!(plan.pending.iter().all(|step| step.tier == Tier::Gate));
        assert_eq!(kept.len() + plan.pending.len(), gate.len());
    }

    #[test]
    fn earlier_results_are_ignored_by_default_or_if_commit_differs() {
        let gate = tier(Tier::Gate);
        let folder = recorded(&gate, "");
        for (reuse, commit) in [(Reuse::Nothing, "old"), (Reuse::SameCommit, "new")] {
            let plan = Plan::new(&gate, reuse, &Record::new(folder.path(), commit));
            assert_eq!(names(&plan.pending), names(&gate));
            assert!(plan.kept.is_empty());
        }
    }

    #[test]
    fn resume_runs_failed_and_unfinished_steps_with_their_dependencies() {
        let full = tier(Tier::Full);
        let folder = recorded(&full, "lint");
        let record = Record::new(folder.path(), "new");
        record.remove("mutants").unwrap();
        let plan = Plan::new(&full, Reuse::Passed, &record);
        let expected = ["setup", "package", "lint", "mutants"];
        assert_eq!(names(&plan.pending), expected);
        assert_eq!(plan.kept.len(), full.len() - expected.len());
    }

    #[test]
    fn background_steps_end_before_the_end_to_end_tests() {
        let last_ahead = STEPS.iter().rposition(|step| step.ahead).unwrap();
        let alone = &STEPS[last_ahead + 1..];
        for name in ["smoke", "e2e", "firefox", "conditional", "postgres"] {
            assert!(alone.iter().any(|step| step.name == name), "{name}");
        }
    }

    #[test]
    fn steps_depend_only_on_earlier_steps_of_same_or_lower_tier() {
        for (index, step) in STEPS.iter().enumerate() {
            let earlier = &STEPS[..index];
            assert!(earlier.iter().all(|other| other.name != step.name));
            for need in step.needs {
                let fits = |other: &Step| other.name == *need && other.tier <= step.tier;
                assert!(earlier.iter().any(fits), "{} needs {need}", step.name);
            }
        }
    }
}
