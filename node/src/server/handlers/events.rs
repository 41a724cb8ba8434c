//! `GET /v1/events`: the events of committed blocks as a server-sent event stream.
//!
//! The id of an event is `<height>-<index in the block>`, and a client resumes with the
//! `Last-Event-ID` header. Events come from the node's in-memory feed of recent blocks. The stream
//! adds two notices of its own: `gap` if requested events have left the feed, and `behind` if the
//! client has seen a higher block than this node.
//!
//! A stream sleeps until a block is committed. Each event of the newest blocks is encoded at most
//! once, however many streams want it ([`FrameCache`]).

use std::collections::{BTreeSet, VecDeque};
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::stream;
use palisade_actors::feed::HeightEvents;
use palisade_api::events::{Behind, EventSchema, Gap};
use palisade_api::{ErrorCode, Problem};
use palisade_http::{Body, Bytes, ConnectionHandle};
use palisade_protocol::digest::Address;
use palisade_protocol::events::{Domain, Event};
use palisade_protocol::units::Height;
use palisade_storage::chain_index::EventId;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::watch;

use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;
use crate::server::response::{ApiResponse, ApiResult};

/// An idle stream gets a comment line this often, so that proxies keep the connection open.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// Size at which a part of the response is complete. The next is made when the client has read it.
/// A request on the same worker can wait for one part of every stream that catches up.
const PART_BYTES: usize = 1 << 10;
/// Number of blocks whose frames are cached. Streams that keep up read only the newest.
const CACHED_BLOCKS: usize = 4;

/// An event with its height and index, as the stream and the job routes show it.
pub(super) fn api_event(id: EventId, event: &Event) -> palisade_api::events::Event {
    let EventId { height, index } = id;
    palisade_api::events::Event { schema: EventSchema, height, index, fields: event.into() }
}

/// The lines `event` and `data` of a frame. Members are sorted by name, as in all responses.
fn frame(event: &str, data: &impl Serialize) -> String {
    // Converting fails only for maps with keys that are not text, which no frame has.
    let data = serde_json::to_value(data).unwrap_or_default();
    format!("event: {event}\ndata: {data}\n\n")
}

/// The frame of each event of a block, from the time when a stream first needs it.
type BlockFrames = Arc<[OnceLock<String>]>;

/// The frames of the newest blocks, shared by all streams.
#[derive(Debug, Default)]
pub(crate) struct FrameCache(Mutex<VecDeque<(Height, BlockFrames)>>);

impl FrameCache {
    /// The frames of a block. Those of an older block than the cached ones are not kept, so a slow
    /// reader displaces nothing.
    fn frames_for(&self, block: &HeightEvents) -> BlockFrames {
        let mut cached = self.0.lock();
        if let Some((_, frames)) = cached.iter().find(|(height, _)| *height == block.height) {
            return frames.clone();
        }
        let frames: BlockFrames = block.events.iter().map(|_| OnceLock::new()).collect();
        if cached.back().is_none_or(|(newest, _)| *newest < block.height) {
            if cached.len() == CACHED_BLOCKS {
                cached.pop_front();
            }
            cached.push_back((block.height, frames.clone()));
        }
        frames
    }
}

/// The events that a client has requested.
#[derive(Debug, Default)]
struct EventFilter {
    /// `None` for all domains.
    domains: Option<BTreeSet<Domain>>,
    client: Option<Address>,
}

impl EventFilter {
    fn from_request(request: &ApiRequest) -> Result<Self, Problem> {
        let bad = |text: String| Problem::new(ErrorCode::ApiBadRequest, text);
        let domain = |name: &str| {
            let known = Domain::ALL.into_iter().find(|domain| domain.name() == name);
            known.ok_or_else(|| bad(format!("unknown topic {name}")))
        };
        let topics = request.query.get("topics").filter(|text| !text.is_empty());
        let client = request.query.get("client").map(|text| text.parse::<Address>());
        Ok(Self {
            domains: topics.map(|topics| topics.split(',').map(domain).collect()).transpose()?,
            client: client.transpose().map_err(|error| bad(format!("?client: {error}")))?,
        })
    }

