//! The commands of the steps that run linters and test suites.
//!
//! All native steps select the same packages and flags, so that Cargo resolves the same features and they share build output.

use super::prerequisites;
use crate::servers::{PGBOUNCER, POSTGRES, PROMTOOL, RECENT_POSTGRES};
use crate::setup::WASM_TARGET;
use crate::shard::Shard;
use crate::workspace::Workspace;
use crate::{browser, dist, native, process, schedules, system};
use anyhow::{Context, Result, ensure};
use std::process::Command;
use std::{env, fs, thread};

/// The environment variable that sets proptest's seed.
const CASES_FROM: &str = "PROPTEST_RNG_SEED";

/// The Playwright tag of the end-to-end tests in the `smoke` step.
const SMOKE_TAG: &str = "@smoke";

/// The end of the names of tests that count instructions with Valgrind. The `bounds` step runs them.
const VALGRIND_SUFFIX: &str = "_needs_valgrind";

/// The name filters of the slow tests that look for lost or diverged data. The `crashes` step runs them.
const CRASH_TESTS: [&str; 3] = [
    "checkpoints::a_replica_at_any_past_version",
    "crash::nothing_acknowledged",
    "storm::",
];

/// The name filters of the slow tests that put a relay or a client under heavy load. The `load` step runs them.
const LOAD_TESTS: [&str; 5] = [
    "abuse::",
    "memory_cap::",
    "scale::",
    "slow_reader::",
    "tui::notes_still_sync_beyond",
];

/// The package's longest test files. Together they take more than half of its tests' time.
const LONG_PACKAGE_TESTS: [&str; 13] = [
    "compositions",
    "editor-commands",
    "editor-histories",
    "editor-opening",
    "intent",
    "monaco",
    "page-formats",
    "page-model",
    "page-moves-histories",
    "prosemirror",
    "schema-rollback",
    "tanstack-model",
    "yjs-migration",
];

/// These two selections cover all native test binaries except that of the engine's unit tests.
const INTEGRATION_TESTS: &[&str] = &["--test", "*", "--bins"];
const UNIT_TESTS: &[&str] = &["--lib", "--exclude", "driftwood-crdt"];

const THREADS: &str = "RUST_TEST_THREADS";
const EXTRA_THREADS: usize = 2;

/// The relay's Node tests often wait for timers, so it takes three files at once to keep two cores busy.
const CONCURRENT_FILES: &str = "--test-concurrency=3";

/// The number of stories that the shards of the `stories` step divide. `stories.test.mjs` plays as many without shards.
const STORIES_AT_FULL_SCALE: u64 = 200;

/// Selecting `driftwood-wasm` too gives the dependencies the same features as in the `wasm` step.
const CORE_IN_WASM: [&str; 8] = [
    "--package",
    "driftwood-crdt",
    "--package",
    "driftwood-sync",
    "--package",
    "driftwood-wasm",
    "--target",
    WASM_TARGET,
];
const WASM: [&str; 4] = ["--package", "driftwood-wasm", "--target", WASM_TARGET];

/// Each Rust release adds lints, so warnings are errors only in CI.
fn lint_flags() -> &'static [&'static str] {
    if system::is_ci() {
        &["--deny", "warnings"]
    } else {
        &[]
    }
}

pub(super) fn clippy(workspace: &Workspace) -> Result<()> {
    clippy_on(workspace, &native::CRATES)
}

pub(super) fn clippy_wasm(workspace: &Workspace) -> Result<()> {
    clippy_on(workspace, &WASM)
}

fn clippy_on(workspace: &Workspace, packages: &[&str]) -> Result<()> {
    let mut clippy = workspace.cargo("clippy", packages);
    process::run(clippy.args(["--all-targets", "--"]).args(lint_flags()))
}

pub(super) fn documentation(workspace: &Workspace) -> Result<()> {
    for packages in [&native::CRATES[..], &WASM[..]] {
        let mut doc = workspace.cargo("doc", packages);
        process::run(
            doc.arg("--no-deps")
                .env("RUSTDOCFLAGS", lint_flags().join(" ")),
        )?;
    }
    Ok(())
}

