//! The chain's current parameters. Proposals can change prices and limits, so the client asks a
//! node, and requires a proof for values that differ from the genesis.

use std::sync::Arc;
use std::time::Duration;

use palisade_api::chain::ChainParams;
use palisade_api::history::StateProof;
use palisade_clock::Deadline;
use palisade_ledger::state_proof::verify_params;
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::params::Params;

use crate::client::Client;
use crate::error::Result;
use crate::transport::{Transport, faulty_node};

/// Time for which the parameters are used without asking again.
const PARAMS_AGE_MAX: Duration = Duration::from_secs(10);

impl Client {
    /// The chain's parameters: those of the genesis, with the changes that a certified header proves. A node
    /// can withhold a change, with the effect that the chain refuses the job.
    ///
    /// # Errors
    /// As [`faulty_node`] if the node names values that it cannot prove.
    pub fn params(&self) -> Result<Params> {
        let known = match &*self.params.last.lock() {
            Some((params, until)) if !until.passed() => return Ok(params.clone()),
            Some((params, _)) => params.clone(),
            None => self.genesis.params.clone(),
        };
        let answer = {
            let mut asking = self.params.asking.lock();
            let answer = asking.upgrade().filter(|it| it.get().is_none()).unwrap_or_default();
            *asking = Arc::downgrade(&answer);
            answer
        };
        let ask = || {
            let params =
                self.transport.on_any_ready_node(|node| self.params_at(node, known.clone()))?;
            *self.params.last.lock() = Some((params.clone(), Deadline::after(PARAMS_AGE_MAX)));
            Ok(params)
        };
        answer.get_or_init(ask).clone()
    }

    fn params_at(&self, node: &Transport, mut params: Params) -> Result<Params> {
        let deadline = self.next_header_deadline();
        loop {
            let claim = node.params()?;
            // A claim that agrees with what is known needs no proof.
            if difference(&claim, &params).is_some()
                && let Some(proof) = &claim.proof
            {
                match self.follow_through(node, &proof.light_block) {
                    Ok(()) => params = self.params_in(proof)?,
                    Err(_) => drop(self.catch_up()?),
                }
            }
            let Some(name) = difference(&claim, &params) else {
                return Ok(params);
            };
            if deadline.passed() {
                return Err(faulty_node(format!(
                    "the node cannot prove its value of the parameter {name}"
                )));
            }
            // A change in the newest block can be proven only with the next header.
            std::thread::sleep(self.time_of_blocks(1));
        }
    }

    /// The parameters under a header that has been verified.
    fn params_in(&self, proof: &StateProof) -> Result<Params> {
        let false_proof = |cause: &dyn std::fmt::Display| {
            faulty_node(format!("proof of the parameters: {cause}"))
        };
        let path = decode_canonical(&proof.path).map_err(|e| false_proof(&e))?;
        let changed =
            verify_params(&proof.light_block.header.state_root, proof.record.as_deref(), &path)
                .map_err(|e| false_proof(&e))?;
        self.genesis.params.with_changes(&changed.values).map_err(|e| false_proof(&e))
    }
}

/// The first parameter for which the node names another value.
fn difference(claim: &ChainParams, params: &Params) -> Option<&'static str> {
    params
        .entries()
        .into_iter()
        .find(|(name, value)| claim.params.get(*name) != Some(value))
        .map(|(name, _)| name)
}
