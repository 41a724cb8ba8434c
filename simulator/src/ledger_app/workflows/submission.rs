//! Signs the transactions that the workflows send for their validator (commits, reveals, evidence
//! and heartbeats) with the session key, and submits them to the node's mempool. On a byzantine
//! host, its `SeatFault` first alters the transactions of its committee seats.

use actors::mempool::admission::TxSource;
use actors::seat;
use ledger::execution::SeatState;
use protocol::job::SeatRef;
use protocol::tx::{Heartbeat, TxBody};
use protocol::units::Height;

use crate::app::Context;
use crate::ledger_app::cluster_state::{ClusterState, key_serial};
use crate::ledger_app::seat_faults::SeatFault;
use crate::ledger_app::{LedgerApp, wire};

/// Number of blocks for which an early reveal is valid.
const EARLY_REVEAL_VALID_BLOCKS: u64 = 10;

impl LedgerApp {
    /// With `SeatFault::EarlyReveal`, reveals as soon as the commit is on the chain.
    pub(super) fn reveal_early(&mut self, shared: &ClusterState, cx: &mut Context<'_>) {
        if self.workflows.plan.fault != SeatFault::EarlyReveal {
            return;
        }
        let state = self.executor.state();
        let committed = |seat_ref: &SeatRef| {
            let row = state.seats.get(seat_ref);
            row.is_some_and(|row| matches!(row.state, SeatState::Committed(_)))
        };
        let reveals = self.workflows.own_reveals.iter();
        let early: Vec<_> = reveals
            .filter(|(seat_ref, _)| committed(seat_ref))
            .map(|(_, reveal)| reveal.clone())
            .collect();
        let until = state.height().plus(EARLY_REVEAL_VALID_BLOCKS);
        for reveal in early {
            self.submit(shared, cx, TxBody::RevealResult(reveal), until);
        }
    }

    /// Sends the heartbeat that activates the validator's stake. `until` is the last height at
    /// which it is valid, or `None` if no heartbeat is due.
    pub(super) fn activate(
        &mut self,
        shared: &ClusterState,
        cx: &mut Context<'_>,
        until: Option<Height>,
    ) {
        let Some(valid_until) = until else {
            return;
        };
        let (chain, head) = (shared.genesis.chain_id, self.executor.state().head());
        let (member, session) = (self.workflows.member, &self.workflows.session);
        let serial = key_serial(self.executor.state(), &self.own);
        let consensus = cx.keys.consensus(member, serial);
        let (vrf, block) = (cx.keys.vrf(member), (head.height, head.block));
        let heartbeat = Heartbeat::sign(&chain, &self.own, block, &consensus, session, &vrf);
        self.submit(shared, cx, TxBody::Activate(heartbeat), valid_until);
    }

    /// Signs a validator transaction and submits it to the node's mempool. A byzantine host also gossips
    /// the transactions that its own mempool refuses.
    pub(super) fn submit(
        &mut self,
        shared: &ClusterState,
        cx: &mut Context<'_>,
        body: TxBody,
        valid_until: Height,
    ) {
        let chain = shared.genesis.chain_id;
        let fault = self.workflows.plan.fault;
        let (other_commits, own_reveals) =
            (&self.workflows.other_commits, &self.workflows.own_reveals);
        let other_commit = |seat: &SeatRef| {
            let commits = other_commits.get(&seat.job)?;
            let (_, commit) = commits.iter().find(|(other, _)| other != seat)?;
            Some(*commit)
        };
        if let Some(seat) = body.seat() {
            self.workflows.liveness.message_sent(cx, seat, body.kind());
        }
        let bodies = match body.seat() {
            Some(_) => {
                fault.alter_message(body, other_commit, |seat| own_reveals.get(seat).cloned())
            }
            None => vec![body],
        };
        for body in bodies {
            let signed =
                seat::sign_validator_tx(&self.workflows.session, &chain, body, valid_until, None);
            // The mempool takes only `Verified` transactions. A fresh signature always passes.
            let Ok(tx) = signed.verify(&chain) else {
                continue;
            };
            cx.log(|| {
                format!(
                    "submits {} ({:?})",
                    tx.message().body.kind().name(),
                    tx.message().body.seat().map(|s| s.seat)
                )
            });
            let bytes = (fault != SeatFault::None).then(|| tx.to_bytes());
            let offered = self.admission.offer(self.executor.state(), tx, TxSource::Actor);
            self.gossip_admitted(shared, cx, &offered);
            if let (Some(bytes), None) = (bytes, &offered.admitted_tx) {
                cx.broadcast(wire::tx(&bytes));
            }
        }
    }
}
