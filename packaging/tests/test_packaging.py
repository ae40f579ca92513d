"""Tests of the Debian package's scripts, the image's entry point, the Compose file and the Helm chart. Start them with `run`."""

import json
import re
import shlex
import shutil
import unittest
from pathlib import Path

import network
import yaml
from containers import (
    BINARY,
    ENTRYPOINT,
    GID,
    HEALTHCHECK,
    PACKAGING,
    UID,
    Container,
    Engine,
    execute,
    shared_network,
)
from debian_host import CONFIG, DebianHost
from orchestrators import (
    CHART,
    NAMESPACE_LABEL,
    ComposeProject,
    HelmRelease,
    expand,
    helm_template,
    http_get,
)

RECORDS = [f"record-{n:02}" for n in range(30)]


class Client:
    def __init__(self, *flags):
        self.flags = flags

    def run(self, *words, **options):
        return execute(BINARY, *words, *self.flags, **options)

    def status(self):
        return json.loads(self.run("cluster", "status", "--json", check=False).stdout or "{}")

    def broker_ids(self):
        return sorted(broker["id"] for broker in self.status().get("brokers", []))

    def produce(self):
        self.run("produce", "-t", "orders", "-K", ":", stdin="".join(f"{record}:{record}\n" for record in RECORDS))

    def consume(self):
        return sorted(self.run("consume", "-t", "orders", "-e").stdout.split())


class Case(unittest.TestCase):
    def setUp(self):
        self.engine = self.enterContext(Engine())

    def assert_serves(self, client, broker_ids):
        self.engine.wait_for(lambda: client.broker_ids() == broker_ids, f"brokers {broker_ids}")
        client.run("topic", "create", "orders", "--partitions", "3", "--replication-factor", str(len(broker_ids)))
        client.produce()
        self.assertEqual(client.consume(), RECORDS)

    def assert_backend(self, container, backend):
        metrics = container.run("socat", "-t", "60", "-", "TCP:127.0.0.1:9644", stdin="GET /metrics HTTP/1.0\r\n\r\n").stdout
        self.assertRegex(re.search(r"^ringlog_io_backend_info.*", metrics, re.MULTILINE)[0], backend)


class Package(Case):
    def test_a_new_configuration_file_is_private(self):
        host = DebianHost(self.engine)
        host.install()
        self.assertEqual(host.access(CONFIG), "640 root:ringlog")

    def test_an_upgrade_closes_the_configuration_file_and_a_rollback_keeps_it_closed(self):
        host = DebianHost(self.engine)
        host.install(release="bad76b0")
        host.run(f"echo '# secret' >>{CONFIG}; cp {CONFIG} {CONFIG}.dpkg-old")
        self.assertEqual(host.access(CONFIG), "644 root:root")
        for release in (None, "bad76b0"):
            host.install(release)
            self.assertEqual([host.access(CONFIG), host.access(CONFIG + ".dpkg-old")], ["640 root:ringlog"] * 2)
            self.assertIn("# secret", host.run(f"runuser -u ringlog -- cat {CONFIG}"))

    def test_an_upgrade_respects_the_administrator(self):
        host = DebianHost(self.engine)
        host.install()
        for change, access in (
            (f"chown ringlog:adm {CONFIG}", "640 ringlog:adm"),
            (f"chown root:root {CONFIG}; chmod 600 {CONFIG}", "600 root:root"),
            (f"dpkg-statoverride --update --add root root 644 {CONFIG}", "644 root:root"),
        ):
            host.run(change)
            host.install()
            self.assertEqual(host.access(CONFIG), access)
        host.run(f"dpkg-statoverride --remove {CONFIG}; rm {CONFIG}")
        host.install()

    def test_the_service_waits_only_for_pending_mounts(self):
        unit = (PACKAGING / "ringlog.service").read_text()
        self.assertIn("\nStartLimitIntervalSec=0\n", unit.partition("[Service]")[0])
        wait = shlex.split(re.search(r"^ExecStartPre=-\+(.*)", unit, re.MULTILINE)[1])

        # This systemctl lists the mount twice, and the service's own job every time.
        script = """#!/bin/sh
            echo >>"$0.calls"
            echo '90 ringlog.service start running'
            [ "$(wc -l <"$0.calls")" -gt 2 ] || echo '91 mnt-b.mount start waiting'
        """
        tools = self.engine.volume(files={"systemctl": script})
        (tools / "systemctl").chmod(0o755)
        execute(*wait, env={"PATH": f"{tools}:/usr/bin:/bin"})
        self.assertEqual((tools / "systemctl.calls").read_text(), "\n" * 3)


