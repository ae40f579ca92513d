"""Whose quota counts, and what a client is told that takes far more than it may. Amounts are so far apart that no clock decides."""

import raw
from administrator import acl, new_topics, quota
from questions import World
from summary import summary

LOW, HIGH = 100, 1e9
LARGE = raw.batch(raw.record(bytes(100_000)), 1)
# From the most exact to the least.
LEVELS = [
    *({"user": user} | client for user in ("own", None) for client in ({"client-id": "own"}, {"client-id": None}, {})),
    {"client-id": "own"},
    {"client-id": None},
]
USERS = (*(f"level{number}" for number in range(len(LEVELS))), "writer", "reader", "asker", "creator")


def told(answer):
    return f"{summary(answer)}; {'rests' if answer['ThrottleTimeMs'] else 'goes on'}"


def precedence(broker, world):
    for number, user in enumerate(USERS[: len(LEVELS)]):
        first, *others = entities = [{kind: name and user for kind, name in level.items()} for level in LEVELS[number:]]
        broker.admin.quotas(quota(first, producer_byte_rate=LOW), *(quota(entity, producer_byte_rate=HIGH) for entity in others))
        answer = broker.login(user, client_id=user).ask("Produce", 9, **world.produce(["topic"], LARGE))
        yield f"a low quota for {LEVELS[number]}, high ones for all that are less exact", told(answer)
        answer = broker.login(user, client_id=f"{user}-too").ask("Produce", 9, **world.produce(["topic"]))
        yield f"then a small record of that user with another client id, under {LEVELS[number]}", told(answer)
        broker.admin.quotas(*(quota(entity, producer_byte_rate=None) for entity in entities))


def answers(broker):
    admin, world = broker.admin, World(broker.admin)
    admin.topics("topic", "counted")
    admin.acls(acl("*", "All", "topic", "*"))
    admin.insist("Produce", 9, **world.produce(["topic"], LARGE))
    yield from precedence(broker, world)
    admin.quotas(
        quota({"user": "writer"}, producer_byte_rate=LOW),
        quota({"user": "reader"}, consumer_byte_rate=LOW),
        quota({"user": "asker"}, request_percentage=0.00001),
        quota({"user": "creator"}, controller_mutation_rate=0.01),
    )
    writer = broker.login("writer")
    yield "a producer over its quota", told(writer.ask("Produce", 9, **world.produce(["counted"], LARGE)))
    writer.send("Produce", 9, **world.produce(["counted"]))
    admin.settle()
    yield "records in the log after it sent a second one without resting", str(world.offset("counted", -1))
    admin.quotas(quota({"user": "writer"}, producer_byte_rate=HIGH))
    yield "its next connection, after the quota was raised", told(broker.login("writer").ask("Produce", 9, **world.produce(["topic"])))
    for which in ("first", "second"):
        answer = broker.login("reader").ask("Fetch", 12, **world.fetch(["topic"]))
        yield f"a consumer over its quota, on its {which} connection", told(answer)
    asker = broker.login("asker")
    is_told = any(asker.ask("Metadata", 12, Topics=None)["ThrottleTimeMs"] for _ in range(2))
    yield "a client over its request_percentage", "is told to rest" if is_told else "is not told"
    for name in ("first", "second"):
        answer = broker.login("creator").ask("CreateTopics", 7, **new_topics(name, partitions=5))
        yield f"the {name} topic over controller_mutation_rate", told(answer)
