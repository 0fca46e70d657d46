//! The [catalog](crate::catalog) of a database. `revision6.sql` describes its tables.

use std::time::Duration;

use driftwood_sync::{DocumentName, PurgeId};
use tokio_postgres::types::Type;

use super::listing::{bounds, name, names};
use super::rollback::EPOCH;
use super::{LONG, Param, PostgresStore, Result, SHORT, StoreError, signed, unsigned};
use crate::base::catalog::{
    Header, Lookup, NUMBERS_PER_MS, PURGED_KEPT_MS, Page, Row, State, Ticket,
};

const COLUMNS: &str = "c.name, c.number, c.digest, c.state, c.selection, c.fields";

/// All relays together compare this many documents with their rows each second.
const SWEEP_DOCUMENTS: usize = 5_000;

fn id(name: &DocumentName) -> Vec<u8> {
    PurgeId::of(name).0.into()
}

fn decode(row: &tokio_postgres::Row) -> Option<Row> {
    let fields = row.get::<_, Option<&[u8]>>("fields");
    Some(Row {
        name: name(row)?,
        number: unsigned(row, "number"),
        digest: unsigned(row, "digest"),
        state: State::from_number(row.get::<_, i16>("state").try_into().ok()?)?,
        selection: unsigned(row, "selection") as u32,
        fields: fields.map(|it| String::from_utf8_lossy(it).into()),
    })
}

