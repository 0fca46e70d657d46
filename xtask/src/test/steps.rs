//! The steps of `cargo xtask test`, in order. Fast steps come first. A background step comes as late as possible, because the run
//! waits for it at its position.
//!
//! All native steps select the same packages and flags, so that Cargo resolves the same features and they share build output.

use super::prerequisites;
use crate::servers::{PGBOUNCER, POSTGRES, RECENT_POSTGRES};
use crate::setup::WASM_TARGET;
use crate::tally::{self, Suite};
use crate::workspace::Workspace;
use crate::{
    bench, browser, build, deny, dist, docs, fuzz, hygiene, mutants, native, process, schedules,
    setup, simulation, size, system,
};
use anyhow::{ensure, Context, Result};
use std::process::Command;
use std::{env, fs};

/// The environment variable that sets proptest's seed.
const CASES_FROM: &str = "PROPTEST_RNG_SEED";

/// The Playwright tag of the end-to-end tests in the `smoke` step. The `e2e` step runs all others.
const SMOKE_TAG: &str = "@smoke";

/// The end of the names of tests that count instructions with Valgrind. The `bounds` step runs them.
const VALGRIND_SUFFIX: &str = "_needs_valgrind";

/// The relay's Node tests often wait for timers, so it takes three files at once to keep two cores busy.
const CONCURRENT_FILES: &str = "--test-concurrency=3";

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

/// A part of the run that succeeds or fails as one.
pub(super) struct Step {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    /// The steps that must pass before this one runs.
    pub(super) needs: &'static [&'static str],
    /// Whether the step starts early, in the background at low priority. Set it only for steps without time limits.
    pub(super) ahead: bool,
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
    ahead: false,
    tier: Tier::Gate,
    run: |_| Ok(()),
    suites: None,
};

const CORE_IN_WASM: [&str; 8] = [
    "--package",
    "driftwood-crdt",
    "--package",
    "driftwood-sync",
    "--target",
    WASM_TARGET,
    "--config",
    NO_DEBUG_INFO,
];
const WASM: [&str; 6] = [
    "--package",
    "driftwood-wasm",
    "--target",
    WASM_TARGET,
    "--config",
    NO_DEBUG_INFO,
];
/// Omits debug information, which is nine tenths of a wasm test module and costs wasm-bindgen 20 s per module. Function
/// names remain.
const NO_DEBUG_INFO: &str = "profile.dev.debug=false";

