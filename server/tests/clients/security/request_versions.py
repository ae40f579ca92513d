"""Behaviour that depends on the request version: omitted entries, substituted error codes and changed defaults.
Each request is sent in every version of its API, unless it needs a field that only some versions have."""

import dataclasses
import itertools
import struct
import typing

import raw
import zstandard
from administrator import acl, acl_filter, new_topics, quota, values
from crc32c import crc32c
from group_members import (
    RENEW,
    await_assignment,
    share_join,
    share_request,
    streams_join,
)
from protocol import schemas, within
from questions import BATCH, TRANSACTIONAL, WAIT, World, named
from summary import error

USERS = ("denied", "throttled")
SETTINGS = {"group.streams.rack.aware.assignment.tags": "zone"}
ZSTD = 4
MISSING_CLIENT_TAGS = 6
ALL_VERSIONS = range(100)


def errors(response):
    codes = values(response, "ErrorCode") + values(response, "PartitionErrorCode")
    return " ".join(error(code) for code in codes if code) or "ok"


def showing(*fields):
    def describe(response):
        return " ".join(
            [errors(response), *(f"{name}={value!r}" for name in fields for value in values(response, name))]
        )

    return describe


@dataclasses.dataclass
class Row:
    api: str
    about: str
    # The request, or a function that builds it from a name that is unique to the row and the version.
    fields: typing.Any
    describe: typing.Callable = errors
    versions: range = ALL_VERSIONS
    user: str = "admin"


def since(version):
    return ALL_VERSIONS[version:]


def cluster(world):
    def has_level_zero(response):
        return f"{errors(response)} listed={0 in values(response.get('SupportedFeatures', []), 'MinVersion')}"

    def finalized(response):
        return f"listed={'transaction.version' in values(response.get('FinalizedFeatures', []), 'Name')}"

    software = {"ClientSoftwareName": "table", "ClientSoftwareVersion": "1"}
    yield Row("ApiVersions", "supported features with minimum level 0", software, has_level_zero)
    yield Row("ApiVersions", "the finalized transaction.version", software, finalized)
    yield Row("ApiVersions", "no client software name", {})
    yield Row("ApiVersions", "another cluster's ID", dict(software, ClusterId="another", NodeId=1))
    yield Row("DescribeCluster", "controller endpoints", {"EndpointType": 2})
    yield Row("DescribeLogDirs", "not authorized", {"Topics": None}, showing("Results"), user="denied")
    yield Row(
        "ElectLeaders", "not authorized", {"TopicPartitions": named(["topic"], "Topic", Partitions=[0])}, user="denied"
    )
    yield Row(
        "ListConfigResources",
        "no resource types",
        {},
        lambda response: f"lists topics={'topic' in values(response, 'ResourceName')}",
    )
    unchanged = {"Feature": "transaction.version", "MaxVersionLevel": 2}
    yield Row("UpdateFeatures", "the current level", {"FeatureUpdates": [unchanged]}, showing("Feature"))
    world.admin.acls(acl("carol", "CreateTokens", "user", "User:dave"))
    yield Row("DescribeAcls", "an ACL on a user", acl_filter("User:carol"), showing("ResourceName"))


def topics(world):
    yield Row(
        "Metadata", "an empty topic list", {"Topics": []}, lambda response: f"lists topics={bool(response['Topics'])}"
    )
    yield Row("Metadata", "a topic ID", {"Topics": world.each(["topic"])}, showing("Name"))
    yield Row(
        "CreateTopics",
        "default partitions and replicas",
        lambda name: dict(new_topics(name, partitions=-1, replicas=-1), validateOnly=True),
    )


def deletion(name):
    return dict(TopicNames=[name], Topics=named([name]), **WAIT)


def mutation_quota(world):
    def existing(name):
        world.admin.topics(name)
        return name

    def growth(name):
        return dict(Topics=named([existing(name)], Count=2, Assignments=None), **WAIT)

    world.admin.acls(acl("throttled", "All", "topic", "*"))
    world.admin.quotas(quota({"user": "throttled"}, controller_mutation_rate=0.0001))
    # The oldest version is never refused, and exhausts the quota.
    yield Row("CreateTopics", "over the quota", new_topics, user="throttled")
    yield Row("CreatePartitions", "over the quota", growth, user="throttled")
    yield Row("DeleteTopics", "over the quota", lambda name: deletion(existing(name)), user="throttled")


