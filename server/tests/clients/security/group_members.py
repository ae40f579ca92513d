"""Share and streams group members that send single requests, for the comparisons with Kafka."""

from administrator import until, values

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
GROUP_RESOURCE = 32
NO_TASKS = {"ActiveTasks": [], "StandbyTasks": [], "WarmupTasks": []}


def configure_group(admin, group, settings):
    configs = [{"Name": name, "Value": value} for name, value in settings.items()]
    response = admin.ask(
        "IncrementalAlterConfigs",
        1,
        Resources=[{"ResourceType": GROUP_RESOURCE, "ResourceName": group, "Configs": configs}],
    )
    admin.settle()
    return response


def share_join(group, *topics):
    return {"GroupId": group, "MemberId": "member", "SubscribedTopicNames": topics}


def streams_join(group, *topics, epoch=0, **subtopology):
    topology = {"Epoch": epoch, "Subtopologies": [dict(SubtopologyId="0", SourceTopics=topics, **subtopology)]}
    return dict(
        GroupId=group, MemberId="member", ProcessId="process", RebalanceTimeoutMs=900_000, Topology=topology, **NO_TASKS
    )


def await_assignment(admin, api, join):
    """Joins, and sends heartbeats until one returns partitions. Returns the fields of the next heartbeat."""
    heartbeat = join

    def is_assigned():
        nonlocal heartbeat
        response = admin.insist(api, 1, **heartbeat)
        heartbeat = {"GroupId": join["GroupId"], "MemberId": join["MemberId"], "MemberEpoch": response["MemberEpoch"]}
        return any(values(response, "Partitions"))

    until(f"{join['GroupId']} has an assignment", is_assigned)
    return heartbeat


def share_request(group, member, epoch, topic_ids, acknowledgements=(), partition=0):
    """A ShareFetch or ShareAcknowledge. Each acknowledgement is a first offset, a last offset and any number of types."""
    batches = [
        {"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": types}
        for first, last, *types in acknowledgements
    ]
    topics = [
        {"TopicId": topic, "Partitions": [{"PartitionIndex": partition, "AcknowledgementBatches": batches}]}
        for topic in topic_ids
    ]
    return {"GroupId": group, "MemberId": member, "ShareSessionEpoch": epoch, "Topics": topics}
