//! [`NodeClient`], through which commands talk to nodes, and its choice of the signing key.
//!
//! The chain and the keys come from local files, never from a node: from the home (the directory
//! with a node's configuration, genesis and keys) or from a local testnet. On local (development)
//! chains, well-known development accounts replace a missing wallet.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Once, OnceLock};

use anyhow::Result;
use palisade_api::members::MemberList;
use palisade_api::status::Status;
use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_home::{ChainGenesis, Home};
use palisade_keystore::{KeyRole, dev, file, password};
use palisade_models::{ModelStore, StoredModels};
use palisade_protocol::digest::Address;
use palisade_protocol::keys::{PublicKey, SecretKey};
use palisade_protocol::tx::TxBody;
use palisade_records::Database;
use palisade_sdk::{
    CheckpointSource, Client, Inclusion, ModelHandle, SignedTx, Timeouts, Tls, Transport,
    TransportOptions, Wallet,
};
use parking_lot::Mutex;

use super::discovery::{default_source, genesis_file, known_nodes, local_chain};
use super::records;
use crate::global_options::Global;
use crate::local::LocalEngine;
use crate::output::{Output, from_error};
use crate::shared_options::SharedOption;

/// Hint for a home without the operator's key. A new key would have neither money nor a validator.
const OPERATOR_KEY_HINT: &str = "Run the command in the home that has the operator's key, which \
    need not be on the node's host: palisade --home HOME. If that machine is offline, add --unsigned FILE \
    (docs/operations/offline-key.md). palisade keys import --role operator restores the key from its recovery words.";

/// The nodes that a client command talks to, with the local chain and keys.
#[derive(Debug)]
pub(crate) struct NodeClient {
    global: Global,
    home: Home,
    /// Cache of decrypted keys, so that a command asks for each password only once.
    signers: Mutex<BTreeMap<PathBuf, Wallet>>,
    /// Ensures that the notice about using a development account is printed only once.
    dev_wallet_notice: Once,
    checkpoint: Option<CheckpointSource>,
    database: OnceLock<Database>,
    /// Starts the recovery of abandoned jobs with the command's first payment.
    upkeep: Once,
    pub(crate) transport: Transport,
}

impl NodeClient {
    /// Creates a client for the nodes that the options, the home or a testnet name.
    pub(crate) fn new(global: &Global, home: &Home) -> Result<Self> {
        Self::with_timeouts(global, home, Timeouts::default())
    }

    pub(crate) fn with_timeouts(global: &Global, home: &Home, timeouts: Timeouts) -> Result<Self> {
        let output = Output { format: global.output, quiet: global.quiet };
        let mut options = TransportOptions {
            timeouts,
            tls: tls(global, home),
            progress: Some(Arc::new(move |text| output.progress(text))),
            ..TransportOptions::default()
        };
        if global.api.is_none() && home.genesis_file().exists() {
            let home = home.clone();
            options.status_check = Some(Arc::new(move |status| check_node_of_home(&home, status)));
        }
        let transport = Transport::new(&known_nodes(global, home)?, options)?;
        Ok(Self {
            global: global.clone(),
            home: home.clone(),
            signers: Mutex::default(),
            dev_wallet_notice: Once::new(),
            checkpoint: None,
            database: OnceLock::new(),
            upkeep: Once::new(),
            transport,
        })
    }

    pub(crate) fn with_checkpoint(self, checkpoint: Option<CheckpointSource>) -> Self {
        Self { checkpoint, ..self }
    }

    /// The SDK's client, which verifies the answers of the nodes against this chain. It is for reading:
    /// payments need [`Self::paying_client`].
    pub(crate) fn client(&self, chain: &ChainGenesis) -> Client {
        let source = self.checkpoint.clone().or_else(|| default_source(&self.global, &self.home));
        self.client_trusting(chain, source)
    }

    /// The database of [`Self::chain`]. All clients of this command share its connections.
    pub(crate) fn database(&self) -> Result<Database> {
        if let Some(database) = self.database.get() {
            return Ok(database.clone());
        }
        let genesis = genesis_file(&self.global, &self.home).ok();
        let database = records::open(&self.global, genesis.as_deref())?;
        Ok(self.database.get_or_init(|| database).clone())
    }