class Image(Case):
    def settings(self, *flags, env=None, mounts=None):
        listing = Container(self.engine, ["broker"], env, mounts).run(*ENTRYPOINT, *flags, "--list-settings").stdout
        return dict(re.findall(r"^([\w.]+)=(\S*)", listing, re.MULTILINE))

    def test_starts_without_arguments_or_io_uring_and_keeps_its_data(self):
        broker = Container(self.engine, ["broker"])
        broker.publish(9092, 9092)
        self.assertEqual(broker.run(*HEALTHCHECK, check=False).returncode, 1)
        self.assertEqual(broker.run(*ENTRYPOINT, "health", check=False).returncode, 4)
        broker.start(*ENTRYPOINT).wait_until_healthy()
        self.assertEqual(broker.run("ringlog", "health", "--in-sync").stdout, "ok\n")
        self.assert_backend(broker, "epoll")
        self.assertIsNone(http_get(broker.address, 9644, "/metrics")[0])
        client = Client("-b", "localhost:9092")
        self.assert_serves(client, [1])
        self.assertEqual(client.status()["brokers"][0]["host"], "localhost")
        self.assertEqual(broker.stop(), 0)
        # Existing data takes precedence over a volume at Kafka's path.
        broker.mounts["/var/lib/kafka/data"] = self.engine.volume()
        broker.start(*ENTRYPOINT).wait_until_healthy()
        self.assertEqual(client.consume(), RECORDS)

    def test_defaults_never_override_the_user(self):
        chosen = {"listeners": "PLAINTEXT://127.0.0.1:9092", "log.dirs": "/tmp/data", "admin.listen": "127.0.0.1:9644"}
        lines = [f"{name}={value}" for name, value in chosen.items()]
        config = self.engine.volume(files={"server.properties": "\n".join(lines)})
        for settings in (
            self.settings("serve", *(f"--set={line}" for line in lines)),
            self.settings(env={"KAFKA_" + name.upper().replace(".", "_"): value for name, value in chosen.items()}),
            self.settings(mounts={"/mnt/shared/config": config}),
            self.settings("--config", "/a b/server.properties", mounts={"/a b": config, "/mnt/shared/config": config}),
        ):
            self.assertEqual({name: settings[name] for name in chosen}, chosen)

    def test_a_mounted_file_keeps_its_loopback_addresses(self):
        edited = self.engine.volume(files={"file": (PACKAGING / "ringlog.toml").read_text() + "# edited"})
        for file, env in (
            (PACKAGING / "ringlog.toml", {}),
            (edited / "file", {}),
            (edited / "file", {"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:19092"}),
        ):
            settings = self.settings(env=env, mounts={CONFIG: file})
            self.assertEqual([settings["listeners"], settings["admin.listen"]], ["PLAINTEXT://127.0.0.1:9092", "127.0.0.1:9644"])

    def test_a_remote_client_can_read_the_clock_but_not_accept_a_jump(self):
        broker = Container(self.engine, ["broker"], {"RINGLOG_ADMIN_LISTEN": ":9644"}).start(*ENTRYPOINT).wait_until_healthy()
        remote = Client("--admin", "broker:9644")
        remote.run("clock")
        refused = remote.run("clock", "accept", check=False)
        self.assertEqual(refused.returncode, 1)
        self.assertIn("on the broker's host", refused.stderr)
        for address in ("localhost:9644", "broker:9644"):
            broker.run("ringlog", "clock", "accept", "--admin", address)

    def test_tls_lets_a_remote_client_accept_a_jump_only_with_a_certificate(self):
        keys = self.engine.root / "keys"
        execute(BINARY, "cluster", "certs", "--out", keys, "--host", "broker", "--client", "ops")
        mounts = {"/keys": self.engine.volume(files={path.name: path.read_text() for path in keys.glob("*.pem")})}
        env = {"RINGLOG_ADMIN_LISTEN": ":9644", "RINGLOG_ADMIN_SSL_KEYSTORE_LOCATION": "/keys/broker.pem"}
        broker = Container(self.engine, ["broker"], env, mounts)
        remote = Client("--admin", "https://broker:9644", "-X", f"tls.ca={keys}/ca.pem", "-X", f"ssl.keystore.location={keys}/ops-client.pem")
        for flags, code in (([], 1), (["--set=admin.ssl.truststore.location=/keys/ca.pem"], 0)):
            broker.start(*ENTRYPOINT, *flags)
            self.engine.wait_for(lambda: remote.run("clock", check=False).returncode == 0, "the admin port")
            self.assertEqual(remote.run("clock", "accept", check=False).returncode, code)
            broker.stop()

    def test_a_kafka_file_cannot_hide_existing_data(self):
        mounts = {
            "/mnt/shared/config": self.engine.volume(files={"server.properties": "log.dirs=/tmp/data"}),
            "/var/lib/ringlog": self.engine.volume(files={"node.json": ""}),
        }
        with self.assertRaisesRegex(AssertionError, "/var/lib/ringlog has data"):
            self.settings(mounts=mounts)

    def test_an_advertised_address_is_enough(self):
        for settings in (
            self.settings("--set=advertised.listeners=PLAINTEXT://outside:19092"),
            self.settings(env={"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://outside:19092"}),
        ):
            self.assertEqual(
                [settings[name] for name in ("listeners", "advertised.listeners", "admin.listen", "log.dirs")],
                ["PLAINTEXT://:9092", "PLAINTEXT://outside:19092", "127.0.0.1:9644", "/var/lib/ringlog"],
            )

    def test_an_advertised_address_overrides_no_listener_and_no_volume(self):
        env = {"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://outside:19092"}
        listener = "PLAINTEXT://127.0.0.1:7000"
        config = self.engine.volume(files={"server.properties": f"listeners={listener}"})
        for settings in (
            self.settings(env=env | {"KAFKA_LISTENERS": listener}),
            self.settings("--config=/a/server.properties", env=env, mounts={"/a": config}),
        ):
            self.assertEqual(settings["listeners"], listener)
        settings = self.settings(env=env, mounts={"/var/lib/kafka/data": self.engine.volume()})
        self.assertEqual(settings["log.dirs"], "/var/lib/kafka/data")


