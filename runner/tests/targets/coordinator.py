"""A single in-memory server with watches and leases, or a shim for it.

Usage: coordinator.py HOST PORT DEFECT | coordinator.py shim
"""

import http.client
import json
import socketserver
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler
from urllib.parse import parse_qsl, urlencode

changed = threading.Condition()
values, events, leases = {}, [], {}
defect = sys.argv[-1]


def watch(request):
    def matches(key):
        return (
            key == request["key"]
            or request["op"] == "watch_prefix"
            and key.startswith(request["key"])
        )

    def due():
        later = events[int(request["from"]) - 1 :]
        return [
            it
            for it in later
            if matches(it["key"]) and (it["value"] or defect != "no-deletes")
        ]

    def is_woken():
        has_keys = any(matches(key) and it["value"] for key, it in values.items())
        ignores_deletes = defect == "wakes-when-empty" and has_keys
        return any(it["value"] or not ignores_deletes for it in due())

    changed.wait_for(is_woken, int(request["wait_ms"]) / 1000)
    found = due()
    if "latest" in request:
        found = [it for key, it in values.items() if matches(key) and it["value"]]
    return {"events": found, "progress": len(events)}


def lease(op, request):
    holder, until, token = leases.get(request["key"], (None, 0, 0))
    now = time.monotonic()
    if op == "lease_release" and defect == "releases-any":
        holder = request["lease_id"]
    if op == "lease_acquire" and defect == "lock-delay" and holder and now < until + 20:
        return {"error": 22}
    if (holder if now < until else None) != (
        None if op == "lease_acquire" else request["lease_id"]
    ):
        return {"error": 22}
    ttl = 0 if op == "lease_release" else int(request["ttl_ms"]) / 1000
    if defect == "unusual":
        ttl /= 2
    if defect == "short-leases":
        ttl = min(ttl, 0.3)
    leases[request["key"]] = (
        request["holder"] if ttl else None,
        now + ttl,
        token + (defect != "same-token"),
    )
    return {"ok": True, "lease_id": request["holder"], "token": token, "ttl": ttl}


def execute(request):
    op, key = request["op"], request["key"]
    with changed:
        value = values.get(key, {}).get("value")
        if op == "read":
            return {"value": value}
        if op.startswith("watch"):
            return watch(request)
        if op.startswith("lease"):
            return lease(op, request)
        if op == "delete" and value is None and defect == "unusual":
            events.append({"key": ""})  # It takes a revision, but has no event.
            return {"ok": True, "revision": len(events)}
        if op == "delete" and value is None:
            return {"error": 20}
        values[key] = {
            "key": key,
            "value": request.get("value"),
            "revision": len(events) + 1,
        }
        events.append(values[key])
        if defect != "never-wakes":
            changed.notify_all()
        return {"ok": True, "revision": len(events)}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self):
        request = dict(parse_qsl(self.path[2:]))
        if "stream" in request:
            return self.stream(request)
        response = execute(request)
        body = json.dumps(response).encode()
        is_forwarded = request["op"] == "put" and int(request["value"]) % 10 == 0
        success = 307 if is_forwarded and defect == "unusual" else 200
        self.send_response_only(409 if "error" in response else success)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    def stream(self, request):
        self.send_response_only(200)
        self.end_headers()
        while True:
            response = execute(request)
            request["from"] = max(int(request["from"]), response["progress"] + 1)
            line = json.dumps(response).encode() + b"\n"
            while defect == "endless-line" or defect == "flood" and response["events"]:
                self.wfile.write(line * 100 if defect == "flood" else b"x" * 65536)
            # A line may arrive in pieces.
            self.wfile.write(line[:9])
            self.wfile.write(line[9:])


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 128

    def handle_error(self, *_):
        if not isinstance(sys.exc_info()[1], ConnectionError):
            super().handle_error(*_)


def shim():
    for line in sys.stdin:
        request = json.loads(line)
        connection = http.client.HTTPConnection(request["address"])
        try:
            connection.request("POST", "/?" + urlencode(request))
            response = json.load(connection.getresponse())
        except OSError as error:
            response = {"error": 13, "text": str(error)}
        print(json.dumps({"id": request["id"], **response}), flush=True)


if sys.argv[1] == "shim":
    shim()
else:
    Server((sys.argv[1], int(sys.argv[2])), Handler).serve_forever()
