//! `palisade node audit`: checks a node's audit log, and compares it with the chain.
//!
//! The checks of the files are in `palisade_storage::audit::verify`. This file finds out whose log it is,
//! asks a node what the chain has of it, and prints the verdict.

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Args;
use palisade_api::audit::{AuditAnchor, AuditGap};
use palisade_api::validators::Validator;
use palisade_api::{ErrorCode, Exit, Problem, printable, refuse};
use palisade_home::peer_id;
use palisade_keystore::{KeyRole, file};
use palisade_node::keys::rotation;
use palisade_protocol::audit::Anchor;
use palisade_protocol::digest::ChainId;
use palisade_protocol::keys::PublicKey;
use palisade_storage::audit::verify::{AuditFault, AuditVerdict, ExpectedLog, verify_dir};
use palisade_terminal::while_busy;
use serde::Serialize;

use crate::context::Context;
use crate::output::from_error;

/// Number of attempts to verify the log. While a node is writing, its log can briefly end with an
/// incomplete record.
const ATTEMPTS: u32 = 5;
const RETRY_INTERVAL: std::time::Duration = std::time::Duration::from_millis(100);

#[derive(Args, Debug)]
pub(crate) struct AuditLogArgs {
    /// Directory of the audit log, or of a copy; by default the log in the home directory.
    dir: Option<PathBuf>,
    /// Peer key that must have signed the last checkpoint. By default it is taken from the home
    /// directory that contains the log, else from --home, else from the log itself.
    #[arg(long, value_name = "HEX")]
    signer: Option<PublicKey>,
    /// Validator whose log it is. By default it is the one with the consensus key of that home,
    /// else the one with the signer's peer id.
    #[arg(long, value_name = "ID")]
    validator: Option<String>,
    /// Number of gaps that were investigated already. They are printed, but do not fail the check.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    known_gaps: u32,
}

/// What the arguments and the home directories say about the owner of a log.
struct LogOwner {
    signer: Option<PublicKey>,
    /// Where the key was found.
    signer_from: &'static str,
    /// The consensus keys in the owner's home; `None` if the home is not known.
    consensus_keys: Option<Vec<String>>,
}

/// What the chain has of the log's validator.
#[derive(Serialize)]
struct OnChain {
    validator: String,
    /// Height of the node that was asked.
    height: u64,
    peer_id: String,
    anchored_records: u64,
    gaps: u32,
    last_gap: Option<AuditGap>,
    #[serde(skip)]
    anchor: Option<Anchor>,
}

#[derive(Serialize)]
struct LogKeyChange {
    record: u64,
    /// The old and the new peer id.
    from: String,
    to: String,
}

#[derive(Serialize)]
struct LogVerification {
    schema: &'static str,
    ok: bool,
    records: u64,
    checkpoints: u64,
    first_bad: Option<u64>,
    cause: Option<&'static str>,
    signer: Option<String>,
    signer_from: &'static str,
    key_changes: Vec<LogKeyChange>,
    chain: Option<OnChain>,
    /// Why `chain` is null.
    not_compared: Option<String>,
}

/// The reason for which a verification fails.
struct VerificationFailure {
    cause: &'static str,
    text: String,
    hint: Option<String>,
}

