"""What every principal of the table of permissions asks.

ACLs are for names that begin with `t-` (topics), `g-` (groups) and `x-` (transactional ids). `hidden` exists and `hidden-not` does
not, and no ACL names either: their answers must not differ more than Kafka's do.
"""

import dataclasses
import typing

import raw
import sasl
from administrator import acl, acl_filter, is_ok, new_topics, quota, until, values
from group_members import ACCEPT, await_assignment, share_join, share_request, streams_join

TOPICS = ("t-is", "t-not", "hidden", "hidden-not")
GROUPS = ("g-is", "g-not", "hidden", "hidden-not")
IDS = ("x-is", "x-not", "hidden", "hidden-not")
# Resources of the APIs for settings.
TOPIC, BROKER, LOGGER, METRICS, GROUP = 2, 4, 8, 16, 32
# No producer has it, so a request that passes the ACLs changes nothing.
STRANGE_PRODUCER = dict(ProducerId=987_654, ProducerEpoch=0)
BATCH = raw.batch(raw.record(b"value"), 1)
TRANSACTIONAL = 0x10
WAIT = dict(TimeoutMs=30_000)


@dataclasses.dataclass
class Question:
    api: str
    versions: tuple
    # The request, or a function that makes it from a name that no other principal uses.
    fields: typing.Any
    about: str = ""
    # Gets all those names before anybody asks.
    prepare: typing.Callable = None
    # Whether the request of that name has changed anything, as the super user sees it.
    has_changed: typing.Callable = None


class World:
    """What exists, and the requests that name it."""

    def __init__(self, admin):
        self.admin = admin

    def build(self):
        admin, both = self.admin, ("t-is", "hidden")
        admin.topics(*both)
        admin.insist("Produce", 9, **self.produce(both))
        for kind in (0, 1):
            admin.insist("FindCoordinator", 4, KeyType=kind, CoordinatorKeys=["hidden"])
        self.groups(["g-is", "hidden"], both)
        for group, topic in (("g-new", "t-is"), ("g-new-on-other", "hidden")):
            admin.insist("ConsumerGroupHeartbeat", 1, **self.join(group, SubscribedTopicNames=[topic]))
            self._await_assignment(group)
        for name in ("x-is", "hidden"):
            producer = admin.insist("InitProducerId", 4, TransactionalId=name, TransactionTimeoutMs=900_000)
            admin.insist("AddPartitionsToTxn", 3, **self.add_partitions(name, both, producer))
        admin.acls(acl("carol", "Read", "topic", "carols"))
        admin.quotas(quota({"user": "carol"}, producer_byte_rate=1000))
        admin.scram_users("carol")

    def _await_assignment(self, group):
        def is_assigned():
            (member,) = self.admin.do("ConsumerGroupDescribe", 1, GroupIds=[group])["Groups"][0]["Members"]
            self.admin.do("ConsumerGroupHeartbeat", 1, GroupId=group, MemberId="member", MemberEpoch=member["MemberEpoch"])
            return member["Assignment"]["TopicPartitions"]

        until(f"{group} has its partitions", is_assigned)

    def id(self, name):
        return self.admin.ids.get(name, name.encode().ljust(16, b"."))

    def each(self, names, field="Name", **more):
        """Topics by name and by id: the version decides which is sent."""
        return [{field: name, "TopicId": self.id(name), **more} for name in names]

    def produce(self, names, batch=BATCH, **more):
        return dict(Acks=-1, TopicData=self.each(names, PartitionData=[dict(Records=batch)]), **WAIT, **more)

    def fetch(self, names, **more):
        return dict(Topics=self.each(names, "Topic", Partitions=[dict(PartitionMaxBytes=100)]), **more)

    def commit(self, group, names):
        return dict(GroupId=group, Topics=self.each(names, Partitions=[dict(CommittedOffset=1)]))

    def join(self, group, **subscription):
        return dict(GroupId=group, MemberId="member", RebalanceTimeoutMs=900_000, TopicPartitions=[], **subscription)

    def add_partitions(self, name, topics, producer):
        own = {f"V3AndBelow{field}": producer[field] for field in STRANGE_PRODUCER}
        return dict(V3AndBelowTransactionalId=name, V3AndBelowTopics=named(topics, Partitions=[0]), **own)

    def groups(self, names, topics=("t-is",)):
        for name in names:
            self.admin.insist("OffsetCommit", 8, **self.commit(name, topics))

    def partitions(self, name):
        return len(self.admin.ask("Metadata", 12, Topics=named([name]), AllowAutoTopicCreation=False)["Topics"][0]["Partitions"])

    def offset(self, name, timestamp):
        answer = self.admin.insist("ListOffsets", 7, ReplicaId=-1, Topics=named([name], Partitions=[dict(Timestamp=timestamp)]))
        return values(answer, "Offset")[0]

    def has_offsets(self, group):
        return bool(self.admin.ask("OffsetFetch", 7, GroupId=group, Topics=None)["Topics"])

    def setting(self, topic, name):
        resources = [dict(ResourceType=TOPIC, ResourceName=topic, ConfigurationKeys=[name])]
        return values(self.admin.do("DescribeConfigs", 4, Resources=resources), "Value")[0]


