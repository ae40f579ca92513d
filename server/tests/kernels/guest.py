"""An emulated machine that runs shell commands. Its network carries only connections from the host's loopback address."""

import lzma
import re
import shutil
import socket
import subprocess
from pathlib import Path

from packages import output

# Only ends a test that hangs. Emulation on a busy host is very slow.
TIMEOUT_SECONDS = 900
SECTORS = "logical_block_size=4096,physical_block_size=4096"


def copy_modules(kernel, names, destination):
    """Copies the modules that are not built in, and lists them in the file `order`, with dependencies first."""
    for name in names:
        source = next(kernel.rglob(f"{name}.ko*"), None)
        if source is None or (destination / name).exists():
            continue
        module = lzma.decompress(source.read_bytes()) if source.suffix == ".xz" else source.read_bytes()
        dependencies = re.search(rb"\0depends=([^\0]*)", module)[1].decode()
        copy_modules(kernel, filter(None, dependencies.split(",")), destination)
        (destination / name).write_bytes(module)
        with open(destination / "order", "a") as order:
            print(name, file=order)


def build_root_disk(kernel, binary, scratch):
    root = scratch / "root"
    for directory in ("bin", "dev", "modules", "proc", "sys", "tmp"):
        (root / directory).mkdir(parents=True)
    (root / "tmp").chmod(0o1777)
    shutil.copy(Path(__file__).with_name("init"), root)
    shutil.copy(binary, root / "bin/ringlog")
    for program in ("busybox", "prlimit", "setpriv"):
        assert shutil.which(program), f"{program} is not installed"
        shutil.copy(shutil.which(program), root / "bin")
    libraries = set(re.findall(r"(/\S+) \(0x", output("ldd", "./ringlog", "./prlimit", "./setpriv", cwd=root / "bin")))
    output("cp", "--parents", "--dereference", *libraries, root)
    copy_modules(kernel, ["virtio_pci", "virtio_blk", "virtio_net", "xfs"], root / "modules")
    output("mkfs.ext4", "-q", "-b4096", "-N20000", "-Elazy_itable_init=0", "-d", root, scratch / "root.img", "32G")
    shutil.rmtree(root)


class Guest:
    """Boots on entering a `with` block, and loses power on leaving it. Changes to the root disk are not kept.

    Each of `disks` is a QEMU file name and whether the disk has a write cache. They become vda, vdb and so on.
    """

    def __init__(self, kernel, scratch, disks, brokers):
        self.kernel, self.scratch, self.disks, self.brokers = kernel, scratch, disks, brokers

    def __enter__(self):
        listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(self.brokers)]
        self.ports = [listener.getsockname()[1] for listener in listeners]
        for listener in listeners:
            listener.close()
        self.serial, remote = socket.socketpair()
        self.serial.settimeout(TIMEOUT_SECONDS)
        self.lines = self.serial.makefile(errors="replace")
        with remote:
            self.qemu = subprocess.Popen(self.command_line(remote.fileno()), cwd=self.scratch, pass_fds=[remote.fileno()])
        try:
            self.read_result("boot", (0,))
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.qemu.kill()
        self.qemu.wait()
        self.lines.close()
        self.serial.close()

    def command_line(self, serial):
        forwards = ",".join(f"hostfwd=tcp:127.0.0.1:{port}-:{port}" for port in self.ports)
        # With -icount, the guest's clock counts instructions, so slow emulation does not expire the broker's timeouts.
        command = f"""qemu-system-x86_64 -machine q35 -accel tcg -icount shift=0 -cpu Westmere -m 2G
            -nodefaults -display none -no-reboot
            -chardev file,id=console,path=console.log,append=on -serial chardev:console
            -chardev socket,id=shell,fd={serial} -serial chardev:shell
            -netdev user,id=net,restrict=on,ipv6=off,{forwards} -device virtio-net-pci,netdev=net,romfile=
            -drive file=root.img,format=raw,if=none,id=root,snapshot=on -device nvme,drive=root,serial=root,{SECTORS}""".split()
        for index, (file, write_cache) in enumerate(self.disks):
            command += ["-drive", f"file={file},format=raw,if=none,id=disk{index}"]
            command += ["-device", f"virtio-blk-pci,drive=disk{index},write-cache={'on' if write_cache else 'off'},{SECTORS}"]
        parameters = "root=/dev/nvme0n1 rootwait rw init=/init console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests"
        return [*command, "-kernel", next(self.kernel.glob("boot/vmlinuz-*")), "-append", parameters]

    def run(self, command, accepted=(0,)):
        """Returns the output of a shell command, which may call the functions in `init`."""
        self.serial.sendall(f"{command}\n".encode())
        return self.read_result(command, accepted)

    def read_result(self, command, accepted):
        text = ""
        with open(self.scratch / "commands.log", "a", buffering=1) as log:
            log.write(f"$ {command}\n")
            for line in self.lines:
                log.write(line)
                if line.startswith("=== status "):
                    status = int(line.split()[-1])
                    assert status in accepted, f"`{command}` exited with {status}:\n{text[-1500:]}"
                    return text.strip()
                text += line
        raise AssertionError(f"the guest stopped during `{command}`; see {self.scratch}/console.log")

    def serve(self, index, data, settings):
        """Starts a broker and returns its address. Each has its own user, because locked memory is counted per user."""
        port = self.ports[index]
        settings = settings | {
            "listeners": f"PLAINTEXT://0.0.0.0:{port}",
            "advertised.listeners": f"PLAINTEXT://127.0.0.1:{port}",
            "admin.listen": "127.0.0.1:0",
        }
        self.run(f"serve {1000 + index} --data {data} " + " ".join(f"--set {name}={value}" for name, value in settings.items()))
        return f"127.0.0.1:{port}"
