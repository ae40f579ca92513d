"""`ringlog bench --hosts`, `--worker` and `ringlog report merge` against a three-broker cluster."""

import contextlib
import json
import os
import re
import signal
import subprocess
import unittest
import uuid
from pathlib import Path

import network
import yaml
from brokers import BOOTSTRAP
from testbed import (
    BINARY,
    COMPLETED,
    HOSTS,
    SASL_PORT,
    SHELL_TEXT,
    TIMEOUT_SECONDS,
    Testbed,
    command_lines,
    wait_for,
    workers,
)

JOB = Path(__file__).parents[3] / "packaging/kubernetes/bench-job.yaml"
LOAD = "rate = 300\narrivals = 'fixed'\nwarmup = '0s'\nduration = '2s'\nrecord-size = 100\npartitions = 2\n"


def ringlog(*args):
    return network.run(BINARY, *args, "--brokers", BOOTSTRAP)


def pod_command(container, variables):
    """The container's command with $(NAME) expanded as the kubelet does."""
    declared = {"JOB_COMPLETION_INDEX", *(variable["name"] for variable in container["env"])}
    assert declared == set(variables), declared
    words = container["command"] + container["args"]
    return [re.sub(r"\$\((\w+)\)", lambda match: str(variables[match[1]]), word) for word in words]


