//! A story: the devices and relays of a run, and what happens to them.
//!
//! Every step is valid in any state, and a fault carries its own duration. Any subset of the steps is therefore a story too.

mod ageing;
mod apps;
mod bursts;
mod copies;
mod display;
mod encryption;
mod generate;
mod history;
mod parse;
mod partial;
mod rules;
mod runs;

use driftwood_sync::{DocumentName, Right};

/// The number of documents in a workspace.
pub(crate) const NOTES: usize = 4;

pub(crate) const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum User {
    Ann,
    Bob,
    /// The owner of the copies that an app makes before anybody has signed in.
    Guest,
}

impl User {
    /// The users who can sign in.
    pub(crate) const ALL: [Self; 2] = [Self::Ann, Self::Bob];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ann => "ann",
            Self::Bob => "bob",
            Self::Guest => "guest",
        }
    }

    /// Returns the owner of the user's stored copies.
    pub(crate) fn owner(self) -> Option<&'static str> {
        (self != Self::Guest).then(|| self.name())
    }

    pub(crate) fn other(self) -> Self {
        match self {
            Self::Ann => Self::Bob,
            Self::Bob | Self::Guest => Self::Ann,
        }
    }
}

/// The documents that a user works on.
#[derive(Clone, Debug)]
pub(crate) struct Notebook {
    pub(crate) prefix: &'static str,
    pub(crate) notes: [DocumentName; NOTES],
}

impl Notebook {
    fn new(prefix: &'static str) -> Self {
        let name = |note| DocumentName::new(&format!("{prefix}{note}")).expect("a valid name");
        let notes = std::array::from_fn(name);
        Self { prefix, notes }
    }
}

/// The client whose options a device runs the driver with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Profile {
    /// The npm package.
    Browser,
    /// `driftwood-client`.
    Native,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(
    clippy::struct_excessive_bools,
    reason = "an app has its features independently"
)]
pub(crate) struct DeviceSetup {
    pub(crate) profile: Profile,
    /// The user who is signed in at first.
    pub(crate) user: User,
    pub(crate) relay: usize,
    pub(crate) has_workspace: bool,
    pub(crate) has_journal: bool,
    /// Whether the window of background documents is smaller than the workspace, as it is in a large one.
    pub(crate) has_narrow_window: bool,
    /// Whether the app starts without a login. `user` signs in later.
    pub(crate) is_guest: bool,
    /// The earlier device whose disk this one shares, because both are tabs of one browser.
    pub(crate) tab_of: Option<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(
    clippy::struct_excessive_bools,
    reason = "a story enables its features independently"
)]
pub(crate) struct Setup {
    pub(crate) devices: Vec<DeviceSetup>,
    pub(crate) relays: usize,
    /// Whether both users work on the same documents.
    pub(crate) is_shared: bool,
    pub(crate) token_lifetime_ms: u64,
    pub(crate) quota: Option<Quota>,
    /// Whether the relays expire deleted documents and unused files.
    pub(crate) expires: bool,
    /// Whether each relay keeps a history.
    pub(crate) has_history: bool,
    /// Whether the relays have so little memory that a history reaches its limits.
    pub(crate) has_little_memory: bool,
    pub(crate) is_encrypted: bool,
    /// Whether the relays have [rules](crate::checks::rules::RULES).
    pub(crate) has_rules: bool,
    /// Whether the browsers' workspaces list rows, and [keep](crate::checks::rows::keeps) only some documents.
    pub(crate) is_partial: bool,
}

impl Setup {
    /// Returns the documents of each of [`User::ALL`].
    pub(crate) fn notebooks(&self) -> [Notebook; 2] {
        let prefixes = match (self.is_shared, self.is_encrypted) {
            (true, false) => ["notes/", "notes/"],
            (false, false) => ["ann/", "bob/"],
            (true, true) => ["notes.e2ee/", "notes.e2ee/"],
            (false, true) => ["ann.e2ee/", "bob.e2ee/"],
        };
        prefixes.map(Notebook::new)
    }
}

/// The limit of each workspace on every relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Quota {
    Bytes(u64),
    Documents(u64),
}

/// A user's action on a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Use {
    Open,
    Close,
    /// Inserts a letter and this many bytes of other content. A closed document is opened, or created, and closed again.
    Write(usize),
    /// Inserts a letter with a workspace's bulk edit.
    Update,
    /// Does that in this document and in all earlier ones, with one call.
    UpdateUpTo,
    /// Removes the document from a browser's storage.
    Destroy,
    /// Purges the document on the device's relay.
    Purge,
    /// Attaches a small file, and writes its reference.
    Attach,
    /// Removes a reference.
    Detach,
    /// Copies a reference from another stored document.
    CopyReference,
    /// Removes a letter.
    Erase,
    Delete,
    /// Deletes the document and its content.
    Discard,
    Restore,
    /// Writes offline with the first release of the npm package, which has no outbox, and then upgrades.
    WriteWithFirstRelease,
    /// Writes a [secret](crate::secrets) at a place, with this many further bytes.
    WriteSecret(usize, usize),
    /// Erases the secrets at a place.
    EraseSecret(usize),
    /// Deletes them.
    DeleteSecret(usize),
    /// Undoes the last edit of a secret since the document was opened.
    Undo,
    Redo,
    /// Brings the secrets back to their state before the last deletion since then.
    Revert,
    /// Names the present version on the device's relay.
    NameVersion,
    ReadVersions,
    /// Drops the older half of the versions.
    ForgetVersions,
    /// Restores the text of a version on this device and the next one, at the same time.
    RestoreVersion,
    /// Imports one of the [copies](crate::content::imported) of a plain document.
    Import(usize),
    /// Opens an encrypted document and reseals it.
    Reseal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskFault {
    /// Writes fail, unless they only delete.
    Full,
    /// Reads fail too, and some of the failed writes commit.
    Broken,
}

