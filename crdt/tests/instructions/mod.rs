//! Counts executed instructions with Valgrind's Callgrind, so that a limit on work does not depend on the machine's
//! speed or load. Callgrind emulates the processor and needs no hardware counters. The `sync` crate also uses this module.

use std::hint::black_box;
use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

/// The environment variable that holds the path prefix of Callgrind's dumps. It is set only in the process that Callgrind runs.
const DUMP_PREFIX: &str = "DRIFTWOOD_CALLGRIND_DUMPS";

/// Checks instruction limits from inside a process that Callgrind runs.
pub(crate) struct Counter {
    prefix: String,
    dumps: usize,
    /// The calls that exceeded their limit.
    failures: Vec<String>,
}

/// Reruns the current test under Callgrind, and calls `body` there. Fails if any call exceeded its limit.
pub(crate) fn counted(body: impl FnOnce(&mut Counter)) {
    let Ok(prefix) = env::var(DUMP_PREFIX) else {
        return rerun();
    };
    let mut counter = Counter {
        prefix,
        dumps: 0,
        failures: Vec::new(),
    };
    body(&mut counter);
    assert!(counter.failures.is_empty(), "{:#?}", counter.failures);
}

fn rerun() {
    // The test harness names each thread after its test.
    let thread = std::thread::current();
    let test = thread.name().expect("a test thread");
    let folder = format!("callgrind-{}-{test}", std::process::id());
    let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(folder);
    fs::create_dir_all(&folder).expect("a temporary folder");
    let (prefix, log) = (folder.join("dump"), folder.join("log"));
    // The output goes to a file, because another test may be measuring this process's memory.
    let output = fs::File::create(&log).expect("a log file");
    let status = Command::new("valgrind")
        .args(["--quiet", "--tool=callgrind", "--dump-line=no"])
        .arg(format!("--zero-before={}::reset_count", module_path!()))
        .arg(format!("--dump-before={}::dump_count", module_path!()))
        .arg(format!("--callgrind-out-file={}", prefix.display()))
        .arg(env::current_exe().expect("the test binary"))
        .args(["--exact", test, "--include-ignored", "--nocapture"])
        .env(DUMP_PREFIX, &prefix)
        .stdout(output.try_clone().expect("a log file"))
        .stderr(output)
        .status()
        .expect("cannot start `valgrind`; install it to run this test");
    let log = fs::read_to_string(log).expect("the log file");
    fs::remove_dir_all(folder).expect("a temporary folder");
    println!("{log}");
    assert!(status.success() && log.contains("1 passed"), "{status}");
}

impl Counter {
    /// Runs `call`, and records a failure if it executes more than `max` instructions.
    pub(crate) fn limit<T>(&mut self, what: &str, max: u64, call: impl FnOnce() -> T) -> T {
        reset_count();
        let result = black_box(black_box(call)());
        dump_count();
        self.dumps += 1;
        let path = format!("{}.{}", self.prefix, self.dumps);
        let dump = fs::read_to_string(&path).expect("Callgrind wrote a dump");
        fs::remove_file(path).expect("a temporary file");
        let total = dump.lines().find_map(|line| line.strip_prefix("totals: "));
        let count: u64 = total.and_then(|it| it.parse().ok()).expect("a total");
        assert!(count > 0, "Callgrind counted nothing");
        let line = format!("{what}: {count} instructions, limit {max}");
        println!("{line}");
        if count > max {
            self.failures.push(line);
        }
        result
    }
}

// Callgrind finds these two functions by name. Their bodies differ so that the compiler does not merge them.

#[inline(never)]
fn reset_count() {
    black_box("reset the count");
}

#[inline(never)]
fn dump_count() {
    black_box("dump the count");
}
