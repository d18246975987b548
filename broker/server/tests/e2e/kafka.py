"""Apache Kafka on loopback, from the jars that `scripts/setup` installs. It knows the user `skein`."""

import contextlib
import shutil
import socket
import threading
import time

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient, NewTopic

import unpacked
from broker import HOST, free_port, until
from databases import SECRET, Server

JARS = unpacked.FOLDER.with_name("kafka") / "jars"
CLUSTER_ID = "c2tlaW4tdGVzdHMta2FmaQ"
REFUSAL = "Authentication failed"
PRODUCE = 0
DEADLINE_S = 120

# A small heap and only the quick compiler, because the server lives for seconds.
JAVA = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"]
JAVA += ["-Djava.io.tmpdir=.", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", "jars/*"]

# The security protocol of each listener. Clients of `RELAYED` are told the port of a `Relay`.
LISTENERS = {name: name for name in ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")}
LISTENERS |= {"RELAYED": "PLAINTEXT", "CONTROLLER": "PLAINTEXT"}


class Node(Server):
    """A broker and controller. `voters` has the controller port of each node, by its ID."""

    kind = "kafka"

    def __init__(self, number: int, voters: dict[int, int]) -> None:
        self.number, self.voters = number, voters
        super().__init__()

    def prepare(self) -> None:
        self.ports = {"PLAINTEXT": self.port, "SSL": self.tls_port, "CONTROLLER": self.voters[self.number]}
        self.ports |= {name: free_port() for name in LISTENERS if name not in self.ports}
        self.relay_port = free_port()
        # The user who runs it may be unable to reach the tools folder.
        shutil.copytree(JARS, self.folder / "jars")
        self.write("keystore.pem", "".join((self.folder / it).read_text() for it in ("server.key", "server.pem")))
        self.write("server.properties", "".join(f"{key}={value}\n" for key, value in self.settings().items()))
        users = [f"--add-scram=SCRAM-SHA-{bits}=[name=skein,password={SECRET}]" for bits in (256, 512)]
        self.run(*JAVA, "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", "server.properties", *users)

    def settings(self) -> dict:
        def addresses(ports: dict) -> str:
            return ",".join(f"{name}://{HOST}:{port}" for name, port in ports.items())

        settings = {
            "process.roles": "broker,controller",
            "node.id": self.number,
            "log.dirs": "data",
            "controller.quorum.voters": ",".join(f"{number}@{HOST}:{port}" for number, port in self.voters.items()),
            "controller.listener.names": "CONTROLLER",
            "listeners": addresses(self.ports),
            "advertised.listeners": addresses(self.ports | {"RELAYED": self.relay_port}),
            "listener.security.protocol.map": ",".join(f"{name}:{it}" for name, it in LISTENERS.items()),
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": "keystore.pem",
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            "offsets.topic.replication.factor": len(self.voters),
            # Less memory, fewer threads and shorter waits than the defaults.
            "offsets.topic.num.partitions": 1,
            "log.cleaner.dedupe.buffer.size": 1 << 22,
            "num.network.threads": 1,
            "num.io.threads": 2,
            "group.initial.rebalance.delay.ms": 0,
            "broker.heartbeat.interval.ms": 500,
            "broker.session.timeout.ms": 6000,
        }
        plain = f'org.apache.kafka.common.security.plain.PlainLoginModule required user_skein="{SECRET}";'
        scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
        for listener in ("sasl_plaintext", "sasl_ssl"):
            for mechanism, login in (("plain", plain), ("scram-sha-256", scram), ("scram-sha-512", scram)):
                settings[f"listener.name.{listener}.{mechanism}.sasl.jaas.config"] = login
        return settings

    def command(self) -> list[str]:
        return [*JAVA, "kafka.Kafka", "server.properties"]

    def is_ready(self) -> bool:
        # A node serves only once a majority runs, so `Kafka.wait` waits for all of them.
        return True


class Kafka:
    """A cluster. `port` is the plaintext port of its first node."""

    def __init__(self, size: int = 1) -> None:
        if not JARS.exists():
            pytest.skip("there is no Kafka: `scripts/setup test --ci` installs it")
        voters = {number: free_port() for number in range(1, size + 1)}
        self.nodes: dict[int, Node] = {}
        try:
            for number in voters:
                self.nodes[number] = Node(number, voters)
            self.port = self.nodes[1].port
            self.wait()
        except BaseException:
            self.remove()
            raise

    def hosts(self, listener: str = "PLAINTEXT") -> str:
        return ",".join(f"{HOST}:{node.ports[listener]}" for node in self.nodes.values())

    def client(self, kind, settings: dict | None = None):
        quiet = {"bootstrap.servers": self.hosts(), "log_level": 0, "reconnect.backoff.max.ms": 500}
        return kind(quiet | (settings or {}))

    def wait(self) -> None:
        """Waits until all nodes serve."""
        for node in self.nodes.values():
            until(lambda node=node: Server.is_ready(node), "Kafka listens", DEADLINE_S, pause=0.2)
        self.admin = self.client(AdminClient)
        until(lambda: len(self.metadata().brokers) == len(self.nodes), "all nodes serve", DEADLINE_S, pause=0.2)

    def metadata(self):
        return self.admin.list_topics(timeout=DEADLINE_S)

    def start(self) -> None:
        """Starts the nodes that were killed."""
        for node in self.nodes.values():
            if not node.process:
                node.start()
        self.wait()

    def stop(self) -> None:
        for node in self.nodes.values():
            node.stop()

    def remove(self) -> None:
        self.admin = None
        for node in self.nodes.values():
            node.remove()

    def create(self, topic: str, partitions: int = 4, config: dict | None = None, replicas: list | None = None) -> None:
        """`replicas` has the nodes of each partition, and is all nodes by default."""
        placement = {"replica_assignment": replicas} if replicas else {"replication_factor": len(self.nodes)}
        created = self.admin.create_topics([NewTopic(topic, partitions, config=config or {}, **placement)])
        created[topic].result(DEADLINE_S)
        # Each node learns of it by itself.
        for node in self.nodes.values():
            folders = [f"{topic}-{it}" for it in range(partitions) if not replicas or node.number in replicas[it]]
            paths = [node.folder / "data" / it for it in folders]
            until(lambda paths=paths: all(it.exists() for it in paths), "the node has the topic", DEADLINE_S)

    def partitions(self, topic: str) -> dict:
        return self.metadata().topics[topic].partitions

    def produce(self, topic: str, values: list[bytes], key: bytes, partitions: int = 1) -> None:
        """Deals the values to the first `partitions`."""
        errors, producer = [], self.client(confluent_kafka.Producer, {"enable.idempotence": True})
        for at, value in enumerate(values):
            producer.produce(topic, value, key, at % partitions, on_delivery=lambda error, _: errors.append(error))
        producer.flush(DEADLINE_S)
        assert errors == [None] * len(values)

    @contextlib.contextmanager
    def consumer(self, topic: str, group: str):
        """A client that is not a member of `group`, and the partitions of `topic`."""
        settings = {"group.id": group, "enable.auto.commit": False}
        settings |= {"enable.partition.eof": True, "fetch.wait.max.ms": 10}
        with contextlib.closing(self.client(confluent_kafka.Consumer, settings)) as consumer:
            yield consumer, [confluent_kafka.TopicPartition(topic, it, 0) for it in self.partitions(topic)]

    def records(self, topic: str) -> list[confluent_kafka.Message]:
        with self.consumer(topic, "test") as (consumer, partitions):
            consumer.assign(partitions)
            found, ends = [], set()
            while len(ends) < len(partitions):
                message = consumer.poll(DEADLINE_S)
                if not message.error():
                    found.append(message)
                elif message.error().code() == confluent_kafka.KafkaError._PARTITION_EOF:
                    ends.add(message.partition())
            return found

    def committed(self, topic: str, group: str) -> int:
        """The number of records that `group` has committed."""
        with self.consumer(topic, group) as (consumer, partitions):
            return sum(max(each.offset, 0) for each in consumer.committed(partitions, timeout=DEADLINE_S))

    def assignments(self, group: str) -> list[int]:
        """How many partitions each member of `group` has, in ascending order."""
        members = self.admin.describe_consumer_groups([group])[group].result(DEADLINE_S).members
        return sorted(len(it.assignment.topic_partitions) if it.assignment else 0 for it in members)


class Relay:
    """Delays each request to a node, and counts those that produce records."""

    def __init__(self, node: Node, delay_s: float) -> None:
        self.target, self.delay_s, self.produce_requests = (HOST, node.ports["RELAYED"]), delay_s, 0
        self.listener = socket.create_server((HOST, node.relay_port))
        self.hosts = f"{HOST}:{node.relay_port}"
        threading.Thread(target=self.accept, daemon=True).start()

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)

    def accept(self) -> None:
        with self.listener, contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(self.target) as server:
            threading.Thread(target=self.answer, args=(server, client), daemon=True).start()
            with client.makefile("rb") as requests:
                while size := requests.read(4):
                    request = requests.read(int.from_bytes(size))
                    self.produce_requests += int.from_bytes(request[:2]) == PRODUCE
                    time.sleep(self.delay_s)
                    server.sendall(size + request)

    def answer(self, server: socket.socket, client: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := server.recv(1 << 16):
                client.sendall(data)
