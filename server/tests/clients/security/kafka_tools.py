"""Kafka's own tools against a secured broker, and key stores as keytool makes them."""

import os
import re
import subprocess

import jvm
import keys
import sasl
from administrator import acl
from places import BUILT, SCRATCH, properties
from secured import SECURITY, Ringlog

STORE_PASSWORD = "of-the-store"


def keytool(kind, path, *arguments, stdin=""):
    command = ["keytool", "-J-XX:TieredStopAtLevel=1", *arguments, "-keystore", path, "-storetype", kind, "-storepass", STORE_PASSWORD]
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, f"keytool {arguments[0]}: {done.stdout}{done.stderr}"
    return done.stdout


def stores(kind):
    """The settings for a key store and a trust store. The key store holds the authority too, as guides to Kafka have it."""
    own, trusted = (os.path.join(SCRATCH, f"{name}.{kind}") for name in ("keystore", "truststore"))
    # Only in JKS can a key have a password of its own.
    password = "of-the-key" if kind == "JKS" else STORE_PASSWORD
    entry = ["-alias", "localhost", "-keypass", password]
    keytool(kind, own, "-genkeypair", *entry, "-keyalg", "RSA", "-keysize", "2048", "-dname", "CN=localhost, OU=ops")
    for path in (own, trusted):
        keytool(kind, path, "-importcert", "-noprompt", "-alias", "authority", "-file", keys.authority())
    keytool(kind, own, "-importcert", *entry, stdin=keys.signed(keytool(kind, own, "-certreq", *entry).encode(), keys.LOOPBACK))
    settings = {"ssl.key.password": password}
    for store, path in (("keystore", own), ("truststore", trusted)):
        settings |= {f"ssl.{store}.type": kind, f"ssl.{store}.location": path, f"ssl.{store}.password": STORE_PASSWORD}
    return settings


class Tools:
    """The tools with one --command-config."""

    def __init__(self, address, settings):
        self.address, self.settings = address, settings

    def __call__(self, main, arguments, *patterns, fails=False, stdin=""):
        command = jvm.command(BUILT, jvm.TOOLS + main, "--bootstrap-server", self.address)
        command += ["--command-config", properties("client.properties", self.settings), *arguments.split()]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=120)
        said = done.stdout + done.stderr
        assert (done.returncode != 0) == fails, f"{main} {arguments} exited {done.returncode}: {said!r:.500}"
        for pattern in patterns:
            assert re.search(pattern, said, re.M), f"{main} {arguments} does not say `{pattern}`: {said!r:.500}"
        return said


def logged_in(broker, user, password, mechanism="SCRAM-SHA-512", more=""):
    module = "plain.PlainLoginModule" if mechanism == "PLAIN" else "scram.ScramLoginModule"
    settings = {
        "security.protocol": "SASL_SSL",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": keys.authority(),
        "sasl.mechanism": mechanism,
        "sasl.jaas.config": f'{SECURITY}.{module} required username="{user}" password="{password}" {more};',
    }
    return Tools(broker.at["BOTH"], settings)


def key_stores():
    for kind in ("JKS", "PKCS12"):
        settings = stores(kind)
        with Ringlog(kind, settings=settings | {"super.users": "User:admin;User:CN=localhost,OU=ops"}) as broker:
            Tools(broker.at["MUTUAL"], settings | {"security.protocol": "SSL"})("TopicCommand", "--create --topic orders", "Created")


def users_and_acls():
    with Ringlog("tools") as broker:
        broker.admin.topics("orders", "salaries")
        admin, erin = logged_in(broker, "admin", sasl.password_of("admin"), "PLAIN"), logged_in(broker, "erin", "hers")
        user, client = "--entity-type users --entity-name erin", "--entity-type clients --entity-default"
        admin("ConfigCommand", f"{user} --alter --add-config SCRAM-SHA-512=[iterations=8192,password=hers]")
        admin("ConfigCommand", f"{user} --alter --add-config producer_byte_rate=1000000,request_percentage=50")
        admin("ConfigCommand", f"{user} --describe", "SCRAM-SHA-512=iterations=8192", "producer_byte_rate=1000000", "request_percentage=50")
        for entity, amount in ((f"{user} {client}", "consumer_byte_rate=2000000"), ("--ip 127.0.0.1", "connection_creation_rate=500")):
            admin("ConfigCommand", f"{entity} --alter --add-config {amount}")
            admin("ConfigCommand", f"{entity} --describe", amount)
        hers = "--allow-principal User:erin --producer --consumer --topic ord --group shop --resource-pattern-type prefixed"
        admin("AclCommand", f"--add {hers}")
        admin("AclCommand", "--list --topic orders --resource-pattern-type match", "name=ord, patternType=PREFIXED", "User:erin.*WRITE")
        erin("ConsoleProducer", "--topic orders", stdin="an order\n")
        erin("consumer.ConsoleConsumer", "--topic orders --group shop --from-beginning --max-messages 1", "^an order$")
        assert "salaries" not in erin("TopicCommand", "--list", "^orders$"), "erin sees a topic that is not hers"
        erin("AclCommand", "--list", "ClusterAuthorizationException", fails=True)
        admin("AclCommand", f"--remove --force {hers}")
        assert "orders" not in erin("TopicCommand", "--list"), "erin sees a topic without an ACL"
        admin("ConfigCommand", f"{user} --alter --delete-config SCRAM-SHA-512")
        erin("TopicCommand", "--list", "invalid credentials", fails=True)


def delegation_tokens():
    with Ringlog("token-tool") as broker:
        broker.admin.topics("orders", "salaries")
        broker.admin.acls(acl("alice", "Describe", "topic", "orders"))
        alice, bob = (logged_in(broker, user, sasl.password_of(user), "PLAIN") for user in ("alice", "bob"))
        row = r"(?m)^(\S+) +(\S{80,}) +User:alice"
        created = alice("DelegationTokenCommand", "--create --max-life-time-period -1 --renewer-principal User:bob", row)
        token, hmac = re.search(row, created).groups()
        holder = logged_in(broker, token, hmac, more='tokenauth="true"')
        assert "salaries" not in holder("TopicCommand", "--list", "^orders$"), "a token sees more than its owner"
        bob("DelegationTokenCommand", "--describe --owner-principal User:alice", re.escape(token))
        bob("DelegationTokenCommand", f"--renew --renew-time-period -1 --hmac {hmac}", "Completed renew")
        alice("DelegationTokenCommand", f"--expire --expiry-time-period -1 --hmac {hmac}", "Completed expire")
        holder("TopicCommand", "--list", "invalid credentials", fails=True)
