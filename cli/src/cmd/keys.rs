//! `palisade keys …`: creates, imports, lists and exports the keys in a node's home directory.
//!
//! Hot keys (consensus, session, peer) are those that a running node signs with. They are
//! random and have no backup. Wallet and operator keys are derived from a mnemonic.

mod import;
#[cfg(node)]
mod validator;

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Subcommand, ValueEnum};
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_keystore::file::{self, KeyFile};
use palisade_keystore::format::{KeyLabel, Keystore};
use palisade_keystore::{KeyRole, dev, mnemonic, password};
use palisade_protocol::keys::SecretKey;
use serde::Serialize;
use zeroize::Zeroizing;

use crate::context::Context;
use crate::shared_options::{DeclareOptions as _, HOME};

#[derive(Subcommand, Debug)]
pub(crate) enum KeysCommand {
    /// Create a key, or all keys of a node. For wallets and operators, 24 words are shown once as a backup.
    New {
        /// Role of the key, which determines what it may sign.
        #[arg(long, value_enum)]
        #[cfg_attr(node, arg(required_unless_present = "node"))]
        #[cfg_attr(not(node), arg(required = true))]
        role: Option<KeyRole>,
        /// Name of the key within its role.
        #[arg(long, default_value = "main")]
        name: String,
        /// Create the keys that a validator's node signs with: consensus, session and peer.
        ///
        /// Keys that exist are kept. In a home with a genesis, a new consensus key gets its sign-state.
        /// After `palisade node signer IP:PORT`, the consensus key is that of the signer.
        #[arg(long, conflicts_with_all = ["role", "name"])]
        #[cfg(node)]
        node: bool,
    },
    /// Import a key from a mnemonic, a version 3 key file or a raw private key.
    Import {
        /// Role of the key, which determines what it may sign.
        #[arg(long, value_enum)]
        role: KeyRole,
        /// Name of the key within its role.
        #[arg(long, default_value = "main")]
        name: String,
        /// File with the words of the mnemonic, mode 0600.
        #[arg(long, value_name = "FILE", conflicts_with = "keystore")]
        mnemonic_file: Option<PathBuf>,
        /// Index of the key in the BIP-44 derivation path.
        #[arg(long, default_value_t = 0)]
        index: u32,
        /// Version 3 key file to import. The copy keeps its password, read from --password-file. A
        /// consensus key from `palisade keys export` includes its sign-state, and is enabled on
        /// this host.
        #[arg(long, value_name = "FILE")]
        keystore: Option<PathBuf>,
        /// File with a private key as 64 hexadecimal digits, mode 0600.
        #[arg(long, value_name = "FILE", conflicts_with_all = ["mnemonic_file", "keystore"])]
        private_key_file: Option<PathBuf>,
        /// Confirm that no other host used the consensus key since it was exported from here.
        #[arg(long, requires = "keystore")]
        #[cfg(node)]
        unused: bool,
    },
    /// List the home's keys with their addresses or public keys.
    #[command(uses = &[HOME])]
    List,
    /// Change the password of one key. The keys that a node signs with must share one password.
    Passwd {
        /// Name of the key, as `keys list` prints it.
        name: String,
        /// Role of the key, if several roles have a key of this name.
        #[arg(long, value_enum)]
        role: Option<KeyRole>,
        /// File with the new password, mode 0600.
        #[arg(long, value_name = "FILE")]
        new_password_file: Option<PathBuf>,
    },
    /// Copy the encrypted key file of a wallet or an operator, or move a consensus key to another host.
    ///
    /// A consensus key is exported with its sign-state (double-signing protection), and is disabled
    /// on this host. The node must be stopped. To move the node's other keys, copy their files from
    /// the folder `keys` of its home.
    #[command(uses = &[HOME])]
    Export {
        /// Name of the key, as `keys list` prints it.
        name: String,
        /// Role of the key.
        #[arg(long, value_parser = export_role_parser(), default_value = "wallet")]
        role: KeyRole,
        /// File to write the encrypted key to; it must not exist.
        #[arg(long, value_name = "FILE")]
        to: PathBuf,
    },
}

/// Lists only the roles that can be exported. It accepts the others, so that [`export`] can say what to do instead.
fn export_role_parser() -> impl TypedValueParser<Value = KeyRole> {
    let values = KeyRole::value_variants().iter().filter_map(|role| {
        Some(role.to_possible_value()?.hide(matches!(role, KeyRole::Session | KeyRole::Peer)))
    });
    PossibleValuesParser::new(values).try_map(|name| <KeyRole as ValueEnum>::from_str(&name, false))
}

#[derive(Serialize)]
struct KeyRow<'a> {
    name: &'a str,
    role: KeyRole,
    public_key: &'a str,
    address: String,
    peer_id: Option<String>,
    created: &'a str,
    dev: bool,
    moved: bool,
    /// The key is at a remote signer.
    remote: bool,
    file: String,
}