pub(super) fn run(context: &Context, args: &AuditLogArgs) -> Result<Exit> {
    let chain = crate::client::discovery::local_chain(&context.global, &context.home)?.id;
    let own_dir = || context.home.data_dir().join(palisade_storage::paths::AUDIT);
    let dir = args.dir.clone().unwrap_or_else(own_dir);
    let owner = find_owner(context, &dir, args)?;
    let mut expected = ExpectedLog { chain, signer: owner.signer, anchor: None };
    // The chain is asked first, so its anchor is never ahead of the log of a running node.
    let on_chain = match ask_chain(context, chain) {
        Ok(answer) => answer.of_log(args, &owner, || verify_with_retries(&dir, &expected))?,
        Err(error) if context.global.api.is_some() || args.validator.is_some() => {
            return Err(error);
        }
        Err(error) => Err(format!("{}; name a node with --api", from_error(&error).detail)),
    };
    expected.anchor = on_chain.as_ref().ok().and_then(|found| found.anchor);
    let verdict = while_busy("checking the log", || verify_with_retries(&dir, &expected))?;
    let signer = verdict.signer.or(owner.signer);
    let finding = verdict.fault.map(broken).or_else(|| {
        let found = on_chain.as_ref().ok()?;
        found.other_peer(signer).or_else(|| found.new_gaps(args.known_gaps))
    });
    let key_changes = verdict.key_changes.iter().map(|change| LogKeyChange {
        record: change.record,
        from: peer_id::of(&change.from),
        to: peer_id::of(&change.to),
    });
    let document = LogVerification {
        schema: "palisade.node-audit/1",
        ok: finding.is_none(),
        records: verdict.records,
        checkpoints: verdict.checkpoints,
        first_bad: verdict.fault.map(|(index, _)| index),
        cause: finding.as_ref().map(|finding| finding.cause),
        signer: signer.map(|key| key.to_string()),
        signer_from: owner.signer_from,
        key_changes: key_changes.collect(),
        not_compared: on_chain.as_ref().err().cloned(),
        chain: on_chain.ok(),
    };
    context.output.document(&document, || describe(&document, finding.as_ref()));
    Ok(finding.map_or(Exit::Ok, |VerificationFailure { text, hint, .. }| {
        let problem = Problem::new(ErrorCode::AuditBroken, format!("{}: {text}", dir.display()));
        context.output.problem(&match hint {
            Some(hint) => problem.hint(hint),
            None => problem,
        })
    }))
}

fn broken((index, fault): (u64, AuditFault)) -> VerificationFailure {
    let hint = "If you have replaced the peer key, start the node, which records the change.";
    VerificationFailure {
        cause: fault.name(),
        text: format!("BROKEN at record {index}: {}", fault.name()),
        hint: (fault == AuditFault::Signer).then(|| hint.to_owned()),
    }
}

impl OnChain {
    /// Anybody with access to the files can record a new key. Only the operator can confirm it.
    fn other_peer(&self, signer: Option<PublicKey>) -> Option<VerificationFailure> {
        let own = signer.map(|key| peer_id::of(&key)).filter(|own| *own != self.peer_id)?;
        let listed = printable(&self.peer_id);
        let hint = "If you have replaced the peer key: palisade validator rotate --role peer";
        Some(VerificationFailure {
            cause: "peer_id",
            text: format!("UNCONFIRMED KEY: {own} signs the log, but the chain names {listed}"),
            hint: Some(hint.to_owned()),
        })
    }

    fn new_gaps(&self, known: u32) -> Option<VerificationFailure> {
        (self.gaps > known).then(|| VerificationFailure {
            cause: "gap",
            text: "GAP: the log has lost records that were anchored on the chain".to_owned(),
            hint: Some(format!(
                "Find out why (docs/operations/runbooks.md#audit-gap). Afterwards: palisade node \
                 audit --known-gaps {}",
                self.gaps
            )),
        })
    }
}

fn describe(document: &LogVerification, finding: Option<&VerificationFailure>) -> String {
    let LogVerification { records, checkpoints, signer_from, .. } = document;
    let mut lines = vec![finding.map_or_else(
        || {
            format!(
                "ok: {records} records, {checkpoints} checkpoints, signer from the {signer_from}"
            )
        },
        |finding| finding.text.clone(),
    )];
    lines.extend(document.key_changes.iter().map(|LogKeyChange { record, from, to }| {
        format!("record {record}: the peer key changed from {from} to {to}")
    }));
    if let Some(OnChain { validator, height, anchored_records, gaps, last_gap, .. }) =
        &document.chain
    {
        lines.push(format!(
            "compared with the chain at height {height}: {validator} has anchored {anchored_records} records"
        ));
        lines.extend(last_gap.map(|AuditGap { height, records, .. }| {
            format!("gaps: {gaps}; at height {height}, the log did not match its anchor of {records} records")
        }));
    }
    lines.extend(document.not_compared.as_ref().map(|reason| {
        let reason = printable(reason);
        format!("NOT compared with the chain, so a cut or rewritten log would pass: {reason}")
    }));
    lines.join("\n")
}