def named(names, field="Name", **more):
    return [{field: name, **more} for name in names]


def listings(world):
    """Before anything is added to what they list."""
    yield Question("ApiVersions", (3,), dict(ClientSoftwareName="table", ClientSoftwareVersion="1"))
    yield Question("Metadata", (0,), dict(Topics=[]), "all topics")
    yield Question("Metadata", (13,), dict(Topics=None), "all topics")
    yield Question("DescribeTopicPartitions", (0,), {}, "all topics")
    yield Question("DescribeTopicPartitions", (0,), dict(ResponsePartitionLimit=1), "the first page")
    yield Question("ListGroups", (0, 5), {})
    yield Question("ListTransactions", (0, 2), {})
    yield Question("ListConfigResources", (0, 1), dict(ResourceTypes=[BROKER]))
    yield Question("OffsetFetch", (2, 7), dict(GroupId="g-is", Topics=None), "all topics")
    yield Question("OffsetFetch", (8, 10), dict(Groups=named(GROUPS, "GroupId", Topics=None)), "all topics")


def topics(world):
    operations = dict(AllowAutoTopicCreation=False, IncludeTopicAuthorizedOperations=True)
    by_id = [dict(Name=None, TopicId=world.id(name)) for name in TOPICS]
    yield Question("Metadata", (4, 13), dict(Topics=named(TOPICS), AllowAutoTopicCreation=False))
    yield Question("Metadata", (13,), dict(Topics=by_id), "by id")
    yield Question("Metadata", (13,), dict(Topics=named(["t-is"]), **operations), "a topic's operations")
    yield Question("Metadata", (13,), dict(Topics=by_id[:1], **operations), "a topic's operations by id")
    yield Question("Metadata", (10,), dict(Topics=[], IncludeClusterAuthorizedOperations=True), "the cluster's operations")
    yield Question("Metadata", (13,), dict(Topics=named(["t-no name", "no name", "__consumer_offsets"])), "illegal and internal names")
    yield Question("DescribeTopicPartitions", (0,), dict(Topics=named(TOPICS)))
    yield Question("Produce", (3, 12, 13), world.produce(TOPICS))
    in_transaction = raw.batch(raw.record(b"value"), 1, attributes=TRANSACTIONAL)
    yield Question("Produce", (11, 12), world.produce(["t-not"], in_transaction, TransactionalId="x-is"), "in a transaction")
    yield Question("Produce", (11,), world.produce(["t-is"], in_transaction), "in a transaction that it does not name")
    yield Question("Produce", (11,), world.produce(["t-not"], TransactionalId="x-is"), "outside the transaction that it names")
    yield Question("Fetch", (4, 12, 18), world.fetch(TOPICS))
    yield Question("Fetch", (12, 18), world.fetch(TOPICS, SessionEpoch=0), "opening a session")
    yield Question("Fetch", (12,), world.fetch(["t-not", "hidden-not"], ReplicaId=7), "as a replica")
    yield Question("Fetch", (12,), world.fetch(TOPICS, ReplicaId=-2), "as a debugging consumer")
    yield Question("ListOffsets", (1, 11), dict(ReplicaId=-1, Topics=named(TOPICS, Partitions=[dict(Timestamp=-1)])))
    yield Question("OffsetForLeaderEpoch", (2, 4), dict(ReplicaId=-1, Topics=named(TOPICS, "Topic", Partitions=[{}])))
    yield Question("DescribeProducers", (0,), dict(Topics=named(TOPICS, PartitionIndexes=[0])))
    yield Question("DeleteRecords", (2,), dict(Topics=named(TOPICS, Partitions=[{}]), **WAIT))
    yield Question("CreateTopics", (2,), dict(new_topics(*TOPICS), validateOnly=True))
    yield Question("CreateTopics", (2,), dict(new_topics("t-not", "t-not", "t-no name"), validateOnly=True), "twice, and illegal")
    yield Question("CreatePartitions", (3,), dict(Topics=named(TOPICS, Count=2, Assignments=None), ValidateOnly=True, **WAIT))
    # Only missing ones: Delete on the cluster deletes any topic.
    yield Question("DeleteTopics", (1, 6), dict(TopicNames=TOPICS[1::2], Topics=named(TOPICS[1::2]), **WAIT))
    yield Question("DeleteTopics", (6,), dict(Topics=[dict(TopicId=world.id("t-not"))], **WAIT), "by id")


