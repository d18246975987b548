"""Databases and directories that know clients. Each is run by the tests themselves, with a folder and ports of its own, as
somebody who may do nothing else; no service of the system is touched.

All of them know the same: `alice` with a rule for what she publishes, `root` whom no rule binds, and `bob`, who has no rules.
"""

import hashlib
import os
import pwd
import shutil
import socket
import subprocess
import tempfile
from pathlib import Path

import pymongo
import pytest
import transports
import unpacked
from broker import HOST, free_port, until

PASSWORDS = {"alice": "open sesame", "bob": "b'uild\"er", "root": "toor"}
SECRET = "what only the broker knows"
SALT = "NaCl"
UNPRIVILEGED = "nobody"


def digest(name) -> str:
    return hashlib.sha256((SALT + PASSWORDS[name]).encode()).hexdigest()


def hashed(name) -> str:
    """A hash that says what it is."""
    return f"$sha256$prefix${SALT}${digest(name)}"


class Server:
    """A process and its folder. `port` speaks plainly and `tls_port` TLS; they are the same if one does both. One that is `strict` wants
    certificates of those who speak TLS."""

    def __init__(self, strict=False):
        self.strict = strict
        self.folder = Path(tempfile.mkdtemp(prefix=f"skein-{self.kind}-"))
        self.port, self.tls_port = free_port(), free_port()
        (self.folder / "secret").write_text(SECRET)
        for name in ("server.pem", "server.key", "ca.pem"):
            shutil.copy(transports.certificates() / name, self.folder)
        self.environment = {"PATH": os.environ["PATH"] + ":/usr/sbin", "HOME": str(self.folder), "LC_ALL": "C.UTF-8"}
        self.identity = {}
        if os.getuid() == 0:
            self.identity = {"user": UNPRIVILEGED, "group": pwd.getpwnam(UNPRIVILEGED).pw_gid, "extra_groups": []}
        self.process = None
        try:
            self.prepare()
            self.start()
        except BaseException:
            Server.remove(self)
            raise

    def write(self, name, text) -> str:
        (self.folder / name).write_text(text)
        return str(self.folder / name)

    def own(self):
        """Gives the folder to whoever runs the server."""
        if self.identity:
            for path in [self.folder, *self.folder.rglob("*")]:
                os.chown(path, pwd.getpwnam(UNPRIVILEGED).pw_uid, self.identity["group"])

    def run(self, *command, **more):
        """Runs a command to its end."""
        self.own()
        ran = subprocess.run([unpacked.program(command[0]), *command[1:]], cwd=self.folder, env=self.environment, capture_output=True, text=True, timeout=60, **self.identity, **more)
        assert ran.returncode == 0, f"{command[0]} ended with {ran.returncode}:\n{ran.stdout}{ran.stderr}"

    def start(self):
        self.own()
        name, *arguments = self.command()
        with open(self.folder / "log", "ab") as log:
            self.process = subprocess.Popen([unpacked.program(name), *arguments], cwd=self.folder, env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, **self.identity)
        until(self.is_ready, f"{self.kind} serves", 30, pause=0.05)

    def is_ready(self):
        assert self.process.poll() is None, (self.folder / "log").read_text(errors="replace")
        try:
            socket.create_connection((HOST, self.port), 1).close()
        except OSError:
            return False
        return True

    def stop(self):
        """Ends the process at once, as if its machine were gone."""
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None

    def remove(self):
        self.stop()
        shutil.rmtree(self.folder, ignore_errors=True)

    def place(self, tls) -> dict:
        """How the broker finds a database."""
        port, host = (self.tls_port, "localhost") if tls else (self.port, HOST)
        found = {"server": f"{host}:{port}", "username": "skein", "password_file": str(self.folder / "secret")}
        if tls:
            found |= {"ssl": True, "cacertfile": str(transports.certificates() / "ca.pem")}
        return found

    def authenticator(self, tls=False, **more) -> dict:
        return {"backend": self.kind, "database": self.place(tls) | more} | self.timeout()

    def source(self, tls=False, **more) -> dict:
        return {"type": self.kind, "database": self.place(tls) | more} | self.timeout()

    def timeout(self) -> dict:
        """A SCRAM login takes an unoptimised driver up to 0.2 s of CPU time, at a low priority. A saturated machine needs a long timeout for that."""
        return {"questions": {"timeout": "8s"}} if self.kind in ("postgresql", "mongodb") else {}


