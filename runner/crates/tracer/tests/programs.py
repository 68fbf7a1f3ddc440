"""Programs for the tracer's tests. The argument names the function to run."""

import ctypes
import errno
import fcntl
import hashlib
import mmap
import multiprocessing
import os
import random
import select
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

LIBC = ctypes.CDLL(None, use_errno=True)
HOUR = 3600


def attempt(call, *arguments):
    try:
        return call(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]


def connected():
    listener = socket.create_server(("127.0.0.1", 0))
    return socket.create_connection(listener.getsockname()), listener.accept()[0]


def sockets():
    listener = socket.create_server(("127.0.0.2", 0))
    address = listener.getsockname()
    print(attempt(socket.socket().bind, address), attempt(socket.socket().accept))
    print(attempt(socket.socket().getpeername), socket.socket().getsockname())
    client = socket.socket()
    client.bind(("127.0.0.3", 0))
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    client.setblocking(False)
    print(attempt(client.connect, address))
    server, peer = listener.accept()
    print(attempt(client.connect, address), attempt(client.connect, address))
    print(peer[0], peer == client.getsockname(), server.getsockname() == address)
    print(client.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY))
    print(socket.socket(fileno=os.dup(server.fileno())).family)
    print(attempt(client.recv, 1), client.send(b"last words"))
    client.shutdown(socket.SHUT_WR)
    print(server.recv(99), server.recv(99))
    listener.setblocking(False)
    print(attempt(listener.accept))
    listener.close()
    print(attempt(socket.create_connection, address))
    print(attempt(socket.create_connection, address, 5))
    client, server = connected()
    client.send(b"unread")
    select.select([server], [], [])
    server.close()
    print(attempt(client.recv, 1))


def socket_calls(address, everyone):
    def accept(it):
        everyone.append(it.accept()[0])
        everyone[-1].setblocking(False)
        everyone[-1].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def poll(it):
        poller = select.poll()
        poller.register(it, select.POLLIN | select.POLLOUT | select.POLLRDHUP)
        return [events for _, events in poller.poll(0)]

    def reset(it):
        it.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("2i", 1, 0))
        it.close()

    return {
        "accept": lambda _: accept(everyone[0]),
        "connect": lambda it: it.connect(address),
        "send": lambda it: it.send(b"abc", socket.MSG_NOSIGNAL),
        "write": lambda it: os.write(it.fileno(), b"defg"),
        "sendto": lambda it: it.sendto(b"h", address),
        "recv": lambda it: it.recv(2),
        "recvfrom": lambda it: it.recvfrom(99),
        "peek": lambda it: it.recv(99, socket.MSG_PEEK),
        "poll": poll,
        "error": lambda it: it.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR),
        "peer": lambda it: it.getpeername()[0],
        "half-close": lambda it: it.shutdown(socket.SHUT_WR),
        "shutdown": lambda it: it.shutdown(socket.SHUT_RDWR),
        "close": lambda it: it.close(),
        "reset": reset,
    }


def random_sockets():
    """Prints a line of random calls and their results for each seed."""
    # Loopback delivers in order on one CPU, so a datagram arrives after all earlier packets.
    os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
    echo = socket.socket(type=socket.SOCK_DGRAM)
    echo.bind(("127.0.0.1", 0))
    echo.connect(echo.getsockname())
    for seed in range(int(os.environ.get("WHITEWATER_TEST_SOCKET_SEEDS", 300))):
        rng = random.Random(seed)
        listener = socket.create_server(("127.9.9.9", 0))
        listener.setblocking(False)
        everyone = [listener]
        calls = socket_calls(listener.getsockname(), everyone)
        names = ["accept", "poll", *rng.sample(sorted(calls), 7)]
        print(seed, end=": ")
        for step in range(40):
            it, name = rng.choice(everyone), rng.choice(names)
            if step % 20 == 0:
                it, name = socket.socket(), "connect"
                it.setblocking(False)
                it.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                everyone.append(it)
            if it.fileno() < 0 or it is listener and name == "shutdown":
                continue
            result = attempt(calls[name], it)
            # A socket whose attempt has failed is only compared again after the next one.
            if name == "connect" and result not in [None, "EINPROGRESS", "EISCONN"]:
                result = result, attempt(calls[name], it)
            print(everyone.index(it), name, result, end=", ")
            for _ in range(2):
                echo.recv(echo.send(b"."))
        print()
        for it in everyone:
            it.close()


