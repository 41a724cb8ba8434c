//! Answers one request at a time, so that no two can pass the watermark together.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_clock::Deadline;
use palisade_protocol::digest::{ChainId, Digest};
use palisade_protocol::keys::Signature;
use palisade_protocol::signed::Message as _;
use palisade_protocol::signing::{GuardError, SignRefused, Signable};
use palisade_protocol::units::Height;
use palisade_signer_link::tls::Identity;
use palisade_signer_link::wire::{
    SignerInfo, SignerRefusal, SignerRequest, SignerResponse, other_chain,
};

use crate::config::Config;
use crate::keys::{self, KeyBackend};
use crate::metrics::Metrics;
use crate::sign_state::{self, SignRecord, SignRecordFile};

/// How long a node's status shows that its last vote was refused.
const REFUSAL_KEPT: Duration = Duration::from_secs(60);
/// The end of every hint whose cause may be a thief. The signer does not know the chain's height, so only the
/// operator can tell.
pub(crate) const AFTER_BREAK_IN: &str = "assume a break-in at the node. Never lower the watermark or delete the sign-state, because the key could then sign twice. Set up a new signer home and key: docs/operations/signer.md#after-a-break-in.";

pub(crate) struct SigningService {
    keys: Box<dyn KeyBackend>,
    /// `None` while the signer has no chain.
    state: Option<(SignRecordFile, SignRecord)>,
    /// The nodes whose last vote was refused.
    refusals: BTreeMap<Digest, (SignerRefusal, Deadline)>,
    metrics: Metrics,
}

impl SigningService {
    pub(crate) fn open(home: &Path, config: &Config, metrics: Metrics) -> Result<Self, Problem> {
        let open = |chain| {
            let file = SignRecordFile::lock(home, chain)?;
            let record = sign_state::read(home, chain)?;
            // The last process may have been killed before its write was durable.
            file.store(&record).map(|()| (file, record))
        };
        let state = config.chain.map(open).transpose()?;
        Ok(Self { state, keys: keys::open(home, config)?, refusals: BTreeMap::new(), metrics })
    }

    /// # Errors
    /// If the signer must exit: a write has failed, or the PIN is wrong.
    pub(crate) fn answer(
        &mut self,
        node: Identity,
        request: SignerRequest,
    ) -> Result<SignerResponse, Problem> {
        self.refusals.retain(|_, (_, expiry)| !expiry.passed());
        let is_vote =
            matches!(request, SignerRequest::Sign(_, message) if message.point().is_some());
        // Only another vote clears a refusal. The status request that is meant to show it must not.
        let earlier = if is_vote { self.refusals.remove(&node.0) } else { None };
        let response = match request {
            SignerRequest::Status => self.status(node).map(SignerResponse::Status),
            SignerRequest::Sign(chain, message) => {
                self.sign(node, chain, message).map(SignerResponse::Signed)
            }
        };
        self.metrics.height.set(i64::try_from(self.height().0).unwrap_or(i64::MAX));
        response.or_else(|problem| {
            // After a failed write, the watermark in memory may be ahead of the one on disk, and a
            // repeated request would get the stored signature although it is not durable.
            if matches!(problem.code, ErrorCode::StorageFailed | ErrorCode::KeyPassword) {
                return Err(problem);
            }
            self.metrics.refusals.inc();
            let refusal = SignerRefusal { reason: problem.detail, remedy: problem.hint };
            // The reason names the height, so it differs each time. Comparing the remedy logs a
            // lasting cause only once.
            if earlier.is_none_or(|(earlier, _)| earlier.remedy != refusal.remedy) {
                tracing::warn!(%node, reason = refusal.reason, remedy = refusal.remedy, "request_refused");
            }
            if is_vote {
                self.refusals.insert(node.0, (refusal.clone(), Deadline::after(REFUSAL_KEPT)));
            }
            Ok(SignerResponse::Refused(refusal))
        })
    }

    fn chain(&self) -> Option<ChainId> {
        self.state.as_ref().map(|(file, _)| file.chain)
    }

    fn height(&self) -> Height {
        self.state.as_ref().map_or(Height::ZERO, |(_, record)| record.guard.watermark().height)
    }

    fn status(&mut self, node: Identity) -> Result<SignerInfo, Problem> {
        Ok(SignerInfo {
            chain: self.chain(),
            keys: self.keys.list()?,
            height: self.height(),
            voting: self.state.as_ref().and_then(|(_, record)| record.keys.first().copied()),
            refusal: self.refusals.get(&node.0).map(|(refusal, _)| refusal.clone()),
        })
    }

    fn sign(
        &mut self,
        node: Identity,
        chain: ChainId,
        message: Signable,
    ) -> Result<Signature, Problem> {
        let served = self.chain();
        let key = message.signer();
        let mut sign = || {
            let _timer = self.metrics.duration.start_timer();
            self.keys.sign(&key, &message.signing_digest(&chain))
        };
        let (file, record) = match &mut self.state {
            Some(state) if served == Some(chain) => state,
            // A founder proves its key before the genesis, and with it the chain's id, exists.
            None if matches!(message, Signable::Possession { .. }) => return sign(),
            // The watermark protects only the chain that it belongs to.
            _ => return Err(other_chain(served, chain)),
        };
        // A message without a position in consensus cannot conflict with a vote.
        let Some(mark) = message.mark(&chain) else { return sign() };
        let admitted = record.guard.admit(node.0, mark, palisade_clock::wall());
        let admitted = admitted.map_err(|error| explain(error, record.voted))?;
        // A node that has lost the answer asks again, and gets the same signature.
        if let Some(signature) = admitted.stored() {
            return Ok(signature);
        }
        // The key signs first, so a token that fails leaves the watermark where it was. The
        // signature stays in this process until the record is durable.
        let signature = sign()?;
        record.add_vote(key, admitted.signed(signature));
        file.store(record)?;
        Ok(signature)
    }
}

/// `voted` is the height of the last vote. Only that tells a floor from a vote, because a thief can ask for a
/// vote at the very point that a floor has.
fn explain(error: GuardError, voted: Height) -> Problem {
    let hint = match error {
        GuardError::Watermark(SignRefused { requested, .. }) if requested.height < voted => {
            format!(
                "The key has voted at a later height. If the chain has reached that, the node votes again when it has caught up. Otherwise {AFTER_BREAK_IN}"
            )
        }
        GuardError::Watermark(SignRefused { requested, last }) if last.height > voted => {
            let reason =
                format!("refused to sign at {requested}: the floor is at height {}", last.height);
            return Problem::new(ErrorCode::SignerRefused, reason).hint("The node votes when the chain has passed the floor. If that was mistyped, stop the signer, and run palisade-signer floor HEIGHT --lower.");
        }
        GuardError::Watermark(_) => format!(
            "The node votes again at the next height. If this recurs at every height, {AFTER_BREAK_IN}"
        ),
        GuardError::OtherNode { .. } => {
            "Run only one node. After a replacement, the new one votes from the next height on."
                .to_owned()
        }
        GuardError::TooFarAhead { .. } => format!(
            "If the chain has really reached that height, stop the signer, and run palisade-signer floor HEIGHT. Otherwise {AFTER_BREAK_IN}"
        ),
    };
    Problem::new(ErrorCode::SignerRefused, error).hint(hint)
}
