//! The interface to the host: an ordered, transactional key-value store, and locks.

use std::any::Any;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use driftwood_crdt::ReplicaId;

/// The first part of the keys that [`Write::Append`] assigns.
pub const COMMITS: &str = "commit";

/// The code of a write that was aborted and must be repeated, because its [fence](Transaction::Write) existed or the page was hidden.
/// Apps never see it.
pub const FENCED: &str = crate::code::FENCED;
/// The code of a write for which the disk has no room.
pub const FULL: &str = crate::code::STORAGE_FULL;

/// A failure of the storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The stable [code](crate::code).
    pub code: &'static str,
    /// The explanation.
    pub message: String,
}

impl Error {
    /// Returns an error with this code and message.
    pub fn new(code: &'static str, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { code, message }
    }
}

/// The result of a storage operation.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An operation that has begun. A transaction runs whether or not it is awaited.
pub type Pending<T> = Pin<Box<dyn Future<Output = T>>>;

/// A part of a [`Key`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// An integer below 2<sup>53</sup>, or `u64::MAX`.
    Number(u64),
    /// A string.
    Text(Rc<str>),
    /// Sorts after all other parts, and occurs only in the bounds of a range.
    End,
}

/// This is the order of IndexedDB: numbers come first, and strings compare by their UTF-16 code units.
impl Ord for Part {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Number(a), Self::Number(b)) => a.cmp(b),
            (Self::Text(a), Self::Text(b)) => a.encode_utf16().cmp(b.encode_utf16()),
            (Self::End, Self::End) => Ordering::Equal,
            (Self::Number(_), _) | (_, Self::End) => Ordering::Less,
            (_, Self::Number(_)) | (Self::End, _) => Ordering::Greater,
        }
    }
}

impl PartialOrd for Part {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The key of a row.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key(pub Vec<Part>);

impl Key {
    /// Returns the key with these strings as its parts.
    pub fn new(parts: &[&str]) -> Self {
        Self(parts.iter().map(|it| Part::Text((*it).into())).collect())
    }

    /// Adds a part.
    #[must_use]
    pub fn with(mut self, part: Part) -> Self {
        self.0.push(part);
        self
    }

    /// Returns a part if it is a string, and otherwise the empty string.
    pub fn text(&self, index: usize) -> &str {
        match self.0.get(index) {
            Some(Part::Text(text)) => text,
            _ => "",
        }
    }

    /// Returns a part if it is a number.
    pub fn number(&self, index: usize) -> Option<u64> {
        match self.0.get(index) {
            Some(Part::Number(number)) => Some(*number),
            _ => None,
        }
    }
}

/// The keys from `lower` to `upper`, both included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Range {
    /// The first key.
    pub lower: Key,
    /// The last key.
    pub upper: Key,
    /// Whether a read needs the values.
    pub with_values: bool,
}

impl Range {
    /// Returns the range between two keys.
    pub fn new(lower: Key, upper: Key) -> Self {
        Self {
            lower,
            upper,
            with_values: true,
        }
    }

    /// Returns the range of one key.
    pub fn only(key: Key) -> Self {
        Self::new(key.clone(), key)
    }

    /// Returns the range of all keys that begin with the parts of `prefix`.
    pub fn under(prefix: Key) -> Self {
        Self::new(prefix.clone(), prefix.with(Part::End))
    }

    /// Returns the range of the keys `[section, N]` from one number on.
    pub fn numbered_from(section: &str, first: u64) -> Self {
        let key = |part| Key::new(&[section]).with(part);
        Self::new(key(Part::Number(first)), key(Part::End))
    }

    /// Makes a read return empty values.
    #[must_use]
    pub fn keys_only(mut self) -> Self {
        self.with_values = false;
        self
    }
}

/// A value that stays in the host's memory until its bytes are needed. It can be written back as it is.
pub trait HostValue: Any {
    /// Returns the bytes. A value of another type, such as an attachment's state, has none.
    fn to_bytes(&self) -> Vec<u8>;

    /// Converts a view of version 0.1 into one that quotes `version`. Returns `None` unless it quotes `revision`.
    fn convert_view(&self, revision: &[u8], version: &[u8]) -> Option<Value>;
}

/// The value of a row.
#[derive(Clone)]
pub enum Value {
    /// Bytes.
    Bytes(Rc<[u8]>),
    /// A value of the host.
    Host(Rc<dyn HostValue>),
}

impl Value {
    /// Returns the bytes.
    pub fn bytes(&self) -> Cow<'_, [u8]> {
        match self {
            Self::Bytes(bytes) => Cow::Borrowed(bytes),
            Self::Host(value) => Cow::Owned(value.to_bytes()),
        }
    }
}

impl From<&[u8]> for Value {
    fn from(bytes: &[u8]) -> Self {
        Self::Bytes(bytes.into())
    }
}

/// A key and its value.
pub type Row = (Key, Value);

/// The ranges that a transaction has read, each with its rows in key order.
pub type Fetched = Vec<(Range, Vec<Row>)>;

/// A change to the rows.
#[derive(Clone)]
pub enum Write {
    /// Sets a row.
    Put(Key, Value),
    /// Deletes some rows.
    Delete(Range),
    /// Adds the row `[COMMITS, N]`. N is at least 1, and above that of every earlier append, even if that row was deleted.
    Append(Rc<[u8]>),
}

