"""A Whitewater shim. It gets one request per line on stdin, and writes one response per line on stdout.

As it stands, it speaks this line protocol over TCP. Change `execute` to speak yours, or to call your client library.

    GET key          ->  VALUE text, or MISSING
    SET key text     ->  OK
    CAS key old new  ->  OK, or MISMATCH
    any of them      ->  NOT_LEADER
"""

import json
import socket
import sys
from typing import Any, TextIO

# The error codes. Use the first three only if the request has had no effect and never will.
NOT_LEADER = 11
REFUSED = 14
MISMATCH = 22
UNKNOWN = 13

TIMEOUT_SECONDS = 1.0

Message = dict[str, Any]
connections: dict[str, TextIO] = {}


class NotSentError(Exception):
    """The node has not seen the request."""


def ask(address: str, line: str) -> str:
    """Sends a line to a node, and returns its answer."""
    # A connection is kept only after a complete answer. A late one would otherwise be taken for the next.
    connection = connections.pop(address, None)
    if connection is None:
        host, port = address.rsplit(":", 1)
        try:
            connection = socket.create_connection((host, int(port)), TIMEOUT_SECONDS).makefile("rw")
        except OSError as error:
            raise NotSentError(error) from error
    connection.write(line + "\n")
    connection.flush()
    answer = connection.readline()
    if not answer.endswith("\n"):
        raise ConnectionError("the node closed the connection")
    connections[address] = connection
    return answer[:-1]


def execute(request: Message) -> Message:
    """CHANGE: executes one operation on the node at request["address"]."""
    lines = {"read": "GET {key}", "write": "SET {key} {value}", "cas": "CAS {key} {old} {new}"}
    answer = ask(request["address"], lines[request["op"]].format(**request))
    word, _, value = answer.partition(" ")
    responses: dict[str, Message] = {
        "VALUE": {"value": value},
        "MISSING": {"value": None},
        "OK": {"ok": True},
        "MISMATCH": {"error": MISMATCH},
        "NOT_LEADER": {"error": NOT_LEADER, "text": answer},
    }
    return responses.get(word, {"error": UNKNOWN, "text": answer})


def main() -> None:
    for line in sys.stdin:
        request = json.loads(line)
        try:
            response = execute(request)
        except NotSentError as error:
            response = {"error": REFUSED, "text": str(error)}
        except OSError as error:
            # After a timeout or a broken connection, a write may still take effect.
            response = {"error": UNKNOWN, "text": repr(error)}
        print(json.dumps({"id": request["id"], **response}), flush=True)


if __name__ == "__main__":
    main()
