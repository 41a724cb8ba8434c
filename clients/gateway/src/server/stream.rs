//! [`PacedStream`]: lets actix see one request of a connection at a time.
//!
//! On its own, actix reads 128 KiB ahead, parses all requests in them, and buffers their responses whether
//! or not the client reads. Here, what a client sends ahead stays in the kernel.

use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use actix_web::rt::net::ActixStream;
use tokio::io::{AsyncBufRead as _, AsyncRead, AsyncWrite, BufReader, ReadBuf};

use super::connections::{Connection, Phase};

const HEAD_BYTES_MAX: usize = 16 << 10;
const HEAD_TOO_LARGE: &[u8] = b"HTTP/1.1 431 Request Header Fields Too Large\r\n\
    connection: close\r\ncontent-length: 0\r\n\r\n";

pub(super) struct PacedStream {
    stream: BufReader<Box<dyn ActixStream>>,
    pub(super) connection: Rc<Connection>,
    /// actix parses only after a read is pending, and the phase is out of date until then.
    must_yield: bool,
    has_unsent: bool,
}

impl PacedStream {
    pub(super) fn new(stream: Box<dyn ActixStream>, connection: Rc<Connection>) -> Self {
        Self { stream: BufReader::new(stream), connection, must_yield: false, has_unsent: false }
    }
}

/// The length up to the first blank line, where a head or a chunked body may end.
fn through_blank_line(bytes: &[u8]) -> usize {
    let start = bytes.iter().position(|byte| !b"\r\n".contains(byte)).unwrap_or(bytes.len());
    let is_end =
        |end: &usize| matches!(bytes[start..*end], [.., b'\n', b'\n'] | [.., b'\n', b'\r', b'\n']);
    (start..bytes.len()).find(is_end).unwrap_or(bytes.len())
}

impl AsyncRead for PacedStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { stream, connection, must_yield, has_unsent } = self.get_mut();
        if std::mem::take(must_yield) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        // The buffer is filled in every phase, so that a client that has left is noticed.
        let arrived = ready!(Pin::new(&mut *stream).poll_fill_buf(cx))?;
        let arrived = &arrived[..arrived.len().min(buffer.remaining())];
        let count = match (connection.phase(), connection.body_bytes_left.get()) {
            _ if arrived.is_empty() => return Poll::Ready(Ok(())),
            (Phase::Body, Some(left @ 1..)) => arrived.len().min(left),
            (Phase::Head | Phase::Body, _) if !*has_unsent => through_blank_line(arrived),
            _ => {
                connection.reader.register(cx.waker());
                return Poll::Pending;
            }
        };
        if connection.count(count) > HEAD_BYTES_MAX && connection.phase() == Phase::Head {
            // actix sees the end of the stream, and shuts it down.
            drop(Pin::new(stream).poll_write(cx, HEAD_TOO_LARGE));
            return Poll::Ready(Ok(()));
        }
        buffer.put_slice(&arrived[..count]);
        Pin::new(stream).consume(count);
        *must_yield = true;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for PacedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.has_unsent = true;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    /// actix flushes only when it has written all that it has buffered.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        if std::mem::take(&mut self.has_unsent) {
            self.connection.reader.wake();
        }
        Poll::Ready(Ok(()))
    }

    /// Closing with unread data resets the connection, and a client that was refused while it sent its
    /// body would lose the error (RFC 9112, section 9.6).
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.connection.phase() != Phase::Closing {
            ready!(Pin::new(&mut self.stream).poll_shutdown(cx))?;
            self.connection.enter(Phase::Closing);
        }
        while let count @ 1.. = ready!(Pin::new(&mut self.stream).poll_fill_buf(cx))?.len() {
            Pin::new(&mut self.stream).consume(count);
        }
        Poll::Ready(Ok(()))
    }
}
