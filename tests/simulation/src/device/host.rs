//! The environment of a simulated client: a clock, a disk, randomness and the app's token function.

use std::collections::{BTreeMap, BTreeSet};

use driftwood_client_core::attachments::{FileId, Written};
use driftwood_client_core::storage::removal::Removal;
use driftwood_client_core::{Core, Settings};
use driftwood_crdt::{Delta, Doc, VersionVector};
use driftwood_sync::{
    Config, DocumentName, Frame, LinkId, NodeId, ProtocolError, Right, Role, Time,
};
use serde_json::json;

use super::Request;
use super::disk::Disk;
use crate::content::{self, Change, Edit, Shown};
use crate::rng::Rng;
use crate::secrets::Editor;
use crate::story::{DeviceSetup, NOTES, Notebook, Profile, Setup, User};
use crate::vault::OddKey;

/// A message on the channel between the tabs of a browser.
pub(crate) enum TabNotice {
    /// A stored copy has changed.
    Written(DocumentName),
    /// A closing page or a bulk edit has stored changes that it has not sent to the other tab.
    Stored(DocumentName),
    Removed(Removal),
}

/// Something that a client did, for the network or for the checks.
pub(crate) enum Effect {
    /// Sends a message, or with `None` closes the connection.
    Send(LinkId, Option<Frame>),
    /// As `Send`, on the link to the sibling tab.
    SendToTab(LinkId, Option<Frame>),
    Notify(TabNotice),
    /// A bulk edit has changed a document.
    Updated {
        name: DocumentName,
        /// Whether the edit saw it as empty, although the workspace listed it or the device had a copy.
        was_hidden: bool,
    },
    /// A bulk edit has stored a document without opening it.
    EditedInBatch,
    /// A call has taken effect after a later one, has missed the change of an earlier one, or was ended by `close()`.
    OutOfOrder(DocumentName),
    /// A call has failed because its document is not downloaded, although the client was online throughout.
    SkippedDownload(DocumentName),
    /// A closed copy has got the relay's changes in a batch.
    MergedInBatch,
    /// The app has opened a document, and lacks changes that the client had just before.
    OpenedBehind(DocumentName),
    /// The app has called `open()` for a document of which the device has no content. The time tells overlapping calls apart.
    Opening((DocumentName, Time)),
    /// That call has resolved with a loaded document at this version.
    Loaded((DocumentName, Time), VersionVector),
    /// A client has started only to upload the outbox.
    Restarted,
    /// A document that had worked in memory is stored now.
    Reattached,
    /// A request about an attachment arrives at the relay.
    Request(Request),
    /// The app's `saved()` has confirmed that a relay has this file.
    FileSaved(FileId),
    Changed(User, DocumentName, Change),
    /// A replacement with this [entry](driftwood_client_core::refused::Plan::entry) has begun. It writes these changes again if it commits.
    Replacing(u64, User, DocumentName, Vec<Change>),
    /// An open document has moved to a replaced copy, and writes these changes again.
    Replayed(User, DocumentName, Vec<Change>),
    /// The document reached this version.
    Reached(DocumentName, Shown),
    /// The client gave up the upload of a document at this version, because it considers the document discarded.
    Abandoned(User, DocumentName, VersionVector),
    /// A snapshot has replaced the records of a copy.
    Compacted,
    /// The same after an erasure, at this version. The records are all that the document has had, and then that snapshot.
    Erased(User, DocumentName, VersionVector, Vec<Vec<u8>>),
    /// Tombstones were dropped.
    Collected,
    KeyMissing,
    DecryptionFailed(DocumentName, ProtocolError),
}

#[derive(Clone)]
pub(super) struct Login {
    pub(super) user: User,
    pub(super) right: Option<Right>,
    pub(super) shares: [Option<Right>; NOTES],
    pub(super) token: Vec<u8>,
    pub(super) expires: Time,
}

