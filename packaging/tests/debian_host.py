"""Installs the package's configuration file and maintainer scripts with dpkg, in overlays that leave this machine unchanged.

`packaging/check` tests the whole package, but needs cargo-deb and a release build.
"""

import re

from containers import PACKAGING, execute

CONFIG = "/etc/ringlog/ringlog.toml"
CONTROL = "Package: ringlog\nVersion: 1\nArchitecture: all\nMaintainer: test\nDescription: test\n"
OVERLAYS = ("etc", "usr/share", "var/lib", "var/log")


def source(path, release):
    """A file of the repository at a release, or else of the working tree."""
    root = PACKAGING.parent
    return execute("git", "-C", root, "show", f"{release}:{path}").stdout if release else (root / path).read_text()


class DebianHost:
    def __init__(self, engine):
        self.engine = engine
        self.mounts = [
            f"mount -t overlay overlay -o lowerdir=/{path},upperdir={self._directory()},workdir={self._directory()} /{path}"
            for path in OVERLAYS
        ]

    def _directory(self):
        path = self.engine.volume()
        execute("install", "-d", "-o", "root", "-g", "root", "-m", "755", path)
        return path

    def run(self, script):
        return execute("unshare", "--mount", "sh", "-ec", "\n".join([*self.mounts, script])).stdout

    def install(self, release=None):
        mode = re.search(r'"etc/ringlog/", "(\d+)"', source("tools/Cargo.toml", release))[1]
        files = {
            CONFIG[1:]: (source("packaging/ringlog.toml", release), mode),
            "DEBIAN/control": (CONTROL, "644"),
            "DEBIAN/conffiles": (CONFIG + "\n", "644"),
        }
        for script in ("postinst", "prerm", "postrm"):
            files[f"DEBIAN/{script}"] = (source(f"packaging/debian/{script}", release), "755")

        tree = self._directory()
        for name, (text, mode) in files.items():
            execute("install", "-D", "-m", mode, "/dev/stdin", tree / name, stdin=text)
        execute("dpkg-deb", "--build", tree, f"{tree}.deb")
        self.run(f"dpkg --install --force-confold {tree}.deb")

    def access(self, path):
        return self.run(f"stat -c '%a %U:%G' {path}").strip()
