//! Length-prefixed frames of requests and responses.
//!
//! ```text
//! u32 length (big-endian) | that many bytes | end of stream
//! ```
//! A length above the limit of the protocol is refused before anything is allocated, and memory
//! grows only with the bytes received. Trailing bytes are refused.

use std::io;

use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use libp2p::StreamProtocol;
use libp2p::request_response::Codec;

use crate::wire::request_protocol::RequestProtocol;

/// What a sender can make this node allocate by announcing a length alone.
const FIRST_READ_BYTES: usize = 4 << 10;

/// A request as the codec reads it. A malformed frame is a variant rather than a read error,
/// because libp2p does not report requests that fail to decode, and we need to penalize their
/// senders.
#[derive(Debug)]
pub(crate) enum RequestFrame {
    Bytes(Vec<u8>),
    /// Only received, never sent.
    Malformed(FrameError),
}

/// A fault of a received frame. Peers are penalized for no other I/O error: the layers below report
/// `InvalidData` too, and a request that this node fails to write ends like a failed response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("a frame of {length} bytes, where at most {bytes_max} are allowed")]
    TooLong { length: u32, bytes_max: usize },
    #[error("bytes after the frame")]
    Trailing,
}

impl FrameError {
    pub(crate) fn find(error: &io::Error) -> Option<Self> {
        error.get_ref()?.downcast_ref().copied()
    }
}

impl From<FrameError> for io::Error {
    fn from(error: FrameError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Codec of one [`RequestProtocol`]; the contents are decoded in [`crate::wire::messages`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct FrameCodec(pub(crate) RequestProtocol);

impl Codec for FrameCodec {
    type Protocol = StreamProtocol;
    type Request = RequestFrame;
    type Response = Vec<u8>;

    async fn read_request<T>(&mut self, _: &StreamProtocol, io: &mut T) -> io::Result<RequestFrame>
    where
        T: AsyncRead + Unpin + Send,
    {
        match read_frame(io, self.0.request_bytes_max()).await {
            Ok(bytes) => Ok(RequestFrame::Bytes(bytes)),
            Err(error) => FrameError::find(&error).map(RequestFrame::Malformed).ok_or(error),
        }
    }

    async fn read_response<T>(&mut self, _: &StreamProtocol, io: &mut T) -> io::Result<Vec<u8>>
    where
        T: AsyncRead + Unpin + Send,
    {
        read_frame(io, self.0.response_bytes_max()).await
    }

    async fn write_request<T>(
        &mut self,
        _: &StreamProtocol,
        io: &mut T,
        request: RequestFrame,
    ) -> io::Result<()>
    where
        T: AsyncWrite + Unpin + Send,
    {
        match request {
            RequestFrame::Bytes(bytes) => write_frame(io, &bytes, self.0.request_bytes_max()).await,
            RequestFrame::Malformed(_) => {
                Err(io::Error::other("a malformed request is never sent"))
            }
        }
    }

    async fn write_response<T>(
        &mut self,
        _: &StreamProtocol,
        io: &mut T,
        response: Vec<u8>,
    ) -> io::Result<()>
    where
        T: AsyncWrite + Unpin + Send,
    {
        write_frame(io, &response, self.0.response_bytes_max()).await
    }
}

async fn read_frame<T>(io: &mut T, bytes_max: usize) -> io::Result<Vec<u8>>
where
    T: AsyncRead + Unpin + Send,
{
    let mut prefix = [0; 4];
    io.read_exact(&mut prefix).await?;
    let length = u32::from_be_bytes(prefix);
    let Some(end) = usize::try_from(length).ok().filter(|length| *length <= bytes_max) else {
        return Err(FrameError::TooLong { length, bytes_max }.into());
    };
    // The buffer grows only as the bytes arrive. `read_to_end` would clear its free part after each packet.
    let mut bytes = Vec::new();
    while bytes.len() < end {
        let start = bytes.len();
        bytes.resize(start.saturating_mul(2).max(FIRST_READ_BYTES).min(end), 0);
        io.read_exact(&mut bytes[start..]).await?;
    }
    if io.read(&mut [0]).await? != 0 {
        return Err(FrameError::Trailing.into());
    }
    Ok(bytes)
}

async fn write_frame<T>(io: &mut T, bytes: &[u8], bytes_max: usize) -> io::Result<()>
where
    T: AsyncWrite + Unpin + Send,
{
    let length = u32::try_from(bytes.len()).map_err(|_| io::Error::other("frame too long"))?;
    if bytes.len() > bytes_max {
        return Err(io::Error::other("frame above the limit"));
    }
    io.write_all(&length.to_be_bytes()).await?;
    io.write_all(bytes).await?;
    io.close().await
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;
    use futures::io::Cursor;

    use super::*;

    fn read(bytes: &[u8], bytes_max: usize) -> io::Result<Vec<u8>> {
        block_on(read_frame(&mut Cursor::new(bytes), bytes_max))
    }

    #[test]
    fn round_trip() {
        for protocol in RequestProtocol::ALL {
            let bytes = vec![7; protocol.request_bytes_max()];
            let mut wire = Cursor::new(Vec::new());
            block_on(write_frame(&mut wire, &bytes, protocol.request_bytes_max())).unwrap();
            assert_eq!(read(wire.get_ref(), protocol.request_bytes_max()).unwrap(), bytes);
        }
    }

    #[test]
    fn malformed_and_truncated_frames_have_different_error_kinds() {
        let kind = |bytes: &[u8]| read(bytes, 4).unwrap_err().kind();
        assert_eq!(kind(&[0x80, 0, 0, 0]), io::ErrorKind::InvalidData, "two gigabytes");
        assert_eq!(
            kind(&[0, 0, 0, 5, 1, 2, 3, 4, 5]),
            io::ErrorKind::InvalidData,
            "one byte above the limit"
        );
        assert_eq!(kind(&[0, 0, 0, 1, 1, 2]), io::ErrorKind::InvalidData, "trailing byte");
        assert_eq!(kind(&[0, 0, 0, 4, 1, 2, 3]), io::ErrorKind::UnexpectedEof, "cut short");
        assert_eq!(kind(&[0, 0]), io::ErrorKind::UnexpectedEof, "half a prefix");
    }

    #[test]
    fn only_a_received_frame_is_blamed_on_the_peer() {
        let received = read(&[0, 0, 0, 5], 4).unwrap_err();
        assert_eq!(
            FrameError::find(&received),
            Some(FrameError::TooLong { length: 5, bytes_max: 4 })
        );
        let own = block_on(write_frame(&mut Cursor::new(Vec::new()), &[0; 5], 4)).unwrap_err();
        assert_eq!(FrameError::find(&own), None);
        assert_eq!(FrameError::find(&io::ErrorKind::InvalidData.into()), None);
    }
}
