//! Relay settings: errors at startup, environment variables and help output.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

use tempfile::TempDir;

/// Checks that the relay refuses to start, and returns the last line of its stderr.
fn refusal(data: &Path, flags: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_driftwood-relay"));
    command
        .env("DRIFTWOOD_LISTEN", "127.0.0.1:0")
        .arg("--data")
        .arg(data);
    let (stdout, stderr) = (Stdio::piped(), Stdio::piped());
    let child = command.args(flags).stdout(stdout).stderr(stderr).spawn();
    let mut child = child.expect("the program starts");
    let mut line = String::new();
    let stdout = child.stdout.take().expect("piped");
    let _ = BufReader::new(stdout).read_line(&mut line);
    if !line.is_empty() {
        let _ = child.kill();
    }
    let output = child.wait_with_output().expect("it ends");
    assert_eq!(line, "", "the relay started despite {flags:?}");
    assert_eq!(output.status.code(), Some(1));
    let said = String::from_utf8_lossy(&output.stderr);
    said.lines().last().unwrap_or_default().to_owned()
}

#[test]
fn an_invalid_setting_is_reported_once_and_by_name() {
    let folder = TempDir::new().expect("temporary folder");
    let data = folder.path().join("data");
    let other = TcpListener::bind("127.0.0.1:0").expect("a port");
    let taken = other.local_addr().expect("bound").to_string();
    let hook = [
        "--webhook",
        "http://localhost/",
        "--webhook-key",
        "/nowhere",
    ];
    for (flags, name, why) in [
        (&["--peer", "foo"][..], "--peer `foo`", "is not an address"),
        (
            &["--auth-key", "/nowhere"],
            "--auth-key /nowhere",
            "cannot be read",
        ),
        (&hook, "--webhook-key /nowhere", "cannot be read"),
        (&["--listen", &taken], &taken, "choose another port"),
        (
            &["--listen", "4455"],
            "listen on 4455",
            "as in 127.0.0.1:4455",
        ),
        (
            &["--log", "nonsense"],
            "--log nonsense",
            "is not a log level",
        ),
        (
            &["--allow-origin", "foo"],
            "--allow-origin `foo`",
            "https://notes.example",
        ),
    ] {
        let said = refusal(&data, flags);
        assert!(said.contains(name), "{said}");
        assert_eq!(said.matches(why).count(), 1, "{said}");
    }
}

#[test]
fn an_unusable_data_folder_is_reported_with_its_path() {
    let folder = TempDir::new().expect("temporary folder");
    let file = folder.path().join("file");
    std::fs::write(&file, "").expect("written");
    for data in [file.join("data"), file] {
        let said = refusal(&data, &[]);
        let name = format!("{} cannot be used", data.display());
        assert!(said.contains(&name), "{said}");
    }
}

/// Returns the output of `--print-config` for these environment variables and flags.
fn printed(variables: &[(&str, &str)], flags: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_driftwood-relay"));
    command.envs(variables.iter().copied()).args(flags);
    let output = command.arg("--print-config").output().expect("it runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}");
    String::from_utf8(output.stdout).expect("utf-8")
}

#[test]
fn empty_environment_variables_count_as_unset() {
    let names = [
        "LISTEN",
        "DATA",
        "STORE",
        "PEER",
        "AUTH_KEY",
        "QUIC",
        "WEBHOOK",
        "INSECURE_ALLOW_ANYONE",
        "ADDRESS_BYTES",
        "CONFIG",
        "LOG",
    ];
    let names = names.map(|name| format!("DRIFTWOOD_{name}"));
    let empty: Vec<_> = names.iter().map(|name| (&name[..], "")).collect();
    assert_eq!(printed(&empty, &[]), printed(&[], &[]));
}

#[test]
fn environment_variables_override_the_config_file_and_flags_override_both() {
    let folder = TempDir::new().expect("temporary folder");
    let file = folder.path().join("relay.toml");
    std::fs::write(&file, "insecure-allow-anyone = true\n").expect("written");
    let file = ["--config", file.to_str().expect("utf-8")];
    let name = "DRIFTWOOD_INSECURE_ALLOW_ANYONE";
    for (variables, flags, allowed) in [
        (&[][..], &file[..], true),
        (&[(name, "false")], &file, false),
        (&[(name, "true")], &[], true),
        (&[(name, "no")], &["--insecure-allow-anyone"], true),
        (&[], &[], false),
    ] {
        let line = format!("insecure-allow-anyone = {allowed}\n");
        assert!(
            printed(variables, flags).contains(&line),
            "{variables:?} {flags:?}"
        );
    }
}

/// A command's own options would be hard to find among the relay's many settings.
#[test]
fn help_lists_command_options_before_relay_settings() {
    let help = Command::new(env!("CARGO_BIN_EXE_driftwood-relay"))
        .args(["token", "--help"])
        .output();
    let help = String::from_utf8(help.expect("it runs").stdout).expect("utf-8");
    let (own, settings) = help
        .split_once("Relay settings:")
        .expect("a settings section");
    for option in ["--key", "--sub", "--doc", "--expires", "--public"] {
        assert!(own.contains(&format!("\n      {option} ")), "{own}");
    }
    assert!(settings.contains("--listen") && !own.contains("--listen"));
}
