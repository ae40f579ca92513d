"""A Kubernetes control plane on loopback. Call network.enter() first. It has no kubelet, so tests report pod status."""

import contextlib
import json
import os
import secrets
import subprocess
import tempfile
import time
from pathlib import Path

import network

TIMEOUT_SECONDS = 300


class ControlPlane(contextlib.ExitStack):
    def __init__(self):
        super().__init__()
        self.root = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="ringlog-kubernetes-")))
        # Nothing else is inherited, so no tool can find the user's own cluster.
        self.env = {"PATH": os.environ["PATH"], "HOME": str(self.root), "KUBECONFIG": str(self.root / "kubeconfig")}
        self.processes = []

    def start(self):
        network.Network(0)
        self.write_credentials()
        self.spawn("etcd", "--data-dir=etcd", "--unsafe-no-fsync")
        self.spawn(
            "kube-apiserver",
            "--bind-address=127.0.0.1",
            f"--advertise-address={network.address(network.CLIENTS)}",
            "--etcd-servers=http://127.0.0.1:2379",
            "--service-cluster-ip-range=10.1.0.0/24",
            "--cert-dir=certs",
            "--token-auth-file=tokens.csv",
            "--service-account-issuer=test",
            "--service-account-key-file=accounts.pem",
            "--service-account-signing-key-file=accounts.pem",
            "--disable-admission-plugins=ServiceAccount",
        )
        self.wait_for(lambda: self.run("kubectl", "get", "--raw=/readyz", check=False).returncode == 0, "the API server")
        self.spawn("kube-controller-manager", "--kubeconfig=kubeconfig", "--controllers=statefulset", "--leader-elect=false", "--secure-port=0")

    def write_credentials(self):
        token = secrets.token_hex()
        self.run("openssl", "genrsa", "-out", "accounts.pem")
        (self.root / "tokens.csv").write_text(f"{token},test,test,system:masters\n")
        entries = {
            "cluster": {"server": "https://127.0.0.1:6443", "certificate-authority": "certs/apiserver.crt"},
            "user": {"token": token},
            "context": {"cluster": "test", "user": "test"},
        }
        config = {f"{kind}s": [{"name": "test", kind: entry}] for kind, entry in entries.items()}
        (self.root / "kubeconfig").write_text(json.dumps(config | {"current-context": "test"}))

    def spawn(self, *command):
        with (self.root / f"{command[0]}.log").open("w") as log:
            process = subprocess.Popen(command, cwd=self.root, env=self.env, stdout=log, stderr=log)
        self.processes.append(process)
        self.callback(process.wait)
        self.callback(process.kill)

    def run(self, *command, check=True, stdin=""):
        done = subprocess.run(
            command, cwd=self.root, env=self.env, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False
        )
        assert not check or done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
        return done

    def wait_for(self, condition, what):
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not condition():
            if time.monotonic() > deadline or any(process.poll() is not None for process in self.processes):
                logs = "".join(f"\n--- {log.name}\n{log.read_text()[-2000:]}" for log in self.root.glob("*.log"))
                raise AssertionError(f"gave up waiting for {what}{logs}")
            time.sleep(1)
