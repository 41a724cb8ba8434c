//! A wrapper around every connection, for three things that libp2p has no setting for.
//!
//! - An inbound connection reaches the swarm only when its peer [uses it](Muxer::wait_until_used).
//! - The [`Throttle`] learns what is read and written, and can pause the reading.
//! - Closing does not wait for the peer.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::{AsyncRead, AsyncWrite, FutureExt};
use libp2p::PeerId;
use libp2p::core::muxing::{
    StreamMuxer, StreamMuxerBox, StreamMuxerEvent, StreamMuxerExt, SubstreamBox,
};
use tokio::time::Sleep;

use crate::swarm::throttle::Throttle;

/// What is not read while a peer is paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PauseAt {
    /// For TCP. Yamux has no usable limit on its buffers, so its streams must always be emptied.
    Socket,
    /// For QUIC, whose windows limit what waits in the streams.
    Streams,
}

/// The pauses of one connection or stream.
struct ReadGate {
    peer: PeerId,
    throttle: Throttle,
    at: PauseAt,
    pause: Option<Pin<Box<Sleep>>>,
}

impl ReadGate {
    fn poll_open(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.pause.is_none() {
            self.pause =
                self.throttle.lock().pause_of(&self.peer).map(tokio::time::sleep).map(Box::pin);
        }
        if let Some(pause) = &mut self.pause {
            ready!(pause.poll_unpin(cx));
            self.pause = None;
        }
        Poll::Ready(())
    }
}

pub(super) struct Muxer {
    inner: StreamMuxerBox,
    gate: ReadGate,
    first_stream: Option<SubstreamBox>,
}

impl Muxer {
    pub(super) const fn new(
        inner: StreamMuxerBox,
        peer: PeerId,
        throttle: Throttle,
        at: PauseAt,
    ) -> Self {
        Self { inner, gate: ReadGate { peer, throttle, at, pause: None }, first_stream: None }
    }

    /// Waits until the peer opens a stream, as it does for its `Hello`.
    ///
    /// Anybody can make a validator connect to this node, by announcing this node's address as their
    /// own. The validator abandons that connection when it sees who has answered. If the swarm knew of
    /// it, it would send requests there, and they would be lost.
    pub(super) async fn wait_until_used(&mut self) -> io::Result<()> {
        let stream = std::future::poll_fn(|cx| self.inner.poll_inbound_unpin(cx));
        self.first_stream = Some(stream.await?);
        Ok(())
    }

    fn stream(&self, inner: SubstreamBox, kind: StreamKind) -> ThrottledStream {
        let gate = ReadGate { throttle: self.gate.throttle.clone(), pause: None, ..self.gate };
        ThrottledStream { inner, gate, kind }
    }
}

type IoPoll<T> = Poll<io::Result<T>>;

impl StreamMuxer for Muxer {
    type Substream = ThrottledStream;
    type Error = io::Error;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll<Self::Substream> {
        if let Some(stream) = self.first_stream.take() {
            return Poll::Ready(Ok(self.stream(stream, StreamKind::Inbound)));
        }
        ready!(self.gate.poll_open(cx));
        self.inner.poll_inbound_unpin(cx).map_ok(|stream| self.stream(stream, StreamKind::Inbound))
    }

    fn poll_outbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll<Self::Substream> {
        self.inner.poll_outbound_unpin(cx).map_ok(|stream| self.stream(stream, StreamKind::Opening))
    }

    /// A peer that does not read could otherwise keep its connection, with all its queues.
    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll<()> {
        let _maybe_pending = Pin::new(&mut self.inner).poll_close(cx)?;
        Poll::Ready(Ok(()))
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll<StreamMuxerEvent> {
        ready!(self.gate.poll_open(cx));
        Pin::new(&mut self.inner).poll(cx)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StreamKind {
    /// Opened by the peer, which is still sending.
    Inbound,
    /// Opened by this node, which has not named a protocol yet.
    Opening,
    /// Carries this node's gossip.
    Gossip,
    /// Carries a request or response of this node.
    Other,
}

pub(super) struct ThrottledStream {
    inner: SubstreamBox,
    gate: ReadGate,
    kind: StreamKind,
}

impl ThrottledStream {
    fn report<T>(&self, progress: Poll<T>) -> Poll<T> {
        if self.kind == StreamKind::Gossip {
            self.gate.throttle.lock().on_gossip_stream(&self.gate.peer, &progress);
        }
        progress
    }

    fn on_write<T>(&self, progress: IoPoll<T>) -> IoPoll<T> {
        // The peer is blocking the negotiation, during which yamux would buffer all that it sends.
        if progress.is_pending()
            && (self.kind, self.gate.at) == (StreamKind::Inbound, PauseAt::Socket)
        {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        self.report(progress)
    }
}

impl Drop for ThrottledStream {
    fn drop(&mut self) {
        let _never_ready = self.report(Poll::<()>::Pending);
    }
}

impl AsyncRead for ThrottledStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> IoPoll<usize> {
        if (self.kind, self.gate.at) == (StreamKind::Inbound, PauseAt::Streams) {
            ready!(self.gate.poll_open(cx));
        }
        let progress = Pin::new(&mut self.inner).poll_read(cx, buf);
        match (self.kind, &progress) {
            (StreamKind::Inbound, Poll::Ready(Ok(0))) if !buf.is_empty() => {
                self.kind = StreamKind::Other
            }
            (StreamKind::Inbound, Poll::Ready(Ok(bytes))) => {
                self.gate.throttle.lock().on_read(&self.gate.peer, *bytes)
            }
            _ => {}
        }
        self.report(progress)
    }
}

impl AsyncWrite for ThrottledStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> IoPoll<usize> {
        if self.kind == StreamKind::Opening {
            let is_gossip = buf.split(|byte| *byte == b'/').any(|part| part == b"meshsub");
            self.kind = if is_gossip { StreamKind::Gossip } else { StreamKind::Other };
        }
        let progress = Pin::new(&mut self.inner).poll_write(cx, buf);
        self.on_write(progress)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll<()> {
        let progress = Pin::new(&mut self.inner).poll_flush(cx);
        self.on_write(progress)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll<()> {
        Pin::new(&mut self.inner).poll_close(cx)
    }
}
