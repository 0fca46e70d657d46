-- Updates the identity row if it is outdated, and records the time if it contradicts the database.
do $$
declare
  actual jsonb := jsonb_strip_nulls(jsonb_build_object(
    'database', (select oid from pg_database where datname = current_database()),
    'branch', nullif(current_setting('neon.timeline_id', true), '')));
begin
  -- Some hosts withhold these functions. A part that either side lacks is not compared.
  begin
    actual := actual || jsonb_build_object('system', (pg_control_system()).system_identifier);
  exception when others then null;
  end;
  begin
    actual := actual || jsonb_build_object('timeline', left(pg_walfile_name(pg_current_wal_lsn()), 8));
  exception when others then null;
  end;
  -- Loading a dump gives the row a new `xmin`. Vacuuming and freezing do not.
  update driftwood.owners o set (seq, principal) = (
    select
      case when stored || present = present || stored then o.seq
        else greatest(o.seq + 1, (extract(epoch from clock_timestamp()) * 1000)::bigint) end,
      convert_to((stored || actual || jsonb_build_object('xid', (txid_current() % 4294967296)::text))::text, 'UTF8')
    from (select convert_from(o.principal, 'UTF8')::jsonb, actual || jsonb_build_object('xid', o.xmin::text)) t(stored, present))
  where o.id = 'identity'
    -- The `case` keeps the planner from parsing the principals of other rows.
    and case when o.id = 'identity' then
      not convert_from(o.principal, 'UTF8')::jsonb @> (actual || jsonb_build_object('xid', o.xmin::text)) end;
end $$
