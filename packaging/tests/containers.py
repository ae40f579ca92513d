"""Stands in for a container engine. Call network.enter() first.

A container is PID 1 of its own namespaces, with the image's user, a read-only root and a seccomp filter.
The image is the host's programs and libraries plus the binary under test.
"""

import contextlib
import functools
import json
import os
import re
import signal
import subprocess
import tempfile
import time
from pathlib import Path

import seccomp
from network import Network, address

BINARY = os.environ["CONTAINERS_BINARY"]
PACKAGING = Path(__file__).resolve().parents[1]
PROFILE = PACKAGING / "seccomp.json"
TIMEOUT_SECONDS = 90
ADDRESSES = 8


def instruction(name):
    return re.search(rf"^{name} (.*)", (PACKAGING / "Containerfile").read_text(), re.MULTILINE)[1]


ENTRYPOINT = json.loads(instruction("ENTRYPOINT"))
HEALTHCHECK = ["sh", "-c", instruction("HEALTHCHECK").partition(" CMD ")[2]]
UID, GID = map(int, instruction("USER").split(":"))


def execute(*command, stdin="", check=True, **options):
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False, **options)
    assert not check or done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done


@contextlib.contextmanager
def compiled_profile(path):
    """A file with the profile's BPF program. Without a path, io_uring is denied as in Docker's default profile."""
    profile = json.loads((path or PROFILE).read_text())
    program = seccomp.SyscallFilter(seccomp.ERRNO(profile["defaultErrnoRet"]))
    for rule in profile["syscalls"]:
        conditions = [
            seccomp.Arg(a["index"], getattr(seccomp, a["op"].removeprefix("SCMP_CMP_")), a["value"], a.get("valueTwo", 0))
            for a in rule.get("args", [])
        ]
        action = getattr(seccomp, rule["action"].removeprefix("SCMP_ACT_"))
        for name in rule["names"]:
            denied = path is None and name.startswith("io_uring")
            program.add_rule(seccomp.ERRNO(1) if denied else action, name, *conditions)
    with tempfile.TemporaryFile() as file:
        program.export_bpf(file)
        file.seek(0)
        yield file


@functools.cache
def shared_network():
    return Network(ADDRESSES)


@functools.cache
def hosts_file():
    """Creates the network, and the file that resolves names for the test and for all containers."""
    shared_network()
    for name, text in {"hosts": "", "nsswitch.conf": "hosts: files\n"}.items():
        Path("/run", name).write_text(text)
        execute("mount", "--bind", f"/run/{name}", f"/etc/{name}")
    return Path("/run/hosts")


class Engine(contextlib.ExitStack):
    """Owns the containers, volumes and host names of one test."""

    def __init__(self):
        super().__init__()
        # The broker refuses a volume on tmpfs, which /tmp often is.
        self.root = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="ringlog-containers-", dir="/var/tmp")))
        self.containers = []
        self.hosts = {}
        self.register(["localhost"], "127.0.0.1")

    def register(self, names, ip):
        self.hosts |= dict.fromkeys(names, ip)
        hosts_file().write_text("".join(f"{ip} {name}\n" for name, ip in self.hosts.items()))

    def volume(self, name=None, files=None):
        path = self.root / name if name else Path(tempfile.mkdtemp(dir=self.root))
        path.mkdir(exist_ok=True)
        os.chown(path, UID, GID)
        for file, text in (files or {}).items():
            (path / file).write_text(text)
        return path

    def spawn(self, command, **options):
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, **options)
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def wait_for(self, condition, what):
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not condition():
            started = [container for container in self.containers if container.process]
            if time.monotonic() > deadline or any(container.process.poll() is not None for container in started):
                logs = "".join(f"\n--- {container.name}\n{container.log()[-2000:]}" for container in started)
                raise AssertionError(f"gave up waiting for {what}{logs}")
            time.sleep(0.3)


class Container:
    """`mounts` maps paths in the container to paths on the host. Each container of a test has a new address."""

    def __init__(self, engine, names, env=None, mounts=None, profile=None):
        engine.containers.append(self)
        self.engine, self.name, self.profile = engine, names[0], profile
        self.node = len(engine.containers)
        self.address = address(self.node)
        self.env, self.mounts = env or {}, mounts or {}
        self.anonymous_volumes = {"/tmp": engine.volume(), instruction("VOLUME"): engine.volume()}
        self.log_file = engine.root / f"{self.node}.log"
        self.identity = [f"--reuid={UID}", f"--regid={GID}", "--clear-groups"]
        self.process = None
        engine.register(names, self.address)

    @contextlib.contextmanager
    def _sandbox(self):
        host = ["/bin", "/lib", "/lib64", "/usr/bin", "/usr/lib", "/sys", "/etc/hosts", "/etc/nsswitch.conf"]
        mounts = {path: path for path in host if os.path.exists(path)}
        mounts |= {"/usr/local/bin/ringlog": BINARY, ENTRYPOINT[0]: PACKAGING / "container-entrypoint"}
        words = ["bwrap", "--unshare-pid", "--as-pid-1", "--unshare-uts", "--hostname", self.name, "--clearenv"]
        for target, source in sorted((mounts | self.anonymous_volumes | self.mounts).items()):
            mode = "--bind" if Path(source).is_relative_to(self.engine.root) else "--ro-bind"
            words += ["--dir", os.path.dirname(target), mode, source, target]
        for variable in ({"PATH": "/usr/local/bin:/usr/bin:/bin"} | self.env).items():
            words += ["--setenv", *variable]
        words += ["--proc", "/proc", "--dev", "/dev", "--remount-ro", "/", "--chdir", "/"]
        with compiled_profile(self.profile) as program:
            words += ["--seccomp", str(program.fileno()), "setpriv", *self.identity]
            yield Network.command(self.node, *words), [program.fileno()]

    def start(self, *command):
        with self._sandbox() as (prefix, fds), self.log_file.open("w") as log:
            self.process = self.engine.spawn([*prefix, *command], pass_fds=fds, stdout=log, stderr=log)
        self.engine.callback(self.stop, signal.SIGKILL)
        return self

    def run(self, *command, **options):
        with self._sandbox() as (prefix, fds):
            return execute(*prefix, *command, pass_fds=fds, **options)

    def stop(self, how=signal.SIGTERM):
        """Signals the container's PID 1 and returns its exit code."""
        process, self.process = self.process, None
        while process and process.poll() is None:
            children = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text()
            if children:
                os.kill(int(children), how)
                process.wait(TIMEOUT_SECONDS)
        return process and process.returncode

    def publish(self, port, target):
        forward = ["socat", f"TCP-LISTEN:{port},bind=127.0.0.1,reuseaddr,fork", f"TCP:{self.address}:{target}"]
        self.engine.spawn(forward, stderr=subprocess.DEVNULL)

    def wait_until_healthy(self):
        self.engine.wait_for(lambda: self.run(*HEALTHCHECK, check=False).returncode == 0, f"{self.name} to be healthy")
        return self

    def log(self):
        return self.log_file.read_text()
