"""Ringlog or Apache Kafka under the same security settings, with a listener of every kind."""

import os
import secrets
import shutil
import subprocess

import keys
import sasl
from administrator import Administrator, until
from broker import Broker, free_port
from places import BINARY, BUILT, HERE, JAVA, SCRATCH, properties, written
from protocol import Connection

SECURITY = "org.apache.kafka.common.security"
LISTENERS = {"LOGIN": "SASL_PLAINTEXT", "BOTH": "SASL_SSL", "BRIEF": "SASL_SSL", "MUTUAL": "SSL", "TLS12": "SSL", "TLS13": "SSL"}
# How long a login holds at the listener BRIEF.
BRIEF_MS = 2000
MECHANISMS = ("PLAIN", *sasl.HASHES, "OAUTHBEARER")
TOKEN_SECRET = secrets.token_hex(16)
PORTS_GIVEN = set()


def free_address():
    """Never the same twice: a cluster chooses some twenty before it binds the first."""
    while (port := free_port()) in PORTS_GIVEN:
        pass
    PORTS_GIVEN.add(port)
    return f"127.0.0.1:{port}"


def plain_users(users):
    known = " ".join(f'user_{user}="{sasl.password_of(user)}"' for user in ("admin", *users))
    return f'{SECURITY}.plain.PlainLoginModule required username="admin" password="{sasl.password_of("admin")}" {known};'


def common_settings(users):
    settings = {
        "node.id": 1,
        "listener.security.protocol.map": ",".join(f"{name}:{protocol}" for name, protocol in LISTENERS.items()),
        "inter.broker.listener.name": "LOGIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin",
        "sasl.enabled.mechanisms": ",".join(MECHANISMS),
        "sasl.oauthbearer.jwks.endpoint.url": "file://" + written("jwks.json", keys.key_set("issuer", "padded")),
        "sasl.oauthbearer.expected.audience": keys.AUDIENCE,
        "sasl.oauthbearer.expected.issuer": keys.ISSUER,
        "delegation.token.secret.key": TOKEN_SECRET,
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": keys.identity("broker"),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": keys.authority(),
        # Without a listener's name before it, it does not count for SASL_SSL (KIP-684).
        "ssl.client.auth": "required",
        "ssl.principal.mapping.rules": "RULE:^CN=([^,]*),OU=people$/$1/L,DEFAULT",
        "listener.name.tls12.ssl.client.auth": "none",
        "listener.name.tls12.ssl.enabled.protocols": "TLSv1.2",
        "listener.name.tls13.ssl.client.auth": "requested",
        "listener.name.tls13.ssl.enabled.protocols": "TLSv1.3",
        **{f"listener.name.brief.{mechanism.lower()}.connections.max.reauth.ms": BRIEF_MS for mechanism in MECHANISMS},
        "group.initial.rebalance.delay.ms": 0,
        "group.streams.initial.rebalance.delay.ms": 0,
        # The member of a group that the table asks about sends no heartbeats.
        **{f"group.{kind}.{bound}session.timeout.ms": 1_800_000 for kind in ("consumer", "share", "streams") for bound in ("", "max.")},
    }
    of_mechanisms = {
        "plain.sasl.jaas.config": plain_users(users),
        **{f"{name.lower()}.sasl.jaas.config": f"{SECURITY}.scram.ScramLoginModule required;" for name in sasl.HASHES},
        "oauthbearer.sasl.jaas.config": f"{SECURITY}.oauthbearer.OAuthBearerLoginModule required;",
        "oauthbearer.sasl.server.callback.handler.class": f"{SECURITY}.oauthbearer.OAuthBearerValidatorCallbackHandler",
    }
    for listener in ("login", "both", "brief"):
        settings |= {f"listener.name.{listener}.{name}": value for name, value in of_mechanisms.items()}
    return settings


