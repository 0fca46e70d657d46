//! Encodes and decodes document deltas.

use super::compact::OpList;
use super::compact::read::read_delta;
use super::containers::WIDE_MIN;
use super::removals::DOT_RUN_BYTES;
use super::replica_table::ReplicaTable;
use super::sealed;
use super::size::{REFERENCE_SIZE, SizeLimit};
use super::snapshot::is_chunked;
use super::{compact, compression, containers, markers, payload, removals, snapshot, validate};
use crate::bytes::{ColumnWriter, DecodeError, Reader, Writer};
use crate::container::{BodyPayload, PayloadView, TableEntry};
use crate::limits::{self, Limit};
use crate::model::{Deleted, Dot, DotRun, Key, Kind, Minute, ReplicaId, Timestamp, VersionVector};
use crate::replica::{Delta, Heads};

/// The first byte of a delta in the full (non-compact) encoding. It is combined with the flag bits below.
const FULL: u8 = 0x08;

/// The first byte of a full (non-compact) delta whose containers share their columns.
const WIDE: u8 = 0x18;

/// A full delta with optional parts is preceded by one byte: this value, plus the flags [`MARKERS`] and [`HEADS`].
const EXTENDED: u8 = 0x22;

/// Flag: the delta ends with deletion markers.
const MARKERS: u8 = 1;

/// Flag: the heads follow the versions.
const HEADS: u8 = 2;

/// Flag: `removals` is complete, so it also lists the dots that were both created and removed within the delta.
const COMPLETE: u8 = 1;

/// Flag: the header has a base time in minutes, to which the delta's other times are relative.
const TIMED: u8 = 2;

/// Flag: the delta ends with a list of erasures (permanent removals of content).
const ERASED: u8 = 4;

/// A buffer size in bytes that fits the delta of a keystroke, or of setting a short map key to a number.
pub(crate) const KEYSTROKE_BYTES: usize = 40;

/// An upper bound for the header of the full encoding: a replica table and two version vectors.
const HEADER_BYTES_MAX: usize = 2 << 20;

impl Delta {
    /// Encodes the delta. A single operation uses the compact encoding, and a large delta is
    /// compressed if that makes it smaller.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(KEYSTROKE_BYTES);
        self.encode_into(&mut out);
        out
    }

    /// Like [`Self::encode`], but appends to `out`.
    pub fn encode_into(&self, out: &mut Vec<u8>) {
        let start = out.len();
        let mut plain = Writer::after(std::mem::take(out));
        write(&mut plain, self, true);
        finish(plain, out, start);
    }

    /// Encodes the delta without compression. Equal deltas produce equal bytes, regardless of the
    /// compression library's version.
    pub fn canonical(&self) -> Vec<u8> {
        let mut out = Writer::new();
        write(&mut out, self, false);
        out.into_vec()
    }

    /// Reads only the [`Self::from`] and [`Self::to`] versions of an encoded delta. This is much
    /// faster than [`Self::decode`], and is meant for bytes that were validated earlier.
    ///
    /// # Errors
    /// If the header is malformed. The rest is not validated.
    pub fn span(mut bytes: &[u8]) -> Result<(VersionVector, VersionVector), DecodeError> {
        if sealed::is_sealed(bytes) {
            return sealed::span(bytes);
        }
        if is_chunked(bytes) {
            bytes = snapshot::skip_chunks(&mut Reader::new(bytes))?;
        }
        let mut unpacked = compression::unpack_prefix(bytes, HEADER_BYTES_MAX)?;
        // The end version of a compact delta depends on its content, so decompress the whole delta.
        if let Some((plain, _)) = &unpacked
            && plain.len() == HEADER_BYTES_MAX
            && compact::has_ops(plain[0])
        {
            unpacked = compression::unpack(bytes)?;
        }
        match unpacked {
            None => read_span(&mut Reader::new(bytes)),
            Some((plain, room)) => read_span(&mut Reader::with_room(&plain, room)),
        }
    }

    /// Whether the delta adds any live content; `false` for a pure deletion or erasure.
    pub fn adds_content(&self) -> bool {
        self.items.bodies().any(BodyPayload::has_live)
    }

    /// Returns `true` if the delta erases content. Stored copies of that content must then be
    /// removed.
    pub fn erases(&self) -> bool {
        !self.items.erasures.is_empty()
    }

    /// Returns the dots of the delta's erasures.
    #[doc(hidden)]
    pub fn erasures(&self) -> impl Iterator<Item = Dot> + '_ {
        self.items.erasures.iter().map(|it| it.0)
    }

    /// Like [`Self::erases`], for bytes that were validated earlier. O(1) unless they are
    /// compressed. It also holds for a [sealed] state, which replaces earlier records.
    pub fn is_erasing(mut bytes: &[u8]) -> bool {
        if sealed::is_state(bytes) {
            return true;
        }
        if is_chunked(bytes) {
            bytes = snapshot::skip_chunks(&mut Reader::new(bytes)).unwrap_or_default();
        }
        let plain = compression::unpack_prefix(bytes, 2).unwrap_or_default();
        let plain = plain.as_ref().map_or(bytes, |(plain, _)| plain);
        let first = plain.iter().take(2).find(|&&byte| extras(byte) == 0);
        first.is_some_and(|&flags| is_full(flags) && flags & ERASED != 0)
    }

    /// Returns the greatest timestamp in the delta's payload.
    pub fn max_stamp(&self) -> Option<Timestamp> {
        self.items
            .bodies()
            .filter_map(|body| body.max_stamp(None))
            .max()
    }

    /// Returns the greatest timestamp that one replica wrote in the delta's payload.
    pub fn max_stamp_of(&self, replica: ReplicaId) -> Option<Timestamp> {
        self.items
            .bodies()
            .filter_map(|body| body.max_stamp(Some(replica)))
            .max()
    }
}