    fn admits(&self, event: &Event) -> bool {
        self.client.is_none_or(|client| event.client() == Some(client))
            && self.domains.as_ref().is_none_or(|domains| domains.contains(&event.domain()))
    }
}

/// Encodes the events of `blocks` from `next` on that pass the filter, until the text has
/// [`PART_BYTES`]. Advances `next` to the first event that was not looked at.
fn encode_part(
    blocks: &[HeightEvents],
    next: &mut EventId,
    filter: &EventFilter,
    cache: &FrameCache,
) -> String {
    let mut part = String::new();
    for block in blocks {
        let first = if block.height == next.height { next.index } else { 0 };
        let mut frames = None;
        for (at, (index, event)) in (0_u32..).zip(block.events.iter()).enumerate() {
            if index < first || !filter.admits(event) {
                continue;
            }
            let id = EventId { height: block.height, index };
            if part.len() >= PART_BYTES {
                *next = id;
                return part;
            }
            part += frames.get_or_insert_with(|| cache.frames_for(block))[at].get_or_init(|| {
                let frame = frame(event.domain().name(), &api_event(id, event));
                format!("id: {}-{index}\n{frame}", id.height)
            });
        }
        *next = EventId { height: block.height.next(), index: 0 };
    }
    part
}

/// The state of one client's stream.
struct EventStream {
    shared: Arc<ApiState>,
    heights: watch::Receiver<Height>,
    connection: ConnectionHandle,
    filter: EventFilter,
    /// The first event that was neither sent nor filtered out.
    next: EventId,
}

/// `GET /v1/events`: streams the events after `Last-Event-ID`, or only new events without that
/// header. `?topics` is a comma-separated list of the [`Domain`]s to include, and `?client` keeps
/// only the events whose [`Event::client`] it is.
pub(crate) fn stream(shared: &Arc<ApiState>, request: &ApiRequest) -> ApiResult {
    let filter = EventFilter::from_request(request)?;
    let heights = shared.node.feed().watch();
    let newest = shared.snapshot().height.max(*heights.borrow());
    let malformed =
        || Problem::new(ErrorCode::ApiBadRequest, "Last-Event-ID must be <height>-<index>");
    let last_seen = request.last_event_id.as_deref();
    let last_seen = last_seen.map(|text| parse_event_id(text).ok_or_else(malformed)).transpose()?;
    let next = match last_seen {
        // Height 0 has no events, so this id asks for everything that is stored.
        Some(id) if id.height == Height::ZERO => EventId { height: id.height.next(), index: 0 },
        Some(id) => EventId { index: id.index.saturating_add(1), ..id },
        None => EventId { height: newest.next(), index: 0 },
    };
    let unregistered = || Problem::new(ErrorCode::Internal, "the connection is not registered");
    let connection = request.connection.clone().ok_or_else(unregistered)?;
    connection.open_stream()?;
    let mut opening = ": palisade events\n\n".to_owned();
    // Such a client gets no events until this node catches up, which may never happen if the client
    // has followed another chain.
    if last_seen.is_some_and(|id| id.height > newest) {
        opening += &frame("behind", &Behind { newest });
    }
    let state = EventStream { shared: shared.clone(), heights, connection, filter, next };
    let body = stream::unfold((Some(opening), state), |(opening, mut state)| async move {
        let part = match opening {
            Some(opening) => opening,
            None => state.next_part().await?,
        };
        state.connection.sending();
        Some((Bytes::from(part), (None, state)))
    });
    Ok(ApiResponse::Events(Body::streaming(Box::pin(body))))
}

fn parse_event_id(text: &str) -> Option<EventId> {
    let (height, index) = text.split_once('-')?;
    Some(EventId { height: Height(height.parse().ok()?), index: index.parse().ok()? })
}

