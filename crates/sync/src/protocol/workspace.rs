//! The workspace messages, and their encoding.

use std::sync::Arc;

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::{DecodeError, ReplicaId, VersionVector};

use crate::algo::riblt::Symbol;
use crate::base::config::RELAY;
use crate::base::hash::{HashKey, siphash};
use crate::base::ids::{Channel, DocumentName, NAME_BYTES_MAX};
use crate::protocol::output::Frame;
use crate::protocol::wire::{read_name, read_option, write_option};

/// The most workspaces on one connection.
pub(crate) const WORKSPACES_MAX: usize = 64;
/// The most documents in one message.
pub(crate) const PAGE_DOCUMENTS_MAX: usize = 512;
/// The most set reconciliation symbols in a `Subscribe` message.
pub(crate) const SUBSCRIBE_SYMBOLS_MAX: usize = 1 << 15;
/// The most unanswered `Fetch` messages for one workspace.
pub(crate) const FETCHES_MAX: usize = 16;
/// The stored size of the documents that a client requests in one `Fetch`.
pub(crate) const FETCH_BYTES: u64 = 64 << 10;
/// Up to this size, a copy that is behind is updated without being opened: by pushed deltas, or else by fetching it whole.
pub(crate) const UPDATE_BYTES: u64 = 4 << 10;
/// The longest cursor.
pub(crate) const CURSOR_BYTES_MAX: usize = 64;
/// The most deltas for one document in [`Node::documents_read`](crate::Node::documents_read).
pub const FETCH_DELTAS_MAX: usize = 8;

const SUBSCRIBE: u8 = 0x19;
const UNSUBSCRIBE: u8 = 0x1a;
const LISTING: u8 = 0x1b;
const FETCH: u8 = 0x1c;
const DOCUMENTS: u8 = 0x1d;
const UPLOAD: u8 = 0x27;
const UPLOADED: u8 = 0x28;
const PUSH_DELTAS: u8 = 0x2a;
const SUBSCRIBE_ROWS: u8 = 0x2e;
pub(super) const ROWS: u8 = 0x2f;

/// A document's name, and deltas that build it from the empty version. No deltas means that the
/// document has to be opened instead.
pub type DocumentLog = (DocumentName, Vec<Arc<[u8]>>);

/// The changes of a closed document, for [`Node::upload`](crate::Node::upload).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocumentUpload {
    /// The document, which must not be encrypted.
    pub name: DocumentName,
    /// The version that the relay must have already.
    pub since: VersionVector,
    /// The sender's replica ID, as in an `Open` message.
    pub own: Option<ReplicaId>,
    /// The encoded changes after `since`.
    pub delta: Arc<[u8]>,
}

impl DocumentUpload {
    fn write(&self, out: &mut Writer) {
        out.str(self.name.as_str());
        self.since.write(out);
        write_option(self.own.as_ref(), out, |own, out| out.u64_le(own.get()));
        out.bytes(&self.delta);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            name: read_name(input)?,
            since: VersionVector::read(input)?,
            own: read_option(input, |input| input.u64_le().map(ReplicaId::new))?,
            delta: input.bytes()?.into(),
        })
    }
}

/// The state of one document in a relay's workspace listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Summary {
    /// The relay has no such document.
    Missing,
    /// The document was purged.
    Purged,
    /// The relay stores the document.
    Stored {
        /// The digest of the document's durable version vector.
        digest: u64,
        /// The document's stored size in bytes, or 0 if it is [discarded](crate::deletion::is_discarded).
        bytes: u64,
        /// Whether the document is [deleted](crate::deletion) at its durable version.
        deleted: bool,
        /// Whether the subscriber lacks write access.
        read_only: bool,
    },
}

impl Summary {
    /// The hash that represents a stored document in set reconciliation. It leaves out the size, which differs
    /// between relays.
    pub(crate) fn item(self, key: u64, name: &DocumentName) -> Option<u64> {
        match self {
            Self::Stored {
                digest, read_only, ..
            } => Some(HashKey([key, read_only.into()]).item(name, digest)),
            Self::Missing | Self::Purged => None,
        }
    }

