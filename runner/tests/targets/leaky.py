"""leaky.py HOST PORT ...: a register store that repeats its secrets in its log and in its errors."""

import itertools
import socketserver
import sys
from http.server import BaseHTTPRequestHandler

store, requests = {}, itertools.count(1)


class Handler(BaseHTTPRequestHandler):
    def answer(self, key, value=None):
        if key == "login":
            return 200, '{"session":"hidden-session"}'
        if next(requests) % 10 == 0:
            return 500, f"could not serve {self.path} for {self.headers['X-Token']}"
        if value:
            store[key] = value
        return (200, store[key]) if key in store else (404, "")

    def do_GET(self):
        status, text = self.answer(*self.path.split("?")[0].split("/")[1:])
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())

    do_PUT = do_GET


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address, daemon_threads, request_queue_size = True, True, 128


print(sys.argv, flush=True)
Server((sys.argv[1], int(sys.argv[2])), Handler).serve_forever()