pub(super) static STEPS: &[Step] = &[
    Step {
        name: "setup",
        about: "wasm target, wasm tools, npm packages",
        tier: Tier::Quick,
        run: setup::run,
        ..STEP
    },
    Step {
        name: "fmt",
        about: "Rust formatting",
        tier: Tier::Quick,
        run: |workspace| process::run(workspace.command("cargo").args(["fmt", "--all", "--check"])),
        ..STEP
    },
    Step {
        name: "hygiene",
        about: "layers, absolute paths, debug leftovers, lock files, mutant patterns",
        tier: Tier::Quick,
        run: |workspace| hygiene::check(workspace).and_then(|()| mutants::check_aims(workspace)),
        ..STEP
    },
    Step {
        name: "clippy",
        about: "clippy on the native crates",
        tier: Tier::Quick,
        run: |workspace| clippy(workspace, &native::CRATES),
        ..STEP
    },
    Step {
        name: "clippy-wasm",
        about: "clippy on the wasm crate",
        tier: Tier::Quick,
        needs: &["setup"],
        run: |workspace| {
            clippy(
                workspace,
                &[&WASM[..], &["--package", "released-api"]].concat(),
            )
        },
        ..STEP
    },
    Step {
        name: "native",
        about: "unit, property, integration and doc tests of the native crates",
        tier: Tier::Quick,
        run: native_tests,
        suites: Some(tally::cargo),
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
        name: "browser",
        about: "find or install Chromium",
        tier: Tier::Quick,
        ahead: true,
        run: browser::ensure_chromium,
        ..STEP
    },
    Step {
        name: "package",
        about: "build the npm package",
        tier: Tier::Quick,
        needs: &["setup"],
        ahead: true,
        run: build::package,
        ..STEP
    },
    Step {
        name: "size",
        about: "size limit of the npm package",
        tier: Tier::Quick,
        needs: &["package"],
        run: size::check,
        ..STEP
    },
    Step {
        name: "page",
        about: "build the demo page",
        tier: Tier::Quick,
        needs: &["setup", "package"],
        run: build::page,
        ..STEP
    },
    Step {
        name: "types",
        about: "TypeScript type checks and publint",
        tier: Tier::Quick,
        needs: &["setup", "package"],
        run: types,
        ..STEP
    },
    Step {
        name: "lint",
        about: "oxlint, with type-aware rules",
        tier: Tier::Quick,
        needs: &["setup", "package"],
        run: |workspace| process::run(&mut workspace.npm(&["run", "lint"])),
        ..STEP
    },
    Step {
        name: "vitest",
        about: "tests of the npm package, including real editors in Chromium",
        tier: Tier::Quick,
        needs: &["setup", "browser", "binaries", "package"],
        run: package_tests,
        suites: Some(tally::vitest),
        ..STEP
    },
    Step {
        name: "driver",
        about: "find or install ChromeDriver",
        run: |workspace| browser::CHROMEDRIVER.ensure(workspace),
        ahead: true,
        ..STEP
    },
    Step {
        name: "gecko",
        about: "find or install Firefox",
        tier: Tier::Full,
        ahead: true,
        run: |workspace| browser::FIREFOX.ensure(workspace),
        ..STEP
    },
    // The next three steps can run while the `wasm32` step compiles in the background, because they use no build folder
    // that it locks.
    Step {
        name: "bench",
        about: "the benchmarks compile; at full scale they also run briefly",
        run: bench::smoke,
        ..STEP
    },
    Step {
        name: "manual",
        about: "links, code samples and site build of the manual",
        needs: &["setup", "package"],
        run: docs::check,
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
        name: "doc",
        about: "Rust API documentation",
        needs: &["setup"],
        run: documentation,
        ..STEP
    },
    Step {
        name: "wasm",
        about: "tests of the wasm crate in headless Chromium",
        needs: &["setup", "browser", "driver"],
        run: wasm_tests,
        suites: Some(tally::cargo),
        ..STEP
    },
    // This step uses only one core, so the background steps can run beside it.
    Step {
        name: "bounds",
        about: "memory and instruction bounds for hostile deltas and messages",
        tier: Tier::Full,
        run: bounds,
        suites: Some(tally::cargo),
        ..STEP
    },
    Step {
        name: "wasm32",
        about: "the CRDT and protocol suites, compiled to wasm, in Node",
        tier: Tier::Full,
        needs: &["setup"],
        ahead: true,
        run: wasm32_suites,
        suites: Some(tally::cargo),
    },
    Step {
        name: "schedules",
        about: "10,000 random schedules against the engine",
        run: schedules::check,
        suites: Some(schedules::suites),
        ..STEP
    },
    Step {
        name: "simulation",
        about: "1,000 random stories of devices and relays with faults",
        run: simulation::check,
        suites: Some(tally::cargo),
        ..STEP
    },
    // All background steps end before this one. Even at low priority, they would slow down the browser tests.
    Step {
        name: "smoke",
        about: "a few end-to-end tests in Chromium: tabs, relays, offline edits and reloads",
        tier: Tier::Quick,
        needs: &["setup", "browser", "binaries", "page"],
        run: |workspace| end_to_end(workspace, "--grep"),
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "e2e",
        about: "the other end-to-end tests of the demo, relay and CLI in Chromium",
        needs: &["setup", "browser", "binaries", "page"],
        run: |workspace| end_to_end(workspace, "--grep-invert"),
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "firefox",
        about: "storage, tab, focus and typing tests in Firefox",
        tier: Tier::Full,
        needs: &["setup", "gecko", "binaries", "page"],
        run: in_firefox,
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "conditional",
        about: "Rust tests that need PostgreSQL, SeaweedFS, root or editing traces",
        run: conditional_tests,
        suites: Some(tally::cargo),
        ..STEP
    },
    Step {
        name: "deployment",
        about: "the relay with an OpenID provider and behind nginx",
        needs: &["browser", "binaries", "package"],
        run: deployment_tests,
        suites: Some(tally::node),
        ..STEP
    },
    Step {
        name: "postgres",
        about: "several relays on PostgreSQL: features, races and faults",
        needs: &["binaries", "package"],
        run: postgres_tests,
        suites: Some(tally::node),
        ..STEP
    },
    Step {
        name: "stories",
        about: "random edits and faults on the npm package, the Rust client and relays",
        needs: &["browser", "binaries", "package"],
        run: story_tests,
        suites: Some(tally::node),
        ..STEP
    },
    Step {
        name: "released",
        about: "compatibility with the data and clients of released versions",
        needs: &["browser", "binaries", "package"],
        run: |workspace| process::run(&mut release_tests(workspace, "released")?),
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "install",
        about: "the getting-started page, a React app and the example, from the packed files",
        needs: &["browser", "pack"],
        run: |workspace| process::run(&mut release_tests(workspace, "install")?),
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "hosts",
        about: "the packed package in other bundlers and runtimes",
        tier: Tier::Full,
        needs: &["browser", "pack"],
        run: |workspace| process::run(&mut release_tests(workspace, "hosts")?),
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "git-install",
        about: "npm and Cargo installs of the last commit from a git URL",
        tier: Tier::Full,
        needs: &["setup", "browser", "binaries"],
        run: git_install,
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "wasm32-unit",
        about: "the CRDT and protocol unit tests, compiled to wasm, in Node",
        tier: Tier::Full,
        needs: &["setup"],
        run: |workspace| process::run(workspace.cargo("test", &CORE_IN_WASM).arg("--lib")),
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
        about: "the random schedules and the simulation detect each deliberate bug",
        tier: Tier::Full,
        run: mutants::check,
        ..STEP
    },
];