def transfer():
    client, server = connected()
    data = bytes(range(251)) * 80_000
    if os.fork() == 0:
        client.send(data)
        client.sendmsg([data[:999_999], data[5:777_777]])
        os._exit(0)
    client.close()
    print(hashlib.sha1(server.makefile("rb").read()).hexdigest())
    print(len(subprocess.check_output("head -c 999999 /dev/zero | cat", shell=True)))


def signals():
    signal.signal(signal.SIGALRM, signal.default_int_handler)
    listener = socket.create_server(("127.0.0.1", 0))
    for wait in [
        lambda: time.sleep(HOUR),
        lambda: os.read(os.pipe()[0], 1),
        lambda: select.select([listener], [], []),
        lambda: threading.Event().wait(HOUR),
        threading.Event().wait,
        select.epoll().poll,
        listener.accept,
        signal.pause,
    ]:
        try:
            signal.setitimer(signal.ITIMER_REAL, 0.05)
            wait()
        except KeyboardInterrupt:
            print("interrupted")
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    threading.Timer(0.01, os.kill, [os.getpid(), signal.SIGUSR1]).start()
    print(signal.sigwait([signal.SIGUSR1]))


def children():
    for number in [signal.SIGTERM, signal.SIGKILL]:
        child = subprocess.Popen(["sleep", "3600"])
        child.send_signal(signal.SIGSTOP)
        while ") T " not in Path(f"/proc/{child.pid}/stat").read_text():
            time.sleep(0.001)
        child.send_signal(number)
        child.send_signal(signal.SIGCONT)
        print(child.wait())
    print(subprocess.call("sleep 0.01 & wait; exit 3", shell=True), attempt(os.wait))
    # Go does this before it starts its first child.
    print(attempt(os.waitid, os.P_PIDFD, os.pidfd_open(os.getpid()), os.WEXITED))


def locks():
    file, shared = os.memfd_create("lock"), multiprocessing.Semaphore(0)
    fcntl.flock(file, fcntl.LOCK_EX)
    if os.fork() == 0:
        fcntl.flock(os.open(f"/proc/self/fd/{file}", os.O_RDONLY), fcntl.LOCK_EX)
        shared.release()
        os._exit(0)
    print(shared.acquire(timeout=0.05))
    fcntl.flock(file, fcntl.LOCK_UN)
    print(shared.acquire())


def lock_cycle():
    """Two processes wait for each other's lock. Exactly one of them is refused."""
    file, is_locked = os.memfd_create("lock"), multiprocessing.Semaphore(0)
    fcntl.lockf(file, fcntl.LOCK_EX, 1, 0)
    if os.fork() == 0:
        fcntl.lockf(file, fcntl.LOCK_EX, 1, 1)
        is_locked.release()
        os._exit(attempt(fcntl.lockf, file, fcntl.LOCK_EX, 1, 0) is not None)
    is_locked.acquire()
    errors = attempt(fcntl.lockf, file, fcntl.LOCK_EX, 1, 1) is not None
    fcntl.lockf(file, fcntl.LOCK_UN)
    print("refused:", errors + os.WEXITSTATUS(os.wait()[1]))


def rename_old_folder():
    os.chdir(os.environ["HOME"])
    os.mkdir("new")
    os.rename("new", "newer")
    assert attempt(os.rename, "newer", "/dev/shm/newer") == "EXDEV"
    os.rename("old", "older")


def timerfd():
    timer = LIBC.timerfd_create(time.CLOCK_REALTIME, 0)
    deadline = divmod(time.time_ns() + HOUR * 10**9, 10**9)
    LIBC.timerfd_settime(timer, 1, struct.pack("4q", 0, 0, *deadline), None)
    copy = os.dup(timer)
    os.close(timer)
    os.read(copy, 8)


def posix_timer(seconds=HOUR, nanoseconds=0):
    timer, event = ctypes.c_void_p(), struct.pack("qii48x", 7, signal.SIGRTMIN, 0)
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGRTMIN])
    LIBC.timer_create(time.CLOCK_MONOTONIC, event, ctypes.byref(timer))
    LIBC.timer_settime(timer, 0, struct.pack("4q", 0, 0, seconds, nanoseconds), None)
    info = signal.sigwaitinfo([signal.SIGRTMIN])
    return info.si_code, info.si_status, LIBC.timer_delete(timer)


def signalfd():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    file = LIBC.signalfd(-1, struct.pack("q120x", 1 << signal.SIGUSR1 - 1), 0)
    epoll = select.epoll()
    epoll.register(file, select.EPOLLIN)
    for wait in [epoll.poll, lambda: select.select([file], [], [])[0], list]:
        for delay in [0, 0.05]:
            subprocess.Popen(f"sleep {delay}; kill -USR1 $PPID", shell=True)
            time.sleep(0.02)
            print(len(wait()), os.read(file, 128)[0], epoll.poll(0.01))
    print(posix_timer(0, 1_000_000))


