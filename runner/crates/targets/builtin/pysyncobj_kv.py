"""A key-value server over HTTP, replicated with PySyncObj.

    pysyncobj_kv.py HOST:HTTP HOST:RAFT PEER,PEER,... FOLDER

On /keys/KEY, GET reads, PUT writes, and POST does a compare-and-set or an append. GET /status returns the leader and
the term, and GET /state a hash of the data. Every operation goes through the log, including reads. Status 421 means
that there was no leader and nothing was done; 503 means that the outcome is unknown.
"""

import hashlib
import http.server
import json
import os
import socketserver
import sys

import pysyncobj
from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf, SyncObjException, replicated_sync

# Seconds for an operation to be committed and applied. Passed with each call, because the decorator ignores its own.
WITHIN = {"timeout": 2}
LEADER = 2  # a leader's state in getStatus()


class Store(SyncObj):
    def __init__(self, own, peers, folder):
        os.makedirs(folder, exist_ok=True)
        conf = SyncObjConf(
            journalFile=os.path.join(folder, "journal"),
            fullDumpFile=os.path.join(folder, "dump"),
            commandsWaitLeader=False,
            bindAddress=own,
        )
        super().__init__(own, peers, conf)
        self.values = {}

    @replicated_sync
    def read(self, key):
        return self.values.get(key)

    @replicated_sync
    def write(self, key, value):
        self.values[key] = value

    @replicated_sync
    def swap(self, key, old, new):
        held = self.values.get(key)
        if held == old:
            self.values[key] = new
        return [held == old, held]

    @replicated_sync
    def append(self, key, more):
        self.values[key] = self.values.get(key, "") + more

    def status(self):
        status = self.getStatus()
        leader = status["leader"]
        return {
            "version": pysyncobj.__version__ if hasattr(pysyncobj, "__version__") else None,
            "term": status["raft_term"],
            "leads": status["state"] == LEADER,
            "leader": None if leader is None else str(leader),
            "commit": status["commit_idx"],
        }

    def state(self):
        """Not an atomic snapshot. Whitewater repeats the request until the state stops changing."""
        held = json.dumps(sorted(self.values.copy().items()))
        applied = self.getStatus()["last_applied"]
        return {"hash": hashlib.sha256(held.encode()).hexdigest()[:16], "applied": applied}


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    store = None

    def do_GET(self):
        if self.path == "/status":
            self.answer(200, self.store.status())
        elif self.path == "/state":
            self.answer(200, self.store.state())
        else:
            self.attempt(lambda key: {"value": self.store.read(key, **WITHIN)})

    def do_PUT(self):
        body = self.body()
        self.attempt(lambda key: {"done": self.store.write(key, body, **WITHIN) is None})

    def do_POST(self):
        asked = json.loads(self.body())

        def change(key):
            if "append" in asked:
                return {"done": self.store.append(key, asked["append"], **WITHIN) is None}
            swapped, held = self.store.swap(key, asked["old"], asked["new"], **WITHIN)
            return {"swapped": swapped, "value": held}

        self.attempt(change)

    def attempt(self, operation):
        try:
            self.answer(200, operation(self.path.removeprefix("/keys/")))
        except SyncObjException as error:  # after a timeout or a leader change, the outcome is unknown
            is_led = error.errorCode != FAIL_REASON.MISSING_LEADER
            self.answer(503 if is_led else 421, {"error": repr(error)})

    def body(self):
        return self.rfile.read(int(self.headers["Content-Length"])).decode()

    def answer(self, status, content):
        content = json.dumps(content).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, *_):
        pass


class Server(http.server.ThreadingHTTPServer):
    server_bind = socketserver.TCPServer.server_bind  # skip HTTPServer's reverse DNS look-up


def main():
    own, raft, peers, folder = sys.argv[1:]
    Handler.store = Store(raft, [peer for peer in peers.split(",") if peer], folder)
    host, port = own.rsplit(":", 1)
    Server((host, int(port)), Handler).serve_forever()


if __name__ == "__main__":
    main()
