"""A key-value server for the releases of PySyncObj that have neither `replicated_sync` nor `getStatus`.

    pysyncobj_early.py HOST:HTTP HOST:RAFT PEER,PEER,... FOLDER
"""

import collections.abc
import http.server
import json
import queue
import socketserver
import sys
from typing import Any

from pysyncobj import SyncObj, SyncObjConf, replicated  # type: ignore[import-not-found]

WITHIN_S = 2
# These releases use a name that Python 3.10 has removed.
collections.Callable = collections.abc.Callable  # type: ignore[attr-defined]


class Store(SyncObj):  # type: ignore[misc]
    def __init__(self, own: str, peers: list[str], folder: str) -> None:
        files = {"fullDumpFile": f"{folder}/dump", "journalFile": f"{folder}/journal"}
        times = {"raftMinTimeout": 0.4, "raftMaxTimeout": 1.0, "appendEntriesPeriod": 0.05, "connectionRetryTime": 0.3}
        super().__init__(own, peers, SyncObjConf(bindAddress=own, **files, **times))
        self.values: dict[str, str] = {}

    @replicated  # type: ignore[untyped-decorator]
    def access(self, key: str, value: str | None) -> str | None:
        """A read goes through the log too, and has no value."""
        if value is not None:
            self.values[key] = value
        return self.values.get(key)


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        if self.path == "/status":
            self.answer(200, {"leads": store._isLeader()})
        else:
            self.access(None)

    def do_PUT(self) -> None:
        self.access(self.rfile.read(int(self.headers["Content-Length"])).decode())

    def access(self, value: str | None) -> None:
        outcomes: queue.Queue[tuple[str | None, Any]] = queue.Queue()
        store.access(self.path, value, callback=lambda *it: outcomes.put(it))
        try:
            held, error = outcomes.get(timeout=WITHIN_S)
        except queue.Empty:
            held, error = None, "timeout"
        self.answer(503 if error else 200, {"value": held, "error": error})

    def answer(self, status: int, content: dict[str, Any]) -> None:
        body = json.dumps(content).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Server(http.server.ThreadingHTTPServer):
    server_bind = socketserver.TCPServer.server_bind  # skip HTTPServer's reverse DNS look-up


own, raft, peers, folder = sys.argv[1:]
store = Store(raft, peers.split(","), folder)
host, port = own.rsplit(":", 1)
Server((host, int(port)), Handler).serve_forever()
