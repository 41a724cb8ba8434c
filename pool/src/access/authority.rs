//! The certificate authority of a pool, and the files that it writes.
//!
//! ```text
//! authority/      ca.pem  key.pem  members.toml       stays with the operator
//! broker/         broker.pem  nats.conf
//! node.pem
//! workers/NAME.pem
//! ```
//!
//! Only `authority/` is ever read, so the other files may be moved to their hosts. `members.toml` is
//! written last, so an interrupted change can be repeated.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file::{as_file_problem, private_dir, read_private, write_private};
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair, SanType};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::credentials::{BROKER_PREFIX, CertificateInfo};
use super::identity::NODE_URI;
use super::{BrokerAddress, WorkerName, broker_config, x509};

/// The name of the broker's configuration file in its folder.
pub const BROKER_CONFIG_FILE: &str = "nats.conf";
/// Validity of the certificates of broker, node and workers in days.
const CERTIFICATE_DAYS: u64 = 365;
const AUTHORITY_NAME: &str = "Palisade pool authority";
const AUTHORITY_DIR: &str = "authority";
const AUTHORITY_FILE: &str = "ca.pem";
const KEY_FILE: &str = "key.pem";
pub(super) const BROKER_FILE: &str = "broker.pem";
const MEMBERS_FILE: &str = "members.toml";
const FILE_BYTES_MAX: u64 = 16 << 20;

/// How the broker is reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BrokerSettings {
    /// The address to which node and workers connect.
    pub address: BrokerAddress,
    /// Further DNS names and IP addresses for the broker's certificate.
    pub other_names: Vec<String>,
    /// The address that the broker binds, instead of the default of [`Self::listen_address`].
    pub listen: Option<SocketAddr>,
}

impl BrokerSettings {
    /// By default the broker binds all interfaces, unless its address is on loopback.
    pub fn listen_address(&self) -> SocketAddr {
        let ip = match self.address.ip() {
            Some(ip) if ip.is_loopback() => ip,
            Some(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
            None if self.address.host() == "localhost" => Ipv4Addr::LOCALHOST.into(),
            _ => Ipv4Addr::UNSPECIFIED.into(),
        };
        self.listen.unwrap_or(SocketAddr::new(ip, self.address.port()))
    }

    /// The names in the broker's certificate, sorted.
    pub fn names(&self) -> Vec<String> {
        let all = self.other_names.iter().map(String::as_str).chain([self.address.host()]);
        // A certificate has a fully qualified name without its final dot.
        let mut names: Vec<String> = all.map(|name| name.trim_end_matches('.').into()).collect();
        names.sort();
        names.dedup();
        names
    }
}

/// The contents of `members.toml`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct MembersFile {
    /// When the certificates of broker and node expire, in seconds since 1970.
    expiry: u64,
    broker: BrokerSettings,
    workers: BTreeMap<WorkerName, EnrolledWorker>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct EnrolledWorker {
    /// Random, because a counter would repeat after this file is restored from a backup.
    enrollment: u32,
    expiry: u64,
}

/// The authority of a pool. Other processes that open it wait until this value is dropped, so that a
/// concurrent command cannot undo a revocation.
pub struct PoolAuthority {
    dir: PathBuf,
    key: KeyPair,
    certificate_pem: String,
    members: MembersFile,
    _lock: File,
}

impl PoolAuthority {
    /// Creates a pool without workers in `dir`. Fails if there is one.
    pub fn init(dir: &Path, broker: BrokerSettings) -> Result<Self, Problem> {
        let own = dir.join(AUTHORITY_DIR);
        create_dir(dir)?;
        create_dir(&own)?;
        let lock = lock(&own)?;
        // An operator may keep the authority elsewhere, and only the node's file here.
        if own.join(MEMBERS_FILE).exists() || dir.join("node.pem").exists() {
            let text = format!("{} already holds a pool", dir.display());
            let hint =
                "Leave out --broker. palisade node pool --renew changes the broker's address.";
            return Err(Problem::new(ErrorCode::FileExists, text).hint(hint));
        }
        let key = KeyPair::generate().map_err(internal)?;
        let certificate = x509::authority_certificate(AUTHORITY_NAME, &key).map_err(internal)?;
        let certificate_pem = certificate.pem();
        write(&own.join(KEY_FILE), &Zeroizing::new(key.serialize_pem()))?;
        write(&own.join(AUTHORITY_FILE), &certificate_pem)?;
        let members = MembersFile { expiry: 0, broker: broker.clone(), workers: BTreeMap::new() };
        let mut authority =
            Self { dir: dir.to_owned(), key, certificate_pem, members, _lock: lock };
        authority.renew(broker)?;
        Ok(authority)
    }

