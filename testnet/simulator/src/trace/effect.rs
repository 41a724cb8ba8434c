//! Formats the effects of the consensus machine for the event log.

use palisade_consensus::{BroadcastKind, Effect, OutgoingMessage};
use palisade_protocol::digest::BlockId;
use palisade_protocol::vote::{Certificate, VoteKind};

fn short_id(id: &BlockId) -> String {
    let text = id.to_string();
    text.get(..8).unwrap_or_default().to_owned()
}

fn describe_message(message: &OutgoingMessage) -> String {
    match message {
        OutgoingMessage::Vote(vote) => {
            let vote = &vote.message;
            let kind = match vote.kind {
                VoteKind::Prevote => "prevote",
                VoteKind::Precommit => "precommit",
            };
            let block = vote.block.as_ref().map_or_else(|| "nil".to_owned(), short_id);
            format!("{kind:<10} {}/{} {block}", vote.height, vote.round)
        }
        OutgoingMessage::Proposal(proposal, _) => {
            let proposal = &proposal.message;
            let pol = proposal.pol_round.map_or_else(String::new, |pol| format!(" pol {pol}"));
            let block = short_id(&proposal.block);
            format!("{:<10} {}/{} {block}{pol}", "proposal", proposal.height, proposal.round)
        }
        OutgoingMessage::Certificate(certificate) => {
            let kind = match certificate {
                Certificate::Polka(_) => "polka",
                Certificate::Round(_) => "round",
                Certificate::Commit(_) => "commit",
            };
            format!("{kind:<10} {}/{}", certificate.height(), certificate.round())
        }
    }
}

/// Formats an effect as one log line: a label, padded to a fixed width, and the details. `7/0`
/// means height 7, round 0.
pub(crate) fn describe(effect: &Effect) -> String {
    match effect {
        Effect::FetchBlock { id, peer } => format!("fetches    {} from {peer:?}", short_id(id)),
        Effect::Build { height, round } => format!("builds     {height}/{round}"),
        Effect::Validate { height, id, .. } => format!("validates  {height} {}", short_id(id)),
        Effect::SetTimer(id, after) => format!("timer      {id:?} in {after:?}"),
        Effect::CancelTimer(id) => format!("cancels    {id:?}"),
        Effect::Wal { records, sign_mark, seq } => {
            let mark = sign_mark.map(|mark| mark.point);
            format!("logs       #{} {} records, mark {mark:?}", seq.0, records.len())
        }
        Effect::Sign(message) => format!("signs      {:?}", message.point()),
        Effect::Commit { certificate, .. } => {
            let height = certificate.height;
            let round = certificate.round;
            format!("commits    {height}/{round} {}", short_id(&certificate.block))
        }
        Effect::Broadcast { message, delivery, .. } => {
            let again = if *delivery == BroadcastKind::Again { " again" } else { "" };
            format!("sends      {}{again}", describe_message(message))
        }
        Effect::RequestBlocks { peer, from } => format!("asks       {peer:?} for {from}"),
        Effect::Equivocation(pair) => {
            format!("accuses    {} at {}/{}", pair.signer(), pair.height(), pair.round())
        }
        Effect::Fork(conflict) => format!("fork       {conflict:?}"),
        Effect::Halt(reason) => format!("halts      {reason}"),
    }
}
