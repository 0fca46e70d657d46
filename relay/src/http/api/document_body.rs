//! The body of a response with a whole document. It counts towards the caller's memory limit until it has been sent.

use std::io::{self, BufWriter, Write};

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, header};
use bytes::Bytes;
use driftwood_crdt::Doc;
use driftwood_net::connection::Charge;
use flate2::Compression;
use flate2::write::GzEncoder;
use tokio::sync::mpsc;

use super::gzip;
use super::problem::Problem;
use crate::util::json::{self, Shape, TextFormat};

/// The memory for the stack and buffers of a thread that streams a document.
const STREAM_BYTES: u64 = 4 << 20;

const CHUNK_BYTES: usize = 64 << 10;

/// A response with marks may have this many bytes, plus [`MARKED_GROWTH_MAX`] times the document's size in memory. Each
/// segment repeats its marks, so without a limit a small document could produce terabytes.
const MARKED_BYTES_BASE: u64 = 16 << 20;
const MARKED_GROWTH_MAX: u64 = 8;

struct ChargedText {
    text: Vec<u8>,
    _charge: Charge,
}

impl AsRef<[u8]> for ChargedText {
    fn as_ref(&self) -> &[u8] {
        &self.text
    }
}

/// Wraps `text` in a response body that holds the memory reservation `charge` until the body is dropped.
pub(super) fn charged(text: Vec<u8>, mut charge: Charge) -> Result<Body, Problem> {
    // This cannot fail for the response to a completed write: that response is small, so it fits in the memory that the
    // request has already reserved.
    charge.resize(charge.bytes().max(text.len() as u64))?;
    Ok(Bytes::from_owner(ChargedText {
        text,
        _charge: charge,
    })
    .into())
}

/// The options of a read request.
#[derive(Clone, Copy)]
pub(super) struct Format {
    pub(super) shape: Shape,
    /// The limit on the JSON before compression.
    pub(super) bytes_max: Option<u64>,
    pub(super) accepts_gzip: bool,
}

impl Format {
    /// The length of the document's JSON. Counting stops at the lowest limit that applies.
    fn measure(self, doc: &Doc, decoded_bytes: u64) -> Result<u64, Problem> {
        let own_max = match self.shape.texts {
            TextFormat::Plain => u64::MAX,
            TextFormat::Delta => MARKED_BYTES_BASE + MARKED_GROWTH_MAX * decoded_bytes,
        };
        let (max, problem) = match self.bytes_max {
            Some(max) if max <= own_max => (max, Problem::OverMax(max)),
            _ => (own_max, Problem::MarksTooLarge(own_max)),
        };
        json::document_len(doc, self.shape, max).ok_or(problem)
    }
}

/// Returns the document's JSON as a response body, with the headers that describe its encoding and length. The JSON can be
/// six times as large as the document (binary values, control characters), so a large body is streamed from the document
/// instead of being buffered.
pub(super) fn of(
    doc: Doc,
    format: Format,
    decoded_bytes: u64,
    mut charge: Charge,
) -> Result<(Body, HeaderMap), Problem> {
    let (shape, len) = (format.shape, format.measure(&doc, decoded_bytes)?);
    let level = gzip::level(len).filter(|_| format.accepts_gzip);
    let mut headers = HeaderMap::new();
    headers.insert(header::VARY, header::ACCEPT_ENCODING.into());
    match level {
        Some(_) => headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip")),
        None => headers.insert(header::CONTENT_LENGTH, len.into()),
    };
    if len <= decoded_bytes + STREAM_BYTES {
        let mut text = Vec::with_capacity(len as usize);
        write(&doc, shape, level, &mut text).expect("writing to a Vec does not fail");
        text.shrink_to_fit();
        headers.insert(header::CONTENT_LENGTH, text.len().into());
        return Ok((charged(text, charge)?, headers));
    }
    charge.resize(charge.bytes() + decoded_bytes + STREAM_BYTES)?;
    let (chunks, mut received) = mpsc::channel(2);
    tokio::task::spawn_blocking(move || {
        let mut out = BufWriter::with_capacity(CHUNK_BYTES, ChunkSender(chunks));
        // An error means that the client has gone.
        let _ = write(&doc, shape, level, &mut out).and_then(|()| out.flush());
        drop((doc, charge));
    });
    let stream = futures_util::stream::poll_fn(move |context| received.poll_recv(context));
    Ok((Body::from_stream(stream), headers))
}

/// Writes the document's JSON, and compresses it if there is a `level`.
fn write(doc: &Doc, shape: Shape, level: Option<Compression>, out: impl Write) -> io::Result<()> {
    let Some(level) = level else {
        return json::write_document(doc, shape, out);
    };
    // The serializer writes a few bytes at a time, and each call to the compressor is expensive.
    let mut buffered = BufWriter::with_capacity(CHUNK_BYTES, GzEncoder::new(out, level));
    json::write_document(doc, shape, &mut buffered)?;
    buffered.into_inner()?.finish().map(drop)
}

struct ChunkSender(mpsc::Sender<io::Result<Bytes>>);

impl Write for ChunkSender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(CHUNK_BYTES)];
        let sent = self.0.blocking_send(Ok(Bytes::copy_from_slice(chunk)));
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
