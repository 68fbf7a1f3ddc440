"""Tests .ci/real-bugs with a stand-in for Whitewater, whose findings each test lists by seed."""

import json
import sys
import tempfile
import unittest
from dataclasses import replace
from importlib.machinery import SourceFileLoader
from pathlib import Path
from types import ModuleType

tool = sys.modules["real_bugs"] = ModuleType("real_bugs")
tool.__file__ = str(Path(__file__).resolve().parents[3] / ".ci/real-bugs")
SourceFileLoader("real_bugs", tool.__file__).exec_module(tool)

STAND_IN = """
import json, pathlib, sys
flags = dict(it[2:].split("=", 1) for it in sys.argv[2:] if "=" in it)
signature, log = json.loads(sys.argv[1]).get(flags["seed"], [None, ""])
if signature == "error":
    sys.exit(4)
if signature == "endless":
    while True:
        pass
if signature == "silent":
    sys.exit(0)
run = pathlib.Path(flags["runs-dir"], flags["seed"])
(run / "logs").mkdir(parents=True, exist_ok=True)
(run / "logs/n1.log").write_text(log)
(run / "flags").write_text(" ".join(sys.argv[2:]))
run.with_name("latest").unlink(missing_ok=True)
run.with_name("latest").symlink_to(run)
print(json.dumps({"signatures": [signature] if signature else []}))
sys.exit(bool(signature))
"""
BUG = tool.Bug("it", "store", "1.0", "1.1", "", "storage", "", "liveness/")


class Benchmark(unittest.TestCase):
    def setUp(self):
        tool.WORK = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def series(self, findings, *inputs):
        return tool.Series([sys.executable, "-c", STAND_IN, json.dumps(findings)], list(inputs), "test")

    def test_the_list_names_files_that_exist(self):
        packages, bugs = tool.load("")
        self.assertEqual({it.stem for it in tool.DATA.glob("*.faults")}, {it.id for it in bugs})
        for bug in bugs:
            self.assertTrue((tool.ROOT / packages[bug.package].target).is_file(), bug.id)
            self.assertIn(bug.proof_promise, tool.target_file(packages[bug.package], bug.id, bug.proof_promise).read_text())

    def test_another_finding_is_marked_as_known_and_a_wanted_one_never(self):
        series = self.series({1: ["terms/back", ""], 2: ["liveness/a", "x"], 3: ["liveness/a", "x x"]})
        [line] = tool.search(series, [replace(BUG, log="x", log_times=2)], 1, 60)
        self.assertRegex(line, r"^found .* run 3: ")
        known = [it for it in (series.folder / "3/flags").read_text().split() if it.startswith("--known")]
        self.assertEqual(known, ["--known=terms/back"])

    def test_a_find_after_the_budget_is_a_miss(self):
        [line] = tool.search(self.series({1: ["liveness/a", ""]}), [BUG], 1, 1e-6)
        self.assertRegex(line, "^missed ")

    def test_a_run_that_does_not_end_is_stopped_after_the_budget(self):
        self.addCleanup(setattr, tool, "GRACE_S", tool.GRACE_S)
        tool.GRACE_S = 1.0
        series = self.series({1: ["endless", ""]})
        [line] = tool.search(series, [BUG], 1, 1e-6)
        self.assertRegex(line, "^missed ")
        self.assertEqual([it.verdict for it in series.results], ["over budget"])

    def test_an_interrupted_series_continues_with_a_stricter_rule(self):
        findings = {1: ["liveness/a", ""], 2: ["liveness/a", "x"]}
        first = self.series(findings)
        tool.search(first, [BUG], 1, 60)
        with open(first.journal, "a") as journal:
            journal.write('{"seed": 2')
        [line] = tool.search(self.series(findings), [replace(BUG, log="x")], 1, 60)
        self.assertRegex(line, r"^found .* run 2: ")
        self.assertEqual(self.series(findings).results[0], first.results[0])

    def test_results_of_another_build_do_not_count(self):
        build = tool.WORK / "build"
        for content in "a", "b":
            build.write_text(content)
            series = self.series({}, build)
            self.assertEqual(series.results, [])
            series.run(1, [])

    def test_a_run_without_a_verdict_is_an_error_and_not_a_miss(self):
        with self.assertRaisesRegex(tool.Failure, "exited with 4"):
            tool.search(self.series({1: ["error", ""]}), [BUG], 1, 60)
        with self.assertRaisesRegex(tool.Failure, "printed no verdict"):
            tool.search(self.series({1: ["silent", ""]}), [BUG], 1, 60)

    def test_a_proof_needs_the_bug_on_one_release_and_a_pass_on_the_other(self):
        bug, other = {2: ["liveness/a", ""]}, {seed: ["terms/back", ""] for seed in (1, 2, 3)}
        cases = [(bug, {}, True), (other, {}, False), (bug, {3: bug[2]}, False), (bug, other, False)]
        for bad, good, is_proven in cases:
            [line] = tool.prove(BUG, [], self.series(bad), self.series(good))
            self.assertEqual(line.startswith("proven"), is_proven, line)


if __name__ == "__main__":
    unittest.main()
