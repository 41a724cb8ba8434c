//! Reaches a broker that has a DNS name.
//!
//! The NATS client would ask the C library, which resolves no name in the static binary. It accepts neither
//! another resolver nor, while it is disconnected, another address. It therefore dials a relay on loopback, which
//! resolves the name for each connection. The relay only copies bytes: TLS still runs between client and broker.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures::StreamExt as _;
use tokio::io::{BufReader, copy_buf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::BrokerAddress;

/// Time limit for connecting to one address of the broker.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);
/// The client needs one connection, but other processes of this host can reach the relay too.
const RELAYED_CONNECTIONS_MAX: usize = 32;
const BUFFER_BYTES: usize = 64 << 10;

/// The address for the NATS client: the broker's if that is an IP address, or else that of a new relay,
/// which lasts as long as the runtime.
pub(super) async fn address_to_dial(broker: &BrokerAddress) -> io::Result<SocketAddr> {
    if let Some(ip) = broker.ip() {
        return Ok(SocketAddr::new(ip, broker.port()));
    }
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let address = listener.local_addr()?;
    let clients = futures::stream::poll_fn(move |context| listener.poll_accept(context).map(Some));
    let broker = broker.clone();
    tokio::spawn(clients.for_each_concurrent(RELAYED_CONNECTIONS_MAX, move |accepted| {
        let broker = broker.clone();
        async move {
            match accepted {
                // The client retries, and the probe reports the cause.
                Ok((client, _)) => drop(relay(client, &broker).await),
                Err(_) => sleep(STEP_TIMEOUT).await,
            }
        }
    }));
    Ok(address)
}

/// Ends as soon as one side closes, because a frozen broker would never close its own.
async fn relay(mut client: TcpStream, broker: &BrokerAddress) -> io::Result<u64> {
    client.set_nodelay(true)?;
    let mut server = connect(broker).await?;
    let (from_client, mut to_client) = client.split();
    let (from_server, mut to_server) = server.split();
    let mut from_client = BufReader::with_capacity(BUFFER_BYTES, from_client);
    let mut from_server = BufReader::with_capacity(BUFFER_BYTES, from_server);
    tokio::select! {
        sent = copy_buf(&mut from_client, &mut to_server) => sent,
        received = copy_buf(&mut from_server, &mut to_client) => received,
    }
}

/// Connects to the first address of the broker that answers.
pub(super) async fn connect(broker: &BrokerAddress) -> io::Result<TcpStream> {
    let mut last_error = io::Error::from(ErrorKind::AddrNotAvailable);
    for ip in palisade_resolver::resolve(broker.host()).await.map_err(io::Error::other)? {
        match timeout(STEP_TIMEOUT, TcpStream::connect((ip, broker.port()))).await {
            Ok(Ok(socket)) => return socket.set_nodelay(true).map(|()| socket),
            Ok(Err(error)) => last_error = error,
            Err(elapsed) => last_error = elapsed.into(),
        }
    }
    Err(last_error)
}