/// Moves the bytes of `plain` into `out`, and compresses those from `start` on if that makes them smaller.
pub(crate) fn finish(plain: Writer, out: &mut Vec<u8>, start: usize) {
    let weight = plain.weight();
    *out = plain.into_vec();
    #[cfg(debug_assertions)]
    check_weight(&out[start..], weight);
    compression::pack(out, start, weight);
}

/// Asserts that the encoder and the decoder compute the same memory charge (`weight`). Otherwise a snapshot could
/// exceed the decoder's memory limit and fail to load.
#[cfg(debug_assertions)]
fn check_weight(plain: &[u8], weight: usize) {
    let mut input = Reader::new(plain);
    if read_all(&mut input, &[], false).is_ok() {
        assert_eq!(input.weight(), weight, "encoder and decoder weights differ");
    }
}

/// Decodes a delta that has no chunks.
pub(crate) fn read_unchunked(bytes: &[u8], limit: &mut SizeLimit) -> Result<Delta, DecodeError> {
    read_within(bytes, &[], false, limit)
}

/// Decodes a delta for an empty document, and packs its records. `chunked` lists the indexes of the containers whose content is
/// in separate snapshot chunks.
pub(crate) fn read_packed(
    bytes: &[u8],
    chunked: &[u32],
    limit: &mut SizeLimit,
) -> Result<Delta, DecodeError> {
    read_within(bytes, chunked, true, limit)
}

fn read_within(
    bytes: &[u8],
    chunked: &[u32],
    packs: bool,
    limit: &mut SizeLimit,
) -> Result<Delta, DecodeError> {
    let (plain, limits) = limit.open(bytes)?;
    let mut input = Reader::within(&plain, limits);
    let delta = read_all(&mut input, chunked, packs)?;
    let kinds = delta.items.table.iter().map(|it| it.segment.kind);
    let indexes = kinds.filter(|it| matches!(it, Kind::List | Kind::Tree));
    limit.close(&input, indexes.count());
    Ok(delta)
}

fn read_all(input: &mut Reader<'_>, chunked: &[u32], packs: bool) -> Result<Delta, DecodeError> {
    let mut delta = read(input, chunked, packs)?;
    input.finish()?;
    if chunked.is_empty() {
        // Older stored deltas include the path even where the Fugue parent implies it. Normalize them.
        delta.items.omit_path();
    }
    Ok(delta)
}

/// Encodes a delta without compression.
fn write(out: &mut Writer, delta: &Delta, may_be_wide: bool) {
    if let Some(list) = OpList::of(delta) {
        list.write(out);
    } else {
        let full = FullDelta::of(delta);
        write_full(out, &full, may_be_wide && full.is_wide());
    }
}

/// A borrowed delta for the full encoding.
pub(crate) struct FullDelta<'a> {
    /// The delta's versions, removals, erasures and markers. The containers come from `table` and `bodies` instead.
    pub(crate) head: &'a Delta,
    pub(crate) table: &'a [TableEntry],
    pub(crate) bodies: Vec<(u32, PayloadView<'a>)>,
}