def quoted(text) -> str:
    return "'" + text.replace("'", "''") + "'"


def tables(text="VARCHAR(255)") -> list:
    """What both databases with SQL hold, one statement each."""
    rows = ", ".join(f"({quoted(name)}, {quoted(hashed(name))}, {quoted(digest(name))}, '{SALT}', {int(name == 'root')})" for name in PASSWORDS)
    return [
        f"CREATE TABLE mqtt_user (username {text} PRIMARY KEY, password_hash {text}, digest {text}, salt {text}, is_superuser SMALLINT)",
        f"INSERT INTO mqtt_user VALUES {rows}",
        f"CREATE TABLE mqtt_acl (id INT PRIMARY KEY, username {text}, permission {text}, action {text}, topic {text}, qos {text}, retain SMALLINT)",
        "INSERT INTO mqtt_acl VALUES (1, 'alice', 'deny', 'publish', 'up/c/secret', NULL, NULL), (2, 'alice', 'allow', 'all', 'up/${clientid}/#', '0,1', NULL)",
    ]


class PostgreSql(Server):
    kind = "postgresql"

    def prepare(self):
        self.tls_port = self.port
        self.programs = Path(unpacked.program("initdb")).parent
        self.run(self.programs / "initdb", "-D", "data", "-U", "skein", "--pwfile", "secret", "--auth", "scram-sha-256", "--no-sync", "-E", "UTF8")
        if self.strict:
            self.write("data/pg_hba.conf", "hostssl all all all scram-sha-256 clientcert=verify-ca\n")
        self.run(self.programs / "postgres", "--single", "-D", "data", "postgres", input="\n".join(tables("TEXT")) + "\n")

    def command(self):
        settings = {"port": self.port, "listen_addresses": HOST, "unix_socket_directories": self.folder, "fsync": "off"}
        settings |= {"ssl": "on", "ssl_cert_file": self.folder / "server.pem", "ssl_key_file": self.folder / "server.key", "ssl_ca_file": self.folder / "ca.pem"}
        return [self.programs / "postgres", "-D", "data", *(f"--{name}={value}" for name, value in settings.items())]

    def is_ready(self):
        # It listens before it has made good what its sudden end left behind, and refuses everybody until then.
        asked = [self.programs / "pg_isready", "--quiet", "--host", HOST, "--port", str(self.port)]
        return super().is_ready() and subprocess.run(asked, check=False).returncode == 0

    def place(self, tls):
        return super().place(tls) | {"name": "postgres"}

    def execute(self, statements):
        connection = f"host={HOST} port={self.port} user=skein dbname=postgres password='{SECRET}' sslmode=disable"
        self.run(self.programs / "psql", "--no-psqlrc", connection, "--command", statements)