    /// Opens the pool in `dir`.
    pub fn open(dir: &Path) -> Result<Self, Problem> {
        let own = dir.join(AUTHORITY_DIR);
        let hint = "Create a pool with palisade node pool --add NAME --broker HOST, or give --dir.";
        let lock = lock(&own).map_err(|problem| problem.hint(hint))?;
        let members = read(&own.join(MEMBERS_FILE), |text| toml::from_str(text).ok())?;
        let key = read(&own.join(KEY_FILE), |text| KeyPair::from_pem(text).ok())?;
        let certificate_pem = read(&own.join(AUTHORITY_FILE), |text| {
            let der = CertificateDer::from_pem_slice(text.as_bytes()).ok()?;
            let has_key = CertificateInfo::parse(&der)?.public_key == key.public_key_der();
            has_key.then(|| text.to_owned())
        })?;
        Ok(Self { dir: dir.to_owned(), key, certificate_pem, members, _lock: lock })
    }

    /// Issues credentials for a new worker. The broker accepts them after a reload.
    pub fn add(&mut self, name: &WorkerName) -> Result<(), Problem> {
        if self.members.workers.contains_key(name) {
            let text = format!("the pool already has a worker {name}");
            let hint =
                format!("Choose another name, or first run palisade node pool --revoke {name}.");
            return Err(Problem::new(ErrorCode::KeyExists, text).hint(hint));
        }
        self.issue_worker(name, getrandom::u32().map_err(internal)?)?;
        self.save()
    }

    /// Removes a worker and its file. At its next reload the broker closes the worker's connections,
    /// and refuses all certificates that were issued to it.
    pub fn revoke(&mut self, name: &WorkerName) -> Result<(), Problem> {
        if self.members.workers.remove(name).is_none() {
            let problem =
                Problem::new(ErrorCode::KeyUnknown, format!("the pool has no worker {name}"));
            return Err(problem.hint("palisade node pool shows its workers."));
        }
        // The broker's configuration is what revokes the worker, so it is saved even if the file
        // below cannot be removed.
        self.save()?;
        let file = self.worker_file(name);
        match std::fs::remove_file(&file) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(unreadable(&file, &error)),
            _ => Ok(()),
        }
    }

    /// Issues new keys and certificates to broker, node and all workers. The previous ones stay valid
    /// until they expire, so hosts can be updated in any order.
    pub fn renew(&mut self, broker: BrokerSettings) -> Result<(), Problem> {
        let mut params = params("broker", broker.names())?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        self.members.broker = broker;
        self.members.expiry = self.issue(&self.broker_dir().join(BROKER_FILE), params)?;
        self.issue(&self.node_file(), client_params("node", NODE_URI)?)?;
        for (name, worker) in self.members.workers.clone() {
            self.issue_worker(&name, worker.enrollment)?;
        }
        self.save()
    }

    pub fn broker(&self) -> &BrokerSettings {
        &self.members.broker
    }

    /// When the newest certificates of broker and node expire, in seconds since 1970.
    pub fn expiry(&self) -> u64 {
        self.members.expiry
    }

    /// The workers by name, each with the expiry of its newest certificate in seconds since 1970.
    pub fn workers(&self) -> impl Iterator<Item = (&WorkerName, u64)> {
        self.members.workers.iter().map(|(name, worker)| (name, worker.expiry))
    }

    pub fn broker_dir(&self) -> PathBuf {
        self.dir.join("broker")
    }

