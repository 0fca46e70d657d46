-- Revision 5. Running relays of earlier releases stop reading and writing documents, and report that they are not ready.

-- As in revision 2, but the statement must declare its relay's schema version. An earlier relay takes deletion markers for
-- damage, and deletes a history that it cannot read if the document has an erasure.
create or replace function driftwood.durably() returns boolean language plpgsql as $$
begin
  if coalesce(nullif(current_setting('driftwood.version', true), ''), '0')::int < 3 then
    raise 'the schema has version 3, which this relay cannot read; upgrade the relay';
  elsif pg_is_in_recovery() then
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
