//! `palisade testnet` and `palisade demo`. The `testnet` crate implements both commands. This
//! module provides its [`NodeServices`], which create the keys and home directories of the nodes.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use api::{ErrorCode, Exit, Problem};
use keystore::{KeyRole, dev, file, format, mnemonic};
use nix::errno::Errno;
use node::config::{Config, NodeRole};
use node::home::Home;
use node::peer_id;
use node::run::parse_degradations;
use protocol::digest::ChainId;
use protocol::keys::{PublicKey, SecretKey};
use protocol::units::Height;
use storage::file_system::OsFileSystem;
use storage::home::HomeLock;
use storage::sign::export::StoppedSignState;
use storage::sign::slot::SignerIdentity;
use testnet::cli::{DemoCommand, TestnetCommand};
use testnet::error::CommandError;
use testnet::home::{DevBranch, HomeSpec, KeySource, NodeServices};

use super::Context;
use super::keys::new_label;
use crate::output::Format;

/// File in a home with the password of its randomly generated keys.
const PASSWORD_FILE: &str = "password";

/// Creates keys and homes for the `testnet` crate.
#[derive(Debug)]
pub(crate) struct TestnetHost;

/// Runs a `palisade testnet` command.
pub(crate) fn run(context: &Context, command: TestnetCommand) -> Result<Exit> {
    to_exit(command.run(&testnet_context(context)))
}

/// Runs the `palisade demo` command.
pub(crate) fn demo(context: &Context, command: DemoCommand) -> Result<Exit> {
    to_exit(command.run(&testnet_context(context)))
}

fn testnet_context(context: &Context) -> testnet::cli::Context<'static> {
    let output = match context.output.format {
        Format::Human => testnet::cli::Output::Human,
        Format::Json => testnet::cli::Output::Json,
        Format::Jsonl => testnet::cli::Output::JsonLines,
    };
    testnet::cli::Context { services: &TestnetHost, output, quiet: context.output.quiet }
}

/// Converts errors of the `testnet` crate to problems.
fn to_exit(result: Result<()>) -> Result<Exit> {
    let Err(error) = result else {
        return Ok(Exit::Ok);
    };
    match error.downcast_ref::<CommandError>() {
        Some(error) => Err(Problem::new(api::ErrorCode::parse(&error.code), &error.detail)
            .hint(error.hint.clone())
            .exit(Exit::of(error.exit))
            .into()),
        None => Err(error),
    }
}

impl NodeServices for TestnetHost {
    fn dev_key(&self, branch: DevBranch, index: u32) -> Result<SecretKey> {
        let role = match branch {
            DevBranch::Wallet => KeyRole::Wallet,
            DevBranch::Operator => KeyRole::Operator,
        };
        Ok(mnemonic::derive(dev::MNEMONIC, role, index)?)
    }

    fn dev_mnemonic(&self) -> &str {
        dev::MNEMONIC
    }

    fn peer_id(&self, key: &PublicKey) -> String {
        peer_id::of(key)
    }

    fn check_degradations(&self, names: &[String]) -> Result<()> {
        parse_degradations(names)?;
        Ok(())
    }

    fn write_home(&self, spec: &HomeSpec<'_>) -> Result<()> {
        write_home(spec).map_err(|error| to_command_error(error, &spec.dir))
    }

    fn write_client(&self, dir: &Path, name: &str, genesis: &[u8], key: &SecretKey) -> Result<()> {
        write_client(dir, name, genesis, key).map_err(|error| to_command_error(error, dir))
    }
}

/// Converts a failure to write the home in `dir` to a [`CommandError`] if an I/O error caused it,
/// so that the hint fits the cause. The path is added unless the error is already a [`Problem`].
fn to_command_error(error: anyhow::Error, dir: &Path) -> anyhow::Error {
    match error.downcast_ref::<Problem>() {
        Some(problem) => match io_error_kind(problem) {
            Some(kind) => CommandError::io_failure(kind, problem.detail.clone()).into(),
            None => error,
        },
        None => CommandError::from_io(error.context(dir.display().to_string())),
    }
}

/// The kind of the I/O error that a problem describes; `None` if it describes another error.
fn io_error_kind(problem: &Problem) -> Option<ErrorKind> {
    // The detail ends with the operating system's text, which contains the number of the error.
    let has_text = |errno: Errno| problem.detail.contains(&io::Error::from(errno).to_string());
    match problem.code {
        ErrorCode::StorageDenied => Some(ErrorKind::PermissionDenied),
        ErrorCode::StorageFailed if has_text(Errno::ENOSPC) || has_text(Errno::EDQUOT) => {
            Some(ErrorKind::StorageFull)
        }
        ErrorCode::StorageFailed => Some(ErrorKind::Other),
        _ => None,
    }
}

