//! The documents that are shared with a user one by one.

use std::sync::Arc;

use crate::base::ids::DocumentName;
use crate::base::rights::Right;

/// A user's rights to individual documents. Cloning takes O(1). If a name is collected twice, its higher right applies.
///
/// ```
/// use driftwood_sync::{DocumentName, Right, Shares};
///
/// let name = DocumentName::new("issues/7")?;
/// let shares = Shares::from_iter([(name.clone(), Right::Read), (name.clone(), Right::Write)]);
/// assert_eq!(shares.right(&name), Some(Right::Write));
/// # Ok::<(), driftwood_sync::NameError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shares(Arc<[(DocumentName, Right)]>);

impl Shares {
    /// The right to a document. O(log n).
    pub fn right(&self, document: &DocumentName) -> Option<Right> {
        let index = self.0.binary_search_by(|(name, _)| name.cmp(document));
        Some(self.0[index.ok()?].1)
    }

    /// The names, in order.
    pub fn names(&self) -> impl ExactSizeIterator<Item = &DocumentName> {
        self.0.iter().map(|(name, _)| name)
    }
}

impl FromIterator<(DocumentName, Right)> for Shares {
    fn from_iter<I: IntoIterator<Item = (DocumentName, Right)>>(shares: I) -> Self {
        let mut shares = Vec::from_iter(shares);
        shares.sort_unstable_by(|a, b| a.0.cmp(&b.0).then(b.1.cmp(&a.1)));
        shares.dedup_by(|a, b| a.0 == b.0);
        Self(shares.into())
    }
}
