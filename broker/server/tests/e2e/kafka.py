"""A stand-in for Kafka: librdkafka's mock cluster behind a proxy that adds TLS, SASL and outages."""

import contextlib
import socket
import ssl
import struct
import threading

import confluent_kafka
import scramp

import transports
from broker import HOST, free_port
from databases import SECRET

METADATA, FIND_COORDINATOR, SASL_HANDSHAKE, API_VERSIONS, SASL_AUTHENTICATE = 3, 10, 17, 18, 36
PRODUCE, FETCH = 0, 1
UNSUPPORTED_VERSION, SASL_AUTHENTICATION_FAILED = 35, 58
REFUSAL = "Authentication failed: Invalid username or password"


def read_frame(stream) -> bytes:
    head = stream.read(4)
    if len(head) < 4:
        raise ConnectionError("closed")
    return stream.read(int.from_bytes(head))


def sized(data: bytes, width: int = 4) -> bytes:
    return len(data).to_bytes(width) + data


class Login:
    """The server's side of SASL for one connection."""

    def __init__(self, mechanism: str) -> None:
        self.done, self.scram, self.started = False, None, False
        if mechanism != "PLAIN":
            scram = scramp.ScramMechanism(mechanism)
            self.scram = scram.make_server(lambda _name: scram.make_auth_info(SECRET, iteration_count=4096))

    def step(self, data: bytes) -> bytes | None:
        """The answer to the client's message, or None if the login is refused."""
        if not self.scram:
            self.done = data.split(b"\0")[1:] == [b"skein", SECRET.encode()]
            return b"" if self.done else None
        if not self.started:
            self.started = True
            self.scram.set_client_first(data.decode())
            return self.scram.get_server_first().encode()
        try:
            self.scram.set_client_final(data.decode())
        except scramp.ScramException:
            return None
        self.done = True
        return self.scram.get_server_final().encode()


class Kafka:
    """The broker under test connects to `port`. The test's own clients go to the mock cluster directly."""

    def __init__(self, tls: bool = False, sasl: str | None = None) -> None:
        self.producer = confluent_kafka.Producer({"test.mock.num.brokers": 1, "log_level": 0})
        (broker,) = self.producer.list_topics(timeout=30).brokers.values()
        self.mock_port, self.port, self.sasl, self.tls = broker.port, free_port(), sasl, None
        if tls:
            self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            self.tls.load_cert_chain(*(transports.certificates() / name for name in ("server.pem", "server.key")))
        self.sockets: list[socket.socket] = []
        self.start()

    def start(self) -> None:
        listener = socket.create_server((HOST, self.port))
        self.sockets.append(listener)
        threading.Thread(target=self.accept, args=(listener,), daemon=True).start()

    def stop(self) -> None:
        for each in list(self.sockets):
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
        self.sockets.clear()

    def remove(self) -> None:
        self.stop()
        del self.producer

    def accept(self, listener: socket.socket) -> None:
        with listener, contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=(listener.accept()[0],), daemon=True).start()

    def serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), socket.create_connection((HOST, self.mock_port)) as mock:
            client = self.tls.wrap_socket(client, server_side=True) if self.tls else client
            self.sockets += [client, mock]
            login = Login(self.sasl) if self.sasl else None
            with client, client.makefile("rb") as requests, mock.makefile("rb") as responses:
                while True:
                    request = read_frame(requests)
                    key, version = struct.unpack_from(">hh", request)
                    response = self.own_response(key, version, request, login)
                    if response is None:
                        mock.sendall(sized(request))
                        response = self.adjusted(key, read_frame(responses))
                    client.sendall(sized(response))

    def own_response(self, key: int, version: int, request: bytes, login: Login | None) -> bytes | None:
        correlation, body = request[4:8], request[10 + int.from_bytes(request[8:10]) :]
        if key == API_VERSIONS:
            # The client falls back to version 0, whose response is simple to extend.
            return correlation + struct.pack(">hi", UNSUPPORTED_VERSION, 0) if version else None
        if not login or login.done:
            return None
        if key == SASL_HANDSHAKE and body[2:] == self.sasl.encode():
            return correlation + struct.pack(">hi", 0, 1) + sized(self.sasl.encode(), 2)
        if key != SASL_AUTHENTICATE:
            raise ConnectionError("not logged in")
        answer = login.step(body[4:])
        code, message = (SASL_AUTHENTICATION_FAILED, REFUSAL) if answer is None else (0, "")
        return correlation + code.to_bytes(2) + sized(message.encode(), 2) + sized(answer or b"")

    def adjusted(self, key: int, response: bytes) -> bytes:
        if key == API_VERSIONS:
            count = int.from_bytes(response[6:10])
            versions = [*struct.iter_unpack(">hhh", response[10 : 10 + 6 * count])]
            versions = sorted([*versions, (SASL_HANDSHAKE, 0, 1), (SASL_AUTHENTICATE, 0, 0)])
            return response[:6] + len(versions).to_bytes(4) + b"".join(struct.pack(">hhh", *each) for each in versions)
        if key in (METADATA, FIND_COORDINATOR, PRODUCE, FETCH):
            # The cluster advertises the proxy's address in place of its own.
            return response.replace(*(HOST.encode() + port.to_bytes(4) for port in (self.mock_port, self.port)))
        return response

    def create(self, topic: str) -> None:
        """The mock cluster creates a topic with four partitions when a producer asks for it."""
        assert self.producer.list_topics(topic, timeout=30).topics[topic].partitions

    def produce(self, topic: str, value: bytes | None, **more) -> None:
        self.producer.produce(topic, value, **more)
        assert self.producer.flush(30) == 0

    @contextlib.contextmanager
    def consumer(self, topic: str, group: str):
        """A client that is not a member of `group`, and the partitions of `topic`."""
        numbers = self.producer.list_topics(topic, timeout=30).topics[topic].partitions
        settings = {"bootstrap.servers": f"{HOST}:{self.mock_port}", "group.id": group, "log_level": 0}
        settings |= {"enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 10}
        with contextlib.closing(confluent_kafka.Consumer(settings)) as consumer:
            yield consumer, [confluent_kafka.TopicPartition(topic, number, 0) for number in numbers]

    def records(self, topic: str) -> list[confluent_kafka.Message]:
        with self.consumer(topic, "test") as (consumer, partitions):
            consumer.assign(partitions)
            found, ends = [], set()
            while len(ends) < len(partitions):
                message = consumer.poll(30)
                if message.error():
                    ends.add(message.partition())
                else:
                    found.append(message)
            return found

    def committed(self, topic: str, group: str) -> int:
        """The number of records that `group` has committed."""
        with self.consumer(topic, group) as (consumer, partitions):
            return sum(max(each.offset, 0) for each in consumer.committed(partitions, timeout=30))