    /// As [`Self::client`], but it also knows the transactions that this user has sent.
    pub(crate) fn client_with_journal(&self, chain: &ChainGenesis) -> Result<Client> {
        Ok(self.client(chain).with_journal(self.database()?.journal(&chain.genesis)))
    }

    /// The client with which `wallet` pays. It commits each transaction to the database before it sends it.
    pub(crate) fn paying_client(&self, chain: &ChainGenesis, wallet: &Wallet) -> Result<Client> {
        self.paying_client_with(chain, wallet, None)
    }

    /// As [`Self::paying_client`]. `model` can compute the answers of its jobs that nobody has collected.
    pub(crate) fn paying_client_with(
        &self,
        chain: &ChainGenesis,
        wallet: &Wallet,
        model: Option<&ModelHandle>,
    ) -> Result<Client> {
        let client = self.client_with_journal(chain)?;
        // This precedes the upkeep, which would otherwise record such a job as unanswered.
        if let Some(model) = model {
            client.add_local_model(model);
        }
        let database = self.database()?;
        self.upkeep.call_once(|| records::start_upkeep(database, client.clone(), wallet.clone()));
        Ok(client)
    }

    /// Signs and sends a transaction, whose body is built from its nonce, and waits until it is included.
    pub(crate) fn transact(
        &self,
        chain: &ChainGenesis,
        wallet: &Wallet,
        body: impl Fn(u64) -> Result<TxBody, Problem>,
    ) -> Result<(SignedTx, Inclusion), Problem> {
        let client = self.paying_client(chain, wallet).map_err(|error| from_error(&error))?;
        client.transact(wallet, body)
    }

    /// As [`Self::client`], for a chain that is not [`Self::chain`]. The home or the testnet in the
    /// working directory is no source of checkpoints for it.
    pub(crate) fn client_of_other_chain(&self, chain: &ChainGenesis) -> Client {
        self.client_trusting(chain, self.checkpoint.clone())
    }

    fn client_trusting(&self, chain: &ChainGenesis, source: Option<CheckpointSource>) -> Client {
        let engine =
            LocalEngine::new(Output { format: self.global.output, quiet: self.global.quiet });
        let client = Client::new(self.transport.clone(), chain.genesis.clone())
            .with_local_models(StoredModels { store: ModelStore::of_user(), engine });
        match source {
            Some(source) => client.with_checkpoint(source.with_tls(tls(&self.global, &self.home))),
            None => client,
        }
    }

    /// Fetches the status of the node. If the URL came from a home, it must be that home's node.
    pub(crate) fn status(&self) -> Result<Status> {
        Ok(self.transport.status()?)
    }

    /// Reads the chain from the home's genesis file, or else from the testnet's.
    pub(crate) fn chain(&self) -> Result<ChainGenesis> {
        local_chain(&self.global, &self.home)
    }

    /// The key with which to ask for the outputs of a job: that of its client, if it is the one that
    /// `--key` names, or without that option any local key.
    pub(crate) fn client_key(
        &self,
        chain: &ChainGenesis,
        client: Address,
    ) -> Result<Option<Wallet>> {
        let is_client = |key: &PublicKey| key.address() == client;
        if self.global.key.is_some() {
            let wallet = if_present(self.wallet(chain))?;
            return Ok(wallet.filter(|wallet| is_client(&wallet.key.public())));
        }
        let is_local = chain.genesis.is_local();
        for key_file in file::list(&self.home.keys_dir())? {
            let key = key_file.label.public_key.parse();
            if key_file.label.role == KeyRole::Wallet && key.is_ok_and(|key| is_client(&key)) {
                return self.open(&key_file, is_local).map(Some);
            }
        }
        let find_dev_wallet = || {
            let mut wallets = (0..=dev::FAUCET_INDEX).filter_map(|index| dev::wallet(index).ok());
            wallets.find(|key| is_client(&key.public()))
        };
        Ok(is_local.then(find_dev_wallet).flatten().map(Wallet::new))
    }

