//! Rate limits for each peer and each signer, with their default values.
//!
//! The gossip filter and [`per_signer`] enforce the gossip limits, and the event loop enforces the
//! request limits. What exceeds a limit is dropped, and an unstaked peer is also muted for excess
//! gossip (`crate::penalties`). A message above the limit of its signer is
//! dropped, and the peer that forwarded it is not penalized.

pub(crate) mod per_signer;
pub(crate) mod seen_cache;
pub(crate) mod token_bucket;
pub(crate) mod unstaked_budget;

use std::time::Duration;

use palisade_protocol::limits::VALIDATORS_MAX;

use crate::wire::request_protocol::RequestProtocol;
use crate::wire::topic::Topic;

/// Parameters of a token bucket: `count` tokens are added in the time `per`, up to `burst`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    pub count: u32,
    pub per: Duration,
    pub burst: u32,
}

const SECOND: Duration = Duration::from_secs(1);
const KIB: u32 = 1 << 10;
const MIB: u32 = 1 << 20;

/// The consensus messages, or the reports, that one peer may send. A sentry or full node gets those
/// of all validators from one peer, and governance can enlarge the set while nodes run. So the rate
/// is that of the largest set: three messages of each validator at two heights a second.
const SET_MESSAGES: Rate = {
    #[expect(clippy::cast_possible_truncation, reason = "the set has a few hundred members")]
    let count = 3 * 2 * VALIDATORS_MAX as u32;
    Rate::per_second(count, 2 * count)
};

impl Rate {
    /// `count` tokens a second, up to `burst`.
    #[must_use]
    pub const fn per_second(count: u32, burst: u32) -> Self {
        Self { count, per: SECOND, burst }
    }

    /// A rate `factor` times as high.
    #[must_use]
    pub const fn times(self, factor: u32) -> Self {
        Self {
            count: self.count.saturating_mul(factor),
            per: self.per,
            burst: self.burst.saturating_mul(factor),
        }
    }

    /// The rate divided by `parts`, with a burst of at least one token.
    #[must_use]
    pub const fn part(self, parts: u32) -> Self {
        let parts = if parts == 0 { 1 } else { parts };
        let burst = self.burst / parts;
        Self {
            count: self.count,
            // The period grows instead, because a divided count could be rounded down to zero.
            per: self.per.saturating_mul(parts),
            burst: if burst == 0 { 1 } else { burst },
        }
    }

    /// The rate at which a node sends to peers that enforce `self`: four fifths of it, to leave a
    /// margin. Votes, proposals and this node's own certificates are sent regardless of this rate.
    #[must_use]
    pub const fn for_sender(self) -> Self {
        let burst = self.burst / 5 * 4;
        Self {
            count: self.count.saturating_mul(4),
            per: self.per.saturating_mul(5),
            burst: if burst == 0 { 1 } else { burst },
        }
    }
}

/// A response that is longer than the burst would never be sent.
const PUBLIC_BURST_MIN: u32 = 2_320 * KIB;
const _: () = assert!(RequestProtocol::Blob.response_bytes_max() <= PUBLIC_BURST_MIN as usize);
const _: () =
    assert!(RequestProtocol::Statements.response_bytes_max() <= PUBLIC_BURST_MIN as usize);

/// Percentages of the uplink: for the files that all validators together get, for the outputs among
/// them, and for all that unstaked peers get. The rest is left to consensus and gossip.
pub(crate) const FILES_PERCENT: u32 = 60;
pub(crate) const OUTPUTS_PERCENT: u32 = 30;
pub(crate) const UNSTAKED_PERCENT: u32 = 20;

/// A part of the uplink in bytes a second, with a burst that holds the longest output.
pub(crate) fn uplink_share(uplink_bytes_per_second: u32, percent: u32) -> Rate {
    // Divided first, because the product would overflow for an uplink of some tens of megabytes.
    let bytes = uplink_bytes_per_second / 100 * percent;
    Rate::per_second(bytes, bytes.max(percent * MIB))
}