def records(world):
    def has_records(response):
        return f"{errors(response)} records={any(values(response, 'Records'))}"

    compressed = raw.batch(zstandard.compress(raw.record(b"value")), 1, attributes=ZSTD)
    yield Row("Produce", "a zstd batch", world.produce(["zstd"], compressed))
    yield Row("Produce", "an unknown topic", world.produce(["missing"]))
    yield Row("Produce", "a wrong record count", world.produce(["topic"], raw.batch(raw.record(b"value"), 2)))
    yield Row("Fetch", "a zstd batch", world.fetch(["zstd"]), has_records)
    codec = named(["compression.type"], Value="zstd")
    world.admin.do(
        "IncrementalAlterConfigs", 1, Resources=named(["zstd"], "ResourceName", ResourceType=2, Configs=codec)
    )
    world.admin.settle()
    yield Row("Produce", "a topic with compression.type=zstd", world.produce(["zstd"]))
    yield Row("Fetch", "a topic with compression.type=zstd", world.fetch(["zstd"]), has_records)
    yield Row("Fetch", "an unknown topic", world.fetch(["missing"]))

    def continue_session(_):
        session = world.admin.do("Fetch", 12, **world.fetch(["topic"], SessionEpoch=0))["SessionId"]
        return {"SessionId": session, "SessionEpoch": 1}

    yield Row("Fetch", "a session that uses topic names", continue_session, versions=since(7))
    for topic, timestamp in [*(("topic", -number) for number in range(1, 8)), ("missing", -3)]:
        request = {"ReplicaId": -1, "Topics": named([topic], Partitions=[{"Timestamp": timestamp}])}
        yield Row("ListOffsets", f"timestamp {timestamp} of `{topic}`", request)


def classic_join(group, **more):
    timeouts = {"SessionTimeoutMs": 900_000, "RebalanceTimeoutMs": 900_000}
    # An empty subscription in version 0 of the consumer protocol.
    protocols = named(["range"], Metadata=struct.pack(">hii", 0, 0, -1))
    return dict(GroupId=group, ProtocolType="consumer", Protocols=protocols, **timeouts, **more)


def classic_groups(world):
    def joined(group):
        response = world.admin.do("JoinGroup", 5, **classic_join(group, GroupInstanceId="instance"))
        return {"GroupId": group, "MemberId": response["MemberId"], "GenerationId": response["GenerationId"]}

    def rejoin(group):
        world.admin.do("SyncGroup", 3, **joined(group))
        return classic_join(group, GroupInstanceId="instance")

    def leadership(response):
        is_leader = response["Leader"] == response["MemberId"]
        return f"{showing('SkipAssignment')(response)} leader={is_leader} members={len(response['Members'])}"

    yield Row("JoinGroup", "no member ID", classic_join, showing("ProtocolName"))
    yield Row("JoinGroup", "not authorized", classic_join, showing("ProtocolName"), user="denied")
    yield Row("JoinGroup", "a static leader restarts", rejoin, leadership, since(5))
    yield Row("SyncGroup", "no protocol type", lambda group: dict(joined(group), ProtocolName="range"))
    yield Row("SyncGroup", "no protocol name", lambda group: dict(joined(group), ProtocolType="consumer"))
    yield Row(
        "SyncGroup",
        "both protocol fields",
        lambda group: dict(joined(group), ProtocolType="consumer", ProtocolName="range"),
    )
    joined("classic")
    for group in ("classic", "missing"):
        leave = {"GroupId": group, "MemberId": "unknown", "Members": [{"MemberId": "unknown"}]}
        yield Row("LeaveGroup", f"an unknown member of `{group}`", leave, showing("ErrorCode"))
    yield Row("DescribeGroups", "an unknown group", {"Groups": ["missing"]}, showing("GroupState"))
    yield Row("DeleteGroups", "a group with members", {"GroupsNames": ["classic"]})
    yield Row("FindCoordinator", "a malformed share key", {"Key": "key", "CoordinatorKeys": ["key"], "KeyType": 2})


