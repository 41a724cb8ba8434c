//! The single checks of a job's [`Receipt`], which trust only the genesis file.
//!
//! The trust path (the signed changes of the validator set since genesis)
//! yields a validator set, whose certificate proves a header. The header's state root proves the
//! job's record. The record holds the session key of each seat (a validator's place in the job's
//! committee), and these keys verify the commits and reveals.
//!
//! The age of a validator set is not checked. Whoever holds the keys of more than two thirds of any
//! past set can forge a receipt, even after the stake was withdrawn (a long-range attack).

use std::collections::BTreeMap;

use api::receipt::{Receipt, decode_hex};
use ledger::jobs::{JobHead, Phase};
use ledger::receipt::verify_job_record;
use ledger::root::Proof;
use protocol::block::Header;
use protocol::digest::{ChainId, Digest, JobId};
use protocol::job::{CommitPreimage, JobSpec, Outcome, SeatRef};
use protocol::result::{root_of_blob, root_of_reference};
use protocol::signed::Signed;
use protocol::tx::{KeyKind, RevealResult, RevealedOutput, Tx, TxBody};

/// Verifies the Merkle proof of the job's record, and that the job has ended.
pub(super) fn verify_record(
    receipt: &Receipt,
    header: Result<&Header, &String>,
) -> Result<(JobId, JobHead), String> {
    let header = header.map_err(String::clone)?;
    let job: JobId = receipt.job_id.parse().map_err(|_| "the job's id is malformed".to_owned())?;
    let bytes = hex::decode(&receipt.record).map_err(|error| error.to_string())?;
    let proof = decode_hex::<Proof>(&receipt.proof, "proof")?;
    let record = verify_job_record(&header.state_root, &job, &bytes, &proof);
    let record = record.map_err(|error| error.to_string())?;
    if !record.phase.is_end() {
        return Err(format!("the job has not ended: {}", record.phase.name()));
    }
    Ok((job, record))
}

/// Verifies the signatures of commits and reveals with the keys in the proven record. Returns the
/// job's specification, whose hash the record holds.
pub(super) fn verify_signatures(
    receipt: &Receipt,
    record: &JobHead,
    chain: &ChainId,
) -> Result<JobSpec, String> {
    let spec = hex::decode(&receipt.spec).map_err(|error| error.to_string())?;
    let spec = JobSpec::from_bytes(&spec).map_err(|error| format!("spec: {error}"))?;
    if spec.hash() != record.spec_hash {
        return Err("the job specification is not the one in the record".to_owned());
    }
    let mut commits = BTreeMap::new();
    for text in &receipt.commits {
        let (seat, body) = verify_message(receipt, record, chain, text)?;
        let TxBody::CommitResult(commit) = body else {
            return Err("not a commit".to_owned());
        };
        insert_in_order(&mut commits, seat, commit.commit)?;
    }
    let mut reveals = BTreeMap::new();
    for text in &receipt.reveals {
        let (seat, body) = verify_message(receipt, record, chain, text)?;
        let TxBody::RevealResult(reveal) = body else {
            return Err("not a reveal".to_owned());
        };
        verify_reveal(record, chain, &reveal, commits.get(&seat))?;
        insert_in_order(&mut reveals, seat, reveal)?;
    }
    check_agreement(record, &reveals)?;
    Ok(spec)
}

/// Adds the message of a seat. Seats must be in ascending order without duplicates.
fn insert_in_order<T>(map: &mut BTreeMap<u16, T>, seat: u16, value: T) -> Result<(), String> {
    if map.last_key_value().is_some_and(|(last, _)| *last >= seat) {
        return Err(format!("seat {seat} is out of order"));
    }
    map.insert(seat, value);
    Ok(())
}

