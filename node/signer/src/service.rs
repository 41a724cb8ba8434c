//! Answers one request at a time, so that no two can pass the watermark together.

use std::path::Path;

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::ChainId;
use palisade_protocol::keys::Signature;
use palisade_protocol::signed::Message as _;
use palisade_protocol::signing::{GuardError, Signable};
use palisade_protocol::units::Height;
use palisade_signer_link::tls::Identity;
use palisade_signer_link::wire::{Request, Response, Status, other_chain};

use crate::config::Config;
use crate::keys::{self, Keys};
use crate::metrics::Metrics;
use crate::sign_state::{self, Record, SignState};

pub(crate) struct Service {
    keys: Box<dyn Keys>,
    /// `None` while the signer has no chain.
    state: Option<(SignState, Record)>,
    metrics: Metrics,
}

impl Service {
    pub(crate) fn open(home: &Path, config: &Config, metrics: Metrics) -> Result<Self, Problem> {
        let open = |chain| {
            let (file, record) = (SignState::lock(home, chain)?, sign_state::read(home, chain)?);
            // The last process may have been killed before its write was durable.
            file.store(&record).map(|()| (file, record))
        };
        let state = config.chain.map(open).transpose()?;
        Ok(Self { state, keys: keys::open(home, config)?, metrics })
    }

    /// # Errors
    /// If the signer must exit: a write has failed, or the PIN is wrong.
    pub(crate) fn answer(&mut self, node: Identity, request: Request) -> Result<Response, Problem> {
        let response = match request {
            Request::Status => self.status().map(Response::Status),
            Request::Sign(chain, message) => self.sign(node, chain, message).map(Response::Signed),
        };
        self.metrics.height.set(i64::try_from(self.height().0).unwrap_or(i64::MAX));
        response.or_else(|problem| {
            if matches!(problem.code, ErrorCode::StorageFailed | ErrorCode::KeyPassword) {
                return Err(problem);
            }
            self.metrics.refusals.inc();
            tracing::warn!(%node, reason = problem.detail, "request_refused");
            Ok(Response::Refused { reason: problem.detail, remedy: problem.hint })
        })
    }

    fn chain(&self) -> Option<ChainId> {
        self.state.as_ref().map(|(file, _)| file.chain)
    }

    fn height(&self) -> Height {
        self.state.as_ref().map_or(Height::ZERO, |(_, record)| record.guard.watermark().height)
    }

    fn status(&mut self) -> Result<Status, Problem> {
        Ok(Status { chain: self.chain(), keys: self.keys.list()?, height: self.height() })
    }

    fn sign(
        &mut self,
        node: Identity,
        chain: ChainId,
        message: Signable,
    ) -> Result<Signature, Problem> {
        let (served, key) = (self.chain(), message.signer());
        let mut sign = || {
            let _timer = self.metrics.duration.start_timer();
            self.keys.sign(&key, &message.signing_digest(&chain))
        };
        let (file, record) = match &mut self.state {
            Some(state) if served == Some(chain) => state,
            // A founder proves its key before the genesis, and with it the chain's id, exists.
            None if matches!(message, Signable::Possession { .. }) => return sign(),
            _ => return Err(other_chain(served, chain)),
        };
        let Some(mark) = message.mark(&chain) else { return sign() };
        let admitted = record.guard.admit(node.0, mark, palisade_clock::wall()).map_err(explain)?;
        if let Some(signature) = admitted.stored() {
            return Ok(signature);
        }
        let signature = sign()?;
        *record = Record { guard: admitted.signed(signature), key: Some(key) };
        file.store(record)?;
        Ok(signature)
    }
}

fn explain(error: GuardError) -> Problem {
    Problem::new(ErrorCode::SignerRefused, error).hint(match error {
        GuardError::Watermark(_) => "The node votes again when the chain has passed the signer's watermark. Do not touch the sign-state.",
        GuardError::OtherNode { .. } => "Run only one node. After a replacement, the new one votes from the next height on.",
        GuardError::TooFarAhead { .. } => "If the chain has really reached that height, stop the signer, and run palisade-signer floor HEIGHT. Otherwise the node is compromised.",
    })
}