def aio():
    context, events = ctypes.c_long(), ctypes.create_string_buffer(64)
    file, done, data = os.memfd_create("log"), os.eventfd(0), ctypes.c_buffer(b"entry")
    one, brief = ctypes.c_long(1), struct.pack("2q", 0, 1_000_000)
    LIBC.syscall(206, 8, ctypes.byref(context))
    # A write and a sync.
    for command, address, length in [(1, ctypes.addressof(data), 5), (2, 0, 0)]:
        request = struct.pack("16xhxxiqq16xii", command, file, address, length, 1, done)
        submit = [209, context, one, ctypes.byref(ctypes.c_char_p(request))]
        print(LIBC.syscall(208, context, one, one, events, brief))
        threading.Timer(0.01, LIBC.syscall, submit).start()
        print(LIBC.syscall(208, context, one, one, events, None), events.raw[16])
        print(os.eventfd_read(done), os.pread(file, 9, 0))
    threading.Timer(0.01, LIBC.syscall, [207, context]).start()
    print(LIBC.syscall(208, context, one, one, events, None))


def job_control():
    signal.signal(signal.SIGCONT, lambda *_: os._exit(5))
    if (child := os.fork()) == 0:
        os.kill(os.getpid(), signal.SIGSTOP)
        time.sleep(HOUR)
    print(os.waitpid(child, os.WUNTRACED)[1])
    os.kill(child, signal.SIGCONT)
    print(os.waitpid(child, 0)[1])
    client, server = connected()
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGIO, signal.SIGSEGV])
    fcntl.fcntl(server, fcntl.F_SETOWN, os.getpid())
    fcntl.fcntl(server, fcntl.F_SETFL, os.O_ASYNC)
    threading.Timer(0.01, client.send, [b"."]).start()
    print(signal.sigwait([signal.SIGIO]))
    code = mmap.mmap(-1, 4096, prot=7)
    code.write(b"\x0f\x31\xc3")  # rdtsc; ret
    signal.signal(signal.SIGSEGV, print)
    ctypes.CFUNCTYPE(None)(ctypes.addressof(ctypes.c_char.from_buffer(code)))()
    print(LIBC.signal(signal.SIGSEGV, None) != 0)


def file_times():
    def ages(name):
        times = os.stat(name).st_mtime, os.stat(name).st_ctime
        return [abs(time.time() - it) < HOUR for it in times]

    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        Path("new").write_text("data")
        os.rename("new", "log")
        print(ages("log"), ages("."))
        Path("log").write_text("more")
        os.utime("log", (5, 5))
        os.rename("log", "old")
        print(os.stat("old").st_mtime, os.utime("old"), ages("old"))


def large_file():
    with open("/dev/shm/run/data/log", "wb") as file:
        for _ in range(1_000):
            file.write(bytes(1 << 20))


def robust_mutex():
    mutex = ctypes.byref(ctypes.c_char.from_buffer(mmap.mmap(-1, 4096)))
    kind, locked = ctypes.create_string_buffer(8), multiprocessing.Semaphore(0)
    LIBC.pthread_mutexattr_setpshared(kind, 1)
    LIBC.pthread_mutexattr_setrobust(kind, 1)
    LIBC.pthread_mutex_init(mutex, kind)
    if os.fork() == 0:
        LIBC.pthread_mutex_lock(mutex)
        locked.release()
        time.sleep(0.05)
        os._exit(0)
    locked.acquire()
    print(errno.errorcode[LIBC.pthread_mutex_lock(mutex)])


def configured_addresses():
    hosts = [("127.0.0.1", socket.AF_INET), ("localhost", socket.AF_INET)]
    if Path("/proc/net/if_inet6").exists() and Path("/proc/net/if_inet6").read_text():
        hosts += [("::1", socket.AF_INET6), ("::1", socket.AF_UNSPEC)]
    for host, family in hosts:
        socket.getaddrinfo(host, 80, family, flags=socket.AI_ADDRCONFIG)