def settings(world):
    for about, kind, names, name, value in (
        ("topics", TOPIC, TOPICS, "retention.ms", "100000000"),
        ("the broker", BROKER, ["1"], "log.retention.ms", "100000000"),
        ("groups", GROUP, GROUPS, "consumer.heartbeat.interval.ms", "6000"),
        ("client metrics", METRICS, ["metrics"], "interval.ms", "6000"),
        ("loggers", LOGGER, ["1"], "root", "INFO"),
    ):
        described = named(names, "ResourceName", ResourceType=kind, ConfigurationKeys=[name])
        altered = named(names, "ResourceName", ResourceType=kind, Configs=[dict(Name=name, Value=value)])
        yield Question("DescribeConfigs", (4,), dict(Resources=described), about)
        yield Question("IncrementalAlterConfigs", (1,), dict(Resources=altered, ValidateOnly=True), about)
        if kind != LOGGER:
            yield Question("AlterConfigs", (2,), dict(Resources=altered, ValidateOnly=True), about)


def groups(world):
    yield Question("FindCoordinator", (0, 6), dict(Key="g-is", CoordinatorKeys=GROUPS), "groups")
    yield Question("DescribeGroups", (3, 6), dict(Groups=GROUPS, IncludeAuthorizedOperations=True))
    yield Question("ConsumerGroupDescribe", (1,), dict(GroupIds=GROUPS))
    for group in ("g-new", "g-new-on-other"):
        yield Question("ConsumerGroupDescribe", (1,), dict(GroupIds=[group], IncludeAuthorizedOperations=True), group)
    yield Question("OffsetCommit", (2, 9, 10), world.commit("g-is", TOPICS))
    yield Question("OffsetFetch", (1, 7), dict(GroupId="g-is", Topics=named(TOPICS, PartitionIndexes=[0])))
    yield Question("OffsetFetch", (9, 10), dict(Groups=[dict(GroupId="g-is", Topics=world.each(TOPICS, PartitionIndexes=[0]))]))
    yield Question("DeleteGroups", (0, 3), dict(GroupsNames=GROUPS[1:]))
    for group in GROUPS[:2]:
        member = dict(GroupId=group, MemberId="stranger")
        joining = dict(SessionTimeoutMs=10_000, RebalanceTimeoutMs=10_000, ProtocolType="consumer", Protocols=named(["range"]))
        yield Question("JoinGroup", (0, 9), member | joining, group)
        yield Question("SyncGroup", (4,), member, group)
        yield Question("Heartbeat", (4,), member, group)
        yield Question("LeaveGroup", (0, 5), dict(member, Members=[dict(MemberId="stranger")]), group)
        yield Question("OffsetDelete", (0,), dict(GroupId=group, Topics=named(TOPICS[1:], Partitions=[{}])), group)
    for topic in TOPICS:
        stranger = dict(GroupId="g-new", MemberId="stranger", MemberEpoch=1, SubscribedTopicNames=[topic])
        yield Question("ConsumerGroupHeartbeat", (1,), stranger, topic)