    /// The key that signs as a client: `--key`, the home's only wallet, or a development account.
    pub(crate) fn wallet(&self, chain: &ChainGenesis) -> Result<Wallet> {
        self.signer(chain, KeyRole::Wallet)
    }

    /// The key of the user's own account. This is the wallet; if the home has only an operator key,
    /// it is that key, whose account receives the validator's earnings.
    pub(crate) fn account_key(&self, chain: &ChainGenesis) -> Result<Wallet> {
        self.signer(chain, self.account_role()?)
    }

    /// The address of [`Self::account_key`]. It is in the label of the key file, and so needs no password.
    pub(crate) fn account_address(&self, chain: &ChainGenesis) -> Result<Address> {
        let role = self.account_role()?;
        let is_local = chain.genesis.is_local();
        let Some(key_file) = self.find_key(role)? else {
            return Ok(self.dev_wallet(role, is_local)?.address());
        };
        if key_file.label.dev && !is_local {
            refuse!(ErrorCode::KeyDev, "{} on a chain that is not local", key_file.name);
        }
        Ok(key_file.public()?.address())
    }

    fn account_role(&self) -> Result<KeyRole> {
        Ok(match self.find_key(KeyRole::Wallet)? {
            None if self.find_key(KeyRole::Operator)?.is_some() => KeyRole::Operator,
            _ => KeyRole::Wallet,
        })
    }

    /// The key of a member's account. That of a validator is its operator key, even if the home has a wallet.
    pub(crate) fn member_key(&self, chain: &ChainGenesis, list: &MemberList) -> Result<Wallet> {
        let operator = self.find_key(KeyRole::Operator)?.and_then(|file| file.public().ok());
        if operator.is_some_and(|key| list.members.iter().any(|it| it.account == key.address())) {
            return self.signer(chain, KeyRole::Operator);
        }
        self.account_key(chain)
    }

    /// The home's only key of a role, or the one that `--key` names. On local chains, development
    /// accounts replace a missing wallet.
    pub(crate) fn signer(&self, chain: &ChainGenesis, role: KeyRole) -> Result<Wallet> {
        let is_local = chain.genesis.is_local();
        match self.find_key(role)? {
            Some(key_file) => self.open(&key_file, is_local),
            None => self.dev_wallet(role, is_local),
        }
    }

    /// As [`Self::signer`] for the operator, in a home that may also have the key of its `successor`.
    #[cfg(node)]
    pub(crate) fn operator_other_than(
        &self,
        chain: &ChainGenesis,
        successor: Address,
    ) -> Result<Wallet> {
        let mut others = file::list(&self.home.keys_dir())?;
        others.retain(|key_file| {
            key_file.label.role == KeyRole::Operator
                && key_file.public().is_ok_and(|key| key.address() != successor)
        });
        match (&self.global.key, others.as_slice()) {
            (None, [only]) => self.open(only, chain.genesis.is_local()),
            _ => self.signer(chain, KeyRole::Operator),
        }
    }

    /// Finds the home's only key file of a role, or the one that `--key` names; `None` if there is
    /// none.
    fn find_key(&self, role: KeyRole) -> Result<Option<file::KeyFile>> {
        self.global.check_help_lists(SharedOption::Key);
        let key_name = self.global.key.as_deref();
        let mut matching = file::list(&self.home.keys_dir())?;
        matching.retain(|key_file| {
            key_file.label.role == role && key_name.is_none_or(|name| key_file.name == name)
        });
        if matching.len() > 1 {
            refuse!(ErrorCode::KeyAmbiguous, "found {} {role} keys", matching.len());
        }
        Ok(matching.pop())
    }

