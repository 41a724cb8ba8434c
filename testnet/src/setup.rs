//! Writes the files of a testnet from its [`Manifest`]: genesis, home directories, accounts and the
//! [`NetPlan`]. It starts no process; [`crate::supervisor`] later starts the nodes of the plan.

use anyhow::{Context, Result};
use palisade_keystore::dev::{self, FAUCET_INDEX};
use palisade_keystore::{KeyRole, mnemonic};
use palisade_protocol::digest::ChainId;
use palisade_protocol::engine::{CONFORMANCE_DIGEST, CONFORMANCE_DIGEST_1};
use palisade_protocol::genesis::founding::{RulesTemplate, read_rules};
use palisade_protocol::genesis::{
    Genesis, GenesisAccount, GenesisMember, GenesisValidator, is_local_name,
};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::merkle::Frontier;
use palisade_protocol::params::{Access, Params};
use palisade_protocol::units::{Amount, TimeMs};

use crate::error;
use crate::files::{AccountEntry, Accounts, NetDir, write_atomically};
use crate::home::{HomeSpec, KeySource, NodeKeys, write_client, write_error, write_home};
use crate::manifest::Manifest;
use crate::members::{AUDITOR, BANK, genesis_members};
use crate::net_namespace::NetNamespace;
use crate::plan::{Isolation, Listeners, NetPlan, PlannedNode, PlannedPool};
use crate::pool::{broker_at, find_broker, write_pool};

/// Balance of every funded client at genesis.
const CLIENT_BALANCE: Amount = Amount::pal(1000);
/// Number of funded development clients.
pub(crate) const CLIENTS: u32 = 4;
/// Balance of each operator for fees, in addition to its stake.
const OPERATOR_BALANCE: Amount = Amount::pal(100);
const FAUCET_BALANCE: Amount = Amount::pal(1_000_000);
/// Peer-to-peer port. All nodes use the same port, on different IP addresses.
pub(crate) const P2P_PORT: u16 = 8640;

/// The treasury of a chain that `palisade found` creates. A testnet has the same, because admissions have the
/// same grant on both.
fn founding_treasury(access: Access) -> Result<Amount> {
    let params = Params { access, ..Params::network() };
    // The treasury depends only on the access, so the other values are placeholders.
    let rules = RulesTemplate {
        chain_name: "testnet",
        time: TimeMs(0),
        protocol: palisade_ledger::PROTOCOL_VERSION,
        reward_pool: Amount::ZERO,
        params: &params,
    };
    Ok(read_rules(rules.to_string().as_bytes())?.treasury)
}

/// Addresses on which the nodes listen.
#[derive(Debug, Clone)]
pub enum Addresses {
    /// Loopback addresses `127.<slot>.<i>.1`, where `i` is the number of the node.
    Slot(u8),
    /// One IP address for each node.
    Given(Vec<String>),
}

/// Everything that determines the files of a testnet.
#[derive(Debug)]
pub struct NetSetup<'a> {
    pub name: &'a str,
    pub dir: &'a NetDir,
    pub manifest: &'a Manifest,
    /// Source of the node keys.
    pub keys: KeySource,
    pub addresses: Addresses,
    /// Accounts to fund in addition to the development accounts.
    pub fund: &'a [(palisade_protocol::digest::Address, Amount)],
    /// Name of a funded client with a random key and its own home directory.
    pub client: Option<&'a str>,
    /// Time of the genesis block. Block time advances by at most a minute per block, so a time far
    /// in the past makes the first blocks lag behind the wall clock.
    pub genesis_time: TimeMs,
    /// Sandbox layers that may be missing on the host.
    pub allow_degraded: &'a [String],
    pub listeners: Listeners,
}

/// A client with a random key.
struct GeneratedClient<'a> {
    name: &'a str,
    key: SecretKey,
}

/// Contents of a testnet's files.
struct NetFiles<'a> {
    nodes: Vec<NodeSetup>,
    accounts: Accounts,
    client: Option<GeneratedClient<'a>>,
    /// Content of the file `genesis.toml`.
    genesis: String,
    chain_id: ChainId,
}

/// Keys, address and stake of one node.
struct NodeSetup {
    name: String,
    keys: NodeKeys,
    peer_id: String,
    ip: String,
    p2p: String,
    stake: Amount,
}

impl<'a> NetSetup<'a> {
    /// A testnet with development keys and the addresses of a slot, whose chain begins now.
    #[must_use]
    pub fn local(name: &'a str, dir: &'a NetDir, manifest: &'a Manifest, slot: u8) -> Self {
        Self {
            name,
            dir,
            manifest,
            keys: KeySource::Dev(manifest.seed),
            addresses: Addresses::Slot(slot),
            fund: &[],
            client: None,
            genesis_time: palisade_clock::wall(),
            allow_degraded: &[],
            listeners: Listeners::default(),
        }
    }

