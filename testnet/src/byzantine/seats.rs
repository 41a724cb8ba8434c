//! Byzantine profiles that break the commit-reveal protocol of a job. An honest seat (a validator's
//! place in the job's committee) first commits to a salted hash of its result, and then reveals the
//! result and the salt.

use actors::byzantine::{ByzantineContext, ByzantineProfile};
use protocol::tx::TxBody;

/// Sends no transaction at all for its seats.
#[derive(Debug)]
pub(super) struct NoShow;

impl ByzantineProfile for NoShow {
    fn name(&self) -> &'static str {
        "no-show"
    }

    fn seat_message(&self, body: TxBody, _: &ByzantineContext) -> Vec<TxBody> {
        if body.kind().is_seat_tx() { Vec::new() } else { vec![body] }
    }
}

/// Commits to its result, but never reveals it.
#[derive(Debug)]
pub(super) struct WithholdReveal;

impl ByzantineProfile for WithholdReveal {
    fn name(&self) -> &'static str {
        "withhold-reveal"
    }

    fn seat_message(&self, body: TxBody, _: &ByzantineContext) -> Vec<TxBody> {
        if matches!(body, TxBody::RevealResult(_)) { Vec::new() } else { vec![body] }
    }
}

/// Reveals a wrong salt, so that the reveal does not match the commitment.
#[derive(Debug)]
pub(super) struct BadReveal;

impl ByzantineProfile for BadReveal {
    fn name(&self) -> &'static str {
        "bad-reveal"
    }

    fn seat_message(&self, mut body: TxBody, _: &ByzantineContext) -> Vec<TxBody> {
        if let TxBody::RevealResult(reveal) = &mut body {
            reveal.salt.0[0] ^= 1;
        }
        vec![body]
    }
}
