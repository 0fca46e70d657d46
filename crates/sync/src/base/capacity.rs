//! Storage limits of a relay: the document size limit and quotas per name prefix.

use std::time::Duration;

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};

use crate::base::error::ErrorCode;
use crate::base::ids::DocumentName;
use crate::base::time::Time;

/// Whether `used` has reached 75 % of `limit`, the threshold of every warning.
pub const fn is_near_limit(used: u64, limit: u64) -> bool {
    used >= limit - limit / 4
}

/// How much clients may store on a relay. See [`Node::set_capacity`](crate::Node::set_capacity).
///
/// ```
/// use driftwood_sync::{Capacity, Quota};
/// let per_user = Quota::new("users/*/").with_bytes(100 << 20).with_documents(500);
/// let capacity = Capacity::default().with_document_bytes(10 << 20).with_quota(per_user);
/// assert_eq!(capacity.document_bytes(), 10 << 20);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Capacity {
    document_bytes: u64,
    quotas: Vec<Quota>,
}

impl Default for Capacity {
    fn default() -> Self {
        Self {
            document_bytes: Self::DOCUMENT_BYTES_DEFAULT,
            quotas: Vec::new(),
        }
    }
}

impl Capacity {
    /// The default document size limit, 48 MiB.
    pub const DOCUMENT_BYTES_DEFAULT: u64 = 48 << 20;

    /// The highest document size limit, 512 MiB: half of what a relay can deliver.
    pub const DOCUMENT_BYTES_MAX: u64 = 512 << 20;

    /// Sets the document size limit, capped at [`Self::DOCUMENT_BYTES_MAX`].
    #[must_use]
    pub fn with_document_bytes(mut self, bytes: u64) -> Self {
        self.document_bytes = bytes.min(Self::DOCUMENT_BYTES_MAX);
        self
    }

    /// Adds a quota. A write must fit every quota that matches its document.
    #[must_use]
    pub fn with_quota(mut self, quota: Quota) -> Self {
        self.quotas.push(quota);
        self
    }

    /// The document size limit in bytes.
    pub fn document_bytes(&self) -> u64 {
        self.document_bytes
    }

    /// The prefixes of the quotas that match a document.
    fn prefixes<'a>(&self, name: &'a DocumentName) -> BTreeSet<&'a str> {
        self.quotas
            .iter()
            .filter_map(|it| it.prefix(name))
            .collect()
    }
}

/// A limit on all documents whose names share a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quota {
    pattern: Box<str>,
    bytes: u64,
    documents: u64,
}

impl Quota {
    /// An unlimited quota for a prefix. A `*` matches up to the next `/`, and each value that it
    /// matches has a separate quota.
    pub fn new(pattern: &str) -> Self {
        Self {
            pattern: pattern.into(),
            bytes: u64::MAX,
            documents: u64::MAX,
        }
    }

    /// Limits the total stored size.
    #[must_use]
    pub fn with_bytes(mut self, bytes: u64) -> Self {
        self.bytes = bytes;
        self
    }

    /// Limits the number of documents that have been written to and are not discarded.
    #[must_use]
    pub fn with_documents(mut self, documents: u64) -> Self {
        self.documents = documents;
        self
    }

    /// The prefix of `name` that the quota's pattern matches, if any.
    fn prefix<'a>(&self, name: &'a DocumentName) -> Option<&'a str> {
        let name = name.as_str();
        let mut literals = self.pattern.split('*');
        let mut rest = name.strip_prefix(literals.next()?)?;
        for literal in literals {
            rest = rest
                .trim_start_matches(|letter| letter != '/')
                .strip_prefix(literal)?;
        }
        name.strip_suffix(rest)
    }
}

/// One limit and how much of it is in use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Gauge<'a> {
    pub(crate) code: ErrorCode,
    pub(crate) used: u64,
    pub(crate) limit: u64,
    /// The prefix of a quota; `None` for the document size limit.
    pub(crate) prefix: Option<&'a str>,
}

/// A document's size, without its attachments.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Charge {
    pub(crate) stored: u64,
    /// The bytes that count towards quotas: all of them, or none if the document is discarded.
    pub(crate) counted: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Total {
    bytes: u64,
    documents: u64,
}

impl Total {
    /// Records a change of one document's size. A document of size 0 does not exist.
    fn resize(&mut self, before: u64, after: u64) {
        self.bytes = (self.bytes + after).saturating_sub(before);
        let documents = self.documents + u64::from(after > 0);
        self.documents = documents.saturating_sub(u64::from(before > 0));
    }
}

/// The storage usage of a name prefix as last read from the shared store, plus the writes that this relay has
/// accepted since.
#[derive(Debug)]
struct Report {
    total: Total,
    /// When the usage was last requested from or reported by the store; `None` if it must be requested at once.
    time: Option<Time>,
}

/// A relay's storage limits, and the current usage of each quota.
#[derive(Debug)]
pub(crate) struct Usage {
    pub(crate) capacity: Capacity,
    /// For each quota, the totals by matched prefix.
    totals: Vec<BTreeMap<Box<str>, Total>>,
    /// The attachment bytes of each document that has any.
    attachments: BTreeMap<DocumentName, u64>,
    /// On a shared store, the usage of documents by prefix. `totals` then counts only attachments.
    reports: Option<BTreeMap<Box<str>, Report>>,
}

impl Usage {
    pub(crate) fn new(capacity: Capacity, is_shared: bool) -> Self {
        let totals = capacity.quotas.iter().map(|_| BTreeMap::new()).collect();
        Self {
            capacity,
            totals,
            attachments: BTreeMap::new(),
            reports: is_shared.then(BTreeMap::new),
        }
    }

    fn attached(&self, name: &DocumentName) -> u64 {
        self.attachments.get(name).copied().unwrap_or(0)
    }

