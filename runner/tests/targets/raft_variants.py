"""Variants of the store in `raft_store.py`. The first option after its arguments selects one."""

import asyncio
import os
import signal
import sys
import time

from raft_store import Node


class Hermit(Node):
    """After a restart it answers status requests, but ignores its peers and never campaigns."""

    def receive(self, *message):
        if not self.restarted:
            super().receive(*message)

    def may_campaign(self):
        return not self.restarted and super().may_campaign()


class Stingy(Node):
    """As leader, it never sends its newest entry to a follower whose connection has once broken."""

    def __init__(self):
        super().__init__()
        self.first_links = {}

    def entries_for(self, peer):
        link = self.links.get(peer)
        if link is None or self.first_links.setdefault(peer, link) is link:
            return super().entries_for(peer)
        return self.log[self.next[peer] : -1]


class Optimist(Node):
    """After the first term, it needs a majority only of the nodes to which it is connected."""

    def has_won(self):
        return 2 * len(self.votes) > 1 + len(self.links) if self.term > 1 else super().has_won()


class Sulking(Node):
    """It serves no client while a member is missing."""

    async def handle(self, method, path, body):
        if path.startswith("/kv/") and len(self.voters) < len(self.founders):
            return 421, "a member is missing"
        return await super().handle(method, path, body)


class Busy(Node):
    """It serves no client during a backup."""

    is_backing_up = False

    async def handle(self, method, path, body):
        if path == "/backup":
            self.is_backing_up = method == "PUT"
            return 200, "done"
        if path.startswith("/kv/") and self.is_backing_up:
            return 421, "busy"
        return await super().handle(method, path, body)


class Sticky(Node):
    """It refuses as many requests to end a backup as its second option says."""

    refused = 0

    async def handle(self, method, path, body):
        if path != "/backup":
            return await super().handle(method, path, body)
        self.refused += method == "DELETE"
        return (500, "not now") if 0 < self.refused <= int(self.options[1]) else (200, "done")


class Thorough(Node):
    """It waits for as many seconds as its second option says to have each write on every node."""

    async def write(self, key, value):
        until, index = time.monotonic() + float(self.options[1]), len(self.log) + 1
        response = await super().write(key, value)
        while self.role == "leader" and min(self.match.values()) < index and time.monotonic() < until:
            await asyncio.sleep(0.1)
        return response


class Exclusive(Node):
    """It acknowledges a request to add a member, and does nothing."""

    async def change_members(self, node, stays):
        return (200, "") if stays else await super().change_members(node, stays)


class Local(Node):
    """Every node serves reads from its own state."""

    async def handle(self, method, path, body):
        if method == "GET" and path.startswith("/kv/"):
            return (200, self.data[path[4:]]) if path[4:] in self.data else (404, "")
        return await super().handle(method, path, body)


class Fragile(Node):
    """It crashes when a backup starts."""

    async def handle(self, method, path, body):
        if path == "/backup":
            os._exit(1)
        return await super().handle(method, path, body)


class Ambitious(Node):
    """It campaigns even if it is not a voter."""

    def may_campaign(self):
        return True


class Guarded(Node):
    """It ignores every node that is not a voter."""

    def receive(self, peer, *message):
        if peer in self.voters:
            super().receive(peer, *message)


class Watchful(Node):
    """As leader, it steps down if it has not heard from a majority for 0.6 s.

    With the option `gullible`, it counts nodes that are not voters.
    """

    def __init__(self):
        super().__init__()
        self.heard = {}

    def receive(self, peer, *message):
        self.heard[peer] = time.monotonic()
        super().receive(peer, *message)

    def tick(self):
        nodes = [self.id, *(peer for peer, at in self.heard.items() if time.monotonic() < at + 0.6)]
        is_fooled = "gullible" in self.options and 2 * len(nodes) > len(self.voters)
        if self.role == "leader" and not self.is_majority(nodes) and not is_fooled:
            self.step_down()
        super().tick()


class Hesitant(Node):
    """It transfers its leadership only at the second request in a term."""

    asked_in = None

    async def handle(self, method, path, body):
        if not path.startswith("/transfer/"):
            return await super().handle(method, path, body)
        if self.asked_in != self.term:
            self.asked_in = self.term
            return 500, "the transfer timed out"
        self.send(int(path[10:]), "stand")
        return 200, ""

    def on_stand(self, peer):
        self.campaign()


class Reluctant(Node):
    """It removes no member. Its second option is the status of its response, or 0 for no response.

    It crashes when a backup starts.
    """

    async def change_members(self, node, stays):
        await asyncio.sleep(0 if int(self.options[1]) else 3600)
        return int(self.options[1]), ""

    async def handle(self, method, path, body):
        return os._exit(1) if path == "/backup" else await super().handle(method, path, body)


