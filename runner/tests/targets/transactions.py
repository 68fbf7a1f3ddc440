"""A transactional database with its own Raft implementation, which can reproduce three bugs of toyDB.

    transactions.py BUG ID FOLDER HOST:HTTP HOST:RAFT,HOST:RAFT,...

It replaces toyDB, which is not in any package registry, and has the same design: followers forward requests to the
leader, elections take 1 to 2 s and have no pre-vote, there are no snapshots, and a write is three commands: begin, set
and commit.

none             no bug
forwarded-panic  a non-leader that receives a forwarded request panics, but its process keeps running
rollback-lost    an abandoned transaction locks its key forever
applied-twice    a write and the applied index are not stored atomically, so a node that applies `begin` twice assigns
                 different transaction IDs than the others
"""

import asyncio
import itertools
import json
import os
import random
import sys
import time
import traceback
from typing import Any

BUG, ID, FOLDER, HTTP, RAFT = sys.argv[1:]
HEARTBEAT_S, ELECTION_S, DIAL_AGAIN_S, ANSWER_WITHIN_S = 0.4, (1.0, 2.0), 0.5, 0.9
ENTRIES_MAX, QUEUED_MAX = 100, 1000
Message = dict[str, Any]


class Table(dict[str, Any]):
    """A dictionary backed by an append-only file, with one line per `put`."""

    def __init__(self, name: str) -> None:
        self.file = open(os.path.join(FOLDER, name), "ab+", buffering=0)
        self.file.seek(0)
        whole, end, _ = self.file.readall().rpartition(b"\n")
        self.file.truncate(len(whole + end))
        for changes in json.loads(b"[" + whole.replace(b"\n", b",") + b"]"):
            self.update(changes)

    def put(self, changes: Message) -> None:
        self.file.write(json.dumps(changes).encode() + b"\n")
        self.update(changes)

    def put_durably(self, changes: Message) -> None:
        self.put(changes)
        os.fsync(self.file.fileno())


def decide(state: Table, command: list[Any]) -> tuple[Message, Any]:
    """Returns a command's writes and result. `open N` holds transaction N's pending writes, `lock K` the owner of K."""
    match command:
        case ["read", key]:
            return {}, [state.get(f"value {key}")]
        case ["begin"]:
            number = state.get("begun", 0) + 1
            return {"begun": number, f"open {number}": {}}, number
        case [_, number, *_] if state.get(f"open {number}") is None:
            return {}, "not open"
        case ["set", number, key, new, *old]:
            holder = state.get(f"lock {key}")
            if BUG == "rollback-lost" and state.get(f"open {holder}"):
                return {}, "locked"
            if old and [state.get(f"value {key}")] != old:
                return {}, "another value"
            return {f"open {holder}": None, f"lock {key}": number, f"open {number}": {f"value {key}": new}}, "done"
        case ["commit", number]:
            return state[f"open {number}"] | {f"open {number}": None}, "done"
        case ["rollback", number]:
            return {f"open {number}": None}, "done"
    return {}, None


