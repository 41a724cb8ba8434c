//! TLS with small buffers.
//!
//! rustls collects up to 64 KiB of an unfinished handshake message, also after the handshake. That
//! would be more than all other buffers of a connection together, so the socket appears to end when
//! rustls has read too much from it without producing plaintext.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, Join, ReadBuf, Take};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio_rustls::{TlsAcceptor, server};

/// More than a TLS record, and than a client's part of a handshake.
const UNPROCESSED_BYTES_MAX: u64 = 18 << 10;
const WRITE_BUFFER_BYTES: usize = 8 << 10;

pub(crate) struct TlsStream<'a>(server::TlsStream<Join<Take<ReadHalf<'a>>, WriteHalf<'a>>>);

impl<'a> TlsStream<'a> {
    /// Makes the handshake.
    pub(crate) async fn accept(
        acceptor: &TlsAcceptor,
        socket: &'a mut TcpStream,
    ) -> io::Result<Self> {
        let (reader, writer) = socket.split();
        let limited = tokio::io::join(reader.take(UNPROCESSED_BYTES_MAX), writer);
        let mut stream = Self(acceptor.accept(limited).await?);
        stream.0.get_mut().1.set_buffer_limit(Some(WRITE_BUFFER_BYTES));
        stream.renew_limit();
        Ok(stream)
    }

    pub(crate) fn client_certificate(&self) -> Option<CertificateDer<'static>> {
        self.0.get_ref().1.peer_certificates()?.first().cloned()
    }

    fn renew_limit(&mut self) {
        self.0.get_mut().0.reader_mut().set_limit(UNPROCESSED_BYTES_MAX);
    }
}

impl AsyncRead for TlsStream<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.0).poll_read(cx, buffer))?;
        // The read has completed, so rustls was not merely collecting a handshake message.
        self.renew_limit();
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TlsStream<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
