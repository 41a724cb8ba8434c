//! Explorer pages for slashes and for evidence of double signing.

use protocol::evidence::{Equivocation, EvidenceKind};
use serde_json::Value;

use super::markup::{Html, html};
use super::table::{fields, rows, table};
use crate::pages::text;

/// Evidence and slashes of the whole chain, newest first.
pub(crate) fn list(evidence: &Value, slashes: &Value) -> Html {
    let (mut evidence, mut slashes) = (rows(evidence, "evidence"), rows(slashes, "slashes"));
    evidence.reverse();
    slashes.reverse();
    html!("{}<h2>Slashes</h2>{}", evidence_table(&evidence), slash_table(&slashes))
}

pub(super) fn evidence_table(rows: &[&Value]) -> Html {
    let columns = "evidence=id kind validator height included_at reporter";
    let empty = html!(
        "None. On a local testnet <code>palisade testnet byzantine mallory double-vote</code> creates evidence."
    );
    table("evidence-rows", columns, rows, &empty)
}

pub(super) fn slash_table(rows: &[&Value]) -> Html {
    let columns = "height validator offence amount burned job";
    table("slash-rows", columns, rows, &html!("None."))
}

/// Renders one piece of evidence with its two conflicting messages. `messages` is null if the node
/// has pruned the block that contains them.
pub(crate) fn show(evidence: &Value, messages: &Value) -> Html {
    let (first, second) = (text(messages, "first"), text(messages, "second"));
    let [first_summary, second_summary] = describe_messages(first, second).unwrap_or_default();
    html!(
        r#"{}
        <h2>First message</h2><p>{}</p><pre id="message-a">{}</pre>
        <h2>Second message</h2><p>{}</p><pre id="message-b">{}</pre>
        <p><a href="/v1/evidence/{}/raw">Both messages as JSON</a></p>"#,
        fields(evidence, "kind validator height round included_at reporter"),
        first_summary,
        first,
        second_summary,
        second,
        evidence["id"]
    )
}

/// Decodes two conflicting messages from hexadecimal and describes each in a short phrase. Returns
/// `None` if they are not a pair of votes or of proposals.
fn describe_messages(first: &str, second: &str) -> Option<[String; 2]> {
    let (first, second) = (hex::decode(first).ok()?, hex::decode(second).ok()?);
    let parse = |kind| Equivocation::parse(kind, &first, &second);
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
    use protocol::digest::{BlockId, ChainId, sha256};
    use protocol::envelope::seal_vote;
    use protocol::keys::SecretKey;
    use protocol::signed::Signed;
    use protocol::units::{Height, Round};
    use protocol::vote::{Vote, VoteKind};
    use serde_json::json;

    use super::*;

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
            hex::encode(seal_vote(&Signed::sign(vote, &key, &ChainId::ZERO)))
        };
        let block = BlockId(sha256(b"block"));
        let (first, second) = (vote(Some(block)), vote(None));
        let messages = json!({"first": first, "second": second});
        let page = show(&json!({"id": "ab"}), &messages).into_string();
        for part in [
            format!("<p>Precommit for block {block}</p><pre id=\"message-a\">{first}</pre>"),
            format!("<p>Precommit for no block</p><pre id=\"message-b\">{second}</pre>"),
        ] {
            assert!(page.contains(&part), "{part}: {page}");
        }
    }
}
