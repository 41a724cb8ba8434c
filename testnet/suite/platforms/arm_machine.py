"""A 64-bit ARM machine under `qemu-system-aarch64`, with a shell on its serial port."""

import contextlib
import json
import lzma
import os
import shutil
import subprocess

# The host's 127.0.0.1, as the guest sees it.
HOST = "10.0.2.2"
MODULES = ["virtio_mmio", "failover", "net_failover", "virtio_net"]
# The sandbox cannot pivot away from the kernel's first file system.
INIT = """#!/busybox sh
/busybox mkdir /new && /busybox mount -t tmpfs -o mode=755 root /new && /busybox cp -a /files/. /new
exec /busybox switch_root /new /bin/busybox sh /boot
"""
BOOT = f"""
/bin/busybox --install -s /bin
export PATH=/bin HOME=/root XDG_DATA_HOME=/work/data
mkdir /proc /dev /sys /root && mkdir -m 1777 /tmp
mount -t proc proc /proc && mount -t devtmpfs dev /dev && mount -t sysfs sys /sys && mount -t cgroup2 all /sys/fs/cgroup
echo +cpu +memory +pids > /sys/fs/cgroup/cgroup.subtree_control
for module in {" ".join(MODULES)}; do [ ! -e /$module.ko ] || insmod /$module.ko; done
ip link set lo up && ip link set eth0 up && ip address add 10.0.2.15/24 dev eth0
cd /work && stty -echo && echo @exit 0
# Each command gets a control group of its own, as a service does.
while read -r command; do
    group=$(mktemp -d -p /sys/fs/cgroup) && chmod 755 $group
    sh -c "echo 0 > $group/cgroup.procs; exec $command" < /dev/null
    echo @exit $?
done
"""


class Guest:
    def __init__(self, emulator):
        self.emulator = emulator
        self.read()

    def read(self):
        shown = ""
        for line in self.emulator.stdout:
            if line.startswith("@exit"):
                return int(line.split()[1]), shown
            shown += line
        raise AssertionError(f"the machine has stopped:\n{shown}")

    def run(self, command):
        """The exit code and the output of one program, which runs in the copy of the folder `work`."""
        print(command, file=self.emulator.stdin, flush=True)
        return self.read()

    def json(self, arguments, code=0):
        found, shown = self.run(f"palisade --quiet --output json {arguments}")
        assert code in (found, None), shown
        return json.JSONDecoder().raw_decode(shown, shown.index("{"))[0]


@contextlib.contextmanager
def booted(machine, binary, work, folder, *options):
    """`machine` is the folder of `fetch_arm.sh`, and `options` are the emulator's."""
    files = folder / "root/files"
    guest = machine / "guest"
    host = machine / "host"
    shutil.copytree(work, files / "work")
    (files / "bin").mkdir()
    shutil.copy(binary, files / "bin/palisade")
    for place in (files / "bin", files.parent):
        shutil.copy(guest / "bin/busybox", place)
    for module in (path for name in MODULES for path in guest.rglob(f"{name}.ko.xz")):
        (files / module.stem).write_bytes(lzma.decompress(module.read_bytes()))
    (files / "boot").write_text(BOOT)
    (files.parent / "init").write_text(INIT)
    subprocess.run("chmod +x init; find . | busybox cpio -o -H newc > ../initrd", shell=True, cwd=files.parent, check=True)

    (kernel,) = guest.glob("boot/vmlinuz-*")
    command = [host / "usr/bin/qemu-system-aarch64", "-M", "virt", "-cpu", "cortex-a72", "-m", "4096", "-nographic", "-no-reboot"]
    command += ["-netdev", "user,id=net", "-device", "virtio-net-device,netdev=net", *options]
    command += ["-kernel", kernel, "-initrd", folder / "initrd", "-append", "loglevel=1 panic=-1"]
    libraries = {"LD_LIBRARY_PATH": f"{host}/usr/lib/x86_64-linux-gnu:{host}/lib/x86_64-linux-gnu"}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "errors": "replace"}
    with subprocess.Popen(command, env=os.environ | libraries, **pipes) as emulator:
        try:
            yield Guest(emulator)
        finally:
            emulator.kill()
