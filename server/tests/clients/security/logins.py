"""Logins and certificates, good and bad: the answer, and as whom the connection is served afterwards."""

import ssl
import time

import keys
import raw
import sasl
from administrator import acl
from protocol import Connection
from questions import named
from secured import BRIEF_MS
from summary import CLOSED, error

USERS = ("alice", "bob")
# Subjects as openssl takes them, and as Java writes them.
SUBJECTS = {
    "/OU=people/CN=Alice": "alice",
    "/C=DE/ST=Berlin/L=Berlin/O=Shop/OU=sales/CN=app": "CN=app,OU=sales,O=Shop,L=Berlin,ST=Berlin,C=DE",
    "/O=Shop, Inc./CN=a=b": r"CN=a\=b,O=Shop\, Inc.",
    "/CN=app #1": r"CN=app \#1",
    "/CN=Jürgen": "CN=Jürgen",
    "/DC=test/UID=7/CN=app/emailAddress=a@b": "1.2.840.113549.1.9.1=#1603614062,CN=app,UID=7,DC=test",
    "/CN=app+OU=sales": "CN=app+OU=sales",
}
PRINCIPALS = ("ANONYMOUS", "bob", "a=b,c", "CN=client", *SUBJECTS.values())


def name_principals(admin):
    """No request tells a client who it is. So each principal may see one name, and `who` asks which."""
    admin.acls(*(acl(name, "Describe", "topic", str(number)) for number, name in enumerate(PRINCIPALS)))


def who(connection):
    try:
        topics = connection.ask("Metadata", 12, Topics=named(map(str, range(len(PRINCIPALS)))), AllowAutoTopicCreation=False)["Topics"]
    except CLOSED:
        return "closed"
    seen = [PRINCIPALS[int(one["Name"])] for one in topics if error(one["ErrorCode"]) != "TOPIC_AUTHORIZATION_FAILED"]
    return f"served as {' and '.join(seen) or 'somebody else'}"


def outcome(connection, login, *arguments, **more):
    try:
        answer = login(connection, *arguments, **more)
    except CLOSED:
        return "closed"
    # People search for these messages, and some clients match them.
    said = [error(answer["ErrorCode"]), answer.get("ErrorMessage"), *sorted(answer.get("Mechanisms", []))]
    return f"{' '.join(filter(None, said))}{', for a time' if answer.get('SessionLifetimeMs') else ''}; {who(connection)}"


def passwords(broker):
    for mechanism, login in (("PLAIN", sasl.plain), ("SCRAM", sasl.scram)):
        yield mechanism, outcome(broker.connect(), login, "alice")
        yield f"{mechanism} over TLS", outcome(broker.connect("BOTH"), login, "alice")
        for user, more in (("alice", {"password": "wrong"}), ("nobody", {}), ("Alice", {}), ("", {})):
            yield f"{mechanism} of {user!r} {more or ''}".strip(), outcome(broker.connect(), login, user, **more)
        for other in ("alice", "admin"):
            yield f"{mechanism} of alice, acting as {other}", outcome(broker.connect(), login, "alice", acts_as=other)
    yield "PLAIN of nobody without a password", outcome(broker.connect(), sasl.plain, "nobody", "")
    yield "SCRAM-SHA-512", outcome(broker.connect(), sasl.scram, "alice", mechanism="SCRAM-SHA-512")
    yield "SCRAM of a name with escapes", outcome(broker.connect(), sasl.scram, "a=b,c")
    yield "SCRAM with an unknown extension", outcome(broker.connect(), sasl.scram, "alice", extensions=",some=thing")
    yield "SCRAM of a user as a token", outcome(broker.connect(), sasl.scram, "alice", extensions=",tokenauth=true")
    yield "SCRAM with another nonce", outcome(broker.connect(), sasl.scram, "alice", nonce="{own}")
    yield "SCRAM with its nonce twice, as librdkafka before 2.6.1", outcome(broker.connect(), sasl.scram, "alice", nonce="{own}{both}")


def tokens(broker):
    now = int(time.time())
    for about, token in {
        "good": {},
        "RS512": dict(header={"alg": "RS512"}),
        "a key with a zero before its modulus": dict(signer="padded"),
        "several audiences": dict(aud=["others", keys.AUDIENCE]),
        "expired": dict(iat=now - 7200, exp=now - 3600),
        "not valid yet": dict(nbf=now + 1800),
        "another audience": dict(aud="others"),
        "another issuer": dict(iss="another"),
        **{f"no {claim}": {claim: None} for claim in ("aud", "iss", "exp", "iat", "sub")},
        "an empty subject": dict(sub=""),
        "an unknown key": dict(signer="stranger"),
        "another key under a known id": dict(signer="stranger", header={"kid": "issuer"}),
        "unsigned": dict(header={"alg": "none"}),
        "the public key as a shared secret": dict(header={"alg": "HS256"}),
        "an unknown critical header": dict(header={"crit": ["odd"], "odd": 1}),
    }.items():
        yield f"OAUTHBEARER, {about}", outcome(broker.connect(), sasl.bearer, keys.token("alice", **token))
    for more in ({"acts_as": "alice"}, {"acts_as": "admin"}, {"extensions": "cluster=one\1"}):
        yield f"OAUTHBEARER {more}", outcome(broker.connect(), sasl.bearer, keys.token("alice"), **more)


