"""What the firms of the rehearsal take from others: Debian, host names, a certificate authority and web hosting."""

import functools
import http.server
import ssl
import threading

from machines import DebianMachine, shell

# The test itself has the first address.
OWN_ADDRESS = "11.0.0.1"
NEW_CERTIFICATE = "openssl req -x509 -days 90 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"


class Internet:
    """All its hosts know each other's names, and trust its authority. So do the programs of the test."""

    def __init__(self, site, debian):
        self.site = site
        self.lock = threading.Lock()
        self.hosts = []
        self.addresses = {"localhost": "127.0.0.1"}
        self.system = site.folder / "debian"
        self.names = site.folder / "hosts"
        self.authority = site.folder / "authority.pem"
        shell(f"""
            cd {site.folder}
            mkdir debian; tar --extract --file {debian} --directory debian
            cp /etc/hosts hosts; mount --bind hosts /etc/hosts
            {NEW_CERTIFICATE} -subj /CN=authority -out authority.pem -keyout authority.key 2>/dev/null
            install -D -m 0644 authority.pem debian/etc/ssl/certs/ca-certificates.crt
        """)
        self.tls = ssl.create_default_context(cafile=self.authority)

    def new_host(self, name, domain, media, shared=()):
        """Boots a new Debian system, and points the name `domain` at it."""
        host = DebianMachine(self.site, name, media, self.system, shared)
        host.tls = self.tls
        self.hosts.append(host)
        self.point(domain, host.address)
        return host

    def point(self, domain, address):
        with self.lock:
            self.addresses[domain] = address
            text = "".join(f"{address} {domain}\n" for domain, address in self.addresses.items())
            # A mounted file cannot be replaced, and its readers must never find it empty.
            with self.names.open("r+") as file:
                file.write(text)
                file.truncate()
            for host in self.hosts:
                host.write("etc/hosts", text)

    def certify(self, domain, stem):
        """Writes a certificate and its key to the path `stem`, with the endings `.pem` and `.key`."""
        shell(f"""
            {NEW_CERTIFICATE} -subj /CN={domain} -CA {self.authority} -CAkey {self.authority.with_suffix(".key")} \\
                -addext subjectAltName=DNS:{domain} -addext basicConstraints=CA:FALSE \\
                -out {stem}.pem -keyout {stem}.key 2>/dev/null
        """)

    def serve(self, domain, folder):
        """Serves the files of a folder over HTTPS until the test ends. Returns the server's certificate."""
        stem = self.site.folder / "web"
        self.certify(domain, stem)
        self.point(domain, OWN_ADDRESS)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(f"{stem}.pem", f"{stem}.key")
        server = http.server.ThreadingHTTPServer((OWN_ADDRESS, 443), functools.partial(QuietFiles, directory=folder))
        server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return stem.with_suffix(".pem")


class QuietFiles(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass
