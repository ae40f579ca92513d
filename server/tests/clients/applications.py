"""Exactly once, by Kafka's own programs, while they and their brokers are killed: applications.py BINARY SCRATCH BUILT [--kills N] [CASE...]

TransactionalMessageCopier, which aborts at random, or a Kafka Streams application with exactly_once_v2 copies a topic. The input comes in
portions, and each portion has its kill -9 when the copy has reached it, however fast the machine is: of the program, of brokers, or of
both, in turn. Whoever reads only what is committed finds each record once, in its order, and no program fails by itself.
In `copier-features` transaction.version changes before each kill.
"""

import argparse
import os
import random
import shutil
import subprocess
import sys
import time

import features
import jvm
import verdict
from copying import PARTITIONS, RECORDS, Alone, Reader, Three, create, fill, judge

HERE = os.path.dirname(os.path.abspath(__file__))
NAME, SOURCE, TARGET = "copy", "in", "out"
VICTIMS = (("brokers",), ("program",), ("program", "brokers"))
PATIENCE = 180


def copier(built, place, folder):
    topics = ("--input-topic", SOURCE, "--input-partition", "-1", "--output-topic", TARGET)
    group = ("--consumer-group", NAME, "--group-mode", "--use-group-metadata")
    transactions = ("--transactional-id", NAME, "--transaction-size", "100", "--enable-random-aborts")
    return jvm.command(built, jvm.TOOLS + "TransactionalMessageCopier", "--broker-list", place.address, *topics, *group, *transactions)


def streams(built, place, folder):
    arguments = (place.address, NAME, SOURCE, TARGET, os.path.join(folder, "state"), str(PARTITIONS), str(place.replicas))
    return jvm.command(built, os.path.join(HERE, "CountingCopy.java"), *arguments)


# The brokers, the program, and the levels of transaction.version that follow each other.
CASES = {
    "copier": (Alone, copier, ()),
    "streams": (Alone, streams, ()),
    "copier-three-brokers": (Three, copier, ()),
    "streams-three-brokers": (Three, streams, ()),
    "copier-features": (Alone, copier, (1, 2, 0, 2)),
}


class Program:
    """One command over any number of lives."""

    def __init__(self, command, folder):
        self.command, self.folder, self.process = command, folder, None
        self.log = os.path.join(folder, "program.log")

    def run_until(self, reader, count):
        deadline = time.monotonic() + PATIENCE
        while reader.count() < count:
            # The copier ends by itself where its input ended when it began.
            if self.process is None or self.process.poll() == 0:
                self.start()
            elif self.process.returncode is not None:
                raise AssertionError(f"the program exited {self.process.returncode}; see {self.log}")
            if time.monotonic() > deadline:
                raise AssertionError(f"{reader.count()} of {count} records were copied after {PATIENCE} s; see {self.log}")
            time.sleep(0.01)

    def start(self):
        # RocksDB unpacks its library in each life, and one that is killed leaves it behind.
        environment = os.environ | {"ROCKSDB_SHAREDLIB_DIR": self.folder}
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment)

    def kill(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None


def run(asked, name, dice):
    kind, command, levels = CASES[name]
    folder = os.path.abspath(os.path.join(asked.scratch, f"applications-{name}"))
    shutil.rmtree(folder, ignore_errors=True)
    os.makedirs(folder)
    place = kind(asked.binary, os.path.join(folder, "data"))
    program, struck = Program(command(asked.built, place, folder), folder), []
    try:
        place.start()
        create(place, [SOURCE, TARGET])
        along = Reader("first", place.address, TARGET)
        portion = RECORDS // (asked.kills + 1)
        fill(place, SOURCE, range(portion))
        for turn in range(asked.kills):
            # A portion ahead, so that the program is still at work when the reader has seen enough.
            fill(place, SOURCE, range((turn + 1) * portion, (turn + 2) * portion))
            program.run_until(along, turn * portion + dice.randint(1, portion // 2))
            if levels:
                features.change(asked.built, place.address, levels[turn % len(levels)])
            victims, who = VICTIMS[turn % len(VICTIMS)], []
            if "program" in victims:
                program.kill()
                who.append("the program")
            if "brokers" in victims:
                who.append(place.strike(dice, NAME, TARGET))
            struck.append(f"{' with '.join(who)} at {along.count()}")
            if "brokers" in victims:
                time.sleep(dice.choice([0, dice.uniform(0, 5)]))
                place.start()
        fill(place, SOURCE, range((asked.kills + 1) * portion, RECORDS))
        program.run_until(along, RECORDS)
        judge(along)
        program.kill()
        place.stop()
    finally:
        print(f"     {name}: killed {', '.join(struck) or 'nobody'}", flush=True)
        program.kill()
        if place.alive():
            place.kill()
    shutil.rmtree(folder)


def main():
    parser = argparse.ArgumentParser()
    for place in ("binary", "scratch", "built"):
        parser.add_argument(place)
    parser.add_argument("--kills", type=int, default=6)
    parser.add_argument("cases", nargs="*", metavar="CASE")
    asked = parser.parse_intermixed_args()
    if unknown := set(asked.cases) - set(CASES):
        return f"no case {', '.join(sorted(unknown))}: there are {', '.join(CASES)}"
    seed = int(os.environ.get("CLIENTS_SEED") or random.randrange(1 << 32))
    passed = [verdict.check(f"applications_{name}", lambda: run(asked, name, random.Random(seed)), seed) for name in asked.cases or CASES]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
