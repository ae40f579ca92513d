"""Delegation tokens: who may create, see, renew and end which, and as whom their holder is served."""

import time

import keys
import sasl
from administrator import acl
from logins import name_principals, outcome, who
from protocol import Connection
from summary import asked, summary

USERS = ("alice", "bob", "renewer", "creator", "describer", "watcher", "operator")
HOUR_MS = 3_600_000


def user(name, kind="User"):
    return dict(PrincipalType=kind, PrincipalName=name)


def hours(answer, token):
    """The times of an answer, from the token's issue on."""
    fields = [field for field in ("ExpiryTimestampMs", "MaxTimestampMs") if field in answer and not answer["ErrorCode"]]
    return summary(answer) + "".join(f" {field} {round((answer[field] - token['IssueTimestampMs']) / HOUR_MS)} h" for field in fields)


class Tokens:
    def __init__(self, broker):
        self.broker = broker

    def ask(self, asker, verb, version, **fields):
        """`asker` is a user's name or a connection."""
        connection = self.broker.login(asker) if isinstance(asker, str) else asker
        answer = connection.ask(f"{verb}DelegationToken", version, **fields)
        self.broker.admin.settle()
        return answer

    def create(self, asker, owner=None, version=3, **more):
        fields = dict(OwnerPrincipalType=owner and "User", OwnerPrincipalName=owner, MaxLifetimeMs=-1) | more
        return self.ask(asker, "Create", version, **fields)

    def renew(self, asker, token, ms):
        return hours(self.ask(asker, "Renew", 2, Hmac=token["Hmac"], RenewPeriodMs=ms), token)

    def expire(self, asker, token, ms):
        return hours(self.ask(asker, "Expire", 2, Hmac=token["Hmac"], ExpiryTimePeriodMs=ms), token)

    def login(self, token, **more):
        return outcome(self.broker.connect(), sasl.delegated, token, **more)


def life(broker, tokens):
    token = tokens.create("creator", "alice", Renewers=[user("renewer")])
    yield "creator creates one for alice", hours(token, token)
    broker.admin.acls(acl("watcher", "Describe", "token", token["TokenId"]))
    for name in (*USERS, "admin"):
        yield f"{name} describes", asked(broker.login(name), "DescribeDelegationToken", 3, Owners=None)
        yield f"{name} renews for 2 h", tokens.renew(name, token, 2 * HOUR_MS)
        yield f"{name} lets it end in 3 h", tokens.expire(name, token, 3 * HOUR_MS)
    for owners in ([], ["alice"], ["bob"], ["renewer"], ["creator"]):
        yield f"admin describes those of {owners}", asked(broker.admin, "DescribeDelegationToken", 3, Owners=list(map(user, owners)))
    for ms in (-1, 48 * HOUR_MS, 2**63 - 1):
        yield f"alice renews for {ms} ms", tokens.renew("alice", token, ms)
    yield "alice lets it end after its longest life", tokens.expire("alice", token, 1000 * HOUR_MS)
    for mechanism in sasl.HASHES:
        yield f"a login by {mechanism}", tokens.login(token, mechanism=mechanism)
    yield "a login with a wrong HMAC", tokens.login(token | {"Hmac": b"wrong"})
    yield "a login that does not say tokenauth", tokens.login(token, extensions="")
    holder = broker.connect()
    sasl.delegated(holder, token)
    for about, connection in (("its holder", holder), ("ANONYMOUS", broker.connect("TLS13"))):
        yield f"{about} creates", summary(tokens.create(connection))
        yield f"{about} describes", asked(connection, "DescribeDelegationToken", 3, Owners=None)
        yield f"{about} renews", tokens.renew(connection, token, HOUR_MS)
        yield f"{about} ends it", tokens.expire(connection, token, -1)
    yield "alice ends it", tokens.expire("alice", token, -1)
    yield "the holder's connection after that", who(holder)
    yield "a login after that", tokens.login(token)
    yield "alice renews after that", tokens.renew("alice", token, HOUR_MS)
    yield "alice ends it again", tokens.expire("alice", token, -1)


def creations(broker, tokens):
    for name in ("alice", "bob", "describer", "operator", "admin"):
        yield f"{name} creates one for alice", summary(tokens.create(name, "alice"))
    for more in (
        {"version": 1},
        {"owner": ""},
        {"Renewers": [user("bob", "Group")]},
        *({"MaxLifetimeMs": ms} for ms in (0, HOUR_MS, 2**63 - 1)),
    ):
        token = tokens.create("bob", **more)
        yield f"bob creates {more}", hours(token, token)
    yield "a client with a certificate creates", summary(tokens.create(Connection(broker.at["MUTUAL"], keys.tls(keys.identity("client")))))
    brief = tokens.create("bob", MaxLifetimeMs=1)
    time.sleep(0.05)
    yield "bob renews one that is over", tokens.renew("bob", brief, HOUR_MS)
    yield "bob prolongs one that is over", tokens.expire("bob", brief, HOUR_MS)
    yield "a login with one that is over", tokens.login(brief)


def answers(broker):
    name_principals(broker.admin)
    broker.admin.acls(
        acl("creator", "CreateTokens", "user", "User:alice"),
        acl("describer", "DescribeTokens", "user", "User:alice"),
        acl("operator", "All", "cluster", "kafka-cluster"),
    )
    for part in (life, creations):
        yield from part(broker, Tokens(broker))
