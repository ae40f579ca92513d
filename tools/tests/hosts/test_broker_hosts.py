"""`ringlog bench --broker-hosts` on hosts that have only SSH and Java, as an unprivileged user."""

import itertools
import os
import re
import shutil
import signal
import subprocess
import tomllib
import unittest
import uuid
from pathlib import Path

import network
from bare_hosts import COORDINATOR, HOME, HOSTS, NODES, uid
from broker_hosts_case import (
    ALL_HOSTS,
    BROKER_HOSTS,
    PERF,
    REMOTE_DIR,
    BrokerHostsCase,
    snapshot,
)
from testbed import BINARY, COMPLETED, SHELL_TEXT, command_lines, wait_for

KAFKA = "kafka-" + tomllib.loads((PERF / "peers/kafka.toml").read_text())["version"]
KAFKA_JARS = Path(os.environ.get("HOSTS_KAFKA_JARS", Path(BINARY).parent / KAFKA))
ONE_PAIR = ("--row=mine-flushed", "--pairs=1")


def download_kafka():
    if not KAFKA_JARS.exists():
        goal = ("dependency:copy-dependencies", "-DincludeScope=runtime", f"-DoutputDirectory={KAFKA_JARS}.partial")
        network.run("mvn", "-q", "-B", "-f", str(PERF / "peers/kafka/pom.xml"), *goal)
        os.rename(f"{KAFKA_JARS}.partial", KAFKA_JARS)


