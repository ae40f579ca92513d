"""Counts the events that overload must not cause. The brokers' logs also show those that are too brief for polling."""

import json
import os
from collections import Counter
from collections.abc import Iterator
from typing import Any

from brokers import COUNT
from limited_cluster import LimitedCluster

CONTROLLER_ELECTIONS, LEADER_ELECTIONS = "controller elections", "leader elections"
ISR_SHRINKS, FENCINGS, SLOW_DISKS = "ISR shrinks", "fencings", "slow-disk resignations"
LOST_PEERS = "lost inter-broker connections"


class Events:
    """The events between the creation of this object and `collect`."""

    def __init__(self, cluster: LimitedCluster) -> None:
        self.cluster = cluster
        self.log_offsets = {broker.log: os.path.getsize(broker.log) for broker in cluster.brokers.values()}
        _, self.controller_epoch = cluster.controller()
        self.counts: Counter[str] = Counter()
        self.smallest_isr = COUNT

    def collect(self) -> None:
        self.counts[CONTROLLER_ELECTIONS] = self.cluster.controller()[1] - self.controller_epoch

        for entry in self._log_entries():
            message = entry.get("message", "")
            self.counts[FENCINGS] += message.startswith("fencing a broker")
            self.counts[SLOW_DISKS] += "is slow" in message
            self.counts[LOST_PEERS] += message.startswith("lost the connection")

            if "in_sync_before" in entry:
                before, after = (set(json.loads(entry[name])) for name in ("in_sync_before", "in_sync"))
                self.counts[ISR_SHRINKS] += bool(before - after)
                self.counts[LEADER_ELECTIONS] += entry["leader"] != entry["leader_before"]
                self.smallest_isr = min(self.smallest_isr, len(after))

    def _log_entries(self) -> Iterator[dict[str, Any]]:
        for path, offset in self.log_offsets.items():
            with open(path, "rb") as log:
                log.seek(offset)
                yield from (json.loads(line)["fields"] for line in log if line.startswith(b'{"timestamp"') and line.endswith(b"}\n"))
