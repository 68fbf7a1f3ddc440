"""A store whose leader is the holder of a file lock. A killed leader is replaced, a paused one is not.

Usage: file_lock.py HOST PORT SHARED_FOLDER [STATUS COUNT]

With STATUS, the first COUNT writes of the key k1 are refused with it, as if by an abandoned lock.
"""

import fcntl
import json
import os
import sys
import threading
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer

FOLDER = Path(sys.argv[3])
LOCK = os.open(FOLDER / "lock", os.O_CREAT | os.O_WRONLY)
WRITING = threading.Lock()
REFUSALS = [int(sys.argv[4])] * int(sys.argv[5]) if sys.argv[4:] else []


def is_leader():
    try:
        fcntl.flock(LOCK, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def reply(self, status, body=b""):
        self.send_response_only(status)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        file = FOLDER / Path(self.path).name
        if self.path == "/status":
            self.reply(200, json.dumps({"leads": is_leader()}).encode())
        elif not is_leader():
            self.reply(421)
        elif file.exists():
            self.reply(200, file.read_bytes())
        else:
            self.reply(404)

    def do_PUT(self):
        value = self.rfile.read(int(self.headers["Content-Length"]))
        if not is_leader():
            self.reply(421)
            return
        with WRITING:
            if REFUSALS and self.path == "/k1":
                self.reply(REFUSALS.pop())
                return
            (FOLDER / "new").write_bytes(value)
            (FOLDER / "new").rename(FOLDER / Path(self.path).name)
        self.reply(200)


class Server(ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 128

    def handle_error(self, *_):
        """Clients close their connections when they time out."""


Server((sys.argv[1], int(sys.argv[2])), Handler).serve_forever()
