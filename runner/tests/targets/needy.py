"""minimal.py with one special need, such as unsealing. minimal.py must be in the same folder.

    needy.py NEED NUMBER FOLDER HOST:PORT,HOST:PORT,...
    needy.py unseal HOST:PORT
"""

import ctypes
import http.client
import sys
import time

import minimal

PR_SET_DUMPABLE = 4


class Handler(minimal.Handler):
    is_sealed = False

    def handle_any(self):
        if self.path == "/unseal":
            Handler.is_sealed = False
            return self.answer(200, b"{}")
        if self.is_sealed:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            return self.answer(403, b'{"error":"sealed since its start"}')
        super().handle_any()

    do_GET = do_PUT = do_POST = handle_any


def unseal(node):
    connection = http.client.HTTPConnection(node, timeout=5)
    connection.request("PUT", "/unseal")
    sys.exit(connection.getresponse().status != 200)


def serve(need, number, folder, nodes):
    Handler.is_sealed, Handler.first = need == "sealed", nodes[0]
    if need == "shy":
        ctypes.CDLL(None).prctl(PR_SET_DUMPABLE, 0, 0, 0, 0)
    while need == "slow":
        print("reading the catalogue", flush=True)
        time.sleep(0.2)
    if number == 1:
        Handler.store = minimal.Store(folder)
    host, port = nodes[number - 1].rsplit(":", 1)
    minimal.Server((host, int(port)), Handler).serve_forever()


if __name__ == "__main__":
    if sys.argv[1] == "unseal":
        unseal(sys.argv[2])
    serve(sys.argv[1], int(sys.argv[2]), sys.argv[3], sys.argv[4].split(","))