def transactions(world):
    yield Question("FindCoordinator", (1, 6), dict(Key="x-is", KeyType=1, CoordinatorKeys=IDS), "transactions")
    yield Question("DescribeTransactions", (0,), dict(TransactionalIds=IDS))
    yield Question("InitProducerId", (0, 5), dict(TransactionalId=None), "idempotent")
    for name in IDS[:2]:
        producer = dict(TransactionalId=name, **STRANGE_PRODUCER)
        yield Question("AddPartitionsToTxn", (3,), world.add_partitions(name, ["t-is"], producer), name)
        yield Question("AddOffsetsToTxn", (4,), dict(producer, GroupId="g-is"), name)
        yield Question("EndTxn", (3, 5), producer, name)
    producer = dict(TransactionalId="x-is", **STRANGE_PRODUCER)
    yield Question("AddPartitionsToTxn", (3,), world.add_partitions("x-is", TOPICS, producer), "several topics")
    verified = dict(producer, VerifyOnly=True, Topics=named(["t-is"], Partitions=[0]))
    yield Question("AddPartitionsToTxn", (5,), dict(Transactions=[verified]), "as a broker")
    yield Question("TxnOffsetCommit", (3, 5, 6), producer | world.commit("g-is", TOPICS))
    yield Question("WriteTxnMarkers", (1,), dict(Markers=[dict(STRANGE_PRODUCER, Topics=named(["t-not"], PartitionIndexes=[0]))]))


def cluster(world):
    yield Question("DescribeCluster", (2,), dict(IncludeClusterAuthorizedOperations=True))
    yield Question("DescribeLogDirs", (1, 4), dict(Topics=named(TOPICS[::2], "Topic", Partitions=[0])))
    yield Question("AlterReplicaLogDirs", (2,), dict(Dirs=[dict(Path="/nowhere", Topics=named(["t-is"], Partitions=[0]))]))
    yield Question("ElectLeaders", (0, 2), dict(TopicPartitions=named(TOPICS[:2], "Topic", Partitions=[0])))
    yield Question("AlterPartitionReassignments", (1,), dict(Topics=named(TOPICS[:2], Partitions=[{}])))
    yield Question("ListPartitionReassignments", (0,), {})
    yield Question("DescribeQuorum", (1,), dict(Topics=[dict(TopicName="__cluster_metadata", Partitions=[{}])]))
    yield Question("UpdateFeatures", (1, 2), dict(FeatureUpdates=[dict(Feature="nothing", MaxVersionLevel=1)], ValidateOnly=True))
    yield Question("UnregisterBroker", (0,), dict(BrokerId=7))
    yield Question("UnregisterController", (0,), dict(ControllerId=7))
    voter = dict(ClusterId="another", VoterId=7, VoterDirectoryId=world.id("directory"))
    yield Question("AddRaftVoter", (0,), voter | WAIT)
    yield Question("RemoveRaftVoter", (0,), voter)
    yield Question("DescribeAcls", (3,), acl_filter("User:carol"))
    yield Question("DescribeClientQuotas", (1,), {})
    yield Question("DescribeUserScramCredentials", (0,), dict(Users=named(["carol", "nobody"])))


