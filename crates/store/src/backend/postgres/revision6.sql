-- Revision 6. The catalog, which relays derive from the documents.

-- Both tables are unlogged: publications skip them, they write no WAL, and relays rebuild them after a crash or a failover.
create unlogged table if not exists driftwood.catalog (
  id bytea primary key,
  name bytea not null,
  number bigint not null,     -- the change number
  digest bigint not null,
  state smallint not null,    -- 0 live, 1 deleted, 2 purged
  selection bigint not null,  -- a checksum of the roots in `fields`
  fields bytea,               -- JSON
  head bigint not null,       -- as in `documents`, before the document was read
  stamp bigint not null
);
create index if not exists catalog_by_number on driftwood.catalog (number);
create index if not exists catalog_of_purged on driftwood.catalog (number) where state = 2;

-- One row. A writer of `catalog` locks it first, so change numbers follow the commit order.
create unlogged table if not exists driftwood.catalog_state (
  is_single boolean primary key default true check (is_single),
  epoch bigint not null,
  key bytea not null,                           -- encrypts cursors
  head bigint not null default 0,               -- the highest change number
  horizon bigint not null default 0,            -- the highest number of a dropped row
  checked_rules bigint,                         -- the checksum of the rules that all rows follow
  has_readers boolean not null default false,
  swept bytea not null default '',              -- the ID after which the next sweep starts
  sweep_due timestamptz not null default now(),
  webhook_number bigint,                        -- the last delivered change; null without a webhook
  webhook_holder bigint not null default 0,     -- the relay that may deliver
  webhook_until timestamptz not null default now()
);

-- Locks the state, and returns the next change number. That is null while no relay has created the state.
create or replace function driftwood.next_change() returns bigint language sql as $$
  select greatest(head + 1, (extract(epoch from clock_timestamp()) * 1000)::bigint * 1024)
  from driftwood.catalog_state for update
$$;

-- Stores each row, unless its document was purged since it was read, or a newer row exists. An equal row keeps its number.
create or replace function driftwood.put_rows(
  ids bytea[], at_purges bigint[], at_heads bigint[], at_stamps bigint[],
  digests bigint[], states smallint[], selections bigint[], contents bytea[])
returns void language plpgsql
set plan_cache_mode = force_generic_plan set enable_seqscan = off set jit = off as $$
declare
  w record;
  doc driftwood.documents;
  stored driftwood.catalog;
  first_number bigint;
  next_number bigint;
begin
  -- A restore locks `documents` first. The same order avoids a deadlock.
  lock table driftwood.documents in access share mode;
  first_number := driftwood.next_change();
  next_number := first_number;
  for w in
    select * from unnest(ids, at_purges, at_heads, at_stamps, digests, states, selections, contents)
      as t(id, purges, head, stamp, digest, state, selection, fields)
    where first_number is not null
  loop
    select * into doc from driftwood.documents d where d.id = w.id and d.purges = w.purges and d.name is not null;
    continue when not found;
    select * into stored from driftwood.catalog c where c.id = w.id;
    continue when stored.head > w.head and doc.stamp <> w.stamp;
    if (stored.digest, stored.state, stored.selection, stored.fields is null) = (w.digest, w.state, w.selection, w.fields is null) then
      update driftwood.catalog c set head = w.head, stamp = w.stamp where c.id = w.id and c.stamp <> w.stamp;
    else
      insert into driftwood.catalog values (w.id, doc.name, next_number, w.digest, w.state, w.selection, w.fields, w.head, w.stamp)
        on conflict (id) do update set
          number = excluded.number, digest = excluded.digest, state = excluded.state, selection = excluded.selection,
          fields = excluded.fields, head = excluded.head, stamp = excluded.stamp;
      next_number := next_number + 1;
    end if;
  end loop;
  update driftwood.catalog_state set head = next_number - 1 where next_number > first_number;
end $$;

-- A purge removes the fields in its own transaction. The name stays only if a reader may have to learn of the purge.
create or replace function driftwood.purge_row() returns trigger language plpgsql
security definer set search_path = pg_catalog as $$
declare
  next_number bigint := driftwood.next_change();
begin
  delete from driftwood.catalog c where c.id = new.id;
  update driftwood.catalog_state set head = next_number where has_readers or webhook_number is not null;
  if found then
    insert into driftwood.catalog values (new.id, old.name, next_number, 0, 2, 0, null, 0, 0);
  end if;
  return null;
end $$;
drop trigger if exists purge_row on driftwood.documents;
create trigger purge_row after update of purges on driftwood.documents
  for each row when (old.name is not null and new.name is null) execute function driftwood.purge_row();
