//! Queues the input messages for each peer, and sends them in batches. A message leaves at once if a
//! stream is free, so batches form only under load, and two streams suffice for any number of jobs.

use std::collections::{HashMap, VecDeque};

use libp2p::PeerId;
use palisade_protocol::codec::encode;

use super::outbound::OutboundRequests;
use crate::connections::Connections;
use crate::wire::LENGTH_BYTES;
use crate::wire::messages::{BATCH_MESSAGES_MAX, InputMessage, batch_tokens};
use crate::wire::request_protocol::RequestProtocol;

/// Maximal length of the messages that wait for one peer. Further ones are dropped: a seat that
/// lacks its input asks for it.
const PEER_BYTES_MAX: usize = 4 << 20;
/// The same for all peers together.
const BYTES_MAX: usize = 32 << 20;

#[derive(Debug, Default)]
struct InputQueue {
    messages: VecDeque<Vec<u8>>,
    bytes: usize,
}

impl InputQueue {
    /// Number of messages in the next batch, and its length.
    fn next_batch(&self) -> (usize, usize) {
        let mut count = 0;
        let mut bytes = LENGTH_BYTES;
        for message in self.messages.iter().take(BATCH_MESSAGES_MAX) {
            if bytes + message.len() > RequestProtocol::Input.request_bytes_max() {
                break;
            }
            count += 1;
            bytes += message.len();
        }
        (count, bytes)
    }

    fn take_batch(&mut self, count: usize) -> Vec<u8> {
        let mut batch = encode(&(count as u64));
        for message in self.messages.drain(..count) {
            self.bytes -= message.len();
            batch.extend_from_slice(&message);
        }
        batch
    }
}

/// The messages that wait, by peer. No queue is empty.
#[derive(Debug, Default)]
pub(crate) struct InputBatches(HashMap<PeerId, InputQueue>);

impl InputBatches {
    /// Returns false if the message was dropped.
    pub(crate) fn add(&mut self, peer: PeerId, message: &InputMessage) -> bool {
        let message = encode(&message);
        let total: usize = self.0.values().map(|queue| queue.bytes).sum();
        let queued = self.0.get(&peer).map_or(0, |queue| queue.bytes);
        let fits = LENGTH_BYTES + message.len() <= RequestProtocol::Input.request_bytes_max()
            && queued + message.len() <= PEER_BYTES_MAX
            && total + message.len() <= BYTES_MAX;
        if fits {
            let queue = self.0.entry(peer).or_default();
            queue.bytes += message.len();
            queue.messages.push_back(message);
        }
        fits
    }

    /// Sends as many batches as the free streams and the rate limits allow.
    pub(crate) fn send(&mut self, connections: &mut Connections, outbound: &mut OutboundRequests) {
        self.0.retain(|peer, queue| {
            if !connections.peers().is_mutual(peer) {
                return false;
            }
            while !queue.messages.is_empty() {
                let (count, bytes) = queue.next_batch();
                if !outbound.may_send_inputs(*peer, batch_tokens(count, bytes)) {
                    return true;
                }
                outbound.send_inputs(connections, *peer, queue.take_batch(count));
            }
            false
        });
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::{JobId, ValidatorId};

    use super::*;
    use crate::wire::messages::{InputPush, decode_input_batch};

    #[test]
    fn queues_and_batches_are_bounded() {
        let message = InputMessage::Push(InputPush {
            job: JobId::ZERO,
            validator: ValidatorId::ZERO,
            tx: Vec::new(),
            manifest: Vec::new(),
            bundle: vec![1; 60 << 10],
        });
        let mut batches = InputBatches::default();
        let mut fill = |peer| (0..100).filter(|_| batches.add(peer, &message)).count();
        let first = PeerId::random();
        assert_eq!(fill(first), PEER_BYTES_MAX / encode(&message).len());
        let others: usize = (0..10).map(|_| fill(PeerId::random())).sum();
        assert_eq!(others + 68, BYTES_MAX / encode(&message).len());
        let queue = batches.0.get_mut(&first).unwrap();
        let (count, bytes) = queue.next_batch();
        let batch = queue.take_batch(count);
        assert_eq!((batch.len(), decode_input_batch(&batch)), (bytes, Ok(vec![message; 4])));
    }
}
