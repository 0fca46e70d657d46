//! Runs other programs. Commands are echoed, and errors name the command.

use anyhow::{Context, Result, bail};
use std::ffi::OsStr;
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::{env, panic, thread};

/// Runs a command with inherited output. Fails if it exits with an error.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let shown = describe(command);
    println!("$ {shown}");
    let status = command
        .stdin(Stdio::null())
        .status()
        .with_context(|| cannot_start(command))?;
    if !status.success() {
        bail!("`{shown}` failed ({status})");
    }
    Ok(())
}

/// Runs a command and calls `each` with every line of its stdout and stderr, in order. Returns whether it succeeded.
pub(crate) fn watch(mut command: Command, each: &mut dyn FnMut(String)) -> Result<bool> {
    let (reader, writer) = io::pipe().context("cannot create a pipe")?;
    let errors = writer.try_clone().context("cannot duplicate a pipe")?;
    let mut child = command
        .stdin(Stdio::null())
        .stdout(writer)
        .stderr(errors)
        .spawn()
        .with_context(|| cannot_start(&command))?;
    // `command` owns this process's write ends of the pipe. The loop below ends only after they are closed.
    drop(command);
    for line in BufReader::new(reader).split(b'\n') {
        let line = line.context("reading a program's output")?;
        each(String::from_utf8_lossy(&line).into_owned());
    }
    let status = child.wait().context("waiting for a program to end")?;
    Ok(status.success())
}

/// Runs two tasks in parallel until both have ended, and returns the result of the first.
pub(crate) fn together<T: Send>(
    first: impl FnOnce() -> Result<T> + Send,
    second: impl FnOnce() -> Result<()>,
) -> Result<T> {
    thread::scope(|scope| {
        let first = scope.spawn(first);
        let second = second();
        let first = first.join();
        second.and(first.unwrap_or_else(|payload| panic::resume_unwind(payload)))
    })
}

/// Lowers the priority of this process and its children, to about a twentieth of a contended core.
pub(crate) fn give_way() {
    // A failure only leaves the priority unchanged.
    #[cfg(unix)]
    let _ = rustix::process::nice(14);
}

/// Returns a command's trimmed stdout, or `None` if it fails.
pub(crate) fn read(command: &mut Command) -> Option<String> {
    let output = command.stdin(Stdio::null()).output().ok()?;
    output
        .status
        .success()
        .then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// The suffixes of programs on Windows, where npm and the tools that it installs are `.cmd` files.
pub(crate) const WINDOWS_SUFFIXES: &[&str] = &[".exe", ".cmd", ".bat"];

/// Looks a program up on PATH.
pub(crate) fn find(name: &str) -> Option<PathBuf> {
    let suffixes = if cfg!(windows) {
        WINDOWS_SUFFIXES
    } else {
        &[""]
    };
    find_in(&env::var_os("PATH")?, name, suffixes)
}

/// Looks a program up in a list of folders that has the format of PATH.
pub(crate) fn find_in(path: &OsStr, name: &str, suffixes: &[&str]) -> Option<PathBuf> {
    env::split_paths(path)
        .flat_map(|folder| {
            suffixes
                .iter()
                .map(move |suffix| folder.join(format!("{name}{suffix}")))
        })
        .find(|file| file.is_file())
}

fn describe(command: &Command) -> String {
    let program = PathBuf::from(command.get_program());
    let program = program.file_name().unwrap_or(command.get_program());
    let words = std::iter::once(program).chain(command.get_args());
    words
        .map(OsStr::to_string_lossy)
        .collect::<Vec<_>>()
        .join(" ")
}

fn cannot_start(command: &Command) -> String {
    format!(
        "cannot start `{}`: is it installed and on PATH?",
        command.get_program().to_string_lossy()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_lookup_finds_the_cmd_file_beside_the_shell_script() {
        let folder = tempfile::tempdir().unwrap();
        for file in ["npm", "npm.cmd"] {
            std::fs::write(folder.path().join(file), "").unwrap();
        }
        let find = |name| find_in(folder.path().as_os_str(), name, WINDOWS_SUFFIXES);
        assert_eq!(find("npm"), Some(folder.path().join("npm.cmd")));
        assert_eq!(find("node"), None);
    }
}
