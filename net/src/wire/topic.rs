//! Gossipsub topics. Their names on the wire are `/palisade/<chain id prefix>/<name>/1`.

use libp2p::gossipsub::{IdentTopic, TopicHash};
use palisade_protocol::digest::ChainId;
use palisade_protocol::envelope::EnvelopeKind;

/// A gossip topic. Each has its own queues, rate limits and share of the signature checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Topic {
    /// Votes, proposals and certificates.
    Consensus,
    /// Evidence of double signing.
    Evidence,
    /// Transactions that a validator's node signs with its session key, such as its
    /// reports. Their own topic protects them from a flood on [`Self::Tx`].
    ValidatorTx,
    /// Transactions signed by wallets.
    Tx,
}

impl Topic {
    /// All topics, the most urgent first.
    pub const ALL: [Self; 4] = [Self::Consensus, Self::Evidence, Self::ValidatorTx, Self::Tx];

    /// The name on the wire and in metrics. Peers and dashboards depend on it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Consensus => "cons",
            Self::Evidence => "evid",
            Self::ValidatorTx => "duty",
            Self::Tx => "tx",
        }
    }

    /// The position in [`Self::ALL`], for arrays with one entry for each topic.
    #[must_use]
    pub(crate) const fn index(self) -> usize {
        self as usize
    }
}

/// First eight hex digits of the chain id, for topic and protocol names. The handshake and every
/// signature contain the whole id.
pub(crate) fn chain_prefix(chain: &ChainId) -> String {
    let mut text = chain.to_string();
    text.truncate(8);
    text
}

/// The topics of one chain with their hashes.
#[derive(Clone, Debug)]
pub(crate) struct Topics {
    topics: [IdentTopic; 4],
    hashes: [TopicHash; 4],
}

impl Topics {
    pub(crate) fn new(chain: &ChainId) -> Self {
        let prefix = chain_prefix(chain);
        let topics = Topic::ALL
            .map(|topic| IdentTopic::new(format!("/palisade/{prefix}/{}/1", topic.name())));
        let hashes = topics.each_ref().map(IdentTopic::hash);
        Self { topics, hashes }
    }

    pub(crate) fn ident(&self, topic: Topic) -> &IdentTopic {
        &self.topics[topic.index()]
    }

    pub(crate) fn hash(&self, topic: Topic) -> &TopicHash {
        &self.hashes[topic.index()]
    }

    /// The topic with this hash; `None` if the hash belongs to no topic of this chain.
    pub(crate) fn find(&self, hash: &TopicHash) -> Option<Topic> {
        Topic::ALL.into_iter().find(|topic| self.hash(*topic) == hash)
    }
}

/// Maximal length of a gossip message. It leaves 16 KiB of headroom, because gossipsub applies the
/// RPC limit to its whole read buffer, and silently drops frames that arrive back to back and
/// exceed the limit together.
pub const PAYLOAD_BYTES_MAX: usize = 48 << 10;

/// The topic on which messages of this kind are published.
pub(crate) const fn topic_of(kind: EnvelopeKind) -> Topic {
    match kind {
        EnvelopeKind::Prevote
        | EnvelopeKind::Precommit
        | EnvelopeKind::Proposal
        | EnvelopeKind::Certificate => Topic::Consensus,
        EnvelopeKind::Pair => Topic::Evidence,
        EnvelopeKind::ValidatorTx => Topic::ValidatorTx,
        EnvelopeKind::Tx => Topic::Tx,
    }
}
