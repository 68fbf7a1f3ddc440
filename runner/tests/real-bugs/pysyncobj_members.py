"""The built-in PySyncObj server with membership changes: PUT or DELETE /members, with a node's Raft address as the body."""

import functools
import queue
import sys
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parent / "../../crates/targets/builtin"))
import pysyncobj_kv as kv  # type: ignore[import-not-found]


class Handler(kv.Handler):  # type: ignore[misc]
    def do_GET(self) -> None:
        if self.path == "/status":
            # The public status has no last index.
            last_index = self.store._SyncObj__getCurrentLogIndex
            return self.answer(200, self.store.status() | {"last_index": last_index()})  # type: ignore[no-any-return]
        if self.path != "/members":
            return super().do_GET()  # type: ignore[no-any-return]
        prefix = "partner_node_status_server_"
        self.answer(200, {"peers": [it.removeprefix(prefix) for it in self.store.getStatus() if it.startswith(prefix)]})

    def do_PUT(self) -> None:
        if self.path != "/members":
            return super().do_PUT()  # type: ignore[no-any-return]
        self.change(self.store.addNodeToCluster)

    def do_DELETE(self) -> None:
        self.change(self.store.removeNodeFromCluster)

    def change(self, request: Any) -> None:
        errors: queue.Queue[int] = queue.Queue()
        request(self.body(), lambda _, error: errors.put(error))
        error = errors.get()
        self.answer(200 if error == kv.FAIL_REASON.SUCCESS else 503, {"error": error})


kv.SyncObjConf = functools.partial(kv.SyncObjConf, dynamicMembershipChange=True)
kv.Handler = Handler
kv.main()
