"""Drives Chromium through the DevTools protocol on a pipe."""

import json
import socket
import subprocess

from services import TIMEOUT, expect

FLAGS = [
    *("--headless", "--no-sandbox", "--disable-gpu", "--no-first-run", "--remote-debugging-pipe"),
    # Keep the browser offline.
    *("--disable-background-networking", "--disable-component-update", "--disable-sync", "--no-proxy-server"),
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]


class Browser:
    def __init__(self, stack, directory):
        self.pipe, remote = socket.socketpair()
        self.pipe.settimeout(TIMEOUT)
        self.received, self.last_id, self.session, self.exceptions = b"", 0, {}, []
        # Chromium uses descriptors 3 and 4, and exits when they close.
        command = ["sh", "-c", 'exec chromium "$@" 3<&0 4<&0', "-", *FLAGS, f"--user-data-dir={directory}/profile"]
        with remote:
            process = subprocess.Popen([*command, "about:blank"], stdin=remote, stderr=subprocess.DEVNULL)
        stack.callback(process.kill)
        stack.callback(process.wait, TIMEOUT)
        stack.callback(self.pipe.close)
        target = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **target)
        self.call("Runtime.enable")

    def call(self, method, **params):
        self.last_id += 1
        request = {"id": self.last_id, "method": method, "params": params, **self.session}
        self.pipe.sendall(json.dumps(request).encode() + b"\0")
        while (message := self.receive()).get("id") != self.last_id:
            if message.get("method") == "Runtime.exceptionThrown":
                self.exceptions.append(message["params"])
        assert "result" in message, message
        return message["result"]

    def receive(self):
        while b"\0" not in self.received:
            data = self.pipe.recv(1 << 20)
            if not data:
                raise RuntimeError("Chromium has exited or is not installed")
            self.received += data
        message, self.received = self.received.split(b"\0", 1)
        return json.loads(message)

    def evaluate(self, expression):
        result = self.call("Runtime.evaluate", expression=expression, returnByValue=True)
        assert "exceptionDetails" not in result, result
        return result["result"].get("value")

    def open(self, url, width):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=900, deviceScaleFactor=1, mobile=False)
        self.call("Page.navigate", url=url)
        expect(lambda: self.evaluate("[location.href, document.readyState]"), [url, "complete"])

    def texts(self, selector):
        return self.evaluate(f"[...document.querySelectorAll({json.dumps(selector)})].map(e => e.textContent.trim())")

    def tile(self, label):
        return dict(zip(self.texts("dt"), self.texts("dd"), strict=False)).get(label)
