//! The file of an unsigned transaction, which carries it to a machine without a network, and
//! `palisade account sign`, which shows it there in words and signs it.
//!
//! The machine that wrote the file may be compromised. So the words come from the bytes that are
//! signed, and the file has no description of its own.

use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::governance::Action;
use palisade_api::{ErrorCode, Exit, Problem, printable, refuse};
use palisade_keystore::file::{self, read_user_file};
use palisade_membership::genesis::entry_text;
use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::digest::{Address, ChainId};
use palisade_protocol::genesis::founding;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::limits::SIGNED_TX_BYTES_MAX;
use palisade_protocol::params::Params;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{Registrant, ReplaceOperator, Tx, TxBody};
use palisade_protocol::units::Height;
use serde::{Deserialize, Serialize};

use crate::client::node_client::decrypt;
use crate::context::Context;
use crate::output::{from_error, write_new};

const SCHEMA: &str = "palisade.unsigned-tx/1";
const FILE_BYTES_MAX: u64 = 2 * SIGNED_TX_BYTES_MAX as u64;

/// Transactions of one account with consecutive nonces.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct UnsignedFile {
    schema: String,
    chain_name: String,
    chain_id: String,
    from: String,
    /// Nonce of the first transaction.
    nonce: u64,
    valid_until: u64,
    /// Each canonical `TxBody` in hexadecimal.
    bodies: Vec<String>,
    /// For the entry of a founder: the addresses of its node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    peers: Vec<String>,
    /// In place of `bodies`: the account that is to replace `from` as an operator, and has yet to consent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    new_operator: Option<String>,
}

#[derive(Serialize)]
struct TxFileDocument {
    schema: &'static str,
    file: String,
}

impl UnsignedFile {
    /// `first` has the chain, the account and the nonce of the first of `bodies`.
    pub(crate) fn new(
        chain_name: &str,
        first: &Registrant,
        valid_until: Height,
        bodies: &[TxBody],
    ) -> Self {
        Self {
            schema: SCHEMA.to_owned(),
            chain_name: chain_name.to_owned(),
            chain_id: first.chain.to_string(),
            from: first.operator.to_string(),
            nonce: first.nonce,
            valid_until: valid_until.0,
            bodies: bodies.iter().map(|body| hex::encode(encode(body))).collect(),
            peers: Vec::new(),
            new_operator: None,
        }
    }

    #[cfg(node)]
    pub(crate) fn with_peers(self, peers: Vec<String>) -> Self {
        Self { peers, ..self }
    }

    #[cfg(node)]
    pub(crate) fn awaiting_consent(self, new_operator: Address) -> Self {
        Self { new_operator: Some(new_operator.to_string()), ..self }
    }

    /// Writes the file, and prints the next step.
    pub(crate) fn write(&self, context: &Context, path: &Path) -> Result<Exit> {
        write_new(path, (serde_json::to_string_pretty(self)? + "\n").as_bytes())?;
        let file = path.display().to_string();
        let text = format!(
            "{file} is not signed yet\nnext, where the key of {} is: palisade account sign {file} --to FILE",
            self.new_operator.as_ref().unwrap_or(&self.from)
        );
        context
            .output
            .document(&TxFileDocument { schema: "palisade.tx-unsigned/1", file }, || text);
        Ok(Exit::Ok)
    }
}

