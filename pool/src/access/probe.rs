//! Logs in to the broker once, to find out whether that works and why not.
//!
//! The NATS client reports most failed reconnects only as "IO error", and does not show the broker's
//! certificate.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{CertificateError, ClientConnection, StreamOwned};
use serde::Deserialize;

use super::credentials::{CertificateInfo, Credentials};
use super::{AccessError, BrokerAddress, PoolMember, resolve};

/// Time limit for each read, and for the client's whole login.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);
const LINE_BYTES_MAX: u64 = 8 << 10;

/// The outcome of one login.
#[derive(Clone, Debug, Default)]
pub struct LoginProbe {
    /// Why it failed.
    pub problem: Option<AccessError>,
    /// When the first of the certificates of member, authority and broker expires, in seconds since
    /// 1970. It covers only those that could be read.
    pub expiry: Option<u64>,
}

/// The part of a NATS server's first line that matters here.
#[derive(Deserialize)]
struct Greeting {
    tls_required: bool,
}

/// Logs in as `member` with the credentials in `file`, and disconnects. It blocks, and must not be called
/// from an async task.
pub fn probe(broker: &BrokerAddress, file: &Path, member: &PoolMember) -> LoginProbe {
    let credentials = match Credentials::load(file) {
        Ok(credentials) => credentials,
        Err(problem) => return LoginProbe { problem: Some(problem), expiry: None },
    };
    let login = credentials
        .check(member, palisade_clock::unix_seconds())
        .and_then(|()| log_in(broker, &credentials));
    let broker_expiry = match &login {
        Ok(expiry) | Err(AccessError::BrokerExpired { expiry, .. }) => *expiry,
        Err(_) => u64::MAX,
    };
    LoginProbe { problem: login.err(), expiry: Some(broker_expiry.min(credentials.expiry())) }
}

/// Returns when the broker's certificate expires.
fn log_in(broker: &BrokerAddress, credentials: &Credentials) -> Result<u64, AccessError> {
    let failed = |error| explain(broker.clone(), &error);
    let socket = connect(broker).map_err(failed)?;
    let line = read_line(&socket).map_err(failed)?;
    let greeting = line.strip_prefix("INFO").and_then(|json| serde_json::from_str(json).ok());
    let Some(Greeting { tls_required: true }) = greeting else {
        return Err(AccessError::NotABroker { broker: broker.clone() });
    };
    let mut stream = start_tls(socket, broker, credentials).map_err(failed)?;
    stream.write_all(b"CONNECT {\"name\":\"probe\",\"verbose\":true}\r\n").map_err(failed)?;
    let reply = read_line(&mut stream).map_err(failed)?;
    let certificate = stream.conn.peer_certificates().and_then(<[_]>::first);
    let broker = broker.clone();
    match (reply.trim_end(), certificate.and_then(|der| CertificateInfo::parse(der))) {
        ("+OK", Some(certificate)) => Ok(certificate.not_after),
        ("-ERR 'Authorization Violation'", _) => Err(AccessError::NotListed { broker }),
        (reply, _) => {
            let start: String = reply.chars().take(100).collect();
            Err(AccessError::Handshake { broker, cause: format!("it replied {start:?}") })
        }
    }
}

fn connect(broker: &BrokerAddress) -> io::Result<TcpStream> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let socket = runtime.block_on(resolve::connect(broker))?.into_std()?;
    socket.set_nonblocking(false)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    Ok(socket)
}

fn start_tls(
    socket: TcpStream,
    broker: &BrokerAddress,
    credentials: &Credentials,
) -> io::Result<StreamOwned<ClientConnection, TcpStream>> {
    let name = ServerName::try_from(broker.host().to_owned()).map_err(io::Error::other)?;
    let client = ClientConnection::new(credentials.tls.clone(), name).map_err(io::Error::other)?;
    Ok(StreamOwned::new(client, socket))
}

/// Reads one line, and may discard what follows it.
fn read_line(stream: impl Read) -> io::Result<String> {
    let mut line = Vec::new();
    match BufReader::new(stream.take(LINE_BYTES_MAX)).read_until(b'\n', &mut line)? {
        0 => Err(ErrorKind::ConnectionAborted.into()),
        _ => Ok(String::from_utf8_lossy(&line).into_owned()),
    }
}

fn explain(broker: BrokerAddress, error: &io::Error) -> AccessError {
    let cause = match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => "it does not answer".to_owned(),
        _ => error.to_string(),
    };
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(error)) => match error {
            CertificateError::ExpiredContext { not_after, .. } => {
                AccessError::BrokerExpired { broker, expiry: not_after.as_secs() }
            }
            CertificateError::NotValidYetContext { .. } => AccessError::NotYetValid,
            CertificateError::NotValidForNameContext { .. } => {
                AccessError::BrokerName { host: broker.host().to_owned() }
            }
            // The authorities of all pools have the same name, so only the signature differs.
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                AccessError::OtherAuthority { broker }
            }
            _ => AccessError::Handshake { broker, cause },
        },
        Some(_) => AccessError::Handshake { broker, cause },
        None => AccessError::Unreachable { broker, cause },
    }
}
