#!/bin/sh
# Starts PostgreSQL for postgres.toml. It runs in the node's data folder.
#
# Usage: postgres.sh prepare NODE_COUNT | postgres.sh start [SERVER ARGUMENT...]
set -eu

fail() {
  echo "$1" >&2
  exit 1
}

# Debian and Ubuntu keep the server's programs off the PATH.
PATH=$PATH:$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
server=$(command -v postgres) || fail "postgres was not found; install PostgreSQL, or add its bin folder to PATH"
bin=$(dirname "$(readlink -f "$server")")

# PostgreSQL refuses to run as root, so root starts it as the user nobody. That user may be unable to enter the
# folders above the data, such as /root. PostgreSQL therefore reaches its data through an open descriptor.
mkdir -p pg
as_user=
if [ "$(id -u)" = 0 ]; then
  chown -R nobody pg
  as_user="setpriv --reuid nobody --regid $(id -g nobody) --clear-groups --pdeathsig keep"
  $as_user test -x "$bin/postgres" ||
    fail "could not run $bin/postgres as the user nobody; make it readable for all, or run Whitewater as a normal user"
fi
exec 9<pg
export PGDATA=/proc/self/fd/9/.
cd /

case $1 in
prepare)
  [ "$2" = 1 ] || fail "this target is a single server without replication; run it with --nodes 1"
  $as_user "$bin/initdb" --no-sync --no-locale --encoding UTF8 --username postgres --auth reject
  # Other users of this machine can connect too, so the only role that may log in has no special rights.
  echo "host whitewater whitewater all trust" >"$PGDATA/pg_hba.conf"
  printf '%s\n' "CREATE ROLE whitewater LOGIN" "CREATE DATABASE whitewater OWNER whitewater" |
    $as_user "$bin/postgres" --single -F -c exit_on_error=on postgres >/dev/null
  ;;
start)
  shift
  exec $as_user "$bin/postgres" "$@"
  ;;
esac
