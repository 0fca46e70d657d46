//! Who uploaded which changes.
//!
//! A [`Credit`] names the uploader of a replica's changes from one sequence number on. A relay emits one whenever that uploader
//! changes, which is normally once for each replica. A credit grants no rights.
//!
//! It is stored as the owner of an unused replica ID, with its text in place of the user. It is therefore durable with its delta,
//! every store and backup keeps it, and an older relay ignores it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use driftwood_crdt::{Dot, DotRun, ReplicaId, TextRef, Unit, VersionVector};

/// It extends the prefix of a relay's recovery notes, under which no user is stored.
const PREFIX: &str = "\0note credit ";

/// The evidence for a [`Credit`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Basis {
    /// The changes came from another relay, or from no user.
    Nobody,
    /// The user is the likely author, but the changes may have come from somebody else.
    Unsure,
    /// The user uploaded the changes under a replica ID that has no owner. They may be an import, or another user's
    /// work that a relay has lost. They are verified only once the user has declared that ID.
    Uploaded,
    /// The user owns the replica ID, has declared one of its [family](crate::family), or made the changes over HTTP.
    Declared,
}

const BASES: [Basis; 4] = [
    Basis::Nobody,
    Basis::Unsure,
    Basis::Uploaded,
    Basis::Declared,
];

/// The uploader of a replica's changes, from one sequence number until the next credit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Credit {
    pub(crate) replica: ReplicaId,
    /// The relay that saw the upload; 0 for this one.
    pub source: u64,
    /// Orders the credits of one replica and source. A later one overrides the earlier ones from its `first` on.
    pub(crate) serial: u64,
    pub(crate) first: u64,
    pub(crate) basis: Basis,
    pub(crate) user: Arc<str>,
}

impl Credit {
    /// Returns the text that is stored in place of an owner.
    pub fn encode(&self) -> Arc<str> {
        let Self {
            source,
            serial,
            first,
            user,
            ..
        } = self;
        let (replica, basis) = (self.replica.get(), self.basis as u8);
        format!("{PREFIX}{source} {replica} {serial} {first} {basis} {user}").into()
    }

    /// Parses the text of an owner. Returns `None` if it is no credit.
    pub fn decode(text: &str) -> Option<Self> {
        let mut words = text.strip_prefix(PREFIX)?.splitn(6, ' ');
        let mut number = || words.next()?.parse::<u64>().ok();
        Some(Self {
            source: number()?,
            replica: ReplicaId::new(number()?),
            serial: number()?,
            first: number()?.max(1),
            basis: *BASES.get(usize::try_from(number()?).ok()?)?,
            user: words.next()?.into(),
        })
    }
}

/// The author of a range of one replica's changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authorship {
    /// The first sequence number.
    pub first: u64,
    /// The last sequence number.
    pub last: u64,
    /// The user.
    pub user: Arc<str>,
    /// Whether the changes were uploaded with this user's token, the user's device has made them, and no relay disagrees.
    pub verified: bool,
}

/// The known authors of a document's changes.
#[derive(Clone, Debug, Default)]
pub struct Authors(BTreeMap<ReplicaId, Vec<Authorship>>);

impl Authors {
    /// Combines the credits of all relays, for the changes up to `version`.
    pub fn from_credits(mut credits: Vec<Credit>, version: &VersionVector) -> Self {
        credits.sort_unstable();
        let replicas = credits.chunk_by(|a, b| a.replica == b.replica);
        let ranges =
            replicas.map(|all| (all[0].replica, resolve(all, version.get(all[0].replica))));
        Self(ranges.filter(|(_, it)| !it.is_empty()).collect())
    }

    /// Creates the authors from the output of [`Self::replicas`].
    pub fn from_ranges(ranges: BTreeMap<ReplicaId, Vec<Authorship>>) -> Self {
        Self(ranges)
    }

    /// Returns the ranges of each replica in ascending order.
    pub fn replicas(&self) -> &BTreeMap<ReplicaId, Vec<Authorship>> {
        &self.0
    }

    /// Returns the author of one change.
    pub fn of(&self, start: Dot) -> Option<&Authorship> {
        self.split(DotRun { start, len: 1 })[0].1
    }

    /// Splits a run of changes into parts with one author, and returns the length of each.
    pub fn split(&self, run: DotRun) -> Vec<(u64, Option<&Authorship>)> {
        let ranges = self
            .0
            .get(&run.start.replica)
            .map_or(&[][..], Vec::as_slice);
        let (mut parts, mut next) = (Vec::new(), run.start.seq);
        let end = next.saturating_add(run.len);
        for range in &ranges[ranges.partition_point(|it| it.last < next)..] {
            let (first, stop) = (range.first.max(next), range.last.saturating_add(1).min(end));
            if first >= stop {
                break;
            }
            parts.extend((next < first).then(|| (first - next, None)));
            parts.push((stop - first, Some(range)));
            next = stop;
        }
        parts.extend((next < end).then(|| (end - next, None)));
        parts
    }

    /// Splits a text by author and minute. Offsets are in `unit`.
    pub fn blame(&self, text: TextRef<'_>, unit: Unit) -> Vec<AuthoredRange> {
        let (mut all, mut start) = (Vec::<AuthoredRange>::new(), 0);
        text.for_each_run(&mut |dot, text, minute| {
            let (mut chars, len) = (text.chars(), text.chars().count() as u64);
            for (len, author) in self.split(DotRun { start: dot, len }) {
                let width = |it: char| {
                    if unit == Unit::Utf16 {
                        it.len_utf16()
                    } else {
                        1
                    }
                };
                let end = start + chars.by_ref().take(len as usize).map(width).sum::<usize>();
                let next = AuthoredRange {
                    range: start..end,
                    user: author.map(|it| Arc::clone(&it.user)),
                    verified: author.is_some_and(|it| it.verified),
                    time_ms: minute.millis(),
                };
                match all.last_mut() {
                    Some(last)
                        if (&last.user, last.verified, last.time_ms)
                            == (&next.user, next.verified, next.time_ms) =>
                    {
                        last.range.end = end;
                    }
                    _ => all.push(next),
                }
                start = end;
            }
        });
        all
    }
}