    /// Writes all files and returns the plan. `plan.json` is written last, so it marks a complete
    /// testnet.
    ///
    /// # Errors
    /// If the folder contains a testnet already, or a file cannot be written.
    pub fn write(&self) -> Result<NetPlan> {
        if self.dir.file("plan.json").exists() {
            let detail = format!("{} already contains a testnet", self.dir.path().display());
            let hint = "`testnet up --fresh` replaces it, `testnet up --files-only --if-missing` leaves it";
            return Err(error::config(detail, hint).into());
        }
        let NetFiles { nodes, accounts, client, genesis, chain_id } = self.prepare_files()?;
        let plan = self.plan(&chain_id, &nodes)?;
        let write = || -> Result<()> {
            self.write_homes(&nodes, genesis.as_bytes())?;
            if let Some(GeneratedClient { name, key }) = &client {
                let dir = self.dir.client(name);
                write_client(&dir, name, genesis.as_bytes(), key)
                    .map_err(|error| write_error(error, &dir))?;
            }
            write_atomically(&self.dir.file("genesis.toml"), genesis.as_bytes())?;
            let manifest = toml::to_string(self.manifest)?;
            write_atomically(&self.dir.file("manifest.toml"), manifest.as_bytes())?;
            self.dir.write("accounts.json", &accounts)?;
            self.dir.write("plan.json", &plan)
        };
        write().map_err(error::from_io)?;
        // An earlier testnet with the same genesis had other blocks, which clients may still trust.
        palisade_sdk::forget_chain(&chain_id);
        Ok(plan)
    }

    /// Checks the setup without writing anything.
    ///
    /// # Errors
    /// If the genesis or a name in `allow_degraded` is invalid, or if the manifest needs network
    /// namespaces and this process may not create them, or has workers and `nats-server` is missing.
    pub fn check(&self) -> Result<()> {
        palisade_node::run::parse_degradations(self.allow_degraded)?;
        if self.manifest.mode == Isolation::Netns {
            NetNamespace::check_permission()?;
        }
        if self.manifest.node.keys().any(|name| self.manifest.pool(name).is_some()) {
            find_broker()?;
        }
        self.prepare_files().map(drop)
    }

