"""The shim for a NATS key-value bucket. Reads requests from stdin and writes responses to stdout, as JSON lines.

    nats_shim.py BUCKET               serves requests
    nats_shim.py BUCKET HOST:PORT...  creates the bucket with one replica per server, retrying until they are ready

There is one connection per node, opened on first use and reopened after an error. Error 11 means that a request was not
sent, and 13 that it may have been. Getting this distinction right is the main job of a shim.
"""

import base64
import json
import os
import socket
import sys
import time

WITHIN = 1.5  # request timeout in seconds
NO_MESSAGE = 10037
REPLICAS_MAX = 5
MADE_WITHIN = 25  # seconds to wait for the cluster to form
NOT_SENT, UNKNOWN, MISMATCH = 11, 13, 22


class Failed(Exception):
    def __init__(self, code, text):
        super().__init__(text)
        self.code, self.text = code, text


class Connection:
    """The part of the NATS text protocol that request-reply needs."""

    def __init__(self, address):
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), WITHIN)
        self.file = self.socket.makefile("rb")
        self.inbox, self.count = "_INBOX." + os.urandom(8).hex(), 0
        if not self.file.readline().startswith(b"INFO"):
            raise OSError("the server does not speak the NATS protocol")
        options = {"verbose": False, "pedantic": False, "headers": True, "no_responders": True}
        self.send(f"CONNECT {json.dumps(options)}\r\nSUB {self.inbox}.* 1\r\nPING\r\n".encode())
        while True:
            line = self.file.readline()
            if line == b"PONG\r\n":
                return
            if not line or line.startswith(b"-ERR"):
                raise OSError(f"refused: {line!r}")

    def send(self, data):
        self.socket.settimeout(WITHIN)
        self.socket.sendall(data)

    def request(self, subject, content, headers=()):
        """Sends a request and returns the headers and the body of the reply."""
        self.count += 1
        reply = f"{self.inbox}.{self.count}"
        if headers:
            head = ("NATS/1.0\r\n" + "".join(f"{line}\r\n" for line in headers) + "\r\n").encode()
            line = f"HPUB {subject} {reply} {len(head)} {len(head) + len(content)}\r\n".encode()
            self.send(line + head + content + b"\r\n")
        else:
            self.send(f"PUB {subject} {reply} {len(content)}\r\n".encode() + content + b"\r\n")
        while True:
            got = self.message()
            if got and got[0] == reply:
                return got[1], got[2]

    def message(self):
        words = self.file.readline().split()
        if not words:
            raise OSError("the connection was closed")
        if words[0] == b"PING":
            self.send(b"PONG\r\n")
        if words[0] == b"-ERR":
            raise OSError(b" ".join(words).decode())
        if words[0] not in (b"MSG", b"HMSG"):
            return None
        head = int(words[-2]) if words[0] == b"HMSG" else 0
        data = self.file.read(int(words[-1]) + 2)[:-2]
        return words[1].decode(), data[:head], data[head:]


class Bucket:
    def __init__(self, name):
        self.name, self.connections = name, {}

    def connection(self, asked):
        if asked["node"] not in self.connections:
            try:
                self.connections[asked["node"]] = Connection(asked["address"])
            except OSError as error:
                raise Failed(NOT_SENT, f"connect: {error}")
        return self.connections[asked["node"]]

    def ask(self, asked, subject, content, headers=()):
        connection = self.connection(asked)
        try:
            head, reply = connection.request(subject, content, headers)
        except OSError as error:
            self.connections.pop(asked["node"]).socket.close()
            raise Failed(UNKNOWN, str(error) or repr(error))
        if head.startswith(b"NATS/1.0 503"):
            raise Failed(NOT_SENT, "no responders: the bucket has no leader")
        return json.loads(reply or b"{}")

    def make(self, asked, replicas):
        stream = {
            "name": f"KV_{self.name}", "subjects": [f"$KV.{self.name}.>"], "max_msgs_per_subject": 1,
            "storage": "file", "num_replicas": replicas, "discard": "new", "allow_rollup_hdrs": True,
        }
        reply = self.ask(asked, f"$JS.API.STREAM.CREATE.KV_{self.name}", json.dumps(stream).encode())
        if "error" in reply:
            raise Failed(NOT_SENT, f"no bucket yet: {reply['error']}")

    def subject(self, key):
        return f"$KV.{self.name}.{key.encode().hex()}"

    def get(self, asked):
        """Returns the value and its sequence number, or None and 0 if the key is absent."""
        last = json.dumps({"last_by_subj": self.subject(asked["key"])}).encode()
        reply = self.ask(asked, f"$JS.API.STREAM.MSG.GET.KV_{self.name}", last)
        error = reply.get("error")
        if error and error.get("err_code") == NO_MESSAGE:
            return None, 0
        if error:
            raise Failed(NOT_SENT, f"read: {error}")
        return base64.b64decode(reply["message"].get("data", "")).decode(), reply["message"]["seq"]

    def put(self, asked, value, headers=()):
        reply = self.ask(asked, self.subject(asked["key"]), value.encode(), headers)
        error = reply.get("error")
        # Even "wrong last sequence" leaves the outcome open. Every server that believes it is the leader gets the message,
        # so a deposed one may reject it while the real one stores it, and dies before it responds.
        if error or "seq" not in reply:
            raise Failed(UNKNOWN, f"write: {reply}")

    def handle(self, asked):
        if asked["op"] == "read":
            return {"value": self.get(asked)[0]}
        if asked["op"] == "write":
            self.put(asked, asked["value"])
            return {"ok": True}
        try:
            held, sequence = self.get(asked)
        except Failed as failed:  # nothing has been written yet
            raise Failed(NOT_SENT, failed.text)
        if held != asked["old"]:
            # Do not report the value as observed, because a deposed leader may have served the read.
            return {"error": MISMATCH, "text": f"it held {held or 'nothing'}"}
        self.put(asked, asked["new"], [f"Nats-Expected-Last-Subject-Sequence: {sequence}"])
        return {"ok": True}


def make(bucket, addresses):
    if len(addresses) > REPLICAS_MAX:
        sys.exit(f"a NATS bucket has at most {REPLICAS_MAX} replicas, but there are {len(addresses)} nodes; use --nodes 5")
    until = time.monotonic() + MADE_WITHIN
    while True:
        try:
            return bucket.make({"node": "first", "address": addresses[0]}, len(addresses))
        except Failed as failed:
            if time.monotonic() > until:
                sys.exit(f"could not create the bucket: {failed.text}")
            time.sleep(0.2)


def main():
    bucket = Bucket(sys.argv[1])
    if len(sys.argv) > 2:
        return make(bucket, sys.argv[2:])
    for line in sys.stdin:
        asked = json.loads(line)
        try:
            answer = bucket.handle(asked)
        except Failed as failed:
            answer = {"error": failed.code, "text": failed.text}
        print(json.dumps({"id": asked["id"], **answer}), flush=True)


if __name__ == "__main__":
    main()
