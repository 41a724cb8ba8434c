"""The faults of the nemesis. Each lasts for a time that is drawn, and ends before it returns.

A fault gets the hosts in an order that is drawn, and returns what it has done.
"""

import shutil
import subprocess
import time

import book
from machines import DISK_BYTES, each, wait

DAY = 86_400


def kill(hosts):
    """systemd restarts the nodes. They were the only signers a moment ago, so they vote at once."""
    checks = [host.log().count("doppelganger_check_started") for host in hosts]
    each(hosts, lambda host: host.signal("KILL"))
    wait("the restarts", lambda: all(map(book.status, hosts)))
    assert checks == [host.log().count("doppelganger_check_started") for host in hosts]
    return hosts


def kill_one(hosts, _):
    return kill(hosts[:1])


def kill_two(hosts, random):
    hosts[0].signal("KILL")
    time.sleep(random.uniform(0, 5))
    return hosts[:1] + kill(hosts[1:2])


def kill_all(hosts, _):
    return kill(hosts)


def reboot(hosts, random):
    each(hosts, lambda host: host.power_off())
    time.sleep(random.uniform(0, 5))
    each(hosts, lambda host: host.power_on())
    return hosts


def reboot_one(hosts, random):
    return reboot(hosts[:1], random)


def reboot_several(hosts, random):
    return reboot(hosts[: random.choice([2, 4])], random)


def pause(hosts, random):
    paused = hosts[: random.randint(1, 2)]
    each(paused, lambda host: host.signal("STOP"))
    time.sleep(random.uniform(2, 14))
    each(paused, lambda host: host.run("pkill -CONT --exact palisade"))
    return paused


def partition(hosts, random):
    count = random.randint(1, 2)
    few = hosts[:count]
    rest = hosts[count:]
    each(hosts, lambda host: host.cut_off(rest if host in few else few))
    time.sleep(random.choice([4, 8, 16, 41]))
    each(hosts, lambda host: host.cut_off([]))
    return few


def step_clocks(hosts, offset):
    each(hosts, lambda host: host.set_clock(offset))
    time.sleep(10)
    each(hosts, lambda host: host.set_clock(0))
    return hosts, offset


def step_some_clocks(hosts, random):
    return step_clocks(hosts[: random.randint(1, 2)], random.choice([-DAY, -30, 30, DAY]))


def step_all_clocks(hosts, random):
    done = step_clocks(hosts, offset := random.choice([-DAY, 30, DAY]))
    if offset > 0:
        assert "check.chain_time" in book.failing(hosts[0])
    return done


def halts(host, hint, repair):
    """The node must say why it stops. Once the cause is gone, a start is all that it needs."""
    halted = 'palisade_halted{reason="durability"} 1'
    wait("the halt", lambda: halted in host.run("curl -s 127.0.0.1:9464/metrics").stdout)
    assert not book.status(host) and not book.fetch(host, "/readyz")
    repair()
    host.run("pkill --oldest --exact palisade")
    wait("the exit", lambda: host.service("ActiveState") == "failed", 60)
    assert host.service("ExecMainStatus") == "76"
    assert hint in (last := host.log().splitlines()[-1]), last
    host.must("systemctl start palisade")
    return host


def fill_disk(hosts, _):
    host = hosts[0]
    host.set_disk(shutil.disk_usage(host.disk).used + (64 << 20))
    # The filler also takes what the node frees.
    script = f"while :; do cat /dev/zero >> {host.disk}/filler; sleep 0.1; done"
    filler = subprocess.Popen(["timeout", "300", "sh", "-c", script], stderr=subprocess.DEVNULL)

    def repair():
        filler.terminate()
        filler.wait()
        (host.disk / "filler").unlink()
        host.set_disk(DISK_BYTES)

    return halts(host, "Free space", repair)


def fail_disk(hosts, random):
    host = hosts[0]
    calls = random.choice(["fsync,fdatasync", "pwrite64"])
    files = random.choice(["", "-P $PALISADE_HOME/data/state/db"])
    options = f"-f -qq -o /dev/null {files} -e trace={calls} -e inject={calls}:error=EIO"
    script = f"exec strace {options} -p {host.service('MainPID')}"
    strace = subprocess.Popen(host.command(script), stderr=subprocess.DEVNULL)

    def repair():
        host.must("pkill --exact strace")
        strace.wait()

    return halts(host, "is failing", repair), calls, files


def damage(host, random, parts):
    """Kills a node, and damages one file in each of these parts of its data."""
    host.signal("KILL")
    host.must("systemctl stop palisade")
    done = []
    for part in parts:
        paths = [host.home / "data" / part, *(host.home / "data" / part).rglob("*")]
        files = [it for it in paths if it.is_file() and it.read_bytes().strip(b"\0")]
        if not files:
            continue
        path = random.choice(sorted(files))
        kind = random.choice(["flip", "flip", "cut", "delete"])
        data = bytearray(path.read_bytes())
        at = random.randrange(len(data.rstrip(b"\0")))
        data[at] ^= 1 << random.randrange(8)
        if kind == "delete":
            path.unlink()
        else:
            path.write_bytes(data[:at] if kind == "cut" else data)
        done.append(f"{kind} {path.relative_to(host.home)} at {at}")
    host.must("systemctl start --no-block palisade")
    return host, done


def damage_the_log(hosts, random):
    return damage(hosts[0], random, ["wal"])


def damage_the_chain(hosts, random):
    parts = ["blocks", "state", "snapshots", "history"]
    return damage(hosts[0], random, random.sample(parts, random.randint(1, 4)))


def damage_other_files(hosts, random):
    parts = ["attestations", "audit", "blobs", "evidence", "inputs", "peers.json", "STORE"]
    return damage(hosts[0], random, random.sample(parts, 4))


# The chain then waits a minute for the doppelganger check, so a short run leaves it out.
SLOW = [reboot_several]
QUICK = [
    kill_one,
    kill_two,
    kill_all,
    reboot_one,
    pause,
    partition,
    step_some_clocks,
    step_all_clocks,
    fill_disk,
    fail_disk,
    damage_the_log,
    damage_the_chain,
    damage_other_files,
]
