//! Keeps a client from paying for a model whose card needs a newer protocol than its chain has.
//!
//! The ledger never sees a card, so it would take the fees, and the validators would then refuse the
//! model. A chain's protocol only rises: once it is proven to be new enough, no node is asked again.

use std::sync::atomic::Ordering;

use palisade_api::governance::Governance;
use palisade_api::history::StateProof;
use palisade_api::{ErrorCode, Problem};
use palisade_ledger::state_proof::verify_governance;
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::genesis::is_local_name;
use palisade_protocol::manifest::ModelManifest;
use palisade_requests::Card;

use crate::client::Client;
use crate::error::Result;
use crate::transport::{Transport, faulty_node};

const TESTNET_HINT: &str = "Nothing was paid. `palisade testnet up --fresh` replaces a testnet by one of \
    this release, and deletes its chain and records. To keep them, import the model with \
    ranges=None: gaps are still refused, but any number is decided.";

impl Client {
    /// Checks that the chain's protocol is new enough for a model. Jobs and pushes do this by themselves.
    ///
    /// # Errors
    /// `model.needs_upgrade`, or as [`faulty_node`] if a node names a protocol that it cannot prove.
    pub fn check_protocol(&self, model: &ModelManifest) -> Result<()> {
        let Some(needed) = Card::from_bytes(&model.card).map(|card| card.protocol()) else {
            return Ok(());
        };
        if self.known_protocol() >= needed {
            return Ok(());
        }
        self.transport.on_any_ready_node(|node| self.prove_protocol(node, needed))
    }

    fn known_protocol(&self) -> u32 {
        self.genesis.protocol.max(self.proven_protocol.load(Ordering::Relaxed))
    }

    fn prove_protocol(&self, node: &Transport, needed: u32) -> Result<()> {
        // A node that is catching up may not have reached the upgrade.
        self.height_in(&node.check_ready()?)?;
        let deadline = self.next_header_deadline();
        loop {
            let claim = node.governance()?;
            // A refusal costs nothing, so it needs no proof.
            if claim.protocol < needed {
                return Err(self.needs_upgrade(needed, &claim));
            }
            if let Some(proof) = &claim.proof {
                match self.follow_through(node, &proof.light_block) {
                    Ok(()) => {
                        _ = self.proven_protocol.fetch_max(protocol_in(proof)?, Ordering::Relaxed)
                    }
                    Err(_) => drop(self.catch_up()?),
                }
            }
            if self.known_protocol() >= needed {
                return Ok(());
            }
            if deadline.passed() {
                let text = format!("the node cannot prove that the chain has protocol {needed}");
                return Err(faulty_node(text));
            }
            // An upgrade can be proven only with its first block.
            std::thread::sleep(self.time_of_blocks(1));
        }
    }

    fn needs_upgrade(&self, needed: u32, chain: &Governance) -> Problem {
        let detail = format!(
            "the model's card needs protocol {needed}, and the chain has protocol {}",
            chain.protocol
        );
        let problem = Problem::new(ErrorCode::ModelNeedsUpgrade, detail);
        match chain.upgrade.as_ref().filter(|upgrade| upgrade.protocol >= needed) {
            Some(upgrade) => problem.hint(format!(
                "Nothing was paid. The chain upgrades at {}: try again then.",
                upgrade.start()
            )),
            None if is_local_name(&self.genesis.chain_name) => problem.hint(TESTNET_HINT),
            None => problem,
        }
    }
}

/// The protocol under a header that has been verified.
fn protocol_in(proof: &StateProof) -> Result<u32> {
    let false_proof =
        |cause: &dyn std::fmt::Display| faulty_node(format!("proof of the protocol: {cause}"));
    let path = decode_canonical(&proof.path).map_err(|error| false_proof(&error))?;
    verify_governance(&proof.light_block.header.state_root, proof.record.as_deref(), &path)
        .map(|governance| governance.protocol)
        .map_err(|error| false_proof(&error))
}
