"""Tests pysyncobj_kv.py against a mock of PySyncObj."""

import http.client
import os
import sys
import threading
import types


class SyncObjException(Exception):
    def __init__(self, code):
        super().__init__(code)
        self.errorCode = code


def replicated_sync(*functions, **_):
    """Like the real decorator, ignores its timeout: a call without its own would hang."""

    def decorate(function):
        def call(self, *arguments, timeout=None):
            if timeout is None:
                os._exit(9)
            raise SyncObjException(self.says)

        return call

    return decorate(*functions) if functions else decorate


library = {"SyncObj": object, "SyncObjConf": dict, "FAIL_REASON": types.SimpleNamespace(MISSING_LEADER=2)}
library.update(SyncObjException=SyncObjException, replicated_sync=replicated_sync)
sys.modules["pysyncobj"] = types.SimpleNamespace(**library)

import pysyncobj_kv  # noqa: E402

store = pysyncobj_kv.Handler.store = object.__new__(pysyncobj_kv.Store)
server = pysyncobj_kv.Server(("127.0.0.1", 0), pysyncobj_kv.Handler)
threading.Thread(target=server.serve_forever, daemon=True).start()
client = http.client.HTTPConnection(*server.server_address)
for store.says, status in [("Timeout", 503), (2, 421), (5, 503)]:
    for method, body in [("GET", None), ("PUT", "3"), ("POST", '{"old":"3","new":"4"}'), ("POST", '{"append":"x"}')]:
        client.request(method, "/keys/k", body)
        answer = client.getresponse()
        answer.read()
        assert answer.status == status, (store.says, method, answer.status)