    fn prepare_files(&self) -> Result<NetFiles<'_>> {
        let nodes = self.nodes()?;
        let accounts = self.accounts(&nodes)?;
        let client = self.client()?;
        let genesis = self.genesis(&nodes, &accounts, client.as_ref())?;
        let text = genesis.to_toml();
        // Parsing the text validates it and yields the chain id, as on every node.
        let parsed = Genesis::parse(text.as_bytes()).map_err(|error| {
            let hint = "lower the sum of the stakes, --fund and [genesis.fund], or correct the \
                        manifest";
            error::config(format!("invalid genesis: {error}"), hint)
        })?;
        Ok(NetFiles { nodes, accounts, client, genesis: text, chain_id: parsed.chain_id })
    }

    fn nodes(&self) -> Result<Vec<NodeSetup>> {
        let mut nodes = Vec::new();
        for (index, name) in self.manifest.names().into_iter().enumerate() {
            // A development operator key comes from the development mnemonic, like all keys in
            // `accounts.json`. The node's other keys depend on the seed.
            let operator = match self.keys {
                KeySource::Dev(_) => {
                    mnemonic::derive(dev::MNEMONIC, KeyRole::Operator, u32::try_from(index)?)?
                }
                KeySource::Random => palisade_keystore::format::random_key()?,
            };
            let keys = NodeKeys::make(self.keys, &name, operator)?;
            let peer_id = palisade_home::peer_id::of(&keys.peer.public());
            let ip = match &self.addresses {
                Addresses::Slot(slot) => loopback_ip(*slot, index),
                Addresses::Given(ips) => ips.get(index).cloned().with_context(|| {
                    format!("--addr needs one address per node, found {}", ips.len())
                })?,
            };
            let p2p = format!("/ip4/{ip}/udp/{P2P_PORT}/quic-v1");
            let stake = self.manifest.stake(&name)?;
            nodes.push(NodeSetup { name, keys, peer_id, ip, p2p, stake });
        }
        Ok(nodes)
    }

    fn client(&self) -> Result<Option<GeneratedClient<'_>>> {
        let with_random_key =
            |name| palisade_keystore::format::random_key().map(|key| GeneratedClient { name, key });
        self.client
            .map(with_random_key)
            .transpose()
            .map_err(|problem: palisade_api::Problem| problem.into())
    }

    /// Lists the accounts whose private keys are public. These are the clients and the faucet if
    /// the chain is local, and the operators if the nodes have development keys.
    fn accounts(&self, nodes: &[NodeSetup]) -> Result<Accounts> {
        let mut accounts = Vec::new();
        if is_local_name(&self.manifest.chain_name) {
            for index in (0..CLIENTS).chain([FAUCET_INDEX]) {
                let key = dev::wallet(index)?;
                let (name, default_balance) = if index == FAUCET_INDEX {
                    ("faucet".to_owned(), FAUCET_BALANCE)
                } else {
                    (format!("client-{index}"), CLIENT_BALANCE)
                };
                let balance = self.manifest.funded_balance(&name)?.unwrap_or(default_balance);
                accounts.push(account(name, format!("m/44'/1'/0'/0/{index}"), &key, balance));
            }
        }
        if matches!(self.keys, KeySource::Dev(_)) {
            for (index, node) in nodes.iter().enumerate() {
                let name = format!("operator-{}", node.name);
                let path = format!("m/44'/1'/1'/0/{index}");
                let balance = self.manifest.funded_balance(&name)?.unwrap_or(OPERATOR_BALANCE);
                accounts.push(account(name, path, &node.keys.operator, balance));
            }
        }
        let mnemonic = dev::MNEMONIC.to_owned();
        Ok(Accounts { schema: "palisade.accounts/1".into(), dev: true, mnemonic, accounts })
    }

    fn genesis(
        &self,
        nodes: &[NodeSetup],
        accounts: &Accounts,
        client: Option<&GeneratedClient<'_>>,
    ) -> Result<Genesis> {
        let mut funded = Vec::new();
        for account in &accounts.accounts {
            let balance = Amount(account.balance.parse()?);
            funded.push(GenesisAccount { address: account.address.parse()?, balance });
        }
        // Operators with random keys are not in `accounts`, because their keys are secret.
        if self.keys == KeySource::Random {
            funded.extend(nodes.iter().map(|node| GenesisAccount {
                address: node.keys.operator.public().address(),
                balance: OPERATOR_BALANCE,
            }));
        }
        funded.extend(client.map(|client| GenesisAccount {
            address: client.key.public().address(),
            balance: CLIENT_BALANCE,
        }));
        let by_address = self.manifest.funded_addresses()?;
        funded.extend(
            self.fund
                .iter()
                .copied()
                .chain(by_address)
                .map(|(address, balance)| GenesisAccount { address, balance }),
        );
        let validator = |node: &NodeSetup| GenesisValidator {
            moniker: node.name.clone(),
            operator: node.keys.operator.public().address(),
            consensus_pk: node.keys.consensus.public(),
            session_pk: node.keys.session.public(),
            peer_id: node.peer_id.clone(),
            self_bond: node.stake,
            payout: None,
        };
        let params = self.manifest.params()?;
        let treasury = founding_treasury(params.access)?;
        let protocol = self.manifest.genesis.protocol.unwrap_or(palisade_ledger::PROTOCOL_VERSION);
        Ok(Genesis {
            history: Frontier::new(),
            // A placeholder: `Genesis::parse` computes the chain id from the text of the file.
            chain_id: ChainId::ZERO,
            chain_name: self.manifest.chain_name.clone(),
            time_ms: self.genesis_time,
            conformance: if protocol == 1 { CONFORMANCE_DIGEST_1 } else { CONFORMANCE_DIGEST },
            protocol,
            reward_pool: self.manifest.reward_pool()?,
            treasury,
            guardian: None,
            params,
            accounts: funded,
            models: Vec::new(),
            members: members(nodes, accounts, client)?,
            listings: Vec::new(),
            validators: nodes.iter().map(validator).collect(),
        })
    }

    /// The sandbox layers that nodes and workers may lack. With development keys, they accept the
    /// strongest sandbox that the host has.
    fn waived_layers(&self) -> Vec<String> {
        let mut waived = match self.keys {
            // A node accepts these keys only on a local chain, where it listens only on loopback. So
            // other machines cannot send it models, unless its user connects it to them.
            KeySource::Dev(_) => vec!["landlock-abi".to_owned(), "namespaces".to_owned()],
            KeySource::Random => Vec::new(),
        };
        for name in self.allow_degraded {
            if !waived.contains(name) {
                waived.push(name.clone());
            }
        }
        waived
    }

    fn write_homes(&self, nodes: &[NodeSetup], genesis: &[u8]) -> Result<()> {
        // Nodes with given addresses are on other hosts. In namespaces, the delays and faults of links must
        // also apply to models.
        let shares_models = matches!(self.addresses, Addresses::Slot(_))
            && self.manifest.mode == Isolation::Process;
        for node in nodes {
            let pool = self.manifest.pool(&node.name);
            let broker = broker_at(&node.ip)?;
            let others = nodes.iter().filter(|other| other.name != node.name);
            let link_models_from =
                others.clone().filter(|_| shares_models).map(|other| other.name.clone()).collect();
            let spec = HomeSpec {
                dir: self.dir.home(&node.name),
                name: node.name.clone(),
                genesis: genesis.to_vec(),
                keys: &node.keys,
                source: self.keys,
                listen: vec![node.p2p.clone(), format!("/ip4/{}/tcp/{P2P_PORT}", node.ip)],
                // On one host, nodes must use QUIC with each other. Their TCP connections would all come from
                // 127.0.0.1 and share its limits, and the relay between namespaces carries only UDP.
                announce: matches!(self.addresses, Addresses::Slot(_))
                    .then(|| vec![node.p2p.clone()]),
                peers: others.map(|other| format!("{}/p2p/{}", other.p2p, other.peer_id)).collect(),
                link_models_from,
                allow_degraded: self.waived_layers(),
                broker: pool.is_some().then(|| broker.address.clone()),
                doppelganger_check: self.manifest.doppelganger_check,
            };
            write_home(&spec).map_err(|error| write_error(error, &spec.dir))?;
            if let Some(pool) = pool {
                write_pool(&self.dir.pool(&node.name), broker, &pool)
                    .map_err(|error| write_error(error, &spec.dir))?;
            }
        }
        Ok(())
    }

    fn plan(&self, chain: &ChainId, nodes: &[NodeSetup]) -> Result<NetPlan> {
        let planned = |node: &NodeSetup| {
            let section = &self.manifest.node[&node.name];
            let operator = node.keys.operator.public().address();
            PlannedNode {
                name: node.name.clone(),
                // Genesis validators have the registration nonce 0.
                validator: palisade_protocol::digest::ValidatorId::derive(chain, &operator, 0)
                    .to_text(),
                peer_id: node.peer_id.clone(),
                p2p: format!("{}/p2p/{}", node.p2p, node.peer_id),
                start_at: section.start_at,
                // A valid manifest has at most one profile per node.
                byzantine: section
                    .byzantine
                    .first()
                    .map(|section| (section.profile.clone(), section.from_height)),
                pool: self
                    .manifest
                    .pool(&node.name)
                    .map(|pool| PlannedPool { allow_degraded: self.waived_layers(), ..pool }),
            }
        };
        Ok(NetPlan {
            name: self.name.to_owned(),
            chain_name: self.manifest.chain_name.clone(),
            chain_id: chain.to_string(),
            slot: match self.addresses {
                Addresses::Slot(slot) => slot,
                Addresses::Given(_) => 0,
            },
            listeners: self.listeners,
            mode: self.manifest.mode,
            delays: self.manifest.link_delays()?,
            nodes: nodes.iter().map(planned).collect(),
        })
    }
}

