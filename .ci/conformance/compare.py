#!/usr/bin/env python3
"""Runs CPython's and Go's own tests natively and under the tracer, and compares the results.

Usage: compare.py TRACE FOLDER [SUITE...]

TRACE is the tracer's example `trace`. FOLDER keeps the logs, and finished suites are not repeated.
It needs Debian's libpython3.X-testsuite and iproute2, and Go 1.24 with the sources of its tests.
Debian 12's Go lacks the time zones that those tests read.
It fails if fewer than 97% of the tests agree, or if differences.txt does not explain a difference.
"""

import fnmatch
import hashlib
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
CPYTHON = ["socket", "ssl", "selectors", "signal", "subprocess", "asyncio"]
GO = ["net", "os", "time"]
SILENCE_MAX_S = 45
AGREEMENT_MIN = 0.97
# Like the tracer, this leaves the tests only a loopback network, and ends all their processes.
NATIVE = [
    *["unshare", "--net", "--pid", "--mount-proc", "--kill-child"],
    *(["--map-current-user", "--keep-caps"] if os.geteuid() else []),
    *["env", "--default-signal", "sh", "-c", 'ip link set lo up && "$@"; true', "sh"],
]


def output_of(command: list[str], cwd: Path) -> str:
    """Runs a command until it ends or stops printing."""
    with tempfile.TemporaryDirectory() as scratch, tempfile.TemporaryFile("a+b") as log:
        child = subprocess.Popen(
            command,
            cwd=cwd,
            env={"PATH": os.environ["PATH"], "HOME": scratch, "TMPDIR": scratch},
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
        while child.returncode is None:
            size = os.fstat(log.fileno()).st_size
            try:
                child.wait(SILENCE_MAX_S)
            except subprocess.TimeoutExpired:
                if os.fstat(log.fileno()).st_size == size:
                    child.kill()
                    log.write(b"\nkilled: no more output\n")
        log.seek(0)
        return log.read().decode(errors="replace")


def run_cpython(suite: str, wrapper: list[str]) -> str:
    """Continues after a test that ends the process."""
    command = ["/usr/bin/python3", "-B", str(HERE / "cpython.py"), f"test.test_{suite}"]
    log, started = "", ["0"]
    while started:
        output = output_of([*wrapper, *command, started[-1]], HERE)
        started = re.findall(r"^=== RUN \S+ (\d+)$", output, re.MULTILINE)
        log += output
    return log


def run_go(suite: str, wrapper: list[str], folder: Path) -> str:
    """Runs each test in a process of its own."""
    program = str(folder / f"{suite}.test")
    if not Path(program).exists():
        subprocess.run(["go", "test", "-c", "-o", program, suite], check=True)
    root = subprocess.check_output(["go", "env", "GOROOT"], text=True).strip()
    source = Path(root, "src", suite)
    listing = output_of([*NATIVE, program, "-test.list=^Test"], source)
    names = re.findall(r"^Test\w+$", listing, re.MULTILINE)
    if not names:
        sys.exit(f"{program} lists no tests; it printed:\n{listing}")
    command = [*wrapper, program, "-test.v", "-test.short"]
    return "".join(output_of([*command, f"-test.run=^{name}$"], source) for name in names)


def passed(suite: str, mode: str, wrapper: list[str], folder: Path) -> set[str]:
    log = folder / f"{suite}.{mode}.log"
    if not log.exists():
        if suite in GO:
            log.write_text(run_go(suite, wrapper, folder))
        else:
            log.write_text(run_cpython(suite, wrapper))
    names = re.findall(r"^--- PASS: (\S+)", log.read_text(), re.MULTILINE)
    return {f"{suite}.{name.removeprefix(f'test.test_{suite}.')}" for name in names}


def main(trace: Path, folder: Path, suites: list[str]) -> bool:
    build = hashlib.sha256(trace.read_bytes()).hexdigest()[:8]
    (folder / build).mkdir(parents=True, exist_ok=True)
    lines = (HERE / "differences.txt").read_text().splitlines()
    explained = [line for line in lines if line and not line.startswith("#")]
    total, agreed, is_complete = 0, 0, True
    for suite in suites:
        native = passed(suite, "native", NATIVE, folder)
        traced = passed(suite, build, [str(trace), str(folder / build)], folder)
        print(f"{suite}: {len(native & traced)} of {len(native)}", flush=True)
        if not native:
            sys.exit(f"no test passed natively; see {folder}/{suite}.native.log")
        for name in sorted(native - traced):
            if not any(fnmatch.fnmatchcase(name, pattern) for pattern in explained):
                print(f"  not explained: {name}", flush=True)
                is_complete = False
        total, agreed = total + len(native), agreed + len(native & traced)
    print(f"{agreed} of {total} ({agreed / total:.1%}); logs: {folder}/*.{build}.log")
    return is_complete and agreed >= AGREEMENT_MIN * total


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    paths = [Path(argument).resolve() for argument in sys.argv[1:3]]
    sys.exit(not main(paths[0], paths[1], sys.argv[3:] or CPYTHON + GO))
