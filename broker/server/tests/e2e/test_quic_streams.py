"""MQTT over several streams of one QUIC connection."""

import time

import pytest

import quic
import wire
from broker import until
from raw import RawClient
from test_quic import Listening, listening

pytestmark = [pytest.mark.skein, pytest.mark.transports]


class Several:
    """A client with several streams, each a raw client of its own."""

    def __init__(self, listening, client_id, version=wire.V5, **arguments):
        self.listening, self.version = listening, version
        self.first = listening.client(client_id, version, **arguments)
        self.connection = self.first.socket.connection

    def open(self) -> RawClient:
        """Another stream. Its packet ids begin at 1, as on every other."""
        return on_stream(self.connection.stream(), self.version)


def on_stream(stream, version=wire.V5) -> RawClient:
    client = RawClient.__new__(RawClient)
    client.version, client.buffer, client.last_id, client.receiving = version, bytearray(), 0, set()
    client.socket = stream
    return client


def test_answers_and_messages_stay_on_their_stream(listening, version):
    several = Several(listening, "several", version)
    streams = [several.first] + [several.open() for _ in range(4)]
    for number, stream in enumerate(streams):
        stream.subscribe((f"to/{number}", 2))
    for number, stream in enumerate(streams):
        for qos in (0, 1, 2):
            receiver = streams[(number + 1) % 5]
            answer = stream.publish(f"to/{(number + 1) % 5}", f"{qos}", qos)
            assert qos == 0 or answer.packet_id == stream.last_id
            packet = receiver.message()
            assert (packet.payload, packet.qos) == (f"{qos}".encode(), qos)
    # PUBREL is answered while something is received.
    for number, stream in enumerate(streams):
        several.first.publish(f"to/{number}", b"last")
        assert stream.message().payload == b"last"
    several.first.quiet()


@pytest.mark.variant
def test_many_messages_at_once_on_all_streams(listening):
    several, sink = Several(listening, "several"), listening.client("sink")
    sink.subscribe(("#", 1))
    streams = [several.first] + [several.open() for _ in range(5)]
    for stream in streams:
        stream.connack = several.first.connack
    for round in range(20):
        for number, stream in enumerate(streams):
            stream.send(b"".join(wire.publish(f"from/{number}", f"{round * 10 + each}", 1, each + 1) for each in range(10)))
        for stream in streams:
            assert [stream.expect(wire.PUBACK).packet_id for _ in range(10)] == list(range(1, 11))
    got = {number: [] for number in range(6)}
    for _ in range(1200):
        packet = sink.message()
        got[int(packet.topic[5:])].append(int(packet.payload))
    assert all(numbers == list(range(200)) for numbers in got.values())


def test_what_comes_before_connack_is_held(listening):
    observer = listening.client("observer")
    observer.subscribe(("early", 0))
    connection = quic.Connection(listening.address)
    control, data = on_stream(connection.stream()), None
    control.send(wire.connect(client_id="x")[:5])
    time.sleep(0.1)
    data = on_stream(connection.stream())
    data.send(wire.publish("early", b"data", 1, 1))
    observer.quiet()
    control.send(wire.connect(client_id="x")[5:])
    control.expect(wire.CONNACK)
    assert data.expect(wire.PUBACK).packet_id == 1
    assert observer.message().payload == b"data"
    connection.close()


def test_a_lost_stream_takes_nothing_along(listening):
    several, other = Several(listening, "several"), listening.client("other")
    data = several.open()
    data.subscribe(("kept/#", 1))
    # A message of QoS 2 whose exchange is not over, and a delivery that is not acknowledged.
    data.send(wire.publish("half", b"", 2, 9))
    data.expect(wire.PUBREC)
    other.publish("kept/1", b"before", qos=1)
    assert data.expect(wire.PUBLISH).payload == b"before"
    data.socket.reset()
    again = several.first.message()
    assert (again.payload, again.dup) == (b"before", True)
    other.publish("kept/2", b"after", qos=1)
    assert several.first.message().payload == b"after"
    several.first.send(wire.ack(wire.PUBREL, 9))
    done = several.first.expect(wire.PUBCOMP)
    assert (done.packet_id, done.code) == (9, 0)
    several.first.quiet()


def test_a_finished_stream_still_gets_its_answers(listening):
    several = Several(listening, "several")
    for packet, kind in [
        (wire.publish("t", b"", 1, 7), wire.PUBACK),
        (wire.publish("t", b"", 2, 7), wire.PUBREC),
        (wire.subscribe(7, ("t", 1)), wire.SUBACK),
        (wire.unsubscribe(7, "t"), wire.UNSUBACK),
    ]:
        data = several.open()
        data.send(packet)
        data.socket.finish()
        assert data.expect(kind).packet_id == 7
        assert data.socket.recv(100) == b"", "nothing follows"
    several.first.send(wire.ack(wire.PUBREL, 7))
    done = several.first.expect(wire.PUBCOMP)
    assert (done.packet_id, done.code) == (7, 0)
    several.first.quiet()