fn cargo_test(workspace: &Workspace) -> Command {
    cargo_test_of(workspace, &native::CRATES)
}

/// Property tests get a fixed seed, so that a change does not fail on an unrelated rare case. Plain `cargo test` picks a new seed.
fn cargo_test_of(workspace: &Workspace, packages: &[&str]) -> Command {
    let mut test = workspace.cargo("test", packages);
    if env::var_os(CASES_FROM).is_none() {
        test.env(CASES_FROM, "1");
    }
    // Many tests wait for timers or other processes, so one thread for each core would leave the cores idle.
    if let (None, Ok(cores)) = (env::var_os(THREADS), thread::available_parallelism()) {
        test.env(THREADS, (cores.get() + EXTRA_THREADS).to_string());
    }
    test.arg("--no-fail-fast");
    test
}

/// Runs the native tests, except those of the steps `engine-unit`, `crashes`, `load`, `conditional` and `bounds`, which must not count
/// as skipped here.
pub(super) fn native(workspace: &Workspace) -> Result<()> {
    let suffixes = prerequisites::suffixes(workspace).into_iter();
    let suffixes = suffixes.map(|(suffix, _)| suffix).chain([VALGRIND_SUFFIX]);
    let filters = suffixes.chain(CRASH_TESTS).chain(LOAD_TESTS);
    let filters: Vec<_> = filters.flat_map(|it| ["--skip", it]).collect();
    let results = [INTEGRATION_TESTS, UNIT_TESTS, &["--doc"]]
        .map(|targets| process::run(cargo_test(workspace).args(targets).arg("--").args(&filters)));
    results.into_iter().collect()
}

/// For a further build of the core crates, which runs few tests. Optimising it would take longer than it saves, except at full scale.
fn unoptimised(mut test: Command) -> Command {
    for name in ["crdt", "sync", "client-core"] {
        if !system::is_full_scale() {
            let setting = format!("profile.dev.package.driftwood-{name}.opt-level=0");
            test.args(["--config", &setting]);
        }
    }
    test
}

/// The engine's unit tests need a second build of the engine.
pub(super) fn engine_unit(workspace: &Workspace) -> Result<()> {
    let packages = ["--package", "driftwood-crdt", "--features", "serde"];
    process::run(unoptimised(cargo_test_of(workspace, &packages)).arg("--lib"))
}

pub(super) fn crashes(workspace: &Workspace) -> Result<()> {
    let mut test = cargo_test(workspace);
    process::run(test.args(INTEGRATION_TESTS).arg("--").args(CRASH_TESTS))
}

pub(super) fn load(workspace: &Workspace) -> Result<()> {
    let results = [INTEGRATION_TESTS, UNIT_TESTS].map(|targets| {
        // These tests are busy throughout, so they get no extra threads.
        let mut test = workspace.cargo("test", &native::CRATES);
        test.args(targets).args(["--no-fail-fast", "--"]);
        process::run(test.args(LOAD_TESTS))
    });
    results.into_iter().collect()
}

/// Runs the tests whose prerequisite is met, and reports the others as skipped. It reuses the binaries of the `native` step.
pub(super) fn conditional(workspace: &Workspace) -> Result<()> {
    prerequisites::install_seaweedfs(workspace)?;
    let databases = prerequisites::databases(workspace, &[POSTGRES, PGBOUNCER])?;
    let suffixes = prerequisites::suffixes(workspace);
    let run = |met: bool, targets: &[&str]| {
        let matching = suffixes.iter().filter(|(_, is_met)| *is_met == met);
        let filters: Vec<_> = matching.map(|(suffix, _)| suffix).collect();
        // Without a filter, every test would run.
        if filters.is_empty() {
            return Ok(());
        }
        let mut test = cargo_test(workspace);
        test.envs(prerequisites::seaweedfs(workspace).map(|weed| ("DRIFTWOOD_WEED", weed)));
        test.envs(databases.iter().cloned());
        test.args(targets).arg("--").args(filters);
        process::run(test.args(met.then_some("--include-ignored")))
    };
    let results = [INTEGRATION_TESTS, UNIT_TESTS].map(|it| run(false, it).and(run(true, it)));
    results.into_iter().collect()
}

