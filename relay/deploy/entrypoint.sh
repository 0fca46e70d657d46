#!/bin/sh
# Platforms mount volumes owned by root. Give the data folder to the relay's user, then drop root.
set -eu

# With an explicit public address, a relay without keys exits with an error instead of listening on loopback.
export DRIFTWOOD_LISTEN="${DRIFTWOOD_LISTEN:-0.0.0.0:${PORT:-4455}}"

# Without a volume, the documents would be deleted with the container. Commands, and flags that name another store, are let through.
if [ "${DRIFTWOOD_DATA:-}${DRIFTWOOD_DATABASE_URL:-}" = /data ] && ! mountpoint -q /data; then
    case " $* " in
    " "[a-z]* | *" --data"* | *" --config"* | *" --print-config "* | *" --help "* | *" -h "* | *" --version "* | *" -V "*) ;;
    *)
        echo "error: /data is not a volume, so the documents would be lost with the container; mount one there, or set DRIFTWOOD_DATA=/data/trial to try the relay" >&2
        exit 1
        ;;
    esac
fi

if [ "$(id -u)" != 0 ]; then
    exec driftwood-relay "$@"
fi
group=$(id -g driftwood 2>/dev/null || echo 4455)
# A relay on PostgreSQL has no data folder.
if [ -n "${DRIFTWOOD_DATA:-}" ]; then
    mkdir -p "$DRIFTWOOD_DATA"
    chown -R --from=0 "4455:$group" "$DRIFTWOOD_DATA"
fi
exec setpriv --reuid 4455 --regid "$group" --clear-groups --no-new-privs driftwood-relay "$@"
