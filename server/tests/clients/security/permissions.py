"""Resource × operation × API key: who gets which answer.

Under each answer stand the principals that get it, in three families:
  only     has this one ACL
  else     has this one ACL for its kind of resource (`-`: none), and All for every other kind
  denied   has All for everything, and this one ACL that denies
`*` is everybody of the family who stands under no other answer.
"""

import collections
import sys

import questions
import recorded
from administrator import acl
from protocol import schemas
from secured import Ringlog
from summary import asked

RESOURCES = {
    "topic": ("t-", "prefixed", "Read Write Create Delete Alter Describe DescribeConfigs AlterConfigs All"),
    "group": ("g-", "prefixed", "Read Delete Describe DescribeConfigs AlterConfigs All"),
    "txn": ("x-", "prefixed", "Write Describe All"),
    "cluster": ("kafka-cluster", "literal", "Create Delete Alter Describe ClusterAction DescribeConfigs AlterConfigs IdempotentWrite All"),
}
# logins.py and delegation.py ask these.
ELSEWHERE = {"SaslHandshake", "SaslAuthenticate", *(f"{verb}DelegationToken" for verb in ("Create", "Renew", "Expire", "Describe"))}

Principal = collections.namedtuple("Principal", "family label entries")


def principals():
    everything = [(kind, "All", "allow") for kind in RESOURCES]
    yield Principal("only", "nothing", [])
    for kind, (_, _, operations) in RESOURCES.items():
        others = [entry for entry in everything if entry[0] != kind]
        yield Principal("else", f"{kind}:-", others)
        for operation in operations.split():
            yield Principal("only", f"{kind}:{operation}", [(kind, operation, "allow")])
            yield Principal("else", f"{kind}:{operation}", [*others, (kind, operation, "allow")])
            yield Principal("denied", f"{kind}:{operation}", [*everything, (kind, operation, "deny")])


USERS = {f"user{number:03}": principal for number, principal in enumerate(principals())}


def grouped(by_user):
    """Each answer once, and who got it."""
    lines = {answer: [] for answer in by_user.values()}
    for family in ("only", "else", "denied"):
        labels = collections.defaultdict(list)
        for user, answer in by_user.items():
            if USERS[user].family == family:
                labels[answer].append(USERS[user].label)
        most = max(labels, key=lambda answer: len(labels[answer]))
        for answer, of in labels.items():
            lines[answer].append(f"{family} {'*' if answer == most else ' '.join(of)}")
    return "\n".join(f"{answer}\n    {'; '.join(who)}" for answer, who in lines.items())


def ask_all(broker, connections, question, version):
    if question.prepare:
        question.prepare(list(USERS))
    by_user = {}
    for user, connection in connections.items():
        fields = question.fields(user) if callable(question.fields) else question.fields
        by_user[user] = asked(connection, question.api, version, **fields).replace(user, "own")
        if by_user[user] == "closed":
            connections[user] = broker.login(user)
    if question.has_changed:
        broker.admin.settle()
        for user in USERS:
            by_user[user] += " => done" if question.has_changed(user) else " => not done"
    return grouped(by_user)


def answers(broker):
    world = questions.World(broker.admin)
    world.build()
    entries = [(user, *entry) for user, principal in USERS.items() for entry in principal.entries]
    broker.admin.acls(*(acl(user, operation, kind, *RESOURCES[kind][:2], permission) for user, kind, operation, permission in entries))
    connections = {user: broker.login(user) for user in USERS}
    for part in questions.ALL:
        for question in part(world):
            for version in question.versions:
                yield f"{question.api} v{version} {question.about}".strip(), ask_all(broker, connections, question, version)


def every_key_is_asked():
    """A key that is served from tomorrow on must not pass without a row whose response depends on the ACLs."""
    with Ringlog("keys") as broker:
        names = {one["apiKey"]: name.removesuffix("Request") for name, one in schemas().items() if one["type"] == "request"}
        served = {names[one["ApiKey"]] for one in broker.admin.do("ApiVersions", 0)["ApiKeys"]}
        rows = {question.api for part in questions.ALL for question in part(questions.World(broker.admin))}
        assert served <= rows | ELSEWHERE, f"questions.py asks nothing of {sorted(served - rows - ELSEWHERE)}"
        # Each distinct response takes two lines.
        expected = recorded.expected(sys.modules[__name__])
        guarded = {question.split()[0] for question, responses in expected.items() if len(responses.splitlines()) > 2}
        unguarded = served - guarded - ELSEWHERE - {"ApiVersions"}
        assert not unguarded, f"no request in questions.py shows that {sorted(unguarded)} check ACLs"
