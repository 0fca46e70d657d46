-- Revision 3. Relays of revisions 1 and 2 keep running on it, and can start on it.

-- Since when a document has been deleted, and its attachments unused. The relay defines `note`.
-- Publications skip an unlogged table, and losing its rows only delays expiry.
create unlogged table if not exists driftwood.expiry (
  id bytea primary key,
  note text not null
);