/// Each Rust release adds lints, so warnings are errors only in CI.
fn lint_flags() -> &'static [&'static str] {
    if system::is_ci() {
        &["--deny", "warnings"]
    } else {
        &[]
    }
}

fn clippy(workspace: &Workspace, packages: &[&str]) -> Result<()> {
    let mut clippy = workspace.cargo("clippy", packages);
    process::run(clippy.args(["--all-targets", "--"]).args(lint_flags()))
}

fn documentation(workspace: &Workspace) -> Result<()> {
    for packages in [&native::CRATES[..], &WASM[..]] {
        let mut doc = workspace.cargo("doc", packages);
        process::run(
            doc.arg("--no-deps")
                .env("RUSTDOCFLAGS", lint_flags().join(" ")),
        )?;
    }
    Ok(())
}

/// Property tests get a fixed seed, so that a change does not fail on an unrelated rare case. Plain `cargo test` picks a new seed.
fn cargo_test(workspace: &Workspace) -> Command {
    let mut test = workspace.cargo("test", &native::CRATES);
    if env::var_os(CASES_FROM).is_none() {
        test.env(CASES_FROM, "1");
    }
    test.arg("--no-fail-fast");
    test
}

/// Runs the native tests, except those with prerequisites. The `conditional` and `bounds` steps run those, and they
/// must not also count as skipped here.
fn native_tests(workspace: &Workspace) -> Result<()> {
    let suffixes = prerequisites::suffixes(workspace).into_iter();
    let suffixes = suffixes.map(|(suffix, _)| suffix).chain([VALGRIND_SUFFIX]);
    let filters = suffixes.flat_map(|suffix| ["--skip", suffix]);
    process::run(cargo_test(workspace).arg("--").args(filters))
}

