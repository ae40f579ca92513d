"""Downloads Debian's cloud kernels from the host's mirror, without changing the host's apt state."""

import re
import subprocess
import tempfile
from pathlib import Path

# The suite and the version pattern of each kernel. The newer one charges io_uring's rings to locked memory.
KERNELS = {"older": ("bookworm", r"6\.1"), "newer": ("trixie-backports", r"6\.1[4-8]")}
KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"


def output(*command, cwd=None):
    return subprocess.run(command, cwd=cwd, check=True, stdout=subprocess.PIPE, text=True).stdout


def unpacked_kernel(name, cache):
    """Returns the directory with the kernel package's files, which is downloaded only if it is missing."""
    unpacked = cache / name
    if unpacked.exists():
        return unpacked
    suite, version = KERNELS[name]
    mirrors = output("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian").split()
    assert mirrors, "apt knows no Debian mirror; run apt-get update"
    with tempfile.TemporaryDirectory(dir=cache) as directory:
        state = Path(directory)
        (state / "lists/partial").mkdir(parents=True)
        (state / "sources.list").write_text(f"deb [signed-by={KEYRING} target=Packages] {mirrors[0]} {suite} main\n")
        options = [
            f"-oDir::Etc::SourceList={state}/sources.list",
            "-oDir::Etc::SourceParts=/dev/null",
            f"-oDir::State::Lists={state}/lists",
            "-oDir::State::Status=/dev/null",
            f"-oDir::Cache={state}",
        ]
        output("apt-get", *options, "update")
        offered = output("apt-cache", *options, "pkgnames", "linux-image-")
        matching = re.findall(rf"^linux-image-{version}\.\S+-cloud-amd64$", offered, re.MULTILINE)
        assert matching, f"{suite} has no kernel that matches {version}; unpack a cloud kernel into {unpacked} with dpkg -x"
        newest = max(matching, key=lambda package: [int(number) for number in re.findall(r"\d+", package)])
        output("apt-get", *options, "download", newest, cwd=state)
        output("dpkg", "-x", next(state.glob("*.deb")), state / "files")
        (state / "files").rename(unpacked)
    return unpacked
