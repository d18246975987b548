"""A Debian 12 virtual machine with systemd and Debian's kernel, and without a network device."""

import json
import os
import shlex
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

BOOT_TIMEOUT_S = 600
KERNEL_ARGUMENTS = "root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet panic=-1"
# Under emulation, the kernel's checks of its clocks can fail, and self-tests and mitigations are slow.
EMULATION_ARGUMENTS = (
    "no_timer_check tsc=reliable cryptomgr.notests mitigations=off init_on_alloc=0 hardened_usercopy=off"
)


class GuestError(Exception):
    """A command failed, or the guest did not answer."""


class Guest:
    """A running guest, which executes one command at a time. It is unusable after a timeout."""

    def __init__(self, channel: socket.socket, console: Path) -> None:
        self._channel, self._console = channel, console
        channel.settimeout(BOOT_TIMEOUT_S)
        self._exchange(b"", "boot")

    def run(self, command: str, *, stdin: bytes = b"", check: bool = True, timeout_s: float = 600) -> str:
        """Runs `command` with `bash -eo pipefail` as root in /root. Returns its standard output and error."""
        self._channel.settimeout(timeout_s)
        request = json.dumps([command, len(stdin)]).encode() + b"\n" + stdin
        code, output = json.loads(self._exchange(request, command))
        if check and code != 0:
            raise GuestError(f"{command}\nexited with {code}:\n{output}")
        return str(output)

    def write(self, path: str, content: bytes, mode: int = 0o644) -> None:
        """Creates a file and its parent directories. The content must fit in the guest's memory."""
        self.run(f"install -D -m {mode:o} /dev/stdin {shlex.quote(path)}", stdin=content)

    def _exchange(self, request: bytes, action: str) -> bytes:
        try:
            self._channel.sendall(request)
            with self._channel.makefile("rb") as replies:
                if reply := replies.readline():
                    return reply
            cause = "the guest has stopped"
        except OSError as error:
            cause = str(error)
        raise GuestError(f"{action}: {cause}\n{self._console.read_text(errors='replace')}")


def has_kvm() -> bool:
    """Whether the guest runs on the real processor. `/dev/kvm` can exist without hardware support; the boot then hangs."""
    flags = Path("/proc/cpuinfo").read_text().split()
    return os.access("/dev/kvm", os.R_OK | os.W_OK) and ("vmx" in flags or "svm" in flags)


@contextmanager
def boot(*, memory_mib: int = 1024, cpus: int = 1, kernel_arguments: str = "") -> Iterator[Guest]:
    """Boots a guest, after building its image if necessary. What it writes to its disk is discarded at the end."""
    image = subprocess.check_output([Path(__file__).with_name("build")], text=True).strip()
    channel, remote = socket.socketpair()
    with channel, TemporaryDirectory(prefix="skein-guest-") as folder:
        console = Path(folder, "console")
        with remote, console.open("wb") as log:
            qemu = subprocess.Popen(
                _qemu_command(memory_mib, cpus, kernel_arguments, remote.fileno()),
                cwd=image,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                pass_fds=[remote.fileno()],
            )
        try:
            yield Guest(channel, console)
        finally:
            qemu.kill()
            qemu.wait()


def _qemu_command(memory_mib: int, cpus: int, kernel_arguments: str, channel: int) -> list[str]:
    if not has_kvm():
        kernel_arguments += f" {EMULATION_ARGUMENTS}"
    return [
        *("qemu-system-x86_64", "-nodefaults", "-no-reboot", "-nic", "none", "-display", "none", "-serial", "stdio"),
        *(("-accel", "kvm", "-cpu", "host") if has_kvm() else ("-accel", "tcg", "-cpu", "Westmere")),
        *("-m", str(memory_mib), "-smp", str(cpus)),
        *("-kernel", "vmlinuz", "-append", f"{KERNEL_ARGUMENTS} {kernel_arguments}"),
        *("-drive", "id=disk,if=none,file=disk.raw,format=raw,snapshot=on", "-device", "nvme,drive=disk,serial=root"),
        *("-chardev", f"socket,id=agent,fd={channel}"),
        *("-device", "virtio-serial-pci", "-device", "virtserialport,chardev=agent"),
    ]
