//! The log as a sequence of segment files, each named by its starting position.
//!
//! Appends go to the newest segment through a memory buffer. A segment is synced before the next one is created, so
//! only the end of the newest can be torn.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::disk::{Disk, DiskFile};
use super::frame::{self, Payload, Record};
use crate::base::files::is_out_of_descriptors;

const SUFFIX: &str = ".log";

/// The size of the write buffer.
const BUFFER_BYTES: usize = 256 << 10;

/// The number of segments kept open for reading.
const OPEN_MAX: usize = 32;

/// How many bytes are read at first when a record's length is still unknown. Most records fit.
const READ_BYTES: usize = 512;

/// Thresholds for rotation, compaction and indexing. Tests lower them.
#[derive(Debug, Clone)]
pub(super) struct Thresholds {
    /// A new segment is started once the current one reaches both this size and a sixteenth of the whole log, or
    /// reaches `segment_max`.
    pub(super) segment_min: u64,
    pub(super) segment_max: u64,
    /// Compaction starts when the size of the obsolete records exceeds half the size of the live records by this value.
    pub(super) slack: u64,
    /// The log growth that triggers an index update.
    pub(super) index_step: u64,
}

impl Default for Thresholds {
    fn default() -> Self {
        Self {
            segment_min: 256 << 10,
            segment_max: 64 << 20,
            slack: 256 << 10,
            index_step: 8 << 20,
        }
    }
}

/// One file of the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Segment {
    pub(super) bytes: u64,
    /// The total size of the segment's records that are still in use, because no base (snapshot) record has replaced them.
    pub(super) live: u64,
}

/// Segments, keyed by their starting position.
pub(super) type Segments = BTreeMap<u64, Segment>;

pub(super) fn file_name(start: u64) -> String {
    format!("{start:016x}{SUFFIX}")
}

/// Parses a segment's starting position from its file name. Returns `None` for other files.
pub(super) fn start_of(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(SUFFIX)?;
    let start = u64::from_str_radix(digits, 16).ok()?;
    (file_name(start) == name).then_some(start)
}

pub(super) struct Log {
    disk: Box<dyn Disk>,
    sizes: Thresholds,
    tail: Mutex<Tail>,
    open: Mutex<VecDeque<(u64, Arc<dyn DiskFile>)>>,
    synced: AtomicU64,
    /// Set after a failed write or sync. The state on disk is then unknown, and a retry could falsely report success.
    failed: AtomicBool,
}

struct Tail {
    segments: Segments,
    /// The totals over all segments.
    sum: Segment,
    /// The starting position of the newest segment.
    start: u64,
    file: Arc<dyn DiskFile>,
    /// The position up to which the log has been written to files.
    written: u64,
    /// The appended bytes that have not been written to the file yet. They start at log position `written`.
    buffer: Vec<u8>,
    /// If starting a new segment file fails, the next attempt waits until the log reaches this position.
    goes_on_to: u64,
}

impl Tail {
    fn end(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    fn write_out(&mut self) -> io::Result<()> {
        if !self.buffer.is_empty() {
            self.file
                .write_at(&self.buffer, self.written - self.start)?;
            self.written += self.buffer.len() as u64;
            self.buffer.clear();
            // Release excess capacity, because a checkpoint is one record and can make the buffer arbitrarily large.
            self.buffer.shrink_to(2 * BUFFER_BYTES);
        }
        Ok(())
    }
}

impl Log {
    /// Opens the log for appending after the recovered records, and makes those records durable.
    pub(super) fn open(
        disk: Box<dyn Disk>,
        sizes: Thresholds,
        mut segments: Segments,
        active_segment: Option<u64>,
        end: u64,
    ) -> io::Result<Self> {
        let start = active_segment.unwrap_or(end);
        let name = file_name(start);
        let file = if active_segment.is_some() {
            disk.open(&name)?
        } else {
            disk.create(&name)?
        };
        file.sync()?;
        disk.sync_names()?;
        segments.entry(start).or_default();
        let mut sum = Segment::default();
        for segment in segments.values() {
            sum.bytes += segment.bytes;
            sum.live += segment.live;
        }
        let tail = Tail {
            segments,
            sum,
            start,
            file: Arc::clone(&file),
            written: end,
            buffer: Vec::new(),
            goes_on_to: 0,
        };
        Ok(Self {
            disk,
            sizes,
            tail: Mutex::new(tail),
            open: Mutex::default(),
            synced: AtomicU64::new(end),
            failed: AtomicBool::new(false),
        })
    }

    fn tail(&self) -> MutexGuard<'_, Tail> {
        self.tail.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    /// Appends a record, and returns its position and length.
    pub(super) fn append(&self, record: &Record) -> io::Result<(u64, u64)> {
        self.poison_on_error(self.add(record))
    }

