#!/bin/sh
# Starts MariaDB for mariadb.toml. It runs in the node's data folder, and ignores the machine's option files.
#
# Usage: mariadb.sh prepare NODE_COUNT | mariadb.sh start [SERVER ARGUMENT...]
set -eu

fail() {
  echo "$1" >&2
  exit 1
}

PATH=$PATH:/usr/sbin
server=$(command -v mariadbd) || fail "mariadbd was not found; install MariaDB, or add its folder to PATH"
base=$(dirname "$(dirname "$(readlink -f "$server")")")
action=$1
shift
# These settings apply to both commands. The feedback plugin would send usage data to mariadb.org.
set -- "$@" "--basedir=$base" "--datadir=$PWD/data" --innodb-log-file-size=8M --loose-skip-feedback

case $action in
prepare)
  [ "$1" = 1 ] || fail "this target is a single server without replication; run it with --nodes 1"
  shift
  python3 -c "import pymysql" 2>/dev/null || fail "the shim needs the Python package PyMySQL; install it"
  "$base/bin/mariadb-install-db" --no-defaults --force --skip-test-db "--extra-file=$PWD/schema.sql" "$@" >/dev/null
  ;;
start)
  # MariaDB runs as root only if it is asked to.
  [ "$(id -u)" != 0 ] || set -- --user=root "$@"
  exec "$server" --no-defaults "$@"
  ;;
esac
