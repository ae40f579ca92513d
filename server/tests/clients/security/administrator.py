"""What the super user sets up before a check."""

import time
import uuid

import sasl

# In the order of their numbers in the protocol.
RESOURCES = "unknown any topic group cluster txn token user".split()
OPERATIONS = (
    "Unknown Any All Read Write Create Delete Alter Describe ClusterAction DescribeConfigs AlterConfigs IdempotentWrite "
    "CreateTokens DescribeTokens TwoPhaseCommit"
).split()
PATTERNS = "unknown any match literal prefixed".split()
PERMISSIONS = "unknown any deny allow".split()


def until(what, holds, seconds=60):
    end, pause = time.monotonic() + seconds, 0.005
    while not (found := holds()):
        assert time.monotonic() < end, f"not within {seconds} s: {what}"
        time.sleep(pause := min(pause * 2, 0.25))
    return found


def values(answer, name):
    """Every value of a field, at any depth of an answer."""
    if isinstance(answer, dict):
        return [found for key, value in answer.items() for found in ([value] if key == name else values(value, name))]
    return [found for one in answer for found in values(one, name)] if isinstance(answer, list) else []


def is_ok(answer):
    return not any(values(answer, "ErrorCode"))


def acl(user, operation, resource, name, pattern="literal", permission="allow", host="*"):
    return dict(
        ResourceType=RESOURCES.index(resource),
        ResourceName=name,
        ResourcePatternType=PATTERNS.index(pattern),
        Principal=f"User:{user}",
        Host=host,
        Operation=OPERATIONS.index(operation),
        PermissionType=PERMISSIONS.index(permission),
    )


def acl_filter(principal=None, operation="Any", resource="any", name=None, pattern="any", permission="any", host=None):
    return dict(
        ResourceTypeFilter=RESOURCES.index(resource),
        ResourceNameFilter=name,
        PatternTypeFilter=PATTERNS.index(pattern),
        PrincipalFilter=principal,
        HostFilter=host,
        Operation=OPERATIONS.index(operation),
        PermissionType=PERMISSIONS.index(permission),
    )


def quota(entity, **amounts):
    """An entry of AlterClientQuotas. A name that is None is the default; an amount that is None is removed."""
    return dict(
        Entity=[dict(EntityType=kind, EntityName=name) for kind, name in entity.items()],
        Ops=[dict(Key=key, Value=amount or 0, Remove=amount is None) for key, amount in amounts.items()],
    )


def new_topics(*names, partitions=1, replicas=1):
    return dict(Topics=[dict(Name=name, NumPartitions=partitions, ReplicationFactor=replicas) for name in names], timeoutMs=30_000)


class Administrator:
    def __init__(self, connection):
        self.ask = connection.ask
        self.ids = {}

    def do(self, api, version, **fields):
        answer = self.ask(api, version, **fields)
        assert is_ok(answer), f"{api} of the super user: {answer}"
        return answer

    def insist(self, api, version, **fields):
        """For coordinators and leaders, which may not be there yet."""
        return until(f"{api} succeeds", lambda: is_ok(answer := self.ask(api, version, **fields)) and answer)

    def settle(self):
        """Kafka answers a change before its broker knows of it. Changes arrive in order, so this waits for one more."""
        name = str(uuid.uuid4())
        self.do("CreateAcls", 3, Creations=[acl("marker", "Describe", "token", name)])
        until("the broker knows of a change", lambda: self.do("DescribeAcls", 3, **acl_filter(name=name))["Resources"])

    def topics(self, *names, **more):
        self.ids |= {made["Name"]: made["TopicId"] for made in self.do("CreateTopics", 7, **new_topics(*names, **more))["Topics"]}
        self.settle()

    def acls(self, *entries):
        self.do("CreateAcls", 3, Creations=entries)
        self.settle()

    def quotas(self, *entries):
        self.do("AlterClientQuotas", 1, Entries=entries)
        self.settle()

    def scram_users(self, *users):
        for mechanism in sasl.HASHES:
            self.do("AlterUserScramCredentials", 0, Upsertions=[sasl.credential(user, mechanism) for user in users])
        self.settle()