class MySql(Server):
    kind = "mysql"

    def initialize(self):
        self.base = unpacked.root_of("mariadbd") / "usr"
        name = "mariadb" if (self.base / "share/mariadb/mariadb_system_tables.sql").exists() else "mysql"
        # What mariadb-install-db does, without the programs of other packages that it calls.
        parts = [(self.base / f"share/{name}/{name}_{part}.sql").read_text() for part in ("system_tables", "performance_tables", "system_tables_data")]
        begin = "CREATE DATABASE IF NOT EXISTS mysql;\nUSE mysql;\nSET @auth_root_socket=NULL;\n"
        self.run("mariadbd", "--no-defaults", "--bootstrap", f"--basedir={self.base}", f"--datadir={self.folder}/data", f"--tmpdir={self.folder}", input=begin + "\n".join(parts))

    def prepare(self):
        self.tls_port = self.port
        (self.folder / "data").mkdir()
        self.initialize()
        user = f"CREATE USER skein@'%' IDENTIFIED BY {quoted(SECRET)}" + " REQUIRE X509" * self.strict
        bits = ["CREATE TABLE bit_user (username TEXT, password_hash TEXT, is_superuser BIT(1))", "INSERT INTO bit_user SELECT username, password_hash, is_superuser FROM mqtt_user"]
        self.write("setup.sql", ";\n".join(["CREATE DATABASE IF NOT EXISTS mqtt CHARACTER SET utf8mb4", "USE mqtt", *tables(), *bits, user, "GRANT SELECT ON mqtt.* TO skein@'%'", ""]))
        self.write("nothing.sql", "")
        self.setup = "setup.sql"

    def command(self):
        return ["mariadbd", "--no-defaults", f"--basedir={self.base}", *self.options()]

    def options(self):
        setup, self.setup = self.setup, "nothing.sql"
        settings = {"datadir": self.folder / "data", "port": self.port, "bind-address": HOST, "socket": self.folder / "socket", "init-file": self.folder / setup}
        settings |= {"ssl-cert": self.folder / "server.pem", "ssl-key": self.folder / "server.key", "ssl-ca": self.folder / "ca.pem"}
        # Commits are written but not synced: tests kill the server, also right after its set-up.
        settings |= {"innodb-flush-log-at-trx-commit": 2, "skip-name-resolve": 1}
        # A starting server deletes all temporary tables in this directory, including those of other servers.
        settings["tmpdir"] = self.folder
        return [f"--{name}={value}" for name, value in settings.items()]

    def is_ready(self):
        # It listens before it has run the init file, and sends its greeting only afterwards.
        if not super().is_ready():
            return False
        with socket.create_connection((HOST, self.port), 30) as stream:
            return bool(stream.recv(1024))

    def place(self, tls):
        return super().place(tls) | {"name": "mqtt"}


class OracleMySql(MySql):
    """MySQL itself, where `MySql` is MariaDB."""

    has_own_certificate = False

    def __init__(self, strict=False):
        tool = shutil.which("ibd2sdi", path=f"{unpacked.FOLDER.parent}/mysql/bin:{os.environ['PATH']}")
        if not tool:
            pytest.skip("there is no MySQL, and was no micromamba to install it with")
        self.program = shutil.which("mysqld", path=f"{Path(tool).parent}:/usr/sbin")
        super().__init__(strict)

    def initialize(self):
        # It may be installed where only this user can look.
        self.identity = {}
        self.run(*self.mysqld(), "--initialize-insecure")

    def mysqld(self):
        settings = {"datadir": self.folder / "data", "tmpdir": self.folder, "user": pwd.getpwuid(os.getuid()).pw_name}
        settings |= {"innodb-redo-log-capacity": "8M", "innodb-doublewrite": "OFF", "innodb-flush-method": "nosync", "performance-schema": "OFF"}
        return [self.program, "--no-defaults", "--skip-log-bin", *(f"--{name}={value}" for name, value in settings.items())]

    def command(self):
        options = [it for it in self.options() if not (self.has_own_certificate and it.startswith("--ssl-"))]
        return [*self.mysqld(), "--mysqlx=OFF", *options]


class Redis(Server):
    kind = "redis"

    def prepare(self):
        users = [("HSET", f"mqtt_user:{name}", "password_hash", hashed(name), "is_superuser", str(int(name == "root"))) for name in PASSWORDS]
        rules = ("HSET", "mqtt_acl:alice", "up/${clientid}/#", '{"action": "all", "qos": [0, 1]}')
        # The same users as others have them: a plain string for each, with the hash or with the password itself.
        users += [("SET", f"mqtt_hash:{name}", hashed(name)) for name in PASSWORDS]
        users += [("SET", f"mqtt_word:{name}", password) for name, password in PASSWORDS.items()]
        own = ("ACL", "SETUSER", "skein", "on", f">{SECRET}", "~mqtt_*", "+@read", "+@connection")
        # Who has no name needs the password, too.
        self.commands = [own, *users, rules, ("ACL", "SETUSER", "default", "resetpass", f">{SECRET}")]

    def command(self):
        settings = {"port": self.port, "bind": HOST, "save": "", "tls-port": self.tls_port, "tls-auth-clients": "yes" if self.strict else "no"}
        settings |= {"tls-cert-file": "server.pem", "tls-key-file": "server.key", "tls-ca-cert-file": "ca.pem"}
        return ["redis-server", *(word for name, value in settings.items() for word in (f"--{name}", str(value)))]

    def start(self):
        super().start()
        # It keeps nothing, so it is told each time.
        with socket.create_connection((HOST, self.port), 10) as stream:
            for command in self.commands:
                words = [word.encode() for word in command]
                stream.sendall(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words))
                assert stream.recv(100)[:1] in b"+:", command


