"""A member of a share group: share_worker.py BROKERS GROUP TOPIC. See failover.py for the output."""

import sys

from confluent_kafka import AcknowledgeType, ShareConsumer

brokers, group, topic = sys.argv[1:]
consumer = ShareConsumer({"bootstrap.servers": brokers, "group.id": group, "share.acknowledgement.mode": "explicit"})
consumer.subscribe([topic])
while True:
    accepted = []
    for record in consumer.poll(1):
        assert record.error() is None, record.error()
        number = int(record.value())
        release = number % 10 == 0 and record.delivery_count() == 1
        consumer.acknowledge(record, AcknowledgeType.RELEASE if release else AcknowledgeType.ACCEPT)
        print("released" if release else "accepted", number, flush=True)
        if not release:
            accepted.append((record.partition(), number))
    committed = {partition.partition for partition, error in consumer.commit_sync(10).items() if error is None}
    for partition, number in accepted:
        if partition in committed:
            print("confirmed", number, flush=True)