def changes_of_topics(world):
    """A refusal counts only if nothing happened. Each principal has a topic of its own, which these take from birth to death."""

    def create(names):
        if missing := [f"t-{own}" for own in names if not world.partitions(f"t-{own}")]:
            world.admin.topics(*missing)
        known = world.admin.do("Metadata", 12, Topics=named(f"t-{own}" for own in names))["Topics"]
        world.admin.ids |= {topic["Name"]: topic["TopicId"] for topic in known}

    def fill(names):
        world.admin.insist("Produce", 9, **world.produce([f"t-{own}" for own in names]))

    def change(api, version, fields, has_changed, prepare=None, about="its own"):
        return Question(api, (version,), lambda own: fields(f"t-{own}"), about, prepare, lambda own: has_changed(f"t-{own}"))

    def is_gone(name):
        return not world.partitions(name)

    def retention(api, version, value):
        resource = dict(ResourceType=TOPIC, Configs=[dict(Name="retention.ms", Value=value)])
        return change(
            api,
            version,
            lambda name: dict(Resources=[dict(resource, ResourceName=name)]),
            lambda name: world.setting(name, "retention.ms") == value,
        )

    def trim(name):
        return dict(Topics=named([name], Partitions=[dict(Offset=1)]), **WAIT)

    def grow(name):
        return dict(Topics=named([name], Count=2, Assignments=None), **WAIT)

    yield change("CreateTopics", 7, new_topics, world.partitions)
    yield change("Produce", 13, lambda name: world.produce([name]), lambda name: world.offset(name, -1), create)
    yield change("DeleteRecords", 2, trim, lambda name: world.offset(name, -2), fill)
    yield retention("AlterConfigs", 2, "100000001")
    yield retention("IncrementalAlterConfigs", 1, "100000002")
    yield change("CreatePartitions", 3, grow, lambda name: world.partitions(name) == 2)
    yield change("DeleteTopics", 6, lambda name: dict(Topics=[dict(TopicId=world.id(name))], **WAIT), is_gone, about="its own by id")
    yield change("DeleteTopics", 6, lambda name: dict(Topics=named([name]), **WAIT), is_gone, create)
    yield change("Metadata", 13, lambda name: dict(Topics=named([name + "-auto"])), lambda name: world.partitions(name + "-auto"))


def other_changes(world):
    ask = world.admin.ask

    def change(api, version, fields, has_changed, prepare=None):
        return Question(api, (version,), fields, "its own", prepare, has_changed)

    def commit(names):
        world.groups(f"g-{own}" for own in names)

    def is_empty(own):
        return not world.has_offsets(f"g-{own}")

    def entry(own):
        return acl("dave", "Read", "topic", own)

    def has_entry(own):
        return ask("DescribeAcls", 3, **acl_filter(name=own))["Resources"]

    yield change("OffsetCommit", 9, lambda own: world.commit(f"g-{own}", ["t-is"]), lambda own: not is_empty(own))
    yield change("OffsetDelete", 0, lambda own: dict(GroupId=f"g-{own}", Topics=named(["t-is"], Partitions=[{}])), is_empty, commit)
    yield change("DeleteGroups", 2, lambda own: dict(GroupsNames=[f"g-{own}"]), is_empty, commit)
    yield change(
        "InitProducerId",
        5,
        lambda own: dict(TransactionalId=f"x-{own}", TransactionTimeoutMs=60_000),
        lambda own: is_ok(ask("DescribeTransactions", 0, TransactionalIds=[f"x-{own}"])),
    )
    yield change("CreateAcls", 3, lambda own: dict(Creations=[entry(own)]), has_entry)
    yield change(
        "DeleteAcls",
        3,
        lambda own: dict(Filters=[acl_filter(name=own)]),
        lambda own: not has_entry(own),
        lambda names: world.admin.acls(*map(entry, names)),
    )
    yield change(
        "AlterClientQuotas",
        1,
        lambda own: dict(Entries=[quota({"client-id": own}, producer_byte_rate=1000)]),
        lambda own: ask("DescribeClientQuotas", 1, Components=[dict(EntityType="client-id", Match=own)])["Entries"],
    )
    yield change(
        "AlterUserScramCredentials",
        0,
        lambda own: dict(Upsertions=[sasl.credential(own)]),
        lambda own: is_ok(ask("DescribeUserScramCredentials", 0, Users=named([own]))),
    )


