//! Checks the promises. The checks compare what clients tell their apps with the ledger and the disks.

mod ageing;
mod bursts;
mod copies;
mod encryption;
mod ending;
mod files;
mod history;
mod loading;
mod purges;
mod removals;
mod repairs;
pub(crate) mod rows;
pub(crate) mod rules;
mod status;
mod traces;
mod versions;
mod waits;

use std::collections::{BTreeMap, BTreeSet};

use driftwood_client_core::attachments::{FileId, FileState};
use driftwood_crdt::{Dot, VersionVector};
use driftwood_sync::{DocumentName, LinkId, Time};

use self::purges::Purge;
use self::removals::Removed;
use crate::content::{Change, Shown};
use crate::ledger::Ledger;
use crate::search::Tally;
use crate::server::{Server, Versions};
use crate::story::{DeviceSetup, Notebook, Setup, User};
use crate::violation::{Kind, Lack, Violation};
use crate::world::{START_MS, World};

/// A client notices a sleep of this length, even if its clock runs an eighth slower.
const NOTICED_SLEEP_MS: u64 = 29_000;

/// The checks' state for one device.
#[derive(Default)]
struct Watch {
    connected_at: u64,
    /// When the client has compared its copies with the relay, after its disk was unreadable.
    compares_at: u64,
    /// The connection that ended during a sleep which the client must notice.
    stale_link: Option<LinkId>,
    /// The relay's document versions when the connection began.
    held_at_connection: Versions,
    /// For each call that opens a document without content: the connection and the relay's version when the call was made.
    opening: BTreeMap<(DocumentName, Time), (Option<LinkId>, VersionVector)>,
    /// For each document whose `saved()` waits only for an acknowledgement: since when, and for which changes.
    unacknowledged: BTreeMap<DocumentName, (u64, VersionVector)>,
    /// For each document with a journal: the versions that it reached.
    journaled: BTreeMap<DocumentName, Vec<Shown>>,
    unstored: Vec<bursts::Unstored>,
}

/// The state of the checks.
pub(crate) struct Monitor {
    setup: Setup,
    notebooks: [Notebook; 2],
    pub(crate) ledger: Ledger,
    /// Whether a device has had a key that is not the team's.
    pub(crate) has_odd_key: bool,
    watches: Vec<Watch>,
    /// The changes that the first release has stored.
    pub(crate) first_release: Versions,
    /// The versions of discarded documents that a device need not upload, because a quota has refused them.
    abandoned: BTreeMap<(usize, User, DocumentName), VersionVector>,
    pub(crate) violations: Vec<Violation>,
    /// The files that a device's relay has freed, each with whether the device had an unsent reference to it then.
    freed: BTreeMap<(usize, User, FileId), bool>,
    /// The change with which a device last referred to each file, unless it has removed that reference.
    references: BTreeMap<(usize, User, FileId), Dot>,
    /// The files about which an app has got an error.
    pub(crate) reported_files: BTreeSet<FileId>,
    may_have_unsent: BTreeSet<usize>,
    /// Whether a relay has lost or purged data.
    pub(crate) has_loss: bool,
    removed: Vec<Removed>,
    /// The users who have had no right to their workspace at some time.
    pub(crate) has_lost_access: BTreeSet<User>,
    /// The copies that were removed for lack of access.
    revoked: BTreeSet<(usize, User, DocumentName)>,
    purges: BTreeMap<DocumentName, Purge>,
    /// The documents that a writer has merged since their last undo, redo or revert.
    repaired: BTreeSet<DocumentName>,
    written: Vec<rules::Written>,
    /// The arguments of each `Effect::Replacing` that has not committed.
    replacing: Vec<(u64, User, DocumentName, Vec<Change>)>,
    pub(crate) tally: Tally,
}

impl Monitor {
    pub(crate) fn new(setup: &Setup) -> Self {
        Self {
            setup: setup.clone(),
            notebooks: setup.notebooks(),
            ledger: Ledger::default(),
            has_odd_key: false,
            watches: setup.devices.iter().map(|_| Watch::default()).collect(),
            first_release: Versions::default(),
            abandoned: BTreeMap::new(),
            violations: Vec::new(),
            freed: BTreeMap::new(),
            references: BTreeMap::new(),
            reported_files: BTreeSet::new(),
            may_have_unsent: BTreeSet::new(),
            has_loss: false,
            removed: Vec::new(),
            has_lost_access: BTreeSet::new(),
            revoked: BTreeSet::new(),
            purges: BTreeMap::new(),
            repaired: BTreeSet::new(),
            written: Vec::new(),
            replacing: Vec::new(),
            tally: Tally::default(),
        }
    }

    pub(crate) fn setup(&self, device: usize) -> DeviceSetup {
        self.setup.devices[device]
    }

    /// Returns the other tab on a device's disk.
    pub(crate) fn sibling(&self, device: usize) -> Option<usize> {
        let mut all = self.setup.devices.iter();
        (self.setup(device).tab_of).or_else(|| all.position(|it| it.tab_of == Some(device)))
    }

