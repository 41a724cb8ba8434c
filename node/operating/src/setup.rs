//! What `palisade found` and `palisade join` share: the keys, the configuration and the start of a validator.
//!
//! Both commands can be killed at any moment and repeated. They keep no record of their progress: each step
//! looks at the home, does what is missing, and writes each file atomically.

mod service;

use std::io::IsTerminal as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use palisade_api::{ErrorCode, Problem};
use palisade_home::{ChainGenesis, Home};
use palisade_keystore::file::{self, KeyFile};
use palisade_keystore::format::{KeyLabel, random_key};
use palisade_keystore::{KeyRole, mnemonic, password};
use palisade_node::bootstrap::resolve;
use palisade_node::config::Config;
use palisade_node::config::edit::edit;
use palisade_node::config::load::CONFIG_BYTES_MAX;
use palisade_node::home::NodeHome as _;
use palisade_node::keys::{create_sign_state, remote};
use palisade_protocol::keys::{PublicKey, SecretKey};
use palisade_protocol::limits::MONIKER_BYTES_MAX;
use palisade_protocol::names::MemberName;
use palisade_protocol::units::Height;
use palisade_storage::disk;
use zeroize::Zeroizing;

pub(super) use self::service::{ServiceManager, systemctl};
use crate::cmd::net_address::{self, PublicAddress};
use crate::context::Context;

type Password = Zeroizing<Vec<u8>>;

#[derive(clap::Args, Debug)]
pub(super) struct HostArgs {
    /// Your organisation's name on the chain, such as audit.example. Asked for if it is needed.
    #[arg(long)]
    pub(super) name: Option<MemberName>,
    /// Host name or IP address at which other nodes reach this one. The port is 8640 by default.
    #[arg(long, value_name = "HOST[:PORT]")]
    pub(super) address: Option<PublicAddress>,
    /// Address to listen on for peers; by default all addresses of this host, with the port of --address.
    #[arg(long, value_name = "IP[:PORT]", value_parser = net_address::parse_socket)]
    listen: Option<SocketAddr>,
}

impl HostArgs {
    /// The name from `--name`, from an earlier run, or from the terminal.
    pub(super) fn name(&self, context: &Context) -> Result<MemberName> {
        if let Some(name) = self.name.clone().or_else(|| earlier_name(context)) {
            return Ok(name);
        }
        let answer = ask(context, "Your organisation's name, such as audit.example:")?;
        let hint = "Add your organisation's name: --name audit.example";
        Ok(answer.parse().map_err(|error| Problem::new(ErrorCode::Usage, error).hint(hint))?)
    }

    /// The configuration of a validator that announces `address`, or else finds out where it is.
    pub(super) fn config(
        &self,
        context: &Context,
        chain_name: &str,
        address: Option<&PublicAddress>,
    ) -> Result<Config> {
        let announce = address.map(PublicAddress::multiaddrs);
        let ips = resolve(announce.as_deref().unwrap_or_default())?;
        if address.is_some() && ips.is_empty() {
            context.output.notice(
                "warning: this host cannot resolve the name in --address. Check it, because invitations have it",
            );
        }
        // A host often knows its own name as loopback, so only an IP address limits the listener to that.
        let ip = match address.and_then(|address| address.ip) {
            Some(ip) if ip.is_loopback() => ip,
            _ if palisade_protocol::genesis::is_local_name(chain_name) => {
                Ipv4Addr::LOCALHOST.into()
            }
            _ if !ips.is_empty() && ips.iter().all(IpAddr::is_ipv6) => Ipv6Addr::UNSPECIFIED.into(),
            _ => Ipv4Addr::UNSPECIFIED.into(),
        };
        let port = address.map_or(net_address::PORT, |address| address.port);
        let mut config = Config::default();
        config.net.listen =
            net_address::of_socket(self.listen.unwrap_or(SocketAddr::new(ip, port)));
        config.net.announce = announce;
        // For the same reason, the host's own address decides if its name leads to loopback.
        let outer_ip = |found: IpAddr| match found.is_loopback() && !ip.is_loopback() {
            true => net_address::own_ip().unwrap_or(found),
            false => found,
        };
        config.net.allow_private =
            !ips.is_empty() && ips.into_iter().map(outer_ip).all(net_address::is_private);
        Ok(config)
    }

