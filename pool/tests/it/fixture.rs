//! A pool in a temporary folder, with the `nats-server` of the `PATH`.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use palisade_pool::access::{
    AccessError, BROKER_CONFIG_FILE, BrokerAddress, BrokerSettings, PoolAuthority, PoolMember,
    WorkerName, probe, x509,
};
use rcgen::{CertificateParams, KeyPair};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use tempfile::TempDir;

/// No other test uses this address, so a port on it stays free until the broker binds it.
pub(crate) const HOST: &str = "127.0.93.1";
const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) fn name(text: &str) -> WorkerName {
    text.parse().unwrap()
}

#[track_caller]
pub(crate) fn wait_until(mut condition: impl FnMut() -> bool) {
    palisade_clock::poll(PATIENCE, || condition().then_some(())).expect("timed out");
}

/// A pool with the workers `a` and `b`.
pub(crate) struct TestPool {
    pub(crate) authority: PoolAuthority,
    pub(crate) address: BrokerAddress,
    pub(crate) dir: TempDir,
}

impl TestPool {
    pub(crate) fn new() -> Self {
        let free = TcpListener::bind((HOST, 0)).unwrap().local_addr().unwrap();
        let address: BrokerAddress = free.to_string().parse().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let settings =
            BrokerSettings { address: address.clone(), other_names: vec![], listen: None };
        let mut authority = PoolAuthority::init(dir.path(), settings).unwrap();
        authority.add(&name("a")).unwrap();
        authority.add(&name("b")).unwrap();
        Self { authority, address, dir }
    }

    pub(crate) fn path(&self, relative: &str) -> PathBuf {
        self.dir.path().join(relative)
    }

    /// The file of `node`, `broker` or `workers/NAME`.
    pub(crate) fn file(&self, member: &str) -> PathBuf {
        self.path(if member == "broker" { "broker/broker" } else { member }).with_extension("pem")
    }

    pub(crate) fn renew(&mut self) {
        self.authority.renew(self.authority.broker().clone()).unwrap();
    }

    /// Replaces the credentials of a member by ones that the authority would not issue.
    pub(crate) fn reissue(&self, member: &str, params: CertificateParams) {
        let pem = fs::read_to_string(self.path("authority/key.pem")).unwrap();
        let issuer = KeyPair::from_pem(&pem).unwrap();
        let (certificate, key) = x509::issue(params, "Palisade pool authority", &issuer).unwrap();
        let root = fs::read_to_string(self.path("authority/ca.pem")).unwrap();
        let key = key.serialize_pem();
        let certificate = certificate.pem();
        fs::write(self.file(member), format!("broker: {HOST}\n{key}{certificate}{root}")).unwrap();
    }

    pub(crate) fn problem_of(&self, file: &str, member: &PoolMember) -> Option<AccessError> {
        probe(&self.address, &self.file(file), member).problem
    }

    pub(crate) fn start_broker(&self) -> Broker {
        let child = Command::new("nats-server")
            .args(["-c", BROKER_CONFIG_FILE])
            .current_dir(self.authority.broker_dir())
            .env("TMPDIR", self.dir.path())
            .stderr(Stdio::null())
            .spawn();
        let broker = Broker(child.expect("nats-server must be in the PATH"));
        wait_until(|| TcpStream::connect(self.authority.broker().listen_address()).is_ok());
        broker
    }

    /// Connects with the credentials of `member`.
    pub(crate) fn raw_client(&self, member: &str) -> RawClient {
        let chain = CertificateDer::pem_file_iter(self.file(member)).unwrap().map(Result::unwrap);
        let key = PrivateKeyDer::from_pem_file(self.file(member)).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(self.path("authority/ca.pem")).unwrap()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_client_auth_cert(chain.collect(), key)
            .unwrap();
        let socket = TcpStream::connect(self.address.to_string()).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        BufReader::new(&socket).skip_until(b'\n').unwrap();
        let tls = ClientConnection::new(Arc::new(config), HOST.try_into().unwrap()).unwrap();
        let mut client = RawClient(BufReader::new(StreamOwned::new(tls, socket)));
        // Every client claims to be the node. Only its certificate may count.
        client.send(r#"CONNECT {"verbose":false,"user":"urn:palisade:pool:node"}"#);
        client
    }
}

pub(crate) struct Broker(Child);

impl Broker {
    pub(crate) fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.0.id().try_into().unwrap()), signal).unwrap();
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// A client that speaks the NATS protocol without a library's checks.
pub(crate) struct RawClient(BufReader<StreamOwned<ClientConnection, TcpStream>>);

impl RawClient {
    /// Errors are left to the next read.
    pub(crate) fn send(&mut self, command: &str) {
        drop(self.0.get_mut().write_all(format!("{command}\r\n").as_bytes()));
    }

    /// The next line that starts with one of `prefixes`; `None` if the connection has ended.
    pub(crate) fn next(&mut self, prefixes: &[&str]) -> Option<String> {
        let mut lines = (&mut self.0).lines().map_while(Result::ok);
        lines.find(|line| prefixes.iter().any(|prefix| line.starts_with(prefix)))
    }

    /// Whether the broker executes a command. The connection must stay open either way.
    pub(crate) fn may(&mut self, command: &str) -> bool {
        self.send(&format!("PONG\r\n{command}\r\nPING"));
        let is_allowed = self.next(&["PONG", "-ERR 'Permissions"]).expect(command) == "PONG";
        if !is_allowed {
            self.next(&["PONG"]).expect(command);
        }
        is_allowed
    }

    pub(crate) fn is_connected(&mut self) -> bool {
        self.send("PONG\r\nPING");
        self.next(&["PONG"]).is_some()
    }
}
