//! Lists the documents whose records contradict their reserved name or a `--plain-prefix`.

use super::Findings;
use crate::admin::Request;
use crate::builds::sealed_log::Records;
use crate::commands::maintenance;
use crate::server::setup;
use crate::settings::encryption::PLAIN_REMEDY;
use crate::settings::{Config, Options};

pub(super) fn check(
    config: &Config,
    options: &Options,
    findings: &mut Findings<'_>,
) -> anyhow::Result<()> {
    // The check of the settings reports an invalid flag.
    let Ok(encrypted) = setup::encrypted_names(options) else {
        return Ok(());
    };
    let mut answer = Vec::new();
    if let Err(error) = maintenance::answer(config, options, Request::ReservedNames, &mut answer) {
        return findings.warn(&format!(
            "cannot check the names that contain `.e2ee/`: {error:#}"
        ));
    }
    for (name, records) in serde_json::from_slice::<Vec<(String, Records)>>(&answer)? {
        let shown = name.escape_debug();
        match (records, encrypted.contains(&name)) {
            (Records::Plain, true) => findings.wrong(&format!(
                "`{shown}` is plain and does not sync, because its name is reserved for encrypted documents; {PLAIN_REMEDY}"
            ))?,
            (Records::Plain, false) => findings.good(&format!(
                "`{shown}` is plain under --plain-prefix; clients need the option `plain`"
            ))?,
            (Records::Sealed, false) => findings.wrong(&format!(
                "`{shown}` is encrypted, although a --plain-prefix covers it; remove or narrow that prefix"
            ))?,
            (Records::Sealed, true) => {}
        }
    }
    Ok(())
}