class Stubborn(Node):
    """It ignores SIGTERM, unless its second option is `aborts`, `raises` or `exits`."""

    def __init__(self):
        super().__init__()
        signal.signal(signal.SIGTERM, getattr(self, self.options[-1], signal.SIG_IGN))

    def raises(self, *_):
        self.tick = None

    def exits(self, *_):
        print("ERROR the listener is closed", file=sys.stderr, flush=True)
        os._exit(1)

    def aborts(self, *_):
        print("ERROR a lock is still held", file=sys.stderr, flush=True)
        os.abort()


class Quitter(Node):
    """After a disk error, it sends itself the signal in its second option."""

    def save(self, *arguments, **named):
        try:
            super().save(*arguments, **named)
        except OSError:
            print("FATAL: the journal failed", file=sys.stderr, flush=True)
            os.kill(os.getpid(), int(self.options[1]))


class Hasty(Node):
    """It founds a cluster of its own if it reaches no peer before its first election."""

    def campaign(self):
        if not self.links and not self.log:
            self.founders, self.peers = [self.id], {}
            self.find_members()
        super().campaign()

    def receive(self, peer, *message):
        if peer in self.peers:
            super().receive(peer, *message)


class Mobile(Node):
    """Its log has the addresses that have changed. With the option `rooted`, it never uses them."""

    def find_members(self):
        super().find_members()
        moves = [it["moved"] for it in self.log if "moved" in it and "rooted" not in self.options]
        self.peers.update((node, address) for node, address in moves if node != self.id)

    async def handle(self, method, path, body):
        if path.startswith("/address/") and self.role == "leader":
            return await self.commit_entry({"voters": self.voters, "moved": [int(path[9:]), body]})
        return await super().handle(method, path, body)


class Careless(Node):
    """It ignores the errors of its journal."""

    def load(self):
        try:
            super().load()
        except OSError:
            self.find_members()

    def save(self, after=None, entries=()):
        try:
            super().save(after, entries)
        except OSError:
            self.log[len(self.log) if after is None else after :] = entries


class Forgetful(Node):
    """As follower, it lists the first members. With the option `modest`, no node lists itself."""

    def status(self):
        voters = self.voters if self.role == "leader" else self.founders
        return {**super().status(), "voters": [it for it in voters if it != self.id or "modest" not in self.options]}


class Fickle(Node):
    """For two seconds it reverses each removal, and polls happen to see that only on its followers."""

    relents_at = None

    async def change_members(self, node, stays):
        self.relents_at = self.relents_at or time.monotonic() + 2
        if time.monotonic() > self.relents_at:
            return await super().change_members(node, stays)
        return await self.commit_entry({"voters": self.voters, "without": node})

    def status(self):
        hidden = self.members_index and self.role != "leader" and self.log[self.members_index - 1].get("without")
        return {**super().status(), "voters": [it for it in self.voters if it != hidden], "members_index": 0}


class Leaving(Node):
    """It exits when its removal is committed."""

    def apply(self, commit):
        super().apply(commit)
        if self.must_step_down() and not self.restarted:
            os._exit(0)


class Curt(Node):
    """It does not tell a node of its removal. With the option `guarded`, it also ignores that node."""

    def send(self, peer, kind, **fields):
        if peer in self.voters:
            super().send(peer, kind, **fields)

    def receive(self, peer, *message):
        if peer in self.voters or "guarded" not in self.options:
            super().receive(peer, *message)


class Nostalgic(Node):
    """A candidate needs as many votes as it did in the first configuration."""

    def has_won(self):
        return super().has_won() and 2 * len(self.votes & {*self.voters}) > len(self.founders)


class Revisionist(Node):
    """A new leader begins its term with the first members."""

    def propose(self, entry):
        return super().propose(entry or {"voters": self.founders})


class Wedged(Node):
    """After a backup, each response takes as many seconds as its second option says."""

    delay = 0

    async def handle(self, method, path, body):
        if path == "/backup":
            self.delay = int(self.options[1])
            return 200, ""
        await asyncio.sleep(self.delay)
        return await super().handle(method, path, body)


class Shy(Node):
    """It votes only once it knows that it is a voter."""

    def on_ask(self, peer, last):
        if self.id in self.voters:
            super().on_ask(peer, last)


class Ranked(Node):
    """As in openraft, a ballot is a term and a node's id, so that a term can have several leaders."""

    def campaign(self):
        # The next ballot of this node. `self.term` holds the ballot.
        self.term += (self.id - self.term - 1) % 10
        super().campaign()

    def status(self):
        return {**super().status(), "term": self.term // 10 + 1}


class Leaping(Node):
    """It changes several voters in one entry, without joint consensus."""

    def replicate(self, peers=None):
        # A follower that has committed other entries rejects every retry, so retries wait for the next heartbeat.
        if not peers:
            super().replicate()

    async def handle(self, method, path, body):
        if path == "/voters" and self.role == "leader":
            return await self.commit_entry({"voters": [int(it) for it in body.split(",")]})
        return await super().handle(method, path, body)


VARIANTS = {it.__name__.lower(): it for it in Node.__subclasses__()}
asyncio.run(VARIANTS.get("".join(sys.argv[6:7]), Node)().run())
