"""Runs inside the guest. Adds clients until the broker refuses them, and then silent sockets until it closes those."""

import select
import socket
from pathlib import Path

# MQTT 5.0, without a client ID or a keep-alive.
CONNECT = b"\x10\x0d\x00\x04MQTT\x05\x02\x00\x00\x00\x00\x00"
SERVER_BUSY = 0x89
BATCH = 100

held: list[socket.socket] = []


def dial(greeting: bytes) -> socket.socket:
    connection = socket.socket()
    connection.bind((f"127.0.1.{len(held) % 200 + 1}", 20_000 + len(held) // 200))
    connection.connect(("127.0.0.1", 1883))
    if greeting:
        connection.sendall(greeting)
    held.append(connection)
    return connection


def show(event: str) -> None:
    lines = Path("/sys/fs/cgroup/system.slice/skein.service/memory.stat").read_text().splitlines()
    print(event, "at", len(held), "sockets:", [line for line in lines if line.split()[0] in ("anon", "kernel")])


def main() -> None:
    codes = {0}
    while codes == {0}:
        batch = [dial(CONNECT) for _ in range(BATCH)]
        codes = {connection.recv(256)[3] for connection in batch}
    show("refused")
    assert codes - {0} == {SERVER_BUSY} and len(held) > 2_000, codes

    silent = select.epoll()
    while not silent.poll(0):
        silent.register(dial(b""), select.EPOLLIN)
    held[0].sendall(b"\xc0\x00")
    assert held[0].recv(2) == b"\xd0\x00", "the first client is still served"
    show("closed")


if __name__ == "__main__":
    main()