/// The part of the uplink for models, snapshots and statements, which is within [`FILES_PERCENT`] and
/// leaves the rest of that to inputs and outputs. Its burst is short, because all validators ask for a
/// new model at once, and what the link cannot send would delay votes.
pub(crate) fn public_files_share(uplink_bytes_per_second: u32) -> Rate {
    let bytes = uplink_bytes_per_second / 2;
    Rate::per_second(bytes, bytes.max(PUBLIC_BURST_MIN))
}

/// Limits of one gossip topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicLimits {
    /// Messages from one peer.
    pub peer_messages: Rate,
    /// Bytes from one peer.
    pub peer_bytes: Rate,
    /// Messages of one signer, from all peers together.
    pub signer_messages: Rate,
}

/// Limits of one request protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestLimits {
    /// Requests from one peer.
    pub requests: Rate,
    /// Bytes of responses to one peer.
    pub response_bytes: Rate,
}

/// All rate limits. Operators can multiply some of them in `node.toml`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RateLimits {
    pub consensus: TopicLimits,
    pub evidence: TopicLimits,
    /// Limits of transactions signed with a validator's session key.
    pub validator_tx: TopicLimits,
    /// Limits of transactions signed by wallets. One account may fill every block if it pays.
    pub tx: TopicLimits,
    /// Transactions whose accounts cannot pay their fees, from one validator or from all unstaked peers.
    /// Further ones are ignored.
    /// The burst covers a new account that uses all its nonces before this node has the block
    /// that funded it.
    pub unpayable_txs: Rate,
    /// Applies only when an unstaked peer repeats its `Hello`.
    pub hello: RequestLimits,
    pub status: RequestLimits,
    pub voteset: RequestLimits,
    pub block: RequestLimits,
    pub sync: RequestLimits,
    pub blob: RequestLimits,
    pub peers: RequestLimits,
    pub snapshot: RequestLimits,
    /// Each message of a batch, and each 16 KiB of it, counts as a request.
    pub input: RequestLimits,
    pub output: RequestLimits,
    pub repair: RequestLimits,
    pub statements: RequestLimits,
    /// A peer that belongs to a validator may send this many times the requests of `blob`, `input`
    /// and `output`.
    pub validator_factor: u32,
    /// Maximum number of signature checks a second, for all topics together.
    pub verify_checks_per_second: u32,
}

impl Default for RateLimits {
    fn default() -> Self {
        // The arguments of `per_second` are the messages, requests or bytes a second, and the
        // burst.
        Self {
            consensus: TopicLimits {
                peer_messages: SET_MESSAGES,
                peer_bytes: Rate::per_second(MIB, 4 * MIB),
                signer_messages: Rate::per_second(20, 60),
            },
            evidence: TopicLimits {
                peer_messages: Rate::per_second(2, 10),
                peer_bytes: Rate::per_second(64 * KIB, 64 * KIB),
                signer_messages: Rate::per_second(1, 5),
            },
            validator_tx: TopicLimits {
                peer_messages: SET_MESSAGES,
                peer_bytes: Rate::per_second(4 * MIB, 8 * MIB),
                signer_messages: Rate::per_second(20, 30),
            },
            tx: TopicLimits {
                peer_messages: Rate::per_second(2_500, 5_000),
                peer_bytes: Rate::per_second(3 * MIB, 6 * MIB),
                signer_messages: Rate::per_second(2_500, 5_000),
            },
            unpayable_txs: Rate::per_second(100, 1_100),
            hello: RequestLimits {
                requests: Rate { count: 1, per: Duration::from_secs(10), burst: 2 },
                response_bytes: Rate::per_second(KIB, 15 * KIB),
            },
            status: RequestLimits {
                requests: Rate::per_second(1, 5),
                response_bytes: Rate::per_second(KIB, 4 * KIB),
            },
            voteset: RequestLimits {
                requests: Rate::per_second(20, 60),
                response_bytes: Rate::per_second(MIB, 4 * MIB),
            },
            block: RequestLimits {
                requests: Rate::per_second(8, 16),
                response_bytes: Rate::per_second(4 * MIB, 16 * MIB),
            },
            sync: RequestLimits {
                requests: Rate::per_second(4, 8),
                response_bytes: Rate::per_second(4 * MIB, 8 * MIB),
            },
            blob: RequestLimits {
                requests: Rate::per_second(32, 64),
                response_bytes: Rate::per_second(8 * MIB, 16 * MIB),
            },
            peers: RequestLimits {
                requests: Rate::per_second(1, 10),
                response_bytes: Rate::per_second(16 * KIB, 64 * KIB),
            },
            snapshot: RequestLimits {
                requests: Rate::per_second(8, 16),
                response_bytes: Rate::per_second(4 * MIB, 8 * MIB),
            },
            input: RequestLimits {
                requests: Rate::per_second(256, 512),
                response_bytes: Rate::per_second(KIB, KIB),
            },
            output: RequestLimits {
                requests: Rate::per_second(128, 256),
                response_bytes: Rate::per_second(32 * MIB, 64 * MIB),
            },
            repair: RequestLimits {
                requests: Rate::per_second(4, 8),
                response_bytes: Rate::per_second(256 * KIB, 512 * KIB),
            },
            statements: RequestLimits {
                requests: Rate::per_second(4, 8),
                response_bytes: Rate::per_second(4 * MIB, 8 * MIB),
            },
            validator_factor: 16,
            verify_checks_per_second: 8_000,
        }
    }
}

