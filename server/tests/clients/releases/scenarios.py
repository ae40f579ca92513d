"""The steps of README.md's scenarios that the two Python programs share."""

import sys
import time
import traceback
from contextlib import closing

TIMEOUT_SECONDS = 60


def wait_for(what, condition):
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.05)


class Scenarios:
    """A subclass adapts one library. `name` names the topic, the group and the transactional ID."""

    def __init__(self, brokers, name, login):
        self.name, self.connection = name, self.connection_settings(brokers, login)

    @classmethod
    def main(cls, client, version):
        plain, sasl, prefix, *scenarios = sys.argv[1:]
        print("version", client, version, flush=True)
        for scenario in scenarios:
            login = scenario == "scram"
            try:
                getattr(cls(sasl if login else plain, f"{prefix}-{scenario}", login), scenario.replace("-", "_"))()
                print("ok", scenario, flush=True)
            except Exception as error:  # noqa: BLE001 - the remaining scenarios still run
                traceback.print_exc()
                print("FAILED", scenario, repr(error), flush=True)

    def expect(self, consumer, wanted):
        numbers = []

        def has_all():
            numbers.extend(map(int, self.poll(consumer)))
            return len(numbers) >= len(wanted)

        wait_for(wanted, has_all)
        assert numbers == list(wanted), f"read {numbers} instead of {wanted}"

    def round_trip(self):
        with self.producer() as producer, closing(self.consumer()) as consumer:
            self.write(producer, range(20))
            self.expect(consumer, range(20))

    idempotence = scram = round_trip

    def group(self):
        with self.producer() as producer:
            for numbers in (range(10), range(10, 20)):
                self.write(producer, numbers)
                with closing(self.consumer()) as consumer:
                    self.expect(consumer, numbers)
                    self.commit(consumer)

    def transaction(self):
        with self.producer(transactional=True) as producer, closing(self.consumer()) as consumer:
            producer.init_transactions()
            producer.begin_transaction()
            self.write(producer, range(100, 110))
            producer.abort_transaction()
            producer.begin_transaction()
            self.write(producer, range(10))
            producer.commit_transaction()
            self.expect(consumer, range(10))
            producer.begin_transaction()
            self.write(producer, range(10, 20))
            self.send_offset(producer, consumer, 20)
            producer.commit_transaction()
            self.expect(consumer, range(10, 20))

    def leader_change(self):
        with self.producer() as producer, closing(self.consumer()) as consumer:
            self.write(producer, range(10))
            self.expect(consumer, range(10))
            self.commit(consumer)
            print("restart", flush=True)
            sys.stdin.readline()
            self.write(producer, range(10, 20))
            self.expect(consumer, range(10, 20))
