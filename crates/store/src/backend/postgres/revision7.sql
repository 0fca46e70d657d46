-- Revision 7. The state of HTTP writes against a base.

-- The versions that readers hold for an HTTP write against a base. Losing a row only makes such a write fail.
create unlogged table if not exists driftwood.holds (
  id bytea not null,
  digest bigint not null,    -- of the version
  principal bytea not null,
  removals bigint not null,  -- the document's `erased + purges`, read before the state
  expires timestamptz not null,
  used boolean not null,     -- whether a write has used the base, so that it may make room for others
  bytes bigint not null,     -- what the row counts towards the limits
  decoded_bytes bigint not null,
  state bytea not null,
  primary key (id, digest, principal)
);
-- The state is compressed already.
alter table driftwood.holds alter state set storage external;

-- The dots that each write against a base has taken, by which a relay recognises a repeated request.
create unlogged table if not exists driftwood.receipts (
  id bytea not null,
  replica bigint not null,
  first_seq bigint not null,
  last_seq bigint not null,
  request bigint not null,  -- a hash of the user and the request
  digest bigint not null,   -- of the base with the write
  written timestamptz not null,
  primary key (id, replica, first_seq)
);

-- Stores or extends a hold. Returns the limit that it would exceed, 'user' or 'total', or else null.
create or replace function driftwood.hold(wanted driftwood.holds, user_max bigint, total_max bigint)
returns text language plpgsql as $$
declare
  own bigint;
  total bigint;
begin
  perform pg_advisory_xact_lock(x'6477686f'::int, 0);
  update driftwood.holds h set expires = greatest(h.expires, wanted.expires), used = false
    where h.id = wanted.id and h.digest = wanted.digest and h.principal = wanted.principal and h.removals = wanted.removals;
  if found then
    return null;
  end if;
  for attempt in 1..2 loop
    select wanted.bytes + coalesce(sum(h.bytes) filter (where h.principal = wanted.principal), 0),
           wanted.bytes + coalesce(sum(h.bytes), 0)
      into own, total from driftwood.holds h;
    if own <= user_max and total <= total_max then
      delete from driftwood.holds h where h.id = wanted.id and h.digest = wanted.digest and h.principal = wanted.principal;
      insert into driftwood.holds select (wanted).*;
      return null;
    end if;
    delete from driftwood.holds h
      where h.expires <= now() or (h.used and (h.principal = wanted.principal or total > total_max));
  end loop;
  return case when own > user_max then 'user' else 'total' end;
end $$;

-- As for histories, a trigger covers a purge by any relay or command. It skips the rows that another statement is changing, so that
-- a purge never waits for a hold. The relays' next sweep deletes those.
create or replace function driftwood.purge_holds() returns trigger language plpgsql
security definer set search_path = pg_catalog as $$
begin
  delete from driftwood.holds h where h.id = new.id and (h.digest, h.principal) in (
    select l.digest, l.principal from driftwood.holds l where l.id = new.id for update skip locked);
  return null;
end $$;
drop trigger if exists purge_holds on driftwood.documents;
create trigger purge_holds after update of purges on driftwood.documents
  for each row when (new.purges <> old.purges) execute function driftwood.purge_holds();
