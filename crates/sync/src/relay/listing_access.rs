//! A subscriber's rights under a workspace's prefix, and the entries that they cover.

use driftwood_crdt::ordered::BTreeSet;

use crate::base::deletion;
use crate::base::ids::{DocumentName, LinkId};
use crate::base::rights::{Right, Scope};
use crate::base::shares::Shares;
use crate::protocol::workspace::Summary;
use crate::state::context::Context;

/// The estimated memory of an individually shared document's name and right.
const SHARE_BYTES: usize = 96;

/// The I/O layer's decision on a client's access to the documents under a prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum PrefixAccess {
    #[default]
    NotRequested,
    Requested,
    /// The right to all documents, and the rights to individual ones if the I/O layer knows them.
    Decided(Option<Right>, Option<Shares>),
    Unavailable,
}

impl PrefixAccess {
    fn decided(&self) -> Option<Right> {
        match self {
            Self::Decided(right, _) => *right,
            _ => None,
        }
    }

    fn shares(&self) -> Option<&Shares> {
        match self {
            Self::Decided(_, shares) => shares.as_ref(),
            _ => None,
        }
    }

    /// The estimated memory of the shares.
    pub(super) fn bytes(&self) -> usize {
        self.shares().map_or(0, |it| SHARE_BYTES * it.names().len())
    }

    /// A client's right to a name under the prefix. Access that was granted to a single open document does not
    /// count, because the listing would then change with every `Open` message.
    pub(super) fn right(&self, cx: &Context, link: LinkId, name: &DocumentName) -> Option<Right> {
        let rights = cx.links.get(&link)?.rights.as_ref();
        rights
            .map_or(Some(Right::Write), |it| it.to(name))
            .max(self.decided())
            .max(self.shares().and_then(|it| it.right(name)))
    }

    /// A client's rights to list under the prefix; `None` if it has no right there.
    pub(super) fn scopes(&self, cx: &Context, link: LinkId, prefix: &str) -> Option<Vec<Scope>> {
        let granted = cx.links.get(&link).and_then(|it| it.prefix_right(prefix));
        if granted.or(self.decided()).is_some() {
            return Some(vec![Scope::Prefix(prefix.into())]);
        }
        let scopes = granted_scopes(cx, link, prefix);
        let Some(shares) = self.shares() else {
            return scopes;
        };
        let mut scopes = scopes.unwrap_or_default();
        let names = shares.names().map(DocumentName::as_str);
        let within = names.filter(|name| name.starts_with(prefix));
        scopes.extend(within.map(|name| Scope::Name(name.into())));
        Some(scopes)
    }

    /// The stored documents among `names` that a client may read, each with its [item](Summary::item).
    pub(super) fn items<'a>(
        &self,
        cx: &Context,
        link: LinkId,
        key: u64,
        names: &'a BTreeSet<DocumentName>,
    ) -> Vec<(u64, &'a DocumentName)> {
        let item = |name| summary(cx, name, self.right(cx, link, name)?).item(key, name);
        let found = names.iter().filter_map(|name| Some((item(name)?, name)));
        found.collect()
    }

    /// The XOR of the items of a client's whole listing.
    pub(super) fn checksum(&self, cx: &Context, link: LinkId, prefix: &str, key: u64) -> u64 {
        let scopes = self.scopes(cx, link, prefix).unwrap_or_default();
        let names = names_in(cx, prefix, &scopes);
        let items = self.items(cx, link, key, &names);
        items.iter().fold(0, |sum, (item, _)| sum ^ item)
    }
}

/// The scopes of the grants that lie within a prefix; `None` if there is no such grant.
fn granted_scopes(cx: &Context, link: LinkId, prefix: &str) -> Option<Vec<Scope>> {
    let grants = cx.links.get(&link)?.rights.as_ref()?.grants.iter();
    let scopes = grants.map(|grant| &grant.scope);
    let within = scopes.filter(|(Scope::Prefix(it) | Scope::Name(it))| it.starts_with(prefix));
    Some(within.cloned().collect::<Vec<_>>()).filter(|it| !it.is_empty())
}

/// The candidate names of a workspace within the scopes. Some of them may have no stored document.
pub(super) fn names_in(cx: &Context, workspace: &str, scopes: &[Scope]) -> BTreeSet<DocumentName> {
    let mut names = BTreeSet::new();
    for scope in scopes {
        match (&cx.shared, scope) {
            (Some(store), _) => names.extend(store.catalog.names_in(scope).cloned()),
            (None, Scope::Name(name)) => names.extend(DocumentName::new(name)),
            (None, Scope::Prefix(prefix)) => {
                let keys = cx.documents.with_prefix(prefix);
                names.extend(keys.filter_map(|key| Some(cx.documents.get(key)?.name.clone())));
            }
        }
    }
    names.retain(|name| cx.keyring.covers(workspace, name.as_str()));
    names
}

pub(super) fn summary(cx: &Context, name: &DocumentName, right: Right) -> Summary {
    let mut summary = match &cx.shared {
        Some(store) => store.catalog.get(name),
        None => stored_here(cx, name).unwrap_or(Summary::Missing),
    };
    if let Summary::Stored { read_only, .. } = &mut summary {
        *read_only = right < Right::Write;
    }
    summary
}

fn stored_here(cx: &Context, name: &DocumentName) -> Option<Summary> {
    let document = cx.documents.by_name(name)?;
    let deleted = deletion::is_deleted(&document.durable);
    let is_discarded = deleted && deletion::is_discarded(&document.durable);
    Some(Summary::Stored {
        digest: document.listed?.digest,
        bytes: if is_discarded { 0 } else { document.size.bytes },
        deleted,
        read_only: false,
    })
}
