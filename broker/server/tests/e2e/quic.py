"""QUIC below MQTT, by aioquic: each stream is as much of a socket as a raw client uses.

A thread for each connection does what a kernel does for TCP: it acknowledges, repeats and keeps time.
"""

import select
import socket
import threading
import time

from aioquic.quic import events
from aioquic.quic.configuration import QuicConfiguration
from aioquic.quic.connection import QuicConnection

import transports

NO_ERROR = 0


def configuration(certificate=None, streams=128, **more) -> QuicConfiguration:
    """Trusts the throw-away authority only; `certificate` names the client's own, `streams` that many may the broker open."""
    settings = QuicConfiguration(is_client=True, alpn_protocols=["mqtt"], server_name="localhost", **more)
    settings.load_verify_locations(str(transports.certificates() / "ca.pem"))
    if certificate:
        settings.load_cert_chain(transports.certificates() / f"{certificate}.pem", transports.certificates() / f"{certificate}.key")
    settings.streams = streams
    return settings


class Connection:
    """A connection that is established, unless `wait` says not to wait for that."""

    def __init__(self, address, settings=None, wait=True, tickets=None, first=b"", source="127.0.0.1"):
        self.address, self.source = address, source
        settings = settings or configuration()
        self.quic = QuicConnection(configuration=settings, session_ticket_handler=tickets)
        self.quic._local_max_streams_bidi.value = getattr(settings, "streams", 128)
        self.changed = threading.Condition()
        self.received, self.finished, self.stopped = {}, set(), {}
        self.established, self.closed, self.unknown = False, None, False
        self.datagrams = self.open()
        self.waker, self.woken = socket.socketpair()
        self.quic.connect(address, now=time.monotonic())
        if first:
            # Sent along with the first packet, if the client has a ticket that allows it.
            self.quic.send_stream_data(self.quic.get_next_available_stream_id(), first)
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()
        if wait:
            self.wait(lambda: self.established, 10)

    def open(self):
        opened = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        opened.bind((self.source, 0))
        opened.setblocking(False)
        return opened

    def rebind(self, source=None) -> int:
        """Goes on from another port, as behind a gateway that forgot this client, or from another address; returns the port."""
        with self.changed:
            self.source = source or self.source
            self.datagrams.close()
            self.datagrams = self.open()
        self.wake()
        return self.datagrams.getsockname()[1]

    def wake(self):
        self.waker.send(b"x")

    def wait(self, condition, timeout):
        """Waits until the thread has made the condition true."""
        with self.changed:
            if not self.changed.wait_for(lambda: condition() or self.closed, timeout):
                raise TimeoutError
            if not condition():
                raise ConnectionResetError(f"closed with {self.closed}")

    def run(self):
        while True:
            with self.changed:
                self.turn(time.monotonic())
                if self.closed:
                    self.datagrams.close()
                    return
                timer, watched = self.quic.get_timer(), self.datagrams
            left = 1 if timer is None else max(0, timer - time.monotonic())
            try:
                ready, _, _ = select.select([watched, self.woken], [], [], min(left, 1))
            except (OSError, ValueError):
                continue
            if self.woken in ready:
                self.woken.recv(1000)

    def turn(self, now):
        try:
            while not self.closed:
                data, address = self.datagrams.recvfrom(65536)
                # RFC 9000 section 10.3.1, which aioquic leaves out.
                if data[-16:] == self.quic._peer_cid.stateless_reset_token:
                    self.unknown = True
                    self.changed.notify_all()
                self.quic.receive_datagram(data, address, now)
        except OSError:
            pass
        timer = self.quic.get_timer()
        if timer is not None and timer <= now:
            self.quic.handle_timer(now)
        while event := self.quic.next_event():
            self.take(event)
        for data, address in self.quic.datagrams_to_send(now):
            try:
                self.datagrams.sendto(data, address)
            except OSError:
                pass
        self.changed.notify_all()

    def take(self, event):
        if isinstance(event, events.HandshakeCompleted):
            self.established, self.early, self.resumed = True, event.early_data_accepted, event.session_resumed
        elif isinstance(event, events.StreamDataReceived):
            self.received.setdefault(event.stream_id, bytearray()).extend(event.data)
            if event.end_stream:
                self.finished.add(event.stream_id)
        elif isinstance(event, (events.StreamReset, events.StopSendingReceived)):
            self.stopped[event.stream_id] = event.error_code
        elif isinstance(event, events.ConnectionTerminated):
            self.closed = event

    def stream(self) -> "Stream":
        with self.changed:
            number = self.quic.get_next_available_stream_id()
            # Takes the number without a byte on the wire.
            self.quic.send_stream_data(number, b"")
            return Stream(self, number)

    def hold(self, *numbers):
        """Gives the broker no more room on these streams, as a client does that does not read them."""
        usual = self.quic._write_stream_limits
        self.quic._write_stream_limits = lambda stream, **where: None if stream.stream_id in numbers else usual(stream=stream, **where)

    def go_on(self):
        """Reads all streams again."""
        with self.changed:
            del self.quic._write_stream_limits
            # aioquic raises the limits only of queued streams, and a held stream has left that queue.
            for stream in self.quic._streams.values():
                self.quic._queue_stream(stream)
        self.wake()

    def close(self, code=NO_ERROR):
        """Leaves at once; what the broker has not acknowledged is not repeated."""
        with self.changed:
            self.quic.close(error_code=code)
        self.wake()

    def vanish(self):
        """Leaves without a word, as a device does that loses power."""
        with self.changed:
            self.closed = "vanished"
        self.wake()

    def is_refused(self, timeout=10) -> bool:
        """Whether the broker refuses the connection before the handshake."""
        with self.changed:
            return self.changed.wait_for(lambda: self.closed, timeout) and not self.established

    def is_reset(self, timeout=10) -> bool:
        """Whether the broker says that it does not know the connection."""
        with self.changed:
            return self.changed.wait_for(lambda: self.unknown, timeout)

    def opened(self) -> list:
        """The numbers of the streams that the broker has opened."""
        with self.changed:
            return sorted(number for number in self.received if number % 4 == 1)

    def close_code(self, timeout=10) -> int:
        """Why the broker closed the connection."""
        with self.changed:
            assert self.changed.wait_for(lambda: self.closed, timeout), "the broker does not close the connection"
        assert self.closed.frame_type is None, f"a transport error: {self.closed}"
        return self.closed.error_code


