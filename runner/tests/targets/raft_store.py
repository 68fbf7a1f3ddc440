"""A small, correct Raft key-value store. `raft_variants.py` changes one thing in it at a time.

usage: raft_variants.py ID HOST HTTP_PORT RAFT_PORT ID=HOST:PORT,... [OPTION...]
The option `join` starts a node that is not a member yet. Members change one at a time.
"""

import asyncio
import json
import os
import random
import sys
import time

HEARTBEAT, TIMEOUT = 0.1, (0.5, 0.9)


class Node:
    def __init__(self):
        self.id, self.host = int(sys.argv[1]), sys.argv[2]
        self.http_port, self.raft_port = int(sys.argv[3]), int(sys.argv[4])
        pairs = (it.split("=") for it in sys.argv[5].split(","))
        self.peers = {int(node): address for node, address in pairs if int(node) != self.id}
        self.options = sys.argv[6:]
        self.founders = [] if "join" in self.options else sorted([self.id, *self.peers])
        self.term, self.vote, self.log = 0, None, []
        self.role, self.leader, self.commit, self.data = "follower", None, 0, {}
        self.links, self.waiting, self.round = {}, [], 0
        self.restarted = os.path.exists("journal")
        self.journal = open("journal", "a+b", buffering=0)  # noqa: SIM115 (it stays open)
        self.load()
        self.reset_timer()

    # Storage

    def load(self):
        self.journal.seek(0)
        text = self.journal.read()
        whole = text[: text.rfind(b"\n") + 1]
        self.journal.truncate(len(whole))
        for record in map(json.loads, whole.splitlines()):
            assert record["after"] <= len(self.log), "the journal has a gap"
            self.term, self.vote = record["term"], record["vote"]
            self.log[record["after"] :] = record["entries"]
        self.find_members()

    def save(self, after=None, entries=()):
        after = len(self.log) if after is None else after
        changes_members = any("voters" in it for it in [*self.log[after:], *entries])
        record = {"term": self.term, "vote": self.vote, "after": after, "entries": entries}
        self.journal.write(json.dumps(record).encode() + b"\n")
        os.fsync(self.journal.fileno())
        self.log[after:] = entries
        if changes_members:
            self.find_members()

    def find_members(self):
        changes = [(at, it["voters"]) for at, it in enumerate(self.log, 1) if "voters" in it]
        self.members_index, self.voters = changes[-1] if changes else (0, self.founders)

    def term_at(self, index):
        return self.log[index - 1]["term"] if index else 0

    def is_majority(self, nodes):
        return 2 * len(set(nodes) & set(self.voters)) > len(self.voters)

    # Elections

    def reset_timer(self):
        self.deadline = time.monotonic() + random.uniform(*TIMEOUT)

    def may_campaign(self):
        return self.id in self.voters

    def has_won(self):
        return self.is_majority(self.votes)

    def must_step_down(self):
        return self.id not in self.voters and self.commit >= self.members_index

    def tick(self):
        if self.role == "leader":
            self.replicate()
        elif time.monotonic() > self.deadline and self.may_campaign():
            self.campaign()

    def campaign(self):
        self.role, self.leader, self.votes = "candidate", None, {self.id}
        self.term, self.vote = self.term + 1, self.id
        self.save()
        self.reset_timer()
        for peer in self.peers:
            self.send(peer, "ask", last=[self.term_at(len(self.log)), len(self.log)])
        self.count_votes()

    def on_ask(self, peer, last):
        if self.vote in (None, peer) and last >= [self.term_at(len(self.log)), len(self.log)]:
            self.vote = peer
            self.save()
            self.reset_timer()
            self.send(peer, "grant")

    def on_grant(self, peer):
        if self.role == "candidate":
            self.votes.add(peer)
            self.count_votes()

    def count_votes(self):
        if self.role == "candidate" and self.has_won():
            self.role, self.leader = "leader", self.id
            self.next = dict.fromkeys(self.peers, len(self.log))
            self.match, self.rounds = dict.fromkeys(self.peers, 0), dict.fromkeys(self.peers, 0)
            self.propose({})

    def step_down(self):
        if self.role == "leader":
            self.reset_timer()
        self.role, self.leader = "follower", None
        self.wake()

    # Replication

    def propose(self, entry):
        self.save(entries=[{"term": self.term, **entry}])
        self.replicate()
        return len(self.log)

    def entries_for(self, peer):
        return self.log[self.next[peer] : self.next[peer] + 200]

    def replicate(self, peers=None):
        for peer in peers or self.peers:
            after, entries = self.next[peer], self.entries_for(peer)
            self.next[peer] += len(entries)
            self.send(peer, "append", after=after, after_term=self.term_at(after), entries=entries,
                      commit=self.commit, round=self.round)

    def on_append(self, peer, after, after_term, entries, commit, round):
        self.role, self.leader = "follower", peer
        self.reset_timer()
        if after > len(self.log) or self.term_at(after) != after_term:
            retry = len(self.log) if after > len(self.log) else self.commit
            return self.send(peer, "appended", ok=False, index=retry, round=round)
        end = after + len(entries)
        while entries and after < len(self.log) and self.term_at(after + 1) == entries[0]["term"]:
            after, entries = after + 1, entries[1:]
        if entries:
            self.save(after, entries)
        self.apply(min(commit, end))
        self.send(peer, "appended", ok=True, index=end, round=round)

    def on_appended(self, peer, ok, index, round):
        if self.role != "leader":
            return
        self.rounds[peer] = max(self.rounds[peer], round)
        if not ok:
            self.next[peer], self.match[peer] = min(index, len(self.log)), 0
            return self.replicate([peer])
        self.match[peer] = max(self.match[peer], index)
        holders = [self.id] + [it for it in self.peers if self.match[it] >= index]
        if self.term_at(index) == self.term and self.is_majority(holders):
            self.apply(index)
        self.wake()
        if self.must_step_down():
            self.step_down()

    def apply(self, commit):
        for entry in self.log[self.commit : commit]:
            if "key" in entry:
                self.data[entry["key"]] = entry["value"]
        self.commit = max(self.commit, commit)

    async def until(self, condition):
        """Whether the condition came true while this node was still the leader."""
        future = asyncio.get_running_loop().create_future()
        self.waiting.append((condition, future))
        return await future

    def wake(self):
        for condition, future in self.waiting:
            if not future.done() and (self.role != "leader" or condition()):
                future.set_result(self.role == "leader")
        self.waiting = [it for it in self.waiting if not it[1].done()]

    # Messages between nodes

    def send(self, peer, kind, **fields):
        if link := self.links.get(peer):
            link.write(json.dumps([self.id, self.term, kind, fields]).encode() + b"\n")

    def receive(self, peer, term, kind, fields):
        if term > self.term:
            self.term, self.vote = term, None
            self.save()
            self.step_down()
        if term == self.term:
            getattr(self, "on_" + kind)(peer, **fields)
        elif kind == "append":
            self.send(peer, "stale")

    def on_stale(self, peer):
        pass

    async def dial(self, peer):
        while peer in self.peers:
            host, port = self.peers[peer].split(":")
            try:
                reader, self.links[peer] = await asyncio.wait_for(asyncio.open_connection(host, int(port)), 1)
                await reader.read()
            except (OSError, asyncio.TimeoutError):  # noqa: UP041 (they differ before Python 3.11)
                pass
            if link := self.links.pop(peer, None):
                link.close()
            await asyncio.sleep(0.2)

    async def serve_peer(self, reader, writer):
        try:
            while (line := await reader.readline()).endswith(b"\n"):
                self.receive(*json.loads(line))
        except OSError:
            pass
        writer.close()

    # Clients and operators

    def status(self):
        return {"leads": self.role == "leader", "leader": self.leader, "term": self.term, "commit": self.commit,
                "last_index": len(self.log), "voters": self.voters, "members_index": self.members_index,
                "nodes": [self.id, *self.peers]}

    async def commit_entry(self, entry):
        index = self.propose(entry)
        return (200, "") if await self.until(lambda: self.commit >= index) else (503, "unknown outcome")

    async def write(self, key, value):
        return await self.commit_entry({"key": key, "value": value})

    async def read(self, key):
        self.round = round = self.round + 1
        self.replicate()

        def confirmed():
            return [self.id] + [it for it in self.peers if self.rounds[it] >= round]

        if not await self.until(lambda: self.term_at(self.commit) == self.term and self.is_majority(confirmed())):
            return 421, "not leader"
        return (200, self.data[key]) if key in self.data else (404, "")

    async def change_members(self, node, stays):
        if self.commit < self.members_index or self.term_at(self.commit) != self.term:
            return 409, "try again later"
        voters = sorted({*self.voters, node} if stays else {*self.voters} - {node})
        return (200, "") if voters == self.voters else await self.commit_entry({"voters": voters})

    async def handle(self, method, path, body):
        kind, _, name = path[1:].partition("/")
        if kind == "status":
            return 200, json.dumps(self.status())
        if self.role != "leader":
            return 421, "not leader"
        if kind == "members":
            return await self.change_members(int(name), method == "PUT")
        return await (self.write(name, body) if method == "PUT" else self.read(name))

    async def serve_client(self, reader, writer):
        try:
            while True:
                head = (await reader.readuntil(b"\r\n\r\n")).decode()
                length = head.lower().partition("content-length:")[2].split()[:1] or [0]
                body = (await reader.readexactly(int(length[0]))).decode()
                code, text = await self.handle(*head.split()[:2], body)
                writer.write(f"HTTP/1.1 {code} -\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())
        except (OSError, asyncio.IncompleteReadError):
            writer.close()

    async def run(self):
        await asyncio.start_server(self.serve_peer, self.host, self.raft_port, limit=1 << 26)
        await asyncio.start_server(self.serve_client, self.host, self.http_port)
        self.dialers = [asyncio.create_task(self.dial(peer)) for peer in self.peers]
        while True:
            await asyncio.sleep(HEARTBEAT * random.uniform(0.7, 1))
            self.tick()
