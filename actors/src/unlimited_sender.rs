//! Implements [`ByzantineSender`], through which a byzantine profile (deliberate misbehaviour on a
//! test network) sends its messages. `publish_txs` bypasses the outgoing rate limits of an honest
//! node; `publish` takes the usual path.

use palisade_net::{CommandError, NetHandle};
use palisade_protocol::codec::encode;
use palisade_protocol::envelope::{EnvelopeKind, seal_tx};
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::Tx;

use crate::byzantine::{ByzantineSender, OutgoingConsensus};
use crate::network::sender::NetworkSender;

#[derive(Debug)]
pub(crate) struct UnlimitedSender {
    pub(crate) net: NetHandle,
    pub(crate) network: NetworkSender,
}

impl UnlimitedSender {
    /// Without the feature `byzantine`, the rate limits still apply.
    #[cfg(not(feature = "byzantine"))]
    fn publish_sealed(&self, envelopes: &[Vec<u8>]) -> Result<(), CommandError> {
        envelopes
            .iter()
            .try_for_each(|bytes| self.net.publish(palisade_net::Topic::Tx, bytes.clone()))
    }

    #[cfg(feature = "byzantine")]
    fn publish_sealed(&self, envelopes: &[Vec<u8>]) -> Result<(), CommandError> {
        self.net.publish_unpaced(envelopes)
    }
}

impl ByzantineSender for UnlimitedSender {
    fn publish_txs(&self, txs: &[Signed<Tx>]) {
        let seal = |Signed { message, signature }: &Signed<Tx>| {
            seal_tx(
                EnvelopeKind::Tx,
                &encode(message),
                message.signer,
                message.valid_until,
                signature,
            )
        };
        // If the queue of the network is full, the message is lost.
        let _dropped = self.publish_sealed(&Vec::from_iter(txs.iter().map(seal)));
    }

    fn publish(&self, message: OutgoingConsensus) {
        self.network.broadcast(&message);
    }
}