class Secured:
    """A broker for the time of a `with`. `users` log in by PLAIN; a setting that is None is left out."""

    def __init__(self, name, users=("alice", "bob"), settings=None):
        self.data = os.path.join(SCRATCH, name)
        self.at = {listener: free_address() for listener in LISTENERS}
        self.listeners = ",".join(f"{listener}://{address}" for listener, address in self.at.items())
        self.settings = {name: value for name, value in (common_settings(users) | (settings or {})).items() if value is not None}

    def connect(self, listener="LOGIN", **more):
        return Connection(self.at[listener], None if listener == "LOGIN" else keys.tls(), **more)

    def login(self, user, **more):
        connection = self.connect(**more)
        answer = sasl.plain(connection, user)
        assert answer["ErrorCode"] == 0, f"{user} cannot log in: {answer}"
        return connection

    def __enter__(self):
        self.spawn()
        try:
            self.wait_ready()
            self.admin = Administrator(self.login("admin"))
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(self, *_):
        self.kill()
        shutil.rmtree(self.data, ignore_errors=True)


class Ringlog(Secured):
    def spawn(self, cores="0,1"):
        # Responses are compared with Kafka's without retries, so no partition may move after a topic grows or is deleted.
        settings = {"server.rebalance_cores": "false"} | self.settings
        self.broker = Broker(BINARY, self.data, cores, [f"{name}={value}" for name, value in settings.items()])
        self.broker.address = self.listeners
        self.broker.spawn()

    def wait_ready(self):
        self.broker.wait_ready()

    def kill(self):
        self.broker.kill()


class Kafka(Secured):
    """The release that the performance lab compares with."""

    PEER = os.path.normpath(os.path.join(HERE, "../../../../perf/peers/kafka"))
    JARS = os.path.join(BUILT, "security-kafka")

    def _fetch(self):
        wanted, stamp = os.path.join(self.PEER, "pom.xml"), os.path.join(self.JARS, "pom.xml")
        if not os.path.exists(stamp) or open(stamp).read() != open(wanted).read():
            shutil.rmtree(self.JARS, ignore_errors=True)
            goal = ["dependency:copy-dependencies", "-DincludeScope=runtime", f"-DoutputDirectory={self.JARS}"]
            subprocess.run(["mvn", "--quiet", "--batch-mode", "-f", wanted, *goal], check=True)
            shutil.copy(wanted, stamp)

    def spawn(self):
        self._fetch()
        controller = free_address()
        own = {
            "process.roles": "broker,controller",
            "log.dirs": self.data,
            "listeners": f"{self.listeners},CONTROLLER://{controller}",
            "listener.security.protocol.map": self.settings["listener.security.protocol.map"] + ",CONTROLLER:SASL_PLAINTEXT",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.bootstrap.servers": controller,
            "sasl.mechanism.controller.protocol": "PLAIN",
            "listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
            "listener.name.controller.plain.sasl.jaas.config": plain_users(()),
            "controller.quorum.append.linger.ms": 1,
            "num.network.threads": 1,
            "transaction.state.log.min.isr": 1,
            "share.coordinator.state.topic.min.isr": 1,
        }
        for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic"):
            own |= {f"{topic}.replication.factor": 1, f"{topic}.num.partitions": 1}
        file = properties("kafka.properties", self.settings | own)
        allowed = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={self.settings['sasl.oauthbearer.jwks.endpoint.url']}"
        java = [*JAVA, allowed, f"-Dlog4j2.configurationFile={self.PEER}/log4j2.xml", "-cp", f"{self.JARS}/*"]
        log = {"stdout": open(self.data + ".log", "w"), "stderr": subprocess.STDOUT}
        # Any 16 bytes in base64 name a cluster.
        storage = ["kafka.tools.StorageTool", "format", "-t", "cmluZ2xvZy10ZXN0LTAwMQ", "-c", file, "--standalone"]
        subprocess.run([*java, *storage], check=True, **log)
        self.process = subprocess.Popen([*java, "kafka.Kafka", file], **log)

    def wait_ready(self):
        def is_ready():
            assert self.process.poll() is None, f"Kafka ended: see {self.data}.log"
            return "Kafka Server started" in open(self.data + ".log").read()

        until("Kafka has started", is_ready, seconds=180)

    def kill(self):
        self.process.kill()
        self.process.wait()
