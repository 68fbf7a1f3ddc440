"""A single-node HTTP key-value store for testing the disk faults against real storage engines.

Usage: [SYNC=off] store.py sqlite|lmdb|rocksdb|redb|log FOLDER HOST PORT

`lmdb` and `rocksdb` need the packages in requirements.txt. `redb` needs the program in redb/ on the PATH.
`log` is an append-only file; ON_SYNC_ERROR=panic|ignore|retry selects how it handles a failed sync.
"""

import json
import os
import socketserver
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Protocol


class Engine(Protocol):
    def get(self, key: str) -> str | None: ...

    def put(self, key: str, value: str) -> None: ...


class Sqlite:
    def __init__(self, folder: Path, sync: bool) -> None:
        import sqlite3

        self.db = sqlite3.connect(folder / "data.db", isolation_level=None, check_same_thread=False)
        self.db.execute(f"PRAGMA synchronous = {'FULL' if sync else 'OFF'}")
        self.db.execute("PRAGMA journal_mode = WAL")
        self.db.execute("CREATE TABLE IF NOT EXISTS kv (key TEXT PRIMARY KEY, value TEXT)")

    def get(self, key: str) -> str | None:
        rows = self.db.execute("SELECT value FROM kv WHERE key = ?", [key]).fetchall()
        return str(rows[0][0]) if rows else None

    def put(self, key: str, value: str) -> None:
        self.db.execute("INSERT OR REPLACE INTO kv VALUES (?, ?)", [key, value])


class Lmdb:
    def __init__(self, folder: Path, sync: bool) -> None:
        import lmdb

        self.env = lmdb.open(str(folder), sync=sync, metasync=sync)
        # LMDB does not sync the header of a new database.
        self.env.sync(sync)

    def get(self, key: str) -> str | None:
        with self.env.begin() as transaction:
            value = transaction.get(key.encode())
        return None if value is None else bytes(value).decode()

    def put(self, key: str, value: str) -> None:
        with self.env.begin(write=True) as transaction:
            transaction.put(key.encode(), value.encode())


class RocksDb:
    def __init__(self, folder: Path, sync: bool) -> None:
        from rocksdict import Options, Rdict, WriteOptions

        # rocksdict rewrites this file at every start without a sync, and has no need for the old one.
        (folder / "rocksdict-config.json").unlink(missing_ok=True)
        self.db = Rdict(str(folder), Options(raw_mode=True))
        options = WriteOptions()
        options.sync = sync
        self.db.set_write_options(options)

    def get(self, key: str) -> str | None:
        value = self.db.get(key.encode())
        return None if value is None else bytes(value).decode()

    def put(self, key: str, value: str) -> None:
        self.db.put(key.encode(), value.encode())


class Redb:
    def __init__(self, folder: Path, sync: bool) -> None:
        command = ["redb-store", str(folder / "data.redb"), "on" if sync else "off"]
        self.child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        # Wait until the database is open.
        self.get("ready")

    def request(self, line: str) -> str:
        assert self.child.stdin and self.child.stdout
        print(line, file=self.child.stdin, flush=True)
        status, _, text = str(self.child.stdout.readline()).strip().partition(" ")
        if status != "ok":
            raise OSError(text or "redb-store has exited")
        return text

    def get(self, key: str) -> str | None:
        return self.request(key) or None

    def put(self, key: str, value: str) -> None:
        self.request(f"{key} {value}")


class Log:
    def __init__(self, folder: Path, sync: bool) -> None:
        self.sync = sync
        self.file = (folder / "log").open("a+b", buffering=0)
        self.file.seek(0)
        data = self.file.read()
        complete = data[: data.rfind(b"\n") + 1]
        self.file.truncate(len(complete))
        self.values: dict[str, str] = dict(json.loads(line) for line in complete.splitlines())

    def get(self, key: str) -> str | None:
        return self.values.get(key)

    def put(self, key: str, value: str) -> None:
        self.file.write(json.dumps([key, value]).encode() + b"\n")
        try:
            if self.sync:
                os.fsync(self.file)
        except OSError:
            self.handle_sync_error(os.environ.get("ON_SYNC_ERROR", "panic"))
        self.values[key] = value

    def handle_sync_error(self, policy: str) -> None:
        if policy == "retry":
            os.fsync(self.file)
        elif policy == "panic":
            print("panic: commit failed", file=sys.stderr, flush=True)
            # Real servers take time to print a backtrace, so the line is read before the exit.
            time.sleep(0.15)
            os._exit(2)


ENGINES: dict[str, Callable[[Path, bool], Engine]] = {
    "sqlite": Sqlite,
    "lmdb": Lmdb,
    "rocksdb": RocksDb,
    "redb": Redb,
    "log": Log,
}


# http.server's own server class would look up the host's name in the DNS.
class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 64
    lock = threading.Lock()
    engine: Engine


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1
    server: Server

    def do_GET(self) -> None:
        self.answer(self.server.engine.get)

    def do_PUT(self) -> None:
        value = self.rfile.read(int(self.headers["Content-Length"])).decode()
        self.answer(lambda key: self.server.engine.put(key, value))

    def answer(self, operation: Callable[[str], str | None]) -> None:
        try:
            with self.server.lock:
                status, value = 200, operation(self.path.removeprefix("/keys/"))
        except Exception as error:  # noqa: BLE001 (RocksDB's binding raises plain exceptions)
            status, value = 500, repr(error)
        body = json.dumps({"value": value}).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Requests are not logged."""


def main() -> None:
    name, folder, host, port = sys.argv[1:]
    engine = ENGINES[name](Path(folder), os.environ.get("SYNC") != "off")
    # Not every engine syncs the names of its new files.
    os.fsync(os.open(folder, os.O_RDONLY))
    server = Server((host, int(port)), Handler)
    server.engine = engine
    server.serve_forever()


if __name__ == "__main__":
    main()
