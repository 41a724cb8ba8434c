//! `GET /v1/events`: the events of committed blocks as a server-sent event stream.
//!
//! The id of an event is `<height>-<index in the block>`, and a client resumes with the
//! `Last-Event-ID` header. Events come from the node's in-memory feed of recent blocks. The stream
//! adds two notices of its own: `gap` if requested events have left the feed, and `behind` if the
//! client has seen a higher block than this node.

use std::collections::{BTreeSet, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use actix_web::HttpResponse;
use actix_web::web::Bytes;
use api::events::{Behind, EventSchema, Gap};
use api::{ErrorCode, Problem};
use futures::stream;
use protocol::events::{Domain, Event};
use protocol::units::Height;
use serde::Serialize;
use storage::chain_index::EventId;
use tokio::sync::watch;

use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;
use crate::server::response::{ApiResponse, ApiResult};
use crate::server::transport::connections::{ConnectionHandle, StreamOwner};

/// An idle stream gets a comment line this often, so that proxies keep the connection open.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// No further block is encoded for a client while this many events wait in its queue.
const QUEUED_MAX: usize = 256;

/// An event with its height and index, as the stream and the job routes show it.
pub(super) fn api_event(id: EventId, event: &Event) -> api::events::Event {
    let EventId { height, index } = id;
    api::events::Event { schema: EventSchema, height, index, fields: event.into() }
}

/// The lines `event` and `data` of a frame. Members are sorted by name, as in all responses.
fn frame(event: &str, data: &impl Serialize) -> String {
    // Converting fails only for maps with keys that are not text, which no frame has.
    let data = serde_json::to_value(data).unwrap_or_default();
    format!("event: {event}\ndata: {data}\n\n")
}

/// The state of one client's stream.
struct EventStream {
    shared: Arc<ApiState>,
    heights: watch::Receiver<Height>,
    connection: ConnectionHandle,
    /// The event categories that the client has requested; `None` for all of them.
    domains: Option<BTreeSet<&'static str>>,
    /// All events up to this height have been queued or sent.
    queued_height: Height,
    /// Number of events at the next height that the client received before it reconnected.
    skip: u32,
    queue: VecDeque<Bytes>,
}

/// `GET /v1/events`: streams the events after `Last-Event-ID`, or only new events without that
/// header. `?topics` is a comma-separated list of the [`Domain`]s to include.
pub(crate) fn stream(shared: &Arc<ApiState>, request: &ApiRequest) -> ApiResult {
    let domains = requested_domains(request)?;
    let heights = shared.node.feed().watch();
    let newest = shared.snapshot().height.max(*heights.borrow());
    let last_seen = request.last_event_id.as_deref().map(parse_event_id);
    let (queued_height, skip) = match last_seen {
        // Height 0 has no events, so this id asks for everything that is stored.
        Some(Some(id)) if id.height == Height::ZERO => (Height::ZERO, 0),
        Some(Some(id)) => (id.height.previous(), id.index.saturating_add(1)),
        Some(None) => {
            return Err(Problem::new(
                ErrorCode::ApiBadRequest,
                "Last-Event-ID must be <height>-<index>",
            ));
        }
        None => (newest, 0),
    };
    let unregistered = || Problem::new(ErrorCode::Internal, "the connection is not registered");
    let connection = request.connection.clone().zip(request.client);
    let (connection, client) = connection.ok_or_else(unregistered)?;
    let account = request.caller.account().map(StreamOwner::Account);
    connection.open_stream(account.unwrap_or_else(|| StreamOwner::network(client)))?;
    let mut state = EventStream {
        heights,
        shared: shared.clone(),
        connection,
        domains,
        queued_height,
        skip,
        queue: VecDeque::from([Bytes::from_static(b": palisade events\n\n")]),
    };
    state.skip_gap();
    if let Some(Some(id)) = last_seen
        && id.height > newest
    {
        state.report_behind(newest);
    }
    let body = stream::unfold(state, |mut state| async move {
        let next = state.next().await?;
        state.connection.sending();
        Some((Ok::<_, actix_web::Error>(next), state))
    });
    let response = HttpResponse::Ok()
        .content_type("text/event-stream")
        .insert_header(("cache-control", "no-store"))
        .streaming(body);
    Ok(ApiResponse::Stream(response))
}

fn requested_domains(request: &ApiRequest) -> Result<Option<BTreeSet<&'static str>>, Problem> {
    let Some(topics) = request.query.get("topics").filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    let domain = |name: &str| {
        let known = Domain::ALL.iter().map(|domain| domain.name()).find(|known| *known == name);
        known.ok_or_else(|| Problem::new(ErrorCode::ApiBadRequest, format!("unknown topic {name}")))
    };
    topics.split(',').map(domain).collect::<Result<_, _>>().map(Some)
}

fn parse_event_id(text: &str) -> Option<EventId> {
    let (height, index) = text.split_once('-')?;
    Some(EventId { height: Height(height.parse().ok()?), index: index.parse().ok()? })
}

impl EventStream {
    /// Skips the heights that have left the feed, and queues a `gap` event with their range.
    fn skip_gap(&mut self) {
        let Some(oldest) = self.shared.node.feed().oldest() else {
            return;
        };
        if self.queued_height.next() < oldest {
            let gap = Gap { from: self.queued_height.next(), to: oldest.previous() };
            self.queue.push_back(Bytes::from(frame("gap", &gap)));
            self.queued_height = oldest.previous();
            self.skip = 0;
        }
    }

    /// Queues a `behind` event for a client that has seen a later block than `newest`. Such a
    /// client gets no events until this node catches up, which may never happen if the client has
    /// followed another chain.
    fn report_behind(&mut self, newest: Height) {
        self.queue.push_back(Bytes::from(frame("behind", &Behind { newest })));
    }

    /// The next part of the response; `None` if the node stops.
    async fn next(&mut self) -> Option<Bytes> {
        let mut keep_alive = pin!(tokio::time::sleep(KEEP_ALIVE_INTERVAL));
        loop {
            if let Some(bytes) = self.queue.pop_front() {
                return Some(bytes);
            }
            self.heights.borrow_and_update();
            self.queue_events();
            if !self.queue.is_empty() {
                continue;
            }
            tokio::select! {
                // The timer is polled first, so that a run of blocks without matching events cannot
                // delay the keep-alive comment.
                biased;
                () = &mut keep_alive => return Some(Bytes::from_static(b": still here\n\n")),
                changed = self.heights.changed() => changed.ok()?,
            }
        }
    }

    /// Encodes the stored events that follow [`Self::queued_height`].
    fn queue_events(&mut self) {
        self.skip_gap();
        for entry in self.shared.node.feed().after(self.queued_height) {
            if self.queue.len() >= QUEUED_MAX {
                return;
            }
            for (index, event) in (0_u32..).zip(entry.events.iter()) {
                let domain = event.domain().name();
                let wanted = self.domains.as_ref().is_none_or(|wanted| wanted.contains(domain));
                if wanted && index >= self.skip {
                    let id = EventId { height: entry.height, index };
                    let frame = frame(domain, &api_event(id, event));
                    self.queue
                        .push_back(Bytes::from(format!("id: {}-{index}\n{frame}", id.height)));
                }
            }
            self.queued_height = entry.height;
            self.skip = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_ids_are_parsed() {
        assert_eq!(parse_event_id("12-3"), Some(EventId { height: Height(12), index: 3 }));
        for bad in ["", "12", "-1-2", "a-b", "1-2-3", "1-"] {
            assert_eq!(parse_event_id(bad), None, "{bad}");
        }
    }
}
