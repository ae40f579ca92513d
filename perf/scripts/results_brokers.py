"""The single brokers of perf/scripts/results, on CPU 0.

`ringlog bench versus` would restart Kafka after two pairs and for every eight rows, and each start needs minutes of
warm-up. Here, one Kafka process serves all runs. It is started from the same definition, perf/peers/kafka.toml.
"""

import contextlib
import os
import re
import subprocess
import time
import tomllib
import urllib.request
from argparse import Namespace
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import clusters
import rig
from results_loads import BROKER_SETTINGS

PEERS = Path(rig.ROOT, "perf", "peers")
WAIT_SECONDS_MAX = 90


@dataclass(frozen=True)
class RunningBroker:
    address: str
    pid: int
    # Whether the broker has finished its background work, and so will not disturb the next run.
    is_idle: Callable[[], bool]


def wait_until(condition: Callable[[], bool], what: str) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not condition():
        if time.monotonic() > deadline:
            raise RuntimeError(f"waited {WAIT_SECONDS_MAX} s for {what}")
        time.sleep(0.1)


@contextlib.contextmanager
def ringlog(options: Namespace) -> Iterator[RunningBroker]:
    """A new broker with an empty data directory."""
    [admin] = clusters.free_ports(1)

    def is_journal_filled() -> bool:
        without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with without_proxy.open(f"http://127.0.0.1:{admin}/metrics", timeout=10) as response:
            return not re.search(rb"^ringlog_journal_unfilled_bytes\S* [1-9]", response.read(), re.MULTILINE)

    with rig.scratch(options.data) as place, clusters.standalone(options.binary, f"{place}/ringlog", *BROKER_SETTINGS, admin=admin) as broker:
        wait_until(is_journal_filled, "Ringlog to fill its journal")
        yield RunningBroker(broker.address, broker.process.pid, lambda: True)


def _kafka_placeholders(home: Path, place: Path) -> dict[str, object]:
    """The values of perf/deploy/src/launch.rs for one broker on one CPU."""
    port, controller_port = clusters.free_ports(2)
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    heap_mib = min(max(memory // 4, rig.GIB), 6 * rig.GIB) // rig.MIB

    paths = {"here": PEERS, "home": home, "run": place}
    addresses = {"bind": "127.0.0.1", "host": "127.0.0.1", "port": port, "port2": controller_port}
    cluster = {"node": 1, "voters": f"1@127.0.0.1:{controller_port}", "replicas": 1, "min-isr": 1}
    tuning = {"heap": f"{heap_mib}m", "network-threads": 3, "io-threads": 8, "fetchers": 1}
    return {**paths, **addresses, **cluster, **tuning}


@contextlib.contextmanager
def kafka(options: Namespace) -> Iterator[RunningBroker]:
    """A new Kafka broker, which is not yet warm. Its output goes to kafka.log in the output directory."""
    definition = tomllib.loads((PEERS / "kafka.toml").read_text(encoding="utf-8"))
    start = definition["start"]
    home = Path(options.data, "peers", f"kafka-{definition['version']}").absolute()

    with rig.scratch(options.data) as scratch, Path(options.out, "kafka.log").open("ab") as log:
        place = Path(scratch).absolute()
        values = _kafka_placeholders(home, place)

        def fill(text: str) -> str:
            return re.sub(r"\{([a-z0-9-]+)\}", lambda match: str(values[match[1]]), text)

        for name, source in start["files"].items():
            (place / name).write_text(fill((PEERS / source).read_text(encoding="utf-8")), encoding="utf-8")
        with (place / start["settings-file"]).open("a", encoding="utf-8") as settings:
            settings.writelines(f"{setting}\n" for setting in BROKER_SETTINGS)

        downloads = [] if (home / definition["fetch"]["proof"]).exists() else definition["fetch"]["steps"]
        for step in downloads + start["prepare"]:
            subprocess.run([fill(word) for word in step], cwd=place, stdin=subprocess.DEVNULL, stdout=log, stderr=log, check=True)

        command = ["setpriv", "--pdeathsig", "KILL", "taskset", "--cpu-list", "0", *map(fill, start["command"])]
        with subprocess.Popen(command, cwd=place, env=os.environ | start["env"], stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process:
            try:
                address = f"127.0.0.1:{values['port']}"
                wait_until(lambda: _responds(options, address), f"Kafka to start; see {log.name}")
                yield RunningBroker(address, process.pid, lambda: _has_only_internal_topics(place / "data"))
            finally:
                process.kill()


def _responds(options: Namespace, address: str) -> bool:
    try:
        rig.ask(options.binary, address, "topic", "list")
    except RuntimeError:
        return False
    return True


def _has_only_internal_topics(log_dir: Path) -> bool:
    return all(path.name.startswith("__") or not path.is_dir() for path in log_dir.iterdir())
