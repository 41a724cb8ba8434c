//! The signing of validator transactions.

use palisade_protocol::audit::AnchorUpdate;
use palisade_protocol::codec::{Canonical, encode};
use palisade_protocol::digest::ChainId;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{KeyKind, TX_VERSION, Tx, TxBody};
use palisade_protocol::units::{Amount, Height};

/// Signs a validator transaction, which uses the session key and has nonce and fee zero. It needs
/// no nonce, because the ledger rejects a duplicate. `anchor` is left out if the transaction has no
/// space for it.
#[must_use]
pub fn sign_validator_tx(
    session: &SecretKey,
    chain: &ChainId,
    body: TxBody,
    valid_until: Height,
    anchor: Option<AnchorUpdate>,
) -> Signed<Tx> {
    let mut tx = Tx {
        version: TX_VERSION,
        key_kind: KeyKind::Session,
        signer: session.public(),
        nonce: 0,
        fee: Amount::ZERO,
        valid_until,
        anchor: anchor.map(Box::new),
        body,
    };
    if tx.anchor.is_some() && encode(&tx).len() > Tx::BYTES_MAX {
        tx.anchor = None;
    }
    Signed::sign(tx, session, chain)
}

#[cfg(test)]
mod tests {
    use palisade_protocol::attestation::Answer;
    use palisade_protocol::audit::Anchor;
    use palisade_protocol::deposit::{FileClaim, NameHash};
    use palisade_protocol::digest::{Digest, JobId};
    use palisade_protocol::job::Outcome;
    use palisade_protocol::limits::{
        ANCHOR_PROOF_HASHES_MAX, REPORT_ENTRIES_MAX, REPORT_MODELS_MAX,
    };
    use palisade_protocol::tx::{Report, ReportEntry, SeatStatement};
    use palisade_protocol::units::Fuel;

    use super::*;

    #[test]
    fn a_full_report_goes_without_the_anchor() {
        let key = SecretKey::from_bytes(&[1; 32]).unwrap();
        let hash = Digest::ZERO;
        let answer = Answer {
            outcome: Outcome::Ok,
            result_root: hash,
            output_bytes: 0,
            fuel: Fuel::ZERO,
            trace_hash: hash,
        };
        let entry = ReportEntry {
            job: JobId::ZERO,
            statement: SeatStatement::Attest { answer, seal: hash },
        };
        for (count, has_anchor) in [(1, true), (REPORT_ENTRIES_MAX, false)] {
            let entries = vec![entry; count];
            let body = TxBody::Report(Report {
                entries,
                models_held: vec![hash; REPORT_MODELS_MAX],
                model_lost: Some(hash),
                claim_confirmed: Some(FileClaim {
                    model: hash,
                    member: NameHash(hash),
                    proof: hash,
                }),
                model_bytes_max: Some(u64::MAX),
                hosts: Some(1),
                ..Report::default()
            });
            let anchor = Anchor { size: 1, root: hash };
            let proof = vec![hash; ANCHOR_PROOF_HASHES_MAX];
            let update = AnchorUpdate { replaces: None, anchor, proof };
            let signed = sign_validator_tx(&key, &ChainId::ZERO, body, Height(2), Some(update));
            let decoded = Signed::<Tx>::from_bytes(&signed.to_bytes()).unwrap();
            assert_eq!(decoded.message.anchor.is_some(), has_anchor);
        }
    }
}