def test_a_stream_that_is_finished_after_pubrec_ends(listening):
    several = Several(listening, "several")
    data = several.open()
    data.send(wire.publish("t", b"", 2, 7))
    data.expect(wire.PUBREC)
    data.socket.finish()
    assert data.socket.recv(100) == b"", "nothing follows"
    several.first.send(wire.ack(wire.PUBREL, 7))
    done = several.first.expect(wire.PUBCOMP)
    assert (done.packet_id, done.code) == (7, 0)


def test_a_new_message_is_not_taken_for_one_that_a_lost_stream_has_left(listening):
    several, sink = Several(listening, "several"), listening.client("sink")
    sink.subscribe(("t", 1))
    data = several.open()
    data.send(wire.publish("t", b"left", 2, 9))
    data.expect(wire.PUBREC)
    data.socket.reset()
    assert sink.message().payload == b"left"
    # The broker has noticed by the time that it answers this.
    several.first.quiet()
    several.first.send(wire.publish("t", b"new", 2, 9))
    assert several.first.expect(wire.PUBREC).packet_id == 9
    assert sink.message().payload == b"new"
    several.first.send(wire.ack(wire.PUBREL, 9))
    done = several.first.expect(wire.PUBCOMP)
    assert (done.packet_id, done.code) == (9, 0)
    several.first.quiet()


@pytest.mark.parametrize("data", [wire.PING, wire.disconnect(), wire.connect(client_id="again"), b"\x82\x02\x00\x01", b"\xff\xff\xff\xff\xff"], ids=["ping", "disconnect", "connect", "malformed", "garbage"])
def test_a_fault_ends_its_stream_only(listening, data):
    several = Several(listening, "several")
    faulty, good = several.open(), several.open()
    good.subscribe(("t", 1))
    faulty.send(data)
    assert faulty.socket.recv(100) == b""
    until(lambda: faulty.socket.number in several.connection.stopped, "the stream is stopped")
    several.first.publish("t", b"on", qos=1)
    assert good.message().payload == b"on"
    several.first.quiet()


def test_aliases_count_for_each_stream(listening):
    several, sink = Several(listening, "several", props=[("topic_alias_maximum", 10)]), listening.client("sink")
    sink.subscribe(("alias/#", 0))
    streams = [several.open() for _ in range(3)]
    for number, stream in enumerate(streams):
        stream.publish(f"alias/{number}", b"set", props=[("topic_alias", 1)])
        assert sink.message().topic == f"alias/{number}"
    for number, stream in enumerate(streams):
        stream.publish("", b"used", props=[("topic_alias", 1)])
        assert sink.message().topic == f"alias/{number}"
        stream.subscribe((f"alias/{number}", 1))
    for number, stream in enumerate(streams):
        for _ in range(3):
            sink.publish(f"alias/{number}", b"whole")
            assert stream.message().topic == f"alias/{number}"
            assert sink.message().payload == b"whole"


def test_the_broker_opens_streams_for_subscriptions_that_want_them(listening):
    several, publisher = Several(listening, "several"), listening.client("publisher")
    data = several.open()
    data.subscribe(("usual", 1))
    data.subscribe(("video/+", 1), props=[("user", ("quic-stream", "own"))])
    data.subscribe(("urgent", 1), props=[("user", ("quic-stream", "own")), ("user", ("quic-priority", "50"))])
    publisher.publish("usual", b"here")
    assert data.message().payload == b"here"
    # Streams of the broker's have odd numbers.
    opened = {}
    for topic in ("urgent", "video/1"):
        publisher.publish(topic, b"there", qos=1)
        until(lambda: len(several.connection.opened()) > len(opened), "a stream is opened")
        number = next(number for number in several.connection.opened() if number not in opened.values())
        opened[topic] = number
        assert number % 4 == 1
    streams = {topic: on_stream(quic.Stream(several.connection, number)) for topic, number in opened.items()}
    for topic, stream in streams.items():
        assert (packet := stream.message()).topic == topic and packet.qos == 1
    for number in range(100):
        publisher.publish("video/2", f"{number}", qos=1)
    assert [int(payload) for payload in streams["video/1"].payloads(100)] == list(range(100))
    # The same subscription again goes on there; the end of the subscription is that of its stream.
    data.subscribe(("video/+", 1), props=[("user", ("quic-stream", "own"))])
    publisher.publish("video/1", b"still", qos=1)
    assert streams["video/1"].message().payload == b"still"
    data.unsubscribe("video/+")
    several.first.quiet()
    assert streams["video/1"].socket.recv(100) == b""
    publisher.publish("urgent", b"on", qos=1)
    assert streams["urgent"].message().payload == b"on"
    # Lost ones leave their subscriptions to the first, and what was not acknowledged before.
    streams["urgent"].socket.reset()
    publisher.publish("urgent", b"after", qos=1)
    payloads = [several.first.message().payload]
    if payloads == [b"on"]:
        payloads.append(several.first.message().payload)
    assert payloads[-1] == b"after"


