"""What the super user is told about odd ACLs, filters, quotas and SCRAM users, and which settings are withheld."""

import sasl
from administrator import acl, acl_filter, quota
from questions import BROKER, named
from summary import asked

USERS = ()


def acls(admin):
    usual = dict(user="odd", operation="Read", resource="topic", name="odd")
    for change in (
        *({"resource": one} for one in ("any", "unknown", "cluster", "user", "token")),
        *({"pattern": one} for one in ("any", "match", "unknown")),
        *({"operation": one} for one in ("Any", "Unknown", "ClusterAction", "TwoPhaseCommit")),
        *({"permission": one} for one in ("any", "unknown")),
        *({"host": one} for one in ("", "localhost", "::1", "127.0.0.0/8", "127.0.0.1/8", "127.0.0.0/33", "localhost/8", "::1/128")),
        {"name": ""},
        {"name": "no topic's name"},
        {"user": ""},
        {"resource": "cluster", "name": "kafka-cluster", "pattern": "prefixed"},
    ):
        yield f"CreateAcls {change}", asked(admin(), "CreateAcls", 3, Creations=[acl(**usual | change)])
    for principal in ("", "odd", "*", ":odd", "Group:odd", "User:a:b"):
        yield f"CreateAcls for {principal!r}", asked(admin(), "CreateAcls", 3, Creations=[acl(**usual) | {"Principal": principal}])
    yield "CreateAcls of none", asked(admin(), "CreateAcls", 3)
    mixed = [acl(**usual | {"name": name}) for name in ("twice", "", "twice")]
    yield "CreateAcls twice, beside a bad one", asked(admin(), "CreateAcls", 3, Creations=mixed)
    yield "DescribeAcls of these", asked(admin(), "DescribeAcls", 3, **acl_filter(name="twice"))


def filters(admin):
    admin().ask("DeleteAcls", 3, Filters=[acl_filter()])
    entries = [
        acl("a", "Read", "topic", "ab"),
        acl("a", "All", "topic", "a", "prefixed"),
        acl("b", "Write", "topic", "ab", "prefixed", "deny", "127.0.0.1"),
        acl("*", "Describe", "topic", "*"),
        acl("a", "Read", "group", "ab"),
    ]
    admin().ask("CreateAcls", 3, Creations=entries)
    for change in (
        {},
        *({"name": name, "pattern": one} for name in ("ab", "*", "", None) for one in ("any", "match", "literal", "prefixed")),
        {"name": "abc", "pattern": "match"},
        {"name": "ab", "resource": "any"},
        *({"principal": one} for one in ("User:a", "User:*", "a", "")),
        *({"host": one} for one in ("*", "127.0.0.1", "")),
        *({"operation": one} for one in ("All", "Read", "Describe", "Unknown")),
        {"permission": "deny"},
        *({field: "unknown"} for field in ("resource", "pattern", "permission")),
    ):
        yield f"DescribeAcls {change}", asked(admin(), "DescribeAcls", 3, **acl_filter(**{"resource": "topic"} | change))
    for about, chosen in {
        "no filter": [],
        "an unknown operation": [acl_filter(operation="Unknown")],
        "no match": [acl_filter(name="nothing")],
        "two filters for one ACL": [acl_filter(resource="group"), acl_filter("User:a", resource="group")],
        "what matches abc": [acl_filter(resource="topic", name="abc", pattern="match")],
    }.items():
        yield f"DeleteAcls, {about}", asked(admin(), "DeleteAcls", 3, Filters=chosen)
    yield "DescribeAcls of what is left", asked(admin(), "DescribeAcls", 3, **acl_filter(resource="topic"))


