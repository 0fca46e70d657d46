//! Selects the steps to run.

use super::steps::{STEPS, Step, Tier};
use anyhow::{Context, Result};
use std::ops::RangeInclusive;

pub(super) fn named(name: &str) -> Result<&'static Step> {
    let step = STEPS.iter().find(|step| step.name == name);
    step.with_context(|| format!("unknown step \"{name}\"; see `cargo xtask test --list`"))
}

/// Returns the steps of `tiers` and their dependencies.
pub(super) fn of_tiers(tiers: &RangeInclusive<Tier>) -> Vec<&'static Step> {
    with_dependencies(|step| tiers.contains(&step.tier))
}

/// Returns the named steps and their dependencies.
pub(super) fn of_steps(names: &[impl AsRef<str>]) -> Result<Vec<&'static Step>> {
    let wanted = names.iter().map(|name| Ok(named(name.as_ref())?.name));
    let wanted = wanted.collect::<Result<Vec<_>>>()?;
    Ok(with_dependencies(|step| wanted.contains(&step.name)))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test::steps::Lane;

    fn names(steps: &[&'static Step]) -> Vec<&'static str> {
        steps.iter().map(|step| step.name).collect()
    }

    #[test]
    fn only_flag_selects_a_step_and_its_dependencies() {
        let only = |name: &str| of_steps(&[name]).map(|steps| names(&steps));
        assert_eq!(only("hygiene").unwrap(), ["hygiene"]);
        assert_eq!(
            only("page").unwrap(),
            ["setup", "module", "package", "page"]
        );
        assert!(only("hosts").unwrap().ends_with(&["pack", "hosts"]));
        assert!(only("none").is_err());
    }

    #[test]
    fn each_tier_includes_the_lower_tiers() {
        let tiers = [Tier::Quick, Tier::Gate, Tier::Full];
        let tiers = tiers.map(|tier| names(&of_tiers(&(Tier::Quick..=tier))));
        let included = |name| tiers.each_ref().map(|steps| steps.contains(&name));
        assert_eq!(included("smoke"), [true, true, true]);
        assert_eq!(included("postgres"), [false, true, true]);
        assert_eq!(included("mutants"), [false, false, true]);
        assert_eq!(tiers[2].len(), STEPS.len());
    }

    #[test]
    fn the_gate_runs_the_checks_for_loss_and_divergence() {
        let gate = names(&of_tiers(&(Tier::Quick..=Tier::Gate)));
        for name in [
            "engine-unit",
            "schedules",
            "simulation",
            "wasm",
            "wasm32",
            "crashes",
            "tab-stories",
        ] {
            assert!(gate.contains(&name), "{name}");
        }
    }

    #[test]
    fn skipping_the_quick_tier_repeats_none_of_its_tests() {
        let rest = of_tiers(&(Tier::Gate..=Tier::Gate));
        let repeated = rest.into_iter().filter(|step| step.tier == Tier::Quick);
        let repeated: Vec<_> = repeated.collect();
        assert_eq!(names(&repeated), ["setup", "binaries", "browser"]);
    }

    /// Both builds of the package write to `wasm/dist`.
    #[test]
    fn the_release_package_replaces_the_quick_one_after_its_last_test() {
        let package = STEPS.iter().position(|step| step.name == "package");
        let later = &STEPS[package.unwrap()..];
        assert!(later[0].lane == Lane::Main);
        for step in later {
            let steps = names(&of_steps(&[step.name]).unwrap());
            assert!(!steps.contains(&"quick-package"), "{}", step.name);
        }
    }

    #[test]
    fn background_steps_end_before_the_end_to_end_tests() {
        let last_ahead = STEPS.iter().rposition(|step| step.lane != Lane::Main);
        let last_ahead = last_ahead.unwrap();
        let alone = &STEPS[last_ahead + 1..];
        for name in ["wasm", "e2e", "firefox", "tab-stories"] {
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