/// How an [update](Transaction::Update) continues.
pub enum Step {
    /// It reads these ranges too.
    Read(Vec<Range>),
    /// It applies these writes, and commits.
    Commit(Vec<Write>),
}

/// Decides the next step from all that an update has read so far. The backend may start the update again.
pub type Decide = Rc<dyn Fn(&Fetched) -> Step>;

/// An atomic, isolated and durable transaction.
pub enum Transaction {
    /// Reads some ranges.
    Read(Vec<Range>),
    /// Writes without waiting for the caller, so that it completes even if the page blocks or closes.
    Write {
        /// The writes, in order.
        writes: Vec<Write>,
        /// If this key exists, nothing is written and the result is [`FENCED`].
        fence: Option<Key>,
        /// The commits to read after the writes. The backend may leave them out of the result, or return only the range that begins
        /// with its last append.
        then_read: Range,
        /// How much longer than usual the transaction may take.
        extra_time: Duration,
    },
    /// Reads these ranges, and then follows the function's steps.
    Update(Vec<Range>, Decide),
}

/// A lock, which is released when this is dropped or its process ends.
pub type Lock = Box<dyn Any>;

/// The result of a lock request.
pub enum LockResult {
    /// The lock was granted.
    Held(Lock),
    /// Another holder has the lock.
    Busy,
    /// The host has no locks.
    Unsupported,
}

/// A loss of storage that the host or another tab has caused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The connection. Whether the data is intact shows after reconnecting.
    Connection,
    /// All data.
    Data,
    /// The access, permanently, because a later release upgrades the database. The observer can still begin transactions, unless the
    /// connection was lost earlier.
    Upgrade,
    /// Some rows were damaged, and have been set aside.
    Rows,
}

/// A connection to the rows of one namespace.
pub trait Backend {
    /// Begins a transaction. It runs after the transactions that any connection has begun earlier.
    ///
    /// It fails with `STORAGE_FULL`, `STORAGE_FAILED` or `FORMAT_TOO_NEW`. One that has timed out may still commit.
    fn transact(&self, transaction: Transaction) -> Pending<Result<Fetched>>;

    /// Takes a lock that is exclusive among all connections, if it is free.
    fn try_lock(&self, name: &str) -> Pending<LockResult>;

    /// Keeps all later connections from a lock, and returns whether that is possible.
    fn keep_lock(&self, _name: &str) -> Pending<bool> {
        Box::pin(async { false })
    }

    /// Returns a value that changes when the data is copied or restored, if the backend can detect that.
    fn epoch(&self) -> Option<String> {
        None
    }

    /// Returns the connection's state, if the host can close it.
    fn connection(&self) -> Option<&dyn Connection> {
        None
    }
}

/// The state of a connection that the host can close at any time. Reads and updates reconnect by themselves.
pub trait Connection {
    /// Returns whether the connection is open, as far as the host has reported.
    fn is_open(&self) -> bool;

    /// Fails after a [`Loss::Upgrade`].
    ///
    /// # Errors
    /// `FORMAT_TOO_NEW`.
    fn check_version(&self) -> Result<()>;

    /// Replaces a closed connection. It may take `extra_time` longer than usual.
    fn reconnect(&self, extra_time: Duration) -> Pending<Result<()>>;

    /// Sets the function that hears of losses. It may be called from within another method.
    fn observe(&self, observer: Box<dyn Fn(Loss)>);
}

/// The sizes at which the table is reorganised. Connections with different limits can share their rows.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The most commits in the log, at least 1. Each connection reads the whole log first.
    pub log_rows: usize,
    /// A fold rewrites the log, so it also shortens one that is longer than this.
    pub log_bytes_kept: usize,
    /// New keys between two buckets get a bucket of their own from this size on. A first download thus rewrites nothing.
    pub bucket_bytes_min: usize,
    /// A larger bucket is split.
    pub bucket_bytes_max: usize,
    /// The most documents that one transaction of a migration converts.
    pub migrated_documents: usize,
}

impl Limits {
    /// The limits of every client.
    pub const DEFAULT: Self = Self {
        log_rows: 256,
        log_bytes_kept: 32 << 10,
        bucket_bytes_min: 8 << 10,
        bucket_bytes_max: 128 << 10,
        migrated_documents: 128,
    };
}

/// The tasks and the randomness of a process, and what it keeps outside the backend.
pub trait Environment {
    /// Runs a future in the background. It must not be polled during this call.
    fn spawn(&self, task: Pending<()>);

    /// Returns 64 random bits.
    fn random(&self) -> u64;

    /// Returns whether a replica ID was retired outside the backend, while that was failing. `None` means that this process
    /// cannot see such marks, as in a worker. It then leases from a pool of its own.
    fn is_retired(&self, _replica: ReplicaId) -> Option<bool> {
        Some(false)
    }

    /// Returns the table's limits. A test lowers them, so that a few documents reach them.
    fn limits(&self) -> Limits {
        Limits::DEFAULT
    }

    /// Returns whether a fenced write waits for the caller after all, so that a closing page cannot complete it.
    fn fence_delays_commit(&self) -> bool {
        false
    }
}