/// Runs the tests whose prerequisite is met, and reports the others as skipped. It reuses the binaries of the `native` step.
fn conditional_tests(workspace: &Workspace) -> Result<()> {
    prerequisites::install_seaweedfs(workspace)?;
    let databases = prerequisites::databases(workspace, &[POSTGRES, PGBOUNCER])?;
    let suffixes = prerequisites::suffixes(workspace);
    let run = |met: bool| {
        let matching = suffixes.iter().filter(|(_, is_met)| *is_met == met);
        let filters: Vec<_> = matching.map(|(suffix, _)| suffix).collect();
        // Without a filter, every test would run.
        if filters.is_empty() {
            return Ok(());
        }
        let mut test = cargo_test(workspace);
        test.envs(prerequisites::seaweedfs(workspace).map(|weed| ("DRIFTWOOD_WEED", weed)));
        test.envs(databases.iter().cloned());
        test.args(["--tests", "--"]).args(filters);
        process::run(test.args(met.then_some("--include-ignored")))
    };
    run(false).and(run(true))
}

/// Runs the memory and instruction limit tests. The instruction tests need Valgrind; outside CI they are skipped if it
/// cannot be installed.
fn bounds(workspace: &Workspace) -> Result<()> {
    if process::find("valgrind").is_none() {
        system::try_install(workspace, &["valgrind"])?;
    }
    let mut test = schedules::release_test(workspace, "bounds", true);
    let mut corpus = cargo_test(workspace);
    corpus.args(["--tests", "--", VALGRIND_SUFFIX]);
    if process::find("valgrind").is_some() {
        test.args(["--", "--include-ignored", "--skip", "write_seeds"]);
        corpus.arg("--include-ignored");
    } else {
        ensure!(!system::is_ci(), "valgrind is missing; install it");
        println!("The instruction limits will be skipped; install valgrind to check them.");
    }
    process::run(&mut test).and(process::run(&mut corpus))
}

fn types(workspace: &Workspace) -> Result<()> {
    for package in ["wasm", "web-demo"] {
        process::run(&mut workspace.npm(&["run", "check", "--workspace", package]))?;
    }
    process::run(workspace.command("tsc").args(["--project", "tests"]))?;
    process::run(workspace.command("publint").args(["--strict", "wasm"]))
}

fn wasm_tests(workspace: &Workspace) -> Result<()> {
    let mut test = workspace.cargo("test", &WASM);
    // Enable the engine's default features only so that this step shares one build of the engine with the `wasm32` step.
    test.args(["--features", "driftwood-crdt/default"])
        .env("CHROMEDRIVER", browser::CHROMEDRIVER.find()?)
        // The timeout, in seconds, for a test page that prints nothing. The default is too short for a busy machine.
        .env("WASM_BINDGEN_TEST_TIMEOUT", "120");
    process::run(&mut test)
}

/// Runs the `suite` test binaries in WebAssembly. Doctests are omitted because each would be a separate wasm module,
/// and the other test binaries because they need threads, files or a clock.
fn wasm32_suites(workspace: &Workspace) -> Result<()> {
    let mut test = workspace.cargo("test", &CORE_IN_WASM);
    // `driftwood-wasm` has no `suite` test, but selecting it gives the dependencies the same features as in the `wasm` step.
    test.args(["--package", "driftwood-wasm"]);
    process::run(test.args(["--test", "suite", "--no-fail-fast"]))
}

/// `filter` is the Playwright option that selects or excludes [`SMOKE_TAG`].
fn end_to_end(workspace: &Workspace, filter: &str) -> Result<()> {
    let mut test = end_to_end_tests(workspace);
    test.args(["--", filter, SMOKE_TAG])
        .env("CHROMIUM_PATH", browser::HEADLESS.find()?);
    process::run(&mut test)
}

fn in_firefox(workspace: &Workspace) -> Result<()> {
    let firefox = browser::FIREFOX.find()?;
    let mut test = end_to_end_tests(workspace);
    test.args(["--", "fields", "offline", "presence", "reload", "tabs"])
        .args(["package/accounts", "package/early-changes"])
        .env("DRIFTWOOD_BROWSER", "firefox")
        .env("FIREFOX_PATH", firefox);
    process::run(&mut test)
}