    /// The development account `client-0`, or the one that `--key` names. Fails with `key.unknown`
    /// unless the chain is local and `role` is the wallet.
    fn dev_wallet(&self, role: KeyRole, is_local: bool) -> Result<Wallet> {
        let key_name = self.global.key.as_deref();
        let name = key_name.unwrap_or("client-0");
        let home = self.home.root().display();
        let (true, KeyRole::Wallet, Some(index)) = (is_local, role, dev::wallet_index(name)) else {
            let named = key_name.map(|name| format!(" named {name}"));
            let text = format!("no {role} key{} in {home}", named.unwrap_or_default());
            let problem = Problem::new(ErrorCode::KeyUnknown, text);
            return Err(match role {
                KeyRole::Operator => problem.hint(OPERATOR_KEY_HINT).into(),
                KeyRole::Wallet if is_local => problem
                    .hint("Name a development account such as client-1, or a key of palisade keys list.")
                    .into(),
                _ => problem.into(),
            });
        };
        let key = dev::wallet(index)?;
        // Without a home the chain is a testnet, which funds this account. On the chain of a home
        // the account may have no funds, so the user gets a notice.
        if key_name.is_none() && self.home.genesis_file().exists() {
            self.dev_wallet_notice.call_once(|| {
                let address = key.public().address();
                let text = format!(
                    "no wallet key in {home}: using the development account {name}, {address}"
                );
                Output { format: self.global.output, quiet: self.global.quiet }.progress(&text);
            });
        }
        Ok(Wallet::new(key))
    }

    /// Decrypts a key file, or takes the key from the cache. Development keys work only on local
    /// chains.
    pub(crate) fn open(&self, key_file: &file::KeyFile, is_local: bool) -> Result<Wallet> {
        if key_file.label.dev && !is_local {
            refuse!(ErrorCode::KeyDev, "{} on a chain that is not local", key_file.name);
        }
        if let Some(signer) = self.signers.lock().get(&key_file.path) {
            return Ok(signer.clone());
        }
        let signer = Wallet::new(decrypt(key_file, &self.global, &self.home)?);
        self.signers.lock().insert(key_file.path.clone(), signer.clone());
        Ok(signer)
    }
}

/// HTTPS trusts only the authorities of `--ca`, or else the system's and the one that
/// `palisade node certs` created in the home.
pub(crate) fn tls(global: &Global, home: &Home) -> Tls {
    let home_authority = || Some(home.authority_file()).filter(|path| path.exists());
    Tls {
        authority: global.ca.clone().or_else(home_authority),
        system_roots: global.ca.is_none(),
        client_certificate: global.cert.clone(),
    }
}

/// Decrypts a key of a home. Development keys have an empty password, unless a password file is
/// given or configured.
pub(crate) fn decrypt(key: &file::KeyFile, global: &Global, home: &Home) -> Result<SecretKey> {
    let password_file = password_file(global, home)?;
    if key.label.dev && password_file.is_none() {
        return Ok(key.decrypt(b"")?);
    }
    let password = password::read(password_file.as_deref())?;
    Ok(key.decrypt(&password)?)
}

/// The file from `--password-file`, else the one in the home's configuration.
fn password_file(global: &Global, home: &Home) -> Result<Option<PathBuf>> {
    global.check_help_lists(SharedOption::PasswordFile);
    if global.password_file.is_some() || !home.config_file().exists() {
        return Ok(global.password_file.clone());
    }
    let configured = super::settings::load(global, home)?;
    Ok(configured.password_file.map(|path| home.root().join(path)))
}

/// `None` if a key does not exist; an error if it exists but is unusable.
fn if_present(wallet: Result<Wallet>) -> Result<Option<Wallet>> {
    let code = |error: &anyhow::Error| error.downcast_ref::<Problem>().map(|problem| problem.code);
    match wallet {
        Err(error) if code(&error) == Some(ErrorCode::KeyUnknown) => Ok(None),
        other => other.map(Some),
    }
}

/// Checks that a status has the peer id and chain of a home, because another node may use the port
/// while the home's node is stopped.
fn check_node_of_home(home: &Home, status: &Status) -> Result<(), Problem> {
    let is_own = home.peer_id()?.is_none_or(|peer| status.peer_id == peer);
    if !is_own || status.chain_id != home.chain()?.id {
        refuse!(
            ErrorCode::ApiUnreachable,
            "the node of {} is not running; its address is used by {} on chain {}",
            home.root().display(),
            printable(&status.moniker),
            printable(&status.chain_name)
        );
    }
    Ok(())
}
