"""Share and streams groups, request by request: record states, sessions, offsets, topologies and invalid input."""

import raw
from administrator import until, values
from group_members import (
    ACCEPT,
    GAP,
    NO_TASKS,
    REJECT,
    RELEASE,
    RENEW,
    await_assignment,
    configure_group,
    share_join,
    share_request,
    streams_join,
)
from summary import error

USERS = ()
SHOWN = {
    "FirstOffset",
    "LastOffset",
    "DeliveryCount",
    "StartOffset",
    "Lag",
    "TopicName",
    "Name",
    "GroupState",
    "GroupType",
    "ProtocolType",
    "AssignorName",
    "StatusCode",
    "TopologyDescriptionStatus",
    "Partitions",
}
FETCH = {"MaxWaitMs": 300, "MinBytes": 1, "MaxRecords": 500, "BatchSize": 500}
RENEWAL = {"IsRenewAck": True, "MaxWaitMs": 0, "MinBytes": 0, "MaxBytes": 0, "MaxRecords": 0}
SHARE, STREAMS = "ShareGroupHeartbeat", "StreamsGroupHeartbeat"


def show(response):
    """Error codes and offsets on one line. Epochs and messages depend on the implementation."""
    words = []
    for name, value in response.items():
        if name.endswith("ErrorCode"):
            words.append(error(value))
        elif isinstance(value, dict):
            words.append(show(value))
        elif value and isinstance(value, list) and isinstance(value[0], dict):
            words.append(f"[{', '.join(sorted(map(show, value)))}]")
        elif name in SHOWN and value not in (None, "", []):
            words.append(f"{name}={value}")
    return " ".join(filter(None, words))


class Session:
    def __init__(self, broker, group, member="member"):
        self.connection, self.group, self.member = broker.login("admin"), group, member
        self.topic, self.epoch = broker.admin.ids["jobs"], 0

    def send(self, api, acknowledgements, partition=0, **fields):
        request = share_request(self.group, self.member, self.epoch, [self.topic], acknowledgements, partition)
        self.epoch += 1
        return self.connection.ask(api, 2, **request | fields)

    def fetch(self, *acknowledgements, **fields):
        return self.send("ShareFetch", acknowledgements, **FETCH | fields)

    def acquire(self, **fields):
        return until(
            "records are acquired",
            lambda: any(values(response := self.fetch(**fields), "AcquiredRecords")) and response,
        )

    def acknowledge(self, *acknowledgements, **fields):
        return self.send("ShareAcknowledge", acknowledgements, **fields)


def new_group(broker, group, settings=None):
    configure_group(broker.admin, group, {"share.auto.offset.reset": "earliest", **(settings or {})})
    await_assignment(broker.admin, SHARE, share_join(group, "jobs"))
    return Session(broker, group)


def offsets(broker, group, topics=None):
    return broker.admin.ask("DescribeShareGroupOffsets", 1, Groups=[{"GroupId": group, "Topics": topics}])


def records(broker):
    first, second = new_group(broker, "records"), Session(broker, "records", "second")
    yield "offsets before the first fetch", offsets(broker, "records")
    yield "a limit within a batch", first.acquire(MaxRecords=3)
    yield "a strict limit", second.acquire(MaxRecords=3, ShareAcquireMode=1)
    yield "one type per offset", first.acknowledge((0, 3, ACCEPT, RELEASE, REJECT, GAP))
    yield "offsets with finished records above the start", offsets(broker, "records")
    yield "redelivery", first.acquire(MaxRecords=1, ShareAcquireMode=1)
    for about, *acknowledgements in (
        ("below the start offset", (0, 0, ACCEPT)),
        ("a finished record", (2, 2, ACCEPT)),
        ("another member's record", (10, 10, ACCEPT)),
        ("beyond the log end", (100, 100, ACCEPT)),
        ("a reversed range", (5, 4, ACCEPT)),
        ("overlapping ranges", (4, 6, ACCEPT), (5, 7, ACCEPT)),
        ("without a type", (4, 4)),
        ("with too few types", (4, 6, ACCEPT, ACCEPT)),
        ("with an unknown type", (4, 4, 5)),
        ("a renewal without the flag", (4, 4, RENEW)),
        ("a held and a foreign record", (9, 9, ACCEPT), (10, 10, ACCEPT)),
        ("the held record again", (9, 9, ACCEPT)),
    ):
        yield f"acknowledge {about}", first.acknowledge(*acknowledgements)
    yield "renew", first.acknowledge((4, 4, RENEW), IsRenewAck=True)
    yield "renew in a fetch", first.fetch((4, 4, RENEW), **RENEWAL)
    yield "renew in a fetch that requests records", first.fetch((4, 4, RENEW), IsRenewAck=True)


