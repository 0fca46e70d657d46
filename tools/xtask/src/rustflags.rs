//! Compiler flags for the WebAssembly module.
//!
//! LLVM options are not a stable interface, and rustc exits on an unknown one. Each option is therefore probed, and dropped if
//! the installed compiler rejects it.

use crate::process;
use crate::setup::WASM_TARGET;
use crate::workspace::Workspace;
use std::env;
use std::process::Command;

/// Inlining options. At `opt-level = "z"` LLVM inlines almost nothing, not even vector indexing, so the threshold is raised.
///
/// LLVM also gives a fixed bonus to a function with a single caller. That produces a few huge functions, which browsers are slow
/// to compile. No option sets the bonus, so every other cost is scaled by 20: a threshold of 30 becomes 600, and the bonus is
/// worth 150 instructions instead of 3,000.
const LLVM_OPTIONS: &[&str] = &[
    "-inline-threshold=600",
    "-inline-instr-cost=100",
    "-inline-call-penalty=500",
    "-inline-cold-callsite-threshold=900",
    "-inlinecold-threshold=900",
];

const TARGET_FLAGS: &str = "CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_RUSTFLAGS";

/// Adds the supported options to the flags that the user has set.
pub(crate) fn apply(workspace: &Workspace, command: &mut Command) {
    let flags = supported(workspace, LLVM_OPTIONS);
    let (variable, value) = merge(flags, |name| env::var(name).ok());
    command.env(variable, value);
}

fn supported(workspace: &Workspace, options: &[&str]) -> Vec<String> {
    let mut flags = Vec::new();
    for option in options {
        let flag = format!("-Cllvm-args={option}");
        let mut probe = workspace.command("rustc");
        probe.args(["--target", WASM_TARGET, "--print=cfg", &flag]);
        if process::read(&mut probe).is_some() {
            flags.push(flag);
        } else {
            println!("Warning: rustc rejects the LLVM option {option}; building without it");
        }
    }
    flags
}

/// Combines `flags` with the user's compiler flags, and returns the environment variable to set and its value. Of its
/// three variables for compiler flags, Cargo reads only the first that is set.
fn merge(mut flags: Vec<String>, read: impl Fn(&str) -> Option<String>) -> (&'static str, String) {
    let (variable, separator) = [("CARGO_ENCODED_RUSTFLAGS", "\x1f"), ("RUSTFLAGS", " ")]
        .into_iter()
        .find(|(variable, _)| read(variable).is_some())
        .unwrap_or((TARGET_FLAGS, " "));
    flags.extend(read(variable).filter(|value| !value.is_empty()));
    (variable, flags.join(separator))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_llvm_option_is_dropped() {
        let workspace = Workspace::locate().unwrap();
        let flags = supported(&workspace, &["-no-such-option=1", "-inline-threshold=1"]);
        assert_eq!(flags, ["-Cllvm-args=-inline-threshold=1"]);
    }

    #[test]
    fn added_compiler_flags_do_not_replace_the_users_rustflags() {
        for (set, value, variable, merged) in [
            ("OTHER", "-b", TARGET_FLAGS, "-a"),
            (TARGET_FLAGS, "-b", TARGET_FLAGS, "-a -b"),
            ("RUSTFLAGS", "-b", "RUSTFLAGS", "-a -b"),
            ("RUSTFLAGS", "", "RUSTFLAGS", "-a"),
            (
                "CARGO_ENCODED_RUSTFLAGS",
                "-b",
                "CARGO_ENCODED_RUSTFLAGS",
                "-a\x1f-b",
            ),
        ] {
            let read = |name: &str| (name == set).then(|| value.to_owned());
            assert_eq!(
                merge(vec!["-a".to_owned()], read),
                (variable, merged.to_owned())
            );
        }
    }
}