impl<'a> FullDelta<'a> {
    pub(super) fn of(delta: &'a Delta) -> Self {
        let bodies = delta.items.bodies.iter();
        Self {
            head: delta,
            table: &delta.items.table,
            bodies: bodies
                .map(|(number, items)| (*number, PayloadView::from(items)))
                .collect(),
        }
    }

    /// Whether the delta has enough containers to encode them in columns that they all share.
    fn is_wide(&self) -> bool {
        self.table.len() >= WIDE_MIN
    }

    /// Appends the encoded delta to `out`, compressed if that makes it smaller.
    pub(crate) fn encode_into(&self, out: &mut Vec<u8>) {
        let start = out.len();
        let mut plain = Writer::after(std::mem::take(out));
        write_full(&mut plain, self, self.is_wide());
        finish(plain, out, start);
    }
}

fn write_full(out: &mut Writer, full: &FullDelta<'_>, is_wide: bool) {
    let (base, replicas) = mentioned(full);
    let names = &ReplicaTable {
        replicas,
        base: base.unwrap_or_default(),
    };
    let delta = full.head;
    let flag = |flag: u8, is_set: bool| if is_set { flag } else { 0 };
    let erased = !delta.items.erasures.is_empty();
    let flags = flag(COMPLETE, delta.complete) | flag(TIMED, base.is_some());
    let form = if is_wide { WIDE } else { FULL };
    let extras =
        flag(MARKERS, !delta.items.markers.is_empty()) | flag(HEADS, !delta.heads.is_empty());
    if extras != 0 {
        out.byte(EXTENDED + extras);
    }
    out.byte(form | flags | flag(ERASED, erased));
    if let Some(base) = base {
        out.varint(u64::from(base.get()));
    }
    out.count(names.replicas.len(), REPLICA_BYTES);
    names
        .replicas
        .iter()
        .for_each(|replica| out.u64_le(replica.get()));
    write_version(out, &delta.from, &VersionVector::new(), names);
    write_version(out, &delta.to, &delta.from, names);
    if !delta.heads.is_empty() {
        out.count(delta.heads.len(), ENTRY_BYTES);
        for &head in &delta.heads {
            names.write_replica(out, head);
        }
    }
    containers::write(out, ColumnWriter::new(is_wide), full, names);
    removals::write(out, &delta.removals, names);
    if erased {
        out.count(delta.items.erasures.len(), ERASURE_BYTES);
        for (by, runs) in &delta.items.erasures {
            names.write_dot(out, *by);
            write_dot_runs(out, runs, names);
        }
    }
    if !delta.items.markers.is_empty() {
        markers::write(out, &delta.items.markers, names);
    }
}

fn write_dot_runs(out: &mut Writer, runs: &[DotRun], names: &ReplicaTable) {
    out.count(runs.len(), DOT_RUN_BYTES);
    for run in runs {
        names.write_dot(out, run.start);
        out.varint(run.len);
    }
}

/// Returns the earliest minute of the delta's items and removals, which is the base for its encoded times. Also returns
/// all replicas that the delta references, sorted by ID.
pub(super) fn mentioned(full: &FullDelta<'_>) -> (Option<Minute>, Vec<ReplicaId>) {
    let delta = full.head;
    // Insertion is cheap: the version vectors supply most replicas in sorted order, and consecutive dots usually have
    // the same replica.
    let mut names: Vec<ReplicaId> = Vec::with_capacity(delta.from.len() + delta.to.len());
    names.extend(delta.from.iter().map(|(replica, _)| replica));
    let mut last = None;
    let mut note = |replica| {
        if last.replace(replica) != Some(replica) {
            if names.last() < Some(&replica) {
                names.push(replica);
            } else if let Err(place) = names.binary_search(&replica) {
                names.insert(place, replica);
            }
        }
    };
    delta.to.iter().for_each(|(replica, _)| note(replica));
    delta.heads.iter().for_each(|&head| note(head));
    let removals = delta.removals.values().map(|removal| removal.minute);
    let mut first = removals.min();
    for (_, payload) in &full.bodies {
        // Collect the earliest minute and the replicas in one pass, because visiting each container is a cache miss.
        first = first.into_iter().chain(payload::min_minute(payload)).min();
        payload::replicas(payload, &mut note);
    }
    for (_, record) in &delta.items.records {
        let minute = record.first_stamp().map(Minute::from);
        first = first.into_iter().chain(minute).min();
    }
    for place in full.table {
        if let Key::Element(dot) = &place.segment.key {
            note(dot.replica);
        }
    }
    let removals = delta
        .removals
        .iter()
        .map(|(by, removal)| (by, &removal.runs));
    let erasures = delta.items.erasures.iter().map(|(by, runs)| (by, runs));
    for (by, runs) in removals.chain(erasures) {
        note(by.replica);
        for run in runs {
            note(run.start.replica);
        }
    }
    for marker in &delta.items.markers {
        note(marker.by.replica);
        if let Deleted::Elements(run) = marker.deleted {
            note(run.start.replica);
        }
    }
    (first, names)
}

