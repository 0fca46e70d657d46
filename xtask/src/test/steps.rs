//! The steps of `cargo xtask test`, in their order: the quick ones first, and nothing built twice. Those that begin ahead
//! stand as late as they can, since there they are waited for.
//!
//! All native steps name the same packages with the same flags, so that cargo resolves the same features for them and
//! what one step has built serves the next.

use super::prerequisites;
use crate::servers::{PGBOUNCER, POSTGRES, RECENT_POSTGRES};
use crate::setup::WASM_TARGET;
use crate::tally::{self, Suite};
use crate::workspace::Workspace;
use crate::{
    bench, browser, build, dist, docs, hygiene, mutants, native, process, schedules, setup, size,
    system,
};
use anyhow::{ensure, Context, Result};
use std::process::Command;
use std::{env, fs};

/// Where proptest reads from what the random cases are made.
const CASES_FROM: &str = "PROPTEST_RNG_SEED";

/// A part of the run that succeeds or fails as one.
pub(super) struct Step {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    /// Steps without which this one cannot run.
    pub(super) needs: &'static [&'static str],
    /// It begins before its turn, beside other steps and on what they leave of the machine. Only for what may take its time.
    pub(super) ahead: bool,
    /// It runs only when `--only` names it.
    pub(super) opt_in: bool,
    pub(super) run: fn(&Workspace) -> Result<()>,
    /// For a step that runs tests: how they are counted in what it wrote.
    pub(super) suites: Option<Count>,
}

type Count = fn(&[String]) -> Vec<Suite>;

/// What a step is unless it says otherwise.
pub(super) const STEP: Step = Step {
    name: "",
    about: "",
    needs: &[],
    ahead: false,
    opt_in: false,
    run: |_| Ok(()),
    suites: None,
};

/// The examples in their docs are left out: each would be a module of its own, and says nothing new. The other tests need
/// threads, files or a clock.
const CORE_IN_WASM: [&str; 10] = [
    "--package",
    "driftwood-crdt",
    "--package",
    "driftwood-sync",
    "--target",
    WASM_TARGET,
    "--config",
    NO_DEBUG_INFO,
    "--test",
    "suite",
];
const WASM: [&str; 6] = [
    "--package",
    "driftwood-wasm",
    "--target",
    WASM_TARGET,
    "--config",
    NO_DEBUG_INFO,
];
/// Nine tenths of a module are debug information, which wasm-bindgen reads and writes for 20 s, module after module.
/// Names of functions stay.
const NO_DEBUG_INFO: &str = "profile.dev.debug=false";
/// The tests of the wasm crate ask little of the engine, which is compiled for them alone: so, in a quarter of the time.
const NOT_OPTIMISED: &str = "profile.dev.package.driftwood-crdt.opt-level=0";