def sessions(broker):
    session = new_group(broker, "sessions", {"share.renew.acknowledge.enable": "false"})
    yield "acknowledge with epoch 0", session.acknowledge()
    yield "fetch without a session", session.fetch()
    yield "close without a session", session.acknowledge(ShareSessionEpoch=-1)
    yield "open with acknowledgements", session.fetch((0, 0, ACCEPT), ShareSessionEpoch=0)
    for fields in ({"GroupId": None}, {"MemberId": None}, {"MemberId": ""}):
        yield f"open with {fields}", session.fetch(ShareSessionEpoch=0, **fields)
    session.epoch = 0
    yield "ranges follow the batch size", session.acquire(BatchSize=10)
    yield "nothing is available", session.fetch()
    yield "renewal is disabled", session.acknowledge((0, 0, RENEW), IsRenewAck=True)
    yield "a wrong epoch", session.fetch(ShareSessionEpoch=1000)
    yield "close with acknowledgements", session.acknowledge((0, 19, ACCEPT), ShareSessionEpoch=-1)
    session.epoch = 0
    yield "closing released the rest", session.acquire()
    session.connection.peer.close()
    yield (
        "disconnecting releases records",
        Session(broker, "sessions", "second").acquire(MaxRecords=1, ShareAcquireMode=1),
    )
    yield "an unknown partition", Session(broker, "sessions", "third").fetch(partition=7, MaxWaitMs=10_000)
    yield "an unknown group", Session(broker, "missing").fetch(MaxWaitMs=10_000)


def share_admin(broker):
    ask = broker.admin.ask

    def alter(group, offset, topic="jobs", partition=0):
        topics = [{"TopicName": topic, "Partitions": [{"PartitionIndex": partition, "StartOffset": offset}]}]
        return ask("AlterShareGroupOffsets", 0, GroupId=group, Topics=topics)

    def delete(group, topic="jobs"):
        return ask("DeleteShareGroupOffsets", 0, GroupId=group, Topics=[{"TopicName": topic}])

    for group in ("share", "classic", "streams", ""):
        yield f"alter {group!r}", alter(group, 5)
        yield f"delete offsets of {group!r}", delete(group)
    for group in ("classic", "missing"):
        yield f"all offsets of {group}", offsets(broker, group)
        yield f"named offsets of {group}", offsets(broker, group, [{"TopicName": "jobs", "Partitions": [0]}])
    yield "delete offsets of an unknown group", delete("missing")
    yield "alter creates a group", alter("new", 5)
    yield "offsets after altering", offsets(broker, "new")
    yield (
        "offsets of unknown partitions",
        offsets(broker, "new", [{"TopicName": name, "Partitions": [7]} for name in ("jobs", "missing")]),
    )
    yield "alter an unknown topic", alter("new", 5, "missing")
    yield "alter an unknown partition", alter("new", 5, partition=7)
    yield "delete offsets of an unknown topic", delete("new", "missing")
    yield "delete offsets of an unused topic", delete("new", "wide")
    yield "delete offsets", delete("new")
    yield "offsets after deleting", offsets(broker, "new")
    yield "an empty group rejects a streams member", ask(STREAMS, 1, **streams_join("new", "jobs"))
    yield "delete the group", ask("DeleteGroups", 2, GroupsNames=["new"])


def group_types(broker):
    ask = broker.admin.ask
    yield "ListGroups", ask("ListGroups", 5, TypesFilter=["share", "Streams"])
    for group in ("share", "streams", "missing"):
        for api in ("ShareGroupDescribe", "StreamsGroupDescribe", "ConsumerGroupDescribe"):
            yield f"{api} of {group}", ask(api, 1, GroupIds=[group])
    for group in ("share", "streams"):
        partition = {"GroupId": group, "Topics": [{"Name": "jobs", "Partitions": [{}]}]}
        classic = {"SessionTimeoutMs": 10_000, "ProtocolType": "consumer", "Protocols": [{"Name": "range"}]}
        consumer = dict(share_join(group, "jobs"), RebalanceTimeoutMs=10_000, TopicPartitions=[])
        yield f"DescribeGroups of {group}", ask("DescribeGroups", 6, Groups=[group])
        yield f"DeleteGroups of {group}", ask("DeleteGroups", 2, GroupsNames=[group])
        yield f"OffsetCommit to {group}", ask("OffsetCommit", 9, **partition)
        yield f"OffsetDelete of {group}", ask("OffsetDelete", 0, **partition)
        yield f"OffsetFetch of {group}", ask("OffsetFetch", 9, Groups=[{"GroupId": group, "Topics": None}])
        yield f"JoinGroup to {group}", ask("JoinGroup", 9, GroupId=group, **classic)
        yield f"ConsumerGroupHeartbeat to {group}", ask("ConsumerGroupHeartbeat", 1, **consumer)
    for group in ("classic", "streams"):
        yield f"{SHARE} to {group}", ask(SHARE, 1, **share_join(group, "jobs"))


