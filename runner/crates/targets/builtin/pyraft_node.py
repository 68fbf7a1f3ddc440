"""Starts PyRaft's example server with a separate client port.

    pyraft_node.py ID HOST:CLIENTS HOST:RAFT PEER...

A peer is ID/HOST:RAFT. PyRaft listens for its peers one port above the address that it is given.
"""

import logging
import sys

from pyraft.raft import RaftNode
from pyraft.worker.base_worker import BaseWorker
from pyraft.worker.redis_worker import RedisWorker
from pyraft.worker.worker import MergedWorker


def below(address):
    host, port = address.split(":")
    return f"{host}:{int(port) - 1}"


logging.basicConfig(level=logging.INFO)
name, clients, raft, *peers = sys.argv[1:]
ensemble = {peer.split("/")[0]: below(peer.split("/")[1]) for peer in peers}
worker = MergedWorker(clients, BaseWorker(clients), RedisWorker(clients))
node = RaftNode(name, below(raft), ensemble, worker=worker)
node.start()
node.join()