    /// Checks the disk, and the configuration that these options give. That of an earlier run is kept, because
    /// the user may have edited it.
    pub(super) fn check(&self, context: &Context, config: &Config, chain_name: &str) -> Result<()> {
        config.check(Some(chain_name)).map_err(Problem::from)?;
        let path = context.home.config_file();
        let wanted = &config.net;
        if !path.exists() {
            // A node that has run before is started even on a short disk, because it may have to vote.
            check_disk(&context.home, config)?;
        } else if self.address.is_some() || self.listen.is_some() {
            let kept = context.checked_config()?.config.net;
            if (&kept.listen, &kept.announce) != (&wanted.listen, &wanted.announce) {
                context.output.notice(&format!(
                    "warning: --address and --listen have no effect, because {} exists; change net.listen \
                     and net.announce there, and restart the node",
                    path.display()
                ));
            }
        }
        Ok(())
    }
}

/// The name that an earlier run has written to the configuration.
pub(super) fn earlier_name(context: &Context) -> Option<MemberName> {
    context.checked_config().ok()?.config.node.moniker.parse().ok()
}

/// Fails if the volume of the home has less free space than a node needs to take jobs.
fn check_disk(home: &Home, config: &Config) -> Result<(), Problem> {
    let data = home.data_dir();
    let reserve = config.storage.reserve;
    // The last ancestor of a relative path is empty, and means the working directory.
    let space = data.ancestors().find_map(|folder| disk::space(&folder.join(".")).ok());
    let Some(free) = space.map(|space| space.free.0).filter(|free| *free < reserve.0) else {
        return Ok(());
    };
    let text =
        format!("{} MiB are free at {}, and a node needs {reserve}", free >> 20, data.display());
    Err(Problem::new(ErrorCode::CheckDisk, text)
        .hint("Free space on that volume and repeat this command, or choose another --home."))
}

/// Reads the answer to a question. It is empty without a terminal.
pub(super) fn ask(context: &Context, question: &str) -> Result<String> {
    let mut line = String::new();
    if std::io::stdin().is_terminal() {
        context.output.notice(question);
        std::io::stdin().read_line(&mut line)?;
    }
    Ok(line.trim().to_owned())
}

/// The moniker of a member's validator. A shortened name must not look like that of another member.
pub(super) fn moniker(name: &MemberName) -> String {
    if name.as_str().len() <= MONIKER_BYTES_MAX {
        return name.to_string();
    }
    format!("{}...", &name.as_str()[..MONIKER_BYTES_MAX - 3])
}

/// A home that has all keys of a validator.
pub(super) struct ValidatorSetup<'a> {
    context: &'a Context,
    service: ServiceManager,
    /// The password that the user has given.
    password: Password,
    /// `None` if the key is not on this host.
    pub(super) operator: Option<SecretKey>,
}

impl<'a> ValidatorSetup<'a> {
    /// Asks for the password, and creates the keys that are missing.
    pub(super) fn with_keys(context: &'a Context, service: ServiceManager) -> Result<Self> {
        let home = &context.home;
        let operator_file = find_key(context, KeyRole::Operator)?;
        // The operator's key comes first. So if only that is missing, it was moved to another machine.
        let is_new = operator_file.is_none() && find_key(context, KeyRole::Consensus)?.is_none();
        let password_file = context.global.password_file.as_deref();
        let password = if is_new {
            context
                .output
                .progress("Choose a password for the operator's key, which owns the stake.");
            password::read_new(password_file)?
        } else if operator_file.is_none() && service == ServiceManager::Systemd {
            Password::default()
        } else {
            password::read(password_file)?
        };
        let operator = operator_file.map(|key| key.decrypt(&password)).transpose()?;
        let mut setup = Self { context, service, password, operator };
        let mut missing = Vec::new();
        for role in [KeyRole::Peer, KeyRole::Session, KeyRole::Consensus] {
            missing.extend(find_key(context, role)?.is_none().then_some(role));
        }
        if missing.contains(&KeyRole::Consensus) && remote::endpoint(&home.keys_dir())?.is_some() {
            let problem = Problem::new(ErrorCode::Usage, "this home has a remote signer");
            return Err(problem
                .hint("Run palisade keys new --node, and repeat this command.")
                .into());
        }
        if !missing.is_empty() {
            file::private_dir(&home.run_dir())?;
            let _lock = home.lock()?;
            if is_new {
                setup.create_operator_key()?;
            }
            setup.create_node_keys(&missing)?;
        }
        Ok(setup)
    }

    /// The words are shown before the key is saved, so that no key exists whose words were never shown.
    fn create_operator_key(&mut self) -> Result<()> {
        let role = KeyRole::Operator;
        let words = mnemonic::generate()?;
        let key = mnemonic::derive(&words, role, 0)?;
        self.context.output.notice(&format!(
            "Write these words down. They are shown once, and are the only backup of the account {}:\n\n  {}\n",
            key.public().address(),
            words.as_str()
        ));
        let folder = self.context.home.keys_dir();
        file::create(&folder, "main", &key, &self.password, KeyLabel::new(role, &key))?;
        self.operator = Some(key);
        Ok(())
    }

