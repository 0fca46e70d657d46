//! The bytes of an LZ4 block, sorted by what they are: each kind has frequencies of its own.
//!
//! Source: LZ4 Block Format Description, "Compressed block format".

/// From here on a length goes on in bytes of its own, up to one that is not full.
const LONG: usize = 15;
/// The fewest bytes that are copied from before.
const COPIED_MIN: usize = 4;
/// So many are copied at once, also if they are fewer: what is too much is written over by what comes next.
const AT_ONCE: usize = 16;

/// Tokens, what goes on of lengths, literals, and the low and the high bytes of how far before a copy begins.
pub(super) type Lz4Streams = [Vec<u8>; 5];

/// The parts of a block; `None` if it is none.
pub(super) fn split(mut block: &[u8]) -> Option<Lz4Streams> {
    // A token and an offset are three bytes.
    let most = block.len() / 3 + 1;
    let [mut tokens, mut low, mut high] = [(); 3].map(|()| vec![0; most]);
    let (mut lens, mut literals) = (Vec::new(), vec![0; block.len() + AT_ONCE]);
    let (mut count, mut at) = (0, 0);
    loop {
        let (&token, rest) = block.split_first()?;
        tokens[count] = token;
        block = rest;
        let literal = take_len(token >> 4, &mut block, &mut lens)?;
        block = put(block, literal, literals.get_mut(at..)?)?;
        at += literal;
        // The last literal is followed by nothing.
        let [first, second, rest @ ..] = block else {
            break;
        };
        (low[count], high[count]) = (*first, *second);
        count += 1;
        block = rest;
        take_len(token & 0xf, &mut block, &mut lens)?;
    }
    tokens.truncate(count + 1);
    literals.truncate(at);
    low.truncate(count);
    high.truncate(count);
    block
        .is_empty()
        .then_some([tokens, lens, literals, low, high])
}

/// Reads a length, and notes how it goes on.
#[inline(always)]
fn take_len(first: u8, rest: &mut &[u8], lens: &mut Vec<u8>) -> Option<usize> {
    let before = *rest;
    let len = read_len(first, rest)?;
    if len >= LONG {
        lens.extend_from_slice(&before[..before.len() - rest.len()]);
    }
    Some(len)
}

/// The `len` bytes that a block of these parts comes to; `None` if it comes to others.
pub(super) fn join(parts: &Lz4Streams, len: usize) -> Option<Vec<u8>> {
    let [tokens, mut lens, mut literals, low, high] = parts.each_ref().map(|part| &part[..]);
    let mut all = vec![0; len + AT_ONCE];
    let (out, mut at) = (&mut all[..], 0);
    for ((&token, &low), &high) in tokens.iter().zip(low).zip(high) {
        let literal = read_len(token >> 4, &mut lens)?;
        literals = put(literals, literal, out.get_mut(at..)?)?;
        at += literal;
        let offset = usize::from(u16::from_le_bytes([low, high]));
        let count = COPIED_MIN + read_len(token & 0xf, &mut lens)?;
        let start = at.checked_sub(offset)?;
        if count <= AT_ONCE && count <= offset && at <= len {
            let bytes: [u8; AT_ONCE] = *out[start..].first_chunk()?;
            *out[at..].first_chunk_mut()? = bytes;
        } else {
            repeat(out.get_mut(start..)?, offset, count)?;
        }
        at += count;
    }
    // The last literal is followed by nothing.
    if let Some(token) = tokens.get(low.len().min(high.len())) {
        let literal = read_len(token >> 4, &mut lens)?;
        literals = put(literals, literal, out.get_mut(at..)?)?;
        at += literal;
    }
    all.truncate(len);
    (at == len && literals.is_empty() && lens.is_empty()).then_some(all)
}

/// Copies the first so many bytes, and maybe some more; gives the rest. `None` if there are fewer, or there is no room.
#[inline(always)]
fn put<'a>(from: &'a [u8], count: usize, to: &mut [u8]) -> Option<&'a [u8]> {
    match (from.first_chunk::<AT_ONCE>(), to.first_chunk_mut()) {
        (Some(from), Some(to)) if count <= AT_ONCE => *to = *from,
        _ => to.get_mut(..count)?.copy_from_slice(from.get(..count)?),
    }
    from.get(count..)
}

/// Lets so many more bytes follow the first `step`, each as the one that far before it, and maybe some more; `None` if there
/// is no room for these.
#[inline(never)]
fn repeat(out: &mut [u8], step: usize, count: usize) -> Option<()> {
    let end = step.checked_add(count).filter(|_| step > 0)?;
    let out = out.get_mut(..end.checked_add(AT_ONCE)?)?;
    // What there is repeats itself, and so gets longer with each copy.
    let mut to = step;
    while to < end {
        let more = to.min(end - to);
        if more <= AT_ONCE {
            let bytes: [u8; AT_ONCE] = *out.first_chunk()?;
            *out[to..].first_chunk_mut()? = bytes;
        } else {
            out.copy_within(..more, to);
        }
        to += more;
    }
    Some(())
}

/// A length of which a token has the first part.
#[inline(always)]
fn read_len(first: u8, rest: &mut &[u8]) -> Option<usize> {
    let mut len = usize::from(first);
    let mut is_continuation = len == LONG;
    while is_continuation {
        let (&more, after) = rest.split_first()?;
        *rest = after;
        len += usize::from(more);
        is_continuation = more == u8::MAX;
    }
    Some(len)
}
