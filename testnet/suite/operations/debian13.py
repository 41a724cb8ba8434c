"""Follows the book on Debian 13, with the shipped packages and units, and without any drop-in.

The stage `debian13` runs this program as root inside its guest, once for each of two boots. That
one host is node, broker, worker, signer, gateway and client. It has no network but its own
addresses, whose names a local DNS server knows.
"""

import json
import pathlib
import re
import shutil
import socket
import subprocess
import traceback

import book
from machines import ROOT, Machine, say, shell

MEDIA = pathlib.Path("/media")
# What the first boot leaves for the second.
VARIABLES = MEDIA / "variables.json"
ADDRESS = "11.0.0.1"
FIRM = "bank.example"
NODE = f"node.{FIRM}"
GATEWAY = f"gateway.{FIRM}"
WORKER = f"worker.{FIRM}"
API = f"https://{NODE}:8645"
# Only `myhostname` knows the host's own name.
OWN_NAME = socket.gethostname()
CA = "/etc/palisade-ca.pem"
SERVICES = ["palisade", "palisade-firewall", "palisade-signer", "palisade-gateway"]
POOL_SERVICES = ["palisade-broker", "palisade-worker"]

NETWORK = f"""[Unit]
Before=network-online.target
[Service]
Type=forking
ExecStartPre=ip link add eth0 type veth peer name cable
ExecStartPre=ip address add {ADDRESS}/8 dev eth0
ExecStartPre=ip link set eth0 up
ExecStartPre=ip link set cable up
ExecStart=dnsmasq --no-resolv --host-record={NODE},{GATEWAY},{WORKER},{ADDRESS} --local=/#/
[Install]
WantedBy=network-online.target
"""


class Localhost(Machine):
    """The machine on which this program runs."""

    def __init__(self):
        self.name = "debian13"

    def command(self, script, variables=()):
        settings = [f"{name}={value}" for name, value in dict(variables).items()]
        login = ["bash", "--login", "-eo", "pipefail", "-c", f"cd {MEDIA}\n{script}"]
        return ["env", "-i", "HOME=/root", *settings, *login]


class Founder(book.Operator):
    def __init__(self):
        self.name = FIRM
        self.host = self.offline = Localhost()
        self.variables = {"NAME": FIRM, "IP": ADDRESS, "ADDRESS": NODE}

    def follow(self, page, heading, block=None, **variables):
        say(f"{page}: {heading}")
        return super().follow(page, heading, block, worker=self.host, signer=self.host, **variables)


def wait_for(host, command):
    """Each attempt costs the emulator seconds, so there are few."""
    host.must(f"until {command}; do sleep 3; done")


def prepare_the_host(host):
    pathlib.Path("/etc/systemd/system/names.service").write_text(NETWORK)
    shell(f"""
        echo nameserver 127.0.0.1 > /etc/resolv.conf
        echo 127.0.0.1 localhost > /etc/hosts
        systemctl enable --now names
        systemctl mask --now nats-server
        ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
        cp /root/.ssh/id_ed25519.pub /root/.ssh/authorized_keys
        echo {WORKER} "$(cat /etc/ssh/ssh_host_ed25519_key.pub)" > /root/.ssh/known_hosts
        cp {ROOT}/dist/*.deb {book.DIGITS}/digits.onnx {book.DIGITS}/samples/digit-00.npy {MEDIA}
    """)
    # How this host differs from those of the other stages.
    assert "myhostname dns" in host.must("grep ^hosts: /etc/nsswitch.conf")
    assert host.must("stat --file-system --format %T /sys/fs/cgroup /tmp") == "cgroup2fs\ntmpfs"
    assert host.must("cat /sys/module/apparmor/parameters/enabled") == "Y"
    say(host.must("uname -r; systemctl --version | sed -n 1p; ldd --version | sed -n 1p"))


def install(host):
    host.must(book.example("start/quickstart", "The Debian package", "sh"))
    host.must("apt-get install --yes ./palisade-signer_*.deb")
    warnings = host.must("systemd-analyze verify --man=no /usr/lib/systemd/system/palisade* 2>&1")
    assert not warnings, warnings
    say("the packages are installed")


