//! What founding and joining share: the keys, the configuration and the start of a validator.
//!
//! Both can be killed at any moment and repeated. They keep no record of their progress: each step
//! looks at the home, does what is missing, and writes each file atomically.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use anyhow::{Context as _, Result};
use palisade_api::{ErrorCode, Problem};
use palisade_home::ChainGenesis;
use palisade_keystore::format::{KeyLabel, random_key};
use palisade_keystore::{KeyRole, file, mnemonic, password};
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
use palisade_terminal::{note, notice};

use crate::address::{self, PublicAddress};
use crate::host::{Host, check_disk};
use crate::service::{Password, ServiceManager};

/// The name and the addresses that a user chooses for a new validator.
#[derive(Clone, Debug)]
pub struct HostOptions {
    /// The organisation's name on the chain. The user is asked for it if it is needed.
    pub name: Option<MemberName>,
    /// Where other nodes reach this one.
    pub address: Option<PublicAddress>,
    /// By default all addresses of the host, with the port of `address`.
    pub listen: Option<SocketAddr>,
}

impl HostOptions {
    /// The name from these options, from an earlier run, or from the user.
    pub(crate) fn name(&self, host: Host<'_>) -> Result<MemberName> {
        if let Some(name) = self.name.clone().or_else(|| earlier_name(host)) {
            return Ok(name);
        }
        let answer = host.frontend.ask("Your organisation's name, such as audit.example:")?;
        let hint = "Add your organisation's name: --name audit.example";
        Ok(answer.parse().map_err(|error| Problem::new(ErrorCode::Usage, error).hint(hint))?)
    }

