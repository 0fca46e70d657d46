//! The change feed: the catalog's rows in the order of their numbers, for one reader.

use driftwood_store::catalog::{Row, State};
use driftwood_sync::DocumentName;

use super::cursor::Cursor;
use super::fields::split_omitted;
use super::{Catalog, PAGE_ROWS, Result};
use crate::rules::Rules;

/// A page ends once its names and fields have this many bytes. It is also the limit for one row's fields.
pub(crate) const PAGE_BYTES: usize = 1 << 20;

pub(crate) struct Changes {
    pub(crate) rows: Vec<Row>,
    pub(crate) next: Cursor,
    /// Whether a further readable row follows.
    pub(crate) has_more: bool,
}

impl Catalog {
    /// Returns up to `limit` readable rows that follow a cursor, or `None` if the cursor is gone.
    pub(crate) fn changes(
        &self,
        (prefix, after): (&str, Option<&str>),
        may_read: impl Fn(&DocumentName) -> bool,
        limit: usize,
    ) -> Result<Option<Changes>> {
        let header = self.table.header()?;
        if !header.has_readers {
            self.table.add_reader()?;
        }
        let first = Cursor {
            key: header.key,
            after: 0,
            start: header.head,
        };
        let next = after.map_or(Some(first), |it| Cursor::decode(it, header.key, prefix));
        let is_known = |number: u64| number <= header.head && !self.table.has_lost(number);
        let Some(mut next) = next.filter(|it| is_known(it.after.max(it.start))) else {
            return Ok(None);
        };
        let seen = next.after.max(next.start);
        let (rules, mut rows, mut bytes) = (self.queue.rules(), Vec::new(), 0);
        let has_more = 'pages: loop {
            let page = self.table.after(next.after, prefix, PAGE_ROWS)?;
            for row in page.rows.into_iter().filter(|it| may_read(&it.name)) {
                if rows.len() == limit || bytes >= PAGE_BYTES {
                    break 'pages true;
                }
                next.after = row.number;
                let row = self.with_current_fields(&rules, row)?;
                bytes += row.name.as_str().len() + row.fields.as_deref().map_or(0, str::len);
                rows.push(row);
            }
            next.after = page.upto;
            if page.is_last {
                break false;
            }
        };
        // A purged document's row may have been dropped during the scan, so this check comes last.
        let header = self.table.header()?;
        let is_whole = header.key == next.key && header.horizon <= seen;
        Ok(is_whole.then_some(Changes {
            rows,
            next,
            has_more,
        }))
    }

    /// Builds the fields of a row that was made under other rules, or was stored without some of them.
    fn with_current_fields(&self, rules: &Rules, row: Row) -> Result<Row> {
        let selection = self.selection(rules, &row.name);
        let is_whole = row.fields.as_deref().and_then(split_omitted).is_none();
        if row.state == State::Purged || row.selection == selection.checksum() && is_whole {
            return Ok(row);
        }
        let stored = self.store.document(&row.name)?;
        match stored.filter(|it| !it.version.is_empty()) {
            Some(stored) => self.derive(&stored, &selection, PAGE_BYTES),
            None => Ok(Row {
                fields: None,
                ..row
            }),
        }
    }
}
