"""Gives a validator a remote signer with SoftHSM, as `docs/operations/signer.md` says, and has the faults of the
nemesis for it. A fault gets the signers in an order that is drawn, and returns what it has done.
"""

import re
import shutil
import time

import book
from machines import ROOT, Machine, each, wait

UNIT = "palisade-signer"
HOME = "/var/lib/palisade-signer"


class Signer:
    """A running signer with one key, on a machine of its own. It has no chain yet."""

    def __init__(self, operator, binary, name="signer"):
        self.operator = operator
        shutil.copy(binary, operator.media / UNIT)
        shutil.copytree(ROOT / "deploy/signer", operator.media, dirs_exist_ok=True)
        self.machine = Machine(operator.site, f"{operator}-{name}", operator.media)
        self.create_home()

    def create_home(self):
        self.follow("1. Install")
        self.follow("2. Prepare the token")
        shown = self.follow("3. Start the signer", 1, NODE=self.node_identity())
        self.key, self.identity = (re.search(rf"(?m)^\w{{{digits}}}$", shown)[0] for digits in (66, 64))

    def __repr__(self):
        return self.machine.name

    def follow(self, heading, block=None, **variables):
        return self.operator.follow("signer", heading, block, signer=self.machine, SIGNER_IP=self.machine.address, **variables)

    def node_identity(self):
        return self.follow("3. Start the signer", 0).strip()

    def connect(self):
        self.follow("5. Connect the node", SIGNER=self.identity)

    def take_over(self):
        """Moves the running validator to this signer's key."""
        self.follow("4. Name the chain", HEIGHT=book.height(self.operator.host))
        self.connect()
        assert self.key in self.follow("6. Move a running validator")
        self.wait_for_key()
        return self

    def wait_for_key(self):
        host = self.operator.host
        wait("the rotation", lambda: f"{self.key} current" in host.run("palisade status --signer").stdout)
        wait("a vote", lambda: f"{self.key} voting" in self.machine.must("palisade-signer keys list"))
        assert "ciphertext" not in host.must("cat $PALISADE_HOME/keys/consensus-*")

    def kill(self):
        self.machine.run(f"pkill -KILL --exact {UNIT}")


def kill_signers(signers, random):
    for _ in range(5):
        time.sleep(random.uniform(1, 3))
        each(signers, Signer.kill)
    return signers


def kill_signers_and_nodes(signers, _):
    each(signers, lambda signer: (signer.kill(), signer.operator.host.signal("KILL")))
    return signers


def freeze_signers(signers, random):
    each(signers, lambda signer: signer.machine.signal("STOP", UNIT))
    time.sleep(random.uniform(4, 14))
    each(signers, lambda signer: signer.machine.signal("CONT", UNIT))
    return signers


def reboot_signers(signers, random):
    each(signers, lambda signer: signer.machine.power_off())
    time.sleep(random.uniform(0, 5))
    each(signers, lambda signer: signer.machine.power_on())
    return signers


FAULTS = [kill_signers, kill_signers_and_nodes, freeze_signers, reboot_signers]