/// Returns the earliest minute of a delta's items and removals.
pub(crate) fn earliest_minute(delta: &Delta) -> Option<Minute> {
    let items = delta.items.bodies().map(PayloadView::from);
    let removals = delta.removals.values().map(|removal| removal.minute);
    let items = items.filter_map(|payload| payload::min_minute(&payload));
    removals.chain(items).min()
}

/// Writes a version vector, with each entry as a difference from `after`. No entry may be lower than in `after`.
fn write_version(
    out: &mut Writer,
    version: &VersionVector,
    after: &VersionVector,
    names: &ReplicaTable,
) {
    out.count(version.len(), ENTRY_BYTES);
    for (replica, seq) in version.iter() {
        names.write_replica(out, replica);
        out.varint(seq - after.get(replica));
    }
}

fn read_version(
    input: &mut Reader<'_>,
    after: &VersionVector,
    names: &ReplicaTable,
) -> Result<VersionVector, DecodeError> {
    let count = input.count_within(limits::VERSION_ENTRIES_MAX, Limit::Replicas, ENTRY_BYTES)?;
    let mut version = VersionVector::with_capacity(count);
    let mut last = None;
    for _ in 0..count {
        let replica = names.read_replica(input)?;
        if last >= Some(replica) {
            return Err(input.error("replicas out of order"));
        }
        last = Some(replica);
        let seq = input.seq()? + after.get(replica);
        if seq > limits::SEQ_MAX {
            return Err(input.error("seq out of range"));
        }
        version.push(replica, seq);
    }
    Ok(version)
}

/// The minimum encoded sizes of a replica ID and of a version vector entry.
const REPLICA_BYTES: usize = 8;

const ENTRY_BYTES: usize = 1;

/// The minimum encoded size of an erasure record.
const ERASURE_BYTES: usize = 4;

fn read_span(input: &mut Reader<'_>) -> Result<(VersionVector, VersionVector), DecodeError> {
    let flags = input.byte()?;
    if compact::has_ops(flags) {
        let mut list = OpList::unread();
        list.read(input, flags)?;
        return Ok(list.span());
    }
    let header = read_header(input, flags)?;
    Ok((header.from, header.to))
}

/// The header of the full encoding.
struct Header {
    flags: u8,
    has_markers: bool,
    base: Option<Minute>,
    names: ReplicaTable,
    from: VersionVector,
    to: VersionVector,
    heads: Heads,
}

/// Whether this is the first byte of a delta in the full (non-compact) encoding.
fn is_full(flags: u8) -> bool {
    matches!(flags & !(COMPLETE | TIMED | ERASED), FULL | WIDE)
}

/// Returns the flags of a byte that announces optional parts, or 0 for any other byte.
fn extras(first: u8) -> u8 {
    let flags = first.wrapping_sub(EXTENDED);
    flags * u8::from(flags <= MARKERS | HEADS)
}

fn read_heads(input: &mut Reader<'_>, names: &ReplicaTable) -> Result<Heads, DecodeError> {
    let mut heads = Heads::new();
    for _ in 0..input.count(names.replicas.len(), "too many heads", ENTRY_BYTES)? {
        let head = names.read_replica(input)?;
        if heads.last() >= Some(&head) {
            return Err(input.error("replicas out of order"));
        }
        heads.push(head);
    }
    if heads.is_empty() {
        return Err(input.error("no heads"));
    }
    Ok(heads)
}

