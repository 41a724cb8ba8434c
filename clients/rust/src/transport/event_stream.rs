//! Reads `GET /v1/events`, a stream of server-sent events, with limits on time and size.

use std::io::{BufRead, BufReader, Read as _};
use std::time::Duration;

use palisade_api::endpoints::{Endpoint as _, StreamEvents};
use palisade_api::events::Event;
use palisade_protocol::units::Height;

use super::Transport;
use super::response::{parse_problem, read_body};
use crate::error::Result;

/// A stream is closed after this time without a byte. Nodes send a comment every 15 s.
const SILENCE_MAX: Duration = Duration::from_secs(35);
/// A stream is closed at a longer line. The events of a client's jobs have under 1 KiB.
const LINE_BYTES_MAX: u64 = 16 << 10;

impl Transport {
    /// Opens the stream of events that match a query such as `topics=jobs`, after the event with
    /// this height and index. It has an item for each line, so that the caller can stop at any of
    /// them: `None` for a line that is not an event. It ends with the connection.
    pub fn events(
        &self,
        query: &str,
        (height, index): (Height, u32),
    ) -> Result<impl Iterator<Item = Option<Event>> + use<>> {
        let url = format!("{}{}?{query}", self.url(), StreamEvents::PATH);
        let position = self.position();
        let request = self
            .watch
            .agent(position)
            .get(url)
            .header("last-event-id", format!("{height}-{index}"));
        let request = request
            .config()
            .timeout_recv_response(Some(self.timeouts().answer))
            .timeout_per_read(Some(SILENCE_MAX))
            .build();
        let response = request.call().map_err(|error| self.transport_problem(position, &error))?;
        match response.status().as_u16() {
            200 => Ok(parse_lines(BufReader::new(response.into_body().into_reader()))),
            status => {
                let body = read_body(response, self.response_bytes_max)?;
                Err(parse_problem(status, &body, self.url()))
            }
        }
    }
}

fn parse_lines(mut reader: impl BufRead) -> impl Iterator<Item = Option<Event>> {
    std::iter::from_fn(move || {
        let mut line = Vec::new();
        reader.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line).ok()?;
        let data = line.strip_suffix(b"\n")?.strip_prefix(b"data:");
        Some(data.and_then(|data| serde_json::from_slice(data).ok()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_line_ends_the_stream() {
        let stream = (&b": comment\ndata: {}\n"[..]).chain(std::io::repeat(b'x'));
        assert_eq!(parse_lines(BufReader::new(stream)).collect::<Vec<_>>(), [None, None]);
    }
}
