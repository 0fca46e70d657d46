//! Checks a shared database and its notification bus, without changing either.

use driftwood_store::postgres::{Bus, PostgresStore, SchemaState};
use driftwood_sync::NodeId;

use super::Findings;
use crate::attachments::location;
use crate::builds::set_aside::Place;
use crate::commands::database::OpenDatabase;
use crate::pipeline::database::UNVERIFIED;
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
    let open = match OpenDatabase::connect(url, options) {
        Ok(open) => open,
        Err(error) => return findings.wrong(&format!("{error:#}")),
    };
    let (database, runtime) = (&open.database, &open.runtime);
    let address = database.address();
    let settings = database.settings();
    if settings.ignore_fsync {
        findings.good(&format!("database {address} is writable"))?;
        findings.warn("--database-ignore-fsync is set, so a power cut loses acknowledged changes unless the database's storage prevents it")?;
    } else {
        findings.good(&format!(
            "database {address} is writable, and its commits are durable"
        ))?;
    }
    if database.is_unverified() {
        findings.warn(UNVERIFIED)?;
    }
    match runtime.block_on(database.has_synchronous_standby()) {
        Ok(true) => findings.good("commits wait for a synchronous standby, so `replicated` is available")?,
        Ok(false) if settings.replicated_storage => findings.good("the database's storage is declared replicated, so `replicated` is available")?,
        Ok(false) => findings.warn("there is no synchronous standby, so `replicated` is refused and a failover can lose acknowledged changes; if the database's storage is replicated, pass --database-replicated-storage")?,
        Err(error) => findings.wrong(&error.to_string())?,
    }
    if options.attachments.is_none() {
        findings.warn("attachments are off; enable them with --attachments s3://BUCKET")?;
    }
    let ready = match runtime.block_on(database.schema_state()) {
        Ok(SchemaState::Outdated) => {
            return findings.good("the relay creates or upgrades the schema on first start");
        }
        Ok(_) => runtime.block_on(async {
            database.check_schema().await?;
            database.probe().await?;
            database.has_upgrade().await
        }),
        Err(error) => Err(error),
    };
    match ready {
        Ok(false) => {
            findings.good("the schema is current, and the user has the rights that it needs")?;
        }
        Ok(true) => findings.warn(
            "the schema is usable but has an upgrade; start a relay as the owner of its tables",
        )?,
        Err(error) => return findings.wrong(&error.to_string()),
    }
    if let Err(error) = runtime.block_on(location::check_database(database, options, false)) {
        findings.wrong(&format!("{error:#}"))?;
    }
    let (url, node) = (options.bus_url.as_deref(), NodeId(driftwood_net::random()));
    match runtime.block_on(Bus::connect(database, url, node)) {
        Ok(_) => findings.good("notifications between relays arrive")?,
        Err(error) => findings.wrong(&error.to_string())?,
    }
    let store = PostgresStore::new(database.clone(), runtime.handle().clone());
    let place = Place::Database(store.into());
    super::memory::set_aside(&place, config, options, findings)?;
    super::encryption::check(config, options, findings)?;
    super::histories::check(config, options, &open.shelf(), findings)?;
    super::rules::documents(config, options, findings)?;
    super::near_limits(config, options, findings)
}