def socket_options():
    first = socket.create_server(("127.0.0.1", 0), reuse_port=True)
    address, brief = first.getsockname(), struct.pack("2q", 0, 20_000)
    first.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, brief)
    second = socket.create_server(address, reuse_port=True)
    _clients = [socket.create_connection(address) for _ in range(40)]
    print(attempt(first.accept()[0].recv, 1), second.accept()[1][0])
    print(f":{address[1]:04X} " in Path("/proc/net/tcp").read_text())
    print(attempt(first.setsockopt, socket.IPPROTO_TCP, 999, 1))
    print(fcntl.ioctl(first, 0x8915, b"lo".ljust(40, b"\0"))[20:24])
    for listener in [first, second]:
        listener.shutdown(socket.SHUT_RD)
    print(attempt(first.accept), attempt(socket.create_connection, address))
    first = socket.socket()
    first.bind(("127.0.0.1", 0))
    print(attempt(socket.socket().bind, first.getsockname()))
    client, epoll = socket.socket(), select.epoll()
    epoll.register(client, select.EPOLLOUT)
    print(attempt(client.connect, first.getsockname()), first.listen())
    print(client.connect(first.getsockname()), epoll.poll()[0][1])
    file, size = os.memfd_create("snapshot"), 16 << 20
    os.truncate(file, size)
    threading.Thread(target=os.sendfile, args=[client.fileno(), file, 0, size]).start()
    print(len(first.accept()[0].recv(size, socket.MSG_WAITALL)))
    print(client.recv(1), client.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1))


def waits():
    client, _server = connected()
    client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("2q", HOUR, 0))
    signal.signal(signal.SIGALRM, lambda *_: None)
    file = Path("/dev/shm/run/data/file")
    for wait in [
        lambda: time.sleep(HOUR),
        lambda: select.select([client], [], [], HOUR),
        lambda: select.poll().poll(HOUR * 1000),
        lambda: select.epoll().poll(HOUR),
        lambda: threading.Event().wait(HOUR),
        lambda: attempt(client.recv, 1),
        lambda: signal.sigtimedwait([signal.SIGUSR1], HOUR),
        lambda: (signal.alarm(HOUR), signal.pause()),
        lambda: subprocess.call(["sleep", str(HOUR)]),
        timerfd,
        posix_timer,
    ]:
        file.write_text("now")
        wait()
        print(round(time.time() - file.stat().st_mtime))


def full_backlog():
    listener = socket.create_server(("127.0.0.1", 0), backlog=0)
    _filler = socket.create_connection(listener.getsockname())
    client, start = socket.socket(), time.monotonic()
    client.setblocking(False)
    client.connect_ex(listener.getsockname())
    print(select.select([], [client], [], 2.5)[1])
    listener.accept()
    select.select([], [client], [])
    error = client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
    print(round(time.monotonic() - start), error)
    client.send(b"hello")
    print(listener.accept()[0].recv(99))


def hardware_random():
    """Uses each operand size. The constant has the opcode among its bytes, and must stay as it is."""
    source = r"""#include <stdio.h>
    int main(void) {
        unsigned long word = -1, whole, constant;
        register unsigned long half asm("r9") = -1;
        asm("rdrand %%cx; rdrand %%r9d; 1: clc; rdseed %%rax; jnc 1b; mov $0xf0c70f, %%edx"
            : "+c"(word), "+r"(half), "=a"(whole), "=d"(constant));
        return ~word >> 16 || half >> 32 || printf("%lx %lx %lx %lx\n", word, half, whole, constant) < 0;
    }"""
    program = os.environ["TMPDIR"] + "/random"
    subprocess.run(["cc", "-xc", "-", "-o", program], input=source, text=True, check=True)
    # The kernel maps it first, and then the loader does, like a library.
    for command in [program], ["/lib64/ld-linux-x86-64.so.2", program]:
        subprocess.run(command, check=True)


def file_race():
    """Polls a file that another process replaces in two steps."""
    path, seen = "/dev/shm/run/data/value", set()
    open(path, "w").close()
    writer = subprocess.Popen(["sh", "-c", f"for i in $(seq 30); do echo $i > {path}; sleep 0.001; done"])
    while not os.path.getsize(path):
        time.sleep(0.0001)
    while writer.poll() is None:
        seen.add(os.path.getsize(path))
        time.sleep(0.0001)
    print(0 in seen)


def wake_race():
    """Wakes another process before it has stored the value that that one will read."""
    ready, done = multiprocessing.Semaphore(0), multiprocessing.Semaphore(0)
    shared = mmap.mmap(-1, 2)
    if os.fork() == 0:
        for _ in range(500):
            ready.acquire()
            shared[1] |= not shared[0]
            done.release()
        os._exit(0)
    for _ in range(500):
        # The other process is asleep by then, even after a stall.
        time.sleep(0.1)
        shared[0] = 0
        ready.release()
        shared[0] = 1
        done.acquire()
    os.wait()
    print(bool(shared[1]))


