"""minimal.py, whose nodes also send each other numbered lines. Each connection that ends normally gets a line in the log.

streams.py NUMBER FOLDER HTTP_ADDRESSES STREAM_ADDRESSES
"""

import contextlib
import os
import socket
import sys
import threading
import time

import minimal

LINES = 30


def send(address: tuple[str, int]) -> None:
    while True:
        time.sleep(0.01)
        with (
            contextlib.suppress(OSError),
            socket.create_connection(address) as connection,
        ):
            for number in range(LINES):
                time.sleep(0.002)
                # The FIN directly follows the last line, and must not overtake it.
                connection.sendall(f"{number} {time.monotonic_ns()}\n".encode())


def receive(connection: socket.socket) -> None:
    numbers, delays_ms = [], []
    with contextlib.suppress(OSError), connection:
        for line in connection.makefile():
            number, sent_ns = map(int, line.split())
            numbers.append(number)
            delays_ms.append((time.monotonic_ns() - sent_ns) // 1_000_000)
        state = "whole" if numbers == list(range(LINES)) else "damaged"
        if numbers:
            os.write(1, f"stream {state} {min(delays_ms)} {max(delays_ms)}\n".encode())


def listen(listener: socket.socket) -> None:
    while True:
        threading.Thread(
            target=receive, args=[listener.accept()[0]], daemon=True
        ).start()


def main() -> None:
    pairs = (text.rsplit(":", 1) for text in sys.argv[4].split(","))
    addresses = [(host, int(port)) for host, port in pairs]
    listener = socket.create_server(addresses.pop(int(sys.argv[1]) - 1))
    threading.Thread(target=listen, args=[listener], daemon=True).start()
    for address in addresses:
        threading.Thread(target=send, args=[address], daemon=True).start()
    minimal.main()


main()