class Node:
    """Figure 2 of the Raft paper. `log` has `term`, `vote`, `last`, and each entry under its index."""

    def __init__(self, peers: list[int]) -> None:
        self.id, self.log, self.state = int(ID), Table("raft"), Table("state")
        for name, first in {"term": 0, "vote": None, "last": 0, "0": [0, []]}.items():
            self.log.setdefault(name, first)
        self.commit = self.state.setdefault("applied", 0)
        self.queues = {peer: asyncio.Queue[Message](QUEUED_MAX) for peer in peers}
        self.inbox = asyncio.Queue[Message]()
        self.leader: int | None = None
        self.votes: set[int] = set()
        self.next: dict[int, int] = {}
        self.matched: dict[int, int] = {}
        self.proposed: dict[int, Message] = {}
        self.asked: dict[str, asyncio.Future[Any]] = {}
        self.requests = (f"{os.getpid()} {number}" for number in itertools.count())
        self.wait_for_leader()

    def wait_for_leader(self) -> None:
        self.due_s = time.monotonic() + random.uniform(*ELECTION_S)

    def term_at(self, index: int) -> int:
        return self.log[str(index)][0]

    def send(self, to: int, kind: str, **fields: Any) -> None:
        queue = self.queues.get(to, self.inbox)
        if not queue.full():
            queue.put_nowait({"kind": kind, "from": self.id, "term": self.log["term"], **fields})

    async def ask(self, *command: Any) -> Any:
        """Returns the result of a command, or None if its outcome is unknown."""
        request = next(self.requests)
        self.asked[request] = asyncio.get_running_loop().create_future()
        self.send(self.id, "request", request=request, command=command)
        try:
            return await asyncio.wait_for(self.asked[request], ANSWER_WITHIN_S)
        except asyncio.TimeoutError:
            return None
        finally:
            del self.asked[request]

    async def live(self) -> None:
        try:
            while True:
                message = await self.inbox.get()
                if message["term"] > self.log["term"]:
                    self.enter(message["term"], None)
                if message["term"] == self.log["term"]:
                    getattr(self, "on_" + message["kind"])(message)
        except Exception:  # like a thread panic, this leaves the other tasks running
            traceback.print_exc()

    def enter(self, term: int, vote: int | None) -> None:
        if self.leader == self.id:
            self.wait_for_leader()
        self.log.put_durably({"term": term, "vote": vote})
        self.leader, self.votes, self.proposed = None, set(), {}
        print(f"does not lead in term {term}", flush=True)

    def on_tick(self, _: Message) -> None:
        if time.monotonic() < self.due_s:
            return
        if self.leader == self.id:
            self.due_s = time.monotonic() + HEARTBEAT_S
            return self.replicate(*self.queues)
        self.enter(self.log["term"] + 1, self.id)
        self.votes = {self.id}
        self.wait_for_leader()
        for peer in self.queues:
            self.send(peer, "campaign", last=[self.term_at(self.log["last"]), self.log["last"]])

    def on_campaign(self, message: Message) -> None:
        is_free = self.log["vote"] in (None, message["from"])
        if is_free and message["last"] >= [self.term_at(self.log["last"]), self.log["last"]]:
            self.log.put_durably({"vote": message["from"]})
            self.wait_for_leader()
            self.send(message["from"], "vote")

    def on_vote(self, message: Message) -> None:
        if self.leader is None and self.id in self.votes:
            self.votes.add(message["from"])
            if 2 * len(self.votes) > len(self.queues) + 1:
                self.leader, self.due_s = self.id, 0
                self.next = dict.fromkeys(self.queues, self.log["last"] + 1)
                self.matched = dict.fromkeys(self.queues, 0)
                print(f"leads term {self.log['term']}", flush=True)
                self.propose([])

    def propose(self, command: list[Any]) -> None:
        index = self.log["last"] + 1
        self.log.put_durably({str(index): [self.log["term"], command], "last": index})
        self.replicate(*(peer for peer in self.queues if self.next[peer] == index))

    def replicate(self, *peers: int) -> None:
        for peer in peers:
            prev = self.next[peer] - 1
            self.next[peer] = min(self.log["last"], prev + ENTRIES_MAX) + 1
            entries = [self.log[str(index)] for index in range(prev + 1, self.next[peer])]
            self.send(peer, "append", prev=prev, prev_term=self.term_at(prev), entries=entries, commit=self.commit)

    def on_append(self, message: Message) -> None:
        self.leader, prev, last = message["from"], message["prev"], self.log["last"]
        self.wait_for_leader()
        if prev > last or self.term_at(prev) != message["prev_term"]:
            return self.send(self.leader, "refused", commit=self.commit)
        matched = prev + len(message["entries"])
        entries = dict(enumerate(message["entries"], prev + 1))
        if any(index > last or self.term_at(index) != term for index, (term, _) in entries.items()):
            self.log.put_durably({str(index): entry for index, entry in entries.items()} | {"last": matched})
        self.send(self.leader, "appended", matched=matched)
        self.apply_up_to(min(matched, message["commit"]))

    def on_refused(self, message: Message) -> None:
        peer = message["from"]
        if self.leader == self.id:
            # The next heartbeat retries from there, because all appends in flight will be rejected too.
            self.next[peer] = max(self.matched[peer], message["commit"]) + 1

    def on_appended(self, message: Message) -> None:
        peer = message["from"]
        if self.leader != self.id:
            return
        self.matched[peer] = max(self.matched[peer], message["matched"])
        if self.matched[peer] + 1 == self.next[peer] <= self.log["last"]:
            self.replicate(peer)
        index = sorted([self.log["last"], *self.matched.values()])[len(self.queues) // 2]
        if self.term_at(index) == self.log["term"]:
            self.apply_up_to(index)

    def apply_up_to(self, commit: int) -> None:
        self.commit = max(self.commit, commit)
        for index in range(self.state["applied"] + 1, self.commit + 1):
            changes, answer = decide(self.state, self.log[str(index)][1])
            self.state["applied"] = index
            if changes and BUG == "applied-twice":
                self.state.put(changes)
                self.state.put({"applied": index})
            elif changes:
                self.state.put(changes | {"applied": index})
            if asker := self.proposed.pop(index, None):
                self.send(asker["from"], "answer", request=asker["request"], answer=answer)

    def on_request(self, message: Message) -> None:
        if self.leader == self.id:
            self.proposed[self.log["last"] + 1] = message
            return self.propose(list(message["command"]))
        is_own = message["from"] == self.id
        assert is_own or BUG != "forwarded-panic", "a follower was passed a request"
        if is_own and self.leader:
            self.send(self.leader, "request", request=message["request"], command=message["command"])
        else:
            self.send(message["from"], "answer", request=message["request"], answer="no leader")

    def on_answer(self, message: Message) -> None:
        asked = self.asked.get(message["request"])
        if asked and not asked.done():
            asked.set_result(message["answer"])


async def change(node: Node, key: str, *new_and_old: str) -> tuple[int, Any]:
    """One transaction. A failure before the commit is definite."""
    number = await node.ask("begin")
    if not isinstance(number, int):
        return 409, number
    answer = await node.ask("set", number, key, *new_and_old)
    if answer != "done":
        await node.ask("rollback", number)
        return (200, {"swapped": False}) if answer == "another value" else (409, answer)
    answer = await node.ask("commit", number)
    return (200, {"swapped": True}) if answer == "done" else (409 if answer else 503, answer)


async def serve(node: Node, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while True:
        first, *headers = (await reader.readuntil(b"\r\n\r\n")).decode().lower().splitlines()
        lengths = (int(it.split(":")[1]) for it in headers if it.startswith("content-length"))
        body, key = await reader.readexactly(next(lengths, 0)), first.split()[1]
        if body:
            status, answer = await change(node, key, *json.loads(body))
        else:
            answer = await node.ask("read", key)
            status = 200 if isinstance(answer, list) else 503
        text = json.dumps(answer)
        writer.write(f"HTTP/1.1 {status} -\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())


async def hear(node: Node, reader: asyncio.StreamReader, _: asyncio.StreamWriter) -> None:
    while True:
        node.inbox.put_nowait(json.loads(await reader.readuntil()))


async def listen(address: str, node: Node, talk: Any) -> None:
    async def connected(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            await talk(node, reader, writer)
        except (OSError, asyncio.IncompleteReadError):
            writer.close()

    await (await asyncio.start_server(connected, *address.split(":"))).serve_forever()


async def dial(address: str, queue: asyncio.Queue[Message]) -> None:
    while True:
        try:
            _, writer = await asyncio.wait_for(asyncio.open_connection(*address.split(":")), DIAL_AGAIN_S)
            while True:
                writer.write(json.dumps(await queue.get()).encode() + b"\n")
                await writer.drain()
        except (OSError, asyncio.TimeoutError):
            await asyncio.sleep(DIAL_AGAIN_S)


async def tick(node: Node) -> None:
    while True:
        await asyncio.sleep(0.05)
        node.send(node.id, "tick")


async def main() -> None:
    addresses = dict(enumerate(RAFT.split(","), 1))
    node = Node([peer for peer in addresses if peer != int(ID)])
    dials = (dial(addresses[peer], queue) for peer, queue in node.queues.items())
    await asyncio.gather(node.live(), tick(node), listen(addresses[node.id], node, hear), listen(HTTP, node, serve), *dials)


if BUG not in ("none", "forwarded-panic", "rollback-lost", "applied-twice"):
    sys.exit(__doc__)
asyncio.run(main())
