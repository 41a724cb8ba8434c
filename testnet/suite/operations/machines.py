"""Machines for tests of operations: each has its own systemd, files, disk and network address.

They are made of namespaces, inside those that `isolated` makes for the whole test. No packet can
leave these, and every process ends with the test. This needs root.
"""

import contextlib
import itertools
import json
import os
import pathlib
import re
import select
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]
PASSWORD = "correct horse"
PATIENCE_SECONDS = 300
DISK_BYTES = 8 << 30
PATH = "/usr/local/bin:/usr/bin:/usr/sbin"
STARTED = time.monotonic()

# What a person types at each prompt.
ANSWERS = {r"(Password|Again):[^\n]*\Z": PASSWORD, r"type yes to continue:\s*\Z": "yes"}

# The test reads logs from files, also after a machine is off. No machine has a controller of control
# groups to delegate.
UNIT_ADDITIONS = """[Service]
StandardError=append:/node.log
Environment=PALISADE_CLOCK_OFFSET_FILE=/etc/clock-offset
Environment='PALISADE__SANDBOX__ALLOW_DEGRADED=["cgroup"]'
"""
# The test reaches the API from outside.
API_ADDITIONS = """[Service]
Environment=PALISADE__API__LISTEN=0.0.0.0:8645 PALISADE__API__ALLOW_PLAIN=true
Environment='PALISADE__API__AUTHORITIES=["{address}:8645"]'
"""
LOG_ADDITIONS = "[Service]\nStandardError=append:/node.log\n"
BROKER_ADDITIONS = "[Service]\nStandardError=append:/broker.log\n"


def say(text):
    print(f"[{time.monotonic() - STARTED:6.1f}] {text}\n", end="", flush=True)


def shell(script):
    subprocess.run(["sh", "-ec", script], check=True)


def wait(what, condition, seconds=PATIENCE_SECONDS):
    """Returns the first true value of `condition`."""
    deadline = time.monotonic() + seconds
    while not (value := condition()):
        assert time.monotonic() < deadline, f"not within {seconds} s: {what}"
        time.sleep(0.25)
    return value


def each(items, work):
    """Calls `work` for all items at the same time."""
    with ThreadPoolExecutor(16) as pool:
        return list(pool.map(work, items))


def isolated(test):
    """Runs this program again in new namespaces, and there calls `test` with a `Site`."""
    # `unshare` ignores this signal, and so does the first process of a namespace unless it has a handler.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    if os.getpid() != 1:
        with tempfile.TemporaryDirectory(prefix="palisade-") as folder:
            unshare = ["unshare", "--net", "--mount-proc", "--pid", "--kill-child"]
            # The database is that of the clients outside the machines.
            records = {"PALISADE_DATABASE": f"{folder}/records.db", "PALISADE_KEEP": "forever"}
            environment = os.environ | records | {"SITE": folder, "XDG_STATE_HOME": folder}
            environment.pop("PALISADE_DATABASE_PASSWORD_FILE", None)
            sys.exit(subprocess.call([*unshare, sys.executable, *sys.argv], env=environment))
    site = Site(pathlib.Path(os.environ["SITE"]))
    try:
        test(site)
    except BaseException:
        site.save_logs()
        raise
    finally:
        site.close()


class Site:
    """The machines of a test, and the switch between them."""

    def __init__(self, folder):
        self.folder = folder
        self.machines = []
        # Files that are saved with the logs if the test fails.
        self.notes = folder / "notes"
        self.notes.mkdir()
        self.numbers = itertools.count(1)
        self.group = folder / "cgroup" / folder.name
        shell(f"""
            mkdir {folder}/cgroup; mount -t cgroup2 cgroup2 {folder}/cgroup; mkdir {self.group}
            ip link add switch type bridge; ip address add 11.0.0.1/8 dev switch
            ip link set switch up; ip link set lo up
        """)

    def save_logs(self):
        folder = pathlib.Path(tempfile.mkdtemp(prefix="palisade-logs-"))
        shutil.copytree(self.notes, folder, dirs_exist_ok=True)
        for machine in filter(Machine.log, self.machines):
            (folder / f"{machine}.log").write_text(machine.log())
            if (broker_log := machine.root / "broker.log").exists():
                shutil.copy(broker_log, folder / f"{machine}-broker.log")
            print(f"--- {machine}", *machine.log().splitlines()[-8:], sep="\n")
        print(f"the logs are in {folder}")

    def close(self):
        for machine in self.machines:
            machine.power_off()
        self.group.rmdir()


