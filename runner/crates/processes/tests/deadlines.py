"""For each line on stdin, makes every kind of wait with an absolute deadline, 10 ms ahead.

Prints "ok", or the waits that ended before their deadline or changed the caller's timespec.
An untranslated wait hangs for as long as the clock is ahead, until the alarm kills this process.
"""

import ctypes
import os
import signal
import sys
import threading
import time

libc = ctypes.CDLL(None)
ABSOLUTE, SIGEV_SIGNAL = 1, 0
SYS_FUTEX, FUTEX_WAIT_BITSET, FUTEX_CLOCK_REALTIME = 202, 9, 256


def sleep(clock, deadline):
    libc.clock_nanosleep(clock, ABSOLUTE, deadline, None)


def futex(clock, deadline):
    operation = FUTEX_WAIT_BITSET | (FUTEX_CLOCK_REALTIME if clock == time.CLOCK_REALTIME else 0)
    libc.syscall(SYS_FUTEX, ctypes.byref(ctypes.c_int(0)), operation, 0, deadline, None, -1)


def timerfd(clock, deadline):
    descriptor = libc.timerfd_create(clock, 0)
    libc.timerfd_settime(descriptor, ABSOLUTE, (ctypes.c_long * 4)(0, 0, *deadline), None)
    os.read(descriptor, 8)
    os.close(descriptor)


def posix_timer(clock, deadline):
    timer = ctypes.c_void_p()
    libc.timer_create(clock, (ctypes.c_int * 16)(0, 0, signal.SIGRTMIN, SIGEV_SIGNAL), ctypes.byref(timer))
    libc.timer_settime(timer, ABSOLUTE, (ctypes.c_long * 4)(0, 0, *deadline), None)
    signal.sigwait([signal.SIGRTMIN])
    libc.timer_delete(timer)


def wrong_waits():
    for wait in sleep, futex, timerfd, posix_timer:
        for clock in time.CLOCK_REALTIME, time.CLOCK_MONOTONIC:
            until = time.clock_gettime_ns(clock) + 10_000_000
            deadline = (ctypes.c_long * 2)(*divmod(until, 10**9))
            wait(clock, deadline)
            if time.clock_gettime_ns(clock) < until or tuple(deadline) != divmod(until, 10**9):
                yield wait.__name__, clock


signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGRTMIN])
received = []
signal.signal(signal.SIGRTMAX, lambda *_: received.append(True))
for _ in iter(sys.stdin.readline, ""):
    signal.alarm(60)
    wrong = list(wrong_waits())
    # New threads, forked children and new programs inherit the filter, so they need the tracer too.
    thread = threading.Thread(target=wrong.extend, args=[wrong_waits()])
    thread.start()
    thread.join()
    if (child := os.fork()) == 0:
        signal.alarm(60)
        if any(wrong_waits()):
            os._exit(1)
        os.execv(sys.executable, [sys.executable, "-Sc", "import time; time.sleep(0.001)"])
    if os.waitpid(child, 0)[1] != 0:
        wrong.append("child")
    signal.raise_signal(signal.SIGRTMAX)
    received.pop()
    print(wrong or "ok", flush=True)