/// Runs the memory and instruction limit tests. The instruction tests need Valgrind; outside CI they are skipped if it
/// cannot be installed.
pub(super) fn bounds(workspace: &Workspace) -> Result<()> {
    if process::find("valgrind").is_none()
        && let Err(error) = system::try_install(workspace, &["valgrind"])
    {
        println!("Valgrind could not be installed: {error:#}");
    }
    let mut test = schedules::release_test(workspace, "bounds", true);
    let mut corpus = cargo_test(workspace);
    corpus.args(INTEGRATION_TESTS).args(["--", VALGRIND_SUFFIX]);
    if process::find("valgrind").is_some() {
        test.args(["--", "--include-ignored", "--skip", "write_seeds"]);
        corpus.arg("--include-ignored");
    } else {
        ensure!(!system::is_ci(), "valgrind is missing; install it");
        println!("The instruction limits will be skipped; install valgrind to check them.");
    }
    process::run(&mut test).and(process::run(&mut corpus))
}

/// Checks the formatting of each Cargo workspace, and of the files that oxlint covers.
pub(super) fn fmt(workspace: &Workspace) -> Result<()> {
    let results = [".", "tools/bench", "tests/fuzz"].map(|folder| {
        let mut cargo = workspace.command("cargo");
        process::run(
            cargo
                .args(["fmt", "--all", "--check"])
                .current_dir(workspace.path(folder)),
        )
    });
    let scripts = process::run(&mut workspace.npm(&["run", "format", "--", "--check"]));
    results.into_iter().chain([scripts]).collect()
}

pub(super) fn types(workspace: &Workspace) -> Result<()> {
    for package in ["wasm", "web-demo"] {
        process::run(&mut workspace.npm(&["run", "check", "--workspace", package]))?;
    }
    process::run(workspace.command("tsc").args(["--project", "tests/e2e"]))?;
    process::run(workspace.command("publint").args(["--strict", "wasm"]))
}

pub(super) fn wasm(workspace: &Workspace) -> Result<()> {
    // The contract suite of the storage backends imports this file.
    let mut bundle = workspace.npm(&["exec", "--workspace", "wasm", "--", "rolldown"]);
    process::run(bundle.args(["ts/storage/bridge.ts", "--file", "pkg/test/bridge.js"]))?;
    let mut test = unoptimised(workspace.cargo("test", &WASM));
    test.env("CHROMEDRIVER", browser::CHROMEDRIVER.find()?)
        // The timeout, in seconds, for a test page that prints nothing. The default is too short for a busy machine.
        .env("WASM_BINDGEN_TEST_TIMEOUT", "120");
    process::run(&mut test)
}

pub(super) fn wasm32(workspace: &Workspace) -> Result<()> {
    let mut test = unoptimised(workspace.cargo("test", &CORE_IN_WASM));
    process::run(test.args(["--test", "portable"]))
}

/// Runs the unit tests and the `suite` test binaries in WebAssembly. Doctests are omitted because each would be a separate
/// wasm module, and the other test binaries because they need threads, files or a clock.
pub(super) fn wasm32_suites(workspace: &Workspace) -> Result<()> {
    let mut suites = workspace.cargo("test", &CORE_IN_WASM);
    let suites = process::run(suites.args(["--test", "suite", "--no-fail-fast"]));
    let mut units = workspace.cargo("test", &CORE_IN_WASM[..4]);
    suites.and(process::run(units.args(["--target", WASM_TARGET, "--lib"])))
}