/// Creates a home that contains only the genesis file.
fn new_home(dir: &Path, genesis: &[u8]) -> Result<Home> {
    let home = Home::at(dir);
    home.create(genesis)?;
    Ok(home)
}

/// Generates a password and stores it next to the keys that it encrypts.
fn new_password(home: &Home) -> Result<String> {
    let password = hex::encode(format::random::<16>()?);
    file::write_private(&home.root().join(PASSWORD_FILE), password.as_bytes())?;
    Ok(password)
}

/// Writes the home of a client: the genesis file, one wallet key and a configuration.
fn write_client(dir: &Path, name: &str, genesis: &[u8], key: &SecretKey) -> Result<()> {
    let home = new_home(dir, genesis)?;
    let password = new_password(&home)?;
    let label = new_label(KeyRole::Wallet, key);
    file::create(&home.keys_dir(), name, key, password.as_bytes(), label)?;
    let mut config = Config::default();
    name.clone_into(&mut config.node.moniker);
    config.node.role = NodeRole::Client;
    config.keys.password_file = Some(PASSWORD_FILE.into());
    let config = toml::to_string(&config)?;
    Ok(file::write_private(&home.config_file(), config.as_bytes())?)
}

/// Writes the home of a node: the genesis file, its keys, a configuration and a sign-state.
fn write_home(spec: &HomeSpec<'_>) -> Result<()> {
    parse_degradations(&spec.allow_degraded)?;
    let home = new_home(&spec.dir, &spec.genesis)?;
    let has_random_keys = spec.source == KeySource::Random;
    let password = if has_random_keys {
        new_password(&home)?
    } else {
        // Development keys are publicly known, so they need no password.
        String::new()
    };
    let keys = [
        (KeyRole::Consensus, &spec.keys.consensus),
        (KeyRole::Session, &spec.keys.session),
        (KeyRole::Vrf, &spec.keys.vrf),
        (KeyRole::Peer, &spec.keys.peer),
        (KeyRole::Operator, &spec.keys.operator),
    ];
    for (role, key) in keys {
        let mut label = new_label(role, key);
        label.dev = !has_random_keys;
        file::create(&home.keys_dir(), &spec.name, key, password.as_bytes(), label)?;
    }
    let config = toml::to_string(&node_config(spec))?;
    file::write_private(&home.config_file(), config.as_bytes())?;
    create_sign_state(&home, spec)
}

/// The configuration of a testnet node. Development testnets accept an older Landlock.
fn node_config(spec: &HomeSpec<'_>) -> Config {
    let mut config = Config::default();
    config.node.moniker.clone_from(&spec.name);
    config.api.listen = spec.api;
    config.metrics.listen = spec.metrics;
    config.net.listen.clone_from(&spec.listen);
    config.net.persistent.clone_from(&spec.peers);
    if spec.source == KeySource::Random {
        config.keys.password_file = Some(PASSWORD_FILE.into());
    } else {
        // Development hosts often have a kernel before 6.12, without all Landlock scopes.
        config.sandbox.allow_degraded = vec!["landlock-abi".to_owned()];
    }
    let waived = &mut config.sandbox.allow_degraded;
    for name in &spec.allow_degraded {
        if !waived.contains(name) {
            waived.push(name.clone());
        }
    }
    config
}

/// Creates an empty sign-state. The chain is new, so no key has signed anything on it.
fn create_sign_state(home: &Home, spec: &HomeSpec<'_>) -> Result<()> {
    let lock = HomeLock::acquire(home.root())?;
    let identity = SignerIdentity {
        chain: ChainId::of_genesis(&spec.genesis),
        public_key: spec.keys.consensus.public(),
    };
    let data = home.data_dir();
    StoppedSignState::new(Arc::new(OsFileSystem), &data, identity, &lock).init(Height::ZERO)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Method: a directory cannot be created below a regular file, not even by root.
    #[test]
    fn hints_of_unwritable_homes_fit_the_cause() {
        let hint = |error: anyhow::Error| {
            let error = to_command_error(error, Path::new("home"));
            error.downcast_ref::<CommandError>().unwrap().hint.clone()
        };
        let parent = tempfile::NamedTempFile::new().unwrap();
        let blocked = file::private_dir(&parent.path().join("home")).unwrap_err();
        assert!(!hint(blocked.into()).contains("disk space"));
        let full = io::Error::from(Errno::ENOSPC);
        let full = Problem::new(ErrorCode::StorageFailed, format!("cannot write x: {full}"));
        assert!(hint(full.into()).contains("disk space"));
        let denied = Problem::new(ErrorCode::StorageDenied, "cannot write x");
        assert!(hint(denied.into()).contains("write access"));
    }
}
