//! Runs that begin with the protocol of the last release, and whose operators vote for the present one.

use palisade_ledger::PROTOCOL_VERSION;
use palisade_protocol::digest::Digest;
use palisade_protocol::engine::{CONFORMANCE_DIGEST, CONFORMANCE_DIGEST_1};
use palisade_protocol::genesis::Genesis;
use palisade_protocol::governance::{Action, Upgrade};
use palisade_protocol::tx::{Propose, TxBody, Vote};
use palisade_protocol::units::{Amount, Height};

use super::submit;
use crate::app::AppContext;
use crate::ledger_app::cluster_state::ClusterState;
use crate::plan::SimulationPlan;
use crate::rng::Rng;

/// The operators give up here, because a vote may never pass, and a run ends only once they are idle.
const LAST_ATTEMPT: Height = Height(30);
/// A little more than the votes and the timelock take, so that the scenario's jobs meet the switch.
const NOTICE_BLOCKS: (u64, u64) = (8, 16);

/// Changes the genesis in one run of five.
pub(in crate::ledger_app) fn draw_protocol(plan: &SimulationPlan, genesis: &mut Genesis) {
    let mut rng = Rng::new(plan.seed).fork(u32::from_be_bytes(*b"prot").into());
    if rng.chance_permille(200) {
        genesis.protocol = 1;
        genesis.conformance = CONFORMANCE_DIGEST_1;
    }
}

pub(super) fn act(shared: &mut ClusterState, cx: &mut AppContext<'_>) {
    let state = &shared.newest;
    if state.protocol() == PROTOCOL_VERSION || state.height() > LAST_ATTEMPT {
        return;
    }
    let proposed = state.open_proposals().find_map(|(number, row)| match &row.action {
        Action::ScheduleUpgrade(it) if it.conformance == CONFORMANCE_DIGEST => Some(number),
        _ => None,
    });
    for (member, id) in shared.facts.validators.iter().enumerate() {
        let body = match proposed {
            Some(proposal) if state.proposals_awaiting(*id).any(|it| it == proposal) => {
                TxBody::Vote(Vote { proposal, yes: true })
            }
            None if member == 0 && state.pending_upgrade().is_none() => {
                let notice = cx.rng.between(NOTICE_BLOCKS.0, NOTICE_BLOCKS.1);
                let action = Action::ScheduleUpgrade(Upgrade {
                    height: state.height().plus(notice),
                    protocol: PROTOCOL_VERSION,
                    binary_hashes: vec![Digest::ZERO],
                    conformance: CONFORMANCE_DIGEST,
                });
                TxBody::Propose(Propose { action, text_hash: Digest::ZERO })
            }
            _ => continue,
        };
        let wallet = &mut shared.clients.operators[member];
        if wallet.waiting(state).is_empty() {
            let nonce = wallet.next_nonce(state);
            submit(cx, &wallet.sign_at(state, nonce, Amount::ZERO, body));
        }
    }
}