def newer_groups(world):
    def consumer_join(group):
        return world.join(group, SubscribedTopicNames=["topic"])

    def mixed_join(group):
        world.admin.do("ConsumerGroupHeartbeat", 1, **consumer_join(group))
        return classic_join(group)

    def reports_tags(response):
        return f"{errors(response)} reported={MISSING_CLIENT_TAGS in values(response, 'StatusCode')}"

    yield Row("ConsumerGroupHeartbeat", "no member ID", lambda group: dict(consumer_join(group), MemberId=""))
    yield Row("JoinGroup", "no member ID in a consumer group", mixed_join)
    yield Row("StreamsGroupHeartbeat", "missing client tags", lambda group: streams_join(group, "topic"), reports_tags)
    for api, join in (
        ("ConsumerGroupHeartbeat", consumer_join("consumer")),
        ("StreamsGroupHeartbeat", streams_join("streams", "topic")),
    ):
        group, epoch = join["GroupId"], world.admin.do(api, 1, **join)["MemberEpoch"]
        commit = dict(world.commit(group, ["topic"]), MemberId="member")
        yield Row("OffsetCommit", f"a member of a {group} group", dict(commit, GenerationIdOrMemberEpoch=epoch))
        yield Row("OffsetCommit", f"a wrong epoch in a {group} group", dict(commit, GenerationIdOrMemberEpoch=99))
        yield Row("DescribeGroups", f"a {group} group", {"Groups": [group]}, showing("GroupState"))
    await_assignment(world.admin, "ShareGroupHeartbeat", share_join("share", "topic"))
    yield Row("OffsetCommit", "a share group", world.commit("share", ["topic"]))
    yield Row("OffsetFetch", "a share group", offset_fetch(world, "share", "topic"))

    def renewal(member):
        world.admin.do(
            "ShareFetch",
            1,
            **share_request("share", member, 0, [world.id("topic")]),
            MaxRecords=1,
            BatchSize=1,
            MaxBytes=100,
        )
        return share_request("share", member, 1, [world.id("topic")], [(0, 0, RENEW)])

    yield Row("ShareAcknowledge", "a renewal without IsRenewAck", renewal)


def offset_fetch(world, group, topic):
    groups = [{"GroupId": group, "Topics": world.each([topic], PartitionIndexes=[0])}]
    return {"GroupId": group, "Topics": named([topic], PartitionIndexes=[0]), "Groups": groups, "RequireStable": True}


def offsets(world):
    yield Row("OffsetCommit", "an unknown group", dict(world.commit("missing", ["topic"]), GenerationIdOrMemberEpoch=1))
    yield Row("OffsetCommit", "an unknown topic", world.commit("simple", ["missing"]))
    yield Row("OffsetFetch", "an unknown topic", offset_fetch(world, "simple", "missing"), showing("CommittedOffset"))
    yield Row(
        "OffsetFetch",
        "not authorized",
        offset_fetch(world, "simple", "topic"),
        showing("CommittedOffset"),
        user="denied",
    )


def transactional_batch(producer):
    batch = bytearray(BATCH)
    attributes_at, crc_at, producer_at = 21, 17, 43
    struct.pack_into(">h", batch, attributes_at, TRANSACTIONAL)
    struct.pack_into(">qhi", batch, producer_at, producer["ProducerId"], producer["ProducerEpoch"], 0)
    struct.pack_into(">I", batch, crc_at, crc32c(batch[attributes_at:]))
    return bytes(batch)


