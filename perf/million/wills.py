"""A persistent MQTT 5.0 session that collects the wills, and so can count them after the broker's restart."""

import socket
import time
from collections.abc import Iterator

from programs import STALL_S

# The session never expires, and its Receive Maximum is 1,024.
CONNECT = b"\x10\x1a\x00\x04MQTT\x05\x00\x00\x00\x08\x11\xff\xff\xff\xff\x21\x04\x00\x00\x05wills"
SUBSCRIBE = b"\x82\x0c\x00\x01\x00\x00\x06gone/#\x01"
SUBACK = b"\x90\x04\x00\x01\x00\x01"
# A QoS 1 message to the session itself, which marks the end of its queue.
PUBLISH_END = b"\x32\x0d\x00\x08gone/end\x00\x02\x00"
DISCONNECT = b"\xe0\x00"
PUBLISH_TYPE = 3
SERVER_BUSY = 0x89
RETRY_S = 5


def subscribe() -> None:
    with _connect() as connection:
        connection.sendall(SUBSCRIBE)
        next(batch for batch in _batches(connection) if SUBACK in batch)
        _disconnect(connection)


def drain() -> list[int]:
    """Empties the queue, and returns the number of each will's client."""
    names: list[bytes] = []
    with _connect() as connection:
        connection.sendall(PUBLISH_END)
        for batch in _batches(connection):
            acknowledgements, start = bytearray(), len(names)
            for packet in batch:
                if packet[0] >> 4 == PUBLISH_TYPE:
                    topic_end = 4 + packet[3]
                    names.append(packet[4:topic_end].removeprefix(b"gone/"))
                    acknowledgements += b"\x40\x02" + packet[topic_end : topic_end + 2]
            connection.sendall(acknowledgements)
            if b"end" in names[start:]:
                break
        _disconnect(connection)
    return [int(name) for name in names if name != b"end"]


def _connect() -> socket.socket:
    """Tries again while overload protection refuses new clients, as it may after many resets."""
    for _ in range(STALL_S // RETRY_S):
        connection = socket.create_connection(("127.0.0.1", 1883), timeout=STALL_S)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.sendall(CONNECT)
        # The fourth byte of the CONNACK is its reason code.
        if connection.recv(4, socket.MSG_PEEK)[3:] != bytes([SERVER_BUSY]):
            return connection
        connection.close()
        print("    the wills' subscriber is refused with Server busy, and tries again")
        time.sleep(RETRY_S)
    raise ConnectionError(f"the broker has refused the wills' subscriber for {STALL_S} s")


def _disconnect(connection: socket.socket) -> None:
    connection.sendall(DISCONNECT)
    while connection.recv(1 << 16):
        pass


def _batches(connection: socket.socket) -> Iterator[list[bytes]]:
    """The packets that each read completes. All are short enough for a one-byte Remaining Length."""
    data = b""
    while more := connection.recv(1 << 18):
        data, start, batch = data + more, 0, []
        while start + 1 < len(data) and (end := start + 2 + data[start + 1]) <= len(data):
            assert data[start + 1] < 128
            batch.append(data[start:end])
            start = end
        data = data[start:]
        yield batch
    raise ConnectionError("the broker closed the connection of the wills' subscriber")