def parent(pid):
    return int(re.search(r"PPid:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1])


def is_frozen(pid):
    return "\nState:\tT" in Path(f"/proc/{pid}/status").read_text()


class BrokerHosts(BrokerHostsCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.bed.add_package(KAFKA, KAFKA_JARS)

    def test_versus_kafka_runs_one_system_at_a_time(self):
        seen = []

        def observe():
            lines = command_lines().values()
            seen.append([system for system in ("serve", "kafka.Kafka") if any(f"\0{system}\0" in it for it in lines)])

        output = self.finish(self.versus("kafka", *ALL_HOSTS, "--pairs=2", "--broker-warmup=1s"), 0, observe=observe)
        order = [systems for systems, _ in itertools.groupby(filter(None, seen))]
        self.assertEqual(order, [["serve"], ["kafka.Kafka"], ["serve"]])
        self.assertRegex(output, r"run +6 of 6, about .* left")
        comparison = self.read("versus.json")
        self.assertEqual([row["theirs"]["flushed"] for row in comparison["rows"]], [True, False])
        self.assertEqual([broker["warm_s"] > 0 for broker in comparison["brokers"]], [True, True])
        self.assertEqual(len(self.slots()), 8)
        for slot in self.slots():
            report = self.assert_measured(slot["folder"])
            self.assertGreater(report["broker"]["cpu_seconds"], 0)
            self.assertEqual(report["remote"]["topic"]["replication_factor"], 3)
            self.assertCountEqual([host["host"] for host in slot["conditions"]["hosts"]], HOSTS)
        self.assertIn("Apache Kafka", (self.out / "index.html").read_text())

        for text in (output, comparison["brokers"][1]["about"], (self.out / "index.html").read_text()):
            self.assertRegex(text, r"automatic socket buffers, .*num.replica.fetchers=\d")
        self.assertIn("replica.socket.receive.buffer.bytes = -1", (self.out / "brokers/theirs/broker-1.log").read_text())
        self.assertRegex(output, r"host +a at .*\d write IOPS")
        self.assertNotIn("doctor failed", output)
        self.assert_only_the_cache_remains()

    def test_plain_runs_copy_once_and_leave_foreign_files(self):
        folder = self.bed.home("a") / SHELL_TEXT
        self.addCleanup(shutil.rmtree, folder)
        for name in ("notes", "cache/notes", "cache/ringlog-old/ringlog", "data/notes", "data/ringlog-1/data/lock"):
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text("not the benchmark's")
        self.bed.give_to_user("a")
        foreign = snapshot(folder)
        hosts = ("--broker-hosts=bench@a=10.0.0.1", "--remote-dir", SHELL_TEXT, "--unpinned")
        self.assertRegex(self.finish(self.bench(*hosts, out="first"), *COMPLETED), r"(?m)^copy ")
        installed = snapshot(folder)
        self.assertLess(foreign.items(), installed.items())
        self.assertNotRegex(self.finish(self.bench(*hosts), *COMPLETED), r"(?m)^copy ")
        self.assertEqual(snapshot(folder), installed)
        self.assert_measured(".", brokers=["bench@a"], clients=["local"])
        self.assertEqual(list(self.bed.root.rglob("expanded")), [])

    def test_secret_settings_reach_only_the_brokers(self):
        secret = uuid.uuid4().hex
        # A broker starts only if it can resolve its settings, and Kafka logs those that it applies.
        names = ("ssl.truststore.password", "sasl.oauthbearer.assertion.private.key.passphrase")
        settings = [f"{flag}={name}={secret} \\é" for flag in ("--set", "--their-set") for name in names]
        hosts = ("--broker-hosts=a", "--broker-warmup=0s")
        versus = self.versus("kafka", *hosts, *ONE_PAIR, *settings, "--their-set=num.io.threads=11")
        self.run_until(versus, lambda: self.pids("host-agent"), "the command to hide its arguments")
        output = self.finish(versus, 0, observe=lambda: self.assertNotIn(secret, str(command_lines())))
        self.assertNotIn(secret, output)
        self.assertEqual([it for it in snapshot(self.out) if secret.encode() in (self.out / it).read_bytes()], [])
        for applied in ("num.io.threads = 11", "ssl.truststore.password = [hidden]"):
            self.assertIn(applied, (self.out / "brokers/theirs/broker.log").read_text())
        self.assert_only_the_cache_remains()

    def test_kafka_with_tls_in_a_directory_with_non_ascii_text(self):
        self.addCleanup(shutil.rmtree, self.bed.home("a") / "my données")
        kafka = ("--broker=kafka", "--broker-warmup=0s", "--tls")
        self.finish(self.bench("--broker-hosts=a", "--remote-dir=my données", *kafka, "--unpinned"), *COMPLETED)
        self.assert_measured(".", brokers=["a"], clients=["local"])

    def append(self, path, text):
        self.addCleanup(path.write_text, path.read_text())
        path.write_text(path.read_text() + text)

    def test_login_scripts_and_ssh_settings_for_other_work(self):
        login = "echo Reserved for ringlog 2 tests\nexport RINGLOG_METADATA_LOG_DIR=~/production\n"
        self.append(self.bed.home("a") / ".bashrc", login)
        sharing = "ControlMaster auto\nControlPath /tmp/ssh-%h\nControlPersist 1h\n"
        tunnel = "LocalForward 3000 localhost:3000\nExitOnForwardFailure yes\n"
        self.append(self.bed.home(COORDINATOR) / ".ssh/config", f"Host d\n{sharing}Host a\n{tunnel}")
        self.finish(self.bench("--broker-hosts=a", "--hosts=d", "--unpinned"), *COMPLETED)
        self.assert_measured(".", brokers=["a"], clients=["d"])
        self.assert_only_the_cache_remains()

    def test_a_failed_doctor_check_warns_and_marks_the_result(self):
        self.append(self.bed.home("a") / ".bashrc", "ulimit -n 4000\n")
        output = self.finish(self.versus("ringlog", "--broker-hosts=a", *ONE_PAIR), 0)
        for text in (output, (self.out / "table.md").read_text(), (self.out / "index.html").read_text()):
            self.assertIn("a: open files: 4000", text)
            self.assertIn("host warning", text)

        sweep = ("compare", "--vary=partitions=1,2", "--pairs=1", "--quiet-max=0s")
        for out, command in {"plain": (), "sweep": sweep}.items():
            self.finish(self.bench(*command, "--broker-hosts=a", "--unpinned", out=out), *COMPLETED)
            page = (self.dir / out / "index.html").read_text()
            self.assertIn("a: open files: 4000", page, out)
            self.assertIn("automatic socket buffers", page, out)
        self.assert_only_the_cache_remains()

    def test_journals_that_do_not_fit_are_refused_before_any_broker_starts(self):
        hosts = ("--broker-hosts=a", "--set=server.shards=64", f"--set=journal.file_bytes={1 << 40}")
        self.assertRegex(self.finish(self.versus("ringlog", *hosts, *ONE_PAIR), 3), r"a: .* for journals")
        self.assertRegex(self.finish(self.bench(*hosts, "--unpinned", out="plain"), 3), r"a: .* for journals")
        self.assertEqual(list(self.dir.rglob("*.log")), [])

    def test_curve(self):
        self.finish(self.bench("curve", *ALL_HOSTS, "--rates=50,100", "--repeats=1", "--unpinned"), 0)
        self.assertEqual([point["records_per_s"] for point in self.read("curve.json")["points"]], [50, 100])
        for folder in ("01", "02"):
            self.assert_measured(folder)
        self.assert_only_the_cache_remains()

    def test_search(self):
        # The added delay bounds the maximum rate, and makes the limit impossible to meet.
        slow = ("--rtt=50ms", "--depth=1", "--producers=2", "--batch-size=2KiB", "--unpinned")
        self.finish(self.bench("search", *ALL_HOSTS, *slow, "--slo=p50<1ms", "--steps=1", "--repeats=1"), 99)
        self.assert_measured("01")
        self.assert_only_the_cache_remains()

    def start_sasl_broker(self, password):
        """Starts another user's broker on host c. Returns a function that runs admin commands on it."""
        plaintext = "10.0.0.3:9092"
        serve = (BINARY, "serve", f"--data={self.bed.root}/existing", "--set=sasl.enabled.mechanisms=SCRAM-SHA-256")
        listen = f"--listen=PLAINTEXT://{plaintext},SASL_PLAINTEXT://10.0.0.3:9093"
        log = self.bed.root / "existing.log"
        with open(log, "w") as output:
            command = network.Network.command(HOSTS["c"], *serve, listen)
            self.addCleanup(self.enterContext(subprocess.Popen(command, stdout=output, stderr=output)).kill)
        wait_for(lambda: "ready" in log.read_text(), "the existing broker")

        def admin(*args):
            return network.run(BINARY, *args, "--brokers", plaintext)

        admin("user", "create", "bench", "--password", password)
        return admin

    def test_existing_sasl_cluster_as_one_side(self):
        password = uuid.uuid4().hex
        admin = self.start_sasl_broker(password)
        admin("topic", "create", "orders")
        topics = admin("topic", "list")
        (self.dir / "their.properties").write_text(f"sasl.username=bench\nsasl.password={password}\n")
        theirs = ("--their-brokers=10.0.0.3:9093", "--their-config=their.properties", "--their-hosts=c")
        versus = self.versus("ringlog", "--broker-hosts=a", "--hosts=d,e", *theirs, *ONE_PAIR)
        output = self.finish(versus, 0, observe=lambda: self.assertNotIn(password, str(command_lines())))
        self.assertNotIn(password, output)
        self.assertEqual([it for it in snapshot(self.out) if password.encode() in (self.out / it).read_bytes()], [])
        self.assert_measured("mine-flushed/01-ours", brokers=["a"])
        self.assert_measured("mine-flushed/01-theirs", brokers=["c"])
        self.assertEqual(admin("topic", "list"), topics)
        self.assert_only_the_cache_remains()

    def versus_in_second_run(self, timeout="1h"):
        """With a timeout of an hour, only a closed connection can stop the agents."""
        self.arguments = ("ringlog", *ALL_HOSTS, *ONE_PAIR, "--broker-warmup=0s", f"--ssh-timeout={timeout}")
        versus = self.versus(*self.arguments)
        self.run_until(versus, lambda: self.slots() and not self.pids("ssh-worker"), "the first result")
        self.first_run = snapshot(self.out / "mine-flushed/01-ours")
        self.run_until(versus, lambda: self.pids("ssh-worker"), "the second run")
        self.assertEqual(len(self.brokers()), len(BROKER_HOSTS))
        return versus

    def assert_both_runs_finished(self):
        self.assertEqual(snapshot(self.out / "mine-flushed/01-ours"), self.first_run)
        self.assertEqual([slot["side"] for slot in self.slots()], ["ours", "theirs"])
        for slot in self.slots():
            self.assert_measured(slot["folder"])
        self.assert_only_the_cache_remains()

    def assert_cleans_up_and_resumes(self):
        self.assert_only_the_cache_remains()
        self.assertTrue((self.out / "index.html").exists())
        self.bed.network.mend_all()
        self.assertRegex(self.finish(self.versus(*self.arguments), 0), r"kept +1 of 2 runs")
        self.assert_both_runs_finished()

    def test_ctrl_c(self):
        versus = self.versus_in_second_run()
        os.killpg(versus.pid, signal.SIGINT)
        self.finish(versus, 130)
        self.assertEqual(self.brokers(), set())
        self.assertIn("--out", self.finish(self.versus("ringlog", "--broker-hosts=a,b,d", "--hosts=e", *ONE_PAIR), 2))
        self.assert_cleans_up_and_resumes()

    def test_killed_coordinator(self):
        self.versus_in_second_run().kill()
        self.assert_cleans_up_and_resumes()

    def test_dropped_link(self):
        versus = self.versus_in_second_run(timeout="5s")
        self.addCleanup(self.bed.network.mend_all)
        for way in self.bed.network.ways(HOSTS["b"]):
            self.bed.network.cut(*way)
        self.assertIn("b: ", self.finish(versus, 4))
        wait_for(lambda: not self.brokers() | self.pids("host-agent"), "the brokers and agents to exit")
        # sshd and the host monitor's idle shell would remain until TCP keepalive fails.
        self.bed.kill_processes("b")
        self.assert_cleans_up_and_resumes()

    def test_killed_agent_repeats_the_run_on_a_new_cluster(self):
        versus = self.versus_in_second_run()
        (broker,) = self.brokers(["b"])
        os.kill(parent(broker), signal.SIGKILL)
        self.assertIn("b: ", self.finish(versus, 0))
        self.assertEqual([slot["tries"] for slot in self.slots()], [1, 2])
        self.assert_both_runs_finished()

    def test_killed_agent_takes_its_jvm_along(self):
        bench = self.bench("--broker-hosts=b", "--broker=kafka", "--unpinned")
        self.run_until(bench, self.brokers, "Kafka")
        (broker,) = self.brokers()
        os.kill(parent(broker), signal.SIGKILL)
        self.assertIn("b: ", self.finish(bench, 4))
        self.wait_for_processes_to_exit()
        self.assertTrue(snapshot(self.bed.home("b") / REMOTE_DIR / "data"))
        self.finish(self.bench("--broker-hosts=b", "--duration=1s", "--unpinned", out="next"), *COMPLETED)
        self.assert_only_the_cache_remains()

    def test_a_rolling_restart_and_a_curve_with_one_broker_down(self):
        hosts = (*ALL_HOSTS, "--unpinned")
        self.finish(self.bench(*hosts, "--fault=rolling-restart@1s", "--duration=25s"), *COMPLETED)
        report = self.read("report.json")
        steps = report["faults"]["commands"]
        self.assertCountEqual([step["broker"]["id"] for step in steps if step["took_s"]], [1, 2, 3], steps)
        self.assertEqual(report["check"]["verdict"], "passed")

        self.finish(self.bench("curve", *hosts, "--fault=down", "--rates=50,100", "--repeats=1"), 0)
        for folder in ("01", "02"):
            report = self.read(f"{folder}/report.json")
            self.assertEqual([len(report["per_broker"]), report["replicas"]["fell_behind"]], [2, None])
        self.assert_only_the_cache_remains()

    def bench_with_frozen_broker(self, *args):
        bench = self.bench(*args, "--fault=freeze:2@1s,resume@5m", "--unpinned")
        self.run_until(bench, lambda: any(map(is_frozen, self.brokers(NODES))), "a frozen broker")
        return bench

    def test_ctrl_c_ends_a_frozen_broker(self):
        bench = self.bench_with_frozen_broker("--broker-hosts=a,b,c")
        os.killpg(bench.pid, signal.SIGINT)
        self.finish(bench, 130)
        self.assert_only_the_cache_remains()

    def test_dropped_link_ends_a_frozen_broker(self):
        bench = self.bench_with_frozen_broker("--broker-hosts=a,b,c", "--ssh-timeout=5s")
        self.addCleanup(self.bed.network.mend_all)
        for way in self.bed.network.ways(HOSTS["b"]):
            self.bed.network.cut(*way)
        self.assertIn("b: ", self.finish(bench, 4))
        wait_for(lambda: not self.brokers() | self.pids("host-agent"), "the brokers and agents to exit")
        self.bed.kill_processes("b")
        self.assert_only_the_cache_remains()

    def test_killed_coordinator_ends_a_frozen_local_broker(self):
        self.bench_with_frozen_broker("--nodes=3", "--data=data").kill()
        self.wait_for_processes_to_exit()

    def pretend_architecture(self, host, architecture):
        uname = self.bed.home(host) / "bin/uname"
        uname.write_text(f'#!/bin/sh\n/bin/uname "$@" | sed s/{os.uname().machine}/{architecture}/\n')
        uname.chmod(0o755)
        self.addCleanup(uname.unlink)

    def shrink_home(self, host):
        image = str(self.bed.root / "small-disk")
        network.run("mkfs.ext4", "-q", "-E", f"root_owner={uid(host)}:{uid(host)}", image, "1G")
        self.enterContext(self.bed.mounted(host, "-o", "loop", image, at=HOME))

    def test_all_problems_are_named_before_any_load(self):
        java = Path(shutil.which("java", path="/usr/bin")).resolve()
        self.enterContext(self.bed.mounted("a", "-t", "tmpfs", "none", at=java.parent))
        self.shrink_home("b")
        self.pretend_architecture("e", "riscv64")
        for port, client in ((19092, "d"), (19093, "a"), (19095, COORDINATOR)):
            self.enterContext(self.bed.blocked_port("c", port, client))
        versus = self.bench("versus", "kafka", *ALL_HOSTS)
        output = self.finish(versus, 3, observe=lambda: self.assertFalse(self.brokers() | self.pids("ssh-worker")))
        for problem in (
            r" a: .*install Java 17",
            r" b: .* free, but .*--remote-dir",
            r" e: .*architecture is riscv64",
            r" d: cannot connect to c at 10.0.0.3:19092:",
            r" a: cannot connect to c at 10.0.0.3:19093:",
            r" this machine: cannot connect to c at 10.0.0.3:19095:.*bastion, run this command on a client host",
        ):
            self.assertRegex(output, problem)
        self.wait_for_processes_to_exit()


if __name__ == "__main__":
    download_kafka()
    network.enter()
    unittest.main()