class Alerts(unittest.TestCase):
    def test_rules_fire_only_for_their_problem(self):
        execute("promtool", "test", "rules", PACKAGING / "tests/alerts.yml")


class Compose(Case):
    def test_three_brokers_use_io_uring_and_prometheus_scrapes_them(self):
        project = ComposeProject(self.engine, PACKAGING / "compose/compose.yaml")
        brokers = [project.create(f"broker{n}").start(*ENTRYPOINT) for n in (1, 2, 3)]
        self.assertEqual(project.services["broker1"]["ulimits"], {"memlock": -1})
        prometheus = project.create("prometheus")
        prometheus.mounts |= {f"/usr/local/bin/{tool}": shutil.which(tool) for tool in ("prometheus", "promtool")}
        prometheus.run("promtool", "check", "config", "/etc/prometheus/prometheus.yml")
        prometheus.start("prometheus", *project.services["prometheus"]["command"])
        for broker in brokers:
            self.assert_backend(broker.wait_until_healthy(), "io_uring")
        self.assert_serves(Client("-b", "localhost:9092"), [1, 2, 3])
        self.assertEqual(sorted(brokers[1].run("ringlog", "consume", "-t", "orders", "-e").stdout.split()), RECORDS)

        grafana = {volume["target"]: Path(volume["source"]).read_text() for volume in project.services["grafana"]["volumes"]}
        (provider,) = yaml.safe_load(grafana["/etc/grafana/provisioning/dashboards/ringlog.yml"])["providers"]
        self.assertIn("panels", json.loads(grafana[provider["options"]["path"] + "/ringlog.json"]))
        (source,) = yaml.safe_load(grafana["/etc/grafana/provisioning/datasources/ringlog.yml"])["datasources"]
        host, port = source["url"].removeprefix("http://").split(":")
        query = '/api/v1/query?query=sum(up{job="ringlog"})'
        self.engine.wait_for(lambda: ',"3"]' in http_get(host, port, query)[1], "three scraped brokers")

    def test_kafka_environments_form_a_cluster_once_they_have_a_secret(self):
        project = ComposeProject(self.engine, PACKAGING / "tests/kafka-conventions.yaml")
        nodes = [project.create(name) for name in project.services]
        for node in nodes:
            self.assertIn("RINGLOG_INTERBROKER_SECRET", node.run(*ENTRYPOINT, check=False).stderr)
            node.env["RINGLOG_INTERBROKER_SECRET"] = "a secret for this test"
            node.start(*ENTRYPOINT)
        for node in nodes:
            node.wait_until_healthy()
        client = Client("-b", "localhost:7102")
        self.assert_serves(client, [1, 2])
        self.assertEqual(client.status()["cluster_id"], "cmluZ2xvZy1jb21wb3NlIQ")
        for data in ("confluent", "bitnami/kafka/data"):
            self.assertTrue((self.engine.root / data / "node.json").exists(), data)

    def test_a_node_with_an_empty_volume_does_not_restore_a_deleted_user(self):
        project = ComposeProject(self.engine, PACKAGING / "compose/compose.yaml")
        first, second = (project.create(f"broker{n}") for n in (1, 2))
        for broker in (first, second):
            broker.env |= {
                "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@broker1:9192",
                "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "INTERNAL:PLAINTEXT,HOST:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
                "KAFKA_CLIENT_USERS": "alice,bob",
                "KAFKA_CLIENT_PASSWORDS": "a,b",
            }
        first.start(*ENTRYPOINT).wait_until_healthy()
        first.run("ringlog", "user", "delete", "alice", "-y")
        users = second.start(*ENTRYPOINT).wait_until_healthy().run("ringlog", "user", "list").stdout
        self.assertTrue("bob" in users and "alice" not in users, users)


