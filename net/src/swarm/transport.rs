//! Builds the libp2p swarm with its two transports: QUIC, and TCP with yamux, secured by Noise or
//! TLS 1.3.

use std::io;
use std::time::Duration;

use futures::future::{self, BoxFuture};
use futures::{AsyncRead, AsyncWrite, FutureExt, TryFutureExt};
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::timeout::TransportTimeout;
use libp2p::core::upgrade::{
    InboundConnectionUpgrade, OutboundConnectionUpgrade, SelectUpgrade, UpgradeInfo, Version,
};
use libp2p::multiaddr::Protocol;
use libp2p::{PeerId, Swarm, Transport, noise, quic, swarm, tcp, tls, yamux};
use thiserror::Error;

use crate::config::{NetConfig, TcpSecurity};
use crate::swarm::abortable_upgrade::{AbortableTransport, LatestUpgrade};
use crate::swarm::behaviour::Behaviour;
use crate::swarm::muxer::{Muxer, PauseAt};

/// Time limit for opening a connection, including its security handshake and the first inbound stream.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
const TCP_BACKLOG: u32 = 256;
/// Maximal number of open streams of a connection.
const YAMUX_STREAMS_MAX: usize = 64;
const QUIC_STREAMS_MAX: u32 = 64;
/// Flow control windows. Every peer can fill them: 64 connections hold up to 48 MiB. A chunk of a file
/// fits into the window of a stream.
const QUIC_STREAM_WINDOW: u32 = 384 << 10;
const QUIC_CONNECTION_WINDOW: u32 = 768 << 10;
const QUIC_IDLE_TIMEOUT_MS: u32 = 30_000;
/// Well below [`QUIC_IDLE_TIMEOUT_MS`], so that a few lost packets do not close a quiet connection.
const QUIC_KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// Time after which libp2p closes a connection that no protocol keeps alive.
const IDLE_CONNECTION_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Why the transport could not be set up.
#[derive(Debug, Error)]
#[error("invalid Noise or TLS configuration: {0}")]
pub(crate) struct TransportError(String);