def heartbeats(broker):
    for api, join in ((SHARE, share_join("share", "jobs")), (STREAMS, streams_join("streams", "jobs"))):
        for fields in ({"GroupId": ""}, {"MemberId": ""}, {"RackId": ""}, {"MemberEpoch": -3}):
            yield f"{api} joins with {fields}", broker.admin.ask(api, 1, **join | fields)
        for epoch in (0, 1000, -1):
            for group, member in (("missing", "member"), (join["GroupId"], "stranger"), (join["GroupId"], "member")):
                yield (
                    f"{api} of {member} in {group} at epoch {epoch}",
                    broker.admin.ask(api, 1, GroupId=group, MemberId=member, MemberEpoch=epoch),
                )


def topologies(broker):
    ask = broker.admin.ask
    for group, topics, subtopology in (
        ("missing-source", ["missing"], {}),
        ("pattern", [], {"SourceTopicRegex": ["j.*"]}),
        ("not-copartitioned", ["jobs", "wide"], {"CopartitionGroups": [{"SourceTopics": [0, 1]}]}),
        ("internal-source", ["__consumer_offsets"], {}),
        ("invalid-name", ["no name"], {}),
        ("sized-changelog", ["jobs"], {"StateChangelogTopics": [{"Name": "log", "Partitions": 3}]}),
        ("mismatched-changelog", ["jobs"], {"StateChangelogTopics": [{"Name": "wide"}]}),
        ("unwritten-repartition", [], {"RepartitionSourceTopics": [{"Name": "shuffle"}]}),
        ("too-many-replicas", ["jobs"], {"StateChangelogTopics": [{"Name": "log", "ReplicationFactor": 9}]}),
    ):
        yield f"join {group}", ask(STREAMS, 1, **streams_join(group, *topics, **subtopology))
        yield f"describe {group}", ask("StreamsGroupDescribe", 1, GroupIds=[group])
    member = await_assignment(
        broker.admin, STREAMS, streams_join("app", "wide", StateChangelogTopics=[{"Name": "app-log"}])
    )
    yield "a created changelog", ask("StreamsGroupDescribe", 1, GroupIds=["app"], IncludeTopologyDescription=True)
    for epoch in (0, 1):
        yield (
            f"another topology at epoch {epoch}",
            ask(STREAMS, 1, **streams_join("app", "jobs", epoch=epoch) | {"MemberId": "second"}),
        )
    yield "only one task list", ask(STREAMS, 1, **member, ActiveTasks=[])
    yield (
        "an unknown task",
        ask(STREAMS, 1, **member | NO_TASKS | {"ActiveTasks": [{"SubtopologyId": "0", "Partitions": [7]}]}),
    )
    yield "shutdown", ask(STREAMS, 1, **member, ShutdownApplication=True)


def settings(broker):
    for name, value in (
        ("share.auto.offset.reset", "by_duration:PT1H"),
        ("share.auto.offset.reset", "by_duration:-PT1H"),
        ("share.auto.offset.reset", "none"),
        ("share.isolation.level", "serializable"),
        ("share.record.lock.duration.ms", "14999"),
        ("share.delivery.count.limit", "11"),
        ("share.partition.max.record.locks", "99"),
        ("share.heartbeat.interval.ms", "1"),
        ("errors.deadletterqueue.topic.name", "__internal"),
        ("errors.deadletterqueue.topic.name", "unprefixed"),
        ("streams.num.standby.replicas", "3"),
        ("streams.assignor.name", "missing"),
    ):
        yield f"{name}={value}", configure_group(broker.admin, "configured", {name: value})


def answers(broker):
    admin = broker.admin
    admin.topics("jobs")
    admin.topics("wide", partitions=2)
    batch = raw.batch(b"".join(raw.record(b"job", delta) for delta in range(10)), 10)
    for _ in range(3):
        admin.insist(
            "Produce", 9, Acks=-1, TimeoutMs=30_000, TopicData=[{"Name": "jobs", "PartitionData": [{"Records": batch}]}]
        )
    admin.insist("FindCoordinator", 4, CoordinatorKeys=["classic"])
    admin.insist("OffsetCommit", 8, GroupId="classic", Topics=[{"Name": "jobs", "Partitions": [{}]}])
    await_assignment(admin, SHARE, share_join("share", "jobs"))
    await_assignment(admin, STREAMS, streams_join("streams", "jobs"))
    for part in (group_types, records, sessions, share_admin, heartbeats, topologies, settings):
        for about, response in part(broker):
            yield f"{part.__name__}: {about}", show(response)