def found(firm):
    firm.variables["HASH"] = book.hash_in(firm.follow("founding", "1. Found"))
    firm.host.must("systemctl enable --now palisade-firewall; palisade status --until earning")


def check_the_sandbox(host):
    assert host.ask("status")["sandbox"] == {"tier": "full", "open": True}
    label = host.must(f"cat /proc/{host.service('MainPID')}/attr/apparmor/current")
    assert label == "palisade (unconfined)", label
    # It passes in a shell, which has neither the control groups nor the limits of the service.
    host.must("palisade node check --profile deploy")
    delegated = "systemd-run --scope -p Delegate=yes"
    report = json.loads(host.must(f"{delegated} palisade --output json node check --attacks"))
    assert report["ok"], report
    say(f"the sandbox has the tier full, and blocks all {len(report['attacks'])} attacks")


def pay_for_a_job(firm):
    wallet = book.address_in(firm.follow("founding", "4. Pay for a job", 0))
    assert "label i64 [1] = 4" in firm.follow("founding", "4. Pay for a job", 1, WALLET=wallet)


def open_the_api(host):
    """Root writes the certificate into the home of a service that has already run."""
    settings = book.example("operations/administration", "TLS", "toml")
    config = pathlib.Path(host.must("echo $PALISADE_HOME/node.toml"))
    others = re.sub(r"(?ms)^\[api\]\n.*?(?=^\[|\Z)", "", config.read_text())
    settings = settings.replace('"node.example:8645"', f'"{NODE}:8645", "{OWN_NAME}:8645"')
    config.write_text(f"{others}\n[api]\n{settings}")
    host.must(f"""
        palisade node certs --name {NODE} --name {OWN_NAME}
        systemctl restart palisade
        systemctl reload palisade-firewall
        palisade status --until earning
        install -m 0644 "$PALISADE_HOME"/tls/ca.pem {CA}
        palisade --home wallet --ca {CA} --api {API} chain show
        palisade --home wallet --ca {CA} --api https://{OWN_NAME}:8645 chain show
    """)
    say(f"the client reaches the node as {NODE} and as {OWN_NAME}")


def survive_a_crash(host):
    """The node has divided the control group into which systemd has to start it again."""
    host.must("systemctl reload palisade")
    host.signal("KILL")
    wait_for(host, "systemctl show -P NRestarts palisade | grep -x 1")
    wait_for(host, "systemctl is-active palisade")
    host.must("palisade status --until earning")
    assert host.ask("status")["sandbox"] == {"tier": "full", "open": True}
    say("the validator earns again after a crash")


def move_to_a_signer(firm):
    """With a key file. The package has replaced the first commands of the page."""
    host = firm.host
    host.type("""
        install -d -m 0700 /var/lib/palisade-signer
        (umask 077 && systemd-ask-password -n Password: > /var/lib/palisade-signer/secret)
    """)
    node = firm.follow("signer", "3. Start the signer", 0).strip()
    shown = firm.follow("signer", "3. Start the signer", 1, NODE=node, SIGNER_IP=ADDRESS)
    key, identity = (re.search(rf"(?m)^\w{{{digits}}}$", shown)[0] for digits in (66, 64))
    firm.follow("signer", "4. Name the chain", HEIGHT=host.ask("status")["height"])
    firm.follow("signer", "5. Connect the node", SIGNER_IP=ADDRESS, SIGNER=identity)
    firm.follow("signer", "6. Move a running validator")
    assert key in host.must("palisade status --signer")


def start_the_gateway(firm):
    host = firm.host
    (wallet,) = MEDIA.glob("wallet/keys/wallet*.json")
    shutil.copy(MEDIA / "wallet/genesis.toml", MEDIA)
    model = host.ask("model show digits.onnx")["root"]
    options = {"NODES": f"{API} --ca {CA}", "TRUSTED": API, "LIMIT": "20PAL"}
    firm.follow("gateway", "Install", 0, WALLET=wallet, MODEL=f"digits={model}", **options)
    host.must(f"""
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN={GATEWAY} \
            -addext subjectAltName=DNS:{GATEWAY} -keyout gateway.key -out gateway.pem
    """)
    firm.follow("gateway", "Serve other hosts")
    wait_for_the_gateway(host)
    firm.variables["TOKEN"] = firm.follow("gateway", "Install", 1).split()[0]


