"""A variant of minimal.py whose nodes communicate over UDP. The first node stores all data on disk.

    udp.py NUMBER FOLDER HOST:PORT,HOST:PORT,... PORT

The other nodes retransmit until it responds, and it answers a duplicate request from its cache.
"""

import http.server
import json
import socket
import sys
import threading
import uuid

import minimal

AGAIN = 0.05  # seconds between retransmissions
TRIES = 20


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    ask = None

    def handle_any(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        answer = self.ask([self.command, self.path.removeprefix("/keys/"), body])
        content = json.dumps(answer or {"error": "the first node does not answer"}).encode()
        self.send_response(200 if answer else 503)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = do_POST = handle_any

    def log_message(self, *_):
        pass


def serve(store, address):
    """Serves requests from the other nodes."""
    own, answered = socket.socket(socket.AF_INET, socket.SOCK_DGRAM), {}
    own.bind(address)
    while True:
        question, sender = own.recvfrom(65536)
        number, request = json.loads(question)
        if number not in answered:
            answered[number] = json.dumps([number, store.handle(*request)]).encode()
        own.sendto(answered[number], sender)


def ask(address, request):
    """Sends a request to the first node. Returns None if it does not respond."""
    number = uuid.uuid4().hex
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as own:
        own.settimeout(AGAIN)
        for _ in range(TRIES):
            own.sendto(json.dumps([number, request]).encode(), address)
            try:
                answer = json.loads(own.recv(65536))
                if answer[0] == number:
                    return answer[1]
            except TimeoutError:
                pass
    return None


def main():
    number, folder, nodes = int(sys.argv[1]), sys.argv[2], sys.argv[3].split(",")
    host, port = nodes[0].rsplit(":", 1)
    if number == 1:
        store = minimal.Store(folder)
        threading.Thread(target=serve, args=(store, (host, int(port))), daemon=True).start()
        Handler.ask = staticmethod(lambda request: store.handle(*request))
    else:
        Handler.ask = staticmethod(lambda request: ask((host, int(port)), request))
    own = nodes[number - 1].rsplit(":", 1)[0]
    minimal.Server((own, int(sys.argv[4])), Handler).serve_forever()


if __name__ == "__main__":
    main()
