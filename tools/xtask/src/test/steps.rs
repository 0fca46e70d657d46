//! The steps of `cargo xtask test`, in order. A background step comes as late as possible, because the run waits for it at its
//! position.

use super::runners;
use crate::shard::Shard;
use crate::tally::{self, Suite};
use crate::workspace::Workspace;
use crate::{
    bench, browser, build, deny, dist, docs, fuzz, hygiene, mutants, native, process, schedules,
    setup, simulation, size,
};
use anyhow::Result;

/// A set of steps. Running a tier also runs the tiers before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tier {
    /// The checks that a contributor runs locally.
    Quick,
    /// The checks that CI requires of every change.
    Gate,
    /// The checks that a release requires.
    Full,
}

impl Tier {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Quick => "quick",
            Self::Gate => "gate",
            Self::Full => "full",
        }
    }
}

/// Where a step runs. Each lane runs its steps one at a time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    /// At its position in the list.
    Main,
    /// Early, in the background.
    Ahead,
    /// Also early, beside [`Self::Ahead`]. These steps mostly wait for downloads, and only one at a time can use apt.
    Installs,
}

/// A part of the run that succeeds or fails as one.
pub(super) struct Step {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    /// The steps that must pass before this one runs.
    pub(super) needs: &'static [&'static str],
    pub(super) lane: Lane,
    /// Whether a background step keeps the normal priority, because it has timeouts or would hold up the run.
    pub(super) is_urgent: bool,
    /// The lowest tier that runs this step.
    pub(super) tier: Tier,
    pub(super) run: fn(&Workspace) -> Result<()>,
    /// For a step that runs tests, the parser of the test counts in its output.
    pub(super) suites: Option<Count>,
}

type Count = fn(&[String]) -> Vec<Suite>;

/// The defaults of a step.
pub(super) const STEP: Step = Step {
    name: "",
    about: "",
    needs: &[],
    lane: Lane::Main,
    is_urgent: false,
    tier: Tier::Gate,
    run: |_| Ok(()),
    suites: None,
};