class Helm(Case):
    def test_objects_refer_to_each_other(self):
        execute("helm", "lint", "--strict", CHART)
        release = HelmRelease(self.engine, {"podMonitor": {"enabled": True}})
        spec = release.stateful_set["spec"]
        labels = spec["template"]["metadata"]["labels"]
        services = {service["metadata"]["name"]: service["spec"] for service in release.of_kind("Service")}
        self.assertEqual([service["selector"] for service in services.values()], [labels] * 2)
        for kind in ("StatefulSet", "PodDisruptionBudget", "PodMonitor"):
            self.assertEqual(release.of_kind(kind)[0]["spec"]["selector"]["matchLabels"], labels)
        headless = services[spec["serviceName"]]
        self.assertEqual((headless["clusterIP"], headless["publishNotReadyAddresses"]), ("None", True))
        self.assertEqual([release.pod["securityContext"][key] for key in ("runAsUser", "fsGroup")], [UID, GID])
        self.assertEqual(HelmRelease(self.engine, {"replicas": 5}).pod, release.pod)

    def test_settings_reach_the_broker_unchanged(self):
        rack = "$(POD_NAME) $$ 'a': \"b\"\n{{ c }}"
        config = {"log.retention.bytes": 10**12, "delete.topic.enable": False, "min.insync.replicas": 1, "broker.rack": rack}
        args = [expand(arg, {"POD_NAME": "pod"}) for arg in HelmRelease(self.engine, {"config": config}).broker["args"]]
        settings = dict(arg.split("=", 2)[1:] for arg in args)
        self.assertEqual([settings[name] for name in config], ["1000000000000", "false", "1", rack])

    def test_large_numbers_are_exact(self):
        largest_long = 2**63 - 1
        values = {
            "config": {"log.retention.bytes": 2**53 - 1, "log.flush.interval.messages": str(largest_long)},
            "podSecurityContext": {"runAsUser": 1000680000},
            "terminationGracePeriodSeconds": 1000000,
        }
        rendered = helm_template(values).stdout
        for text in (f"bytes={2**53 - 1}\"", f"messages={largest_long}\"", "runAsUser: 1000680000\n", "Seconds: 1000000\n"):
            self.assertIn(text, rendered)
        flag = rf"--set=config.log\.retention\.ms={largest_long}"
        self.assertIn(f"ms={largest_long}\"", execute("helm", "template", CHART, flag).stdout)

        for number in (largest_long, 2**53 + 1, -(2**53) - 1):
            self.assertRegex(helm_template({"config": {"log.retention.ms": number}}, check=False).stderr, "log.retention.ms .* quotes")

    def test_only_brokers_and_prometheus_reach_the_admin_port_of_a_secured_cluster(self):
        application, prometheus = ({"app.kubernetes.io/name": name} for name in ("shop", "prometheus"))
        sasl = {"sasl": {"existingSecret": "login"}}
        # A null removes the defaults, as `--reuse-values` does after an older chart.
        for values in (sasl, sasl | {"networkPolicy": None}, {"config": {"ssl.client.auth": "required"}}):
            release = HelmRelease(self.engine, values)
            broker = release.stateful_set["spec"]["template"]["metadata"]["labels"]
            for labels, namespace, ports in (
                (application, "streams", [9092]),
                (broker, "other", [9092]),
                (broker, "streams", [9092, 9192, 9644]),
                (prometheus, "other", [9092, 9644]),
            ):
                self.assertEqual([port for port in (9092, 9192, 9644) if release.admits(port, labels, namespace)], ports)

        scrapers = [{"namespaceSelector": {"matchLabels": {NAMESPACE_LABEL: "metrics"}}}]
        config = {"listeners": "INSIDE://:9092, OUTSIDE://[::]:9094"}
        release = HelmRelease(self.engine, sasl | {"networkPolicy": {"adminFrom": scrapers}, "config": config})
        self.assertTrue(release.admits(9094, application) and release.admits(9644, application, "metrics"))
        self.assertFalse(release.admits(9644, prometheus))

        for values in ({}, sasl | {"networkPolicy": {"enabled": False}}):
            self.assertEqual(HelmRelease(self.engine, values).of_kind("NetworkPolicy"), [])

    def test_a_pod_with_an_arbitrary_uid_keeps_its_files_private(self):
        context = {"runAsUser": 1000680000, "runAsGroup": 0, "fsGroup": 1000680001}
        values = {"replicas": 1, "initialVoters": 1, "sasl": {"existingSecret": "login"}, "podSecurityContext": context}
        release = HelmRelease(self.engine, values, {"login": {"password": "initial"}})
        pod = release.start_pod(0)
        release.wait_until_ready(pod)
        client = Client("-b", pod.env["RINGLOG_BROKERS"], "-X", "user=admin", "-X", "pass=initial")
        self.assert_serves(client, [0])
        self.assertEqual(pod.stop(), 0, pod.log())

        volume = pod.mounts["/var/lib/ringlog"]
        self.assertEqual(execute("find", volume, "-mindepth", "1", "-perm", "/o=rwx").stdout, "")
        # Otherwise the kubelet would change the owner of every file at each start.
        self.assertEqual(volume.stat().st_mode & 0o2770, 0o2770)
        release.wait_until_ready(release.start_pod(0))
        self.assertEqual(client.consume(), RECORDS)

    def test_invalid_values_are_refused(self):
        for values, message in (
            ({"replicas": 1}, "initialVoters=1"),
            ({"tls": {"enabled": True}}, "enabled"),
            ({"config": {"admin.ssl.truststore.location": "/ca.crt"}}, "client certificate"),
            ({"sasl": {"existingSecret": "login"}, "config": {"listeners": "SASL_SSL://:${env:PORT}"}}, "networkPolicy.enabled=false"),
        ):
            self.assertIn(message, helm_template(values, check=False).stderr)

    def test_a_waiting_pod_is_alive_but_not_ready_and_can_be_stopped(self):
        release = HelmRelease(self.engine, {})
        pod = release.start_pod(0)
        self.engine.wait_for(lambda: release.passes(pod, "livenessProbe"), "the admin port")
        self.assertFalse(release.passes(pod, "startupProbe") or release.passes(pod, "readinessProbe"))
        health = pod.run("ringlog", "health", "--admin", "[::1]:9644", "--json", check=False)
        self.assertEqual(health.returncode, 5, health.stderr)
        self.assertIn("starting", json.loads(health.stdout)["problems"][0])
        self.assertEqual(pod.stop(), 0, pod.log())

    def test_a_sole_voter_waits_for_its_peers(self):
        release = HelmRelease(self.engine, {"initialVoters": 1})
        first = release.start_pod(0)
        self.engine.wait_for(lambda: "test-ringlog-1" in http_get(first.address, 9644, "/health")[1], "pod 0 to miss pod 1")
        release.wait_until_ready(first, release.start_pod(1), release.start_pod(2))

    def test_an_isolated_pod_is_not_ready(self):
        release = HelmRelease(self.engine, {})
        pods = [release.start_pod(index) for index in range(3)]
        release.wait_until_ready(*pods)
        self.addCleanup(shared_network().mend_all)
        for peer in pods[1:]:
            shared_network().cut(peer.node, pods[0].node)
        self.engine.wait_for(lambda: not release.passes(pods[0], "readinessProbe"), "the readiness probe to fail")
        self.assertEqual([http_get(pods[0].address, 9644, path)[0] for path in ("/health", "/health/in-sync")], [200, 503])
        shared_network().mend_all()
        release.wait_until_ready(*pods)

    def test_a_pod_with_a_full_disk_is_ready(self):
        release = HelmRelease(self.engine, {"replicas": 1, "initialVoters": 1, "config": {"ringlog.disk.floor.bytes": 1 << 50}})
        pod = release.start_pod(0)
        self.engine.wait_for(lambda: "full" in http_get(pod.address, 9644, "/health")[1], "a full disk")
        self.assertTrue(release.passes(pod, "startupProbe") and release.passes(pod, "readinessProbe"))

    def test_a_restart_does_not_restore_a_revoked_password(self):
        values = {"replicas": 1, "initialVoters": 1, "sasl": {"existingSecret": "login"}}
        release = HelmRelease(self.engine, values, {"login": {"password": "initial"}})
        pod = release.start_pod(0)
        release.wait_until_ready(pod)
        login = ["-b", pod.env["RINGLOG_BROKERS"], "-X", "user=admin", "-X", "pass=initial", "-X"]
        revoked, kept = (Client(*login, f"sasl.mechanism=SCRAM-SHA-{bits}") for bits in (256, 512))
        revoked.run("user", "delete", "admin", "--mechanism", "SCRAM-SHA-256", "-y")
        pod.stop()
        release.wait_until_ready(release.start_pod(0))
        kept.run("topic", "list")
        self.assertNotEqual(revoked.run("topic", "list", check=False).returncode, 0)

    def secured_release(self):
        keys, password = self.engine.root / "keys", "p,a]s$(s) \"'"
        execute(BINARY, "cluster", "certs", "--out", keys, "--host", "pods,*.test-ringlog-headless.streams.svc.cluster.local")
        pem = {path.stem: path.read_text() for path in keys.glob("*.pem")}
        key = re.search("-+BEGIN PRIVATE KEY.*END PRIVATE KEY-+\n", pem["pods"], re.DOTALL)[0]
        secrets = {
            "server": {"tls.key": key, "tls.crt": pem["pods"].replace(key, ""), "admin.pem": pem["pods"]},
            "peers": {"tls-combined.pem": pem["pods-interbroker"], "ca.crt": pem["interbroker-ca"]},
            "login": {"password": password},
        }
        values = {
            "replicas": 4,
            "config": {"admin.ssl.keystore.location": "/etc/ringlog/tls/admin.pem"},
            "tls": {"existingSecret": "server"},
            "interbroker": {"tls": {"existingSecret": "peers"}},
            "sasl": {"existingSecret": "login"},
        }
        flags = ["-X", f"tls.ca={keys}/ca.pem", "-X", "user=admin", "-X", f"pass={password}"]
        return HelmRelease(self.engine, values, secrets), flags

    def test_a_secured_cluster_survives_a_rolling_update_to_new_addresses(self):
        release, flags = self.secured_release()
        pods = [release.start_pod(index) for index in range(4)]
        release.wait_until_ready(*pods)
        client = Client("-b", pods[0].env["RINGLOG_BROKERS"], *flags)
        self.assert_serves(client, [0, 1, 2, 3])
        self.assertNotEqual(Client(*client.flags[:-1], "pass=wrong").run("topic", "list", check=False).returncode, 0)
        for index in (3, 2, 1, 0):
            self.assertEqual(pods[index].stop(), 0, pods[index].log())
            release.wait_until_ready(release.start_pod(index))
        client.produce()
        self.assertEqual(client.consume(), sorted(RECORDS * 2))


if __name__ == "__main__":
    network.enter()
    unittest.main()
