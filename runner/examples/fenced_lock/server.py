"""A one-node lock service with fencing tokens: server.py HOST PORT

Each request is one line: `acquire KEY OWNER`, `release KEY OWNER` or `holder KEY`.
With BUG=forget-tokens, the tokens start again at 1 after a restart.
"""

import os
import socketserver
import sqlite3
import sys
import threading

database = sqlite3.connect("locks.db", check_same_thread=False, isolation_level=None)
database.execute("PRAGMA journal_mode = WAL")
database.execute("CREATE TABLE IF NOT EXISTS locks (key PRIMARY KEY, holder, token)")
if os.environ.get("BUG") == "forget-tokens":
    database.execute("UPDATE locks SET token = 0")
mutex = threading.Lock()


def execute(request: str, key: str, owner: str = "") -> str:
    row = database.execute("SELECT holder, token FROM locks WHERE key = ?", [key]).fetchone()
    holder, token = row or ("none", 0)
    if request == "acquire" and holder == "none":
        database.execute("REPLACE INTO locks VALUES (?, ?, ?)", [key, owner, token + 1])
        return f"granted {token + 1}"
    if request == "release" and holder == owner:
        database.execute("UPDATE locks SET holder = 'none' WHERE key = ?", [key])
        return "released"
    return f"holder {holder}" if request == "holder" else "refused"


class Handler(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        for line in self.rfile:
            with mutex:
                response = execute(*line.decode().split())
            self.wfile.write(f"{response}\n".encode())


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128


Server((sys.argv[1], int(sys.argv[2])), Handler).serve_forever()
