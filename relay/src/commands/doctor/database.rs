//! Checks a shared database and its notification bus, without changing either.

use driftwood_store::postgres::{Bus, SchemaState};
use driftwood_sync::NodeId;

use super::Findings;
use crate::attachments::location;
use crate::commands::database::OpenDatabase;
use crate::settings::{Config, Options};

pub(super) fn check(
    url: &str,
    config: &Config,
    options: &Options,
    findings: &mut Findings<'_>,
) -> anyhow::Result<()> {
    if let Err(error) = crate::server::setup::check_shared(config) {
        findings.wrong(&error.to_string())?;
    }
    let open = match OpenDatabase::connect(url) {
        Ok(open) => open,
        Err(error) => return findings.wrong(&format!("{error:#}")),
    };
    let (database, runtime) = (&open.database, &open.runtime);
    let address = database.address();
    findings.good(&format!("database {address} is writable, with fsync on"))?;
    if database.is_unverified() {
        findings.warn(
            "the database's certificate is not verified; add sslmode=verify-full to --database-url",
        )?;
    }
    match runtime.block_on(database.has_synchronous_standby()) {
        Ok(true) => findings.good("commits wait for a synchronous standby, so `replicated` is available")?,
        Ok(false) => findings.warn("there is no synchronous standby, so `replicated` is refused and a failover can lose acknowledged changes")?,
        Err(error) => findings.wrong(&error.to_string())?,
    }
    if options.attachments.is_none() {
        findings.warn("attachments are off; enable them with --attachments s3://BUCKET")?;
    }
    let ready = match runtime.block_on(database.schema_state()) {
        Ok(SchemaState::Outdated) => {
            return findings.good("the relay creates or upgrades the schema on first start");
        }
        // The schema is current, so this only reports an unfinished import.
        Ok(_) => runtime.block_on(async {
            database.migrate().await?;
            database.probe().await
        }),
        Err(error) => Err(error),
    };
    if let Err(error) = ready {
        return findings.wrong(&error.to_string());
    }
    findings.good("the schema is current, and the user has the rights that it needs")?;
    if let Err(error) = runtime.block_on(location::check_database(database, options, false)) {
        findings.wrong(&format!("{error:#}"))?;
    }
    let (url, node) = (options.bus_url.as_deref(), NodeId(driftwood_net::random()));
    match runtime.block_on(Bus::connect(database, url, node)) {
        Ok(_) => findings.good("notifications between relays arrive")?,
        Err(error) => findings.wrong(&error.to_string())?,
    }
    super::near_limits(config, options, findings)
}
