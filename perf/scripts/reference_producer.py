"""librdkafka's producer on the schedule of `ringlog bench`, for perf/scripts/calibrate. ReferenceProducer.java is its Java twin.

Arguments: TOPIC PARTITIONS RATE VALUE_BYTES NAME=VALUE...

Prints the client's version, and produces until standard input closes. Then prints one line per record: its partition, and
the times at which it was scheduled and acknowledged, in nanoseconds of CLOCK_MONOTONIC.
"""

import gc
import itertools
import random
import select
import sys
import threading
import time
from functools import partial

import confluent_kafka  # type: ignore[import-not-found]

SEED = 3


def main() -> None:
    topic, (partitions, rate, value_bytes) = sys.argv[1], map(int, sys.argv[2:5])
    producer = confluent_kafka.Producer(dict(setting.split("=", 1) for setting in sys.argv[5:]))
    arrivals = random.Random(SEED)
    value = arrivals.randbytes(value_bytes)
    samples: list[str] = []
    errors: list[object] = []
    finished = threading.Event()

    def delivered(partition: int, scheduled_ns: int, error: object, _message: object) -> None:
        samples.append(f"{partition} {scheduled_ns} {time.monotonic_ns()}")
        if error:
            errors.append(error)

    def poll() -> None:
        while not finished.is_set():
            producer.poll(0.1)

    # Python's collection pauses would count as librdkafka's latency.
    gc.disable()
    poller = threading.Thread(target=poll, daemon=True)
    poller.start()
    print("librdkafka", confluent_kafka.libversion()[0], flush=True)
    scheduled_ns = time.monotonic_ns()
    for partition in itertools.cycle(range(partitions)):
        scheduled_ns += int(arrivals.expovariate(rate) * 1e9)
        if select.select([sys.stdin], [], [], max(scheduled_ns - time.monotonic_ns(), 0) / 1e9)[0]:
            break
        producer.produce(topic, value, partition.to_bytes(8), partition, partial(delivered, partition, scheduled_ns))
    finished.set()
    poller.join()
    producer.flush()
    if errors:
        sys.exit(f"{len(errors)} records failed: {errors[0]}")
    print("\n".join(samples))


if __name__ == "__main__":
    main()
