"""Compares the dashboard, the alerts and the admin pages with a known load, and then with known failures."""

import argparse
import json
import math
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import quote

from browser import Browser
from services import NODES, Cluster, Prometheus, eventually, expect, get, spawn

PARTITIONS, RECORDS_EACH, RECORD_BYTES = 3, 400, 1000
RECORDS = PARTITIONS * RECORDS_EACH
# The coordinator has no replica of most partitions of `single`.
REPLICAS = {"single": 1, "triple": 3}
GROUP = '<b>"pay" & go/..'
PHONE = 390


class Scenario:
    def __init__(self, stack, directory):
        self.cluster = Cluster(stack, directory)
        self.prometheus = Prometheus(stack, directory, self.cluster.admins.values())
        self.browser = Browser(stack, directory)

    def open(self, path, node=1):
        self.browser.open(f"http://{self.cluster.admins[node]}{path}", PHONE)

    def expect_panel(self, title, expected):
        expect(lambda: self.prometheus.panel(title), expected)

    def await_scrapes(self):
        """Waits for a new sample of every broker, and returns a time after it."""
        query = f"timestamp(ringlog_build_info) > {time.time()}"
        expect(lambda: len(self.prometheus.query(query)), len(NODES))
        return time.time()

    def a_starting_broker_names_the_missing_voter(self):
        def check():
            status, body = get(self.cluster.admins[1], "/health")
            assert status == 503 and body.startswith("starting: ") and self.cluster.peers[2] in body, body

        self.cluster.start(1)
        eventually(check)
        self.open("/")
        assert self.browser.texts("h1") == ["This broker is starting"]
        self.cluster.start(2)
        self.cluster.start(3)
        expect(lambda: self.browser.tile("Brokers online"), "3 of 3")
        expect(lambda: [get(admin, "/health")[0] for admin in self.cluster.admins.values()], [200] * len(NODES))

    def client_traffic_is_counted_once(self):
        cli = self.cluster.cli
        for topic, replicas in REPLICAS.items():
            cli("topic", "create", topic, f"-p{PARTITIONS}", f"-r{replicas}")
        expect(lambda: len(self.prometheus.query("ringlog_topic_partitions")), len(REPLICAS) * len(NODES))
        began = time.time()
        window = max(20, 8 * (self.await_scrapes() - began))
        for topic in REPLICAS:
            for partition in range(PARTITIONS):
                cli("produce", "-t", topic, f"-p{partition}", stdin=("x" * RECORD_BYTES + "\n") * RECORDS_EACH)
        cli("consume", "-t", "triple", "-e")
        expect(lambda: self.prometheus.query("sum(ringlog_topic_records_in_total)"), [({}, 4 * RECORDS)])
        for metric in "ringlog_produce_records_total", "ringlog_topic_produce_records_total":
            expect(lambda metric=metric: self.prometheus.query(f"sum({metric})"), [({}, 2 * RECORDS)])
        # `rate` extrapolates from the outer samples, which a long window makes a small error.
        time.sleep(max(0, began + window - time.time()))
        self.check_rates(began, self.await_scrapes())

    def check_rates(self, began, ended):
        seconds, size = math.ceil(ended - began), RECORDS * RECORD_BYTES
        for title, totals in {
            "Records in": {"records": 2 * RECORDS},
            "Client traffic": {"produced": 2 * size, "consumed": size},
            "Replication traffic": {"received": 2 * size, "sent": 2 * size},
            "Topics by bytes in": {"single": size, "triple": size},
            "Topics by bytes out": {"single": 0, "triple": size},
        }.items():
            rates = self.prometheus.panel(title, seconds=seconds, at=ended)
            for legend, total in totals.items():
                assert 0.99 * total <= rates[legend] * seconds <= 1.3 * total, (title, rates, seconds, totals)

    def the_live_charts_show_the_load(self):
        times, rates = self.browser.evaluate("[points.map(p => p.time), points.map(p => p.records[0] ?? 0)]")
        assert any(rates) and self.browser.evaluate("points.some(p => p.produceLatency[0] > 0)"), (times, rates)
        total = "Object.values(previous.brokers).reduce((sum, broker) => sum + broker.produced_records, 0)"
        expect(lambda: self.browser.evaluate(total), 2 * RECORDS)
        pairs = [
            [{"at_ms": 0, "n": 10, "h": {900: 50}}, {"at_ms": 2000, "n": 30, "h": {5: 98, 900: 50}}],
            [{"at_ms": 500, "n": 0, "h": {}}, {"at_ms": 1000, "n": 1, "h": {40: 1, 100: 1}}],
        ]
        series = f"[rate('n'), ...Object.values(percentiles('h'))].map(series => series({json.dumps(pairs)}))"
        assert self.browser.evaluate(series) == [12, 5, 40, 100]

    def lag_covers_all_partitions(self):
        self.cluster.cli("group", "reset-offsets", GROUP, "-tsingle", "-ttriple", "--to-offset=100", "--execute")
        lag = RECORDS - 100 * PARTITIONS
        expect(lambda: self.prometheus.query("sum(ringlog_group_lag)"), [({}, 2 * lag)])
        expect(lambda: len(self.prometheus.query("ringlog_group_lag_seconds > 0")), 2 * PARTITIONS)
        self.expect_panel("Consumer lag (records)", {f"{GROUP} in {topic}": lag for topic in REPLICAS})
        for node in NODES:
            self.open(f"/group?name={quote(GROUP)}", node)
            expect(lambda: self.browser.tile("Lag"), f"{2 * lag:,}")
            assert self.browser.texts("h1") == [f"Group {GROUP}"]

    def every_panel_has_data(self):
        def check():
            for panel in self.prometheus.panels.values():
                for target in panel["targets"]:
                    values = self.prometheus.target(target).values()
                    assert values and all(map(math.isfinite, values)), target
            controller = json.loads(self.cluster.cli("cluster", "--json"))["quorum_leader"]
            assert self.prometheus.panel("Active controller") == {self.cluster.admins.get(controller): 1}

        eventually(check)
        # The third topic is `__consumer_offsets`.
        expect(lambda: sum(self.prometheus.panel("Leaders per broker").values()), 3 * PARTITIONS)
        self.expect_panel("Unhealthy partitions", {"offline": 0, "under-replicated": 0})

    def pages_show_the_whole_cluster_on_a_phone(self):
        with ExitStack() as stack:
            spawn(stack, self.cluster.directory / "records", self.cluster.command("consume", "-ttriple", "-glive"))
            for path, selector, expected in (
                ("/", ".banner strong", ["The cluster is healthy."]),
                ("/topics?q=le", "td[data-label=Records]", [f"{RECORDS:,}"] * 2),
                ("/topic?name=single", "td[data-label='High watermark']", [str(RECORDS_EACH)] * PARTITIONS),
                ("/groups", "td a", [GROUP, "live"]),
                ("/group?name=live", "#members td.num", [str(PARTITIONS)]),
            ):
                self.open(path)
                expect(lambda selector=selector: self.browser.texts(selector), expected)
                assert self.browser.evaluate("document.documentElement.scrollWidth") <= PHONE, path

    def a_dead_broker_is_reported(self):
        self.open("/")
        self.cluster.kill(3)
        self.expect_panel("Nodes down", {"": 1})
        self.expect_panel("Offline partitions", {"": 1})
        self.expect_panel("Under-replicated partitions", {"": 2 * PARTITIONS})
        self.expect_panel("Partitions with unknown lag", {"": 1})
        alerts = {"RinglogDown", "RinglogPartitionsWithoutLeader", "RinglogUnderReplicated"}
        expect(lambda: alerts - self.prometheus.alerts(), set())
        expect(lambda: self.browser.texts(".banner li")[:1], ["Broker 3 is offline."])
        expect(lambda: self.browser.texts("#topics td")[:2], ["single", "Offline"])

    def a_broker_without_an_admin_endpoint_still_reports(self):
        self.cluster.start(3, has_admin=False)
        expect(lambda: self.browser.texts("#nodes .badge"), ["Online"] * len(NODES))

    def a_lost_quorum_is_not_shown_as_healthy(self):
        self.cluster.kill(2)
        self.cluster.kill(3)
        self.expect_panel("Active controller", {"None": 0})
        self.expect_panel("Offline partitions", {})
        expect(lambda: self.browser.tile("Active controller"), "None")
        self.cluster.kill(1)
        expect(lambda: len(self.browser.texts("#stale:not([hidden])")), 1)


STEPS = (
    Scenario.a_starting_broker_names_the_missing_voter,
    Scenario.client_traffic_is_counted_once,
    Scenario.the_live_charts_show_the_load,
    Scenario.lag_covers_all_partitions,
    Scenario.every_panel_has_data,
    Scenario.pages_show_the_whole_cluster_on_a_phone,
    Scenario.a_dead_broker_is_reported,
    Scenario.a_broker_without_an_admin_endpoint_still_reports,
    Scenario.a_lost_quorum_is_not_shown_as_healthy,
)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--steps", type=int, choices=range(1, len(STEPS) + 1), help="stop after this many steps")
    steps = STEPS[: parser.parse_args().steps]
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory, ExitStack() as stack:
        scenario = Scenario(stack, Path(directory))
        try:
            for step in steps:
                step(scenario)
                assert not scenario.browser.exceptions, scenario.browser.exceptions
                print(f"ok: {step.__name__}", flush=True)
        except Exception:
            for log in sorted(Path(directory).glob("*.log")):
                print(log.name, *log.read_text().splitlines()[-10:], sep="\n  ")
            raise
    print(f"{len(steps)} passed, 0 failed")


if __name__ == "__main__":
    main()
