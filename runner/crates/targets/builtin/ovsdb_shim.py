"""The shim for ovsdb-server. Reads requests from stdin and writes responses to stdout, as JSON lines.

A write deletes the key's row and inserts a new one in a single transaction. A cas starts with a `wait` operation with a
zero timeout, which aborts unless the row has the expected value (RFC 7047, section 5.2). There is one connection per
node, opened on first use and reopened after an error. Error 11 means that a request was not sent, and 13 that it may
have been.
"""

import json
import socket
import sys

WITHIN = 1.5  # request timeout in seconds
NOT_SENT, UNKNOWN, MISMATCH = 11, 13, 22


class Failed(Exception):
    def __init__(self, code, text):
        super().__init__(text)
        self.code, self.text = code, text


class Connection:
    """JSON-RPC 1.0 with no delimiter between messages."""

    def __init__(self, address):
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), WITHIN)
        self.decoder, self.rest, self.count = json.JSONDecoder(), "", 0

    def send(self, message):
        self.socket.settimeout(WITHIN)
        self.socket.sendall(json.dumps(message).encode())

    def call(self, method, params):
        self.count += 1
        self.send({"id": self.count, "method": method, "params": params})
        while True:
            message = self.message()
            if message.get("method") == "echo":
                self.send({"id": message["id"], "result": message["params"], "error": None})
            elif message.get("id") == self.count:
                return message

    def message(self):
        while True:
            try:
                message, end = self.decoder.raw_decode(self.rest)
                self.rest = self.rest[end:].lstrip()
                return message
            except ValueError:
                more = self.socket.recv(1 << 16)
                if not more:
                    raise OSError("the connection was closed")
                self.rest += more.decode()


connections = {}


def transact(asked, *operations):
    node = asked["node"]
    if node not in connections:
        try:
            connections[node] = Connection(asked["address"])
        except OSError as error:
            raise Failed(NOT_SENT, f"connect: {error}")
    try:
        reply = connections[node].call("transact", ["KV", *operations])
    except OSError as error:
        connections.pop(node).socket.close()
        raise Failed(UNKNOWN, str(error) or repr(error))
    if reply.get("error"):
        raise Failed(UNKNOWN, json.dumps(reply["error"]))
    for result in reply["result"]:
        if result and result.get("error") == "timed out":
            raise Failed(MISMATCH, "the key holds another value or is absent")
        if result and "error" in result:
            raise Failed(UNKNOWN, json.dumps(result))
    return reply["result"]


def handle(asked):
    row = {"table": "entry", "where": [["key", "==", asked["key"]]]}
    if asked["op"] == "read":
        rows = transact(asked, {"op": "select", "columns": ["value"], **row})[0]["rows"]
        return {"value": rows[0]["value"] if rows else None}
    if asked["op"] == "write":
        fresh = {"key": asked["key"], "value": asked["value"]}
        transact(asked, {"op": "delete", **row}, {"op": "insert", "table": "entry", "row": fresh})
        return {"ok": True}
    held = {"op": "wait", "timeout": 0, "columns": ["value"], "until": "==", "rows": [{"value": asked["old"]}]}
    transact(asked, {**held, **row}, {"op": "update", "row": {"value": asked["new"]}, **row})
    return {"ok": True}


for line in sys.stdin:
    asked = json.loads(line)
    try:
        answer = handle(asked)
    except Failed as failed:
        answer = {"error": failed.code, "text": failed.text}
    print(json.dumps({"id": asked["id"], **answer}), flush=True)
