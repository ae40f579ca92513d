"""Which ACL counts for which name, principal and host, under allow.everyone.if.no.acl.found; and when a change of ACLs counts."""

import questions
from administrator import acl, acl_filter, until, values
from summary import asked, summary

USERS = ("alice", "bob")
SETTINGS = {"allow.everyone.if.no.acl.found": "true"}
NAMES = ("a", "ab", "abc", "Ab")
HOSTS = ("127.0.0.1", "127.0.0.2", "localhost", "127.0.0.0/8", "127.1.0.0/16")


def topic(operation, name, *more, user="alice", **host):
    return acl(user, operation, "topic", name, *more, **host)


# With these no topic is left that no ACL names, so nothing is allowed by default.
CLOSED = [topic("Read", "*", user="bob"), acl("bob", "Describe", "cluster", "kafka-cluster")]
OPEN_CASES = {
    "no ACL": [],
    "another's literal": [topic("Read", "ab", user="bob")],
    "another's prefix": [topic("Read", "ab", "prefixed", user="bob")],
    "another's deny": [topic("Read", "ab", "literal", "deny", user="bob")],
    "a group of that name": [acl("bob", "Read", "group", "ab")],
}
CLOSED_CASES = {
    "nothing": [],
    "literal": [topic("Write", "ab")],
    "prefix": [topic("Write", "ab", "prefixed")],
    "wildcard": [topic("Write", "*")],
    "a star as a prefix": [topic("Write", "*", "prefixed")],
    "a star within a name": [topic("Write", "a*")],
    "every user": [topic("Write", "ab", user="*")],
    "a user in capitals": [topic("Write", "ab", user="ALICE")],
    "a principal of another type": [topic("Write", "ab") | {"Principal": "Group:alice"}],
    "literal under a denied prefix": [topic("Write", "ab"), topic("Write", "a", "prefixed", "deny")],
    "prefix over a denied literal": [topic("Write", "a", "prefixed"), topic("All", "ab", "literal", "deny")],
    "prefix under a denied wildcard": [topic("Write", "a", "prefixed"), topic("Write", "*", "literal", "deny")],
    "denied to every user": [topic("Write", "ab"), topic("All", "ab", "literal", "deny", user="*")],
    **{f"from {host}": [topic("Write", "ab", host=host)] for host in HOSTS},
    "denied from here": [topic("Write", "ab"), topic("Write", "ab", "literal", "deny", host="127.0.0.1")],
}


def replace(admin, entries):
    admin.do("DeleteAcls", 3, Filters=[acl_filter()])
    admin.acls(acl("bob", "Read", "group", "bobs"), *entries)


def revoked(broker, world):
    """Connections and fetch sessions outlive ACLs."""
    alice, admin = broker.login("alice"), broker.admin
    replace(admin, [*CLOSED, topic("All", "ab")])
    admin.insist("Produce", 9, **world.produce(["ab"]))
    yield "a producer before its ACL is deleted", asked(alice, "Produce", 13, **world.produce(["ab"]))
    opened = alice.ask("Fetch", 13, **world.fetch(["ab"], SessionEpoch=0))
    yield "a fetch session before its ACL is deleted", summary(opened)
    replace(admin, CLOSED)
    yield "a producer after its ACL is deleted", asked(alice, "Produce", 13, **world.produce(["ab"]))
    yield "a fetch session after its ACL is deleted", asked(alice, "Fetch", 13, SessionId=opened["SessionId"], SessionEpoch=1)
    alice.send("Produce", 9, **world.produce(["ab"]) | {"Acks": 0})
    yield "behind a refused record with acks=0", asked(alice, "Metadata", 12)


def patterns(broker, world):
    """The broker finds the topics of a pattern, and must leave out those that the member may not see."""
    replace(broker.admin, [*CLOSED, topic("Read", "ab")])
    broker.admin.insist("FindCoordinator", 4, CoordinatorKeys=["group"])
    world.groups(["another"], ["ab"])
    alice, request = broker.login("alice"), world.join("group", SubscribedTopicRegex="a.*")

    def assigned():
        answer = alice.ask("ConsumerGroupHeartbeat", 1, **request)
        request["MemberEpoch"] = answer["MemberEpoch"]
        return values(answer, "TopicId")

    ids = until("the member has partitions", assigned)
    yield "a member that subscribes to a.* and may read ab gets", " ".join(name for name in NAMES if world.id(name) in ids)


def answers(broker):
    broker.admin.topics(*NAMES)
    broker.admin.insist("InitProducerId", 4, TransactionalId=None)
    alice, world = broker.login("alice"), questions.World(broker.admin)
    for state, base, cases in (("open", [], OPEN_CASES), ("closed", CLOSED, CLOSED_CASES)):
        for name, entries in cases.items():
            replace(broker.admin, [*base, *entries])
            seen = alice.ask("Metadata", 12, Topics=questions.named(NAMES), IncludeTopicAuthorizedOperations=True)["Topics"]
            seen = [{field: one[field] for field in ("Name", "TopicAuthorizedOperations")} for one in seen if not one["ErrorCode"]]
            producer = asked(alice, "InitProducerId", 4, TransactionalId=None)
            yield f"{state}, {name}", f"sees {summary({'Topics': seen}) or 'nothing'}; InitProducerId {producer}"
    replace(broker.admin, [topic("All", "*", "literal", "deny", user="admin")])
    yield "a super user who is denied", asked(broker.admin, "Produce", 9, **world.produce(["ab"]))
    yield from revoked(broker, world)
    yield from patterns(broker, world)
