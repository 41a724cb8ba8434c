//! The subcommands. All but `floor` work while the signer runs.

use std::path::Path;

use clap::Subcommand;
use palisade_api::{ErrorCode, Problem};
use palisade_clock::Stopwatch;
use palisade_keystore::file;
use palisade_protocol::digest::sha256;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::signing::{FLOOR_MAX, Guard};
use palisade_protocol::units::Height;
use palisade_signer_link::tls::{Identity, TlsKey};
use serde::Serialize;

use crate::config::{Config, invalid};
use crate::service::AFTER_BREAK_IN;
use crate::sign_state::{self, SignRecord, SignRecordFile};
use crate::{Output, keys, server};

/// Three signatures of this duration fit into a block of the preset `network`.
const SIGNATURE_MS_MAX: f64 = 160.0;

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Print the identity that a node must pin. It is created at the first use.
    Identity,
    /// Create, list and erase consensus keys.
    #[command(subcommand)]
    Keys(KeysCommand),
    /// Set the height above which the signer votes, and create the sign-state if there is none. The signer must be stopped.
    Floor {
        /// Nothing is signed up to and including this height.
        #[arg(value_parser = clap::value_parser!(u64).range(..=FLOOR_MAX))]
        height: u64,
        /// Correct a floor that was too high. After a lost sign-state, it must still cover every earlier vote.
        #[arg(long)]
        lower: bool,
    },
    /// Check the configuration and the sign-state, and measure how long a signature takes.
    Check {
        /// Number of test signatures for each key.
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=100_000))]
        signatures: u32,
    },
    /// Serve the nodes that signer.toml lists.
    Run,
}

#[derive(Subcommand)]
pub(crate) enum KeysCommand {
    /// Generate a key, and print its public key.
    New,
    /// List the public keys: the one that is voting, those that are retired, and those that are unused.
    List,
    /// Destroy a key for good. Erase a retired key: it can still have the validator slashed.
    Erase {
        /// The public key, as `keys list` prints it.
        key: PublicKey,
        /// Also erase a key that is not retired.
        #[arg(long)]
        force: bool,
    },
}

#[derive(Serialize)]
#[serde(tag = "schema")]
enum CommandDocument {
    #[serde(rename = "palisade.signer-identity/1")]
    Identity { identity: Identity },
    #[serde(rename = "palisade.signer-key/1")]
    Key { public_key: String },
    #[serde(rename = "palisade.signer-keys/1")]
    Keys { keys: Vec<String>, voting: Option<String>, retired: Vec<String> },
    #[serde(rename = "palisade.signer-floor/1")]
    Floor { height: u64 },
    #[serde(rename = "palisade.signer-check/1")]
    Check { height: Option<u64>, signatures: usize, median_ms: f64, slowest_ms: f64 },
}

pub(crate) fn run(home: &Path, output: Output, command: Command) -> Result<(), Problem> {
    let tls_key = || {
        file::private_dir(home).and_then(|()| TlsKey::open_or_create(&home.join("identity.key")))
    };
    let (document, text) = match command {
        Command::Identity => {
            let identity = tls_key()?.identity();
            (CommandDocument::Identity { identity }, identity.to_string())
        }
        Command::Keys(command) => manage_keys(home, &Config::load(home)?, &command)?,
        Command::Floor { height, lower } => {
            set_floor(home, &Config::load(home)?, Height(height), lower)?
        }
        Command::Check { signatures } => check(home, &Config::load(home)?, signatures)?,
        Command::Run => return server::run(home, &Config::load(home)?, &tls_key()?),
    };
    output.print(&document, &text)
}