impl PostgresStore {
    fn rows(&self, sql: &str, params: &[Param<'_>]) -> Result<Vec<tokio_postgres::Row>> {
        self.run(self.database.query(sql, params, LONG))
    }

    /// Checks that the schema has a catalog, and that the user may write it.
    ///
    /// # Errors
    /// [`StoreError::Unusable`] with the remedy, or if the database is unavailable.
    pub fn check_catalog(&self) -> Result<()> {
        let sql = "select bool_and(to_regclass(t) is not null), bool_and(has_table_privilege(to_regclass(t), r))
            from unnest(array['driftwood.catalog', 'driftwood.catalog_state']) t,
                 unnest(array['SELECT', 'INSERT', 'UPDATE', 'DELETE']) r";
        let row = self.run(self.database.query_one(sql, &[], SHORT))?;
        let remedy = match (row.get(0), row.get(1)) {
            (true, Some(true)) => return Ok(()),
            (false, _) => "start a relay once as the owner of the schema's tables",
            (true, _) => {
                "GRANT the user SELECT, INSERT, UPDATE and DELETE on driftwood.catalog and driftwood.catalog_state"
            }
        };
        Err(StoreError::Unusable(format!(
            "the database has no usable catalog; {remedy}"
        )))
    }

    /// Returns the catalog's state. A new or emptied catalog gets a new key, and so does that of a restored database.
    ///
    /// # Errors
    /// If the database is unavailable, or fails [`check_catalog`](Self::check_catalog).
    pub fn catalog_header(&self) -> Result<Header> {
        let epoch = format!("with e as (select coalesce(({EPOCH}), 0) as epoch)");
        let read =
            format!("{epoch} select s.* from e join driftwood.catalog_state s using (epoch)");
        loop {
            if let Some(row) = self.run(self.database.query(&read, &[], SHORT))?.pop() {
                let checked_rules = row.get::<_, Option<i64>>("checked_rules");
                let key = row.get::<_, &[u8]>("key").try_into();
                return Ok(Header {
                    key: key.map_err(|_| self.database.unusable("the catalog's key is damaged"))?,
                    head: unsigned(&row, "head"),
                    horizon: unsigned(&row, "horizon"),
                    checked_rules: checked_rules.and_then(|it| it.try_into().ok()),
                    has_readers: row.get("has_readers"),
                });
            }
            let renew = format!(
                "{epoch} insert into driftwood.catalog_state as s (epoch, key) select epoch, $1 from e
                on conflict (is_single) do update set epoch = excluded.epoch, key = excluded.key, checked_rules = null,
                    webhook_number = s.webhook_number * 0, webhook_holder = 0, webhook_until = now()
                where s.epoch <> excluded.epoch"
            );
            let mut key = [0; 32];
            getrandom::fill(&mut key).map_err(|error| StoreError::Engine(error.to_string()))?;
            self.rows(&renew, &[(&&key[..], Type::BYTEA)])?;
        }
    }

    /// Sets [`Header::checked_rules`].
    ///
    /// # Errors
    /// As [`catalog_header`](Self::catalog_header).
    pub fn set_checked_rules(&self, checksum: u32) -> Result<()> {
        let sql = "update driftwood.catalog_state set checked_rules = $1";
        self.rows(sql, &[(&i64::from(checksum), Type::INT8)])
            .map(drop)
    }

    /// Sets [`Header::has_readers`].
    ///
    /// # Errors
    /// As [`catalog_header`](Self::catalog_header).
    pub fn add_catalog_reader(&self) -> Result<()> {
        let sql = "update driftwood.catalog_state set has_readers = true";
        self.rows(sql, &[]).map(drop)
    }

    /// Looks up each name.
    ///
    /// # Errors
    /// As [`catalog_header`](Self::catalog_header).
    pub fn look_up_rows(&self, names: &[DocumentName]) -> Result<Vec<Lookup>> {
        // `offset 0` keeps the planner from joining with a scan of a whole table.
        let sql = format!(
            "select {COLUMNS}, coalesce(d.purges, 0) as purges, coalesce(d.head, 0) as head, coalesce(d.stamp, 0) as stamp,
                c.stamp is distinct from d.stamp as is_behind
            from unnest($1) with ordinality s(id, position)
            left join lateral (select * from driftwood.documents where id = s.id offset 0) d on true
            left join lateral (select * from driftwood.catalog where id = s.id offset 0) c on true
            order by position"
        );
        let ids: Vec<_> = names.iter().map(id).collect();
        let rows = self.rows(&sql, &[(&ids, Type::BYTEA_ARRAY)])?;
        let lookups = rows.iter().map(|row| Lookup {
            row: decode(row),
            ticket: Ticket {
                purges: unsigned(row, "purges"),
                head: unsigned(row, "head"),
                stamp: unsigned(row, "stamp"),
            },
            is_behind: row.get("is_behind"),
        });
        Ok(lookups.collect())
    }

    /// Stores rows, and gives those that have changed new numbers. A row with an outdated ticket is skipped.
    ///
    /// # Errors
    /// As [`catalog_header`](Self::catalog_header).
    pub fn put_rows(&self, rows: &[(Row, Ticket)]) -> Result<()> {
        let numbers = |get: fn(&(Row, Ticket)) -> u64| -> Vec<i64> {
            rows.iter().map(|it| signed(get(it))).collect()
        };
        let ids: Vec<_> = rows.iter().map(|it| id(&it.0.name)).collect();
        let states: Vec<_> = rows.iter().map(|it| it.0.state as i16).collect();
        let fields = rows.iter().map(|it| it.0.fields.as_deref());
        let fields: Vec<_> = fields.map(|it| it.map(str::as_bytes)).collect();
        let params: [Param<'_>; 8] = [
            (&ids, Type::BYTEA_ARRAY),
            (&numbers(|it| it.1.purges), Type::INT8_ARRAY),
            (&numbers(|it| it.1.head), Type::INT8_ARRAY),
            (&numbers(|it| it.1.stamp), Type::INT8_ARRAY),
            (&numbers(|it| it.0.digest), Type::INT8_ARRAY),
            (&states, Type::INT2_ARRAY),
            (&numbers(|it| it.0.selection.into()), Type::INT8_ARRAY),
            (&fields, Type::BYTEA_ARRAY),
        ];
        let sql = "select from driftwood.put_rows($1, $2, $3, $4, $5, $6, $7, $8)";
        self.rows(sql, &params).map(drop)
    }

    /// Gives a document's row a new number.
    ///
    /// # Errors
    /// As [`catalog_header`](Self::catalog_header).
    pub fn renumber_row(&self, name: &DocumentName) -> Result<()> {
        let sql = "with s as (update driftwood.catalog_state set head = head + 1 returning head)
            update driftwood.catalog set number = s.head from s where id = $1";
        self.rows(sql, &[(&id(name), Type::BYTEA)]).map(drop)
    }

    /// Returns up to `max` rows under a prefix that follow the number `after`.
    ///
    /// # Errors
    /// As [`catalog_header`](Self::catalog_header).
    pub fn rows_after(&self, after: u64, prefix: &str, max: usize) -> Result<Page> {
        let sql = format!(
            "select s.head, {COLUMNS} from driftwood.catalog_state s left join (
                select * from driftwood.catalog where number > $1 and name >= $2 and name < $3 order by number limit {max}
            ) c on true order by c.number"
        );
        let (start, end) = bounds(prefix);
        let params: [Param<'_>; 3] = [
            (&signed(after), Type::INT8),
            (&start, Type::BYTEA),
            (&end, Type::BYTEA),
        ];
        let found = self.rows(&sql, &params)?;
        let rows: Vec<Row> = found.iter().filter_map(decode).collect();
        let head = found.first().map_or(after, |it| unsigned(it, "head"));
        let last = rows.last().filter(|_| found.len() == max);
        Ok(Page {
            upto: last.map_or(head.max(after), |it| it.number),
            is_last: last.is_none(),
            rows,
        })
    }

