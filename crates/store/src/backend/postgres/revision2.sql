-- Revision 2. Relays of revision 1 keep running on it, and can start on it.
-- Each statement must be repeatable, because a dump without comments loses the revision number.

-- A table in a publication accepts updates only if it has a replica identity. With `full`, a subscriber
-- whose copy of the table has no key can apply them too.
alter table driftwood.meta replica identity full;
alter table driftwood.meta drop constraint if exists meta_pkey;
alter table driftwood.meta add constraint meta_pkey primary key (cluster);

-- As in revision 1, but `fsync = off` is accepted where commits are durable without it: on Neon, whose
-- commits wait for its storage service as a synchronous standby, and where the operator says so.
create or replace function driftwood.durably() returns boolean language plpgsql as $$
begin
  if pg_is_in_recovery() then
    raise 'the server is a read-only standby';
  elsif current_setting('fsync') <> 'on'
    and current_setting('driftwood.ignore_fsync', true) is distinct from 'on'
    and (coalesce(current_setting('neon.timeline_id', true), '') = ''
      or current_setting('synchronous_standby_names') <> 'walproposer')
  then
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

-- The documents whose checkpoint is running, was interrupted or is too large. The relay defines `record`.
-- Publications skip an unlogged table, and losing its rows costs only another attempt.
create unlogged table if not exists driftwood.set_aside (
  id bytea primary key,
  record text not null
);