def chance():
    print(os.urandom(8))
    print(os.read(os.open("/dev/urandom", os.O_RDONLY), 8))
    print(hash("text"))
    order = []

    def work(name):
        for _ in range(20):
            time.sleep(0.001)
            order.append(name)

    threads = [threading.Thread(target=work, args=[name]) for name in "abc"]
    for step in [threading.Thread.start, threading.Thread.join]:
        for thread in threads:
            step(thread)
    print("".join(order))
    print(time.time_ns(), time.process_time_ns(), os.times(), os.getpid(), id(order))
    print(connected()[0].getsockname(), os.getloadavg(), os.cpu_count())
    for name in ["stat", "meminfo", "uptime", "self/stat", "self/status"]:
        print(Path("/proc", name).read_text())


def outside_input():
    time.sleep(7)
    for _ in range(20):
        time.sleep(0.002 if os.path.exists("/dev/shm/run/input") else 0.001)


def spin():
    for _ in range(10**15):
        pass


def spin_lock():
    lock = ctypes.byref(ctypes.c_int())
    LIBC.pthread_spin_init(lock, 0)
    LIBC.pthread_spin_lock(lock)
    threading.Timer(0.05, LIBC.pthread_spin_unlock, [lock]).start()
    print(LIBC.pthread_spin_lock(lock), sum(range(20_000_000)))


def urgent_data():
    connected()[0].send(b"!", socket.MSG_OOB)


def disconnect():
    client, _ = connected()
    LIBC.connect(client.fileno(), bytes(16), 16)


def refuse_invalid_calls():
    """Installs a seccomp filter like that of a node, which answers calls with too high a number with ENOSYS."""
    load, if_at_least, answer = 0x20, 0x35, 0x06
    program = [(load, 0, 0, 0), (if_at_least, 0, 1, 1 << 30), (answer, 0, 0, 0x50000 | errno.ENOSYS), (answer, 0, 0, 0x7FFF0000)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *it) for it in program))
    no_new_privileges, seccomp, zero = 38, 22, ctypes.c_long(0)
    assert LIBC.prctl(no_new_privileges, ctypes.c_long(1), zero, zero, zero) == 0
    assert LIBC.prctl(seccomp, ctypes.c_long(2), struct.pack("HP", len(program), ctypes.addressof(code))) == 0


def sendmmsg(connection):
    data = ctypes.create_string_buffer(b"x")
    part = ctypes.create_string_buffer(struct.pack("PN", ctypes.addressof(data), 1))
    header = ctypes.create_string_buffer(struct.pack("PIPN", 0, 0, ctypes.addressof(part), 1), 64)
    if LIBC.sendmmsg(connection.fileno(), header, 1, 0) < 0:
        raise OSError(ctypes.get_errno(), "sendmmsg")


def writes_after_a_reset():
    refuse_invalid_calls()
    file, (pipe, into_pipe) = os.open(sys.executable, os.O_RDONLY), os.pipe()
    os.write(into_pipe, b"x" * 99)
    calls = {
        "write": lambda it: os.write(it.fileno(), b"x"),
        "writev": lambda it: os.writev(it.fileno(), [b"x"]),
        "pwritev2": lambda it: os.pwritev(it.fileno(), [b"x"], -1, os.RWF_NOWAIT),
        "send": lambda it: it.send(b"x"),
        "sendto": lambda it: it.sendto(b"x", ("127.0.0.1", 9)),
        "sendmsg": lambda it: it.sendmsg([b"x"]),
        "sendmsg to": lambda it: it.sendmsg([b"", b"x", b"y"], [], 0, ("127.0.0.1", 9)),
        "sendmmsg": sendmmsg,
        "sendfile": lambda it: os.sendfile(it.fileno(), file, 0, 1),
        "splice": lambda it: os.splice(pipe, it.fileno(), 1),
    }
    for name, call in calls.items():
        client, server = connected()
        print(name, call(client), server.recv(9), end=" ")
        server.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("2i", 1, 0))
        server.close()
        select.select([client], [], [])
        print(attempt(call, client), attempt(call, client))


def closed_epolls():
    """Linux lets at most 500 nested epoll instances watch one file, and closed ones must not count."""
    shared = os.pipe()[0]
    for _ in range(600):
        with select.epoll() as epoll:
            epoll.register(shared, select.EPOLLIN)
            assert epoll.poll(0.001) == []
        # The next instance gets another number.
        os.dup(shared)


def fifo():
    os.mkfifo("/dev/shm/fifo")
    os.open("/dev/shm/fifo", os.O_RDONLY)


def deadlock():
    threading.Event().wait()


globals()[sys.argv[1]]()
print("done")
