"""Tests `helm upgrade` against a real Kubernetes control plane. Start them with `.ci/long "chart upgrades"`."""

import itertools
import json
import re
import shlex
import unittest
from pathlib import Path

import network
from control_plane import ControlPlane

PACKAGING = Path(__file__).resolve().parents[1]
CHART = PACKAGING / "helm/ringlog"
PREVIOUS_RELEASE = "bad76b0"


class Upgrades(unittest.TestCase):
    numbers = itertools.count()

    @classmethod
    def setUpClass(cls):
        cls.plane = cls.enterClassContext(ControlPlane())
        cls.plane.start()

    def setUp(self):
        self.namespace = f"test-{next(self.numbers)}"
        self.kubectl("create", "namespace", self.namespace)
        levels = [f"pod-security.kubernetes.io/{mode}=restricted" for mode in ("enforce", "warn")]
        self.kubectl("label", "namespace", self.namespace, *levels)

    def kubectl(self, *words, **options):
        return self.plane.run("kubectl", "-n", self.namespace, *words, **options).stdout

    def get(self, kind):
        return {item["metadata"]["name"]: item for item in json.loads(self.kubectl("get", kind, "-o", "json"))["items"]}

    def set_status(self, name, status):
        self.kubectl("patch", name, "--subresource=status", "--type=merge", "-p", json.dumps({"status": status}))

    def set_ready(self, index, is_ready=True):
        self.set_status(f"pod/ringlog-{index}", {"phase": "Running", "conditions": [{"type": "Ready", "status": str(is_ready)}]})

    def wait_for_images(self, *tags):
        def images():
            return [pod["spec"]["containers"][0]["image"] for pod in self.get("pods").values()]

        self.plane.wait_for(lambda: images() == [f"ringlog:{tag}" for tag in tags], f"pods with the tags {tags}")

    def install(self, values="replicas=3", chart=CHART):
        self.plane.run("helm", "install", "ringlog", chart, "-n", self.namespace, "--set", f"image.tag=old,{values}")
        self.wait_for_images("old", "old", "old")
        for index in range(3):
            self.set_ready(index)

    def upgrade(self, values, **options):
        return self.plane.run("helm", "upgrade", "ringlog", CHART, "-n", self.namespace, "--reuse-values", "--set", values, **options)

    def assert_refused(self, values, reason):
        before = self.get("statefulsets")["ringlog"]["spec"]
        error = self.upgrade(values, check=False).stderr
        self.assertIn(reason, error)
        self.assertEqual(self.get("statefulsets")["ringlog"]["spec"], before)
        return error

    def test_the_previous_chart_is_upgraded_one_pod_at_a_time_and_keeps_its_secret(self):
        chart = self.plane.root / "previous.tgz"
        network.run("git", "-C", str(PACKAGING.parent), "archive", f"--output={chart}", f"{PREVIOUS_RELEASE}:packaging/helm")
        self.install("sasl.existingSecret=login", chart)
        secret = self.get("secrets")["ringlog-interbroker"]["data"]
        self.upgrade("image.tag=new")
        for index in (2, 1, 0):
            self.wait_for_images(*["old"] * index, *["new"] * (3 - index))
            self.set_ready(index)
        self.assertEqual(self.get("secrets")["ringlog-interbroker"]["data"], secret)
        self.assertEqual(list(self.get("networkpolicies")), ["ringlog"])

    def test_an_unready_pod_blocks_upgrades_and_an_override_applies_once(self):
        self.install()
        self.set_ready(0, False)
        error = self.assert_refused("image.tag=new", "ringlog-0 is not ready")
        self.upgrade("image.tag=new," + re.search(r"--set (\S+)", error)[1])
        self.assert_refused("image.tag=newer", "ringlog-0 is not ready")

    def test_a_terminating_pod_blocks_upgrades(self):
        self.install()
        self.kubectl("patch", "pod/ringlog-1", "-p", json.dumps({"metadata": {"finalizers": ["example.com/hold"]}}))
        self.kubectl("delete", "pod/ringlog-1", "--wait=false")
        self.assert_refused("image.tag=new", "ringlog-1 is not ready")

    def test_a_broken_image_can_be_replaced(self):
        self.install()
        for tag in ("broken", "fixed"):
            self.upgrade(f"image.tag={tag}")
            self.wait_for_images("old", "old", tag)

    def test_initial_voters_cannot_change(self):
        self.install()
        self.assert_refused("replicas=1,initialVoters=1", "initialVoters cannot change")

    def test_brokers_are_removed_one_at_a_time_or_all_stopped(self):
        self.install("initialVoters=1")
        self.assert_refused("replicas=1", "one at a time")
        for replicas in (2, 0, 2):
            self.upgrade(f"replicas={replicas}")
            self.wait_for_images(*["old"] * replicas)

    def test_raising_the_size_prints_commands_that_expand_the_claims(self):
        storage = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "disks"}}
        self.kubectl("create", "-f", "-", stdin=json.dumps(storage | {"provisioner": "example.com/disks", "allowVolumeExpansion": True}))
        self.install("persistence.storageClass=disks")
        for claim in self.get("pvc"):
            self.set_status(f"pvc/{claim}", {"phase": "Bound"})
        for command in re.findall("kubectl .* patch .*", self.upgrade("persistence.size=200Gi").stdout):
            self.plane.run(*shlex.split(command))
        self.assertEqual([claim["spec"]["resources"]["requests"]["storage"] for claim in self.get("pvc").values()], ["200Gi"] * 3)
        self.assertNotIn("WARNING", self.upgrade("persistence.size=200Gi").stdout)

    def test_the_benchmark_manifests_meet_the_restricted_level(self):
        self.kubectl("apply", "--warnings-as-errors", "-f", PACKAGING / "kubernetes")


if __name__ == "__main__":
    network.enter()
    unittest.main()
