"""Three brokers and two SSH hosts, each in its own network namespace. Call network.enter() first."""

import contextlib
import os
import socket
import subprocess
import tempfile
import time
from pathlib import Path

import brokers
from network import Network, address, run

BINARY = os.environ["HOSTS_BINARY"]
HOSTS = {"load-a": 4, "load-b": 5}
SASL_PORT = 9093
TIMEOUT_SECONDS = 120
# Exit code 6 means that the generator was late, which is expected on a busy machine.
COMPLETED = (0, 6)
# Creates a file if a shell interprets it, with or without quotes around it.
SHELL_TEXT = "a b'; touch expanded; '$(touch expanded)\"`touch expanded`<i>"


def wait_for(condition, what, seconds=TIMEOUT_SECONDS):
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.1)


def command_lines():
    """The command line of each process in the testbed's own PID namespace."""
    lines = {}
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            lines[int(path.parent.name)] = path.read_text()
    return lines


def workers(host):
    """The process IDs of the workers on an SSH host."""
    pids = run("ip", "netns", "pids", f"broker{HOSTS[host]}").split()
    lines = command_lines()
    return [pid for pid in map(int, pids) if lines.get(pid, "").endswith("\0ssh-worker\0")]


def accepts_ssh(node):
    with socket.socket() as probe:
        return probe.connect_ex((address(node), 22)) == 0


class Testbed:
    def __init__(self, cleanup):
        self.cleanup = cleanup
        # Unlike /tmp, /var/tmp is on a disk.
        self.root = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="ringlog-hosts-", dir="/var/tmp")))
        self.network = Network(max(HOSTS.values()))
        # The SSH hosts cannot see `local`, and log in to `home`.
        self.local, self.home = self.root / "local", self.root / "home"
        for folder in (self.local, self.home, Path("/run/sshd")):
            folder.mkdir()
        for name in ("ringlog", SHELL_TEXT):
            (self.home / name).symlink_to(BINARY)
        for node in range(1, brokers.COUNT + 1):
            self._start_broker(node)
        self._configure_ssh()
        for node in HOSTS.values():
            self._start_sshd(node)
        _, problem = brokers.well(BINARY, TIMEOUT_SECONDS)
        assert problem is None, (self.root / "broker-1.log").read_text()

    def _start_broker(self, node):
        broker = brokers.Broker(node, BINARY, self.root / f"data-{node}", self.root)
        host = address(node)
        broker.listeners = f"PLAINTEXT://{host}:{brokers.CLIENT_PORT},SASL_PLAINTEXT://{host}:{SASL_PORT}"
        broker.settings += ("sasl.enabled.mechanisms=SCRAM-SHA-256",)
        broker.start()
        self.cleanup.callback(broker.kill)

    def _configure_ssh(self):
        root = self.root
        for key in ("host_key", "user_key"):
            run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(root / key))
        (root / "known_hosts").write_text("* " + (root / "host_key.pub").read_text())
        (root / "sshd_config").write_text(
            f"HostKey {root}/host_key\nAuthorizedKeysFile {root}/user_key.pub\nAuthenticationMethods publickey\n"
            "StrictModes no\nPidFile none\nPermitUserRC no\nLogLevel FATAL\nKexAlgorithms curve25519-sha256\n"
            f"SetEnv HOME={self.home}\n"
        )
        (root / "ssh_config").write_text(
            f"IdentityFile {root}/user_key\nIdentityAgent none\nUserKnownHostsFile {root}/known_hosts\n"
            + "".join(f"Host {host}\nHostName {address(node)}\n" for host, node in HOSTS.items())
            + f"Host no-sshd\nHostName {address(1)}\n"
        )
        (self.home / ".bashrc").write_text("cd\nPATH=$HOME:$PATH\nprintf 'Output of a\\nlogin script'\n")

    def _start_sshd(self, node):
        script = 'mount -t tmpfs none "$1/local" && exec /usr/sbin/sshd -D -e -f "$1/sshd_config"'
        # Like real hosts, each has its own monotonic clock.
        unshare = ("unshare", "--mount", "--time", f"--monotonic={node * 1000}", "--kill-child")
        sshd = subprocess.Popen(Network.command(node, *unshare, "sh", "-c", script, "sh", self.root))
        self.cleanup.callback(sshd.wait)
        self.cleanup.callback(sshd.kill)
        wait_for(lambda: accepts_ssh(node), "sshd")