pub(super) static STEPS: &[Step] = &[
    Step {
        name: "setup",
        about: "wasm target, wasm tools, npm packages",
        tier: Tier::Quick,
        run: setup::run,
        ..STEP
    },
    Step {
        name: "binaries",
        about: "build the relay and the CLI",
        tier: Tier::Quick,
        run: native::binaries,
        ..STEP
    },
    Step {
        name: "native",
        about: "unit, property, integration and doc tests of the native crates",
        tier: Tier::Quick,
        run: runners::native,
        suites: Some(tally::cargo),
        ..STEP
    },
    Step {
        name: "browser",
        about: "find or install Chromium",
        tier: Tier::Quick,
        lane: Lane::Installs,
        run: browser::ensure_chromium,
        ..STEP
    },
    Step {
        name: "quick-package",
        about: "build the npm package and the demo page, without wasm-opt",
        tier: Tier::Quick,
        needs: &["setup"],
        lane: Lane::Ahead,
        run: |workspace| build::quick_package(workspace).and_then(|()| build::page(workspace)),
        ..STEP
    },
    Step {
        name: "quick-vitest",
        about: "tests of the npm package without the longest, including real editors in Chromium",
        tier: Tier::Quick,
        needs: &["browser", "binaries", "quick-package"],
        lane: Lane::Ahead,
        is_urgent: true,
        run: runners::quick_vitest,
        suites: Some(tally::vitest),
    },
    Step {
        name: "smoke",
        about: "a few end-to-end tests in Chromium: tabs, relays, offline edits and reloads",
        tier: Tier::Quick,
        needs: &["browser", "binaries", "quick-package"],
        lane: Lane::Ahead,
        is_urgent: true,
        run: runners::smoke,
        suites: Some(tally::playwright),
    },
    Step {
        name: "fmt",
        about: "formatting of Rust, TypeScript and JavaScript",
        needs: &["setup"],
        run: runners::fmt,
        ..STEP
    },
    Step {
        name: "hygiene",
        about: "layers, absolute paths, debug leftovers, versions, the npm lock file, mutant patterns",
        run: |workspace| hygiene::check(workspace).and_then(|()| mutants::check_aims(workspace)),
        ..STEP
    },
    Step {
        name: "clippy",
        about: "clippy on the native crates; `.ci/run` has each build run it instead",
        tier: Tier::Full,
        run: runners::clippy,
        ..STEP
    },
    Step {
        name: "clippy-wasm",
        about: "the same for the wasm crate",
        tier: Tier::Full,
        needs: &["setup"],
        run: runners::clippy_wasm,
        ..STEP
    },
    Step {
        name: "doc",
        about: "Rust API documentation",
        tier: Tier::Full,
        needs: &["setup"],
        run: runners::documentation,
        ..STEP
    },
    Step {
        name: "bench",
        about: "the benchmarks compile; at full scale they also run briefly",
        tier: Tier::Full,
        run: bench::smoke,
        ..STEP
    },
    Step {
        name: "engine-unit",
        about: "unit tests of the engine's internals",
        run: runners::engine_unit,
        suites: Some(tally::cargo),
        ..STEP
    },
    Step {
        name: "schedules",
        about: "random schedules against the engine: 3,000, or 100,000 at full scale",
        run: schedules::check,
        suites: Some(schedules::suites),
        ..STEP
    },
    Step {
        name: "simulation",
        about: "random stories of devices and relays with faults: 300 more, or 100,000 at full scale",
        run: simulation::check,
        suites: Some(tally::cargo),
        ..STEP
    },
    Step {
        name: "crashes",
        about: "no acknowledged write is lost when relays under load are killed or partitioned",
        run: runners::crashes,
        suites: Some(tally::cargo),
        ..STEP
    },
    Step {
        name: "module",
        about: "build the optimised wasm module that is released",
        needs: &["setup"],
        lane: Lane::Ahead,
        is_urgent: true,
        run: build::module,
        ..STEP
    },
    Step {
        name: "package",
        about: "build the npm package with that module",
        needs: &["module"],
        run: build::package_from_module,
        ..STEP
    },
    Step {
        name: "size",
        about: "size limit of the npm package",
        needs: &["package"],
        run: size::check,
        ..STEP
    },
    Step {
        name: "page",
        about: "build the demo page",
        needs: &["package"],
        run: build::page,
        ..STEP
    },
    Step {
        name: "types",
        about: "TypeScript type checks and publint",
        needs: &["package"],
        run: runners::types,
        ..STEP
    },
    Step {
        name: "lint",
        about: "oxlint, with type-aware rules",
        needs: &["package"],
        run: |workspace| process::run(&mut workspace.npm(&["run", "lint"])),
        ..STEP
    },
    Step {
        name: "manual",
        about: "links and code samples of the manual",
        needs: &["package"],
        run: docs::check,
        ..STEP
    },
    Step {
        name: "site",
        about: "build the manual's site and the TypeScript API reference",
        tier: Tier::Full,
        needs: &["package"],
        run: docs::site,
        ..STEP
    },
    Step {
        name: "pack",
        about: "release artifacts, packed from the debug build",
        needs: &["binaries", "package"],
        run: dist::for_tests,
        ..STEP
    },
    Step {
        name: "vitest",
        about: "the longest tests of the npm package, or all at full scale, with the released module",
        needs: &["browser", "binaries", "package"],
        run: runners::vitest,
        suites: Some(tally::vitest),
        ..STEP
    },
    Step {
        name: "driver",
        about: "find or install ChromeDriver",
        run: |workspace| browser::CHROMEDRIVER.ensure(workspace),
        lane: Lane::Installs,
        ..STEP
    },
    Step {
        name: "gecko",
        about: "find or install Firefox",
        lane: Lane::Installs,
        run: |workspace| browser::FIREFOX.ensure(workspace),
        ..STEP
    },
    Step {
        name: "webkitgtk",
        about: "find or install WebKitGTK and Xvfb",
        lane: Lane::Installs,
        run: browser::ensure_webkit,
        ..STEP
    },
    Step {
        name: "servers",
        about: "find or install PostgreSQL, PgBouncer, SeaweedFS and nginx",
        lane: Lane::Installs,
        run: runners::servers,
        ..STEP
    },
    // The installs above end first, because the next steps may call apt too.
    Step {
        name: "bounds",
        about: "memory and instruction bounds for hostile deltas and messages",
        tier: Tier::Full,
        run: runners::bounds,
        suites: Some(tally::cargo),
        ..STEP
    },
    Step {
        name: "conditional",
        about: "Rust tests that need PostgreSQL, SeaweedFS, root or editing traces",
        run: runners::conditional,
        suites: Some(tally::cargo),
        ..STEP
    },
    Step {
        name: "stories",
        about: "the contract suite, and random edits and faults, on both clients and real relays",
        needs: &["browser", "binaries", "package"],
        run: runners::stories,
        suites: Some(tally::node),
        ..STEP
    },
    // The build of `wasm32` starts after this step, and uses the time in which the next three wait for timers. It locks
    // Cargo's target folder, so those steps must not call Cargo.
    Step {
        name: "runner",
        about: "build the runner of Rust tests in WebAssembly",
        needs: &["setup"],
        run: setup::test_runner,
        ..STEP
    },
    Step {
        name: "deployment",
        about: "the relay with an OpenID provider and behind nginx; at full scale also its alerts",
        needs: &["browser", "binaries", "package"],
        run: runners::deployment,
        suites: Some(tally::node),
        ..STEP
    },
    Step {
        name: "postgres",
        about: "several relays on PostgreSQL: features, races and faults",
        needs: &["binaries", "package"],
        run: runners::postgres,
        suites: Some(tally::node),
        ..STEP
    },
    Step {
        name: "released",
        about: "compatibility with the data and clients of released versions",
        needs: &["browser", "binaries", "package"],
        run: runners::released,
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "wasm32",
        about: "random schedules and a native snapshot in the engine's wasm build, in Node",
        needs: &["runner"],
        lane: Lane::Ahead,
        run: runners::wasm32,
        suites: Some(tally::cargo),
        ..STEP
    },
    // All background steps end before this one. Even at low priority, they would slow down the browser tests.
    Step {
        name: "wasm",
        about: "tests of the wasm crate in headless Chromium",
        needs: &["runner", "browser", "driver"],
        run: runners::wasm,
        suites: Some(tally::cargo),
        ..STEP
    },
    Step {
        name: "e2e",
        about: "end-to-end tests of the demo, relay and CLI in Chromium",
        needs: &["browser", "binaries", "page"],
        run: runners::end_to_end,
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "firefox",
        about: "the package's tests of accounts and bursts again in Firefox, and at full scale the demo's of storage, tabs and typing",
        needs: &["gecko", "binaries", "page"],
        run: runners::firefox,
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "webkit",
        about: "the demo, and storage faults such as cached pages and eviction, in WebKit",
        needs: &["webkitgtk", "binaries", "page"],
        run: runners::webkit,
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "storage-faults",
        about: "the same storage faults in Chromium and Firefox",
        needs: &["browser", "gecko", "binaries", "package"],
        run: runners::storage_faults,
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "tab-stories",
        about: "random reloads, links and killed tabs in three engines: 2 each, or 100 at full scale",
        needs: &["browser", "gecko", "webkitgtk", "binaries", "package"],
        run: runners::tab_stories,
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "load",
        about: "relays under load, with hostile or stalled clients and a memory cap",
        tier: Tier::Full,
        run: runners::load,
        suites: Some(tally::cargo),
        ..STEP
    },
    Step {
        name: "install",
        about: "the getting-started page, a React app and the examples, from the packed files",
        needs: &["browser", "pack", "page"],
        run: |workspace| runners::release_tests(workspace, "install"),
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "hosts",
        about: "the packed package in other bundlers and runtimes",
        tier: Tier::Full,
        needs: &["browser", "pack"],
        run: |workspace| runners::release_tests(workspace, "hosts"),
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "rehearsal",
        about: "publish the npm packages to a local registry, and build an app from there",
        tier: Tier::Full,
        needs: &["browser", "binaries", "package"],
        run: runners::rehearsal,
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "git-install",
        about: "npm and Cargo installs of the last commit from a git URL",
        tier: Tier::Full,
        needs: &["setup", "browser", "binaries"],
        run: runners::git_install,
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "wasm32-suites",
        about: "the native CRDT and protocol tests again, compiled to wasm, in Node",
        tier: Tier::Full,
        needs: &["runner"],
        run: runners::wasm32_suites,
        suites: Some(tally::cargo),
        ..STEP
    },
    Step {
        name: "deny",
        about: "licences and sources of the dependencies",
        tier: Tier::Full,
        run: deny::check,
        ..STEP
    },
    Step {
        name: "advisories",
        about: "known vulnerabilities of the Rust dependencies",
        tier: Tier::Full,
        run: deny::advisories,
        ..STEP
    },
    Step {
        name: "bench-cluster",
        about: "a short run of the benchmark of relays on PostgreSQL",
        tier: Tier::Full,
        run: bench::relay::cluster_smoke,
        ..STEP
    },
    Step {
        name: "bench-js",
        about: "a short run of the JavaScript and workspace benchmarks",
        tier: Tier::Full,
        run: bench::js::smoke,
        ..STEP
    },
    Step {
        name: "fuzz",
        about: "a minute of each fuzz target",
        tier: Tier::Full,
        run: fuzz::check,
        ..STEP
    },
    Step {
        name: "mutants",
        about: "the tests detect each deliberate bug",
        tier: Tier::Full,
        run: |workspace| mutants::check(workspace, Shard::current()?),
        ..STEP
    },
];
