-- Schema version 1. Every table but `meta` and `revocations` is keyed by document, and no function
-- relates one document to another.

create table driftwood.meta (
  version integer not null,
  -- Names the notification channel, so that several clusters can share a bus.
  cluster text not null default left(md5(random()::text || clock_timestamp()::text), 16),
  -- The bucket that the relays use, so that none of them can forget it.
  attachments text,
  -- Set while `restore` or `migrate` fills the database.
  importing boolean not null default false
);
insert into driftwood.meta (version) values (0);

-- No index covers a column that an ordinary append changes, so those updates stay in their page.
create table driftwood.documents (
  id bytea primary key,                   -- the name's hash, as in a purge record
  name bytea,                             -- UTF-8, which may hold NUL; null after a purge
  purges bigint not null default 0,       -- odd while the document is purged
  head bigint not null default 0,         -- the newest record
  stamp bigint not null default 0,        -- its stamp
  base bigint not null default 0,         -- the record that holds the checkpoint
  checkpoints bigint not null default 0,  -- counts them, so that only one of two concurrent ones succeeds
  fence bigint not null default 0,        -- the newest record that erases content or binds an owner
  erased bigint not null default 0,       -- the newest record that erases content
  bytes bigint not null default 0,        -- of all deltas, including the checkpoint
  base_bytes bigint not null default 0,
  tail_deltas bigint not null default 0,  -- the number of deltas after the checkpoint
  digest bigint,                          -- of the version; null if the last writer did not know it
  deleted boolean not null default false  -- valid if `digest` is
) with (fillfactor = 70);
create index documents_by_name on driftwood.documents (name) where name is not null;
create index documents_with_erased_content on driftwood.documents (id) where erased > base;
create index documents_with_purges on driftwood.documents (id) where purges > 0;

create table driftwood.records (
  id bytea not null,
  seq bigint not null,
  stamp bigint not null,
  raises bytea not null,  -- the version entries that the record raises
  deltas bytea not null,  -- each with a varint length
  primary key (id, seq)
) with (autovacuum_vacuum_scale_factor = 0.02);
-- Large deltas are compressed already.
alter table driftwood.records alter deltas set storage external;

create table driftwood.owners (
  id bytea not null,
  replica bigint not null,
  seq bigint not null,  -- the record that made the binding
  principal bytea not null,
  primary key (id, replica)
);

create table driftwood.revocations (
  subject bytea primary key,
  value bigint not null,
  expires_ms bigint not null,
  changed timestamptz not null default now()
);
create index revocations_by_change on driftwood.revocations (changed);

-- Makes the current transaction's commit durable, and returns whether it waits for a standby. WAL is
-- shipped in order, so after that wait the standby also has everything that the transaction read.
create function driftwood.durably() returns boolean language plpgsql as $$
begin
  if pg_is_in_recovery() then
    raise 'the server is a read-only standby';
  elsif current_setting('fsync') <> 'on' then
    raise 'the server has fsync = off';
  end if;
  if current_setting('synchronous_commit') not in ('on', 'remote_apply') then
    perform set_config('synchronous_commit', 'on', true);
  end if;
  if current_setting('synchronous_standby_names') = '' then
    return false;
  end if;
  -- A cancelled wait is reported only as a warning, which the relay must see.
  perform set_config('client_min_messages', 'warning', true);
  -- A transaction waits for the standby only if it has written WAL.
  perform pg_logical_emit_message(true, 'driftwood', ''::text);
  return true;
end $$;

create type driftwood.outcome as (
  appended boolean, reset boolean, purges bigint, head bigint, stamp bigint,
  bytes bigint, base_bytes bigint, tail_deltas bigint, has_erased boolean,
  raises bytea, deltas bytea, replicas bigint[], principals bytea[]
);

-- Describes a document, and the records that follow a cursor. `doc` is null for an unknown document.
create function driftwood.news(doc driftwood.documents, at_purges bigint, at_seq bigint, at_stamp bigint)
returns driftwood.outcome language plpgsql stable as $$
declare
  deltas_max constant bigint := 65536;
  o driftwood.outcome := (
    false, false, coalesce(doc.purges, 0), coalesce(doc.head, 0), coalesce(doc.stamp, 0),
    coalesce(doc.bytes, 0), coalesce(doc.base_bytes, 0), coalesce(doc.tail_deltas, 0),
    coalesce(doc.erased > doc.base, false), null::bytea, null::bytea, null::bigint[], null::bytea[]);
begin
  if at_purges <> o.purges then
    o.reset := true;
  elsif at_seq = o.head and at_stamp = o.stamp then
    return o;
  elsif at_seq = 0 then
    o.reset := doc.base > 0;
  else
    o.reset := not exists (
      select from driftwood.records r where r.id = doc.id and r.seq = at_seq and r.stamp = at_stamp);
  end if;
  if o.reset then
    at_seq := 0;
  end if;
  if o.head > at_seq then
    select string_agg(r.raises, ''::bytea),
           case when sum(octet_length(r.deltas)) <= deltas_max then
             string_agg(r.deltas, ''::bytea order by r.seq)
               filter (where not o.reset and octet_length(r.deltas) <= deltas_max)
           end
      into o.raises, o.deltas
      from driftwood.records r where r.id = doc.id and r.seq > at_seq;
  end if;
  if doc.fence > at_seq then
    select array_agg(w.replica), array_agg(w.principal) into o.replicas, o.principals
      from driftwood.owners w where w.id = doc.id and w.seq > at_seq;
  end if;
  return o;
end $$;

-- One outcome for each document, in order. The function is stable, so it reads one snapshot.
create function driftwood.read(ids bytea[], purges bigint[], seqs bigint[], stamps bigint[])
returns setof driftwood.outcome language plpgsql stable
set plan_cache_mode = force_generic_plan set enable_seqscan = off set jit = off as $$
declare
  c record;
  doc driftwood.documents;
