//! A blocking client of one signer, which connects again when it has to.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::ChainId;
use palisade_protocol::keys::Signature;
use palisade_protocol::signed::Signed;
use palisade_protocol::signing::Signable;
use rustls::{AlertDescription, ClientConfig, ClientConnection, StreamOwned};
use serde::{Deserialize, Serialize};

use crate::tls::{Identity, TlsKey};
use crate::wire::{self, SignerInfo, SignerRequest, SignerResponse};

/// Limit of connecting, and of each read and write.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(3);

type Stream = StreamOwned<ClientConnection, TcpStream>;

/// Where a signer listens, and the key that it must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignerEndpoint {
    pub address: SocketAddr,
    pub identity: Identity,
}

/// Requests fail with `signer.unreachable` or `signer.refused`, and a hint that names the remedy.
#[derive(Debug)]
pub struct SignerClient {
    pub(crate) endpoint: SignerEndpoint,
    own: Identity,
    config: Arc<ClientConfig>,
    stream: Option<Stream>,
}

impl SignerClient {
    /// Creates a client, which connects at its first request.
    pub fn new(endpoint: SignerEndpoint, key: &TlsKey) -> Result<Self, Problem> {
        let config = key.client_config(endpoint.identity)?;
        Ok(Self { endpoint, own: key.identity(), config, stream: None })
    }

    /// Asks for the status. If `chain` is given, it is an error if the signer does not serve it.
    pub fn status(&mut self, chain: Option<ChainId>) -> Result<SignerInfo, Problem> {
        let SignerResponse::Status(status) = self.ask(&SignerRequest::Status)? else {
            return Err(false_response());
        };
        match chain {
            Some(chain) if status.chain != Some(chain) => {
                Err(wire::other_chain(status.chain, chain))
            }
            _ => Ok(status),
        }
    }

    /// Asks for a signature, and verifies it.
    pub fn sign(&mut self, chain: ChainId, message: Signable) -> Result<Signature, Problem> {
        match self.ask(&SignerRequest::Sign(chain, message))? {
            // A faulty signer must not make the node send a message that its peers would refuse.
            SignerResponse::Signed(signature)
                if Signed { message, signature }.verify(&chain).is_ok() =>
            {
                Ok(signature)
            }
            _ => Err(false_response()),
        }
    }

    fn ask(&mut self, request: &SignerRequest) -> Result<SignerResponse, Problem> {
        // An open connection may be one to a signer that has restarted since. Every request can be retried.
        let answered = match self.stream.take().map(|stream| exchange(stream, request)) {
            Some(Ok(answered)) => Ok(answered),
            _ => self.connect().and_then(|stream| exchange(stream, request)),
        };
        let (stream, response) = answered.map_err(|error| self.explain(&error))?;
        self.stream = Some(stream);
        match response {
            SignerResponse::Refused(refusal) => Err(refusal.into()),
            response => Ok(response),
        }
    }

    fn connect(&self) -> io::Result<Stream> {
        let socket = TcpStream::connect_timeout(&self.endpoint.address, TIMEOUT)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        let tls = ClientConnection::new(self.config.clone(), self.endpoint.address.ip().into());
        Ok(StreamOwned::new(tls.map_err(io::Error::other)?, socket))
    }

    fn explain(&self, error: &io::Error) -> Problem {
        let problem = |cause: &str| {
            Problem::new(
                ErrorCode::SignerUnreachable,
                format!("{}: {cause}", self.endpoint.address),
            )
        };
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(_)) => problem("it has another identity")
                .hint("Run palisade-signer identity on its host, and give that to palisade node signer IP:PORT --identity."),
            Some(rustls::Error::AlertReceived(AlertDescription::AccessDenied)) => {
                let hint = format!("Add \"{}\" to nodes in its signer.toml, and restart the signer.", self.own);
                problem("it does not accept this node").hint(hint)
            }
            Some(rustls::Error::AlertReceived(AlertDescription::NoApplicationProtocol)) => {
                problem("it speaks another protocol").hint("Install the palisade-signer of this release.")
            }
            _ if error.kind() == ErrorKind::WouldBlock => problem(&format!("no answer within {TIMEOUT:?}")),
            _ if error.kind() == ErrorKind::UnexpectedEof => problem("it has closed the connection"),
            _ => problem(&error.to_string()),
        }
    }
}

fn exchange(mut stream: Stream, request: &SignerRequest) -> io::Result<(Stream, SignerResponse)> {
    stream.write_all(&wire::frame(request))?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut bytes = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut bytes)?;
    Ok((stream, wire::decode(&bytes).map_err(io::Error::other)?))
}

fn false_response() -> Problem {
    Problem::new(ErrorCode::SignerRefused, "its response does not match the request")
}