#[derive(clap::Args, Debug)]
pub(crate) struct SignArgs {
    /// File that a command has written with --unsigned.
    file: PathBuf,
    /// File to write the signed transaction to.
    #[arg(long, value_name = "FILE")]
    to: PathBuf,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

/// Shows and signs an unsigned file. Needs neither a node nor a genesis.
pub(crate) fn sign(context: &Context, args: &SignArgs) -> Result<Exit> {
    let malformed = |cause: &dyn std::fmt::Display| {
        Problem::new(ErrorCode::TxMalformed, format!("{}: {cause}", args.file.display()))
            .hint("Write it again with --unsigned FILE, as in palisade validator bond AMOUNT --unsigned FILE.")
    };
    let bytes = read_user_file(&args.file, FILE_BYTES_MAX, ErrorCode::TxTooLong)?;
    let unsigned: UnsignedFile = serde_json::from_slice(&bytes).map_err(|e| malformed(&e))?;
    if unsigned.schema != SCHEMA || unsigned.bodies.is_empty() != unsigned.new_operator.is_some() {
        return Err(malformed(&format!("expected a transaction of the schema {SCHEMA}")).into());
    }
    let chain: ChainId = unsigned.chain_id.parse().map_err(|e| malformed(&e))?;
    let from: Address = unsigned.from.parse().map_err(|e| malformed(&e))?;
    let name = &unsigned.chain_name;
    let is_entry = chain == founding::registrant(name, from).chain;
    let has_genesis = !is_entry && context.home.genesis_file().exists();
    let genesis = has_genesis.then(|| context.home.chain()).transpose()?.map(|own| own.genesis);
    if genesis.as_ref().is_some_and(|genesis| genesis.chain_id != chain) {
        refuse!(ErrorCode::ChainOther, "the file is for chain {chain}, and this home for another");
    }
    if let Some(new_operator) = &unsigned.new_operator {
        let to = new_operator.parse().map_err(|e| malformed(&e))?;
        let registrant = Registrant { chain, operator: from, nonce: unsigned.nonce };
        let body = consent(context, &registrant, to, args.yes)?;
        let file = UnsignedFile::new(name, &registrant, Height(unsigned.valid_until), &[body]);
        return file.write(context, &args.to);
    }
    let key_file = key_of(context, from)?;
    let signer = key_file.public()?;
    let valid_until = Height(unsigned.valid_until);
    let mut txs = Vec::new();
    for (index, body) in (0..).zip(&unsigned.bodies) {
        let body = hex::decode(body).map_err(|e| malformed(&e))?;
        let body = decode_canonical(&body).map_err(|e| malformed(&e))?;
        txs.push(Tx::of_account(signer, unsigned.nonce.saturating_add(index), valid_until, body));
    }

    let mut lines = vec![match is_entry {
        true => format!("{from} founds the chain {}:", printable(name)),
        false => format!("{from}, on chain {chain}, until height {valid_until}:"),
    }];
    for tx in &txs {
        if let TxBody::ReplaceOperator(body) = &tx.body {
            let registrant = Registrant { chain, operator: from, nonce: tx.nonce };
            let consent = registrant.check_key(&body.operator);
            consent.map_err(|_| malformed(&"the new operator key has not signed this"))?;
        }
        let words = in_words(&tx.body, genesis.as_ref().map(|it| &it.params))
            .ok_or_else(|| malformed(&"this kind is not signed offline"))?;
        let cost = format!(" (nonce {}, fee {})", tx.nonce, format_pal(tx.fee.0));
        lines.push(format!("  {words}{}", if is_entry { "" } else { &cost }));
    }
    context.output.notice(&lines.join("\n"));
    context.confirm(args.yes)?;

    let key = decrypt(&key_file, &context.global, &context.home)?;
    let file = args.to.display().to_string();
    let (text, next) = match (is_entry, txs.as_slice()) {
        (false, _) => (
            signed_lines(txs, &key, &chain),
            format!("palisade account broadcast {file} --wait, at any node"),
        ),
        (true, [Tx { body: TxBody::RegisterValidator(body), .. }]) => {
            let entry = founding::sign_entry(name, body.clone(), &key);
            (entry_text(&entry, unsigned.peers)?, "send it to all founders".to_owned())
        }
        (true, _) => return Err(malformed(&"an entry is one registration").into()),
    };
    write_new(&args.to, text.as_bytes())?;
    let text = format!("{file} is signed\nnext: {next}");
    context.output.document(&TxFileDocument { schema: "palisade.tx-signed/1", file }, || text);
    Ok(Exit::Ok)
}

/// Has the key of `to` consent to replacing an operator, and returns the transaction for that operator to sign.
fn consent(context: &Context, old: &Registrant, to: Address, yes: bool) -> Result<TxBody> {
    let key_file = key_of(context, to).map_err(|error| {
        from_error(&error).hint("The new operator key signs first. Take the file to its machine.")
    })?;
    context.output.notice(&format!(
        "{to}, on chain {}:\n  take over the validator of {}, with its stake and its held slashes",
        old.chain, old.operator
    ));
    context.confirm(yes)?;
    let key = decrypt(&key_file, &context.global, &context.home)?;
    Ok(TxBody::ReplaceOperator(ReplaceOperator { operator: old.prove(&key) }))
}

pub(crate) fn replacement_in_words(to: Address) -> String {
    format!(
        "give the validator, with all its stake, to {to} for good, and cancel any pending key rotation"
    )
}

/// The wallet or operator key of an account.
pub(crate) fn key_of(context: &Context, account: Address) -> Result<file::KeyFile> {
    let is_of_account = |key: &file::KeyFile| {
        !key.label.role.is_hot() && key.public().is_ok_and(|key| key.address() == account)
    };
    match file::list(&context.home.keys_dir())?.into_iter().find(is_of_account) {
        Some(key) => Ok(key),
        None => {
            refuse!(ErrorCode::KeyUnknown, "{account} in {}", context.home.keys_dir().display())
        }
    }
}

fn signed_lines(txs: Vec<Tx>, key: &SecretKey, chain: &ChainId) -> String {
    txs.into_iter().map(|tx| hex::encode(Signed::sign(tx, key, chain).to_bytes()) + "\n").collect()
}

/// All that a transaction does; `None` for the kinds that are not signed offline.
fn in_words(body: &TxBody, params: Option<&Params>) -> Option<String> {
    let key_line = |role: &str, key: &dyn std::fmt::Display| format!("\n    {role:<9} {key}");
    Some(match body {
        TxBody::Transfer(body) => format!("send {} to {}", format_pal(body.amount.0), body.to),
        TxBody::Bond(body) => {
            format!("add {} to the stake of this key's validator", format_pal(body.amount.0))
        }
        TxBody::Unbond(body) => format!(
            "withdraw {} from the stake of this key's validator, which exits for good if that is all of it",
            format_pal(body.amount.0)
        ),
        TxBody::Propose(body) => format!(
            "propose to {}, or vote yes if that is already proposed; text hash {}",
            Action::from(body.action.clone()).in_words(params),
            body.text_hash
        ),
        TxBody::Vote(body) => {
            format!("vote {} on proposal {}", if body.yes { "yes" } else { "no" }, body.proposal)
        }
        TxBody::RegisterModel(body) => format!(
            "pay a fee and lock a deposit, together at most {}, for the model {}",
            format_pal(body.max_price.0),
            body.model.model_root()
        ),
        TxBody::RemoveModel(body) => format!(
            "take back the deposit on the model {}, and withdraw all listings that this key's member has of it",
            body.model
        ),
        TxBody::ListModel(body) => {
            format!("vouch for the model {}, and name it {} for ever", body.model, body.name)
        }
        TxBody::Pause(_) => "ask for a pause of new jobs, as the guardian".to_owned(),
        TxBody::AddWallet(body) => {
            format!("let {} submit jobs under the name of this key's member", body.wallet)
        }
        TxBody::AcceptWallet(body) => {
            format!("become a wallet of {}, whose name this account's jobs then carry", body.member)
        }
        TxBody::RemoveWallet(body) => format!("remove the wallet {} from its member", body.wallet),
        TxBody::SetPayout(body) => {
            format!("pay all future earnings of the validator to {}", body.to)
        }
        TxBody::ReplaceOperator(body) => replacement_in_words(body.operator.key.address()),
        TxBody::ChangePeer(body) => {
            format!("give the validator the peer id {}", printable(&body.peer_id))
        }
        TxBody::RegisterValidator(body) => {
            let moniker = printable(&body.moniker);
            let stake = format_pal(body.self_bond.0);
            format!("register the validator {moniker} with a stake of {stake} and the keys")
                + &key_line("consensus", &body.consensus_pk)
                + &key_line("session", &body.session_pk)
                + &key_line("peer", &printable(&body.peer_id))
        }
        TxBody::RotateKey(body) => {
            let keys = [
                body.consensus.map(|new| key_line("consensus", &new.key)),
                body.session.map(|new| key_line("session", &new.key)),
            ];
            format!(
                "give the validator the new keys{}",
                keys.into_iter().flatten().collect::<String>()
            )
        }
        _ => return None,
    })
}
