//! `driftwood-relay purge`: deletes a document for good, here and on all relays.

use std::collections::BTreeSet;
use std::io::Write;

use anyhow::{bail, ensure};
use driftwood_sync::{DocumentName, Mark, MarkId, RelayId};

use super::say;
use crate::admin::{self, Request};
use crate::config::Config;
use crate::owner::AsOwner;
use crate::purge::{self, Purge};
use crate::store::{self, Store};

/// What to purge.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The document
    document: String,
    /// Allow the name again instead
    #[arg(long)]
    lift: bool,
    /// Wait so long for the other relays
    #[arg(long, value_name = "SECONDS", default_value_t = 10)]
    wait: u64,
    /// The number of a relay that is no more, and whose folder is gone: it need not do it; can be given several times
    #[arg(long, value_name = "RELAY")]
    gone: Vec<String>,
}

pub(super) fn run(args: Args, config: &Config, out: &mut dyn Write) -> anyhow::Result<bool> {
    let name = DocumentName::new(&args.document)?;
    let lift = args.lift;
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
            "there is no data folder {}; name it with --data",
            data.display()
        );
        let _owner = AsOwner::of(data)?;
        let store = store::open(data, config.store)?;
        let own = store::relay_id(data)?;
        if !lift {
            purge::tell_unknown(&*store, &name, out)?;
        }
        let mut purge = at_rest(&*store, own, &name, lift, &config.peers)?;
        purge.leave_out(&args.gone);
        purge.tell(out)?;
        purge.is_done()
    };
    if !done {
        say(
            out,
            "ask again with the same command when the others are there",
        )?;
    }
    if !lift {
        say(
            out,
            "backups and copies of data folders that were made before still have it, which nobody here can see; a relay \
             that runs on a copy deletes it once it is linked to one of these; clients keep their copies to themselves",
        )?;
    }
    Ok(done)
}

/// On a folder that no relay runs on. Other relays learn of it from the next that does.
fn at_rest(
    store: &dyn Store,
    own: RelayId,
    name: &DocumentName,
    lift: bool,
    peers: &[String],
) -> anyhow::Result<Purge> {
    let id = MarkId::of(name);
    let known = store.marks()?.into_iter().find(|mark| mark.id == id);
    let count = known.as_ref().map_or(0, |mark| mark.count);
    let time = crate::now();
    let mut mark = match known {
        Some(mark) if mark.is_purged() != lift => mark,
        None if lift => bail!("`{name}` was not purged"),
        known => Mark {
            id,
            count: Mark::count_after(count, time),
            time,
            by: own,
            // Who had to do with it before has to again.
            relays: known.map_or_else(Default::default, |mark| {
                mark.relays
                    .into_keys()
                    .map(|relay| (relay, false))
                    .collect()
            }),
        },
    };
    mark.note(own, false);
    store.mark(&mark)?;
    if mark.is_purged() {
        store.purge(&BTreeSet::from([id]))?;
    }
    store.flush()?;
    ensure!(
        store.scrub()?,
        "something of it may be left in a damaged piece of the store; `driftwood-relay migrate` puts all \
         that is whole into a new folder"
    );
    mark.note(own, true);
    store.mark(&mark)?;
    store.flush()?;
    Ok(Purge::at_rest(&mark, own, peers))
}