/// Verifies the log, up to `ATTEMPTS` times while a checksum is wrong.
fn verify_with_retries(dir: &Path, expected: &ExpectedLog) -> Result<AuditVerdict, Problem> {
    let verify =
        || verify_dir(dir, expected).map_err(|error| Problem::new(ErrorCode::AuditMissing, error));
    for _ in 1..ATTEMPTS {
        let verdict = verify()?;
        if !matches!(verdict.fault, Some((_, AuditFault::Crc))) {
            return Ok(verdict);
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
    verify()
}

/// Takes the owner from the arguments, the home directory that contains the log, or `--home`.
fn find_owner(context: &Context, dir: &Path, args: &AuditLogArgs) -> Result<LogOwner> {
    // The log of a node is in `HOME/data/audit`, and its keys are in `HOME/keys`.
    let log_home_keys = dir.parent().and_then(Path::parent).map(|home| home.join("keys"));
    let homes = [(log_home_keys, "log's home"), (Some(context.home.keys_dir()), "home")];
    let is_named = args.signer.is_some() || args.validator.is_some();
    for (keys, signer_from) in homes {
        let Some(keys) = keys.filter(|keys| keys.is_dir() && !is_named) else {
            continue;
        };
        let files = file::list(&keys)?;
        if let Some(peer) = files.iter().find(|key| key.label.role == KeyRole::Peer) {
            // During a rotation, the chain lists the next key before the node has moved its file.
            let next = rotation::find_next(&keys, KeyRole::Consensus)?;
            let all = files.iter().chain(&next).filter(|key| key.label.role == KeyRole::Consensus);
            let consensus_keys = Some(all.map(|key| key.label.public_key.clone()).collect());
            return Ok(LogOwner { signer: Some(peer.public()?), signer_from, consensus_keys });
        }
    }
    let signer_from = if args.signer.is_some() { "argument" } else { "log itself" };
    Ok(LogOwner { signer: args.signer, signer_from, consensus_keys: None })
}

/// The validators and their anchors, as a node reports them.
struct ChainAnswer {
    height: u64,
    validators: Vec<Validator>,
    anchors: Vec<AuditAnchor>,
}

fn ask_chain(context: &Context, chain: ChainId) -> Result<ChainAnswer> {
    let node = context.node_client()?;
    let status = node.status()?;
    if status.chain_id != chain {
        refuse!(ErrorCode::ConfigChain, "the node is on chain {}", printable(&status.chain_name));
    }
    let anchors = node.transport.audit_anchors()?;
    let validators = node.transport.validators()?.validators;
    Ok(ChainAnswer { height: anchors.height.0, validators, anchors: anchors.anchors })
}

impl ChainAnswer {
    /// Finds the validator of the log; the inner error says why there is none. The peer id is the
    /// last resort, because any validator can register any peer id.
    fn of_log(
        &self,
        args: &AuditLogArgs,
        owner: &LogOwner,
        read_log: impl FnOnce() -> Result<AuditVerdict, Problem>,
    ) -> Result<Result<OnChain, String>> {
        let mut rows = self.validators.iter();
        let row = match (&args.validator, &owner.consensus_keys) {
            (Some(id), _) => match rows.find(|row| row.id.to_text() == *id) {
                Some(row) => Ok(row),
                None => refuse!(ErrorCode::ValidatorUnknown, "{}", printable(id)),
            },
            (None, Some(keys)) => rows
                .find(|row| keys.contains(&row.consensus_pk.to_string()))
                .ok_or("the home has no key of a validator, and only validators publish anchors"),
            (None, None) => {
                let peer = read_log()?.signer.or(owner.signer).map(|key| peer_id::of(&key));
                let mut matching = rows.filter(|row| Some(&row.peer_id) == peer.as_ref());
                let only = matching.next().filter(|_| matching.next().is_none());
                only.ok_or(
                    "no single validator has the signer's peer id; name one with --validator",
                )
            }
        };
        Ok(row.map(|row| self.of_validator(row)).map_err(str::to_owned))
    }

    fn of_validator(&self, row: &Validator) -> OnChain {
        let log = self.anchors.iter().find(|log| log.validator == row.id);
        OnChain {
            validator: row.id.to_text(),
            height: self.height,
            peer_id: row.peer_id.clone(),
            anchored_records: log.map_or(0, |log| log.records),
            gaps: log.map_or(0, |log| log.gaps),
            last_gap: log.and_then(|log| log.last_gap),
            anchor: log.map(|log| Anchor { size: log.records, root: log.root }),
        }
    }
}
