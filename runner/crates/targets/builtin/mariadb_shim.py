"""Whitewater shim for MariaDB. Each key is a row of the table that mariadb.toml creates.

Usage: mariadb_shim.py ISOLATION_LEVEL

Nothing is retried. An error before COMMIT is a failure. An error during COMMIT, or during a
statement outside a transaction, is a failure only if it proves a rollback.
"""

import json
import sys
from typing import Any

import pymysql  # type: ignore
from pymysql.constants import CLIENT  # type: ignore

Message = dict[str, Any]

LEVELS = ("serializable", "repeatable read", "read committed", "read uncommitted")
NOT_SENT, UNKNOWN, MISMATCH, ABORTED = 11, 13, 22, 30
# MariaDB's codes for a write conflict, a lock timeout and a deadlock.
ROLLED_BACK = (1020, 1205, 1213)

INSERT = "INSERT INTO kv VALUES (%(key)s, %(value)s) ON DUPLICATE KEY UPDATE v = "
SQL = {
    "read": "SELECT v FROM kv WHERE k = %(key)s",
    "write": INSERT + "%(value)s",
    "append": INSERT + "CONCAT(v, %(value)s)",
    "cas": "UPDATE kv SET v = %(new)s WHERE k = %(key)s AND v = %(old)s",
}

connections: dict[str, Any] = {}


def connect(address: str, level: str) -> Any:
    """Returns the connection to one node, and opens it if there is none."""
    if address not in connections:
        host, port = address.rsplit(":", 1)
        connections[address] = pymysql.connect(
            host=host,
            port=int(port),
            user="whitewater",
            database="whitewater",
            autocommit=True,
            # Count the rows that an UPDATE matches, not those that it changes.
            client_flag=CLIENT.FOUND_ROWS,
            init_command=f"SET SESSION TRANSACTION ISOLATION LEVEL {level}",
        )
    return connections[address]


def disconnect(address: str) -> None:
    """Closes a connection, which rolls back its open transaction."""
    connection = connections.pop(address)
    if connection.open:
        connection.close()


def read(cursor: Any, key: str) -> str | None:
    cursor.execute(SQL["read"], {"key": key})
    row = cursor.fetchone()
    return None if row is None else row[0].decode(errors="replace")


def single_key(cursor: Any, request: Message) -> Message:
    if request["op"] == "read":
        return {"value": read(cursor, request["key"])}
    matched = cursor.execute(SQL[request["op"]], request)
    if request["op"] == "cas" and not matched:
        return {"error": MISMATCH, "text": "no row has the old value"}
    return {"ok": True}


def run_steps(cursor: Any, request: Message) -> Message:
    """Starts a transaction and runs its steps, but does not commit it."""
    cursor.execute("START TRANSACTION")
    steps = []
    for function, key, value in request["txn"]:
        if function == "r":
            steps.append([function, key, read(cursor, key)])
        else:
            cursor.execute(SQL["append"], {"key": key, "value": f"{value};"})
            steps.append([function, key, value])
    return {"txn": steps}


def respond(request: Message, level: str) -> Message:
    try:
        connection = connect(request["address"], level)
    except pymysql.Error as error:
        return {"error": NOT_SENT, "text": str(error)}
    is_committing = request["op"] != "txn"
    try:
        if is_committing:
            return single_key(connection.cursor(), request)
        response = run_steps(connection.cursor(), request)
        is_committing = True
        connection.commit()
        return response
    except pymysql.Error as error:
        is_rolled_back = bool(error.args) and error.args[0] in ROLLED_BACK
        if not (is_rolled_back and rolls_back(connection)):
            disconnect(request["address"])
        code = UNKNOWN if is_committing and not is_rolled_back else ABORTED
        return {"error": code, "text": str(error)}


def rolls_back(connection: Any) -> bool:
    """Ends the open transaction, of which a lock timeout undoes only the last statement."""
    try:
        connection.rollback()
    except pymysql.Error:
        return False
    return True


def main() -> None:
    level = " ".join(sys.argv[1:]).lower()
    if level not in LEVELS:
        sys.exit(f"MARIADB_ISOLATION must be one of: {', '.join(LEVELS)}")
    for line in sys.stdin:
        request = json.loads(line)
        print(json.dumps({"id": request["id"], **respond(request, level)}), flush=True)


if __name__ == "__main__":
    main()
