"""SeaweedFS as an S3-compatible store on the loopback interface of the test's network namespace."""

import contextlib
import os
import random
import re
import signal
import subprocess
import time
from pathlib import Path

BUCKET, PREFIX, REGION = "ringlog", "test/prefix", "us-east-1"
ACCESS_KEY, SECRET_KEY = "test", "a-secret-for-this-test-only"
START_SECONDS_MAX = 90
SERVICES = ("master", "volume", "filer", "s3")


class Seaweed:
    def __init__(self, directory):
        directory.mkdir()
        # The servers also listen on Unix sockets in /tmp, which are named after their ports and which network namespaces
        # do not separate. Random ports keep concurrent runs apart. The brokers' ports begin at 15,000.
        first = random.SystemRandom().randrange(2_000, 15_000, 2 * len(SERVICES))
        self.ports = range(first, first + 2 * len(SERVICES))
        command = ["weed", "server", f"-dir={directory}", "-ip=127.0.0.1", "-master.telemetry=false"]
        command += ["-master.volumeSizeLimitMB=1024", "-volume.max=100", "-volume.minFreeSpace=1GiB", "-s3", "-s3.port.iceberg=0"]
        ports = dict(zip(SERVICES, self.ports[::2]))
        for service, port in ports.items():
            command += [f"-{service}.port={port}", f"-{service}.port.grpc={port + 1}"]
        self.endpoint = f"http://127.0.0.1:{ports['s3']}"
        self.log = directory.with_suffix(".log")
        keys = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(command, cwd=directory, env=os.environ | keys, stdout=log, stderr=log)

    def settings(self, secret_key=SECRET_KEY):
        """The broker settings for the bucket. With an endpoint and keys, a broker looks for no other credentials."""
        values = {
            "url": f"s3://{BUCKET}/{PREFIX}",
            "endpoint": self.endpoint,
            "region": REGION,
            "access_key_id": ACCESS_KEY,
            "secret_access_key": secret_key,
        }
        return [f"tiering.{name}={value}" for name, value in values.items()]

    def request(self, method, path, *options):
        """Returns the body of the response to a signed request, or None if the request failed."""
        command = ["curl", "--disable", "--silent", "--fail", "--noproxy", "*", "--max-time", "20", "--request", method]
        command += ["--aws-sigv4", f"aws:amz:{REGION}:s3", "--user", f"{ACCESS_KEY}:{SECRET_KEY}"]
        command += ["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", *options, f"{self.endpoint}/{BUCKET}{path}"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return done.stdout if done.returncode == 0 else None

    def create_bucket(self):
        """Waits until the bucket exists and accepts objects."""
        deadline = time.monotonic() + START_SECONDS_MAX
        for step in (("PUT", ""), ("PUT", "/ready", "--data", "ready"), ("DELETE", "/ready")):
            while self.request(*step) is None:
                if self.process.poll() is not None or time.monotonic() > deadline:
                    raise RuntimeError(f"SeaweedFS did not start; see {self.log}")
                time.sleep(0.2)

    def record_objects(self):
        """The names of the objects with records, among the bucket's first 1,000 objects."""
        listing = self.request("GET", "?list-type=2")
        if listing is None:
            raise RuntimeError(f"failed to list the bucket; see {self.log}")
        return re.findall(r"<Key>([^<]*\.seg)</Key>", listing)

    @contextlib.contextmanager
    def outage(self):
        """Requests get no response. Those that the kernel has buffered take effect afterwards, even if they timed out."""
        self.process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def kill(self):
        self.process.kill()
        self.process.wait()
        for port in self.ports:
            for socket in Path("/tmp").glob(f"seaweedfs-*-{port}.sock"):
                socket.unlink()