    /// Returns all devices that use a device's disk.
    pub(crate) fn tabs(&self, device: usize) -> impl Iterator<Item = usize> + use<> {
        self.sibling(device).into_iter().chain([device])
    }

    /// Records that a device has made an edit, or can no longer tell that a relay has its changes.
    pub(crate) fn allow_unsent(&mut self, device: usize) {
        self.may_have_unsent.extend(self.tabs(device));
    }

    /// Records that a device has just dialled this relay.
    pub(crate) fn connected(&mut self, device: usize, now: u64, server: &Server) {
        let watch = &mut self.watches[device];
        (watch.connected_at, watch.held_at_connection) = (now, server.holds.clone());
        watch.unacknowledged.clear();
    }

    /// Records that a device has slept, and has lost this connection meanwhile.
    pub(crate) fn slept(&mut self, device: usize, link: Option<LinkId>, ms: u64) {
        if ms >= NOTICED_SLEEP_MS {
            self.watches[device].stale_link = link;
        }
    }

    /// Records that a device's client has ended.
    pub(crate) fn killed(&mut self, device: usize) {
        self.watches[device] = Watch::default();
        self.forget_unstored_letters(device);
    }

    /// As [`Self::killed`], but the client had the time to store its journals.
    pub(crate) fn reloaded(&mut self, device: usize) {
        let journaled = std::mem::take(&mut self.watches[device].journaled);
        self.killed(device);
        self.watches[device].journaled = journaled;
    }

    /// Returns whether two changes have one dot. Copies then differ in ways that say nothing new.
    pub(crate) fn has_diverged(&self) -> bool {
        self.violations.iter().any(|it| it.kind == Kind::DotReused)
    }

    /// Records a fault after which a journal may combine the changes that it had not stored.
    pub(crate) fn interrupted(&mut self, device: usize) {
        self.watches[device].journaled.clear();
        self.watches[device].unstored.clear();
        self.forget_unstored_letters(device);
    }
}

impl World {
    fn server_of(&self, device: usize) -> &Server {
        &self.servers[self.monitor.setup(device).relay]
    }

    /// Returns whether a device has given up the upload of its stored copy, and that copy is discarded.
    fn is_abandoned(&self, device: usize, name: &DocumentName) -> bool {
        let host = &self.devices[device].host;
        let abandoned = self
            .monitor
            .abandoned
            .get(&(device, host.user, name.clone()));
        abandoned.is_some_and(|it| *it == host.disk.version(host.user, name))
            && self.is_discarded(device, name)
    }

    /// Ends the exemption of an abandoned document or a freed file once the relay holds it, and of a file that is unsent again.
    fn end_exemptions(&mut self) {
        let (devices, servers) = (&self.devices, &self.servers);
        let server_of = |index: usize| &servers[devices[index].host.setup.relay];
        self.monitor.abandoned.retain(|(index, _, name), version| {
            !server_of(*index).holds.of(name).includes(version)
        });
        self.monitor.freed.retain(|(index, user, id), _| {
            let file = devices[*index].host.disk.files.get(&(*user, id.clone()));
            file.is_some_and(|it| it.state != FileState::Unsent)
                && !server_of(*index).files.holds.contains(id)
        });
    }

    /// Returns the changes that any relay has ever held.
    fn published(&self, name: &DocumentName) -> VersionVector {
        let mut all = VersionVector::new();
        for server in &self.servers {
            all.merge(&server.has_held.of(name));
        }
        all
    }

    /// Explains why a device's relay lacks some changes of a version.
    fn lack(&self, device: usize, name: &DocumentName, version: &VersionVector) -> Lack {
        let mut explained = self.server_of(device).has_held.of(name);
        if explained.includes(version) {
            return Lack::Forgotten;
        }
        explained.merge(&self.monitor.first_release.of(name));
        if explained.includes(version) {
            Lack::FirstRelease
        } else {
            Lack::NeverReceived
        }
    }

    /// Describes a violation that occurs now.
    pub(crate) fn violation(
        &self,
        kind: Kind,
        device: Option<usize>,
        name: Option<&DocumentName>,
    ) -> Violation {
        let shell = device.and_then(|index| self.devices[index].shell());
        Violation {
            kind,
            device: device.map(|index| (index, self.monitor.setup(index))),
            document: name.cloned(),
            is_open: shell
                .zip(name)
                .is_some_and(|(shell, name)| shell.document(name).is_some()),
            at_ms: self.now - START_MS,
        }
    }

    /// Records a violation, unless it has been recorded before or follows from a reused dot.
    pub(crate) fn report(&mut self, new: Violation) {
        let is_same = |old: &Violation| {
            (&old.kind, &old.document, old.is_open) == (&new.kind, &new.document, new.is_open)
                && old.device.map(|it| it.0) == new.device.map(|it| it.0)
        };
        if !self.monitor.has_diverged() && !self.monitor.violations.iter().any(is_same) {
            self.log(format_args!("VIOLATION {new}"));
            self.monitor.violations.push(new);
        }
    }

    fn report_on(&mut self, kind: Kind, device: usize, name: &DocumentName) {
        self.report(self.violation(kind, Some(device), Some(name)));
    }
}