    /// Sets the total size of a document's attachments to `bytes`. `size` is the size of the document itself.
    pub(crate) fn attach(&mut self, name: &DocumentName, size: u64, bytes: u64) {
        let before = self.attachments.remove(name).unwrap_or(0);
        let size = self.reports.as_ref().map_or(size, |_| 0);
        self.resize_totals(name, size + before, size + bytes);
        if bytes > 0 {
            self.attachments.insert(name.clone(), bytes);
        }
    }

    /// Copies the attachment sizes from the `Usage` that this one replaces. Call it before any document is counted.
    pub(crate) fn inherit_attachments(&mut self, earlier: &Self) {
        for (name, &bytes) in &earlier.attachments {
            self.attach(name, 0, bytes);
        }
    }

    /// Records a change of a document's size.
    pub(crate) fn resize(&mut self, name: &DocumentName, before: u64, after: u64) {
        let Some(reports) = &mut self.reports else {
            let attached = self.attached(name);
            return self.resize_totals(name, before + attached, after + attached);
        };
        for prefix in self.capacity.prefixes(name) {
            if let Some(report) = reports.get_mut(prefix) {
                report.total.resize(before, after);
            }
        }
    }

    fn resize_totals(&mut self, name: &DocumentName, before: u64, after: u64) {
        for (quota, totals) in self.capacity.quotas.iter().zip(&mut self.totals) {
            let Some(prefix) = quota.prefix(name) else {
                continue;
            };
            let total = totals.entry(prefix.into()).or_default();
            total.resize(before, after);
            if total.documents == 0 {
                totals.remove(prefix);
            }
        }
    }

    /// Returns the document's quota prefixes whose usage is unknown or older than `age`. Each returned prefix is
    /// marked as requested at `now`.
    pub(crate) fn take_outdated(
        &mut self,
        name: &DocumentName,
        now: Time,
        age: Duration,
    ) -> Vec<Box<str>> {
        let is_outdated = |prefix: &&str| {
            let Some(report) = self.reports.as_mut().and_then(|it| it.get_mut(*prefix)) else {
                return true;
            };
            let is_old = report.time.is_none_or(|time| now >= time + age);
            report.time = report.time.max(is_old.then_some(now));
            is_old
        };
        let prefixes = self.capacity.prefixes(name).into_iter();
        prefixes.filter(is_outdated).map(Box::from).collect()
    }

    /// Marks the cached usage of the document's quota prefixes as outdated, so that it is read from the store again.
    pub(crate) fn expire(&mut self, name: &DocumentName) {
        for prefix in self.capacity.prefixes(name) {
            if let Some(report) = self.reports.as_mut().and_then(|it| it.get_mut(prefix)) {
                report.time = None;
            }
        }
    }

    /// Records a shared store's usage of a prefix.
    pub(crate) fn report(&mut self, prefix: &str, (bytes, documents): (u64, u64), now: Time) {
        if let Some(reports) = &mut self.reports {
            let (total, time) = (Total { bytes, documents }, Some(now));
            reports.insert(prefix.into(), Report { total, time });
        }
    }

    /// Drops the cached usage of every quota prefix that matches none of these documents.
    pub(crate) fn retain_reports<'a>(&mut self, names: impl Iterator<Item = &'a DocumentName>) {
        if let Some(reports) = self.reports.as_mut().filter(|it| !it.is_empty()) {
            let used: BTreeSet<&str> = names.flat_map(|it| self.capacity.prefixes(it)).collect();
            reports.retain(|prefix, _| used.contains(&**prefix));
        }
    }

    /// Every limit that applies to a document of `size` bytes.
    pub(crate) fn gauges<'a>(
        &'a self,
        name: &'a DocumentName,
        size: u64,
    ) -> impl Iterator<Item = Gauge<'a>> {
        let document = Gauge {
            code: ErrorCode::LIMIT_DOCUMENT_SIZE,
            used: size,
            limit: self.capacity.document_bytes,
            prefix: None,
        };
        let quotas = self.capacity.quotas.iter().zip(&self.totals);
        let quotas = quotas.filter_map(move |(quota, totals)| {
            let prefix = quota.prefix(name)?;
            let mut total = totals.get(prefix).copied().unwrap_or_default();
            if let Some(report) = self.reports.as_ref().and_then(|it| it.get(prefix)) {
                total.bytes += report.total.bytes;
                // Take the larger of the two document counts and not their sum. A document that is counted for its
                // attachments is usually in the shared store's count too.
                total.documents = total.documents.max(report.total.documents);
            }
            let gauge = |code, used, limit| Gauge {
                code,
                used,
                limit,
                prefix: Some(prefix),
            };
            Some([
                gauge(ErrorCode::QUOTA_DOCUMENTS, total.documents, quota.documents),
                gauge(ErrorCode::QUOTA_BYTES, total.bytes, quota.bytes),
            ])
        });
        std::iter::once(document).chain(quotas.flatten())
    }

    /// The limits that a document would exceed if it grew by `growth` bytes.
    pub(crate) fn exceeded<'a>(
        &'a self,
        name: &'a DocumentName,
        size: Charge,
        growth: u64,
    ) -> impl Iterator<Item = Gauge<'a>> {
        self.gauges(name, size.stored).filter(move |gauge| {
            let more = match gauge.code {
                ErrorCode::QUOTA_DOCUMENTS => {
                    u64::from(size.counted == 0 && self.attached(name) == 0)
                }
                // A write makes a discarded document count again.
                ErrorCode::QUOTA_BYTES => growth.saturating_add(size.stored - size.counted),
                _ => growth,
            };
            more > 0 && gauge.used.saturating_add(more) > gauge.limit
        })
    }
}
