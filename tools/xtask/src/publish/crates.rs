//! Publishes the crates one at a time, because `cargo publish --workspace` neither resumes nor waits for the rate limit.

use crate::dist::{CRATES, VERSION};
use crate::process;
use crate::workspace::Workspace;
use anyhow::{Result, bail};
use std::thread;
use std::time::Duration;

/// crates.io accepts five new crates at once, and then one every ten minutes.
const RATE_LIMIT_WAIT: Duration = Duration::from_mins(10);
const ATTEMPTS: usize = 4;

pub(super) fn run(workspace: &Workspace) -> Result<()> {
    let upload = |name: &str| {
        // `cargo xtask dist` has verified the crates. Doing it here would run build scripts that can read the token.
        let cargo = workspace.cargo("publish", &["--no-verify", "--package", name]);
        let mut output = String::new();
        let succeeded = process::watch(cargo, &mut |line| {
            println!("{line}");
            output += &line;
        })?;
        Ok((succeeded, output))
    };
    publish_all(upload, || thread::sleep(RATE_LIMIT_WAIT))
}

/// `upload` returns whether Cargo succeeded, and its output. Cargo has one exit code for all errors, so only the output
/// tells them apart. An error that is not recognised stops the release.
fn publish_all(
    mut upload: impl FnMut(&str) -> Result<(bool, String)>,
    mut wait: impl FnMut(),
) -> Result<()> {
    for name in CRATES {
        for attempt in 1.. {
            let (succeeded, output) = upload(name)?;
            if succeeded {
                break;
            }
            if output.contains(&format!("{name}@{VERSION} already exists")) {
                println!("Skipped {name}: version {VERSION} is already published");
                break;
            }
            if !output.contains("status 429") || attempt == ATTEMPTS {
                bail!(
                    "cannot publish {name}; fix the error above, and run this command again to resume"
                );
            }
            println!("crates.io limits the rate; trying {name} again in ten minutes");
            wait();
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    const LIMITED: &str =
        "the remote server responded with an error (status 429 Too Many Requests)";

    #[test]
    fn a_release_resumes_and_waits_for_the_rate_limit() {
        let mut published = vec![CRATES[0].to_owned()];
        let (allowance, mut waits) = (Cell::new(4), 0);
        let upload = |name: &str| {
            if published.iter().any(|it| it == name) {
                let exists = format!("crate {name}@{VERSION} already exists on crates.io index");
                return Ok((false, exists));
            }
            if allowance.get() == 0 {
                return Ok((false, LIMITED.to_owned()));
            }
            allowance.update(|left| left - 1);
            published.push(name.to_owned());
            Ok((true, String::new()))
        };
        let wait = || {
            allowance.set(1);
            waits += 1;
        };
        publish_all(upload, wait).unwrap();
        assert_eq!(published, CRATES);
        assert_eq!(waits, CRATES.len() - 5);
    }

    #[test]
    fn another_error_or_a_lasting_limit_stops_the_release() {
        for (error, expected) in [("status 403 Forbidden", 1), (LIMITED, ATTEMPTS)] {
            let mut uploads = 0;
            let upload = |_: &str| {
                uploads += 1;
                Ok((false, error.to_owned()))
            };
            assert!(publish_all(upload, || ()).is_err());
            assert_eq!(uploads, expected);
        }
    }

    #[test]
    fn every_publishable_crate_is_listed_after_its_dependencies() {
        let workspace = Workspace::locate().unwrap();
        let mut cargo = workspace.cargo("metadata", &["--format-version=1", "--no-deps"]);
        let metadata: serde_json::Value = process::read(&mut cargo).unwrap().parse().unwrap();
        let position = |it: &serde_json::Value| CRATES.iter().position(|name| it["name"] == *name);
        for package in metadata["packages"].as_array().unwrap() {
            let name = &package["name"];
            assert_eq!(
                package["publish"].is_null(),
                position(package).is_some(),
                "{name}"
            );
            let Some(own) = position(package) else {
                continue;
            };
            // Cargo drops a development dependency that has no version.
            let dependencies = package["dependencies"].as_array().unwrap().iter();
            let mut kept = dependencies
                .filter(|it| it["req"] != "*")
                .filter_map(position);
            assert!(kept.all(|dependency| dependency < own), "{name}");
        }
    }
}
