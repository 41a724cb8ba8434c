//! Inbound connection upgrades that can be aborted.
//!
//! An upgrade is the negotiation of encryption and multiplexing on a new connection. libp2p closes
//! an unfinished upgrade only at its timeout, so idle sockets could use up the limit on pending
//! connections. [`crate::swarm::ip_guard`] therefore aborts upgrades when the limit is reached.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::FutureExt;
use futures::future::{AbortHandle, BoxFuture, abortable};
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::{Boxed, DialOpts, ListenerId, TransportError, TransportEvent};
use libp2p::{Multiaddr, PeerId, Transport};
use parking_lot::Mutex;

type UpgradedConnection = (PeerId, StreamMuxerBox);
type UpgradeFuture = BoxFuture<'static, io::Result<UpgradedConnection>>;

/// The abort handle of the latest upgrade. The swarm passes each connection to its behaviours
/// before it takes the next one from the transport, so one handle is enough.
#[derive(Clone, Debug, Default)]
pub(crate) struct LatestUpgrade(Arc<Mutex<Option<AbortHandle>>>);

impl LatestUpgrade {
    fn set(&self, handle: AbortHandle) {
        *self.0.lock() = Some(handle);
    }

    /// Takes the handle of the connection that the swarm is passing to its behaviours.
    pub(crate) fn take(&self) -> Option<AbortHandle> {
        let mut latest_upgrade = self.0.lock();
        latest_upgrade.take()
    }
}

/// A transport whose inbound upgrades can be aborted.
pub(crate) struct AbortableTransport {
    pub(crate) inner: Boxed<UpgradedConnection>,
    pub(crate) latest_upgrade: LatestUpgrade,
}

impl Transport for AbortableTransport {
    type Output = UpgradedConnection;
    type Error = io::Error;
    type ListenerUpgrade = UpgradeFuture;
    type Dial = <Boxed<UpgradedConnection> as Transport>::Dial;

    fn listen_on(
        &mut self,
        id: ListenerId,
        address: Multiaddr,
    ) -> Result<(), TransportError<io::Error>> {
        self.inner.listen_on(id, address)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.inner.remove_listener(id)
    }

    fn dial(
        &mut self,
        address: Multiaddr,
        options: DialOpts,
    ) -> Result<Self::Dial, TransportError<io::Error>> {
        self.inner.dial(address, options)
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<UpgradeFuture, io::Error>> {
        let event = Pin::new(&mut self.inner).poll(cx);
        event.map(|event| {
            event.map_upgrade(|upgrade| {
                let (upgrade, handle) = abortable(upgrade);
                self.latest_upgrade.set(handle);
                let aborted = |_| Err(io::ErrorKind::ConnectionAborted.into());
                let upgrade = upgrade.map(move |result| result.unwrap_or_else(aborted));
                upgrade.boxed()
            })
        })
    }
}