pub(super) static STEPS: &[Step] = &[
    Step {
        name: "setup",
        about: "wasm target, wasm tools, npm packages",
        run: setup::run,
        ..STEP
    },
    Step {
        name: "fmt",
        about: "Rust formatting",
        run: |workspace| process::run(workspace.command("cargo").args(["fmt", "--all", "--check"])),
        ..STEP
    },
    Step {
        name: "hygiene",
        about: "layers, absolute paths, debug leftovers, lock files, mutant patterns",
        run: |workspace| hygiene::check(workspace).and_then(|()| mutants::check_aims(workspace)),
        ..STEP
    },
    Step {
        name: "clippy",
        about: "clippy on the native crates",
        run: |workspace| clippy(workspace, &native::CRATES),
        ..STEP
    },
    Step {
        name: "clippy-wasm",
        about: "clippy on the wasm crate",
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
        name: "doc",
        about: "Rust API documentation",
        needs: &["setup"],
        run: documentation,
        ..STEP
    },
    Step {
        name: "native",
        about: "unit, property, integration and doc tests of the native crates",
        run: native_tests,
        suites: Some(tally::cargo),
        ..STEP
    },
    Step {
        name: "binaries",
        about: "build the relay and the CLI",
        run: native::binaries,
        ..STEP
    },
    Step {
        name: "bench",
        about: "the benchmarks compile; at full scale they also run briefly",
        run: bench::smoke,
        ..STEP
    },
    Step {
        name: "browser",
        about: "find or install Chromium",
        ahead: true,
        run: browser::ensure_chromium,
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
        ahead: true,
        run: |workspace| browser::FIREFOX.ensure(workspace),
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
    Step {
        name: "package",
        about: "build the npm package",
        needs: &["setup"],
        ahead: true,
        run: build::package,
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
        needs: &["setup", "package"],
        run: build::page,
        ..STEP
    },
    Step {
        name: "types",
        about: "TypeScript type checks and publint",
        needs: &["setup", "package"],
        run: types,
        ..STEP
    },
    Step {
        name: "lint",
        about: "oxlint, with type-aware rules",
        needs: &["setup", "package"],
        run: |workspace| process::run(&mut workspace.npm(&["run", "lint"])),
        ..STEP
    },
    Step {
        name: "vitest",
        about: "tests of the npm package, including real editors in Chromium",
        needs: &["setup", "browser", "binaries", "package"],
        run: package_tests,
        suites: Some(tally::vitest),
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
    // It keeps one core busy, and leaves the other to what is still ahead.
    Step {
        name: "bounds",
        about: "memory and instruction bounds for hostile deltas (release build)",
        run: bounds,
        suites: Some(tally::cargo),
        ..STEP
    },
    Step {
        name: "wasm32",
        about: "the CRDT and protocol suites, compiled to wasm, in Node",
        needs: &["setup"],
        run: |workspace| process::run(workspace.cargo("test", &CORE_IN_WASM).arg("--lib")),
        suites: Some(tally::cargo),
        opt_in: true,
        ..STEP
    },
    Step {
        name: "schedules",
        about: "10,000 random schedules against the engine (release build)",
        ahead: true,
        run: random_schedules,
        suites: Some(schedules::suites),
        ..STEP
    },
    // From here on nothing is ahead any more: beside the schedules, even at their low priority, Firefox took twice as long.
    Step {
        name: "e2e",
        about: "end-to-end tests of the demo, relay and CLI in Chromium",
        needs: &["setup", "browser", "binaries", "page"],
        run: end_to_end,
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "firefox",
        about: "storage, tab, focus and typing tests in Firefox",
        needs: &["setup", "gecko", "binaries", "page"],
        run: in_firefox,
        suites: Some(tally::playwright),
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
        name: "released",
        about: "compatibility with the data and clients of released versions",
        needs: &["browser", "binaries", "package"],
        run: |workspace| process::run(&mut release_tests(workspace, "released")?),
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "install",
        about: "the getting-started page and a React app, from the packed files",
        needs: &["browser", "pack"],
        run: |workspace| process::run(&mut release_tests(workspace, "install")?),
        suites: Some(tally::playwright),
        ..STEP
    },
    Step {
        name: "hosts",
        about: "the packed package in other bundlers and runtimes",
        needs: &["browser", "pack"],
        run: |workspace| process::run(&mut release_tests(workspace, "hosts")?),
        suites: Some(tally::playwright),
        opt_in: true,
        ..STEP
    },
    Step {
        name: "git-install",
        about: "npm and Cargo installs of the last commit from a git URL",
        needs: &["setup", "browser", "binaries"],
        run: git_install,
        suites: Some(tally::playwright),
        opt_in: true,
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

/// Every run tries the same cases, so that a change is not blamed for what somebody else's luck finds; `cargo test` by
/// itself tries new ones.
fn native_tests(workspace: &Workspace) -> Result<()> {
    prerequisites::install_seaweedfs(workspace)?;
    let databases = prerequisites::databases(workspace, &[POSTGRES, PGBOUNCER])?;
    let test = || {
        let mut test = workspace.cargo("test", &native::CRATES);
        if env::var_os(CASES_FROM).is_none() {
            test.env(CASES_FROM, "1");
        }
        test.envs(prerequisites::seaweedfs(workspace).map(|weed| ("DRIFTWOOD_WEED", weed)));
        test.envs(databases.iter().cloned());
        test
    };
    // The first run filters these tests out, so that they are not also counted as skipped.
    let runnable = prerequisites::met(workspace);
    let filters = runnable.iter().flat_map(|suffix| ["--skip", suffix]);
    let result = process::run(test().args(["--no-fail-fast", "--"]).args(filters));
    if !runnable.is_empty() {
        process::run(test().args(["--tests", "--", "--ignored"]).args(runnable))?;
    }
    result
}

/// Instruction limits need Valgrind. Outside CI, they are skipped if it cannot be installed.
fn bounds(workspace: &Workspace) -> Result<()> {
    if process::find("valgrind").is_none() {
        system::try_install(workspace, &["valgrind"])?;
    }
    let mut test = schedules::release_test(workspace, "bounds", true);
    if process::find("valgrind").is_some() {
        test.args(["--", "--include-ignored", "--skip", "write_seeds"]);
    } else {
        ensure!(!system::is_ci(), "valgrind is missing; install it");
        println!("The instruction limits will be skipped; install valgrind to check them.");
    }
    process::run(&mut test)
}

fn random_schedules(workspace: &Workspace) -> Result<()> {
    let mut command = schedules::command(workspace, true);
    let count = if system::is_full_scale() {
        "100000"
    } else {
        "10000"
    };
    process::run(command.env("DRIFTWOOD_SCHEDULES", count))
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
    test.args(["--config", NOT_OPTIMISED])
        .env("CHROMEDRIVER", browser::CHROMEDRIVER.find()?)
        // Seconds until a page that says nothing counts as hung; the default is short for a machine with work to do.
        .env("WASM_BINDGEN_TEST_TIMEOUT", "120");
    process::run(&mut test)
}

fn end_to_end(workspace: &Workspace) -> Result<()> {
    let mut test = end_to_end_tests(workspace);
    test.env("CHROMIUM_PATH", browser::HEADLESS.find()?);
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
    let mut test = node_tests(workspace, "relay/e2e", &[])?;
    process::run(test.env("CHROMIUM_PATH", browser::HEADLESS.find()?))
}

fn postgres_tests(workspace: &Workspace) -> Result<()> {
    prerequisites::install_seaweedfs(workspace)?;
    let mut test = node_tests(workspace, "relay/e2e/postgres", &["--test-concurrency=2"])?;
    test.envs(prerequisites::seaweedfs(workspace).map(|weed| ("DRIFTWOOD_WEED", weed)));
    let servers = [POSTGRES, RECENT_POSTGRES, PGBOUNCER];
    process::run(test.envs(prerequisites::databases(workspace, &servers)?))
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
    // Compiled dependencies are kept between runs, apart from those of this checkout.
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