/// An error of TCP or QUIC. The wrappers of libp2p hide the error that they hold, but pass on its
/// source, so this makes the operating system's error one.
#[derive(Debug, Error)]
#[error("{0}")]
struct SocketError(#[source] io::Error);

impl From<quic::Error> for SocketError {
    fn from(error: quic::Error) -> Self {
        match error {
            quic::Error::Io(error) => Self(error),
            other => Self(io::Error::other(other)),
        }
    }
}

/// The Noise prologue. A handshake fails unless both sides use the same prologue, so a prologue
/// with the chain id keeps out the nodes of other chains. Over TLS and QUIC they fail only later,
/// in the `Hello` handshake.
fn prologue(config: &NetConfig) -> Vec<u8> {
    [b"palisade/p2p/1/".as_slice(), config.chain.as_ref()].concat()
}

fn tcp_config() -> tcp::Config {
    tcp::Config::default().nodelay(true).listen_backlog(TCP_BACKLOG)
}

fn yamux_config() -> yamux::Config {
    let mut config = yamux::Config::default();
    config.set_max_num_streams(YAMUX_STREAMS_MAX);
    config
}

fn quic_config(mut config: quic::Config) -> quic::Config {
    config.handshake_timeout = CONNECTION_TIMEOUT;
    config.max_idle_timeout = QUIC_IDLE_TIMEOUT_MS;
    config.keep_alive_interval = QUIC_KEEP_ALIVE_INTERVAL;
    config.max_concurrent_stream_limit = QUIC_STREAMS_MAX;
    config.max_stream_data = QUIC_STREAM_WINDOW;
    config.max_connection_data = QUIC_CONNECTION_WINDOW;
    config
}

fn swarm_config(config: swarm::Config) -> swarm::Config {
    config
        // Gossipsub keeps only the connections of mesh peers alive, so libp2p's default of 10 s
        // would close others, such as those between a validator and its sentries.
        .with_idle_connection_timeout(IDLE_CONNECTION_TIMEOUT)
        // A stream that waits for its negotiation would buffer data that nobody reads.
        .with_max_negotiating_inbound_streams(YAMUX_STREAMS_MAX)
        .with_per_connection_event_buffer_size(4)
        // Dials all addresses of a peer, QUIC just before TCP, and keeps the first connection.
        .with_smart_dial()
}

type Select = SelectUpgrade<noise::Config, tls::Config>;
type Secured<C> = (PeerId, future::Either<noise::Output<C>, tls::TlsStream<C>>);

/// Security upgrade that prefers Noise and also accepts TLS 1.3. It converts the output of libp2p's
/// `SelectUpgrade`, `Either<(PeerId, A), (PeerId, B)>`, to the `(PeerId, Either<A, B>)` that a
/// transport needs.
#[derive(Clone)]
struct NoiseThenTls(Select);

impl UpgradeInfo for NoiseThenTls {
    type Info = <Select as UpgradeInfo>::Info;
    type InfoIter = <Select as UpgradeInfo>::InfoIter;

    fn protocol_info(&self) -> Self::InfoIter {
        self.0.protocol_info()
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin + Send + 'static> InboundConnectionUpgrade<C>
    for NoiseThenTls
{
    type Output = Secured<C>;
    type Error = <Select as InboundConnectionUpgrade<C>>::Error;
    type Future = BoxFuture<'static, Result<Secured<C>, Self::Error>>;

    fn upgrade_inbound(self, socket: C, info: Self::Info) -> Self::Future {
        let secured = self.0.upgrade_inbound(socket, info);
        secured.map_ok(future::Either::factor_first).boxed()
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin + Send + 'static> OutboundConnectionUpgrade<C>
    for NoiseThenTls
{
    type Output = Secured<C>;
    type Error = <Select as OutboundConnectionUpgrade<C>>::Error;
    type Future = BoxFuture<'static, Result<Secured<C>, Self::Error>>;

    fn upgrade_outbound(self, socket: C, info: Self::Info) -> Self::Future {
        let secured = self.0.upgrade_outbound(socket, info);
        secured.map_ok(future::Either::factor_first).boxed()
    }
}

/// Builds a transport that supports QUIC, and TCP with the given security upgrade. This is a macro
/// because the types involved cannot be named outside libp2p.
macro_rules! tcp_or_quic {
    ($keypair:expr, $security:expr) => {
        tcp::tokio::Transport::new(tcp_config())
            .map_err(SocketError)
            .upgrade(Version::V1Lazy)
            .authenticate($security)
            .multiplex(yamux_config())
            .map(|(peer, muxer), _| (peer, StreamMuxerBox::new(muxer)))
            .or_transport(
                quic::tokio::Transport::new(quic_config(quic::Config::new($keypair)))
                    .map_err(SocketError::from)
                    .map(|(peer, muxer), _| (peer, StreamMuxerBox::new(muxer))),
            )
            .map(|either, _| either.into_inner())
            .boxed()
    };
}

/// Builds the swarm. Must run inside the runtime that will drive it. `latest_upgrade` lets
/// `behaviour` abort the security handshake of an inbound connection (`crate::swarm::abortable_upgrade`).
pub(crate) fn swarm(
    config: &NetConfig,
    latest_upgrade: LatestUpgrade,
    behaviour: Behaviour,
) -> Result<Swarm<Behaviour>, TransportError> {
    let keypair = config.node_key.keypair();
    let security_error = |error: &dyn std::error::Error| TransportError(error.to_string());
    let noise = noise::Config::new(keypair)
        .map_err(|error| security_error(&error))?
        .with_prologue(prologue(config));
    let tls = tls::Config::new(keypair).map_err(|error| security_error(&error))?;
    let transport = match config.tcp_security {
        TcpSecurity::NoiseThenTls => {
            tcp_or_quic!(keypair, NoiseThenTls(SelectUpgrade::new(noise, tls)))
        }
        TcpSecurity::Noise => tcp_or_quic!(keypair, noise),
        TcpSecurity::Tls => tcp_or_quic!(keypair, tls),
    };
    let throttle = behaviour.gossip_filter.throttle.clone();
    let transport = transport.and_then(move |(peer, muxer), endpoint| async move {
        let is_quic = endpoint.get_remote_address().iter().any(|part| part == Protocol::QuicV1);
        let pause_at = if is_quic { PauseAt::Streams } else { PauseAt::Socket };
        let mut muxer = Muxer::new(muxer, peer, throttle, pause_at);
        if endpoint.is_listener() {
            muxer.wait_until_used().await?;
        }
        io::Result::Ok((peer, StreamMuxerBox::new(muxer)))
    });
    let inner = TransportTimeout::new(transport, CONNECTION_TIMEOUT).boxed();
    let transport = AbortableTransport { inner, latest_upgrade }.boxed();
    let swarm_config = swarm_config(swarm::Config::with_tokio_executor());
    let peer = keypair.public().to_peer_id();
    Ok(Swarm::new(transport, behaviour, peer, swarm_config))
}
