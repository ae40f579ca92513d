"""An answer as one line: its errors, what it names and what it gives away, without what differs from run to run."""

import ssl

from kafka.errors import for_code

from administrator import OPERATIONS, PATTERNS, PERMISSIONS, RESOURCES, values
from protocol import NO_ID

CLOSED = (ConnectionError, ssl.SSLError)
SHOWN = set(
    "Name Topic TopicName GroupId TransactionalId Key ResourceName User Principal Host EntityType EntityName Value Mechanism "
    "Iterations PrincipalName TokenRequesterPrincipalName SubscribedTopicNames".split()
)
# Of these only counts whether they tell anything.
TELLING = set(
    "TopicId Records BaseOffset HighWatermark Offset EndOffset LowWatermark CommittedOffset ProducerId NodeId LeaderId NumPartitions "
    "Configs Brokers LogDir GroupState TransactionState Hmac ApiKeys Nodes CurrentVoters".split()
)
UNSEEN = {"SupportedFeatures", "FinalizedFeatures", "Observers", "ActiveProducers", "CurrentLeader"}
NAMED = {"Operation": OPERATIONS, "PatternType": PATTERNS, "PermissionType": PERMISSIONS}
# Codes that kafka-python cannot name.
NEWER_ERRORS = {129: "REBOOTSTRAP_REQUIRED", 130: "STREAMS_INVALID_TOPOLOGY", 136: "CONTROLLER_ID_NOT_REGISTERED"}
NOT_ASKED = -(2**31)


def error(code):
    return "ok" if code == 0 else NEWER_ERRORS.get(code) or for_code(code).message


def words(answer):
    for name, value in answer.items():
        if name in UNSEEN:
            continue
        if name.endswith("ErrorCode"):
            yield error(value)
        elif name.endswith("AuthorizedOperations"):
            if value != NOT_ASKED:
                yield f"may({' '.join(operation for bit, operation in enumerate(OPERATIONS) if value >> bit & 1)})"
        elif name in TELLING:
            if value not in (None, -1, "", b"", [], NO_ID):
                yield "+" + name
        elif name in NAMED:
            yield NAMED[name][value]
        elif name == "ResourceType" and "PatternType" in answer:
            yield RESOURCES[value]
        elif name in SHOWN:
            yield "null" if value is None else str(value) or '""'
        elif isinstance(value, dict):
            if inner := summary(value):
                yield f"{name}({inner})"
        elif value and isinstance(value, list) and isinstance(value[0], dict):
            yield f"[{', '.join(sorted(map(summary, value)))}]"


def summary(answer):
    return " ".join(words(answer))


def asked(connection, api, version, **fields):
    try:
        answer = connection.ask(api, version, **fields)
    except CLOSED:
        return "closed"
    # Messages are worded freely, but must not name what the fields of the answer keep hidden.
    line = summary(answer) or "nothing"
    leaks = "hidden" not in line and "hidden" in str(values(answer, "ErrorMessage"))
    return line + " (a message names what is hidden)" * leaks
