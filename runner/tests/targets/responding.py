"""A store whose responses are awkward in the way that its first argument names. Only node 1 has data."""

import itertools
import json
import socket
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

habit, node, host, port = sys.argv[1:]
socket.getfqdn = lambda name="": name  # Binding must not ask the resolver.
values, requests, lock = {}, itertools.count(1), threading.Lock()
sizes = []


def write(key, value):
    sizes.append(len(value))
    if habit == "quota" and sum(sizes) > 6 << 20:
        return 403, {"text": "enough"}
    if habit == "wedges" and len(value) > 4096:
        threading.Event().wait()
    old = values.get(key)
    if habit == "inserts" and old:
        return 200, {"status": "exists"}
    values[key] = value.split(",")[0] if habit == "splits" else value
    if habit == "changes" and len(sizes) > 150:
        return 200, {"status": "fine", "old": old}
    return 200, {"status": "stored", "old": value if habit == "echoes" else old}


def answer(key, value):
    count = next(requests)
    if node != "1":
        if habit == "keeps-refused" and value is not None:
            values[key] = value
        elif key in values:
            return 200, {"status": "read", "value": values[key]}
        return 200, {"leader": "n1"}
    if habit == "busy" and count % 23 == 0:
        return 200, {"status": "busy"}
    if value is False:
        existed = {"counts-tombstones": key in values, "counts-none": False}.get(habit, values.get(key) is not None)
        values[key] = None
        return 200, {"existed": existed}
    if value is not None:
        return write(key, value)
    is_lost = habit == "forgets" and count > 100
    return 200, {"status": "read", "value": None if is_lost else values.get(key)}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        self.respond(None)

    def do_DELETE(self):
        self.respond(False)

    def do_PUT(self):
        length = int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(length)
        if len(body) == length:
            self.respond(body.decode())

    def respond(self, value):
        with lock:
            status, body = answer(self.path, value)
        text = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def log_message(self, *_):
        pass


ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer.handle_error = lambda *_: None
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