pub(super) fn smoke(workspace: &Workspace) -> Result<()> {
    let mut test = end_to_end_tests(workspace);
    test.args(["--", "--grep", SMOKE_TAG])
        .env_remove(system::FULL_SCALE);
    process::run(test.env("CHROMIUM_PATH", browser::HEADLESS.find()?))
}

pub(super) fn end_to_end(workspace: &Workspace) -> Result<()> {
    let mut test = end_to_end_tests(workspace);
    test.args(["--", "--shard", &Shard::current()?.to_string()]);
    if !system::is_full_scale() {
        // The `smoke` step has run these.
        test.args(["--grep-invert", SMOKE_TAG]);
    }
    process::run(test.env("CHROMIUM_PATH", browser::HEADLESS.find()?))
}

pub(super) fn firefox(workspace: &Workspace) -> Result<()> {
    let firefox = browser::FIREFOX.find()?;
    let mut test = end_to_end_tests(workspace);
    test.args(["--", "package/accounts", "package/bursts"]);
    if system::is_full_scale() {
        test.args([
            "fields",
            "offline",
            "presence",
            "reload",
            "tabs",
            "package/slow-module",
        ]);
    }
    test.env("DRIFTWOOD_BROWSER", "firefox")
        .env("FIREFOX_PATH", firefox);
    process::run(&mut test)
}

pub(super) fn webkit(workspace: &Workspace) -> Result<()> {
    process::run(engine_tests(workspace, &["webkit"]).envs(browser::webkit_variables()?))
}

pub(super) fn storage_faults(workspace: &Workspace) -> Result<()> {
    let mut test = engine_tests(workspace, &["chromium", "firefox"]);
    test.env("CHROMIUM_PATH", browser::HEADLESS.find()?)
        .env("FIREFOX_PATH", browser::FIREFOX.find()?);
    process::run(&mut test)
}

pub(super) fn tab_stories(workspace: &Workspace) -> Result<()> {
    let projects = ["chromium-stories", "firefox-stories", "webkit-stories"];
    let mut test = engine_tests(workspace, &projects);
    test.env("CHROMIUM_PATH", browser::HEADLESS.find()?)
        .env("FIREFOX_PATH", browser::FIREFOX.find()?);
    process::run(test.envs(browser::webkit_variables()?))
}

/// The command for some projects of `web-demo/e2e/engines/playwright.config.ts`.
fn engine_tests(workspace: &Workspace, projects: &[&str]) -> Command {
    let mut test = workspace.npm(&["run", "test:engines", "--workspace", "web-demo", "--"]);
    test.args(projects.iter().flat_map(|name| ["--project", name]));
    with_programs(workspace, test)
}

fn end_to_end_tests(workspace: &Workspace) -> Command {
    with_programs(
        workspace,
        workspace.npm(&["run", "test:e2e", "--workspace", "web-demo"]),
    )
}

/// Runs the package's tests without the longest files. The `vitest` step runs those, and the full scale.
pub(super) fn quick_vitest(workspace: &Workspace) -> Result<()> {
    let mut test = package_tests(workspace)?;
    test.arg("--");
    test.args(LONG_PACKAGE_TESTS.map(|name| format!("--exclude=test/{name}.test.ts")));
    process::run(test.env_remove(system::FULL_SCALE))
}

pub(super) fn vitest(workspace: &Workspace) -> Result<()> {
    let mut test = package_tests(workspace)?;
    if !system::is_full_scale() {
        test.arg("--");
        test.args(LONG_PACKAGE_TESTS.map(|name| format!("test/{name}.test.ts")));
    }
    process::run(&mut test)
}

fn package_tests(workspace: &Workspace) -> Result<Command> {
    let mut test = with_programs(workspace, workspace.npm(&["test", "--workspace", "wasm"]));
    test.env("CHROMIUM_PATH", browser::HEADLESS.find()?);
    Ok(test)
}

/// Installs ahead of time what the next steps would install when they start.
pub(super) fn servers(workspace: &Workspace) -> Result<()> {
    prerequisites::databases(workspace, &[POSTGRES, PGBOUNCER])?;
    prerequisites::install_seaweedfs(workspace)?;
    install_nginx(workspace)
}