def call_the_gateway(path, options=""):
    return f"curl -sS --fail-with-body --cacert gateway.pem {options} https://{GATEWAY}:8650{path}"


def wait_for_the_gateway(host):
    wait_for(host, call_the_gateway("/v2/health/ready"))


def add_a_worker(firm):
    host = firm.host
    broker = f"{ADDRESS}:4222"
    firm.follow("workers", "The first worker", WORKER="first", BROKER=broker, WORKER_HOST=WORKER)
    firm.follow("workers", "Restrict the broker's port", SUBNET="11.0.0.0/24")
    host.must("systemctl reload palisade-broker; palisade status --until earning")
    wait_for(host, "curl -sSf http://127.0.0.1:9616/readyz")
    log = host.must("journalctl --output cat --unit palisade-worker")
    assert '"tier":"full"' in log, log


def prove_a_call(firm):
    host = firm.host
    # The file ends with its 64 pixels.
    pixels = list(memoryview((MEDIA / "digit-00.npy").read_bytes()[-256:]).cast("f"))
    image = {"name": "image", "datatype": "FP32", "shape": [1, 1, 8, 8], "data": pixels}
    (MEDIA / "request.json").write_text(json.dumps({"inputs": [image]}))
    token = f"--oauth2-bearer {firm.variables['TOKEN']}"
    call = call_the_gateway("/v2/models/digits/infer", f"{token} --json @request.json")
    answer = json.loads(host.must(call))
    assert {output["name"]: output["data"] for output in answer["outputs"]}["label"] == [4], answer
    job = answer["parameters"]["job"]
    records = "palisade --database /var/lib/palisade-gateway/records.db"
    create = f"runuser -u palisade-gateway -- {records} gateway token create audits --role read"
    token = f"--oauth2-bearer {host.must(create).split()[0]}"
    # The gateway learns of a new token after a moment.
    wait_for(host, call_the_gateway(f"/v1/proofs/{job}", f"{token} --output proof.json"))
    checkpoint = host.ask("status")["checkpoint"]
    verify = f"verify proof.json --model digits.onnx --checkpoint {checkpoint} --history {API}"
    report = host.ask(f"--home wallet --ca {CA} {verify}")
    assert report["verdict"] == "proven", report
    say(f"the worker has run the paid job {job[:12]}, and its proof verifies")


def assert_units_are_sound(host, units):
    for unit in units:
        assert host.service("ActiveState", unit) == "active", unit
    assert not host.must("systemctl list-units --failed --no-legend 'palisade*'")
    warnings = host.must("journalctl --boot --quiet --priority warning --identifier systemd")
    crash = r"palisade.service: (Main process exited, code=killed|Failed with result 'signal')"
    assert "palisade" not in re.sub(crash, "", warnings), warnings


def first_boot(firm):
    prepare_the_host(firm.host)
    install(firm.host)
    found(firm)
    pay_for_a_job(firm)
    check_the_sandbox(firm.host)
    open_the_api(firm.host)
    move_to_a_signer(firm)
    start_the_gateway(firm)
    firm.follow("recovery", "Back up", BACKUP="backup")
    assert_units_are_sound(firm.host, SERVICES)
    VARIABLES.write_text(json.dumps(firm.variables))


def second_boot(firm):
    firm.variables = json.loads(VARIABLES.read_text())
    firm.host.must("palisade status --until earning")
    say("the validator earns again after a reboot")
    survive_a_crash(firm.host)
    add_a_worker(firm)
    wait_for_the_gateway(firm.host)
    wait_for(firm.host, "palisade-signer keys list | grep voting")
    prove_a_call(firm)
    assert_units_are_sound(firm.host, SERVICES + POOL_SERVICES)
    say("the book works on Debian 13")


def main():
    ending = "poweroff"
    try:
        if VARIABLES.exists():
            second_boot(Founder())
        else:
            first_boot(Founder())
            ending = "reboot"
    except Exception:  # noqa: BLE001
        subprocess.run(["journalctl", "--no-pager", "--lines=80", "--unit=palisade*"], check=False)
        traceback.print_exc()
    shell(f"systemctl {ending}")


if __name__ == "__main__":
    main()
