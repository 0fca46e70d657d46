//! Seals and opens attachments, one part at a time.
//!
//! A sealed file is a format byte followed by parts. A part's nonce holds its number and whether it is the last, so parts cannot
//! be reordered or dropped. This is the STREAM construction of Hoang, Reyhanitabar, Rogaway and Vizár.

use std::fmt;
use std::io::{self, ErrorKind, Read};

use chacha20poly1305::{AeadInOut as _, KeyInit as _, XChaCha20Poly1305, XNonce};

use super::{Random, Secret, TAG_BYTES, VaultError, decode_secret, encode};

/// The first byte of a sealed file.
pub const FILE_FORMAT: u8 = 1;

/// The plain bytes in every part but the last.
const PART_BYTES: usize = 64 << 10;

/// Returns the size of a file after sealing.
pub fn sealed_size(plain: u64) -> u64 {
    let parts = plain.div_ceil(PART_BYTES as u64).max(1);
    plain.saturating_add(1 + parts * TAG_BYTES as u64)
}

/// The key of one sealed file.
#[derive(Clone, PartialEq, Eq)]
pub struct FileKey(Secret);

impl FileKey {
    /// Returns a new key, and a reader that seals `plain` under it. Every file uses the same nonces, so there is no way to seal
    /// under an existing key.
    ///
    /// # Errors
    /// If the source of randomness fails.
    pub fn seal<R: Read>(plain: R, random: &Random) -> Result<(Self, FileReader<R>), VaultError> {
        let mut key = Self(Secret::default());
        if !random(&mut *key.0) {
            return Err(VaultError::NoRandomness);
        }
        let mut reader = FileReader::new(&key, plain, Direction::Seal);
        reader.output.push(FILE_FORMAT);
        Ok((key, reader))
    }

    /// Returns a reader of the plain content. It fails with [`ErrorKind::InvalidData`] at the first damaged or missing part.
    pub fn open<R: Read>(&self, sealed: R) -> FileReader<R> {
        FileReader::new(self, sealed, Direction::Open)
    }

    /// Parses a key in base64url.
    pub fn parse(text: &str) -> Option<Self> {
        decode_secret(text).map(Self)
    }

    /// Returns the key in base64url.
    pub fn encode(&self) -> String {
        encode("", &*self.0)
    }
}

impl fmt::Debug for FileKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("FileKey").finish_non_exhaustive()
    }
}

#[derive(Clone, Copy)]
enum Direction {
    Seal,
    Open,
}

/// Seals or opens a file while it is read, with two parts in memory.
pub struct FileReader<R> {
    source: R,
    cipher: XChaCha20Poly1305,
    direction: Direction,
    /// The number of the next part, or `None` after the last.
    next: Option<u64>,
    input: Vec<u8>,
    output: Vec<u8>,
    /// How much of `output` has been read.
    position: usize,
}

impl<R: Read> FileReader<R> {
    fn new(key: &FileKey, source: R, direction: Direction) -> Self {
        Self {
            source,
            cipher: XChaCha20Poly1305::new((&*key.0).into()),
            direction,
            next: Some(0),
            input: Vec::new(),
            output: Vec::new(),
            position: 0,
        }
    }

    /// Converts one part. A failure consumes no input, so a further read cannot skip a part.
    fn convert(&mut self, number: u64) -> io::Result<()> {
        let damaged = || io::Error::new(ErrorKind::InvalidData, VaultError::DamagedFile);
        let (header, length): (&[u8], _) = match self.direction {
            Direction::Seal => (&[], PART_BYTES),
            Direction::Open if number == 0 => (&[FILE_FORMAT], 1 + PART_BYTES + TAG_BYTES),
            Direction::Open => (&[], PART_BYTES + TAG_BYTES),
        };
        // One further byte shows that this part is not the last.
        let missing = (length + 1 - self.input.len()) as u64;
        self.source
            .by_ref()
            .take(missing)
            .read_to_end(&mut self.input)?;
        let (is_last, end) = (self.input.len() <= length, self.input.len().min(length));
        let mut nonce = XNonce::default();
        nonce[..8].copy_from_slice(&number.to_le_bytes());
        nonce[8] = is_last.into();
        let mut part = Vec::with_capacity(end + TAG_BYTES);
        part.extend_from_slice(self.input[..end].strip_prefix(header).ok_or_else(damaged)?);
        let converted = match self.direction {
            Direction::Seal => self
                .cipher
                .encrypt_in_place(&nonce, &[FILE_FORMAT], &mut part),
            Direction::Open => self
                .cipher
                .decrypt_in_place(&nonce, &[FILE_FORMAT], &mut part),
        };
        if converted.is_err() || (part.is_empty() && number > 0) {
            return Err(damaged());
        }
        self.input.drain(..end);
        (self.output, self.position) = (part, 0);
        self.next = (!is_last).then_some(number + 1);
        Ok(())
    }
}

impl<R: Read> Read for FileReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(number) = self.next.filter(|_| self.position == self.output.len()) {
            self.convert(number)?;
        }
        let length = (&self.output[self.position..]).read(buffer)?;
        self.position += length;
        Ok(length)
    }
}
