"""Sets the lifetime of the bucket's keys, which 0 removes: nats_max_age.py HOST:PORT SECONDS"""

import json
import sys

from nats_shim import Connection  # type: ignore[import-not-found]

SECOND_NS = 10**9

connection = Connection(sys.argv[1])
config = json.loads(connection.request("$JS.API.STREAM.INFO.KV_whitewater", b"")[1])["config"]
# The server refuses a window that is longer than the lifetime.
config |= {"max_age": int(sys.argv[2]) * SECOND_NS, "duplicate_window": SECOND_NS}
reply = json.loads(connection.request("$JS.API.STREAM.UPDATE.KV_whitewater", json.dumps(config).encode())[1])
sys.exit(str(reply["error"]) if "error" in reply else 0)
