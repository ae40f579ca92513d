"""Five SSH hosts without Ringlog, and a coordinator that has it. Call network.enter() first.

Each host has its own network, processes, host name, monotonic clock, home and /tmp. The unprivileged account exists
only in a copy of /etc/passwd that is mounted in these namespaces.
"""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from network import CLIENTS, Network, address, run
from testbed import BINARY, accepts_ssh, command_lines, wait_for

HOSTS = {"a": 1, "b": 2, "c": 3, "d": 4, "e": 5}
COORDINATOR = "coordinator"
NODES = {COORDINATOR: CLIENTS, **HOSTS}
USER = "bench"
HOME = Path("/run/home")
PATH = f"{HOME}/bin:/usr/bin:/bin"
SSHD = Path("/run/sshd-settings")
# User IDs differ between hosts, because the kernel counts locked memory per user.
FIRST_UID = 61000
MOUNT_AND_RUN = f"""set -e
mount --bind "$1/passwd" /etc/passwd
mount --bind "$1/hosts" /etc/hosts
mount --bind "$1/home" {HOME}
mount --bind "$1/tmp" /tmp
hostname "${{1##*/}}"
cd {HOME}
shift
exec "$@"
"""


def uid(host):
    return FIRST_UID + NODES[host]


class BareHosts:
    def __init__(self, cleanup):
        self.cleanup = cleanup
        # Unlike /tmp, /var/tmp is on a disk.
        self.root = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="ringlog-hosts-", dir="/var/tmp")))
        self.network = Network(len(HOSTS))
        self.sshd = {}
        for folder in (HOME, SSHD, Path("/run/sshd")):
            folder.mkdir()
        for host in NODES:
            self._create_files(host)
        self._configure_ssh()
        # Symbols would multiply the time to copy the binary to the hosts.
        run("strip", "-o", str(self.home(COORDINATOR) / "bin/ringlog"), BINARY)
        for host in NODES:
            self.give_to_user(host)
        for host in HOSTS:
            self._start_sshd(host)

    def home(self, host):
        """The host's home directory, as the test sees it."""
        return self.root / host / "home"

    def give_to_user(self, host):
        run("chown", "-R", f"{uid(host)}:{uid(host)}", str(self.home(host)))

    def add_package(self, name, jars):
        """Fills the coordinator's download cache, because the testbed cannot reach Maven."""
        shutil.copytree(jars, self.home(COORDINATOR) / ".local/share/ringlog/data/peers" / name / "lib")
        self.give_to_user(COORDINATOR)

    def as_coordinator(self, *command):
        """Wraps a command so that it runs in the coordinator's home. It keeps the wrapper's process ID."""
        user = ("setpriv", f"--reuid={uid(COORDINATOR)}", f"--regid={uid(COORDINATOR)}", "--clear-groups")
        env = ("env", "-i", f"HOME={HOME}", f"USER={USER}", f"PATH={PATH}", "LANG=C.UTF-8")
        return [*self._isolate(COORDINATOR), *user, *env, *command]

    def as_root(self, host, *command):
        pid = self.sshd[host].pid
        namespaces = (f"--target={pid}", "--mount", "--net", f"--pid=/proc/{pid}/ns/pid_for_children")
        return run("nsenter", *namespaces, *map(str, command))

    def processes(self, host):
        """The arguments of the user's live processes on a host, by process ID."""
        found = {}
        for pid, line in command_lines().items():
            with contextlib.suppress(OSError):
                if line and f"\nUid:\t{uid(host)}\t" in Path(f"/proc/{pid}/status").read_text():
                    found[pid] = line.rstrip("\0").split("\0")
        return found

    def kill_processes(self, host):
        for pid in self.processes(host):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    @contextlib.contextmanager
    def mounted(self, host, *source, at):
        self.as_root(host, "mount", *source, at)
        try:
            yield
        finally:
            self.as_root(host, "umount", "--lazy", at)

    @contextlib.contextmanager
    def blocked_port(self, host, port, client):
        """Connections from `client` time out, as behind a firewall that drops packets."""
        rule = ("to", address(NODES[client]), "ipproto", "tcp", "sport", port, "blackhole")
        self.as_root(host, "ip", "rule", "add", *rule)
        try:
            yield
        finally:
            self.as_root(host, "ip", "rule", "del", *rule)

    def _isolate(self, host, *options):
        return ["unshare", "--mount", "--uts", *options, "sh", "-c", MOUNT_AND_RUN, "sh", self.root / host]

    def _create_files(self, host):
        folder = self.root / host
        (folder / "home/bin").mkdir(parents=True)
        (folder / "tmp").mkdir()
        os.chmod(folder / "tmp", 0o1777)
        (folder / "hosts").write_text(f"127.0.0.1 localhost\n127.0.1.1 {host}\n")
        (folder / "passwd").write_text(
            "root:*:0:0::/:/bin/false\nsshd:*:65534:65534::/run/sshd:/bin/false\n"
            f"{USER}:*:{uid(host)}:{uid(host)}::{HOME}:/bin/bash\n"
        )
        (folder / "home/.bashrc").write_text(f"PATH={PATH}\nprintf 'Output of a\\nlogin script'\n")

    def _configure_ssh(self):
        client = self.home(COORDINATOR) / ".ssh"
        client.mkdir()
        for key in (SSHD / "host_key", client / "id_ed25519"):
            run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(key))
        shutil.copy(client / "id_ed25519.pub", SSHD / "authorized_keys")
        (client / "known_hosts").write_text("* " + (SSHD / "host_key.pub").read_text())
        (client / "config").write_text(
            "".join(f"Host {host}\nHostName {address(node)}\n" for host, node in HOSTS.items())
        )
        (SSHD / "config").write_text(
            f"HostKey {SSHD}/host_key\nAuthorizedKeysFile {SSHD}/authorized_keys\nAuthenticationMethods publickey\n"
            f"AllowUsers {USER}\nStrictModes no\nPidFile none\nLogLevel FATAL\nKexAlgorithms curve25519-sha256\n"
            "Ciphers aes128-gcm@openssh.com\n"
        )

    def _start_sshd(self, host):
        node = HOSTS[host]
        isolate = self._isolate(host, "--pid", "--mount-proc", "--time", f"--monotonic={node * 1000}", "--kill-child")
        command = Network.command(node, *isolate, "/usr/sbin/sshd", "-D", "-e", "-f", SSHD / "config")
        sshd = self.sshd[host] = subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True)
        self.cleanup.callback(sshd.wait)
        self.cleanup.callback(sshd.kill)
        wait_for(lambda: accepts_ssh(node), "sshd")
