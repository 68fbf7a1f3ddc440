"""Runs one module of CPython's tests, and prints the results in the format of `go test -v`.

Usage: cpython.py MODULE FIRST, where FIRST is the number of tests to leave out.
"""

import importlib
import os
import sys
import tempfile
import unittest
from collections.abc import Iterator


def flatten(suite: unittest.TestSuite) -> Iterator[unittest.TestCase]:
    for test in suite:
        if isinstance(test, unittest.TestSuite):
            yield from flatten(test)
        else:
            yield test


class Result(unittest.TestResult):
    def startTest(self, test: unittest.TestCase) -> None:
        self.errors, self.failures, self.skipped = [], [], []
        os.write(1, f"\n=== RUN {test.id()} {numbers[id(test)]}\n".encode())

    def stopTest(self, test: unittest.TestCase) -> None:
        problems = "".join(text for _, text in self.errors + self.failures)
        outcome = "FAIL" if problems else "SKIP" if self.skipped else "PASS"
        text = f"{problems}\n--- {outcome}: {test.id()}\n"
        os.write(1, text.encode(errors="replace"))


if __name__ == "__main__":
    os.chdir(tempfile.mkdtemp())
    # Without a list of resources, the tests would also try to use the internet.
    vars(importlib.import_module("test.support"))["use_resources"] = []
    tests = list(flatten(unittest.defaultTestLoader.loadTestsFromName(sys.argv[1])))
    numbers = {id(test): number for number, test in enumerate(tests, 1)}
    unittest.TestSuite(tests[int(sys.argv[2]) :]).run(Result())
    # A failed test may have left a thread behind.
    os._exit(0)