#[derive(Serialize)]
struct KeyDocument<'a> {
    schema: &'static str,
    #[serde(flatten)]
    key: KeyRow<'a>,
    /// The words and the derivation path of a key that was just generated.
    #[serde(skip_serializing_if = "Option::is_none")]
    mnemonic: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    path: Option<String>,
}

#[derive(Serialize)]
struct KeyList<'a> {
    schema: &'static str,
    keys: Vec<KeyRow<'a>>,
}

#[derive(Serialize)]
struct KeyFileDocument {
    schema: &'static str,
    file: String,
}

pub(crate) fn run(context: &Context, command: &KeysCommand) -> Result<Exit> {
    if let Some(name) = &context.global.key
        && matches!(command, KeysCommand::New { .. } | KeysCommand::Import { .. })
    {
        refuse!(ErrorCode::Usage, "--key chooses a key that exists: use --name {name}");
    }
    match command {
        #[cfg(node)]
        KeysCommand::New { node: true, .. } => validator::create_node_keys(context),
        KeysCommand::New { role: Some(role), name, .. } => new(context, *role, name),
        KeysCommand::New { role: None, .. } => refuse!(ErrorCode::Usage, "--role is missing"),
        KeysCommand::Import {
            role,
            name,
            mnemonic_file,
            index,
            keystore,
            private_key_file,
            #[cfg(node)]
            unused,
        } => {
            // A consensus key from `keys export` carries its double-signing protection state. Any
            // other key file is imported below as a bare key; see `import::from_keystore`.
            #[cfg(node)]
            if *role == KeyRole::Consensus
                && let Some(path) = keystore
                && validator::import_exported(context, name, path, *unused)?
            {
                return Ok(Exit::Ok);
            }
            let key = match (mnemonic_file, keystore, private_key_file) {
                (Some(path), _, _) => import::from_mnemonic(path, *role, *index)?,
                (_, Some(path), _) => import::from_keystore(context, path)?,
                (_, _, Some(path)) => import::from_private_key(path, *role)?,
                (None, None, None) => {
                    let problem = Problem::new(ErrorCode::Usage, "there is nothing to import");
                    return Err(problem
                        .hint("Add --mnemonic-file, --keystore or --private-key-file.")
                        .into());
                }
            };
            save_key(context, *role, name, &key, None)
        }
        KeysCommand::List => list(context),
        KeysCommand::Passwd { name, role, new_password_file } => {
            let key_file = find(context, name, *role)?;
            change_password(context, &key_file, new_password_file.as_deref())
        }
        KeysCommand::Export { name, role, to } => export(context, name, *role, to),
    }
}

fn new(context: &Context, role: KeyRole, name: &str) -> Result<Exit> {
    file::check_name(name)?;
    if role.is_hot() {
        return save_key(context, role, name, &palisade_keystore::format::random_key()?, None);
    }
    let words = mnemonic::generate()?;
    let key = mnemonic::derive(&words, role, 0)?;
    save_key(context, role, name, &key, Some(words))
}

/// Encrypts a key, writes it to the home and prints it. `words` is the mnemonic of a newly
/// generated key, which is shown once.
fn save_key(
    context: &Context,
    role: KeyRole,
    name: &str,
    key: &SecretKey,
    words: Option<Zeroizing<String>>,
) -> Result<Exit> {
    let password_file = context.global.password_file.as_deref();
    let password = password::read_new(password_file)?;
    let path =
        file::create(&context.home.keys_dir(), name, key, &password, KeyLabel::new(role, key))?;
    let key_file = file::load(&path)?;
    let words = words.as_deref().map(String::as_str);
    let document = key_document(&key_file, words)?;
    let line = to_line(&key_file)?;
    context.output.document(&document, || match words {
        Some(words) => format!(
            "{line}\n\nWrite these words down. They are shown once and are the only backup:\n\n  {words}\n"
        ),
        None if role.is_hot() => {
            format!("{line}\nThis key stays on this host and has no backup by design.")
        }
        None => line,
    });
    Ok(Exit::Ok)
}

fn find(context: &Context, name: &str, role: Option<KeyRole>) -> Result<KeyFile> {
    let mut matches = file::list(&context.home.keys_dir())?
        .into_iter()
        .filter(|key| key.name == name && role.is_none_or(|role| role == key.label.role));
    match (matches.next(), matches.next()) {
        (Some(only), None) => Ok(only),
        (Some(_), Some(_)) => {
            refuse!(ErrorCode::KeyAmbiguous, "several roles have a key {name}: add --role")
        }
        (None, _) => {
            refuse!(
                ErrorCode::KeyUnknown,
                "no key named {name} in {}",
                context.home.keys_dir().display()
            )
        }
    }
}

