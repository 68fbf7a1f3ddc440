"""secured.py ID PORT FOLDER SERVICE_PORT ADDRESS...: a queue behind mutual TLS, a token and a seal.

The nodes share one SQLite file in FOLDER. Admin requests are redirected once, and the status is a Prometheus page.
With BUG=stack, the newest element is dequeued first. With BUG=stays, a leader ignores the request to step down.
"""

import os
import socket
import socketserver
import sqlite3
import ssl
import sys
from contextlib import closing
from http.server import BaseHTTPRequestHandler

me, port, folder, service, *addresses = sys.argv[1:]
here, bug, unseals = os.path.dirname(__file__), os.environ.get("BUG"), []
socket.create_connection(("127.0.0.1", int(service))).close()


def sql(statement, *values):
    with closing(
        sqlite3.connect(f"{folder}/db", timeout=30, isolation_level=None)
    ) as db:
        db.execute("PRAGMA synchronous = off")
        return db.execute(statement, values).fetchall()


class Handler(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def answer(self, name, key=None, value=None):
        token = self.headers["X-Token"]
        if not self.headers["Host"].startswith("localhost:"):
            return 400, "the host is not the name in the certificate"
        if name == "health":
            return 200, ""
        if name == "init" and token is None:
            return 200, '{"token":"secret"}'
        if token != "secret":
            return 403, "permission denied"
        if name in ("unseal", "sealed"):
            # The first look at the seal fails, and a second unseal breaks the node.
            unseals.append(name)
            return 200, str(unseals != ["unseal", "sealed", "sealed"])
        term = 1234567 + sql("SELECT count(*) FROM queue WHERE key = 'terms'")[0][0]
        if name == "metrics":
            return (
                200,
                f"# TYPE term gauge\nterm {term:e}\nleads {int(term % len(addresses) + 1 == int(me))}\n",
            )
        if name == "step-down":
            return (
                307,
                f"https://{addresses[-1]}/enqueue/{'other' if bug == 'stays' else 'terms'}/1",
            )
        if name == "enqueue":
            return 200, str(sql("INSERT INTO queue VALUES (?, ?)", key, value))
        first = f"SELECT {'max' if bug == 'stack' else 'min'}(rowid) FROM queue WHERE key = ?"
        rows = sql(f"DELETE FROM queue WHERE rowid = ({first}) RETURNING value", key)
        return (200, rows[0][0]) if rows else (404, "")

    def do_GET(self):
        status, text = self.answer(*self.path.split("/")[1:])
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(text)))
        if status == 307:
            self.send_header("Location", text)
        self.end_headers()
        self.wfile.write(text.encode())

    do_POST = do_GET


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address, daemon_threads, request_queue_size = True, True, 128


sql("CREATE TABLE IF NOT EXISTS queue (key, value)")
tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=f"{here}/ca.pem")
tls.load_cert_chain(f"{here}/cert.pem", f"{here}/key.pem")
tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
tls.verify_mode = ssl.CERT_REQUIRED
server = Server((addresses[int(me) - 1].split(":")[0], int(port)), Handler)
server.socket = tls.wrap_socket(
    server.socket, server_side=True, do_handshake_on_connect=False
)
for address in addresses:
    with socket.socket() as peer:
        peer.connect_ex((address.split(":")[0], int(address.split(":")[1])))
server.serve_forever()