/// A part of a text that one user wrote within one minute.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuthoredRange {
    /// The offsets.
    pub range: Range<usize>,
    /// The user, if the relay knows one.
    pub user: Option<Arc<str>>,
    /// See [`Authorship::verified`].
    pub verified: bool,
    /// The minute of insertion by the writer's clock, in Unix milliseconds.
    pub time_ms: u64,
}

/// Combines the sorted credits of one replica, whose last change is `last`.
fn resolve(credits: &[Credit], last: u64) -> Vec<Authorship> {
    let sources = credits.chunk_by(|a, b| a.source == b.source).map(|all| {
        let mut valid: Vec<&Credit> = Vec::new();
        for credit in all {
            valid.truncate(valid.partition_point(|it| it.first < credit.first));
            valid.push(credit);
        }
        valid
    });
    let sources: Vec<Vec<&Credit>> = sources.collect();
    let named = || credits.iter().filter(|it| it.basis != Basis::Nobody);
    let has_one_user = named().zip(named().skip(1)).all(|(a, b)| a.user == b.user);
    let is_declared = named().any(|it| it.basis == Basis::Declared);
    let mut starts: Vec<u64> = credits
        .iter()
        .map(|it| it.first)
        .filter(|&it| it <= last)
        .collect();
    starts.sort_unstable();
    starts.dedup();

    let mut ranges: Vec<Authorship> = Vec::new();
    for (index, &first) in starts.iter().enumerate() {
        let last = starts.get(index + 1).map_or(last, |next| next - 1);
        let claims = sources
            .iter()
            .filter_map(|it| it[..it.partition_point(|it| it.first <= first)].last());
        let claims: Vec<&&Credit> = claims.filter(|it| it.basis != Basis::Nobody).collect();
        let Some(best) = claims.iter().max_by_key(|it| it.basis) else {
            continue;
        };
        let verified = match best.basis {
            Basis::Declared => claims
                .iter()
                .all(|it| it.basis != Basis::Declared || it.user == best.user),
            Basis::Uploaded => has_one_user && is_declared,
            Basis::Unsure | Basis::Nobody => false,
        };
        let user = Arc::clone(&best.user);
        match ranges.last_mut() {
            Some(it) if (it.last + 1, &it.user, it.verified) == (first, &user, verified) => {
                it.last = last;
            }
            _ => ranges.push(Authorship {
                first,
                last,
                user,
                verified,
            }),
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each credit is a source, a first sequence number, a basis and a user. The replica has ten changes.
    fn ranges(credits: &[(u64, u64, Basis, &str)]) -> Vec<String> {
        let replica = ReplicaId::new(7);
        let credits = (1..)
            .zip(credits)
            .map(|(serial, &(source, first, basis, user))| {
                let credit = Credit {
                    replica,
                    source,
                    serial,
                    first,
                    basis,
                    user: user.into(),
                };
                Credit::decode(&credit.encode()).unwrap()
            });
        let authors =
            Authors::from_credits(credits.collect(), &[(replica, 10)].into_iter().collect());
        let describe =
            |it: &Authorship| format!("{}-{} {} {}", it.first, it.last, it.user, it.verified);
        authors
            .replicas()
            .values()
            .flatten()
            .map(describe)
            .collect()
    }

    #[test]
    fn a_declared_credit_wins_and_every_disagreement_is_unverified() {
        use Basis::{Declared, Nobody, Unsure, Uploaded};
        assert_eq!(
            ranges(&[(0, 1, Uploaded, "Ann B"), (0, 4, Declared, "Ann B")]),
            ["1-10 Ann B true"]
        );
        assert_eq!(
            ranges(&[(0, 1, Declared, "ann"), (5, 1, Uploaded, "bob")]),
            ["1-10 ann true"]
        );
        assert_eq!(
            ranges(&[(0, 1, Uploaded, "ann"), (5, 1, Uploaded, "bob")]),
            ["1-10 bob false"]
        );
        assert_eq!(
            ranges(&[(0, 1, Declared, "ann"), (5, 6, Declared, "bob")]),
            ["1-5 ann true", "6-10 bob false"]
        );
        assert_eq!(
            ranges(&[(0, 1, Declared, "ann"), (0, 6, Unsure, "ann")]),
            ["1-5 ann true", "6-10 ann false"]
        );
        assert_eq!(
            ranges(&[(0, 3, Declared, "ann"), (0, 6, Nobody, "")]),
            ["3-5 ann true"]
        );
    }

    #[test]
    fn an_upload_under_an_id_that_nobody_has_declared_is_unverified() {
        assert_eq!(
            ranges(&[(0, 1, Basis::Uploaded, "bob")]),
            ["1-10 bob false"]
        );
    }

    #[test]
    fn a_later_credit_replaces_one_whose_changes_were_never_stored() {
        let credits = [
            (0, 1, Basis::Declared, "ann"),
            (0, 8, Basis::Declared, "bob"),
            (0, 6, Basis::Declared, "cy"),
        ];
        assert_eq!(ranges(&credits), ["1-5 ann true", "6-10 cy true"]);
    }
}