class HostsCase(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.bed = Testbed(cls.enterClassContext(contextlib.ExitStack()))

    def setUp(self):
        self.topic = self._testMethodName
        self.dir = self.bed.local / self.topic
        self.dir.mkdir()
        (self.dir / "load.toml").write_text(LOAD)

    def start(self, *command):
        env = {**os.environ, "PATH": f"{self.bed.home}:{os.environ['PATH']}"}
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        process = self.enterContext(subprocess.Popen(command, cwd=self.dir, env=env, process_group=0, **pipes))
        self.addCleanup(process.kill)
        return process

    def finish(self, process, *codes):
        output, _ = process.communicate(timeout=TIMEOUT_SECONDS)
        self.assertIn(process.returncode, codes, output)
        return output

    def bench(self, *args, command=("bench",), hosts="load-a,load-b", brokers=BOOTSTRAP):
        target = ("--brokers", brokers, "--hosts", hosts, "--ssh-config", self.bed.root / "ssh_config")
        load = ("--workload=load.toml", "--topic", self.topic, "--replication-factor=3", "--unpinned")
        return self.start("ringlog", *command, *target, *load, "--out=out", "--report-interval=1s", *args)

    def running_bench(self, *args, **target):
        """Returns once the coordinator's interim report shows the workers' progress."""
        process = self.bench(*args, **target)

        def has_progress():
            if process.poll() is not None:
                self.fail(process.stdout.read())
            return (self.dir / "out/report.json").exists() and self.report()["throughput"]["records"] > 0

        wait_for(has_progress, "an interim report")
        return process

    def report(self):
        return json.loads((self.dir / "out/report.json").read_text())

    def assert_partial(self, lost_workers):
        report = self.report()
        self.assertTrue(report["partial"])
        self.assertEqual([worker["lost"] for worker in report["generator"]["workers"]], lost_workers)
        self.assertEqual(report["check"]["lost"], 0)
        self.assertGreater(report["throughput"]["records"], 0)

    def assert_complete(self, groups):
        report = self.report()
        check = report["check"]
        self.assertFalse(report["partial"])
        self.assertGreater(check["acked"], 300)
        self.assertEqual(check["read"], groups * check["acked"], check)
        self.assertEqual([check[fault] for fault in ("lost", "duplicate", "corrupt", "unchecked")], [0] * 4)
        self.assertTrue(all(worker["records_per_s"] > 0 for worker in report["generator"]["workers"]))

    def wait_for_workers_to_exit(self):
        wait_for(lambda: not any(map(workers, HOSTS)), "the workers to exit")


class Runs(HostsCase):
    def test_twenty_topics_with_committing_groups(self):
        (self.dir / SHELL_TEXT).write_text("payload")
        groups = ("--groups=2", "--group-protocol=classic", "--commit-interval=200ms")
        text = ("--payload-file", SHELL_TEXT, "--remote-binary", f"~/{SHELL_TEXT}", "-X", f"client.id={SHELL_TEXT}")
        output = self.finish(self.bench("--topics=20", "--duration=4s", *groups, *text), *COMPLETED)
        self.assert_complete(groups=2)
        report = self.report()
        self.assertEqual([worker["host"] for worker in report["generator"]["workers"]], list(HOSTS))
        self.assertGreater(report["consumer_groups"]["commits"], 0)
        # The true offset is zero, because namespaces share the wall clock.
        offsets = [worker["clock_offset_us"] for worker in report["generator"]["workers"]]
        self.assertLessEqual(abs(offsets[0] - offsets[1]), report["generator"]["clock_error_us"])
        self.assertLess(report["end_to_end_us"]["max"], 900e6, "the monotonic clocks are 1000 s apart")
        self.assertIn("clock error", output)
        # Unlike glob, os.walk tolerates the brokers removing topic directories meanwhile.
        self.assertEqual([path for path, _, files in os.walk(self.bed.root) if "expanded" in files], [])
        self.assertNotIn(self.topic, ringlog("topic", "list"))

    def test_curve_and_search_on_one_capacity_page(self):
        self.finish(self.bench("--rates=100,300", "--repeats=1", "--duration=1s", command=("bench", "curve")), 0)
        (self.dir / "out").rename(self.dir / "curve")
        # The added delay bounds the maximum rate, and makes the --slo impossible to meet.
        slow = ("--rtt=50ms", "--depth=1", "--producers=2", "--batch-size=2KiB", "--duration=1s")
        limits = ("--slo=end_to_end_us.p50<1ms", "--steps=1")
        self.assertIn("out/index.html", self.finish(self.bench(*slow, *limits, command=("bench", "search")), 99))
        compare = self.start("ringlog", "report", "compare", "curve", "out", "--json", "--html=capacity.html")
        curve, search = json.loads(self.finish(compare, 0))["systems"]
        self.assertEqual([point["records_per_s"] for point in curve["points"]], [100, 300])
        self.assertAlmostEqual(search["points"][0]["records_per_s"], search["max_records_per_s"] / 2)
        self.assertEqual(search["sustainable"]["records_per_s"], 0)
        for run in ("curve/01", "curve/02", "out/01"):
            report = json.loads((self.dir / run / "report.json").read_text())
            self.assertEqual([worker["host"] for worker in report["generator"]["workers"]], list(HOSTS))
            self.assertEqual(report["check"]["verdict"], "passed")
        self.assertNotIn(self.topic, ringlog("topic", "list"))

    def test_deleted_records_are_lost(self):
        bench = self.bench("--mode=produce", "--duration=5s")
        delete = [BINARY, "topic", "alter", self.topic, "--delete-records-before=0:12", "--yes", "-b", BOOTSTRAP]
        wait_for(lambda: subprocess.run(delete, capture_output=True, check=False).returncode == 0, "records to delete")
        self.finish(bench, 5)
        self.assertEqual(self.report()["check"]["lost"], 12)

    def test_credentials_and_ctrl_c(self):
        password = uuid.uuid4().hex
        ringlog("user", "create", "bench", "--password", password)
        (self.dir / "client.properties").write_text("sasl.username=bench\n")
        login = ("--command-config=client.properties", "-X", f"pass={password}")
        bench = self.running_bench("--duration=1h", *login, brokers=f"{network.address(1)}:{SASL_PORT}")
        self.assertNotIn(password, str(command_lines()))
        os.killpg(bench.pid, signal.SIGINT)
        self.assertNotIn(password, self.finish(bench, 130) + str(self.report()))
        self.assert_partial([False, False])
        self.assertNotIn(self.topic, ringlog("topic", "list"))

    def test_unusable_hosts(self):
        (self.bed.home / "old").write_text("#!/bin/sh\necho 'ringlog 0.0.1 (abc)'\n")
        (self.bed.home / "old").chmod(0o755)
        self.assertIn("0.0.1 (abc)", self.finish(self.bench("--remote-binary=old"), 3))
        self.assertIn("--remote-binary", self.finish(self.bench("--remote-binary=absent"), 3))
        self.assertIn("Connection refused", self.finish(self.bench(hosts="load-a,no-sshd"), 4))
        self.wait_for_workers_to_exit()
        self.assertNotIn(self.topic, ringlog("topic", "list"))

    def test_kubernetes_job_and_merge(self):
        job = yaml.safe_load(JOB.read_text())["spec"]
        self.assertEqual((job["completionMode"], job["parallelism"]), ("Indexed", job["completions"]))
        (container,) = job["template"]["spec"]["containers"]
        run_id = str(uuid.uuid4())
        env = {"BROKERS": BOOTSTRAP, "WORKLOAD": "load.toml", "RESULTS": self.dir, "RUN_ID": run_id}
        commands = [pod_command(container, {**env, "JOB_COMPLETION_INDEX": i}) for i in range(job["completions"])]
        for pod in [self.start(*command) for command in commands]:
            self.assertNotIn("no result from", self.finish(pod, *COMPLETED))
        self.assertNotIn(run_id, ringlog("topic", "list"))

        def merge(*paths):
            return self.start("ringlog", "report", "merge", *paths, "--out=out")

        self.finish(merge(run_id), *COMPLETED)
        self.assert_complete(groups=1)
        self.assertIsNone(self.report()["generator"]["clock_error_us"])
        (self.dir / run_id / "worker-0/worker.json").unlink()
        self.finish(merge(*(self.dir / run_id).iterdir()), 4)
        self.assert_partial([True, False, False])
        self.assertIn("worker 1 appears twice", self.finish(merge(run_id, f"{run_id}/worker-1"), 2))
        result = self.dir / run_id / "worker-1/worker.json"
        original = result.read_text()
        for changed, error in [
            (original.replace(run_id, "another"), "run ID"),
            (original.replace("--rate=300", "--rate=301"), "--rate=301"),
            (original[:-100], "not a valid worker result"),
        ]:
            result.write_text(changed)
            self.assertIn(error, self.finish(merge(run_id), 2))


class Failures(HostsCase):
    def test_killed_worker(self):
        bench = self.running_bench("--duration=1h")
        (worker,) = workers("load-a")
        os.kill(worker, signal.SIGKILL)
        self.assertIn("worker 0 on load-a", self.finish(bench, 4))
        self.assert_partial([True, False])
        self.wait_for_workers_to_exit()

    def test_killed_coordinator(self):
        bench = self.running_bench("--duration=1h", "--ssh-timeout=1h")
        self.assertTrue(all(map(workers, HOSTS)))
        bench.kill()
        self.wait_for_workers_to_exit()
        self.assert_partial([False, False])
        self.assertNotIn(self.topic, ringlog("topic", "list"))

    def test_silent_links(self):
        bench = self.running_bench("--duration=1h", "--ssh-timeout=5s")
        self.addCleanup(self.bed.network.mend_all)
        for node in HOSTS.values():
            self.bed.network.cut(network.CLIENTS, node)
            self.bed.network.cut(node, network.CLIENTS)
        self.assertIn("no response for 5s", self.finish(bench, 4))
        self.assert_partial([True, True])
        self.wait_for_workers_to_exit()


if __name__ == "__main__":
    network.enter()
    unittest.main()
