"""Tests nats_shim.py against a mock NATS server."""

import json
import socketserver
import threading

import nats_shim

KEPT = {"message": {"seq": 7, "data": "Mw=="}}  # 3


class Nats(socketserver.StreamRequestHandler):
    kept = KEPT  # the response to a read
    said = None  # the response to a write

    def handle(self):
        self.wfile.write(b"INFO {}\r\n")
        for line in self.rfile:
            words = line.decode().split()
            if words[0] == "PING":
                self.wfile.write(b"PONG\r\n")
            if words[0] in ("PUB", "HPUB"):
                self.rfile.read(int(words[-1]) + 2)
                is_read = words[1].startswith("$JS.API.STREAM.MSG.GET.")
                self.answer(words[2], self.kept if is_read else self.said)

    def answer(self, inbox, said):
        if said is None:  # no responders
            return self.wfile.write(f"HMSG {inbox} 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n".encode())
        said = json.dumps(said)
        self.wfile.write(f"MSG {inbox} 1 {len(said)}\r\n{said}\r\n".encode())


server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Nats)
server.daemon_threads = True
threading.Thread(target=server.serve_forever, daemon=True).start()
asked = {"node": "n1", "address": "127.0.0.1:%d" % server.server_address[1], "key": "k"}


def code(**more):
    try:
        return nats_shim.Bucket("b").handle({**asked, **more}).get("error")
    except nats_shim.Failed as failed:
        return failed.code


def refused(err_code):
    return {"error": {"code": 400, "err_code": err_code, "description": "so"}, "stream": "KV_b", "seq": 0}


for said, write, cas in [
    ({"stream": "KV_b", "seq": 8}, None, None),
    (refused(10071), 13, 13),  # wrong last sequence, perhaps from a deposed leader
    (refused(10164), 13, 13),  # another write to the key is in progress
    (refused(10077), 13, 13),  # a storage error after the entry was logged
    (refused(10008), 13, 13),  # temporarily unavailable
    (None, 11, 11),
]:
    Nats.said = said
    seen = code(op="write", value="4"), code(op="cas", old="3", new="4")
    assert seen == (write, cas), (said, seen)
assert code(op="cas", old="2", new="4") == 22
# A deposed leader may not know a new key, so the cas must not report it as absent.
Nats.kept = {"error": {"code": 404, "err_code": 10037, "description": "no message found"}}
assert code(op="cas", old="3", new="4") == 22