impl EventStream {
    /// The next part of the response; `None` if the node stops.
    async fn next_part(&mut self) -> Option<String> {
        // A client that catches up must leave the worker to the other connections between parts.
        tokio::task::yield_now().await;
        let mut keep_alive = pin!(tokio::time::sleep(KEEP_ALIVE_INTERVAL));
        loop {
            self.heights.borrow_and_update();
            let blocks = self.shared.node.feed().after(self.next.height.previous());
            if let Some(oldest) = blocks.first().filter(|block| block.height > self.next.height) {
                let gap = Gap { from: self.next.height, to: oldest.height.previous() };
                self.next = EventId { height: oldest.height, index: 0 };
                return Some(frame("gap", &gap));
            }
            let part = encode_part(&blocks, &mut self.next, &self.filter, &self.shared.frames);
            if !part.is_empty() {
                return Some(part);
            }
            tokio::select! {
                // The timer is polled first, so that a run of blocks without matching events cannot
                // delay the keep-alive comment.
                biased;
                () = &mut keep_alive => return Some(": still here\n\n".to_owned()),
                changed = self.heights.changed() => changed.ok()?,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::JobId;

    use super::*;

    const START: EventId = EventId { height: Height(1), index: 0 };

    /// A block that repeats three events: two for the clients 1 and 2, and one without a client.
    fn block(height: u64, repeats: usize) -> HeightEvents {
        let job = JobId::ZERO;
        let settled = |client| Event::Settled { job, client: Address([client; 20]) };
        let three = || [settled(1), settled(2), Event::Contested { job }];
        let events = std::iter::repeat_with(three).take(repeats).flatten().collect();
        HeightEvents { height: Height(height), events: Arc::new(events) }
    }

    fn ids(part: &str) -> Vec<&str> {
        part.lines().filter_map(|line| line.strip_prefix("id: ")).collect()
    }

    #[test]
    fn a_client_gets_only_the_events_of_its_jobs() {
        let blocks = [block(1, 2), block(2, 1)];
        let cache = FrameCache::default();
        let mut filter = EventFilter { client: Some(Address([2; 20])), domains: None };
        let mut next = EventId { index: 2, ..START };
        assert_eq!(ids(&encode_part(&blocks, &mut next, &filter, &cache)), ["1-4", "2-1"]);
        assert_eq!(next, EventId { height: Height(3), index: 0 });
        filter.domains = Some([Domain::Chain].into());
        assert_eq!(encode_part(&blocks, &mut { START }, &filter, &cache), "");
    }

    #[test]
    fn a_large_block_is_sent_in_parts_without_loss() {
        let blocks = [block(1, 400)];
        let cache = FrameCache::default();
        let mut next = START;
        let mut parts = Vec::new();
        while next.height == START.height {
            parts.push(encode_part(&blocks, &mut next, &EventFilter::default(), &cache));
        }
        assert!(parts.len() > 1 && parts.iter().all(|part| part.len() < PART_BYTES + 1_000));
        let expected: Vec<String> = (0..1_200).map(|index| format!("1-{index}")).collect();
        assert_eq!(ids(&parts.concat()), expected);
    }

    #[test]
    fn streams_share_the_frames_of_the_newest_blocks() {
        let cache = FrameCache::default();
        let is_shared = |height| {
            let block = block(height, 1);
            Arc::ptr_eq(&cache.frames_for(&block), &cache.frames_for(&block))
        };
        assert!((1..=5).all(is_shared));
        assert_eq!([1, 2, 5].map(is_shared), [false, true, true]);
    }

    #[test]
    fn event_ids_are_parsed() {
        assert_eq!(parse_event_id("12-3"), Some(EventId { height: Height(12), index: 3 }));
        for bad in ["", "12", "-1-2", "a-b", "1-2-3", "1-"] {
            assert_eq!(parse_event_id(bad), None, "{bad}");
        }
    }
}
