//! The stored form of a [`SetAside`].

use super::SetAside;
use super::step::{Step, Verb};
use crate::bytes::{DecodeError, Reader, Writer};
use crate::codec::dots::{RUN_BYTES, read_dot, read_format, read_run, read_runs};
use crate::codec::dots::{write_dot, write_run, write_runs};
use crate::codec::value;
use crate::limits::{DEPTH_MAX, SEQ_MAX};
use crate::model::{Anchor, Key, Kind, Path, PathSegment, Side, VersionVector};

const FORMAT: u8 = 1;

/// The end of the sequence numbers.
const END: u64 = SEQ_MAX + 1;

/// The minimum encoded size of a step.
const STEP_BYTES: usize = 3 * RUN_BYTES;

impl SetAside {
    /// Encodes the work, with its content.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.byte(FORMAT);
        self.to.write(&mut out);
        for dots in [&self.removed, &self.erased] {
            write_runs(&mut out, &dots.runs().collect::<Vec<_>>());
        }
        out.varint(self.steps.len() as u64);
        self.steps.iter().for_each(|it| write_step(&mut out, it));
        out.into_vec()
    }

    /// Decodes the output of [`Self::encode`]. The input length bounds time and memory.
    ///
    /// # Errors
    /// If the bytes are malformed or use a newer format.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let input = &mut Reader::new(bytes);
        read_format(input, FORMAT)?;
        let to = VersionVector::read(input)?;
        let removed = read_runs(input, END)?.into_iter().collect();
        let erased = read_runs(input, END)?.into_iter().collect();
        let mut steps = Vec::new();
        for _ in 0..input.count(usize::MAX, "too many entries", STEP_BYTES)? {
            steps.push(read_step(input)?);
        }
        input.finish()?;
        Ok(Self::new(to, steps, removed, erased))
    }
}

fn write_step(out: &mut Writer, step: &Step) {
    out.varint(step.path.segments().len() as u64);
    for PathSegment { key, kind } in step.path.segments() {
        out.byte(*kind as u8 * 2 + u8::from(matches!(key, Key::Element(_))));
        match key {
            Key::Name(name) => out.str(name),
            Key::Element(dot) => write_dot(out, *dot),
        }
    }
    value::write(out, &step.shown);
    out.byte(step.verb as u8);
    write_dot(out, step.by);
    write_run(out, step.dots);
    out.str(&step.text);
    value::write(out, &step.value);
    out.byte(step.child.map_or(0, |it| it as u8 + 1));
    for (anchor, offset) in step.anchors.iter().zip(step.range) {
        out.byte(u8::from(anchor.at.is_some()) * 2 + u8::from(anchor.side == Side::Right));
        anchor.at.inspect(|&it| write_dot(out, it));
        out.varint(offset);
    }
}

/// Reads a byte below `end`.
fn read_code(input: &mut Reader<'_>, end: usize) -> Result<usize, DecodeError> {
    match input.byte()?.into() {
        code if code < end => Ok(code),
        _ => Err(input.error("unknown code")),
    }
}

fn read_step(input: &mut Reader<'_>) -> Result<Step, DecodeError> {
    let mut segments = Vec::new();
    for _ in 0..input.count(DEPTH_MAX, "path too long", 2)? {
        let code = read_code(input, 2 * Kind::ALL.len())?;
        let key = match code % 2 {
            0 => input.str()?.into(),
            _ => read_dot(input, END)?.into(),
        };
        let kind = Kind::ALL[code / 2];
        segments.push(PathSegment { key, kind });
    }
    let mut step = Step {
        path: Path::from_segments(segments),
        shown: value::read(input)?,
        verb: Verb::ALL[read_code(input, Verb::ALL.len())?],
        by: read_dot(input, END)?,
        dots: read_run(input, END)?,
        text: input.str()?.into(),
        value: value::read(input)?,
        child: (read_code(input, Kind::ALL.len() + 1)?.checked_sub(1)).map(|it| Kind::ALL[it]),
        anchors: [Anchor::after(None); 2],
        range: [0; 2],
    };
    for (anchor, offset) in step.anchors.iter_mut().zip(&mut step.range) {
        let code = read_code(input, 4)?;
        anchor.side = [Side::Left, Side::Right][code % 2];
        anchor.at = (code >= 2).then(|| read_dot(input, END)).transpose()?;
        *offset = input.varint()?;
    }
    Ok(step)
}