fn members(
    nodes: &[NodeSetup],
    accounts: &Accounts,
    client: Option<&GeneratedClient<'_>>,
) -> Result<Vec<GenesisMember>> {
    let operators = nodes.iter().map(|node| (&*node.name, node.keys.operator.public().address()));
    let mut clients = Vec::new();
    for account in accounts.accounts.iter().filter(|account| account.name.starts_with("client-")) {
        let member = if account.name == "client-1" { AUDITOR } else { BANK };
        clients.push((member, account.address.parse()?));
    }
    clients.extend(client.map(|client| (BANK, client.key.public().address())));
    Ok(genesis_members(&operators.collect::<Vec<_>>(), &clients)?)
}

/// The IP address of the node at position `index` in an address slot.
fn loopback_ip(slot: u8, index: usize) -> String {
    format!("127.{slot}.{}.1", index + 1)
}

fn account(name: String, path: String, key: &SecretKey, balance: Amount) -> AccountEntry {
    AccountEntry {
        name,
        address: key.public().address().to_string(),
        path,
        // `Digest` is used only to format the bytes as hexadecimal digits.
        private_key: palisade_protocol::digest::Digest(*key.expose()).to_string(),
        balance: balance.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_testnet_for_members_has_a_treasury() {
        assert_eq!(founding_treasury(Access::Open).unwrap(), Amount::ZERO);
        assert!(founding_treasury(Access::Members).unwrap() > Amount::ZERO);
    }
}