impl RateLimits {
    /// The limits of a topic.
    #[must_use]
    pub const fn topic(&self, topic: Topic) -> &TopicLimits {
        match topic {
            Topic::Consensus => &self.consensus,
            Topic::Evidence => &self.evidence,
            Topic::ValidatorTx => &self.validator_tx,
            Topic::Tx => &self.tx,
        }
    }

    /// The limits of a request protocol.
    #[must_use]
    pub const fn protocol(&self, protocol: RequestProtocol) -> &RequestLimits {
        match protocol {
            RequestProtocol::Hello => &self.hello,
            RequestProtocol::Status => &self.status,
            RequestProtocol::Voteset => &self.voteset,
            RequestProtocol::Block => &self.block,
            RequestProtocol::Sync => &self.sync,
            RequestProtocol::Blob => &self.blob,
            RequestProtocol::Peers => &self.peers,
            RequestProtocol::Snapshot => &self.snapshot,
            RequestProtocol::Input => &self.input,
            RequestProtocol::Output => &self.output,
            RequestProtocol::Repair => &self.repair,
            RequestProtocol::Statements => &self.statements,
        }
    }

    /// The limit on the requests of a peer that belongs to a validator.
    #[must_use]
    pub const fn validator_requests(&self, protocol: RequestProtocol) -> Rate {
        let factor = if protocol.carries_job_files() { self.validator_factor } else { 1 };
        self.protocol(protocol).requests.times(factor)
    }

    /// The limit on the bytes of models and snapshots for a peer that belongs to a validator. It grows
    /// with the uplink, and leaves a third of [`public_files_share`] to the other validators.
    pub(crate) fn validator_file_bytes(&self, uplink_bytes_per_second: u32) -> Rate {
        let least = self.blob.response_bytes;
        let bytes = uplink_bytes_per_second / 3;
        if bytes > least.count { Rate::per_second(bytes, bytes.max(least.burst)) } else { least }
    }

    /// Signature checks a second for one topic. Consensus messages are checked first.
    #[must_use]
    pub const fn verify_share(&self, topic: Topic) -> u32 {
        let twentieths = match topic {
            Topic::Consensus => 7,
            Topic::Evidence => 1,
            Topic::ValidatorTx => 4,
            Topic::Tx => 8,
        };
        let share = self.verify_checks_per_second / 20 * twentieths;
        if share == 0 { 1 } else { share }
    }
}