/// What happens to a device. Each number is a duration in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeviceEvent {
    /// The other user signs in, or the first one if the app has no login.
    SwitchUser,
    /// A browser's app wipes its storage, and stays signed out for this long.
    Wipe(u64),
    /// A browser's app closes its workspace, and opens it again without waiting.
    ReopenWorkspace,
    /// A browser's app closes its documents and its workspace, and loads its page again after this long.
    Idle(u64),
    /// A browser loads a release of the app that has no relay.
    NoRelay,
    /// A browser loads a release of the app that reaches its relay under a new address.
    NewAddress,
    /// A browser closes the page and loads it again.
    Reload,
    /// A browser keeps the page in its back/forward cache, until the user returns to it.
    Cached(u64),
    Offline(u64),
    /// As `Offline`, but neither end sees the connection close.
    SilentlyOffline(u64),
    /// The device does not run, and its connection ends without notice. The next step follows when it has woken.
    Sleep(u64),
    PowerCut(u64),
    Disk(DiskFault, u64),
    /// The app's token function keeps returning its last token.
    StaleTokens(u64),
    /// Sets the clock's error, which may be 0.
    Clock(i64),
    /// The device adds a new key, which the other devices lack.
    RotateKey,
    /// The device gets the keys of all others, and loses a foreign or unstored one.
    LearnKeys,
    /// The device uses a key of its own instead of the team's.
    ForeignKey,
    /// The device adds a new key, which no other will get.
    UnstoredKey,
}

/// What happens to a relay. Each number is a duration in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RelayEvent {
    PowerCut(u64),
    DiskFull(u64),
    /// The link to the other relay is down.
    Partition(u64),
    /// The system clock is a year ahead.
    ClockAhead(u64),
    /// The system clock is a year behind.
    ClockBehind(u64),
    Backup,
    /// Restores the last backup, which is empty at first.
    Restore,
    /// Runs `backup` while the story goes on. The number is the time for each frame.
    LiveBackup(u64),
    /// As `Restore`, but the histories stay.
    RestoreDocuments,
    Wipe,
}

/// The life of a process without storage, which downloads a document, inserts a letter, and ends once that is saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Visit {
    /// Whether it writes before the download.
    pub(crate) is_hasty: bool,
    /// Whether it ends without returning its replica ID.
    pub(crate) is_killed: bool,
    /// It ends after this time at the latest.
    pub(crate) lifetime_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Op {
    /// A device, a document's index in the [`Notebook`], and the user's action.
    Note(usize, usize, Use),
    /// The device whose user and relay the visitor has, and a document's index.
    Visit(usize, usize, Visit),
    Device(usize, DeviceEvent),
    Relay(usize, RelayEvent),
    /// Changes what a user's next tokens grant.
    Right(User, Option<Right>),
    /// Changes what a user's next tokens grant for the document with this index.
    Share(User, usize, Option<Right>),
    /// Restarts the relays with another quota.
    Quota(Option<Quota>),
    /// Everything sleeps for longer than tombstones are kept.
    Hibernate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// The position in the generated story, which shrinking preserves.
    pub(crate) number: usize,
    pub(crate) op: Op,
    /// The time until the next step.
    pub(crate) pause_ms: u64,
}

/// The input of one run. `to_string` and `parse` convert it to and from text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Story {
    pub(crate) seed: u64,
    pub(crate) setup: Setup,
    pub(crate) steps: Vec<Step>,
}

impl Story {
    /// Returns the numbers of the steps.
    pub fn numbers(&self) -> Vec<usize> {
        self.steps.iter().map(|step| step.number).collect()
    }

    /// Returns the story, followed by copies with later seeds. They have the same steps, but other latencies and replica IDs.
    pub fn timings(&self) -> impl Iterator<Item = Self> + '_ {
        (self.seed..).map(|seed| Self {
            seed,
            ..self.clone()
        })
    }

    /// Returns the story with only the steps that have these numbers.
    #[must_use]
    pub fn only(&self, numbers: &[usize]) -> Self {
        let mut story = self.clone();
        story.steps.retain(|step| numbers.contains(&step.number));
        story
    }
}