    pub(crate) fn write(self, out: &mut Writer) {
        match self {
            Self::Missing => out.byte(0),
            Self::Purged => out.byte(1),
            Self::Stored {
                digest,
                bytes,
                deleted,
                read_only,
            } => {
                out.byte(4 | u8::from(deleted) | u8::from(read_only) << 1);
                out.u64_le(digest);
                out.varint(bytes);
            }
        }
    }

    pub(crate) fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(match input.byte()? {
            0 => Self::Missing,
            1 => Self::Purged,
            flags @ 4..=7 => Self::Stored {
                digest: input.u64_le()?,
                bytes: input.varint()?,
                deleted: flags & 1 != 0,
                read_only: flags & 2 != 0,
            },
            _ => return Err(input.error("unknown document state")),
        })
    }
}

/// The state of a subscription after a [`WorkspaceMessage::Listing`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ListingStatus {
    /// More `Listing` messages follow.
    Partial,
    /// The client's listing is current.
    Complete,
    /// The client's set reconciliation sketch had too few symbols to decode. The client subscribes again with a
    /// longer sketch, or with none.
    NeedSymbols,
    /// The client's rights have changed. It subscribes again.
    Restart,
    /// The client has no right to any name under the prefix.
    Forbidden,
    /// The relay cannot determine the client's rights now.
    Unavailable,
    /// The connection has too many workspaces.
    TooMany,
}

impl ListingStatus {
    /// All statuses, indexed by their byte on the wire.
    const ALL: [Self; 7] = [
        Self::Partial,
        Self::Complete,
        Self::NeedSymbols,
        Self::Restart,
        Self::Forbidden,
        Self::Unavailable,
        Self::TooMany,
    ];
}

/// The fields that a [`WorkspaceMessage::Listing`] carries for a subscriber who has asked for rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rows {
    /// The relay's [selection](crate::FieldSelector::describe) of fields, in the first message if the client has another. All fields
    /// that the client has are then outdated.
    pub selection: Option<Arc<str>>,
    /// The fields of each entry, which are at least as new as its digest. They are empty if the document has none.
    pub fields: Vec<Arc<str>>,
}

impl Rows {
    /// The selection of a relay that has no fields under a prefix.
    pub const NO_SELECTION: &str = "[]";

    /// The start of fields that lack some roots because of their size.
    pub const OMITTED: &str = "{\"$omitted\":";

    /// The hash by which a client states its selection.
    pub(crate) fn hash(selection: &str) -> u64 {
        siphash([0, 0], 0, selection.as_bytes())
    }

    fn write(&self, out: &mut Writer) {
        write_option(self.selection.as_ref(), out, |it, out| out.str(it));
        write_list(out, &self.fields, |out, it| out.str(it));
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let read_text = |input: &mut Reader<'_>| input.str().map(Arc::from);
        Ok(Self {
            selection: read_option(input, read_text)?,
            fields: read_list(input, PAGE_DOCUMENTS_MAX, read_text)?,
        })
    }
}

