//! Reads the body of a request, within limits on its size, memory and time.

use std::time::Duration;

use palisade_http::IncomingBody;

use crate::shared::error::{HttpRefusal, RefusalCode, Result};
use crate::shared::memory::Reservation;

const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// What is read before memory is reserved, so that merely announcing a large body takes none.
pub(super) const UNRESERVED_BYTES: usize = 16 << 10;

pub(super) async fn read(
    mut body: IncomingBody,
    bytes_max: usize,
    memory: &Reservation,
) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    // A chunked body announces no length, so it is assumed to be the longest allowed.
    let expected = body.remaining().unwrap_or(bytes_max);
    if expected > bytes_max {
        return Err(HttpRefusal::too_large(bytes_max));
    }
    read_beyond(&mut body, UNRESERVED_BYTES, &mut bytes).await?;
    if bytes.len() > UNRESERVED_BYTES {
        // The wait for memory is not the client's fault, so its connection must not count as stalled.
        body.pause();
        memory.add_body(expected).await?;
        bytes.reserve_exact(expected.saturating_sub(bytes.len()));
        read_beyond(&mut body, bytes_max, &mut bytes).await?;
    }
    memory.set(bytes.len());
    if bytes.len() > bytes_max { Err(HttpRefusal::too_large(bytes_max)) } else { Ok(bytes) }
}

/// Reads until the body ends, or `bytes` is longer than `length`.
async fn read_beyond(body: &mut IncomingBody, length: usize, bytes: &mut Vec<u8>) -> Result<()> {
    let read = async {
        while bytes.len() <= length {
            match body.next_piece().await {
                Ok(Some(piece)) => bytes.extend_from_slice(&piece),
                Ok(None) => break,
                Err(error) => return Err(HttpRefusal::new(RefusalCode::InvalidBody, error)),
            }
        }
        Ok(())
    };
    let read = tokio::time::timeout(BODY_TIMEOUT, read).await;
    read.map_err(|_| {
        HttpRefusal::new(RefusalCode::Timeout, "the body has not arrived within a minute")
    })?
}
