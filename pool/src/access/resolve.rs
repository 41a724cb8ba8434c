//! Reaches a broker that has a DNS name, without the C library's resolver.
//!
//! In a static binary, `getaddrinfo` loads the host's NSS modules, and systemd's `myhostname` then crashes
//! the process. The NATS client accepts neither another resolver nor, while it is disconnected, another
//! address. It therefore dials a relay on loopback, which resolves the name for each connection. The relay
//! only copies bytes: TLS still runs between client and broker.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures::StreamExt as _;
use hickory_resolver::TokioResolver;
use hickory_resolver::config::LookupIpStrategy;
use tokio::io::{BufReader, copy_buf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::BrokerAddress;

/// Time limit for resolving the name, and for connecting to one of its addresses.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);
const ADDRESSES_MAX: usize = 8;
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
    let found = timeout(STEP_TIMEOUT, Box::pin(resolve(broker))).await;
    let addresses = found.map_err(|_| io::Error::other("the DNS server does not answer"))??;
    for address in addresses {
        match timeout(STEP_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(socket)) => return socket.set_nodelay(true).map(|()| socket),
            Ok(Err(error)) => last_error = error,
            Err(elapsed) => last_error = elapsed.into(),
        }
    }
    Err(last_error)
}

/// Reads `/etc/hosts` and `/etc/resolv.conf` anew, and caches nothing.
async fn resolve(broker: &BrokerAddress) -> io::Result<Vec<SocketAddr>> {
    if let Some(ip) = broker.ip() {
        return Ok(vec![SocketAddr::new(ip, broker.port())]);
    }
    let mut builder = TokioResolver::builder_tokio().map_err(io::Error::other)?;
    // A name that `/etc/hosts` has only for IPv4 must not wait for a DNS server.
    builder.options_mut().ip_strategy = LookupIpStrategy::Ipv4thenIpv6;
    let resolver = builder.build().map_err(io::Error::other)?;
    let found = resolver.lookup_ip(broker.host()).await;
    let found = found.map_err(|_| io::Error::other("its name cannot be resolved"))?;
    Ok(found.iter().take(ADDRESSES_MAX).map(|ip| SocketAddr::new(ip, broker.port())).collect())
}
