//! Creates the keys of a validator's node, and moves its consensus key to another host.

use std::path::Path;

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_keystore::file::{self, KeyFile};
use palisade_keystore::format::{KeyLabel, Keystore};
use palisade_keystore::{KeyRole, password};
use palisade_node::home::NodeHome as _;
use palisade_node::keys::remote;
use palisade_node::keys::sign_state_file::{self, SignStateFile};
use palisade_node::keys::transfer::{self, ImportedKey};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::units::Height;
use palisade_signer_link::SignerEndpoint;
use serde::Serialize;

use super::list;
use crate::context::Context;
use crate::operator::signer::describe_sign_state;

pub(super) fn create_node_keys(context: &Context) -> Result<Exit> {
    let dir = context.home.keys_dir();
    let mut roles = vec![KeyRole::Consensus, KeyRole::Session, KeyRole::Peer];
    let existing = file::list(&dir)?;
    roles.retain(|role| existing.iter().all(|key| key.label.role != *role));
    if roles.is_empty() {
        return list(context);
    }
    let password = password::read_new(context.global.password_file.as_deref())?;
    // The node opens all its keys with one password.
    if let Some(key) = existing
        .iter()
        .find(|key| key.label.role.is_hot() && !key.label.dev && !key.store.is_remote())
    {
        key.decrypt(&password)?;
    }
    for role in roles {
        if role == KeyRole::Consensus
            && let Some(endpoint) = remote::endpoint(&dir)?
        {
            adopt_remote_key(context, endpoint)?;
            continue;
        }
        context.output.progress(&format!("creating the {role} key"));
        let key = palisade_keystore::format::random_key()?;
        if role == KeyRole::Consensus {
            create_sign_state(context, key.public(), Height::ZERO)?;
        }
        file::create(&dir, "main", &key, &password, KeyLabel::new(role, &key))?;
    }
    list(context)
}

/// Makes the signer's voting key, or its only one, this node's. Another node may have voted with it up to the signer's watermark.
fn adopt_remote_key(context: &Context, endpoint: SignerEndpoint) -> Result<()> {
    let status = remote::status(&context.home, endpoint)?;
    let voting = status.voting.filter(|key| status.keys.contains(key));
    let ((Some(key), _) | (None, &[key])) = (voting, &status.keys[..]) else {
        let (text, hint) = if status.keys.is_empty() {
            ("it has no key", "Run palisade-signer keys new on its host.")
        } else {
            (
                "it has several keys, and none has voted",
                "On its host, remove all but the validator's with palisade-signer keys erase.",
            )
        };
        return Err(Problem::new(ErrorCode::SignerRefused, text).hint(hint).into());
    };
    create_sign_state(context, key, status.height)?;
    Ok(file::add(&context.home.keys_dir(), "main", KeyRole::Consensus, &Keystore::remote(&key)?)?)
}

/// Does nothing in the home of a founder, which has no chain yet.
fn create_sign_state(context: &Context, key: PublicKey, floor: Height) -> Result<()> {
    let home = &context.home;
    if home.genesis_file().exists() {
        palisade_node::keys::create_sign_state(home, &home.lock()?, home.chain()?.id, key, floor)?;
    }
    Ok(())
}

#[derive(Serialize)]
struct ConsensusKeyExport {
    schema: &'static str,
    file: String,
    sign_state: SignStateFile,
}

pub(super) fn export_consensus_key(context: &Context, key: &KeyFile, to: &Path) -> Result<Exit> {
    let sign_state = transfer::export(&context.home, key, to)?;
    let file = to.display();
    let document = ConsensusKeyExport {
        schema: "palisade.key-export/1",
        file: file.to_string(),
        sign_state: SignStateFile::summarize(&sign_state),
    };
    context.output.document(&document, || {
        format!(
            "written to {file}; the key signs nothing here any more\n{}\nnext, on the new host: \
             palisade keys import --role consensus --keystore {file}",
            describe_sign_state(&sign_state)
        )
    });
    Ok(Exit::Ok)
}

#[derive(Serialize)]
struct ConsensusKeyImport {
    schema: &'static str,
    public_key: String,
    raised: bool,
    attestations_added: usize,
    /// Ids of jobs.
    conflicts: Vec<String>,
    sign_state: SignStateFile,
}

/// Imports a file of `keys export`. Returns false for a key file without a sign-state.
pub(super) fn import_exported(
    context: &Context,
    name: &str,
    path: &Path,
    confirmed_unused: bool,
) -> Result<bool> {
    let Some(exported) = sign_state_file::read(path)? else { return Ok(false) };
    print_imported(
        context,
        &transfer::import(&context.home, name, path, &exported, confirmed_unused)?,
    );
    Ok(true)
}

fn print_imported(context: &Context, ImportedKey { merged, raised, sign_state }: &ImportedKey) {
    let public_key = sign_state.identity.public_key;
    let document = ConsensusKeyImport {
        schema: "palisade.key-import/1",
        public_key: public_key.to_string(),
        raised: *raised,
        attestations_added: merged.attestations_added,
        conflicts: merged.conflicts.iter().map(ToString::to_string).collect(),
        sign_state: SignStateFile::summarize(sign_state),
    };
    context.output.document(&document, || {
        let kept = match merged.conflicts.len() {
            0 => String::new(),
            count => format!("\n{count} jobs have a different attestation here, which was kept"),
        };
        format!("{public_key} signs here from now on; {}{kept}", describe_sign_state(sign_state))
    });
}
