"""Whitewater shim for ZooKeeper. Each key is a znode.

Usage: zookeeper_shim.py quorum|sync|local

The argument says what precedes each read: a write, a sync, or nothing. Only a write goes through a
quorum, so only the first makes reads linearizable.
"""

import json
import logging
import sys
from typing import Any

from kazoo.client import KazooClient  # type: ignore
from kazoo.exceptions import (  # type: ignore
    BadVersionError,
    NodeExistsError,
    NoNodeError,
)

Message = dict[str, Any]

# Seconds to wait for a response. Whitewater restarts a shim that is late, which ends its sessions.
TIMEOUT = 0.9
NOT_SENT, UNKNOWN, MISMATCH, CONFLICT = 11, 13, 22, 30

sessions: dict[str, Any] = {}


def session(address: str) -> Any:
    """Returns the session with one node. It reconnects by itself, and only to that node."""
    if address not in sessions:
        retry = {"max_tries": -1, "max_delay": 0.2}
        sessions[address] = KazooClient(address, connection_retry=retry)
        sessions[address].start_async().wait(0.5)
    return sessions[address]


def read(zk: Any, path: str, mode: str) -> tuple[str | None, int]:
    """Returns a znode's value and version. The value is None if the znode does not exist."""
    if mode == "quorum":
        zk.set_async("/", b"").get(timeout=TIMEOUT)
    elif mode == "sync":
        zk.sync_async(path).get(timeout=TIMEOUT)
    try:
        data, stat = zk.get_async(path).get(timeout=TIMEOUT)
    except NoNodeError:
        return None, -1
    return data.decode(), stat.version


def execute(zk: Any, request: Message, mode: str) -> Message:
    op, path = request["op"], "/" + request["key"]
    if op in ("read", "read_local"):
        return {"value": read(zk, path, mode if op == "read" else "local")[0]}
    if op == "write":
        data = request["value"].encode()
        try:
            zk.set_async(path, data).get(timeout=TIMEOUT)
        except NoNodeError:
            zk.create_async(path, data).get(timeout=TIMEOUT)
        return {"ok": True}
    value, version = read(zk, path, "local")
    if value != request["old"]:
        # The read may be stale, so the value is not reported.
        return {"error": MISMATCH}
    zk.set_async(path, request["new"].encode(), version).get(timeout=TIMEOUT)
    return {"ok": True}


def respond(request: Message, mode: str) -> Message:
    zk = session(request["address"])
    if not zk.connected:
        return {"error": NOT_SENT, "text": "no session"}
    try:
        return execute(zk, request, mode)
    except (BadVersionError, NodeExistsError) as error:
        return {"error": CONFLICT, "text": repr(error)}
    except Exception as error:  # noqa: BLE001
        # After any other error, a write may still take effect.
        return {"error": UNKNOWN, "text": repr(error)}


def main() -> None:
    if sys.argv[1:] not in (["quorum"], ["sync"], ["local"]):
        sys.exit("ZOOKEEPER_READS must be quorum, sync or local")
    logging.disable()
    for line in sys.stdin:
        request = json.loads(line)
        response = respond(request, sys.argv[1])
        print(json.dumps({"id": request["id"], **response}), flush=True)


if __name__ == "__main__":
    main()
