//! Divides the full tier into independent parts, which CI runs as parallel jobs.
//!
//! Each part builds what it needs. Keep each under an hour on two cores, including that build.

use crate::shard::Shard;
use anyhow::{Context, Result};

/// Each group's name, its steps, and the number of parts that share its work. Only a step that reads
/// [`Shard::current`] can be shared.
const GROUPS: &[(&str, &[&str], u64)] = &[
    (
        "rust-lints",
        &["fmt", "hygiene", "clippy", "clippy-wasm", "doc", "deny"],
        1,
    ),
    (
        "package-lints",
        &["size", "types", "lint", "manual", "site"],
        1,
    ),
    ("advisories", &["advisories"], 1),
    (
        "native",
        &["native", "engine-unit", "crashes", "load", "conditional"],
        1,
    ),
    ("engine", &["wasm", "wasm32", "wasm32-suites", "bounds"], 1),
    ("vitest", &["quick-vitest", "smoke", "vitest"], 1),
    ("e2e", &["e2e"], 2),
    ("firefox", &["firefox"], 1),
    ("webkit", &["webkit", "storage-faults"], 1),
    ("tab-stories", &["tab-stories"], 1),
    ("deployment", &["deployment"], 1),
    ("postgres", &["servers", "postgres"], 1),
    ("stories", &["stories"], 4),
    ("schedules", &["schedules"], 1),
    ("simulation", &["simulation"], 4),
    ("install", &["released", "install", "hosts", "rehearsal"], 1),
    ("git-install", &["git-install"], 1),
    ("bench", &["bench", "bench-cluster"], 1),
    ("bench-js", &["bench-js"], 1),
    ("fuzz", &["fuzz"], 1),
    ("mutants", &["mutants"], 4),
];

/// Some steps of the full tier, or a share of one step's work.
pub(super) struct Part {
    pub(super) name: String,
    pub(super) steps: &'static [&'static str],
    pub(super) shard: Shard,
}

pub(super) fn all() -> impl Iterator<Item = Part> {
    GROUPS.iter().flat_map(|&(group, steps, count)| {
        Shard::all(count).map(move |shard| Part {
            name: match count {
                1 => group.to_owned(),
                _ => format!("{group}-{}", shard.number),
            },
            steps,
            shard,
        })
    })
}

pub(super) fn named(name: &str) -> Result<Part> {
    let part = all().find(|part| part.name == name);
    part.with_context(|| format!("unknown part \"{name}\"; see `cargo xtask test --list-parts`"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test::plan;
    use crate::test::steps::STEPS;

    #[test]
    fn the_parts_run_every_step_and_no_suite_twice() {
        let groups = GROUPS.iter().map(|(_, steps, _)| plan::of_steps(steps));
        let planned: Vec<_> = groups.flat_map(Result::unwrap).collect();
        for step in STEPS {
            let runs = planned.iter().filter(|it| it.name == step.name).count();
            assert!(runs > 0, "no part runs {}", step.name);
            assert!(runs == 1 || step.suites.is_none(), "{}", step.name);
        }
    }

    #[test]
    fn a_numbered_part_selects_its_shard() {
        assert_eq!(named("simulation-2").unwrap().shard.to_string(), "2/4");
        assert_eq!(named("fuzz").unwrap().shard, Shard::WHOLE);
        assert!(named("simulation").is_err());
    }
}