class Machine:
    """A running machine. Commands run as root in `/media`, which is the folder `media`."""

    # The `SSLContext` for `url`, if that is one of HTTPS.
    tls = None

    def __init__(self, site, name, media, *, networked=True):
        self.name = name
        self.media = media
        self.networked = networked
        self.number = next(site.numbers)
        self.boots = 0
        self.address = f"11.{self.number}.0.1"
        self.url = f"http://{self.address}:8645"
        self.group = site.group / name
        self.root = site.folder / name / "root"
        self.disk = site.folder / name / "disk"
        self.home = self.disk / "palisade"
        self.disk.mkdir(parents=True)
        shell(f"mount -t tmpfs -o size={DISK_BYTES},mode=700 tmpfs {self.disk}")
        self.install_system()
        self.write("etc/machine-id", os.urandom(16).hex() + "\n")
        self.write("etc/profile.d/path.sh", f"export PATH={PATH}\n")
        self.add_to_unit("machine", UNIT_ADDITIONS)
        self.add_to_unit("machine", LOG_ADDITIONS, "palisade-worker")
        self.add_to_unit("machine", LOG_ADDITIONS, "palisade-signer")
        self.add_to_unit("machine", BROKER_ADDITIONS, "palisade-broker")
        self.set_clock(0)
        self.init = None
        site.machines.append(self)
        self.power_on()

    def __repr__(self):
        return self.name

    def install_system(self):
        self.write("etc/passwd", "root:x:0:0::/root:/bin/bash\n")
        self.write("etc/group", "root:x:0:\n")
        self.write("etc/protocols", "icmp 1\ntcp 6\nudp 17\nipv6-icmp 58\n")
        for target in ["sysinit", "basic", "multi-user"]:
            self.write(f"etc/systemd/system/{target}.target", "[Unit]\nAllowIsolate=yes\n")
        self.add_to_unit("api", API_ADDITIONS.format(address=self.address))

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.with_suffix(".new").write_text(text)
        path.with_suffix(".new").replace(path)

    def add_to_unit(self, name, text, unit="palisade"):
        self.write(f"etc/systemd/system/{unit}.service.d/{name}.conf", text)

    def install(self, binary):
        target = self.root / "usr-local/bin/palisade"
        target.unlink(missing_ok=True)
        shutil.copy(binary, target)

    def power_on(self):
        self.group.mkdir()
        self.boots += 1
        boot = (
            f"echo $$ > {self.group}/cgroup.procs; exec unshare --mount --net --uts --ipc --cgroup "
            f"--pid --kill-child {HERE}/boot.sh {self.root} {self.media}"
        )
        self.init = subprocess.Popen(["sh", "-ec", boot], stdin=subprocess.DEVNULL)
        children = ["pgrep", "--parent", str(self.init.pid), "--exact", "systemd"]
        found = wait("systemd", lambda: subprocess.run(children, capture_output=True).stdout, 30)
        self.pid = int(found)
        wait("systemd", lambda: self.run("systemctl show -P Version").stdout, 30)
        if self.networked:
            port = f"port{self.number}.{self.boots}"
            mac = f"02:00:00:00:00:{self.number:02x}"
            shell(f"ip link add {port} type veth peer name eth0 address {mac} netns {self.pid}")
            shell(f"ip link set {port} master switch up")
            inside = f"nsenter --net --target {self.pid}"
            shell(f"{inside} ip address add {self.address}/8 dev eth0; {inside} ip link set eth0 up")

    def power_off(self):
        if self.init is None:
            return
        (self.group / "cgroup.kill").write_text("1")
        self.init.wait()
        self.init = None
        wait("power off", lambda: "populated 0" in (self.group / "cgroup.events").read_text())
        for folder, _, _ in os.walk(self.group, topdown=False):
            os.rmdir(folder)
        # The kernel is not booted again, so its id changes in the node's record instead.
        if (record := self.home / "run/signer").exists():
            record.write_text(record.read_text().replace("identity=", "identity=earlier-"))

    def command(self, script, variables=()):
        """The command that runs `script` in a new login shell, which stops at the first error."""
        login = 'cd /media; for file in /etc/profile.d/*; do . "$file"; done'
        settings = [f"{name}={value}" for name, value in {"PALISADE_KEEP": "forever", **dict(variables)}.items()]
        enter = ["nsenter", "--all", "--target", str(self.pid), "/usr/bin/env", "-i", "HOME=/root"]
        return [*enter, *settings, "/bin/bash", "-euo", "pipefail", "-c", f"{login}\n{script}"]

    def run(self, script):
        options = {"capture_output": True, "text": True, "stdin": subprocess.DEVNULL}
        return subprocess.run(self.command(script), timeout=PATIENCE_SECONDS, **options)

    def must(self, script):
        ran = self.run(script)
        assert ran.returncode == 0, f"{self}: {script}: exit {ran.returncode}\n{ran.stderr}"
        return ran.stdout.strip()

    def type(self, script, variables=(), code=0, watch=lambda shown: None):
        """Runs `script` on a terminal, answers its prompts, and returns what the terminal shows.

        `watch` gets that text whenever it grows. With `code=None`, any exit code is accepted.
        """
        ours, theirs = os.openpty()
        command = ["setsid", "--wait", "--ctty", *self.command(script, variables)]
        process = subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs)
        os.close(theirs)
        shown = ""
        answered = 0
        deadline = time.monotonic() + PATIENCE_SECONDS
        # Reading fails once the last process has closed the terminal.
        with contextlib.suppress(OSError):
            while select.select([ours], [], [], max(0, deadline - time.monotonic()))[0]:
                shown += os.read(ours, 4096).decode(errors="replace").replace("\r", "")
                for prompt, answer in ANSWERS.items():
                    if re.search(prompt, shown[answered:]):
                        os.write(ours, f"{answer}\n".encode())
                        answered = len(shown)
                watch(shown)
            process.send_signal(signal.SIGKILL)
        found = process.wait()
        os.close(ours)
        assert code in (None, found), f"{self}: exit {found}, not {code}:\n{script}\n{shown}"
        return shown

    def ask(self, arguments):
        """The JSON output of a `palisade` command."""
        return json.loads(self.must(f"palisade --output json {arguments}"))

    def service(self, name, unit="palisade"):
        return self.must(f"systemctl show -P {name} {unit}")

    def signal(self, name, unit="palisade"):
        self.must(f"systemctl kill --kill-who=main --signal={name} {unit}")

    def log(self):
        """The log of the service, or of a node that `palisade join` has started without it."""
        paths = [self.root / "node.log", self.root / "root/.local/share/palisade/node.log"]
        return "".join(path.read_text(errors="replace") for path in paths if path.exists())

    def set_clock(self, offset_seconds):
        """Steps the clock that the node reads."""
        self.write("etc/clock-offset", str(offset_seconds * 1000))

    def set_disk(self, size):
        shell(f"mount -o remount,size={size} {self.disk}")

    def cut_off(self, others):
        """Drops all packets from these machines, and no longer those from any other."""
        rules = "".join(f"ip saddr {other.address} drop; " for other in others)
        table = f"table ip cut {{ chain in {{ type filter hook input priority 0; {rules}}}; }}"
        self.must(f"nft 'table ip cut; delete table ip cut; {table}'")


class DebianMachine(Machine):
    """A machine that boots a Debian system of its own, on which packages can be installed.

    `system` is a folder with that system, which stays unchanged. `shared` are folders of this host, which the
    machine can read under the same paths.
    """

    def __init__(self, site, name, media, system, shared=()):
        self.system = system
        self.shared = shared
        super().__init__(site, name, media)

    def install_system(self):
        shell(f"""
            cd {self.root.parent}; mkdir root changes scratch
            mount -t overlay -o lowerdir={self.system},upperdir=changes,workdir=scratch overlay root
        """)
        for folder in self.shared:
            shell(f"mkdir -p {self.root}{folder}; mount --bind -o ro {folder} {self.root}{folder}")

    def power_on(self):
        super().power_on()
        self.must("systemctl start multi-user.target")