/// Installing nginx starts a system service, so only CI does it. Elsewhere the tests that need it are skipped.
fn install_nginx(workspace: &Workspace) -> Result<()> {
    if system::is_ci() && ["nginx", "openssl"].map(process::find).contains(&None) {
        system::try_install(workspace, &["nginx-light", "openssl"])?;
    }
    Ok(())
}

pub(super) fn deployment(workspace: &Workspace) -> Result<()> {
    install_nginx(workspace)?;
    let mut test = node_tests(workspace, "relay/e2e", &[CONCURRENT_FILES])?;
    test.envs(prerequisites::databases(workspace, &[POSTGRES])?);
    if system::is_full_scale() {
        test.envs(prerequisites::databases(workspace, &[PROMTOOL])?);
    }
    process::run(test.env("CHROMIUM_PATH", browser::HEADLESS.find()?))
}

pub(super) fn postgres(workspace: &Workspace) -> Result<()> {
    prerequisites::install_seaweedfs(workspace)?;
    let mut test = node_tests(workspace, "relay/e2e/postgres", &[CONCURRENT_FILES])?;
    test.envs(prerequisites::seaweedfs(workspace).map(|weed| ("DRIFTWOOD_WEED", weed)));
    if system::is_full_scale() {
        test.envs(prerequisites::databases(workspace, &[RECENT_POSTGRES])?);
    }
    process::run(test.envs(prerequisites::databases(workspace, &[POSTGRES, PGBOUNCER])?))
}

pub(super) fn stories(workspace: &Workspace) -> Result<()> {
    // The Rust device is an example. Building all examples also lints them. The test profile reuses the `native` step's build.
    let mut build = workspace.cargo("build", &native::CRATES);
    process::run(build.args(["--profile", "test", "--examples"]))?;
    let mut test = node_tests(workspace, "relay/e2e/stories", &[])?;
    // The contract suite uses the same devices. The replay of a story leaves it out.
    if std::env::var_os("DRIFTWOOD_SEED").is_none() {
        test.arg(workspace.path("relay/e2e/contract/contract.test.mjs"))
            .arg(workspace.path("relay/e2e/contract/encryption.test.mjs"))
            .arg(workspace.path("relay/e2e/contract/removals.test.mjs"));
    }
    let shard = Shard::current()?;
    if system::is_full_scale() && shard != Shard::WHOLE {
        let seeds = shard.range(STORIES_AT_FULL_SCALE);
        test.env("DRIFTWOOD_SEED", seeds.start.to_string())
            .env("DRIFTWOOD_STORIES", seeds.count().to_string());
    }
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

pub(super) fn released(workspace: &Workspace) -> Result<()> {
    let mut test = release_project(workspace, "released")?;
    process::run(test.envs(prerequisites::databases(workspace, &[POSTGRES])?))
}

/// Runs one project of `tests/e2e/playwright.config.ts`.
pub(super) fn release_tests(workspace: &Workspace, project: &str) -> Result<()> {
    process::run(&mut release_project(workspace, project)?)
}

fn release_project(workspace: &Workspace, project: &str) -> Result<Command> {
    let mut test = with_programs(workspace, workspace.command("playwright"));
    test.args(["test", "--config", "tests/e2e", "--project", project])
        .env("CHROMIUM_PATH", browser::HEADLESS.find()?);
    if env::var_os("DRIFTWOOD_DIST").is_none() {
        test.env("DRIFTWOOD_DIST", dist::test_folder(workspace));
    }
    Ok(test)
}

pub(super) fn rehearsal(workspace: &Workspace) -> Result<()> {
    let mut test = release_project(workspace, "rehearsal")?;
    process::run(test.env("DRIFTWOOD_XTASK_BIN", workspace.bin("xtask")))
}

pub(super) fn git_install(workspace: &Workspace) -> Result<()> {
    let mut test = release_project(workspace, "git-install")?;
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
