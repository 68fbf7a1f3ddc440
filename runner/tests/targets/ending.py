"""A store of one node that ends as the file `end` says. Usage: ending.py HOST PORT serving|stop|last-stop|disk|slow-stop

That file has an exit code, or a signal as a negative number, and then the text to print. Or it has `exec`, and then the command of a program that crashes.
`serving` ends at the 50th write, `disk` after
a failed sync, and the others at SIGTERM.
"""

import os
import signal
import socket
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

host, port, when = sys.argv[1:]
socket.getfqdn = lambda name="": name  # Binding must not ask the resolver.
is_first_start = not Path("journal").exists()
journal = Path("journal").open("a+", buffering=1)  # noqa: SIM115 (it stays open)
journal.seek(0)
values = dict(line.split() for line in journal)
writes = []


def end(*_):
    time.sleep(1.5 if when == "slow-stop" else 0)
    code, _, text = Path(__file__).with_name("end").read_text().partition("\n")
    if code == "exec":
        # A deterministic run allows that only in the main thread.
        while threading.current_thread() is not threading.main_thread():
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
            threading.Event().wait()
        os.execvp(text.split()[0], text.split())
    print(text, file=sys.stderr, flush=True)
    if int(code) < 0:
        os.kill(os.getpid(), -int(code))
    os._exit(int(code))


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.respond(200 if self.path in values else 404, values.get(self.path, ""))

    def do_PUT(self):
        value = self.rfile.read(int(self.headers["Content-Length"])).decode()
        try:
            journal.write(f"{self.path} {value}\n")
            values[self.path] = value
            os.fsync(journal.fileno())
        except OSError:
            end()
        writes.append(value)
        if when == "serving" and is_first_start and len(writes) == 50:
            end()
        self.respond(200, "")

    def respond(self, status, text):
        self.wfile.write(f"HTTP/1.1 {status} -\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())


if when.endswith("stop") and is_first_start != (when == "last-stop"):
    signal.signal(signal.SIGTERM, end)
signal.signal(signal.SIGUSR1, end)
ThreadingHTTPServer.handle_error = lambda *_: None
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
