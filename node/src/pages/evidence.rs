//! Tables of slashes and of evidence of double signing, and the page for one piece of evidence.

use maud::{Markup, html};
use palisade_api::evidence::{Evidence, EvidenceMessages, Slash};
use palisade_protocol::evidence::{Equivocation, EvidenceKind};

use super::format::{Format as _, FullId, Text};
use super::names::DisplayNames;
use super::table::{cell, fields, table};

pub(super) fn evidence_table<'a>(
    evidence: impl Iterator<Item = &'a Evidence>,
    names: &DisplayNames,
) -> Markup {
    let rows = evidence.map(|evidence| {
        [
            cell("evidence", evidence.id),
            cell("kind", Text(evidence.kind)),
            cell("validator", names.validator(evidence.validator)),
            cell("height", evidence.height),
            cell("included at", evidence.included_at),
            cell("reporter", evidence.reporter),
        ]
    });
    table("evidence-rows", rows, "None.")
}

pub(super) fn slash_table<'a>(
    slashes: impl Iterator<Item = &'a Slash>,
    names: &DisplayNames,
) -> Markup {
    let rows = slashes.map(|slash| {
        [
            cell("height", slash.height),
            cell("validator", names.validator(slash.validator)),
            cell("offence", Text(slash.offence)),
            cell("amount", slash.amount),
            cell("burned", slash.burned),
            cell("job", slash.job),
        ]
    });
    table("slash-rows", rows, "None.")
}

/// Renders one piece of evidence with its two conflicting messages. `messages` is `None` if the
/// node has pruned the block that contains them.
pub(crate) fn show(
    evidence: &Evidence,
    messages: Option<&EvidenceMessages>,
    names: &DisplayNames,
) -> Markup {
    let (first, second) = messages.map(|pair| (&*pair.first, &*pair.second)).unwrap_or_default();
    let [first_summary, second_summary] = describe_messages(first, second).unwrap_or_default();
    html! {
        (FullId(evidence.id).format())
        section {
            (fields(&[
                cell("kind", Text(evidence.kind)),
                cell("validator", names.validator(evidence.validator)),
                cell("height", evidence.height),
                cell("round", evidence.round.map(|round| round.0)),
                cell("included at", evidence.included_at),
                cell("reporter", evidence.reporter),
            ]))
        }
        div.columns {
            section {
                h2 { "First message" }
                p { (first_summary) }
                pre #message-a { (hex::encode(first)) }
            }
            section {
                h2 { "Second message" }
                p { (second_summary) }
                pre #message-b { (hex::encode(second)) }
            }
        }
        p { a href={ "/v1/evidence/" (evidence.id) "/raw" } { "Both messages as JSON" } }
    }
}

/// Describes each of two conflicting messages in a short phrase. Returns `None` if they are not a
/// pair of votes or of proposals.
fn describe_messages(first: &[u8], second: &[u8]) -> Option<[String; 2]> {
    let parse = |kind| Equivocation::parse(kind, first, second);
    let pair = parse(EvidenceKind::DoubleVote).or_else(|_| parse(EvidenceKind::DoubleProposal));
    Some(match pair.ok()? {
        Equivocation::Votes(a, b) => [a.message, b.message].map(|vote| {
            let block = vote.block.map(|id| format!("block {id}"));
            format!("{:?} for {}", vote.kind, block.as_deref().unwrap_or("no block"))
        }),
        Equivocation::Proposals(a, b) => {
            [a.message, b.message].map(|proposal| format!("Proposal of block {}", proposal.block))
        }
    })
}

#[cfg(test)]
mod tests {
    use palisade_api::evidence::EvidenceMessagesSchema;
    use palisade_protocol::digest::{BlockId, ChainId, sha256};
    use palisade_protocol::envelope::seal_vote;
    use palisade_protocol::keys::SecretKey;
    use palisade_protocol::signed::Signed;
    use palisade_protocol::units::{Height, Round};
    use palisade_protocol::vote::{Vote, VoteKind};

    use super::*;
    use crate::pages::samples;

    #[test]
    fn both_messages_say_what_was_signed() {
        let key = SecretKey::from_bytes(&[1; 32]).unwrap();
        let vote = |block: Option<BlockId>| {
            let vote = Vote {
                kind: VoteKind::Precommit,
                height: Height(2),
                round: Round(0),
                block,
                signer: key.public(),
            };
            seal_vote(&Signed::sign(vote, &key, &ChainId::ZERO))
        };
        let block = BlockId(sha256(b"block"));
        let evidence = samples::evidence(1);
        let messages = EvidenceMessages {
            schema: EvidenceMessagesSchema,
            id: evidence.id,
            kind: evidence.kind,
            first: vote(Some(block)),
            second: vote(None),
        };
        let page = show(&evidence, Some(&messages), &DisplayNames::default()).into_string();
        let first = hex::encode(messages.first);
        let second = hex::encode(messages.second);
        for part in [
            format!("<p>Precommit for block {block}</p><pre id=\"message-a\">{first}</pre>"),
            format!("<p>Precommit for no block</p><pre id=\"message-b\">{second}</pre>"),
        ] {
            assert!(page.contains(&part), "{part}: {page}");
        }
    }
}