    /// Makes all earlier appends durable.
    pub(super) fn flush(&self) -> io::Result<()> {
        self.poison_on_error(self.sync())
    }

    /// Marks the log as failed if `result` is an error, so that all later writes fail. Running out of file descriptors is exempt.
    fn poison_on_error<T>(&self, result: io::Result<T>) -> io::Result<T> {
        if result
            .as_ref()
            .is_err_and(|error| !is_out_of_descriptors(error))
        {
            self.failed.store(true, Ordering::Relaxed);
        }
        if self.failed.load(Ordering::Relaxed) {
            return result.and_then(|_| Err(io::Error::other("an earlier write failed")));
        }
        result
    }

    fn add(&self, record: &Record) -> io::Result<(u64, u64)> {
        let mut tail = self.tail();
        self.rotate_if_full(&mut tail)?;
        let place = tail.end();
        let frame = record.frame(place, self.synced.load(Ordering::Relaxed));
        let length = frame.len() as u64;
        tail.buffer.extend_from_slice(&frame);
        let start = tail.start;
        let segment = tail.segments.entry(start).or_default();
        segment.bytes += length;
        segment.live += length;
        tail.sum.bytes += length;
        tail.sum.live += length;
        if let Payload::Base(base) = &record.payload {
            tail.sum.live -= subtract_replaced(&mut tail.segments, &base.replaced);
        }
        if tail.buffer.len() > BUFFER_BYTES {
            tail.write_out()?;
        }
        Ok((place, length))
    }

    /// Starts a new segment if the current one is large enough.
    fn rotate_if_full(&self, tail: &mut Tail) -> io::Result<()> {
        let length = tail.end() - tail.start;
        if length < self.sizes.segment_min {
            return Ok(());
        }
        if length < self.sizes.segment_max && length < tail.sum.bytes / 16 {
            return Ok(());
        }
        if tail.end() < tail.goes_on_to {
            return Ok(());
        }
        match self.end_segment(tail) {
            Err(error) if is_out_of_descriptors(&error) => {
                tracing::warn!(%error, "cannot start a new log segment; continuing in the current one");
                tail.goes_on_to = tail.end() + self.sizes.segment_min;
                Ok(())
            }
            ended => ended,
        }
    }

    /// Starts a new segment and returns the earlier ones, which can then be compacted.
    pub(super) fn force_rotation(&self) -> io::Result<Vec<u64>> {
        let mut tail = self.tail();
        if tail.end() > tail.start {
            self.poison_on_error(self.end_segment(&mut tail))?;
        }
        let ended = tail.segments.keys().filter(|start| **start != tail.start);
        Ok(ended.copied().collect())
    }

