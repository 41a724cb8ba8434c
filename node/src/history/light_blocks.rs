//! Serves what a [light client](palisade_protocol::light_client) needs to follow the chain: light
//! blocks, and records of the state with their proofs.

use palisade_actors::snapshot::ChainSnapshot;
use palisade_api::history::{StateProof, StateProofSchema};
use palisade_api::{ErrorCode, Problem};
use palisade_ledger::State;
use palisade_ledger::state_proof::ProvenRecord;
use palisade_protocol::codec::encode;
use palisade_protocol::light_client::LightBlock;
use palisade_protocol::units::Height;
use palisade_storage::light_blocks::{self, LightBlockError};

use super::ChainHistory;

/// The light block of the newest height, from memory.
pub(super) fn newest_light_block(snapshot: &ChainSnapshot) -> Option<LightBlock> {
    Some(LightBlock {
        header: snapshot.header?,
        certificate: snapshot.certificate.as_deref()?.clone(),
        next_set: snapshot.next_validator_set(),
    })
}

/// Proves a record under the state root of the newest header; `None` until the node has committed a
/// block since its start.
pub(crate) fn state_proof(
    snapshot: &ChainSnapshot,
    prove: impl FnOnce(&State) -> ProvenRecord,
) -> Option<StateProof> {
    let ProvenRecord { record, proof } = prove(snapshot.previous_state.as_ref()?);
    let light_block = newest_light_block(snapshot)?;
    Some(StateProof { schema: StateProofSchema, record, path: encode(&proof), light_block })
}

impl ChainHistory {
    /// As [`state_proof`], but waits for the first block after the start: a node starts with only its newest
    /// state, and no header has the root of that yet.
    pub(crate) async fn prove(
        &self,
        prove: impl FnOnce(&State) -> ProvenRecord,
    ) -> Result<StateProof, Problem> {
        let snapshot = self.wait_for_block(|snapshot| snapshot.previous_state.is_some()).await;
        snapshot.and_then(|snapshot| state_proof(&snapshot, prove)).ok_or_else(|| {
            Problem::new(ErrorCode::ApiNotReady, "it has committed no block since its start")
        })
    }

    /// The light block of a height. Reads from the disk, unless the height is the newest one.
    pub(crate) fn light_block(&self, height: Height) -> Result<LightBlock, Problem> {
        let snapshot = self.snapshot();
        if height > snapshot.height {
            return Err(self.no_block(height));
        }
        if height == snapshot.height
            && let Some(newest) = newest_light_block(&snapshot)
        {
            return Ok(newest);
        }
        light_blocks::light_block(&self.storage, height).map_err(|error| self.block_problem(error))
    }

    pub(super) fn block_problem(&self, error: LightBlockError) -> Problem {
        match error {
            LightBlockError::BlockMissing { height } | LightBlockError::IndexBehind { height } => {
                self.not_stored(height)
            }
            other => Problem::new(ErrorCode::Internal, other),
        }
    }
}