/// A message about a workspace. Without the `relay` feature, only a client's messages are encoded
/// and only a relay's are decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WorkspaceMessage {
    /// Starts or replaces the client's subscription to a prefix.
    Subscribe {
        /// A new ID for the subscription, which later messages refer to.
        request: u64,
        /// The document name prefix: at most 256 bytes, and possibly empty.
        prefix: Arc<str>,
        /// The hash key with which `symbols` were computed.
        key: u64,
        /// A set reconciliation sketch of the listing that the client already has. Empty to request the whole listing.
        symbols: Vec<Symbol>,
        /// The last cursor that the client has received for that listing, or nothing.
        cursor: Vec<u8>,
        /// Asks for [`Rows`]. It is the hash of the selection that the client's fields follow, or any other number if it has none.
        selection: Option<u64>,
    },
    /// Sets whether a subscription's `Listing` messages carry deltas. At first they do not.
    PushDeltas {
        /// The subscription's ID, from its `Subscribe` message.
        request: u64,
        /// Whether the client wants the deltas.
        is_on: bool,
    },
    /// Ends a subscription.
    Unsubscribe {
        /// The subscription's ID, from its `Subscribe` message.
        request: u64,
    },
    /// Updates the client's listing.
    Listing {
        /// The subscription's ID, from its `Subscribe` message.
        request: u64,
        /// Whether the listing is complete, continues or was refused.
        status: ListingStatus,
        /// The hashes of the entries in the client's listing that the relay does not have, in ascending order.
        stale: Vec<u64>,
        /// New and changed entries.
        entries: Vec<(DocumentName, Summary)>,
        /// For some of the entries, their index and the deltas since the version that was listed before.
        deltas: Vec<(usize, Vec<Arc<[u8]>>)>,
        /// An opaque position of at most 64 bytes for a later `Subscribe`, or nothing.
        cursor: Vec<u8>,
        /// If the relay has answered from a cursor, the checksum that the client's listing must have now.
        checksum: Option<u64>,
        /// The entries' fields, if the subscription has asked for them.
        rows: Option<Rows>,
    },
    /// Requests whole documents without opening them.
    Fetch {
        /// The subscription's ID, from its `Subscribe` message.
        request: u64,
        /// The documents to fetch. Their names must start with the subscription's prefix.
        names: Vec<DocumentName>,
    },
    /// Answers the oldest unanswered `Fetch`.
    Documents {
        /// The subscription's ID, from its `Subscribe` message.
        request: u64,
        /// The fetched documents. The client opens any requested document that is missing here.
        documents: Vec<DocumentLog>,
    },
    /// Uploads changes of documents without opening them. It needs no subscription.
    Upload {
        /// The client's channel for the first document. The others have the following channels, and all must be unused.
        channel: Channel,
        /// The documents.
        documents: Vec<DocumentUpload>,
    },
    /// Answers an `Upload`.
    Uploaded {
        /// The channel of that message.
        channel: Channel,
        /// For each document, the digest of the relay's durable version, which has the changes. `None` means that the client
        /// must open the document instead.
        digests: Vec<Option<u64>>,
    },
}

impl WorkspaceMessage {
    /// Encodes the message as one frame.
    pub fn encode(&self) -> Frame {
        let (tag, request) = match self {
            Self::Subscribe {
                request, selection, ..
            } => (selection.map_or(SUBSCRIBE, |_| SUBSCRIBE_ROWS), request),
            Self::Unsubscribe { request } => (UNSUBSCRIBE, request),
            Self::PushDeltas { request, .. } => (PUSH_DELTAS, request),
            Self::Listing { request, rows, .. } => {
                (rows.as_ref().map_or(LISTING, |_| ROWS), request)
            }
            Self::Fetch { request, .. } => (FETCH, request),
            Self::Documents { request, .. } => (DOCUMENTS, request),
            Self::Upload { channel, .. } => (UPLOAD, channel),
            Self::Uploaded { channel, .. } => (UPLOADED, channel),
        };
        let mut out = Writer::new();
        out.byte(tag);
        out.varint(*request);
        match self {
            Self::Subscribe {
                prefix,
                key,
                symbols,
                cursor,
                selection,
                ..
            } => {
                out.str(prefix);
                out.u64_le(*key);
                write_list(&mut out, symbols, |out, symbol| symbol.write(out));
                out.bytes(cursor);
                selection.inspect(|it| out.u64_le(*it));
            }
            Self::PushDeltas { is_on, .. } => out.byte(u8::from(*is_on)),
            Self::Fetch { names, .. } => {
                write_list(&mut out, names, |out, name| out.str(name.as_str()));
            }
            Self::Upload { documents, .. } => {
                write_list(&mut out, documents, |out, it| it.write(out));
            }
            Self::Uploaded { digests, .. } if RELAY => {
                write_list(&mut out, digests, |out, digest| {
                    write_option(digest.as_ref(), out, |digest, out| out.u64_le(*digest));
                });
            }
            Self::Listing {
                status,
                stale,
                entries,
                deltas,
                cursor,
                checksum,
                rows,
                ..
            } if RELAY => {
                out.byte(*status as u8);
                write_list(&mut out, stale, |out, item| out.u64_le(*item));
                write_list(&mut out, entries, |out, (name, summary)| {
                    out.str(name.as_str());
                    summary.write(out);
                });
                write_list(&mut out, deltas, |out, (index, deltas)| {
                    out.varint(*index as u64);
                    write_list(out, deltas, |out, delta| out.bytes(delta));
                });
                out.bytes(cursor);
                write_option(checksum.as_ref(), &mut out, |it, out| out.u64_le(*it));
                rows.as_ref().inspect(|it| it.write(&mut out));
            }
            Self::Documents { documents, .. } if RELAY => {
                write_list(&mut out, documents, |out, (name, deltas)| {
                    out.str(name.as_str());
                    write_list(out, deltas, |out, delta| out.bytes(delta));
                });
            }
            _ => {}
        }
        out.into_vec().into()
    }