#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Host {
    pub(crate) setup: DeviceSetup,
    /// The true time.
    pub(super) now: u64,
    pub(crate) skew_ms: i64,
    /// The client's monotonic time, in eighths of a millisecond.
    monotonic: u64,
    pub(crate) disk: Disk,
    pub(super) rng: Rng,
    /// The user who is signed in, or who signs in next.
    pub(crate) user: User,
    /// Whether nobody has signed in yet.
    pub(crate) is_guest: bool,
    /// Whether the app names a relay, and how often its address has changed.
    pub(crate) has_relay: bool,
    pub(crate) address: usize,
    /// Whether the disk has a second tab.
    pub(crate) has_sibling: bool,
    /// Whether the app's workspace holds only some documents.
    pub(crate) is_partial: bool,
    /// The newest generation of the key that the app has. It also has all earlier ones.
    pub(crate) newest_key: u8,
    pub(crate) odd_key: OddKey,
    notebooks: [Notebook; 2],
    /// For each user, the access right in newly issued tokens.
    pub(crate) rights: [Option<Right>; 2],
    /// For each user, the rights to single documents in newly issued tokens.
    pub(crate) shares: [[Option<Right>; NOTES]; 2],
    left_out: BTreeSet<DocumentName>,
    token_lifetime_ms: u64,
    pub(super) last_login: Option<Login>,
    pub(crate) stale_tokens_until: u64,
    pub(crate) effects: Vec<Effect>,
    /// Whether the shell has asked the attachment queue to try all uploads again.
    pub(super) retries_files: bool,
    /// Whether the core has reported that the relay has lost data, and the attachment queue has not heard it yet.
    pub(super) has_lost_data: bool,
    /// The late references that the core has reported since the attachment queue last ran.
    pub(super) late_references: super::files::LateReferences,
    /// The hashes that edits have written since the attachment queue last ran.
    pub(super) written: BTreeMap<DocumentName, Written>,
}

impl Host {
    pub(super) fn relay_address(&self) -> String {
        match self.address {
            0 => "relay".to_owned(),
            number => format!("relay{number}"),
        }
    }

    pub(super) fn new(world: &Setup, setup: DeviceSetup, rng: Rng) -> Self {
        let mut host = Self::with(world.notebooks(), world.token_lifetime_ms, setup, rng);
        host.is_partial =
            world.is_partial && setup.has_workspace && setup.profile == Profile::Browser;
        host
    }

    fn with(
        notebooks: [Notebook; 2],
        token_lifetime_ms: u64,
        setup: DeviceSetup,
        rng: Rng,
    ) -> Self {
        Self {
            setup,
            now: 0,
            skew_ms: 0,
            monotonic: 0,
            disk: Disk::new(rng.fork()),
            rng,
            user: setup.user,
            is_guest: setup.is_guest,
            has_relay: true,
            address: 0,
            has_sibling: false,
            is_partial: false,
            newest_key: 0,
            odd_key: OddKey::Absent,
            notebooks,
            shares: Default::default(),
            left_out: BTreeSet::new(),
            rights: [Some(Right::Write); 2],
            token_lifetime_ms,
            last_login: None,
            stale_tokens_until: 0,
            effects: Vec::new(),
            retries_files: false,
            has_lost_data: false,
            late_references: Vec::new(),
            written: BTreeMap::new(),
        }
    }

    /// Returns a host that only stands in for this one.
    pub(super) fn spare(&self) -> Self {
        Self::with(self.notebooks.clone(), 0, self.setup, Rng::new(0))
    }

    /// Returns the documents of the user who is signed in.
    pub(crate) fn notebook(&self) -> &Notebook {
        &self.notebooks[self.user as usize]
    }

    pub(crate) fn right(&self) -> Option<Right> {
        self.rights[self.user as usize]
    }

    /// Returns the user's right to a document of the notebook.
    pub(crate) fn right_to(&self, name: &DocumentName) -> Option<Right> {
        let note = self.notebook().notes.iter().position(|it| it == name);
        let share = note.and_then(|note| self.shares[self.user as usize][note]);
        self.right().max(share)
    }

    /// Returns whether a token with shares has ever left a document out.
    pub(crate) fn is_left_out(&self, name: &DocumentName) -> bool {
        self.left_out.contains(name)
    }

    /// Returns whose copies the app edits.
    pub(crate) fn owner(&self) -> User {
        if self.is_guest {
            User::Guest
        } else {
            self.user
        }
    }

    /// Advances the clocks. As in both real shells, the monotonic one runs an eighth slower while it is ahead.
    pub(crate) fn set_time(&mut self, now: u64) {
        let passed = now - std::mem::replace(&mut self.now, now);
        self.monotonic = (self.monotonic + passed * 7).max(self.wall_ms() * 8);
        self.disk.set_time(now);
    }

