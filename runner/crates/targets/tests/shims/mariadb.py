"""Tests the outcomes that mariadb_shim.py reports, against a mock of PyMySQL."""

import importlib
import sys
import types
from typing import Any


class Error(Exception):
    pass


class Connection:
    """Records the statements, and fails the first that starts with `failing`."""

    failing, code, open = "nothing", 0, True

    def __init__(self, **_: Any) -> None:
        self.execute("CONNECT")

    def execute(self, sql: str, _: Any = None) -> int:
        sent.append(sql.split()[0])
        if sql.startswith(self.failing):
            raise Error(self.code, "it went wrong")
        return 0

    def cursor(self) -> "Connection":
        return self

    def fetchone(self) -> tuple[bytes]:
        return (b"1;",)

    def commit(self) -> None:
        self.execute("COMMIT")

    def rollback(self) -> None:
        self.execute("ROLLBACK")

    def close(self) -> None:
        self.execute("CLOSE")


sent: list[str] = []
flags = types.SimpleNamespace(FOUND_ROWS=2)
library: Any = types.SimpleNamespace(Error=Error, connect=Connection, CLIENT=flags)
sys.modules["pymysql"] = sys.modules["pymysql.constants"] = library
shim = importlib.import_module("mariadb_shim")

Request = dict[str, Any]
TXN: Request = {"op": "txn", "txn": [["r", "a", None], ["append", "b", 5]]}
WRITE: Request = {"op": "write", "key": "a", "value": "1"}
CAS: Request = {"op": "cas", "key": "a", "old": "1", "new": "2"}
LOST, DEADLOCK, LOCK_TIMEOUT, COMMIT_ERROR = 2013, 1213, 1205, 1180

for request, failing, code, expected, last in [
    (TXN, "nothing", 0, {"txn": [["r", "a", "1;"], ["append", "b", 5]]}, "COMMIT"),
    (TXN, "CONNECT", LOST, 11, "CONNECT"),
    (TXN, "INSERT", LOST, 30, "CLOSE"),
    (TXN, "INSERT", LOCK_TIMEOUT, 30, "ROLLBACK"),
    (TXN, "COMMIT", DEADLOCK, 30, "ROLLBACK"),
    (TXN, "COMMIT", LOST, 13, "CLOSE"),
    (TXN, "COMMIT", COMMIT_ERROR, 13, "CLOSE"),
    (WRITE, "INSERT", DEADLOCK, 30, "ROLLBACK"),
    (WRITE, "INSERT", LOST, 13, "CLOSE"),
    (CAS, "nothing", 0, 22, "UPDATE"),
]:
    Connection.failing, Connection.code = failing, code
    shim.connections.clear()
    sent.clear()
    response = shim.respond({"address": "127.0.0.1:1", **request}, "serializable")
    assert (response.get("error", response), sent[-1]) == (expected, last), (
        failing,
        code,
        response,
        sent,
    )
    assert len(sent) == len(set(sent)), f"a statement was repeated: {sent}"