def transactions(world):
    def init(name):
        response = world.admin.insist("InitProducerId", 4, TransactionalId=name, TransactionTimeoutMs=900_000)
        return {
            "TransactionalId": name,
            "ProducerId": response["ProducerId"],
            "ProducerEpoch": response["ProducerEpoch"],
        }

    def begin(name, group="simple"):
        producer = init(name)
        world.admin.insist("AddOffsetsToTxn", 3, GroupId=group, **producer)
        return producer

    def produce(producer):
        return world.produce(["topic"], transactional_batch(producer), TransactionalId=producer["TransactionalId"])

    def add_partitions(producer, **more):
        batched = [dict(producer, Topics=named(["topic"], Partitions=[0]), **more)]
        return dict(world.add_partitions(producer["TransactionalId"], ["topic"], producer), Transactions=batched)

    def commit(group, topic="topic", **more):
        return lambda name: begin(name, group) | world.commit(group, [topic]) | more

    # Two epochs behind, because the previous epoch can pass for a retry.
    fenced, _, _ = (init("fenced") for _ in range(3))
    yield Row("InitProducerId", "a fenced producer", dict(fenced, TransactionTimeoutMs=900_000))
    yield Row("AddPartitionsToTxn", "a fenced producer", add_partitions(fenced))
    yield Row("AddOffsetsToTxn", "a fenced producer", dict(fenced, GroupId="simple"))
    yield Row("EndTxn", "a fenced producer", fenced)
    yield Row("Produce", "a fenced producer", produce(fenced))
    yield Row("TxnOffsetCommit", "a fenced producer", fenced | world.commit("simple", ["topic"]))
    yield Row("AddPartitionsToTxn", "not authorized", add_partitions(fenced), user="denied")
    yield Row(
        "AddPartitionsToTxn", "a partition that was not added", lambda name: add_partitions(init(name), VerifyOnly=True)
    )
    yield Row("Produce", "a partition that was not added", lambda name: produce(init(name)))
    yield Row("TxnOffsetCommit", "a group that was not added", lambda name: init(name) | world.commit(name, ["topic"]))
    yield Row("TxnOffsetCommit", "an unknown topic", commit("simple", "missing"))
    yield Row("TxnOffsetCommit", "an unknown group", commit("missing", GenerationIdOrMemberEpoch=1), versions=since(3))
    yield Row("TxnOffsetCommit", "a share group", commit("share"))
    for group in ("consumer", "streams"):
        yield Row(
            "TxnOffsetCommit",
            f"a wrong epoch in a {group} group",
            commit(group, MemberId="member", GenerationIdOrMemberEpoch=99),
        )
    yield Row(
        "TxnOffsetCommit",
        "an unknown member of a classic group",
        commit("classic", MemberId="unknown", GenerationIdOrMemberEpoch=1),
    )
    yield Row("OffsetFetch", "an offset in an open transaction", offset_fetch(world, "consumer", "topic"))
    yield Row("EndTxn", "an abort without a transaction", init)
    yield Row("EndTxn", "a commit", lambda name: dict(begin(name), Committed=True), showing("ProducerEpoch"))


def run(broker, rows):
    """Yields each row's name and responses, with one line for each range of versions that get the same response."""
    advertised = {key["ApiKey"]: key["MaxVersion"] for key in broker.admin.do("ApiVersions", 0)["ApiKeys"]}
    for number, row in enumerate(rows):
        schema, outcomes = schemas()[row.api + "Request"], {}
        for version in row.versions:
            if within(version, schema["validVersions"]) and version <= advertised[schema["apiKey"]]:
                fields = row.fields(f"row{number}-v{version}") if callable(row.fields) else row.fields
                # A throttled connection is muted, so the other users connect for each request.
                connection = broker.admin if row.user == "admin" else broker.login(row.user)
                outcomes[version] = row.describe(connection.ask(row.api, version, **fields))
        lines = []
        for outcome, (first, *others) in itertools.groupby(outcomes, outcomes.get):
            lines.append(f"v{first}-{others[-1]}: {outcome}" if others else f"v{first}: {outcome}")
        yield f"{row.api}: {row.about}", "\n".join(lines)


def answers(broker):
    admin, world = broker.admin, World(broker.admin)
    admin.topics("topic", "zstd")
    admin.insist("Produce", 9, **world.produce(["topic"]))
    for key_type in (0, 1):
        admin.insist("FindCoordinator", 4, KeyType=key_type, CoordinatorKeys=["simple"])
    world.groups(["simple"], ["topic"])
    # Succeeds only once every partition of the group coordinator has loaded.
    admin.insist("ListGroups", 0)
    sections = (cluster, topics, records, classic_groups, newer_groups, offsets, transactions, mutation_quota)
    yield from run(broker, (row for section in sections for row in section(world)))
    with type(broker)("no-deletion", settings={"delete.topic.enable": "false"}) as other:
        other.admin.topics("topic")
        yield from run(other, [Row("DeleteTopics", "delete.topic.enable=false", deletion("topic"))])