    /// Restarts the monotonic clock for a new process.
    pub(super) fn reset_clock(&mut self) {
        self.monotonic = self.wall_ms() * 8;
    }

    pub(super) fn wall_ms(&self) -> u64 {
        self.now.saturating_add_signed(self.skew_ms)
    }

    /// Passes `Notice::UploadAbandoned` on to the checks.
    pub(super) fn abandoned(&mut self, core: &Core<impl Sized>, name: &DocumentName) {
        if let Some(progress) = core.progress(name).filter(|it| it.abandoned.is_some()) {
            let version = progress.queued.clone();
            self.effects
                .push(Effect::Abandoned(self.user, name.clone(), version));
        }
    }

    /// Returns the time for the core.
    pub(super) fn time(&self) -> Time {
        Time::from_millis(self.monotonic / 8)
    }

    /// Returns the true time at which the core's time reaches a deadline.
    pub(super) fn true_time(&self, deadline: Time) -> u64 {
        let by_monotonic = (deadline.as_millis() * 8).saturating_sub(self.monotonic);
        let by_wall = deadline.as_millis().saturating_sub(self.wall_ms());
        self.now + by_monotonic.div_ceil(7).min(by_wall)
    }

    pub(super) fn config(&self) -> Config {
        Config::new(Role::Client, NodeId(self.rng.next()))
    }

    pub(super) fn settings(&self) -> Settings {
        let mut settings = match self.setup.profile {
            Profile::Browser => Settings::BROWSER,
            Profile::Native => Settings::NATIVE,
        };
        if self.setup.has_narrow_window {
            (settings.window, settings.wide_window) = (1, 2);
        }
        settings
    }

    /// Calls the app's token function.
    pub(super) fn login(&mut self) -> Login {
        let is_stale = |last: &&Login| last.user == self.user && self.now < self.stale_tokens_until;
        if let Some(last) = self.last_login.as_ref().filter(is_stale) {
            return last.clone();
        }
        let (prefix, right) = (self.notebook().prefix, self.right());
        let shares = self.shares[self.user as usize];
        let grant = |key: &str, target: &str, right| {
            let right = if right == Right::Read {
                "read"
            } else {
                "write"
            };
            json!({ key: target, "right": right })
        };
        let expires_s = (self.now + self.token_lifetime_ms) / 1_000;
        let mut docs = Vec::from_iter(right.map(|it| grant("prefix", prefix, it)));
        let has_only_shares = right.is_none() && shares.iter().any(Option::is_some);
        for (name, share) in self.notebook().notes.clone().into_iter().zip(shares) {
            if has_only_shares && share.is_none() {
                self.left_out.insert(name.clone());
            }
            docs.extend(share.map(|it| grant("name", name.as_str(), it)));
        }
        let claims = json!({ "sub": self.user.name(), "exp": expires_s, "docs": docs });
        let token = driftwood_relay::simulation::token(claims).expect("the claims are valid");
        let login = Login {
            user: self.user,
            right,
            shares,
            token: token.into_bytes(),
            expires: Time::from_millis(expires_s * 1_000),
        };
        self.last_login.insert(login).clone()
    }

    /// Edits a document of the current user, and returns the delta unless nothing changed.
    pub(super) fn edit(
        &mut self,
        name: &DocumentName,
        doc: (&mut Doc, &mut Editor),
        edit: Edit,
    ) -> Option<Delta> {
        let (delta, changes) = content::apply(doc, edit, self.wall_ms(), &self.rng)?;
        self.on_edit(name, &delta, changes);
        Some(delta)
    }

    /// Merges a deletion or a restoration that the driver has computed.
    pub(super) fn mark(
        &mut self,
        name: &DocumentName,
        doc: &mut Doc,
        (mark, delta): (Edit, &Delta),
        unread: Option<&VersionVector>,
    ) {
        self.on_edit(name, delta, content::mark(doc, mark, delta, unread));
    }

    fn on_edit(&mut self, name: &DocumentName, delta: &Delta, changes: Vec<Change>) {
        self.written
            .entry(name.clone())
            .or_default()
            .note(&delta.encode());
        let author = self.owner();
        let effect = |change| Effect::Changed(author, name.clone(), change);
        self.effects.extend(changes.into_iter().map(effect));
    }
}
