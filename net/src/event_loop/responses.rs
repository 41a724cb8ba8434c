//! Handles the events of libp2p's request-response behaviours: responses to our requests, and
//! failures. Requests from peers are passed on to [`super::inbound_requests`].

use std::io;

use libp2p::PeerId;
use libp2p::request_response::{self, InboundFailure, Message, OutboundFailure, OutboundRequestId};

use super::EventLoop;
use super::outbound_requests::{InFlight, RequestKind};
use crate::interface::event::{ChunkEvent, ConsensusEvent, FetchFailure, SnapshotEvent};
use crate::interface::event_queues::SendResult;
use crate::metrics::INBOUND;
use crate::penalties::peer_score::Offence;
use crate::requests::frame::Request;
use crate::requests::messages::{
    Hello, decode_blob_response, decode_block_response, decode_records, decode_sync_response,
    decode_tip, decode_voteset_response,
};
use crate::requests::request_protocol::RequestProtocol;
use crate::requests::wire::WireError;

impl EventLoop {
    pub(super) fn on_request_event(
        &mut self,
        protocol: RequestProtocol,
        event: request_response::Event<Request, Vec<u8>>,
    ) {
        match event {
            request_response::Event::Message { peer, message, .. } => match message {
                Message::Request { request, channel, .. } => {
                    self.on_request(protocol, peer, &request, channel);
                }
                Message::Response { request_id, response } => {
                    self.on_response(protocol, request_id, &response);
                }
            },
            request_response::Event::OutboundFailure { request_id, error, .. } => {
                self.on_outbound_failure(protocol, request_id, &error);
            }
            request_response::Event::InboundFailure { error, .. } => {
                self.on_inbound_failure(protocol, &error);
            }
            request_response::Event::ResponseSent { .. } => {
                self.metrics.count_request(protocol, "served");
            }
        }
    }

    /// Removes a request that has ended, and records its duration.
    fn take_in_flight(
        &mut self,
        protocol: RequestProtocol,
        id: OutboundRequestId,
    ) -> Option<InFlight> {
        let in_flight = self.in_flight.remove(&(protocol, id))?;
        let seconds = self.now().saturating_sub(in_flight.sent_at).as_secs_f64();
        self.metrics.request_seconds.with_label_values(&[protocol.name()]).observe(seconds);
        Some(in_flight)
    }

    fn on_response(&mut self, protocol: RequestProtocol, id: OutboundRequestId, bytes: &[u8]) {
        let Some(InFlight { peer, kind, .. }) = self.take_in_flight(protocol, id) else {
            return;
        };
        self.send_next_request(peer, protocol);
        self.metrics.count_bytes(INBOUND, bytes.len() as u64);
        let outcome = match self.deliver_response(peer, kind.clone(), bytes) {
            Ok(()) => "ok",
            Err(error) => {
                tracing::debug!(event = "broken_answer", %peer, protocol = protocol.name(), %error);
                self.penalize(peer, Offence::BrokenRequest, 1);
                self.fail_request(peer, kind, FetchFailure::Malformed);
                "broken"
            }
        };
        self.metrics.count_request(protocol, outcome);
    }

    /// Decodes a response, and handles it here or delivers it to the event queue of its consumer.
    fn deliver_response(
        &mut self,
        peer: PeerId,
        kind: RequestKind,
        bytes: &[u8],
    ) -> Result<(), WireError> {
        // Arms that queue no event return `Queued`, which only means that nothing was dropped.
        let sent = match kind {
            RequestKind::Hello => {
                let hello = Hello::decode(bytes)?;
                self.on_hello(peer, hello);
                // The peer has completed its handshake, so it accepts other requests.
                if self.peers.is_handshaked(&peer) {
                    self.request_records(peer);
                }
                SendResult::Queued
            }
            RequestKind::Status => {
                let tip = decode_tip(bytes)?;
                self.update_tip(peer, tip);
                SendResult::Queued
            }
            RequestKind::Voteset => {
                let envelopes = decode_voteset_response(bytes)?;
                self.validate_requested(peer, envelopes);
                SendResult::Queued
            }
            RequestKind::Peers => {
                self.on_records(decode_records(bytes)?)?;
                SendResult::Queued
            }
            RequestKind::Block { block } => {
                let bytes = decode_block_response(bytes)?;
                self.events.consensus(ConsensusEvent::Block { peer, block, bytes })
            }
            RequestKind::Sync { from } => {
                let blocks = decode_sync_response(bytes)?;
                self.events.consensus(ConsensusEvent::DecidedBlocks { peer, from, blocks })
            }
            RequestKind::Blob { request } => {
                let outcome = decode_blob_response(bytes)?.ok_or(FetchFailure::NotHeld);
                self.events.bulk(ChunkEvent { peer, request, outcome })
            }
            RequestKind::RelayedBlob { relay_id } => {
                match decode_blob_response(bytes)? {
                    Some(_) => self.on_relayed_blob(relay_id, peer, bytes.to_vec()),
                    None => self.on_relayed_blob_failure(relay_id, FetchFailure::NotHeld),
                }
                SendResult::Queued
            }
            RequestKind::Snapshot { from } => {
                self.events.snapshot(SnapshotEvent { peer, from, offer: Some(bytes.to_vec()) })
            }
        };
        if sent == SendResult::Dropped {
            tracing::debug!(event = "answer_dropped", %peer);
        }
        Ok(())
    }

    fn on_outbound_failure(
        &mut self,
        protocol: RequestProtocol,
        id: OutboundRequestId,
        error: &OutboundFailure,
    ) {
        let Some(InFlight { peer, kind, .. }) = self.take_in_flight(protocol, id) else {
            return;
        };
        self.send_next_request(peer, protocol);
        let outcome = match error {
            OutboundFailure::Timeout => "timeout",
            OutboundFailure::Io(error) if is_malformed(error) => {
                self.penalize(peer, Offence::BrokenRequest, 1);
                "broken"
            }
            _ => "failed",
        };
        self.metrics.count_request(protocol, outcome);
        tracing::debug!(event = "request_failed", %peer, protocol = protocol.name(), %error);
        match kind {
            RequestKind::Hello => self.on_hello_failure(peer, error),
            kind => self.fail_request(peer, kind, FetchFailure::NoAnswer),
        }
    }

    fn on_inbound_failure(&self, protocol: RequestProtocol, error: &InboundFailure) {
        match error {
            // We dropped the response channel on purpose. Refusals are counted where they happen.
            InboundFailure::ResponseOmission => {}
            InboundFailure::Timeout => self.metrics.count_request(protocol, "timeout"),
            _ => self.metrics.count_request(protocol, "failed"),
        }
    }
}

/// Whether the peer sent a malformed frame. Other I/O errors also happen with honest peers.
fn is_malformed(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData
}