    pub fn node_file(&self) -> PathBuf {
        self.dir.join("node.pem")
    }

    pub fn worker_file(&self, name: &WorkerName) -> PathBuf {
        self.dir.join(format!("workers/{name}.pem"))
    }

    fn issue_worker(&mut self, name: &WorkerName, enrollment: u32) -> Result<(), Problem> {
        let params = client_params(name.as_str(), &name.uri(enrollment))?;
        let expiry = self.issue(&self.worker_file(name), params)?;
        self.members.workers.insert(name.clone(), EnrolledWorker { enrollment, expiry });
        Ok(())
    }

    /// Writes a file of credentials, and returns when they expire.
    fn issue(&self, file: &Path, params: CertificateParams) -> Result<u64, Problem> {
        let expiry = params.not_after.unix_timestamp().try_into().map_err(internal)?;
        let (certificate, key) =
            x509::issue(params, AUTHORITY_NAME, &self.key).map_err(internal)?;
        let address = format!("{BROKER_PREFIX}{}\n", self.broker().address);
        let key = Zeroizing::new(key.serialize_pem());
        let parts: [&str; 4] = [&address, &key, &certificate.pem(), &self.certificate_pem];
        write(file, &Zeroizing::new(parts.concat()))?;
        Ok(expiry)
    }

    fn save(&self) -> Result<(), Problem> {
        let workers = self.members.workers.iter().map(|(name, worker)| (name, worker.enrollment));
        let config = broker_config::render(self.broker().listen_address(), workers);
        write(&self.broker_dir().join(BROKER_CONFIG_FILE), &config)?;
        let members = toml::to_string(&self.members).map_err(internal)?;
        write(&self.dir.join(AUTHORITY_DIR).join(MEMBERS_FILE), &members)
    }
}

impl fmt::Debug for PoolAuthority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PoolAuthority").field("dir", &self.dir).finish_non_exhaustive()
    }
}

fn params(common_name: &str, hosts: Vec<String>) -> Result<CertificateParams, Problem> {
    let mut params = x509::params_valid_for(CERTIFICATE_DAYS, hosts).map_err(internal)?;
    params.distinguished_name.push(DnType::CommonName, common_name);
    Ok(params)
}

/// A client's certificate names no host and is not valid for a server, so it cannot pose as the broker.
fn client_params(common_name: &str, uri: &str) -> Result<CertificateParams, Problem> {
    let mut params = params(common_name, Vec::new())?;
    params.subject_alt_names = vec![SanType::URI(uri.try_into().map_err(internal)?)];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    Ok(params)
}

fn lock(dir: &Path) -> Result<File, Problem> {
    let locked = File::open(dir).and_then(|file| file.lock().map(|()| file));
    locked.map_err(|error| unreadable(dir, &error))
}

/// Reads a file of the authority. The error does not quote it, because it may hold a key.
fn read<T>(path: &Path, parse: impl FnOnce(&str) -> Option<T>) -> Result<T, Problem> {
    let bytes = Zeroizing::new(read_private(path, FILE_BYTES_MAX).map_err(as_file_problem)?);
    str::from_utf8(&bytes).ok().and_then(parse).ok_or_else(|| {
        let text = format!("{} is damaged, or belongs to another pool", path.display());
        Problem::new(ErrorCode::TlsCertificate, text)
            .hint("Restore it from a backup, or replace the pool: docs/operations/workers.md.")
    })
}

fn write(path: &Path, text: &str) -> Result<(), Problem> {
    create_dir(palisade_fs::parent_dir(path))?;
    write_private(path, text.as_bytes()).map_err(as_file_problem)
}

fn create_dir(path: &Path) -> Result<(), Problem> {
    private_dir(path).map_err(as_file_problem)
}

fn unreadable(path: &Path, error: &io::Error) -> Problem {
    Problem::new(ErrorCode::FileUnreadable, format!("{}: {error}", path.display()))
}

fn internal(error: impl Display) -> Problem {
    Problem::new(ErrorCode::Internal, error)
}