SCHEMA = """
attributetype ( 1.3.6.1.4.1.32473.1.1 NAME 'isSuperuser' EQUALITY booleanMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.7 SINGLE-VALUE )
attributetype ( 1.3.6.1.4.1.32473.1.2 NAME 'mqttPublishTopic' EQUALITY caseExactMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 )
attributetype ( 1.3.6.1.4.1.32473.1.3 NAME 'mqttSubscriptionTopic' EQUALITY caseExactMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 )
attributetype ( 1.3.6.1.4.1.32473.1.4 NAME 'mqttPubSubTopic' EQUALITY caseExactMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 )
attributetype ( 1.3.6.1.4.1.32473.1.5 NAME 'mqttAclRule' EQUALITY caseExactMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 )
objectclass ( 1.3.6.1.4.1.32473.2.1 NAME 'mqttUser' SUP top AUXILIARY
    MAY ( isSuperuser $ mqttPublishTopic $ mqttSubscriptionTopic $ mqttPubSubTopic $ mqttAclRule ) )
"""


class Ldap(Server):
    kind = "ldap"

    def prepare(self):
        (self.folder / "data").mkdir()
        root = unpacked.root_of("slapd")
        schemas = "".join(f"include {root}/etc/ldap/schema/{name}.schema\n" for name in ("core", "cosine", "inetorgperson"))
        self.write(
            "slapd.conf",
            f"""{schemas}{SCHEMA}
modulepath {root}/usr/lib/ldap
moduleload back_mdb
TLSCertificateFile {self.folder}/server.pem
TLSCertificateKeyFile {self.folder}/server.key
TLSCACertificateFile {self.folder}/ca.pem
TLSVerifyClient {"demand" if self.strict else "never"}
database mdb
suffix "dc=example"
directory {self.folder}/data
access to attrs=userPassword by dn.exact="cn=skein,dc=example" read by anonymous auth by * none
access to * by dn.exact="cn=skein,dc=example" read by * none
""",
        )
        entries = ["dn: dc=example\nobjectClass: domain\ndc: example\n"]
        entries.append(f"dn: cn=skein,dc=example\nobjectClass: applicationProcess\nobjectClass: simpleSecurityObject\ncn: skein\nuserPassword: {SECRET}\n")
        for name, password in PASSWORDS.items():
            entry = f"dn: uid={name},dc=example\nobjectClass: inetOrgPerson\nobjectClass: mqttUser\nuid: {name}\ncn: {name}\nsn: {name}\nuserPassword: {password}\n"
            if name == "root":
                entry += "isSuperuser: TRUE\nuserPassword: $econd\n"
            if name == "alice":
                entry += "mqttPubSubTopic: up/${clientid}/#\n"
            entries.append(entry)
        self.run("slapadd", "-f", "slapd.conf", "-l", self.write("entries.ldif", "\n".join(entries)))

    def command(self):
        return ["slapd", "-d", "0", "-f", "slapd.conf", "-h", f"ldap://{HOST}:{self.port} ldaps://{HOST}:{self.tls_port}"]

    def place(self, tls):
        """`tls`: `starttls`, or anything else that is true for TLS from the start."""
        found = {"url": f"ldap://{HOST}:{self.port}", "username": "cn=skein,dc=example", "password_file": str(self.folder / "secret"), "base_dn": "dc=example"}
        if tls == "starttls":
            found |= {"url": f"ldap://localhost:{self.port}", "starttls": True}
        elif tls:
            found |= {"url": f"ldaps://localhost:{self.tls_port}"}
        return found | ({"cacertfile": str(transports.certificates() / "ca.pem")} if tls else {})

    def authenticator(self, tls=False, **more):
        return {"backend": "ldap", "ldap": self.place(tls) | more}

    def source(self, tls=False, **more):
        return {"type": "ldap", "ldap": self.place(tls) | more}