/// Verifies the signature of a commit or reveal. Returns its seat and content.
fn verify_message(
    receipt: &Receipt,
    record: &JobHead,
    chain: &ChainId,
    text: &str,
) -> Result<(u16, TxBody), String> {
    let bytes = hex::decode(text).map_err(|error| error.to_string())?;
    let signed = Signed::<Tx>::from_bytes(&bytes).map_err(|error| error.to_string())?;
    let tx = signed.verify(chain).map_err(|_| "a seat's signature does not verify".to_owned())?;
    let tx = tx.message();
    let Some(SeatRef { job, attempt, seat }) = tx.body.seat() else {
        return Err("a message is not from a seat".to_owned());
    };
    let Some(holder) = record.seats.get(usize::from(seat)) else {
        return Err(format!("there is no seat {seat}"));
    };
    if job.to_string() != receipt.job_id || attempt != record.attempt {
        return Err(format!("the message of seat {seat} is for another job or attempt"));
    }
    if tx.key_kind != KeyKind::Session || tx.signer != holder.session_pk {
        return Err(format!("the message of seat {seat} is not signed by its session key"));
    }
    Ok((seat, tx.body.clone()))
}

/// Verifies that a reveal matches the commit of its seat, and that the revealed output hashes to
/// the revealed result root.
fn verify_reveal(
    record: &JobHead,
    chain: &ChainId,
    reveal: &RevealResult,
    commit: Option<&Digest>,
) -> Result<(), String> {
    let seat = reveal.seat;
    let Some(holder) = record.seats.get(usize::from(seat.seat)) else {
        return Err(format!("there is no seat {}", seat.seat));
    };
    let preimage = CommitPreimage {
        chain: *chain,
        seat,
        validator: holder.validator,
        salt: reveal.salt,
        outcome: reveal.outcome,
        result_root: reveal.result_root,
        work_digest: reveal.work_digest,
        fuel: reveal.fuel,
    };
    if commit != Some(&preimage.hash()) {
        return Err(format!("the reveal of seat {} does not match its commit", seat.seat));
    }
    let root = match &reveal.output {
        RevealedOutput::Inline(blob) => root_of_blob(blob).ok(),
        RevealedOutput::Code(code) => reveal.outcome.root(*code),
        RevealedOutput::Blob { sha256, size } => Some(root_of_reference(sha256, *size)),
    };
    if root != Some(reveal.result_root) {
        return Err(format!("the output of seat {} does not match its result root", seat.seat));
    }
    Ok(())
}

/// Checks that the reveals support the result in the record. A job that its committee settled needs
/// reveals from a quorum of its `k` seats, and all reveals must match. A disputed job, which a vote
/// of all validators resolved, needs one matching reveal. A job without a result needs none.
fn check_agreement(record: &JobHead, reveals: &BTreeMap<u16, RevealResult>) -> Result<(), String> {
    let Some(answer) = record.answer else {
        return Ok(());
    };
    let same = |reveal: &&RevealResult| {
        (reveal.outcome, reveal.result_root, reveal.fuel)
            == (answer.outcome, answer.result_root, answer.fuel)
    };
    let agreeing = reveals.values().filter(same).count();
    let needed = match record.phase {
        Phase::Settled => usize::from(ledger::jobs::quorum(record.k)).max(reveals.len()),
        _ => 1,
    };
    if agreeing < needed {
        return Err(format!("{agreeing} reveals match the result in the record, {needed} needed"));
    }
    Ok(())
}

/// Verifies that `blob` hashes to the result root in the record.
pub(super) fn verify_result(record: &JobHead, blob: &[u8]) -> Result<(), String> {
    let answer = record.answer.filter(|answer| answer.outcome == Outcome::Ok);
    let Some(answer) = answer else {
        return Err("the job has no result".to_owned());
    };
    match root_of_blob(blob) {
        Ok(root) if root == answer.result_root => Ok(()),
        Ok(root) => Err(format!("the result has root {root}, the record {}", answer.result_root)),
        Err(error) => Err(error.to_string()),
    }
}