fn manage_keys(
    home: &Path,
    config: &Config,
    command: &KeysCommand,
) -> Result<(CommandDocument, String), Problem> {
    let mut keys = keys::open(home, config)?;
    let record = config.chain.map(|chain| sign_state::find(home, chain)).transpose()?;
    let used = record.flatten().map(|record| record.keys).unwrap_or_default();
    let voting = used.first().copied();
    let retired = used.get(1..).unwrap_or_default();
    match *command {
        KeysCommand::New => {
            let key = keys.generate()?;
            Ok((CommandDocument::Key { public_key: key.to_string() }, key.to_string()))
        }
        KeysCommand::List => {
            let keys = keys.list()?;
            let line = |key: &PublicKey| match used.iter().position(|used| used == key) {
                Some(0) => format!("{key} voting"),
                Some(_) => format!("{key} retired"),
                None => format!("{key} unused"),
            };
            let text = keys.iter().map(line).collect::<Vec<_>>().join("\n");
            let retired = retired.iter().filter(|key| keys.contains(key)).map(PublicKey::to_string).collect();
            let keys = keys.iter().map(PublicKey::to_string).collect();
            Ok((CommandDocument::Keys { keys, voting: voting.map(|key| key.to_string()), retired }, text))
        }
        KeysCommand::Erase { key, force } if Some(key) == voting && !force => {
            Err(Problem::new(ErrorCode::SignerRefused, format!("{key} has signed the last vote"))
                .hint("Wait until its successor votes. If the validator no longer uses this signer, add --force."))
        }
        // A key that has not voted may be the next key of a rotation that the chain has accepted.
        KeysCommand::Erase { key, force } if !force && !retired.contains(&key) && keys.list()?.contains(&key) => {
            Err(Problem::new(ErrorCode::SignerRefused, format!("{key} is not retired, and may be about to vote"))
                .hint("Run palisade status --signer on the node. If it calls this key neither current nor next, add --force."))
        }
        KeysCommand::Erase { key, .. } => {
            keys.erase(&key)?;
            Ok((CommandDocument::Key { public_key: key.to_string() }, format!("erased {key}")))
        }
    }
}

fn set_floor(
    home: &Path,
    config: &Config,
    floor: Height,
    may_lower: bool,
) -> Result<(CommandDocument, String), Problem> {
    let chain = config.chain.ok_or_else(|| invalid("chain is not set"))?;
    let file = SignRecordFile::lock(home, chain)?;
    let old = sign_state::find(home, chain)?;
    let (watermark, voted, keys) = old.map_or((Height::ZERO, Height::ZERO, Vec::new()), |old| {
        (old.guard.watermark().height, old.voted, old.keys)
    });
    let refuse =
        |text: String, hint: &str| Err(Problem::new(ErrorCode::SignerRefused, text).hint(hint));
    // Not even `--lower` goes below a vote, because the key could then sign twice at that height.
    if floor < voted {
        let hint =
            format!("Give at least that height. If the chain has not reached it, {AFTER_BREAK_IN}");
        return refuse(format!("it has voted at height {voted}"), &hint);
    }
    if floor < watermark && !may_lower {
        let hint =
            "If that was mistyped, and no vote above the new floor was ever signed, add --lower.";
        return refuse(format!("the floor is at height {watermark}"), hint);
    }
    file.store(&SignRecord { guard: Guard::new(floor, palisade_clock::wall()), voted, keys })?;
    Ok((
        CommandDocument::Floor { height: floor.0 },
        format!("nothing up to height {floor} may be signed"),
    ))
}

fn check(home: &Path, config: &Config, count: u32) -> Result<(CommandDocument, String), Problem> {
    let record = config.chain.map(|chain| sign_state::read(home, chain)).transpose()?;
    let mut keys = keys::open(home, config)?;
    let mut times_ms = Vec::new();
    for key in keys.list()? {
        for serial in 0..count {
            // Every message of a chain has a tagged hash, so this digest is none of them.
            let digest = sha256(format!("palisade-signer check {serial}").as_bytes());
            let time = Stopwatch::start();
            keys.sign(&key, &digest)?;
            times_ms.push(1_000.0 * time.seconds());
        }
    }
    times_ms.sort_by(f64::total_cmp);
    let signatures = times_ms.len();
    let (Some(&median_ms), Some(&slowest_ms)) = (times_ms.get(signatures / 2), times_ms.last())
    else {
        return Err(Problem::new(ErrorCode::KeyUnknown, "the signer has no key")
            .hint("palisade-signer keys new"));
    };
    let height = record.map(|record| record.guard.watermark().height.0);
    let state = height.map_or_else(
        || "no chain is set, so nothing but proofs of possession is signed".to_owned(),
        |it| format!("the watermark is at height {it}"),
    );
    let mut text = format!(
        "{state}\n{signatures} signatures verify: median {median_ms:.1} ms, slowest {slowest_ms:.1} ms"
    );
    if median_ms > SIGNATURE_MS_MAX {
        text += "\nwarning: a height takes up to three signatures, so this key is too slow for blocks of 500 ms";
    }
    Ok((CommandDocument::Check { height, signatures, median_ms, slowest_ms }, text))
}