def order(broker):
    def handshake(connection, mechanism="PLAIN", version=1):
        return connection.ask("SaslHandshake", version, Mechanism=mechanism)

    def unframed(connection, password):
        answer = handshake(connection, version=0)
        raw.ask(connection.peer, raw.framed(f"\0alice\0{password}".encode()))
        return answer

    yield "no login", who(broker.connect())
    for mechanism in ("GSSAPI", "plain", ""):
        yield f"a handshake for {mechanism!r}", outcome(broker.connect(), handshake, mechanism)
    for mechanism in ("PLAIN", "SCRAM-SHA-256", "OAUTHBEARER"):
        yield f"nonsense to {mechanism}", outcome(broker.connect(), sasl.begin, mechanism, "nonsense")
    yield "SaslAuthenticate without a handshake", outcome(broker.connect(), sasl.say, f"\0alice\0{sasl.password_of('alice')}")
    yield "SaslAuthenticate after a login", outcome(broker.login("alice"), sasl.say, f"\0bob\0{sasl.password_of('bob')}")
    yield "two handshakes", outcome(broker.connect(), lambda connection: handshake(connection) and handshake(connection))
    yield "a handshake where nobody logs in", outcome(broker.connect("TLS13"), handshake)
    yield "handshake v0", outcome(broker.connect(), unframed, sasl.password_of("alice"))
    yield "handshake v0, a wrong password", outcome(broker.connect(), unframed, "wrong")


def again(broker):
    cases = {
        "the same user": (sasl.plain, "alice"),
        "another user": (sasl.plain, "bob"),
        "a wrong password": (sasl.plain, "alice", "wrong"),
        "another mechanism": (sasl.scram, "alice"),
    }
    *connections, silent = [broker.login("alice", listener="BRIEF") for _ in range(len(cases) + 1)]
    time.sleep(BRIEF_MS / 1000 + 0.1)
    yield "a login that is over", who(silent)
    for connection, (about, login) in zip(connections, cases.items()):
        yield f"a second login, {about}", outcome(connection, *login)
    connection = broker.connect()
    sasl.scram(connection, "alice")
    broker.admin.do("AlterUserScramCredentials", 0, Deletions=[dict(Name="alice", Mechanism=1)])
    broker.admin.settle()
    yield "the connection of a deleted user", who(connection)
    yield "a login of a deleted user", outcome(broker.connect(), sasl.scram, "alice")


def certificates(broker):
    def shown(listener, identity=None, version=None):
        try:
            return who(Connection(broker.at[listener], keys.tls(identity, version)))
        except CLOSED:
            return "closed"

    for number, subject in enumerate(SUBJECTS):
        yield f"a certificate for {subject}", shown("MUTUAL", keys.identity(f"subject-{number}", subject))
    keys.identity("between", extensions="basicConstraints=critical,CA:true")
    versions = (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)
    for about, made in {
        **{f"with a key of {kind}": dict(kind=kind) for kind in keys.KINDS},
        "without extensions": dict(extensions=None),
        "for servers only": dict(extensions="extendedKeyUsage=serverAuth"),
        "that may sign others": dict(extensions="basicConstraints=CA:true"),
        "that has expired": dict(days=-1),
        "of another authority": dict(by=keys.authority("foreign")),
        "of another authority, without extensions": dict(by=keys.authority("foreign"), extensions=None),
        "that has expired, without extensions": dict(days=-1, extensions=None),
        "of an intermediate authority": dict(by=keys.certificate("between")),
        "that a client has signed": dict(by=keys.certificate("subject-0")),
        "that a client has signed, without extensions": dict(by=keys.certificate("subject-0"), extensions=None),
    }.items():
        identity = keys.identity(about, "/CN=client", **made)
        yield f"a certificate {about}", "; ".join(f"{version.name} {shown('MUTUAL', identity, version)}" for version in versions)
    foreign = keys.identity("foreigner", by=keys.authority("foreign"))
    for listener, wish in (("MUTUAL", "required"), ("TLS13", "requested"), ("TLS12", "none"), ("BOTH", "of SASL_SSL")):
        for about, identity in (("no", None), ("a good", keys.identity("client")), ("a foreign", foreign)):
            yield f"ssl.client.auth {wish}, {about} certificate", shown(listener, identity)
    for listener, version in zip(("TLS13", "TLS12"), versions):
        yield f"{version.name} where it is not enabled", shown(listener, version=version)


def answers(broker):
    name_principals(broker.admin)
    broker.admin.scram_users("alice", "a=b,c")
    for part in (passwords, tokens, order, again, certificates):
        yield from part(broker)