fn end_to_end_tests(workspace: &Workspace) -> Command {
    with_programs(
        workspace,
        workspace.npm(&["run", "test:e2e", "--workspace", "web-demo"]),
    )
}

fn package_tests(workspace: &Workspace) -> Result<()> {
    let mut test = with_programs(workspace, workspace.npm(&["test", "--workspace", "wasm"]));
    process::run(test.env("CHROMIUM_PATH", browser::HEADLESS.find()?))
}

fn deployment_tests(workspace: &Workspace) -> Result<()> {
    // Installing nginx starts a system service, so only CI does it. Elsewhere the tests that need it are skipped.
    if system::is_ci() && ["nginx", "openssl"].map(process::find).contains(&None) {
        system::try_install(workspace, &["nginx-light", "openssl"])?;
    }
    let mut test = node_tests(workspace, "relay/e2e", &[CONCURRENT_FILES])?;
    process::run(test.env("CHROMIUM_PATH", browser::HEADLESS.find()?))
}

fn postgres_tests(workspace: &Workspace) -> Result<()> {
    prerequisites::install_seaweedfs(workspace)?;
    let mut test = node_tests(workspace, "relay/e2e/postgres", &[CONCURRENT_FILES])?;
    test.envs(prerequisites::seaweedfs(workspace).map(|weed| ("DRIFTWOOD_WEED", weed)));
    let servers = [POSTGRES, RECENT_POSTGRES, PGBOUNCER];
    process::run(test.envs(prerequisites::databases(workspace, &servers)?))
}

fn story_tests(workspace: &Workspace) -> Result<()> {
    // The Rust device is an example. Selecting only that would build it as a test, so this repeats the `native` step's build.
    process::run(cargo_test(workspace).arg("--no-run"))?;
    let mut test = node_tests(workspace, "relay/e2e/stories", &[])?;
    test.env("CHROMIUM_PATH", browser::HEADLESS.find()?);
    process::run(test.envs(prerequisites::databases(workspace, &[POSTGRES])?))
}

/// The command for the `*.test.mjs` files of one folder. They are listed because Node would also run those of subfolders.
fn node_tests(workspace: &Workspace, folder: &str, flags: &[&str]) -> Result<Command> {
    let path = workspace.path(folder);
    let mut files = Vec::new();
    for entry in fs::read_dir(&path).with_context(|| format!("cannot list {folder}"))? {
        files.push(entry?.file_name());
    }
    files.retain(|file| file.to_string_lossy().ends_with(".test.mjs"));
    files.sort();
    ensure!(!files.is_empty(), "{folder} has no *.test.mjs files");
    let mut test = with_programs(workspace, workspace.command("node"));
    test.args(["--test", "--test-reporter=spec"])
        .args(flags)
        .args(files)
        .current_dir(path);
    Ok(test)
}

/// The command for one project of `tests/playwright.config.ts`.
fn release_tests(workspace: &Workspace, project: &str) -> Result<Command> {
    let mut test = with_programs(workspace, workspace.command("playwright"));
    test.args(["test", "--config", "tests", "--project", project])
        .env("CHROMIUM_PATH", browser::HEADLESS.find()?);
    if env::var_os("DRIFTWOOD_DIST").is_none() {
        test.env("DRIFTWOOD_DIST", dist::test_folder(workspace));
    }
    Ok(test)
}

fn git_install(workspace: &Workspace) -> Result<()> {
    let mut test = release_tests(workspace, "git-install")?;
    // Keep compiled dependencies between runs, in a target folder separate from this checkout's.
    test.env("CARGO_TARGET_DIR", workspace.cache().join("git-install"))
        .env(
            "DRIFTWOOD_USER_PATH",
            env::var_os("PATH").unwrap_or_default(),
        );
    process::run(&mut test)
}

fn with_programs(workspace: &Workspace, mut test: Command) -> Command {
    test.env("DRIFTWOOD_RELAY_BIN", workspace.bin("driftwood-relay"))
        .env("DRIFTWOOD_CLI_BIN", workspace.bin("driftwood"));
    test
}