    /// Decodes one frame. Returns `None` if its tag is not that of a workspace message.
    ///
    /// # Errors
    /// If the frame is empty or a malformed workspace message.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, DecodeError> {
        let input = &mut Reader::new(bytes);
        let message = match input.byte()? {
            tag @ (SUBSCRIBE | SUBSCRIBE_ROWS) if RELAY => {
                let (request, prefix) = (input.varint()?, input.str()?);
                if prefix.len() > NAME_BYTES_MAX {
                    return Err(input.error("prefix exceeds 256 bytes"));
                }
                Self::Subscribe {
                    request,
                    prefix: prefix.into(),
                    key: input.u64_le()?,
                    symbols: read_list(input, SUBSCRIBE_SYMBOLS_MAX, Symbol::read)?,
                    cursor: read_cursor(input)?,
                    selection: ((tag == SUBSCRIBE_ROWS).then(|| input.u64_le())).transpose()?,
                }
            }
            PUSH_DELTAS if RELAY => Self::PushDeltas {
                request: input.varint()?,
                is_on: read_option(input, |_| Ok(()))?.is_some(),
            },
            UNSUBSCRIBE if RELAY => Self::Unsubscribe {
                request: input.varint()?,
            },
            FETCH if RELAY => Self::Fetch {
                request: input.varint()?,
                names: read_list(input, PAGE_DOCUMENTS_MAX, read_name)?,
            },
            UPLOAD if RELAY => Self::Upload {
                channel: input.varint()?,
                documents: read_list(input, PAGE_DOCUMENTS_MAX, DocumentUpload::read)?,
            },
            UPLOADED => Self::Uploaded {
                channel: input.varint()?,
                digests: read_list(input, PAGE_DOCUMENTS_MAX, |input| {
                    read_option(input, Reader::u64_le)
                })?,
            },
            tag @ (LISTING | ROWS) => Self::Listing {
                request: input.varint()?,
                status: *ListingStatus::ALL
                    .get(usize::from(input.byte()?))
                    .ok_or_else(|| input.error("unknown listing status"))?,
                stale: read_list(input, SUBSCRIBE_SYMBOLS_MAX, Reader::u64_le)?,
                entries: read_list(input, PAGE_DOCUMENTS_MAX, |input| {
                    Ok((read_name(input)?, Summary::read(input)?))
                })?,
                deltas: read_list(input, PAGE_DOCUMENTS_MAX, |input| {
                    let index = input.varint()?;
                    if index >= PAGE_DOCUMENTS_MAX as u64 {
                        return Err(input.error("no such entry"));
                    }
                    Ok((index as usize, read_deltas(input)?))
                })?,
                cursor: read_cursor(input)?,
                checksum: read_option(input, Reader::u64_le)?,
                rows: (tag == ROWS).then(|| Rows::read(input)).transpose()?,
            },
            DOCUMENTS => Self::Documents {
                request: input.varint()?,
                documents: read_list(input, PAGE_DOCUMENTS_MAX, |input| {
                    Ok((read_name(input)?, read_deltas(input)?))
                })?,
            },
            _ => return Ok(None),
        };
        input.finish()?;
        Ok(Some(message))
    }
}

fn read_deltas(input: &mut Reader<'_>) -> Result<Vec<Arc<[u8]>>, DecodeError> {
    read_list(input, FETCH_DELTAS_MAX, |input| {
        input.bytes().map(Arc::from)
    })
}

fn read_cursor(input: &mut Reader<'_>) -> Result<Vec<u8>, DecodeError> {
    read_list(input, CURSOR_BYTES_MAX, Reader::byte)
}

fn write_list<T>(out: &mut Writer, items: &[T], write: impl Fn(&mut Writer, &T)) {
    out.varint(items.len() as u64);
    for item in items {
        write(out, item);
    }
}

fn read_list<'a, T>(
    input: &mut Reader<'a>,
    max: usize,
    read: impl Fn(&mut Reader<'a>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let mut items = Vec::new();
    for _ in 0..input.count(max, "list too long", 1)? {
        items.push(read(input)?);
    }
    Ok(items)
}
