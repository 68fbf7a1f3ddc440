"""The store of `raft_store.py`. Once its removal is committed, it becomes the program that the file `end` names."""

import asyncio
import os
from pathlib import Path

from raft_store import Node


class Removed(Node):
    def apply(self, commit):
        super().apply(commit)
        if self.must_step_down() and not self.restarted:
            command = Path(__file__).with_name("end").read_text().split()[1:]
            os.execvp(command[0], command)


asyncio.run(Removed().run())