@pytest.mark.parametrize("pipelined", [False, True], ids=["after_connack", "with_connect"])
def test_the_broker_opens_a_stream_for_a_client_that_has_only_one(listening, pipelined):
    listening.broker.client().publish("own", b"there", 1, retain=True)
    for number in range(4):
        client = listening.dial()
        packets = wire.subscribe(1, ("own", number % 2), props=[("user", ("quic-stream", "own"))]) + wire.publish("t", b"", 1, 2)
        # The SUBSCRIBE follows CONNECT at once, or spans two reads.
        cut = len(packets) if pipelined else number
        client.send(wire.connect(client_id=f"single-{number}", props=[("session_expiry", number)]) + packets[:cut])
        client.expect(wire.CONNACK)
        client.send(packets[cut:])
        assert {client.recv().kind for _ in range(2)} == {wire.SUBACK, wire.PUBACK}
        connection = client.socket.connection
        until(connection.opened, "a stream is opened")
        assert on_stream(quic.Stream(connection, 1)).message().payload == b"there"
        client.quiet()


@pytest.mark.parametrize("qos, size, window", [(0, 64_000, 1000), (1, 64_000, 1000), (1, 4_000, 1000), (2, 64_000, 20)])
def test_an_urgent_message_overtakes_a_download(start, qos, size, window):
    listening = Listening(start)
    several = Several(listening, "vehicle", settings=quic.configuration(max_stream_data=1 << 24, max_data=1 << 25), props=[("receive_maximum", window)])
    download, commands, publisher = several.open(), several.open(), listening.broker.client("publisher")
    download.subscribe(("map", qos), props=[("user", ("quic-priority", "-50"))])
    commands.subscribe(("command", 1))
    payloads = [f"{number}".ljust(size).encode() for number in range(4_000_000 // size)]
    connection, take, overtaken_at = several.connection, several.connection.take, []

    def observe(event):
        if getattr(event, "stream_id", None) == commands.socket.number:
            overtaken_at.append(len(connection.received[download.socket.number]))
        take(event)

    # While its lock is held, the client is silent, as in a tunnel.
    with connection.changed:
        connection.take = observe
        publisher.publish_many([("map", payload) for payload in payloads], max(qos, 1))
        publisher.publish("command", b"unlock", 1)
        until(lambda: listening.broker.counter("messages.delivered") > len(payloads), "the command leaves the session's queue")
    assert commands.message().payload == b"unlock"
    assert overtaken_at[0] < 200_000
    assert download.payloads(len(payloads), 60) == payloads


def test_a_client_that_allows_no_streams_gets_messages_where_it_subscribed(listening):
    several = Several(listening, "several", settings=quic.configuration(streams=0))
    data = several.open()
    data.subscribe(("t", 1), props=[("user", ("quic-stream", "own"))])
    several.first.publish("t", b"here")
    assert data.message().payload == b"here"
    assert several.connection.opened() == []


@pytest.mark.variant
@pytest.mark.parametrize("qos, expiry", [(0, 0), (1, 0), (2, 0), (1, 100)], ids=["qos0", "qos1", "qos2", "stored"])
def test_a_stream_that_is_not_read_delays_no_other(start, qos, expiry, at_most):
    listening = Listening(start)
    settings = quic.configuration(max_stream_data=20_000, max_data=100_000_000)
    client = listening.dial(settings=settings)
    client.connect("client", props=[("session_expiry", expiry)])
    publisher = listening.client("publisher")
    slow, quick = on_stream(client.socket.connection.stream()), on_stream(client.socket.connection.stream())
    slow.subscribe(("slow", qos))
    quick.subscribe(("quick", qos))
    client.socket.connection.hold(slow.socket.number)
    # Three times what may wait for a client, and more messages than may be under way.
    sent, delays = 300, []
    for number in range(sent):
        publisher.publish("slow", f"{number}".ljust(10_000), qos)
        begun = time.monotonic()
        publisher.publish("quick", f"{number}", qos)
        assert quick.message().payload == f"{number}".encode()
        delays.append(time.monotonic() - begun)
    # Once it takes a moment to see that nobody reads.
    assert len([delay for delay in delays if delay > at_most(0.4)]) <= 2, sorted(delays)[-5:]
    client.socket.connection.go_on()
    if qos:
        assert [int(payload[:9]) for payload in slow.payloads(sent, 60)] == list(range(sent))
    else:
        dropped = int(listening.broker.counter("delivery.dropped.queue_full"))
        got = [int(payload[:9]) for payload in slow.payloads(sent - dropped, 60)]
        assert 100 <= len(got) and got == sorted(got)
    publisher.publish("slow", b"on", qos)
    assert slow.message().payload == b"on"
