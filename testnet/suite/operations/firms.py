"""The organisations of the rehearsal. They get the files of a release, and do what the book says."""

import json
import pathlib
import re
import secrets
import shutil
import tomllib

import book
from machines import LOG_ADDITIONS, Machine, each, wait

DATABASE_DOMAIN = "db.bank.example"
DATABASE = f"postgres://palisade@{DATABASE_DOMAIN}/palisade"
# SIGQUIT ends the server without a checkpoint, so its next start has to recover.
POSTGRES_UNIT = """[Service]
User=postgres
ExecStart={programs}/postgres -D /srv/postgres -h * -k /tmp -c ssl=on
KillSignal=SIGQUIT
StandardError=append:/node.log
"""


class Office(book.Operator):
    """Somebody with one host, on which the Debian package is installed."""

    def __init__(self, internet, dist, name, domain):
        self.internet = internet
        self.name = name
        self.domain = domain
        self.hosts = 0
        self.offline = None
        self.signer = None
        self.variables = {"NAME": name}
        self.media = internet.site.folder / f"{name}-media"
        self.media.mkdir()
        (package,) = dist.glob("palisade_*.deb")
        self.package = f"./{package.name}"
        shutil.copy(package, self.media)
        self.prepare_host()

    def prepare_host(self):
        self.hosts += 1
        self.host = self.internet.new_host(f"{self.name}-{self.hosts}", self.domain, self.media)
        self.variables["IP"] = self.host.address
        self.variables["ADDRESS"] = self.domain
        self.host.add_to_unit("machine", LOG_ADDITIONS, "palisade-gateway")
        self.host.add_to_unit("machine", LOG_ADDITIONS, "palisade-site")
        self.host.must(book.example("start/quickstart", "The Debian package", "sh"))

    def follow(self, page, heading, *arguments, **variables):
        shown = super().follow(page, heading, *arguments, **variables)
        with (self.internet.site.notes / f"{self}.terminal").open("a") as file:
            file.write(f"--- {page}: {heading}\n{shown}")
        return shown


class Firm(Office):
    """A member with a validator."""

    def __init__(self, internet, dist, name):
        super().__init__(internet, dist, name, f"node.{name}")

    def prepare_host(self):
        super().prepare_host()
        self.host.url = f"https://{self.domain}:8645"

    def prepare_for_the_ceremony(self, dist):
        self.offline = Machine(self.internet.site, f"{self}-offline", self.media, networked=False)
        self.offline.install(dist / "palisade")
        self.variables["OPERATOR"] = book.address_in(self.follow("offline-key", "Create the key"))
        self.follow("systemd", "Store the password")

    def send(self, command):
        """Sends the transaction of a command with the offline key."""
        shown = self.sign(command)
        self.host.must("palisade account broadcast tx.signed --wait")
        return shown

    def install_certificate(self):
        (self.host.home / "tls").mkdir(mode=0o700, exist_ok=True)
        self.internet.certify(self.domain, self.host.home / "tls/server")

    def open_api_and_metrics(self):
        """These are the only settings that differ from what the commands have written."""
        file = self.host.home / "node.toml"
        config = tomllib.loads(file.read_text())
        api = book.example("operations/administration", "TLS", "toml").replace("node.example", self.domain)
        config.setdefault("api", {}).update(tomllib.loads(api))
        config.setdefault("metrics", {})["listen"] = "0.0.0.0:9464"
        lines = []
        for section, settings in config.items():
            lines += [f"[{section}]", *(f"{key} = {json.dumps(value)}" for key, value in settings.items())]
        file.write_text("\n".join(lines) + "\n")
        self.install_certificate()
        self.host.must("systemctl restart palisade; palisade status --until earning")

    def invitation(self):
        return re.search(r"palisade-invite:\S+", self.follow("founding", "2. Invite"))[0]

    def install_release(self, package):
        self.follow("upgrades", "Install a release", PACKAGE=package)

    def running_binary(self):
        """The SHA-256 of the program that the node runs now."""
        return self.host.must(f"sha256sum /proc/{self.host.service('MainPID')}/exe")[:64]

    def make_wallet(self, amount):
        """Makes a wallet of this member in the home `wallet`, and returns its address."""
        address = book.address_in(self.follow("founding", "4. Pay for a job", 0))
        self.send(f"account transfer {address} {amount}")
        self.send(f"member wallet --add {address}")
        self.with_wallet(f"member wallet --accept {self}")
        return address

    def with_wallet(self, command):
        return self.host.type(f"palisade --home wallet --api {self.host.url} {command}")


class Database:
    """PostgreSQL on a host of its own, with TLS and a password."""

    def __init__(self, internet):
        programs = pathlib.Path(shutil.which("postgres")).resolve().parent
        media = internet.site.folder / "database-media"
        media.mkdir()
        self.password = secrets.token_hex()
        internet.certify(DATABASE_DOMAIN, media / "server")
        self.host = internet.new_host("database", DATABASE_DOMAIN, media, [programs.parent])
        self.host.write("etc/systemd/system/postgresql.service", POSTGRES_UNIT.format(programs=programs))
        self.psql = f"runuser -u postgres -- {programs}/psql --host /tmp --command"
        self.host.must(f"""
            useradd --system postgres
            install -d -o postgres /srv/postgres
            runuser -u postgres -- {programs}/initdb --no-sync --no-locale --encoding UTF8 /srv/postgres
            echo hostssl all all all scram-sha-256 >> /srv/postgres/pg_hba.conf
            install -m 0600 -o postgres server.pem /srv/postgres/server.crt
            install -m 0600 -o postgres server.key /srv/postgres/
        """)
        self.start()
        self.host.must(f"""
            {self.psql} "CREATE USER palisade PASSWORD '{self.password}'"
            {self.psql} "CREATE DATABASE palisade OWNER palisade"
        """)

    def start(self):
        self.host.must("systemctl start postgresql")
        wait("the database", lambda: not self.host.run(f"{self.psql} SELECT").returncode)

    def crash(self):
        self.host.must("systemctl stop postgresql")


class Gateway(Office):
    def __init__(self, internet, dist, name):
        super().__init__(internet, dist, name, name)
        self.host.url = f"https://{name}:8650"

    def set_up(self, lender, database, **options):
        (wallet,) = (lender.media / "wallet/keys").glob("wallet*.json")
        shutil.copy(wallet, self.media)
        lender.send_file("genesis.toml", [self])
        (self.media / "database-password").touch(0o600)
        (self.media / "database-password").write_text(database.password)
        self.internet.certify(self.domain, self.media / "gateway")
        self.follow("gateway", "Install", 0, WALLET=wallet.name, **options)
        self.follow("gateway", "Serve other hosts")
        self.follow("gateway", "Replicas", 0, DATABASE=DATABASE)
        self.wait_until_ready()

    def wait_until_ready(self):
        wait(f"{self} to be ready", lambda: book.fetch(self.host, "/v2/health/ready") is not None)

    def restarts(self):
        return int(self.host.service("NRestarts", "palisade-gateway"))

    def with_records(self, command):
        return self.host.must(f"palisade --database {DATABASE} --database-password-file database-password {command}")


def found(founders, dist, terms):
    """Holds the ceremony. The rules are those of its page, but for these `terms`."""
    each(founders, lambda firm: firm.prepare_for_the_ceremony(dist))
    book.enter(founders, book.write_rules(founders[0], terms))
    book.start(founders, each(founders, lambda firm: firm.follow("ceremony", "3. Build the genesis")))
    each(founders, Firm.open_api_and_metrics)
