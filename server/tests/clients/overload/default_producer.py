"""librdkafka's producer with default settings at a fixed rate. DefaultProducer.java is its Java twin.

Arguments: BROKERS TOPIC RECORDS_PER_SECOND VALUE_BYTES WARMUP_SECONDS SECONDS RECORDS_MAX

Writes three numbers of records to the file `counts`: acknowledged during the measurement, acknowledged in all, and failed.
"""

import sys
import time
from collections import Counter
from pathlib import Path

from confluent_kafka import KafkaError, Message, Producer

TIMEOUT_SECONDS = 30


def main() -> None:
    brokers, topic = sys.argv[1:3]
    rate, value_bytes, warmup_seconds, seconds, records_max = map(int, sys.argv[3:])
    producer = Producer({"bootstrap.servers": brokers})
    producer.list_topics(topic, TIMEOUT_SECONDS)

    counts: Counter[str] = Counter()
    value, began = bytes(value_bytes), time.monotonic()

    def on_delivery(error: KafkaError | None, _record: Message) -> None:
        if not error:
            counts["acknowledged"] += 1
            counts["measured"] += 0 <= time.monotonic() - began - warmup_seconds < seconds
        else:
            counts["failed"] += 1
            print(error)

    sent = 0
    while (elapsed := time.monotonic() - began) < warmup_seconds + seconds:
        try:
            while sent < min(elapsed * rate, records_max):
                producer.produce(topic, value, on_delivery=on_delivery)
                sent += 1
        except BufferError:
            # The queue is full. The records stay due.
            pass
        producer.poll(0.005)

    # Purging the queue would cause duplicates: librdkafka disconnects in a partly sent request, and retries those in flight.
    unanswered = producer.flush(TIMEOUT_SECONDS)
    Path("counts").write_text(f"{counts['measured']} {counts['acknowledged']} {counts['failed'] + unanswered}")


if __name__ == "__main__":
    main()