    fn create_node_keys(&self, roles: &[KeyRole]) -> Result<()> {
        let existing = find_key(self.context, KeyRole::Peer)?;
        let password = self.service.node_password(&self.password, existing.as_ref())?;
        for &role in roles {
            let folder = match role {
                KeyRole::Consensus => unused_keys_dir(self.context),
                _ => self.context.home.keys_dir(),
            };
            self.context.output.progress(&format!("creating the {role} key"));
            let key = random_key()?;
            file::create(&folder, "main", &key, &password, KeyLabel::new(role, &key))?;
        }
        Ok(())
    }

    pub(super) fn public_key(&self, role: KeyRole) -> Result<PublicKey> {
        Ok(find_key(self.context, role)?.context("a key of this home has vanished")?.public()?)
    }

    /// Completes a home that has its genesis, and starts its node. An existing configuration is kept.
    pub(super) fn start_node(&self, chain: &ChainGenesis, config: &Config) -> Result<()> {
        let home = &self.context.home;
        if let Some(key) = file::list(&unused_keys_dir(self.context))?.pop() {
            match create_sign_state(home, &home.lock()?, chain.id, key.public()?, Height::ZERO) {
                Err(problem) if problem.code != ErrorCode::SignStateExists => {
                    return Err(problem.into());
                }
                _ => {}
            }
            let name = key.path.file_name().context("a key file has no name")?;
            let moved = std::fs::rename(&key.path, home.keys_dir().join(name))
                .and_then(|()| std::fs::remove_dir_all(unused_keys_dir(self.context)))
                .and_then(|()| palisade_fs::sync_dir(&home.keys_dir()));
            moved.map_err(|error| Problem::from_storage_error(&error))?;
        }
        if !home.config_file().exists() {
            file::write_private(&home.config_file(), toml::to_string(config)?.as_bytes())?;
        }
        save_listeners(self.context, chain)?;
        self.service.start(self.context, &self.password)
    }
}

/// Writes what the environment sets in the sections `api`, `metrics` and `net` to the configuration file. The
/// service and later commands do not have this environment, and would use other ports.
fn save_listeners(context: &Context, chain: &ChainGenesis) -> Result<()> {
    let loaded = context.home.load_config(None)?;
    loaded.check(Some(&chain.genesis.chain_name))?;
    let path = context.home.config_file();
    let text = String::from_utf8(file::read_private(&path, CONFIG_BYTES_MAX)?)?;
    let edited = edit(&text, |saved| {
        saved.api = loaded.config.api;
        saved.metrics = loaded.config.metrics;
        saved.net = loaded.config.net;
    })?;
    if edited != text {
        file::write_private(&path, edited.as_bytes())?;
        let path = path.display();
        context.output.progress(&format!("saved the environment's network settings in {path}"));
    }
    Ok(())
}

/// A new consensus key waits in this folder until it has its sign-state. No node reads it there, so it is
/// certain that the key has never signed. For a key in its usual place, a missing sign-state may be a lost one.
fn unused_keys_dir(context: &Context) -> PathBuf {
    context.home.keys_dir().join("unused")
}

/// The home's key of a role. `--key` chooses among several operator keys.
pub(super) fn find_key(context: &Context, role: KeyRole) -> Result<Option<KeyFile>> {
    let name = context.global.key.as_deref().filter(|_| role == KeyRole::Operator);
    let mut keys = file::list(&context.home.keys_dir())?;
    keys.extend(file::list(&unused_keys_dir(context))?);
    keys.retain(|key| key.label.role == role && name.is_none_or(|name| key.name == name));
    match (name, keys.len()) {
        (Some(name), 0) => Err(Problem::new(ErrorCode::KeyUnknown, name).into()),
        (_, 0 | 1) => Ok(keys.pop()),
        (_, count) => {
            Err(Problem::new(ErrorCode::KeyAmbiguous, format!("found {count} {role} keys")).into())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disk_is_checked_before_the_home_exists() {
        let home = Home::at(std::env::temp_dir().join("no/such/home"));
        let mut config = Config::default();
        config.storage.reserve.0 = u64::MAX;
        assert_eq!(check_disk(&home, &config).unwrap_err().code, ErrorCode::CheckDisk);
        config.storage.reserve.0 = 0;
        check_disk(&home, &config).unwrap();
    }

    #[test]
    fn a_shortened_name_is_no_name() {
        let short = moniker(&format!("bank.example{}.evil", "a".repeat(30)).parse().unwrap());
        assert!(palisade_protocol::genesis::moniker_is_valid(&short));
        assert!(short.parse::<MemberName>().is_err(), "{short}");
    }
}