fn read_header(input: &mut Reader<'_>, flags: u8) -> Result<Header, DecodeError> {
    let extras = extras(flags);
    let has_markers = extras & MARKERS != 0;
    let flags = if extras == 0 { flags } else { input.byte()? };
    if !is_full(flags) {
        return Err(input.error("unknown format"));
    }
    let base = if flags & TIMED == 0 {
        None
    } else {
        let minutes = u32::try_from(input.varint()?);
        let minutes = minutes.map_err(|_| input.error("minute over 32 bits"))?;
        Some(Minute::new(minutes))
    };
    let max = 2 * limits::REPLICAS_MAX;
    let replicas = input.many_within(max, Limit::Replicas, REPLICA_BYTES, |input, before| {
        let replica = ReplicaId::new(input.u64_le()?);
        if before.last() >= Some(&replica) {
            return Err(input.error("replicas out of order"));
        }
        Ok(replica)
    })?;
    let names = ReplicaTable {
        replicas,
        base: base.unwrap_or_default(),
    };
    let from = read_version(input, &VersionVector::new(), &names)?;
    let to = read_version(input, &from, &names)?;
    let heads = match extras & HEADS {
        0 => Heads::new(),
        _ => read_heads(input, &names)?,
    };
    Ok(Header {
        flags,
        has_markers,
        base,
        names,
        from,
        to,
        heads,
    })
}

fn read(input: &mut Reader<'_>, chunked: &[u32], packs: bool) -> Result<Delta, DecodeError> {
    let flags = input.byte()?;
    if compact::has_ops(flags) && chunked.is_empty() {
        return read_delta(input, flags);
    }
    let Header {
        flags,
        has_markers,
        base,
        names,
        from,
        to,
        heads,
    } = read_header(input, flags)?;
    let is_wide = flags & WIDE == WIDE;
    let mut items = containers::read(input, &names, (chunked, packs), is_wide)?;
    let removals = removals::read(input, &names)?;
    if flags & ERASED != 0 {
        items.erasures = read_erasures(input, &names)?;
    }
    if has_markers {
        items.markers = markers::read(input, &names)?;
    }
    if !items.is_only_content()
        && items
            .bodies
            .first()
            .is_some_and(|it| it.0 == 0 && it.1.kind() != Kind::Map)
    {
        return Err(input.error("invalid container"));
    }
    let delta = Delta {
        from,
        to,
        heads,
        items,
        removals,
        complete: flags & COMPLETE != 0,
    };
    validate::check(&delta, base, &names.replicas).map_err(|reason| input.error(reason))?;
    // A single operation must use the compact encoding. The exceptions create containers or remove several runs: older stored
    // data may hold those in the full encoding.
    if chunked.is_empty() && OpList::of(&delta).is_some_and(|list| !list.is_new()) {
        return Err(input.error("non-canonical delta: compact encoding required"));
    }
    Ok(delta)
}

fn read_dot_runs(input: &mut Reader<'_>, names: &ReplicaTable) -> Result<Vec<DotRun>, DecodeError> {
    let runs = input.many(
        usize::MAX,
        "too many removals",
        DOT_RUN_BYTES,
        |input, _| {
            input.weigh_as(0, REFERENCE_SIZE)?;
            let start = names.read_dot(input)?;
            let len = input.varint()?;
            if len == 0 || len > limits::SEQ_MAX - start.seq + 1 {
                return Err(input.error("invalid removal"));
            }
            Ok(DotRun { start, len })
        },
    )?;
    if runs.is_empty() {
        return Err(input.error("empty removal"));
    }
    Ok(runs)
}

fn read_erasures(
    input: &mut Reader<'_>,
    names: &ReplicaTable,
) -> Result<Vec<(Dot, Vec<DotRun>)>, DecodeError> {
    let max = usize::MAX;
    let erasures = input.many(max, "too many erasures", ERASURE_BYTES, |input, before| {
        let by = names.read_dot(input)?;
        if before.last().is_some_and(|(last, _)| *last >= by) {
            return Err(input.error("erasures out of order"));
        }
        let runs = read_dot_runs(input, names)?;
        // The canonical encoding merges adjacent runs, so reject runs that touch or overlap.
        if runs
            .windows(2)
            .any(|pair| pair[0].start.plus(pair[0].len) >= pair[1].start)
        {
            return Err(input.error("erasures out of order"));
        }
        Ok((by, runs))
    })?;
    if erasures.is_empty() {
        return Err(input.error("no erasures"));
    }
    Ok(erasures)
}
