"""Runs benchmarks on bare hosts as their user would, and inspects what they leave behind."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import unittest
from pathlib import Path

from bare_hosts import COORDINATOR, HOSTS, NODES, BareHosts
from testbed import wait_for

PERF = Path(__file__).parents[3] / "perf"
BROKER_HOSTS = ("a", "b", "c")
CLIENT_HOSTS = ("d", "e")
ALL_HOSTS = ("--broker-hosts=a,b,c", "--hosts=d,e")
REMOTE_DIR = ".cache/ringlog-bench"
WORKLOAD = """name = 'mine'
rate = 100
arrivals = 'fixed'
warmup = '0s'
duration = '2s'
record-size = 100
partitions = 3
"""
COMMAND_TIMEOUT_SECONDS = 600


def snapshot(folder):
    """Identifies the files below a directory, so that rewriting one is noticed even if its contents stay the same."""
    files = (path for path in folder.rglob("*") if path.is_file())
    return {str(path.relative_to(folder)): (path.stat().st_ino, path.stat().st_ctime_ns) for path in files}


class BrokerHostsCase(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.bed = BareHosts(cls.enterClassContext(contextlib.ExitStack()))

    def setUp(self):
        self.dir = self.bed.home(COORDINATOR) / self._testMethodName
        self.out = self.dir / "out"
        self.dir.mkdir()
        (self.dir / "mine.toml").write_text(WORKLOAD)
        self._copy_lab()
        for host in NODES:
            self.addCleanup(self.bed.kill_processes, host)
        self.bed.give_to_user(COORDINATOR)

    def _copy_lab(self):
        """Shortens the wait for an idle disk, because the hosts share theirs with other processes."""
        for folder in ("peers", "workloads"):
            shutil.copytree(PERF / folder, self.dir / "lab" / folder)
        rules = re.sub(r"(?m)^quiet-max = .*", 'quiet-max = "100ms"', (PERF / "versus.toml").read_text())
        (self.dir / "lab/versus.toml").write_text(rules)

    def versus(self, peer, *args):
        return self.bench("versus", peer, "--lab=lab", *args)

    def bench(self, *args, out="out"):
        line = ("ringlog", "bench", *args, "--workload=mine.toml", f"--out={out}")
        command = self.bed.as_coordinator("env", f"--chdir={self.dir.name}", *line)
        with open(self.dir / "output", "w") as output:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, process_group=0)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def output(self):
        return (self.dir / "output").read_text()

    def finish(self, process, *codes, observe=lambda: None):
        """Calls `observe` repeatedly until the command exits. Returns the command's output."""

        def has_exited():
            observe()
            return process.poll() is not None

        wait_for(has_exited, "the command to exit", COMMAND_TIMEOUT_SECONDS)
        self.assertIn(process.returncode, codes, self.output())
        return self.output()

    def run_until(self, process, condition, what):
        wait_for(lambda: condition() or process.poll() is not None, what, COMMAND_TIMEOUT_SECONDS)
        self.assertIsNone(process.poll(), self.output())

    def read(self, path):
        return json.loads((self.out / path).read_text())

    def slots(self):
        rows = self.read("versus.json")["rows"] if (self.out / "versus.json").exists() else []
        return [slot for row in rows for slot in row["slots"]]

    def pids(self, argument, hosts=HOSTS):
        return {pid for host in hosts for pid, args in self.bed.processes(host).items() if argument in args}

    def brokers(self, hosts=HOSTS):
        return self.pids("serve", hosts) | self.pids("kafka.Kafka", hosts)

    def wait_for_processes_to_exit(self):
        def remaining():
            return [(host, args) for host in NODES for args in self.bed.processes(host).values()]

        with contextlib.suppress(AssertionError):
            wait_for(lambda: not remaining(), "the processes to exit")
        self.assertEqual(remaining(), [])

    def assert_only_the_cache_remains(self):
        self.wait_for_processes_to_exit()
        for host in HOSTS:
            files = [name for name in snapshot(self.bed.home(host)) if not name.startswith(f"{REMOTE_DIR}/cache/")]
            self.assertEqual(files, [".bashrc"], host)
            # All load generators of a host share the lock files with which they claim CPUs.
            temporary = os.listdir(self.bed.root / host / "tmp")
            self.assertEqual([name for name in temporary if not name.startswith(".ringlog-cpu-")], [], host)

    def assert_measured(self, folder, brokers=BROKER_HOSTS, clients=CLIENT_HOSTS):
        """Checks that a run verified its records and has the figures of every host."""
        report = self.read(f"{folder}/report.json")
        self.assertFalse(report["partial"])
        self.assertEqual(report["check"]["verdict"], "passed")
        self.assertGreater(report["check"]["acked"], 0)
        roles = dict.fromkeys(brokers, "broker") | dict.fromkeys(clients, "client")
        self.assertEqual({host["host"]: host["role"] for host in report["hosts"]}, roles, report["monitoring_notes"])
        for host in report["hosts"]:
            self.assertIsNotNone(host["disk_write_mb_per_s"], host)
            for figure in ("cpu_share", "network_in_mb_per_s", "network_out_mb_per_s"):
                self.assertGreater(host[figure], 0, host)
        return report