class Stream:
    def __init__(self, connection: Connection, number: int):
        self.connection, self.number = connection, number
        self.timeout, self.abrupt, self.said_all = 10, False, False

    def sendall(self, data):
        with self.connection.changed:
            if self.connection.closed:
                raise ConnectionResetError(f"closed with {self.connection.closed}")
            self.connection.quic.send_stream_data(self.number, bytes(data))
        self.connection.wake()

    def recv(self, size) -> bytes:
        """Bytes, or none at the end of the stream or of the connection."""
        connection = self.connection
        with connection.changed:
            some = lambda: connection.received.get(self.number) or self.number in connection.finished or self.number in connection.stopped
            if not connection.changed.wait_for(lambda: some() or connection.closed, self.timeout):
                raise TimeoutError
            waiting = connection.received.get(self.number, bytearray())
            data = bytes(waiting[:size])
            del waiting[:size]
            return data

    def finish(self):
        """Says that no more follows on the stream."""
        with self.connection.changed:
            if not self.connection.closed and not self.said_all:
                self.connection.quic.send_stream_data(self.number, b"", end_stream=True)
                self.said_all = True
        self.connection.wake()

    def reset(self, code=0):
        with self.connection.changed:
            self.connection.quic.reset_stream(self.number, code)
            self.said_all = True
        self.connection.wake()

    def settimeout(self, timeout):
        self.timeout = timeout

    def setsockopt(self, _level, name, _value):
        """Raw clients ask for a reset instead of an orderly end this way."""
        self.abrupt |= name == socket.SO_LINGER

    def close(self):
        if self.abrupt:
            self.connection.vanish()
        elif not self.connection.closed:
            # The broker closes the connection in return.
            self.finish()


def dial(address, context=None) -> Stream:
    """The first stream of a new connection."""
    return Connection(address, context).stream()


