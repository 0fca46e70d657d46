//! `driftwood-relay purge`: permanently deletes a document on all linked relays.

use std::collections::BTreeSet;
use std::io::Write;

use anyhow::{bail, ensure};
use driftwood_store::Store;
use driftwood_sync::{DocumentName, PurgeId, PurgeRecord, RelayId};

use super::database::OpenDatabase;
use super::print_line;
use crate::admin::drop_privileges::AsOwner;
use crate::admin::{self, Request, known_peers};
use crate::attachments::{AttachmentStore, location};
use crate::catalog::local::LocalTable;
use crate::history::shelf::Shelf;
use crate::pipeline::purge_status::{self, PurgeStatus};
use crate::settings::{Config, Options};

/// The arguments of `purge`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The document
    document: String,
    /// Lift a purge that all relays have confirmed, so that the name can be used again
    #[arg(long)]
    lift: bool,
    /// How long to wait for other relays to confirm
    #[arg(long, value_name = "SECONDS", default_value_t = 10)]
    wait: u64,
    /// ID or peer address of a decommissioned relay, whose data is deleted, not to wait for; repeatable
    #[arg(long, value_name = "RELAY")]
    gone: Vec<String>,
}

pub(super) fn run(
    args: Args,
    config: &Config,
    options: &Options,
    out: &mut dyn Write,
) -> anyhow::Result<bool> {
    let name = DocumentName::new(&args.document)?;
    let lift = args.lift;
    if let Some(url) = &options.database_url {
        let purged = OpenDatabase::existing(url, options)?.purge(options, &name, lift, out);
        return purged.map(|()| true);
    }
    let request = Request::Purge {
        document: args.document,
        lift,
        wait: args.wait,
        gone: args.gone.clone(),
    };
    let data = &config.data;
    let done = if let Some(done) = admin::ask(data, &request, out)? {
        done
    } else {
        ensure!(
            data.exists(),
            "there is no data folder {}; check --data",
            data.display()
        );
        let _owner = AsOwner::of(data)?;
        let store = driftwood_store::open(data, config.store)?;
        let own = driftwood_store::relay_id(data)?;
        if !lift {
            purge_status::warn_if_unknown(&*store, &name, out)?;
        }
        let mut purge = offline(
            &*store,
            (&location::open(data, options)?, &Shelf::in_folder(data)),
            own,
            &name,
            lift,
            (config, &args.gone),
        )?;
        purge.exclude(&args.gone);
        purge.print(out)?;
        purge.is_done()
    };
    if !done {
        print_line(
            out,
            "run this command again when the remaining relays are online",
        )?;
    }
    if !lift {
        print_line(
            out,
            "earlier backups and copies of data folders still contain the document; a relay started from a copy deletes it after linking to these relays; clients keep their local copies but cannot upload them",
        )?;
    }
    Ok(done)
}

/// Purges a document in the data folder of a stopped relay. The purge reaches the peers when the relay next starts.
fn offline(
    store: &dyn Store,
    (attachments, shelf): (&AttachmentStore, &Shelf),
    own: RelayId,
    name: &DocumentName,
    lift: bool,
    (config, gone): (&Config, &[String]),
) -> anyhow::Result<PurgeStatus> {
    let (callers, dialled) = (
        known_peers::callers(&config.data)?,
        known_peers::addresses(&config.data)?,
    );
    let status = |mark: &PurgeRecord| {
        // The record has IDs and no addresses, so only their number shows whether it lists the dialled relays.
        let listed = mark
            .relays
            .keys()
            .filter(|it| **it != own && !callers.contains(it));
        let is_unlisted = config.peers.is_empty() && listed.count() < dialled.len();
        PurgeStatus::offline(
            mark,
            own,
            if is_unlisted { &dialled } else { &config.peers },
        )
    };
    let id = PurgeId::of(name);
    let known = store.marks()?.into_iter().find(|mark| mark.id == id);
    if let Some(mark) = known.as_ref().filter(|_| lift) {
        status(mark).check_lift(gone)?;
    }
    let count = known.as_ref().map_or(0, |mark| mark.count);
    let time = driftwood_net::clock::now();
    let mut mark = match known {
        Some(mark) if mark.is_purged() != lift => mark,
        None if lift => bail!("`{name}` was not purged"),
        known => PurgeRecord {
            id,
            count: PurgeRecord::count_after(count, time),
            time,
            by: own,
            // Every relay listed in the document's previous purge record must confirm again.
            relays: known.map_or_else(Default::default, |mark| {
                mark.relays
                    .into_keys()
                    .map(|relay| (relay, false))
                    .collect()
            }),
        },
    };
    if mark.count != count {
        for &relay in &callers {
            mark.note(relay, false);
        }
    }
    mark.note(own, false);
    store.mark(&mark)?;
    if mark.is_purged() {
        store.purge(&BTreeSet::from([id]))?;
    }
    store.flush()?;
    if mark.is_purged() {
        attachments.remove_document(id)?;
        shelf.remove(id)?;
        LocalTable::purge_in_folder(&config.data, id)?;
    }
    ensure!(
        store.scrub()?,
        "a damaged segment may still hold part of the document; run `driftwood-relay migrate` to copy the intact data to a new folder"
    );
    mark.note(own, true);
    store.mark(&mark)?;
    store.flush()?;
    Ok(status(&mark))
}
