-- Revision 4. Relays of earlier revisions keep running on it, and can start on it.

-- The version history of each document under `--history`. The relay defines `content`.
create table if not exists driftwood.histories (
  id bytea primary key,
  name bytea not null,
  stamp bigint not null,  -- changes with every write, so that only one of two concurrent ones succeeds
  content bytea not null
);
-- The content is compressed already, and a relay often reads only its start.
alter table driftwood.histories alter content set storage external;

-- Orders the writes of a history with a purge. A lock on the document's row would delay appends.
create or replace function driftwood.lock_history(doc_id bytea) returns void language sql as $$
  select pg_advisory_xact_lock(x'64777268'::int, ('x' || encode(substring(doc_id for 4), 'hex'))::bit(32)::int)
$$;

-- Stores a history, unless it was written or its document was purged since it was read. The stamp of a missing history is 0.
create or replace function driftwood.put_history(
  doc_id bytea, doc_name bytea, at_purges bigint, at_stamp bigint, new_stamp bigint, new_content bytea)
returns boolean language plpgsql as $$
begin
  perform driftwood.lock_history(doc_id);
  if not exists (select from driftwood.documents d where d.id = doc_id and d.purges = at_purges and d.purges % 2 = 0)
    or at_stamp <> coalesce((select h.stamp from driftwood.histories h where h.id = doc_id), 0)
  then
    return false;
  end if;
  insert into driftwood.histories values (doc_id, doc_name, new_stamp, new_content)
    on conflict (id) do update set stamp = excluded.stamp, content = excluded.content;
  perform driftwood.durably();
  return true;
end $$;

-- A trigger deletes the history, so that a purge by an older relay does so too, even without rights on the new table.
create or replace function driftwood.purge_history() returns trigger language plpgsql
security definer set search_path = pg_catalog as $$
begin
  perform driftwood.lock_history(new.id);
  delete from driftwood.histories h where h.id = new.id;
  return null;
end $$;
drop trigger if exists purge_history on driftwood.documents;
create trigger purge_history after update of purges on driftwood.documents
  for each row when (new.purges <> old.purges and new.purges % 2 = 1) execute function driftwood.purge_history();