fn key_row(key_file: &KeyFile) -> Result<KeyRow<'_>> {
    let role = key_file.label.role;
    let public = key_file.public()?;
    Ok(KeyRow {
        name: &key_file.name,
        role,
        public_key: &key_file.label.public_key,
        address: public.address().to_string(),
        peer_id: (role == KeyRole::Peer).then(|| palisade_home::peer_id::of(&public)),
        created: &key_file.label.created,
        dev: key_file.label.dev,
        moved: key_file.label.moved,
        remote: key_file.store.is_remote(),
        file: key_file.path.display().to_string(),
    })
}

fn key_document<'a>(key_file: &'a KeyFile, words: Option<&'a str>) -> Result<KeyDocument<'a>> {
    let path = words.and_then(|_| mnemonic::derivation_path(key_file.label.role, 0));
    Ok(KeyDocument { schema: "palisade.key/1", key: key_row(key_file)?, mnemonic: words, path })
}

/// Formats a key as a line of text, with the id by which it is known on the network.
fn to_line(key_file: &KeyFile) -> Result<String> {
    let id = match key_file.label.role {
        KeyRole::Peer => palisade_home::peer_id::of(&key_file.public()?),
        KeyRole::Wallet | KeyRole::Operator => key_file.public()?.address().to_string(),
        KeyRole::Consensus | KeyRole::Session => key_file.label.public_key.clone(),
    };
    let note = if key_file.store.is_remote() {
        "(at the signer)"
    } else if key_file.label.dev {
        dev::WARNING
    } else {
        ""
    };
    Ok(format!("{:<10} {:<12} {id} {note}", key_file.label.role.as_str(), key_file.name))
}

fn list(context: &Context) -> Result<Exit> {
    let files = file::list(&context.home.keys_dir())?;
    let keys = files.iter().map(key_row).collect::<Result<Vec<_>>>()?;
    let lines = files.iter().map(to_line).collect::<Result<Vec<_>>>()?;
    let document = KeyList { schema: "palisade.keys/1", keys };
    context.output.document(&document, || match lines.is_empty() {
        true => format!("no keys in {}", context.home.keys_dir().display()),
        false => lines.join("\n"),
    });
    Ok(Exit::Ok)
}

fn change_password(
    context: &Context,
    key_file: &KeyFile,
    new_password_file: Option<&Path>,
) -> Result<Exit> {
    if key_file.label.role.is_hot() {
        if key_file.label.dev {
            let path = key_file.path.display();
            let text =
                format!("{path} is a development key, which the node opens without a password");
            let hint = "Keys from palisade keys new --role ROLE have a password.";
            return Err(Problem::new(ErrorCode::Usage, text).hint(hint).into());
        }
        // The node opens all hot keys with one password, so the operator changes each in turn. This
        // command cannot reach the pending keys of an unfinished rotation.
        #[cfg(node)]
        palisade_node::keys::rotation::check_finished(&context.home.keys_dir())?;
    }
    let password_file = context.global.password_file.as_deref();
    // Without `--password-file`, a development key is opened with the empty password.
    let key = match (key_file.label.dev, password_file) {
        (true, None) => key_file.decrypt(b"")?,
        _ => key_file.decrypt(&password::read(password_file)?)?,
    };
    let password = password::read_new(new_password_file)?;
    let store = Keystore::encrypt(&key, &password, key_file.label.clone())?;
    file::write_private(&key_file.path, store.to_text().as_bytes())?;
    let document = KeyFileDocument {
        schema: "palisade.key-passwd/1",
        file: key_file.path.display().to_string(),
    };
    context.output.document(&document, || "password changed".to_owned());
    Ok(Exit::Ok)
}

fn export(context: &Context, name: &str, role: KeyRole, to: &Path) -> Result<Exit> {
    let key_file = find(context, name, Some(role))?;
    #[cfg(node)]
    if role == KeyRole::Consensus {
        return validator::export_consensus_key(context, &key_file, to);
    }
    if role.is_hot() {
        let text =
            format!("{role} keys are not exported, because their files can be copied as they are");
        let hint = format!(
            "To move the node, stop it and copy {} to the folder `keys` of the new home.",
            key_file.path.display()
        );
        return Err(Problem::new(ErrorCode::Usage, text).hint(hint).into());
    }
    if to.exists() {
        refuse!(ErrorCode::KeyExists, "{} exists", to.display());
    }
    file::write_private(to, key_file.store.to_text().as_bytes())?;
    let document =
        KeyFileDocument { schema: "palisade.key-export/1", file: to.display().to_string() };
    context.output.document(&document, || format!("written to {}", to.display()));
    Ok(Exit::Ok)
}
