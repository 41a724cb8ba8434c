//! A wrapper around every connection, for three things that libp2p has no setting for.
//!
//! - An inbound connection reaches the swarm only when its peer [uses it](Muxer::wait_until_used).
//! - Peers whose gossip is discarded are read slowly ([`Throttle`]).
//! - Closing does not wait for the peer.

use std::collections::HashMap;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::{AsyncRead, AsyncWrite, FutureExt};
use libp2p::PeerId;
use libp2p::core::muxing::{
    StreamMuxer, StreamMuxerBox, StreamMuxerEvent, StreamMuxerExt, SubstreamBox,
};
use tokio::time::{Instant, Sleep};

/// How much time a peer may owe before its connections are paused.
const THROTTLE_BURST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Discarding gossip saves memory, but not the work of receiving it. So each discarded frame is charged
/// some time, and a peer that owes too much is not read. Flow control then slows its sender down.
///
/// The map has the time at which each peer's debt ends.
#[derive(Clone, Debug, Default)]
pub(crate) struct Throttle(Arc<Mutex<HashMap<PeerId, Instant>>>);

impl Throttle {
    /// The peers in debt share the time equally, so that more of them cause no more work.
    pub(crate) fn charge(&self, peer: PeerId, time: Duration) {
        let (mut debts, now) =
            (self.0.lock().unwrap_or_else(PoisonError::into_inner), Instant::now());
        debts.retain(|_, until| *until > now);
        let start = debts.remove(&peer).unwrap_or(now);
        let debtors = u32::try_from(debts.len() + 1).unwrap_or(u32::MAX);
        debts.insert(peer, (start + time * debtors).min(now + THROTTLE_BURST + PAUSE_MAX));
    }

    fn pause_of(&self, peer: &PeerId) -> Option<Duration> {
        let until = *self.0.lock().unwrap_or_else(PoisonError::into_inner).get(peer)?;
        until.saturating_duration_since(Instant::now()).checked_sub(THROTTLE_BURST)
    }
}

/// A connection or stream that obeys the [`Throttle`].
pub(super) struct Throttled<T> {
    inner: T,
    peer: PeerId,
    throttle: Throttle,
    pause: Option<Pin<Box<Sleep>>>,
}

impl<T> Throttled<T> {
    fn poll_unpaused(&mut self, cx: &mut Context<'_>) -> Poll<&mut T> {
        if self.pause.is_none() {
            self.pause = self.throttle.pause_of(&self.peer).map(tokio::time::sleep).map(Box::pin);
        }
        if let Some(pause) = &mut self.pause {
            ready!(pause.poll_unpin(cx));
            self.pause = None;
        }
        Poll::Ready(&mut self.inner)
    }
}

pub(super) struct Muxer {
    connection: Throttled<StreamMuxerBox>,
    first_stream: Option<SubstreamBox>,
}

impl Muxer {
    pub(super) const fn new(inner: StreamMuxerBox, peer: PeerId, throttle: Throttle) -> Self {
        Self { connection: Throttled { inner, peer, throttle, pause: None }, first_stream: None }
    }

    /// Waits until the peer opens a stream, as it does for its `Hello`.
    ///
    /// Anybody can make a validator connect to this node, by announcing this node's address as their
    /// own. The validator abandons that connection when it sees who has answered. If the swarm knew of
    /// it, it would send requests there, and they would be lost.
    pub(super) async fn wait_until_used(&mut self) -> io::Result<()> {
        let stream = std::future::poll_fn(|cx| self.connection.inner.poll_inbound_unpin(cx));
        self.first_stream = Some(stream.await?);
        Ok(())
    }

    fn throttled(&self, inner: SubstreamBox) -> Throttled<SubstreamBox> {
        let Throttled { peer, throttle, .. } = &self.connection;
        Throttled { inner, peer: *peer, throttle: throttle.clone(), pause: None }
    }
}

type IoPoll<T> = Poll<io::Result<T>>;

impl StreamMuxer for Muxer {
    type Substream = Throttled<SubstreamBox>;
    type Error = io::Error;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll<Self::Substream> {
        if let Some(stream) = self.first_stream.take() {
            return Poll::Ready(Ok(self.throttled(stream)));
        }
        let stream = ready!(self.connection.poll_unpaused(cx)).poll_inbound_unpin(cx);
        stream.map_ok(|stream| self.throttled(stream))
    }

    fn poll_outbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll<Self::Substream> {
        self.connection.inner.poll_outbound_unpin(cx).map_ok(|stream| self.throttled(stream))
    }

    /// A peer that does not read could otherwise keep its connection, with all its queues.
    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll<()> {
        let _maybe_pending = Pin::new(&mut self.connection.inner).poll_close(cx)?;
        Poll::Ready(Ok(()))
    }

    /// Pauses too, because yamux would go on moving data from its socket into memory.
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll<StreamMuxerEvent> {
        Pin::new(ready!(self.connection.poll_unpaused(cx))).poll(cx)
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Throttled<T> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> IoPoll<usize> {
        Pin::new(ready!(self.poll_unpaused(cx))).poll_read(cx, buf)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Throttled<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> IoPoll<usize> {
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll<()> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll<()> {
        Pin::new(&mut self.inner).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn only_a_peer_in_debt_is_paused() {
        let (throttle, flooder) = (Throttle::default(), PeerId::random());
        throttle.charge(flooder, PAUSE_MAX * 2);
        for peer in [flooder, PeerId::random()] {
            let (inner, throttle) = (futures::io::repeat(1), throttle.clone());
            let mut stream = Throttled { inner, peer, throttle, pause: None };
            assert_eq!(stream.read(&mut [0]).now_or_never().is_none(), peer == flooder);
        }
    }
}