def share_groups(world):
    def create(_):
        for group, topic in (("g-share", "t-is"), ("g-share-on-other", "hidden")):
            await_assignment(world.admin, "ShareGroupHeartbeat", share_join(group, topic))
        world.admin.insist("AlterShareGroupOffsets", 0, **alter("g-share-empty", TOPICS[::2]))

    def alter(group, names):
        return dict(GroupId=group, Topics=named(names, "TopicName", Partitions=[{}]))

    def fill(names):
        for own in names:
            world.admin.insist("AlterShareGroupOffsets", 0, **alter(f"g-share-{own}", ["t-is"]))

    def has_offsets(own):
        return values(world.admin.ask("DescribeShareGroupOffsets", 0, Groups=[dict(GroupId=f"g-share-{own}", Topics=None)]), "TopicName")

    def session(epoch, *acknowledgements, **more):
        return lambda own: share_request("g-share", own, epoch, map(world.id, TOPICS[::2]), acknowledgements) | more

    yield Question("ShareGroupDescribe", (1,), dict(GroupIds=GROUPS), prepare=create)
    for group in ("g-share", "g-share-on-other"):
        yield Question("ShareGroupDescribe", (1,), dict(GroupIds=[group], IncludeAuthorizedOperations=True), group)
    for topic in TOPICS:
        yield Question("ShareGroupHeartbeat", (1,), dict(share_join("g-share", topic), MemberId="stranger", MemberEpoch=1), topic)
    yield Question("ShareFetch", (2,), session(0, MaxRecords=1, BatchSize=1))
    yield Question("ShareAcknowledge", (2,), session(1, (0, 0, ACCEPT)))
    for about, wanted in (("all topics", None), ("", named(TOPICS, "TopicName", Partitions=[0]))):
        yield Question("DescribeShareGroupOffsets", (1,), dict(Groups=[dict(GroupId="g-share-empty", Topics=wanted)]), about)
    yield Question("AlterShareGroupOffsets", (0,), lambda own: alter(f"g-share-{own}", TOPICS), has_changed=has_offsets)
    yield Question(
        "DeleteShareGroupOffsets",
        (0,),
        lambda own: dict(GroupId=f"g-share-{own}", Topics=named(TOPICS, "TopicName")),
        prepare=fill,
        has_changed=lambda own: not has_offsets(own),
    )


def streams_groups(world):
    def create(_):
        for group, topic in (("g-streams", "t-is"), ("g-streams-on-other", "hidden")):
            await_assignment(world.admin, "StreamsGroupHeartbeat", streams_join(group, topic))

    yield Question("StreamsGroupDescribe", (1,), dict(GroupIds=GROUPS), prepare=create)
    for group in ("g-streams", "g-streams-on-other"):
        yield Question("StreamsGroupDescribe", (1,), dict(GroupIds=[group], IncludeAuthorizedOperations=True), group)
    yield Question("StreamsGroupHeartbeat", (1,), streams_join("g-streams-on-other", "hidden"), "hidden")
    for topic in ("t-not", "hidden-not"):
        join = streams_join("g-streams-waiting", "t-never", StateChangelogTopics=named([topic]))
        yield Question("StreamsGroupHeartbeat", (1,), join, f"with the changelog {topic}")


ALL = (listings, topics, settings, groups, transactions, cluster, changes_of_topics, other_changes, share_groups, streams_groups)