    fn end_segment(&self, tail: &mut Tail) -> io::Result<()> {
        tail.write_out()?;
        tail.file.sync()?;
        self.synced.fetch_max(tail.written, Ordering::Relaxed);
        let file = self.disk.create(&file_name(tail.written))?;
        self.disk.sync_names()?;
        tail.start = tail.written;
        tail.file = file;
        let start = tail.start;
        tail.segments.insert(start, Segment::default());
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let (file, end) = {
            let mut tail = self.tail();
            tail.write_out()?;
            (Arc::clone(&tail.file), tail.written)
        };
        if self.synced.load(Ordering::Relaxed) < end {
            file.sync()?;
            self.synced.fetch_max(end, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns the record at a position and its length, or `None` if there is no valid record.
    pub(super) fn read(&self, place: u64) -> io::Result<Option<(Record, u64)>> {
        let (start, end) = {
            let tail = self.tail();
            if let Some(at) = place.checked_sub(tail.written) {
                let bytes = tail.buffer.get(at as usize..).unwrap_or_default();
                let length = frame::length(bytes).unwrap_or(0);
                let bytes = bytes.get(..length).unwrap_or_default().to_vec();
                drop(tail);
                let parsed = frame::parse(place, &bytes);
                return Ok(parsed.map(|(record, length, _)| (record, length as u64)));
            }
            let Some((start, segment)) = tail.segments.range(..=place).next_back() else {
                return Ok(None);
            };
            (*start, start + segment.bytes)
        };
        let file = self.file(start)?;
        let mut bytes = vec![0; READ_BYTES];
        let read = file.read_at(&mut bytes, place - start)?;
        bytes.truncate(read);
        let Some(length) = frame::length(&bytes) else {
            return Ok(None);
        };
        if length as u64 > end.saturating_sub(place) {
            return Ok(None);
        }
        if length > read {
            bytes.resize(length, 0);
            let more = file.read_at(&mut bytes[read..], place - start + read as u64)?;
            bytes.truncate(read + more);
        }
        let parsed = frame::parse(place, &bytes);
        Ok(parsed.map(|(record, length, _)| (record, length as u64)))
    }

    fn file(&self, start: u64) -> io::Result<Arc<dyn DiskFile>> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(at) = open.iter().position(|(other, _)| *other == start) {
            let found = open.remove(at).expect("the file was just found");
            let file = Arc::clone(&found.1);
            open.push_back(found);
            return Ok(file);
        }
        let file = self.disk.open(&file_name(start))?;
        open.push_back((start, Arc::clone(&file)));
        if open.len() > OPEN_MAX {
            open.pop_front();
        }
        Ok(file)
    }

    /// The start of the segment that contains a position.
    pub(super) fn segment_of(&self, place: u64) -> u64 {
        let tail = self.tail();
        let found = tail.segments.range(..=place).next_back();
        found.map_or(tail.start, |(start, _)| *start)
    }

    /// The log's end position, including buffered records.
    pub(super) fn end(&self) -> u64 {
        self.tail().end()
    }

    /// A consistent snapshot of the log's end position and its segments.
    pub(super) fn extent(&self) -> (u64, Segments) {
        let tail = self.tail();
        (tail.end(), tail.segments.clone())
    }

    /// Whether obsolete records take enough space to start compaction.
    pub(super) fn is_untidy(&self) -> bool {
        let sum = self.tail().sum;
        sum.bytes - sum.live > sum.live / 2 + self.sizes.slack
    }

    /// The start of the finished segment with the smallest share of live bytes, excluding the segments listed in `but`.
    pub(super) fn compaction_candidate(&self, but: &[u64]) -> Option<u64> {
        let tail = self.tail();
        let ended = tail.segments.iter().filter(|(start, segment)| {
            **start != tail.start && segment.live < segment.bytes && !but.contains(*start)
        });
        let share = |segment: &Segment| segment.live as f64 / segment.bytes as f64;
        let compaction_candidate = ended.min_by(|a, b| share(a.1).total_cmp(&share(b.1)));
        compaction_candidate.map(|(start, _)| *start)
    }

    /// All bytes of a segment.
    pub(super) fn segment_bytes(&self, start: u64) -> io::Result<Vec<u8>> {
        read_all(&*self.file(start)?)
    }

    /// Deletes a segment without live records. It is harmless if it reappears after a power loss.
    pub(super) fn remove(&self, start: u64) -> io::Result<()> {
        let mut tail = self.tail();
        if let Some(segment) = tail.segments.remove(&start) {
            tail.sum.bytes -= segment.bytes;
            tail.sum.live -= segment.live;
        }
        drop(tail);
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.retain(|(other, _)| *other != start);
        drop(open);
        self.disk.remove(&file_name(start))
    }
}

pub(super) fn read_all(file: &dyn DiskFile) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; file.length()? as usize];
    let read = file.read_at(&mut bytes, 0)?;
    bytes.truncate(read);
    Ok(bytes)
}

/// Subtracts the size of replaced records from each segment's live bytes. Returns the total number of bytes subtracted.
pub(super) fn subtract_replaced(segments: &mut Segments, replaced: &[(u64, u64)]) -> u64 {
    let mut taken = 0;
    for (start, bytes) in replaced {
        if let Some(segment) = segments.get_mut(start) {
            let dead = segment.live.min(*bytes);
            segment.live -= dead;
            taken += dead;
        }
    }
    taken
}

/// An item found while scanning a segment.
pub(super) enum ScanItem {
    Record {
        place: u64,
        length: u64,
        synced: u64,
        record: Record,
    },
    /// Invalid bytes, up to the next valid record or the end of the segment.
    Hole { place: u64, length: u64 },
}

/// Iterates over the valid records and the invalid ranges in `bytes`, which begin at log position `start`.
pub(super) fn scan(start: u64, bytes: &[u8]) -> impl Iterator<Item = ScanItem> + '_ {
    let mut at = 0;
    std::iter::from_fn(move || {
        if at == bytes.len() {
            return None;
        }
        let place = start + at as u64;
        if let Some((record, length, synced)) = frame::parse(place, &bytes[at..]) {
            at += length;
            return Some(ScanItem::Record {
                place,
                length: length as u64,
                synced,
                record,
            });
        }
        let mut next = at + 1;
        while next < bytes.len() && frame::parse(start + next as u64, &bytes[next..]).is_none() {
            next += 1;
        }
        let length = (next - at) as u64;
        at = next;
        Some(ScanItem::Hole { place, length })
    })
}
