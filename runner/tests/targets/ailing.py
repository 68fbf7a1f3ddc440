"""Variants of the store in `raft_store.py` that stay linearizable, but are worse after a fault.

The first option selects one. The second is how many seconds its trouble lasts, so that each variant is its own control.
"""

import asyncio
import ctypes
import json
import mmap
import os
import socket
import sys
import threading
import time

from raft_store import Node


class Healthy(Node):
    """It transfers its leadership on request, and pretends to take a snapshot every five entries."""

    def __init__(self):
        self.snapshot_index, self.upset_at = 0, None
        super().__init__()
        self.lasts = float(self.options[1])

    def is_upset(self):
        """The trouble begins when a node loses a connection after the first writes, and spreads with its messages."""
        return self.upset_at is not None and time.monotonic() < self.upset_at + self.lasts

    def send(self, peer, kind, **fields):
        if peer not in self.links and self.commit > 10 and self.upset_at is None:
            self.upset_at = time.monotonic()
        super().send(peer, kind, upset=self.upset_at is not None, **fields)

    def receive(self, peer, term, kind, fields):
        if fields.pop("upset") and self.upset_at is None:
            self.upset_at = time.monotonic()
        super().receive(peer, term, kind, fields)

    def may_compact(self):
        return True

    def apply(self, commit):
        super().apply(commit)
        if self.commit >= self.snapshot_index + 5 and self.may_compact():
            self.snapshot_index = self.commit

    def status(self):
        return {**super().status(), "snapshot_index": self.snapshot_index}

    async def handle(self, method, path, body):
        if path.startswith("/transfer/"):
            self.send(int(path[10:]), "stand")
            return 200, ""
        return await super().handle(method, path, body)

    def on_stand(self, peer):
        self.campaign()


class Sockets(Healthy):
    """It opens a socket in each heartbeat while a peer is down."""

    def tick(self):
        if len(self.links) < len(self.peers) and self.commit > 10:
            asyncio.get_running_loop().call_later(self.lasts, socket.socket().close)
        super().tick()


class Threads(Healthy):
    """It starts a thread in each heartbeat while a peer is down."""

    def tick(self):
        if len(self.links) < len(self.peers) and self.commit > 10:
            threading.Thread(target=time.sleep, args=[self.lasts], daemon=True).start()
        super().tick()


class Clinging(Healthy):
    """While a peer is down, it leaves some requests unanswered, and does not notice that their clients have given up."""

    count = 0

    async def handle(self, method, path, body):
        if path.startswith("/kv/") and len(self.links) < len(self.peers) and self.commit > 10:
            self.count += 1
            if self.count % 4 == 0:
                await asyncio.sleep(self.lasts)
                return 503, "unknown outcome"
        return await super().handle(method, path, body)


class Greedy(Healthy):
    """It takes 70 MB when it first loses a peer, and 2 MB each time from then on."""

    was_linked, size = False, 70 << 20

    def tick(self):
        is_linked = len(self.links) == len(self.peers)
        if self.was_linked and not is_linked and self.commit > 10:
            block, self.size = mmap.mmap(-1, self.size, flags=mmap.MAP_PRIVATE), 2 << 20
            block[::4096] = b"x" * (len(block) // 4096)
            asyncio.get_running_loop().call_later(self.lasts, block.close)
        self.was_linked = is_linked
        super().tick()


class Hoarder(Healthy):
    """As a leader, it takes no snapshot."""

    def may_compact(self):
        return self.role != "leader" or not self.is_upset()


class Sluggish(Healthy):
    """Each write takes longer."""

    async def write(self, key, value):
        await asyncio.sleep(0.3 if self.is_upset() else 0)
        return await super().write(key, value)


class Restless(Healthy):
    """A follower campaigns a second after each election."""

    seen = (0, 0)

    def tick(self):
        if self.seen[0] != self.term:
            self.seen = (self.term, time.monotonic())
        if self.is_upset() and self.role == "follower" and time.monotonic() > self.seen[1] + 1:
            self.campaign()
        super().tick()


class Chatty(Healthy):
    """Each heartbeat is large, and is logged."""

    def tick(self):
        for peer in self.peers if self.is_upset() else ():
            self.send(peer, "gossip", text="x" * 5000)
            print("gossiping with", peer, flush=True)
        super().tick()

    def on_gossip(self, peer, text):
        pass


class Shy(Healthy):
    """n2 does not take over the leadership."""

    def on_stand(self, peer):
        if self.id != 2 or not self.is_upset():
            self.campaign()


class Frozen(Healthy):
    """It refuses every change of its members."""

    async def change_members(self, node, stays):
        return (409, "a change is in progress") if self.is_upset() else await super().change_members(node, stays)


class Patient(Healthy):
    """A leader syncs in a thread, so its heartbeats go on. It steps down if a sync takes too long."""

    def __init__(self):
        super().__init__()
        self.syncs = []

    def is_disk_hung(self):
        return any(time.monotonic() > it + self.lasts for it in self.syncs)

    def may_campaign(self):
        return not self.is_disk_hung()

    def tick(self):
        if self.is_disk_hung():
            self.step_down()
        super().tick()

    async def commit_entry(self, entry):
        term, began = self.term, time.monotonic()
        record = {"term": term, "vote": self.vote, "after": len(self.log), "entries": [{"term": term, **entry}]}
        self.journal.write(json.dumps(record).encode() + b"\n")
        self.log += record["entries"]
        index = len(self.log)
        self.syncs.append(began)
        await asyncio.to_thread(os.fsync, self.journal.fileno())
        self.syncs.remove(began)
        if (self.role, self.term) != ("leader", term):
            return 503, "unknown outcome"
        self.replicate()
        is_done = self.commit >= index or await self.until(lambda: self.commit >= index)
        return (200, "") if is_done else (503, "unknown outcome")


class Hasty(Healthy):
    """A follower keeps its entries only in memory, unless its trouble lasts 0 s. It logs what it has recovered."""

    def __init__(self):
        super().__init__()
        print("booted in term", self.term, "with", len(self.log), "entries", flush=True)

    def save(self, after=None, entries=()):
        if self.role == "leader" or not entries or not self.lasts:
            return super().save(after, entries)
        self.log[after:] = entries
        return None


class Dangling(Healthy):
    """It reads a block of memory that it has freed."""

    async def write(self, key, value):
        libc = ctypes.CDLL(None)
        libc.malloc.restype = ctypes.c_void_p
        block = libc.malloc(64)
        ctypes.memset(block, 7, 64)
        libc.free(ctypes.c_void_p(block))
        if self.is_upset() and ctypes.string_at(block + 32, 1) == bytes([165]):
            os.abort()
        return await super().write(key, value)


VARIANTS = {it.__name__.lower(): it for it in Healthy.__subclasses__()}
asyncio.run(VARIANTS[sys.argv[6]]().run())