def quotas(admin):
    def alter(*entries, **more):
        return asked(admin(), "AlterClientQuotas", 1, Entries=entries, **more)

    rate, user, ip = dict(producer_byte_rate=1e9), {"user": "u"}, {"ip": "127.0.0.9"}
    connections = dict(connection_creation_rate=1e6)
    for entity, amounts in (
        *((entity, rate) for entity in ({}, {"user": ""}, {"client-id": ""}, {"group": "g"}, ip, user | ip)),
        *((entity, connections) for entity in (user, {"ip": "localhost"}, {"ip": "::1"}, {"ip": "[no address"}, {"ip": ""})),
        *((user, dict(producer_byte_rate=amount)) for amount in (0, -1, 1.5, 1e19, float("inf"), None)),
        *((user, dict(request_percentage=amount)) for amount in (0.5, 1000)),
        *((ip, dict(connection_creation_rate=amount)) for amount in (0, 1.5, 3e9)),
        (user, dict(controller_mutation_rate=0.5)),
        (user, dict(nothing=1)),
        (user, dict(nothing=None)),
        (user, {}),
    ):
        yield f"AlterClientQuotas {entity} {amounts}", alter(quota(entity, **amounts), ValidateOnly=True)
    one = quota(user, **rate)
    yield "AlterClientQuotas, a key twice", alter(one | {"Ops": one["Ops"] * 2}, ValidateOnly=True)
    yield "AlterClientQuotas, an entity twice", alter(one, one, ValidateOnly=True)
    yield "DescribeClientQuotas after all that was only validated", asked(admin(), "DescribeClientQuotas", 1)
    entities = (user, {"user": None}, {"user": "CN=a b,O=%41"}, {"client-id": "c"}, user | {"client-id": "c"}, user | {"client-id": None})
    good = [*(quota(entity, **rate) for entity in entities), quota(ip, **connections), quota({"ip": None}, **connections)]
    yield "AlterClientQuotas, good ones beside a bad one", alter(*good, quota({"user": "bad"}, nothing=1))
    matches = ("exactly", "default", "any", "unknown")
    for components in (
        [],
        *([("user", match, name)] for match in matches for name in ("u", None)),
        [("client-id", "exactly", "c")],
        [("user", "exactly", "u"), ("client-id", "any", None)],
        [("user", "any", None), ("user", "any", None)],
        [("user", "any", None), ("ip", "any", None)],
        *([(kind, "any", None)] for kind in ("ip", "group", "")),
    ):
        wanted = [dict(EntityType=kind, MatchType=matches.index(match), Match=name) for kind, match, name in components]
        both = [asked(admin(), "DescribeClientQuotas", 1, Components=wanted, Strict=strict) for strict in (False, True)]
        yield f"DescribeClientQuotas {components}", "\nstrict: ".join(both)
    alter(*(quota(entity, producer_byte_rate=None) for entity in entities))
    yield "DescribeClientQuotas after removals", asked(admin(), "DescribeClientQuotas", 1)


def scram_users(admin):
    def describe(names):
        return asked(admin(), "DescribeUserScramCredentials", 0, Users=names and named(names))

    new, strong = sasl.credential, "SCRAM-SHA-512"
    yield "DescribeUserScramCredentials of nobody", describe(None)
    for about, upsertions, deletions in (
        ("nothing", [], []),
        ("two users", [new("a"), new("b", strong)], []),
        ("a second mechanism", [new("a", strong, iterations=8192)], []),
        ("one twice", [new("d"), new("d")], []),
        ("set and deleted", [new("a")], [("a", 1)]),
        ("no name, beside a good one", [new(""), new("e")], []),
        *((f"{count} iterations", [new("f") | {"Iterations": count}], []) for count in (-1, 4095, 16384, 16385)),
        *((f"mechanism {number}", [new("g") | {"Mechanism": number}], []) for number in (0, 3)),
        *((f"deleting {one}", [], [one]) for one in (("nobody", 1), ("b", 1), ("b", 0), ("", 1), ("b", 2))),
    ):
        deleted = [dict(Name=name, Mechanism=number) for name, number in deletions]
        answer = asked(admin(), "AlterUserScramCredentials", 0, Upsertions=upsertions, Deletions=deleted)
        yield f"AlterUserScramCredentials, {about}", answer
    for names in (None, [], ["a", "b"], ["a", "a"], [""]):
        yield f"DescribeUserScramCredentials {names}", describe(names)
    both = [new("c"), new("c", strong)]
    yield "AlterUserScramCredentials, two mechanisms at once", asked(admin(), "AlterUserScramCredentials", 0, Upsertions=both)


def answers(broker):
    def admin():
        """A new connection to a broker that knows of all changes, since an odd request may close one."""
        broker.admin.settle()
        return broker.login("admin")

    for part in (acls, filters, quotas, scram_users):
        yield from part(admin)
    resources = [dict(ResourceType=BROKER, ResourceName="1", ConfigurationKeys=None)]
    told = str(broker.admin.do("DescribeConfigs", 4, Resources=resources, IncludeSynonyms=True))
    for about, text in {
        "the listeners": broker.at["BOTH"],
        "a password of PLAIN": sasl.password_of("admin"),
        "the secret of delegation tokens": broker.settings["delegation.token.secret.key"],
    }.items():
        yield f"DescribeConfigs of the broker shows {about}", "yes" if text in told else "no"