    /// Takes the next step of the sweep that all relays share, if one is due. It returns the documents whose row is behind, as after the
    /// death of the relay that changed them. It also drops the names of purged documents that no reader needs.
    ///
    /// # Errors
    /// As [`catalog_header`](Self::catalog_header).
    pub fn sweep_catalog(&self) -> Result<Vec<DocumentName>> {
        let claim = "update driftwood.catalog_state set sweep_due = now() + interval '1 second'
            where sweep_due not between now() and now() + interval '1 minute' returning swept";
        let Some(claimed) = self.run(self.database.query(claim, &[], SHORT))?.pop() else {
            return Ok(Vec::new());
        };
        let compare = format!(
            "with page as (select id, name, stamp, bytes from driftwood.documents where id > $1 order by id limit {SWEEP_DOCUMENTS})
            select name, null::bytea as last from page
                where bytes > 0 and stamp is distinct from (select c.stamp from driftwood.catalog c where c.id = page.id)
            union all (select null, id from page order by id offset {SWEEP_DOCUMENTS} - 1)"
        );
        let found = self.rows(&compare, &[(&claimed.get::<_, &[u8]>(0), Type::BYTEA)])?;
        let last = found.iter().find_map(|it| it.get::<_, Option<&[u8]>>(1));
        let finish = format!(
            "with s as (select * from driftwood.catalog_state for update), dropped as (
                delete from driftwood.catalog c using s where c.state = 2 and (
                    c.number / {NUMBERS_PER_MS} + {PURGED_KEPT_MS} < extract(epoch from now()) * 1000
                    or not s.has_readers and c.number <= coalesce(s.webhook_number, c.number))
                returning c.number)
            update driftwood.catalog_state set swept = $1, horizon = greatest(horizon, (select max(number) from dropped))"
        );
        self.rows(&finish, &[(&last.unwrap_or_default(), Type::BYTEA)])?;
        Ok(names(&found))
    }

    /// Gives `holder` the sole right to deliver webhooks for the time `lease`, and returns the last delivered number. If `holder` still
    /// has that right, the number first rises to `delivered`. Returns `None` while another relay has the right.
    ///
    /// # Errors
    /// As [`catalog_header`](Self::catalog_header).
    pub fn hold_webhook(
        &self,
        holder: u64,
        lease: Duration,
        delivered: u64,
    ) -> Result<Option<u64>> {
        let sql = "update driftwood.catalog_state set webhook_holder = $1, webhook_until = now() + make_interval(secs => $2),
                webhook_number = greatest(webhook_number, case when webhook_holder = $1 then $3 else 0 end)
            where webhook_holder = $1 or webhook_until <= now() returning webhook_number";
        let params: [Param<'_>; 3] = [
            (&signed(holder), Type::INT8),
            (&lease.as_secs_f64(), Type::FLOAT8),
            (&signed(delivered), Type::INT8),
        ];
        let row = self.run(self.database.query(sql, &params, SHORT))?.pop();
        Ok(row.map(|it| unsigned(&it, "webhook_number")))
    }
}
