"""Users, ACLs, quotas and delegation tokens that one broker of three took count on all, also after kill -9."""

import contextlib
import secrets

import sasl
from administrator import Administrator, acl, acl_filter, is_ok, quota, until, values
from questions import World, named
from secured import Ringlog, free_address
from summary import error
from verdict import same

NOT_LEADER = error(6)


def start(brokers):
    for number, broker in enumerate(brokers):
        broker.spawn(cores=str(number % 2))
    for broker in brokers:
        broker.wait_ready()
        broker.admin = Administrator(broker.login("admin"))


def everywhere(brokers, what, holds):
    for broker in brokers:
        until(f"{what} at broker {broker.settings['node.id']}", lambda: holds(broker))


def as_erin(broker):
    connection = broker.connect("BOTH")
    return connection if is_ok(sasl.scram(connection, "erin")) else None


def written(broker):
    """What a broker answers to erin's record. Only a leader says `ok`, once followers have it that no ACL names."""
    return error(*values(as_erin(broker).ask("Produce", 9, **World(broker.admin).produce(["orders"])), "ErrorCode"))


def all_counts(brokers, token):
    everywhere(brokers, "erin logs in", as_erin)
    everywhere(brokers, "her token logs in", lambda broker: is_ok(sasl.delegated(broker.connect(), token)))
    everywhere(brokers, "her quota is known", lambda broker: values(broker.admin.do("DescribeClientQuotas", 1), "Value") == [1e6])
    until("erin writes", lambda: sorted(map(written, brokers)) == [NOT_LEADER, NOT_LEADER, "ok"])
    for broker in brokers:
        erin = as_erin(broker)
        assert values(erin.ask("Metadata", 12, Topics=None), "Name") == ["orders"], "erin sees other topics than hers"
        ports = {int(one.at["BOTH"].split(":")[1]) for one in brokers}
        until("all brokers are named by the listener that was asked", lambda: set(values(erin.ask("Metadata", 12), "Port")) == ports)
        # Two of the three hand changes on to the controller, which must not lend them its own rights.
        answers = [
            erin.ask("CreateAcls", 3, Creations=[acl("erin", "All", "topic", "*")]),
            erin.ask("DeleteTopics", 6, Topics=named(["salaries"]), TimeoutMs=30_000),
        ]
        assert list(map(error, values(answers, "ErrorCode"))) == ["CLUSTER_AUTHORIZATION_FAILED", "TOPIC_AUTHORIZATION_FAILED"], answers


def story(brokers):
    first, second, third = brokers
    start(brokers)
    everywhere(brokers, "three brokers are known", lambda broker: len(broker.admin.do("Metadata", 12)["Brokers"]) == 3)
    first.admin.topics("orders", "salaries", replicas=3)
    first.admin.scram_users("erin")
    second.admin.acls(acl("erin", "Write", "topic", "orders"))
    third.admin.quotas(quota({"user": "erin"}, producer_byte_rate=1e6))
    token = as_erin(third).ask("CreateDelegationToken", 2, MaxLifetimeMs=-1)
    assert is_ok(token), f"erin gets no token: {token}"
    all_counts(brokers, token)
    for broker in brokers:
        broker.kill()
    start(brokers)
    all_counts(brokers, token)

    third.kill()
    first.admin.insist("DeleteAcls", 3, Filters=[acl_filter("User:erin")])
    start([third])
    # Without waiting: a broker that comes back must not serve by the ACLs that it had.
    assert (got := written(third)) == "TOPIC_AUTHORIZATION_FAILED", f"a broker that missed the end of an ACL answers {got}"
    everywhere(brokers, "erin may not write", lambda broker: written(broker) == "TOPIC_AUTHORIZATION_FAILED")
    assert is_ok(as_erin(second).ask("ExpireDelegationToken", 2, Hmac=token["Hmac"], ExpiryTimePeriodMs=-1)), "erin cannot end her token"
    everywhere(brokers, "her token is refused", lambda broker: not is_ok(sasl.delegated(broker.connect(), token)))
    third.admin.do("AlterUserScramCredentials", 0, Deletions=[dict(Name="erin", Mechanism=1)])
    everywhere(brokers, "erin is refused", lambda broker: not as_erin(broker))


@contextlib.contextmanager
def unstarted():
    peers = {node: free_address() for node in (1, 2, 3)}
    voters = ",".join(f"{node}@{address}" for node, address in peers.items())
    common = {"interbroker.secret": secrets.token_hex(24), "controller.quorum.voters": voters}
    brokers = [Ringlog(f"broker-{node}", settings=common | {"node.id": node, "interbroker.listen": at}) for node, at in peers.items()]
    with contextlib.ExitStack() as stack:
        # Not entered one by one: none is ready before a second one runs.
        for broker in brokers:
            stack.push(broker)
        yield brokers


def share_their_rules():
    with unstarted() as brokers:
        story(brokers)


def name_leaders_by_version():
    """The version-dependent responses that need several brokers. The third broker lacks one listener."""
    with unstarted() as brokers:
        first, _, third = brokers
        third.listeners = third.listeners.replace(f",BOTH://{third.at['BOTH']}", "")
        third.settings = {name: value for name, value in third.settings.items() if not name.startswith("listener.name.both.")}
        start(brokers)
        until("three brokers are known", lambda: len(first.admin.do("Metadata", 12)["Brokers"]) == 3)
        assignments = [dict(PartitionIndex=0, BrokerIds=[3, 1]), dict(PartitionIndex=1, BrokerIds=[1, 3])]
        first.admin.do("CreateTopics", 7, Topics=named(["orders"], NumPartitions=-1, ReplicationFactor=-1, Assignments=assignments))
        connection = first.connect("BOTH")
        assert is_ok(sasl.plain(connection, "admin")), "the super user cannot log in"

        def partitions(version):
            (topic,) = connection.ask("Metadata", version, Topics=named(["orders"]))["Topics"]
            return [(error(one["ErrorCode"]), one["LeaderId"], one["ReplicaNodes"]) for one in topic["Partitions"]]

        for version, expected in (
            (6, [("LISTENER_NOT_FOUND", -1, [3, 1]), ("ok", 1, [1, 3])]),
            (5, [("LEADER_NOT_AVAILABLE", -1, [3, 1]), ("ok", 1, [1, 3])]),
            (0, [("LEADER_NOT_AVAILABLE", -1, [1]), ("REPLICA_NOT_AVAILABLE", 1, [1])]),
        ):
            until(f"Metadata v{version} returns {expected}", lambda: partitions(version) == expected)

        def hint(version):
            response = first.admin.ask("Produce", version, **World(first.admin).produce(["orders"]))
            return error(*values(response, "ErrorCode")), values(response, "LeaderId"), values(response, "Port")

        same("Produce v9 to a follower", hint(9), (NOT_LEADER, [], []))
        same("Produce v10 to a follower", hint(10), (NOT_LEADER, [3], [int(third.at["LOGIN"].split(":")[1])]))