    /// The configuration of a validator that announces `address`, or else finds out where it is.
    pub(crate) fn config(
        &self,
        chain_name: &str,
        address: Option<&PublicAddress>,
    ) -> Result<Config> {
        let announce = address.map(PublicAddress::multiaddrs);
        let ips = resolve(announce.as_deref().unwrap_or_default())?;
        if address.is_some() && ips.is_empty() {
            notice(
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
        let port = address.map_or(address::PORT, |address| address.port);
        let mut config = Config::default();
        config.net.listen = address::of_socket(self.listen.unwrap_or(SocketAddr::new(ip, port)));
        config.net.announce = announce;
        // For the same reason, the host's own address decides if its name leads to loopback.
        let outer_ip = |found: IpAddr| match found.is_loopback() && !ip.is_loopback() {
            true => address::own_ip().unwrap_or(found),
            false => found,
        };
        config.net.allow_private =
            !ips.is_empty() && ips.into_iter().map(outer_ip).all(address::is_private);
        Ok(config)
    }

    /// Checks the disk, and the configuration that these options give. That of an earlier run is kept, because
    /// the user may have edited it.
    pub(crate) fn check(&self, host: Host<'_>, config: &Config, chain_name: &str) -> Result<()> {
        config.check(Some(chain_name)).map_err(Problem::from)?;
        let path = host.home.config_file();
        let wanted = &config.net;
        if !path.exists() {
            // A node that has run before is started even on a short disk, because it may have to vote.
            check_disk(host.home, config)?;
        } else if self.address.is_some() || self.listen.is_some() {
            let kept = host.config()?.config.net;
            if (&kept.listen, &kept.announce) != (&wanted.listen, &wanted.announce) {
                notice(&format!(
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
pub(crate) fn earlier_name(host: Host<'_>) -> Option<MemberName> {
    host.config().ok()?.config.node.moniker.parse().ok()
}

/// The moniker of a member's validator. A shortened name must not look like that of another member.
pub(crate) fn moniker(name: &MemberName) -> String {
    if name.as_str().len() <= MONIKER_BYTES_MAX {
        return name.to_string();
    }
    format!("{}...", &name.as_str()[..MONIKER_BYTES_MAX - 3])
}

/// A home that has all keys of a validator.
pub(crate) struct ValidatorSetup<'a> {
    host: Host<'a>,
    service: ServiceManager,
    /// The password that the user has given.
    password: Password,
    /// `None` if the key is not on this host.
    pub(crate) operator: Option<SecretKey>,
}

impl<'a> ValidatorSetup<'a> {
    /// Asks for the password, and creates the keys that are missing.
    pub(crate) fn with_keys(host: Host<'a>, service: ServiceManager) -> Result<Self> {
        let home = host.home;
        let operator_file = host.find_key(KeyRole::Operator)?;
        // The operator's key comes first. So if only that is missing, it was moved to another machine.
        let is_new = operator_file.is_none() && host.find_key(KeyRole::Consensus)?.is_none();
        let password_file = host.password_file;
        let password = if is_new {
            note("Choose a password for the operator's key, which owns the stake.");
            password::read_new(password_file)?
        } else if operator_file.is_none() && service == ServiceManager::Systemd {
            Password::default()
        } else {
            password::read(password_file)?
        };
        let operator = operator_file.map(|key| key.decrypt(&password)).transpose()?;
        let mut setup = Self { host, service, password, operator };
        let mut missing = Vec::new();
        for role in [KeyRole::Peer, KeyRole::Session, KeyRole::Consensus] {
            missing.extend(host.find_key(role)?.is_none().then_some(role));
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
        notice(&format!(
            "Write these words down. They are shown once, and are the only backup of the account {}:\n\n  {}\n",
            key.public().address(),
            words.as_str()
        ));
        let folder = self.host.home.keys_dir();
        file::create(&folder, "main", &key, &self.password, KeyLabel::new(role, &key))?;
        self.operator = Some(key);
        Ok(())
    }

    fn create_node_keys(&self, roles: &[KeyRole]) -> Result<()> {
        let existing = self.host.find_key(KeyRole::Peer)?;
        let password = self.service.node_password(&self.password, existing.as_ref())?;
        for &role in roles {
            let folder = match role {
                KeyRole::Consensus => self.host.unused_keys_dir(),
                _ => self.host.home.keys_dir(),
            };
            note(&format!("creating the {role} key"));
            let key = random_key()?;
            file::create(&folder, "main", &key, &password, KeyLabel::new(role, &key))?;
        }
        Ok(())
    }

    pub(crate) fn public_key(&self, role: KeyRole) -> Result<PublicKey> {
        Ok(self.host.find_key(role)?.context("a key of this home has vanished")?.public()?)
    }

    /// Completes a home that has its genesis, and starts its node. An existing configuration is kept.
    pub(crate) fn start_node(&self, chain: &ChainGenesis, config: &Config) -> Result<()> {
        let home = self.host.home;
        if let Some(key) = file::list(&self.host.unused_keys_dir())?.pop() {
            match create_sign_state(home, &home.lock()?, chain.id, key.public()?, Height::ZERO) {
                Err(problem) if problem.code != ErrorCode::SignStateExists => {
                    return Err(problem.into());
                }
                _ => {}
            }
            let name = key.path.file_name().context("a key file has no name")?;
            let moved = std::fs::rename(&key.path, home.keys_dir().join(name))
                .and_then(|()| std::fs::remove_dir_all(self.host.unused_keys_dir()))
                .and_then(|()| palisade_fs::sync_dir(&home.keys_dir()));
            moved.map_err(|error| Problem::from_storage_error(&error))?;
        }
        if !home.config_file().exists() {
            file::write_private(&home.config_file(), toml::to_string(config)?.as_bytes())?;
        }
        save_listeners(self.host, chain)?;
        self.service.start(self.host, &self.password)
    }
}

/// Writes what the environment sets in the sections `api`, `metrics` and `net` to the configuration file. The
/// service and later commands do not have this environment, and would use other ports.
fn save_listeners(host: Host<'_>, chain: &ChainGenesis) -> Result<()> {
    let loaded = host.home.load_config(None)?;
    loaded.check(Some(&chain.genesis.chain_name))?;
    let path = host.home.config_file();
    let text = String::from_utf8(file::read_private(&path, CONFIG_BYTES_MAX)?)?;
    let edited = edit(&text, |saved| {
        saved.api = loaded.config.api;
        saved.metrics = loaded.config.metrics;
        saved.net = loaded.config.net;
    })?;
    if edited != text {
        file::write_private(&path, edited.as_bytes())?;
        let path = path.display();
        note(&format!("saved the environment's network settings in {path}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortened_name_is_no_name() {
        let short = moniker(&format!("bank.example{}.evil", "a".repeat(30)).parse().unwrap());
        assert!(palisade_protocol::genesis::moniker_is_valid(&short));
        assert!(short.parse::<MemberName>().is_err(), "{short}");
    }
}