begin
  for c in select * from unnest(ids, purges, seqs, stamps) as t(id, purges, seq, stamp) loop
    select * into doc from driftwood.documents d where d.id = c.id;
    return next driftwood.news(doc, c.purges, c.seq, c.stamp);
  end loop;
end $$;

-- Appends one record to each document, and returns their outcomes in order. The IDs must ascend, so
-- that concurrent calls cannot deadlock. The row lock makes `seq` follow the commit order without holes.
create function driftwood.append(
  ids bytea[], purges bigint[], seqs bigint[], stamps bigint[],
  names bytea[], new_stamps bigint[], raises bytea[], deltas bytea[], counts bigint[], sizes bigint[],
  erases boolean[], binds boolean[], exact boolean[], digests bigint[], deleted boolean[],
  owner_ids bytea[], owner_replicas bigint[], owner_principals bytea[])
returns setof driftwood.outcome language plpgsql
set plan_cache_mode = force_generic_plan set enable_seqscan = off set jit = off as $$
declare
  w record;
  doc driftwood.documents;
  missed driftwood.outcome;
  o driftwood.outcome;
  at_seq bigint;
  at_stamp bigint;
begin
  <<documents>>
  for w in
    select * from unnest(
      ids, purges, seqs, stamps, names, new_stamps, raises, deltas, counts, sizes, erases, binds, exact, digests, deleted
    ) as t(id, purges, seq, stamp, name, new_stamp, raises, deltas, count, size, erases, binds, exact, digest, deleted)
  loop
    at_seq := w.seq;
    at_stamp := w.stamp;
    missed := null;
    -- The first pass succeeds if the writer is up to date. The second holds the lock, and always does.
    loop
      update driftwood.documents d set
        name = w.name, head = d.head + 1, stamp = w.new_stamp,
        bytes = d.bytes + w.size, tail_deltas = d.tail_deltas + w.count,
        fence = case when w.erases or w.binds then d.head + 1 else d.fence end,
        erased = case when w.erases then d.head + 1 else d.erased end,
        digest = case when d.head = w.seq then w.digest end, deleted = w.deleted
      where d.id = w.id and d.purges = w.purges and d.purges % 2 = 0 and d.head = at_seq and d.stamp = at_stamp
      returning * into doc;
      exit when found;
      insert into driftwood.documents (id) values (w.id) on conflict do nothing;
      select * into strict doc from driftwood.documents d where d.id = w.id for no key update;
      missed := driftwood.news(doc, w.purges, w.seq, w.stamp);
      if missed.reset or doc.purges % 2 = 1 or doc.fence > w.seq or (w.exact and doc.head <> w.seq) then
        return next missed;
        continue documents;
      end if;
      at_seq := doc.head;
      at_stamp := doc.stamp;
    end loop;
    insert into driftwood.records values (w.id, doc.head, doc.stamp, w.raises, w.deltas);
    if w.binds then
      insert into driftwood.owners
        select w.id, t.replica, doc.head, t.principal
        from unnest(owner_ids, owner_replicas, owner_principals) as t(id, replica, principal) where t.id = w.id
        on conflict do nothing;
    end if;
    o := (true, false, doc.purges, doc.head, doc.stamp, doc.bytes, doc.base_bytes, doc.tail_deltas,
          doc.erased > doc.base, missed.raises, missed.deltas, missed.replicas, missed.principals);
    return next o;
  end loop;
end $$;

-- Replaces the records up to `at_seq` with their merged state. Returns false if another checkpoint, a
-- purge or a loss of records has intervened. The record keeps its stamp, so cursors to it stay valid.
create function driftwood.checkpoint(
  doc_id bytea, at_purges bigint, at_checkpoints bigint, at_seq bigint, at_stamp bigint,
  version bytea, state bytea, size bigint, merged_bytes bigint, merged_deltas bigint)
returns boolean language plpgsql as $$
begin
  update driftwood.documents d set
    base = at_seq, checkpoints = d.checkpoints + 1, base_bytes = size,
    bytes = d.bytes - merged_bytes + size, tail_deltas = d.tail_deltas - merged_deltas
  where d.id = doc_id and d.purges = at_purges and d.checkpoints = at_checkpoints
    and exists (select from driftwood.records r where r.id = doc_id and r.seq = at_seq and r.stamp = at_stamp);
  if not found then
    return false;
  end if;
  delete from driftwood.records r where r.id = doc_id and r.seq < at_seq;
  update driftwood.records r set raises = version, deltas = state where r.id = doc_id and r.seq = at_seq;
  return true;
end $$;

-- Raises a document's purge count. An odd count deletes its name, records and owners. Returns the
-- resulting count, and whether any content was deleted.
create function driftwood.purge(doc_id bytea, inout count bigint, out existed boolean)
language plpgsql as $$
declare
  doc driftwood.documents;
begin
  insert into driftwood.documents (id) values (doc_id) on conflict do nothing;
  select * into strict doc from driftwood.documents d where d.id = doc_id for no key update;
  existed := count > doc.purges and count % 2 = 1 and doc.bytes > 0;
  if count <= doc.purges then
    count := doc.purges;
  elsif count % 2 = 0 then
    update driftwood.documents d set purges = count where d.id = doc_id;
  else
    update driftwood.documents d set
      purges = count, name = null, head = 0, stamp = 0, base = 0, fence = 0, erased = 0,
      bytes = 0, base_bytes = 0, tail_deltas = 0, digest = null, deleted = false
    where d.id = doc_id;
    delete from driftwood.records r where r.id = doc_id;
    delete from driftwood.owners w where w.id = doc_id;
  end if;
end $$;