def mongod() -> str:
    """The program, from wherever `scripts/setup` has put it."""
    program = shutil.which("mongod", path=f"{os.environ['PATH']}:{os.environ.get('TOOLS', '')}/mongodb/bin")
    return program or pytest.skip("there is no mongod, and was no micromamba to install it with")


class MongoDb(Server):
    kind = "mongodb"

    def __init__(self, strict=False):
        self.program = mongod()
        super().__init__(strict)

    def prepare(self):
        # It may be installed where only we can look.
        self.identity = {}
        self.tls_port = self.port
        (self.folder / "data").mkdir()
        both = self.write("both.pem", "".join((self.folder / name).read_text() for name in ("server.pem", "server.key")))
        tls = (f"--tlsCertificateKeyFile={both}", f"--tlsCAFile={transports.certificates() / 'ca.pem'}")
        self.more = ("--tlsMode=preferTLS", *tls) + ("--tlsAllowConnectionsWithoutCertificates",) * (not self.strict)
        self.start()
        self.fill()
        self.stop()
        self.more += ("--auth",)

    def client(self, **more):
        return pymongo.MongoClient(HOST, self.port, directConnection=True, serverSelectionTimeoutMS=20_000, **more)

    def fill(self, members=1):
        # Its end will be sudden, so all has to be on the disk.
        with self.client(w=members, journal=True) as client:
            client.admin.command("createUser", "skein", pwd=SECRET, roles=[{"role": "read", "db": "mqtt"}], writeConcern={"w": members})
            client.admin.command("createUser", "admin", pwd=SECRET, roles=["root"], writeConcern={"w": members})
            # Capitals mean nothing here to those who don't say otherwise.
            for name in ("mqtt_user", "mqtt_acl"):
                client.mqtt.create_collection(name, collation={"locale": "en", "strength": 1})
            client.mqtt.mqtt_user.insert_many({"username": name, "password_hash": hashed(name), "is_superuser": name == "root", "since": 2026} for name in PASSWORDS)
            client.mqtt.devices.insert_one({"id": "c-1", "password_hash": digest("alice"), "salt": SALT})
            client.mqtt.mqtt_acl.insert_many(
                [
                    {"username": "alice", "permission": "deny", "action": "publish", "topics": ["up/c/secret"]},
                    {"username": "alice", "permission": "allow", "action": "all", "topics": ["up/${clientid}/#"], "qos": [0, 1]},
                ]
            )

    def command(self):
        settings = {"dbpath": "data", "port": self.port, "bind_ip": HOST, "wiredTigerCacheSizeGB": 0.25}
        return [self.program, "--nounixsocket", *(f"--{name}={value}" for name, value in settings.items()), *self.more]

    def place(self, tls):
        return super().place(tls) | {"name": "mqtt"}


class MongoMember(MongoDb):
    """One of several that hold the same, once one of them has been told of the others."""

    more = ("--replSet=rs",)

    def prepare(self):
        self.identity = {}
        (self.folder / "data").mkdir()

    def lead(self, others):
        members = [{"_id": number, "host": f"{HOST}:{member.port}", "priority": 1 + (member is self)} for number, member in enumerate([self, *others])]
        with self.client() as client:
            client.admin.command("replSetInitiate", {"_id": "rs", "members": members})
            until(lambda: client.admin.command("hello")["isWritablePrimary"], "it leads", 30)
        self.fill(len(members))


KINDS = {server.kind: server for server in (PostgreSql, MySql, Redis, MongoDb, Ldap)}
