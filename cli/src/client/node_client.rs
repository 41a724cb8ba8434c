//! [`NodeClient`], through which commands talk to nodes, and its choice of the signing key.
//!
//! The chain and the keys come from local files, never from a node: from the home (the directory
//! with a node's configuration, genesis and keys) or from a local testnet. On local (development)
//! chains, well-known development accounts replace a missing wallet.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, Once, PoisonError};
use std::time::Duration;

use anyhow::Result;
use api::{ErrorCode, Problem, printable, refuse};
use keystore::{KeyRole, dev, file, password};
use node::home::{Chain, Home};
use protocol::keys::{PublicKey, SecretKey};
use serde_json::Value;

use super::discovery::{known_nodes, local_chain};
use super::sent_txs::SentDir;
use super::{ApiClient, text};
use crate::global_options::Global;
use crate::output::Output;

/// Default of [`NodeClient::timeout`]. It is long enough for a node to restart.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Hint for a home without the operator's key. A new key would have neither money nor a validator.
const OPERATOR_KEY_HINT: &str = "Run the command in the home that has the operator's key, which \
    need not be on the node's host: palisade --home HOME (docs/operations/joining.md). \
    palisade keys import --role operator restores the key from its recovery words.";

/// The nodes that a client command talks to, with the local chain and keys.
#[derive(Debug)]
pub(crate) struct NodeClient {
    global: Global,
    home: Home,
    /// Cache of decrypted keys, so that a command asks for each password only once.
    signers: Mutex<BTreeMap<PathBuf, Signer>>,
    /// Ensures that the notice about using a development account is printed only once.
    dev_wallet_notice: Once,
    /// This user's record of sent transactions that may not be in a block yet.
    pub(super) sent: SentDir,
    /// The greatest height at which a node has reported a transaction of this command as included.
    pub(super) max_known_height: AtomicU64,
    /// Time limit for finding a node that is in sync, and again for the inclusion of a transaction.
    pub(super) timeout: Duration,
    pub(crate) api: ApiClient,
}

/// A decrypted key that signs transactions and requests.
#[derive(Clone, Debug)]
pub(crate) struct Signer {
    pub(crate) key: Arc<SecretKey>,
}

impl NodeClient {
    /// Creates a client for the nodes that the options, the home or a testnet name.
    pub(crate) fn new(global: &Global, home: &Home) -> Result<Self> {
        Ok(Self {
            global: global.clone(),
            home: home.clone(),
            signers: Mutex::default(),
            dev_wallet_notice: Once::new(),
            sent: SentDir::of_user(),
            max_known_height: AtomicU64::new(0),
            timeout: TIMEOUT,
            api: ApiClient::new(&known_nodes(global, home)?, global, home)?,
        })
    }

    /// The output on which the progress of slow requests is printed.
    pub(super) fn output(&self) -> Output {
        Output { format: self.global.output, quiet: self.global.quiet }
    }

    /// Fetches the status of the node. If the URL came from a home, the node's peer id and chain
    /// must match that home, because another node may use the port while the home's node is
    /// stopped.
    pub(crate) fn status(&self) -> Result<Value> {
        let status = self.api.get("/v1/status")?;
        if self.global.api.is_some() || !self.home.genesis_file().exists() {
            return Ok(status);
        }
        let (chain, peer) = (self.home.chain()?.id.to_string(), self.home.peer_id()?);
        let is_own = peer.is_none_or(|peer| text(&status, "peer_id") == peer);
        if !is_own || text(&status, "chain_id") != chain {
            refuse!(
                ErrorCode::ApiUnreachable,
                "the node of {} is not running; its address is used by {} on chain {}",
                self.home.root().display(),
                printable(text(&status, "moniker")),
                printable(text(&status, "chain_name"))
            );
        }
        Ok(status)
    }

    /// Reads the chain from the home's genesis file, or else from the testnet's.
    pub(crate) fn chain(&self) -> Result<Chain> {
        local_chain(&self.global, &self.home)
    }

    /// Sends a request signed by [`Self::wallet`], as uploads require. If there is no usable
    /// wallet, the session key of the home's validator signs, which the upload routes accept too.
    pub(crate) fn request_as_wallet<T>(&self, send: impl Fn(&ApiClient) -> Result<T>) -> Result<T> {
        self.request_signed_by(send, |chain| {
            let wallet = self.wallet(chain);
            wallet.or_else(|error| self.signer(chain, KeyRole::Session).map_err(|_| error))
        })
    }

    /// Sends a request signed by the job's client or its sponsor (the account that pays for it).
    /// Both may read the job's outputs.
    pub(crate) fn request_as_job_party<T>(
        &self,
        job: &Value,
        send: impl Fn(&ApiClient) -> Result<T>,
    ) -> Result<T> {
        self.request_signed_by(send, |chain| self.job_party(chain, job))
    }

    /// Sends a signed request, or an unsigned one if there is no key; the node's error then says
    /// what is missing.
    fn request_signed_by<T>(
        &self,
        send: impl Fn(&ApiClient) -> Result<T>,
        signer: impl Fn(&Chain) -> Result<Signer>,
    ) -> Result<T> {
        let signing_client = || -> Result<ApiClient> {
            let chain = self.chain()?;
            Ok(self.api.with_signer(signer(&chain)?.key, chain.id))
        };
        match signing_client() {
            Ok(api) => send(&api),
            Err(error) if is_missing_key_or_genesis(&error) => send(&self.api),
            Err(error) => Err(error),
        }
    }

    /// The key that `--key` names, or else a local key of the job's client or sponsor.
    fn job_party(&self, chain: &Chain, job: &Value) -> Result<Signer> {
        if self.global.key.is_some() {
            return self.wallet(chain);
        }
        let parties = [text(job, "client"), text(job, "payer")];
        let is_party = |key: &PublicKey| parties.contains(&key.address().to_string().as_str());
        let is_local = chain.genesis.is_local();
        for key_file in file::list(&self.home.keys_dir())? {
            let key = key_file.label.public_key.parse();
            if key_file.label.role == KeyRole::Wallet && key.is_ok_and(|key| is_party(&key)) {
                return self.open(&key_file, is_local);
            }
        }
        let find_dev_wallet = || {
            let mut wallets = (0..=dev::FAUCET_INDEX).filter_map(|index| dev::wallet(index).ok());
            wallets.find(|key| is_party(&key.public()))
        };
        match is_local.then(find_dev_wallet).flatten() {
            Some(key) => Ok(Signer { key: Arc::new(key) }),
            None => {
                refuse!(
                    ErrorCode::KeyUnknown,
                    "no key of the client or sponsor of job {}",
                    text(job, "id")
                )
            }
        }
    }

    /// The key that signs as a client: `--key`, the home's only wallet, or a development account.
    pub(crate) fn wallet(&self, chain: &Chain) -> Result<Signer> {
        self.signer(chain, KeyRole::Wallet)
    }

    /// The key of the user's own account. This is the wallet; if the home has only an operator key,
    /// it is that key, whose account receives the validator's earnings.
    pub(crate) fn account_key(&self, chain: &Chain) -> Result<Signer> {
        let role = match self.find_key(KeyRole::Wallet)? {
            None if self.find_key(KeyRole::Operator)?.is_some() => KeyRole::Operator,
            _ => KeyRole::Wallet,
        };
        self.signer(chain, role)
    }

    /// The home's only key of a role, or the one that `--key` names. On local chains, development
    /// accounts replace a missing wallet.
    pub(crate) fn signer(&self, chain: &Chain, role: KeyRole) -> Result<Signer> {
        let is_local = chain.genesis.is_local();
        match self.find_key(role)? {
            Some(key_file) => self.open(&key_file, is_local),
            None => self.dev_wallet(role, is_local),
        }
    }

    /// Finds the home's only key file of a role, or the one that `--key` names; `None` if there is
    /// none.
    fn find_key(&self, role: KeyRole) -> Result<Option<file::KeyFile>> {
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
    fn dev_wallet(&self, role: KeyRole, is_local: bool) -> Result<Signer> {
        let key_name = self.global.key.as_deref();
        let name = key_name.unwrap_or("client-0");
        let home = self.home.root().display();
        let (true, KeyRole::Wallet, Some(index)) = (is_local, role, dev::wallet_index(name)) else {
            let named = key_name.map(|name| format!(" named {name}"));
            let text = format!("no {role} key{} in {home}", named.unwrap_or_default());
            let problem = Problem::new(ErrorCode::KeyUnknown, text);
            return Err(match role {
                KeyRole::Operator => problem.hint(OPERATOR_KEY_HINT).into(),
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
                self.output().progress(&text);
            });
        }
        Ok(Signer { key: Arc::new(key) })
    }

    /// Decrypts a key file, or takes the key from the cache. Development keys work only on local
    /// chains.
    fn open(&self, key_file: &file::KeyFile, is_local: bool) -> Result<Signer> {
        if key_file.label.dev && !is_local {
            refuse!(ErrorCode::KeyDev, "{} on a chain that is not local", key_file.name);
        }
        let cache = || self.signers.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(signer) = cache().get(&key_file.path) {
            return Ok(signer.clone());
        }
        let signer = Signer { key: Arc::new(decrypt(key_file, &self.global, &self.home)?) };
        cache().insert(key_file.path.clone(), signer.clone());
        Ok(signer)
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
    if global.password_file.is_some() || !home.config_file().exists() {
        return Ok(global.password_file.clone());
    }
    let configured = home.load_config(global.config.as_deref())?.config.keys;
    Ok(configured.password_file.map(|path| home.root().join(path)))
}

/// Whether an error means that a key or genesis does not exist, not that it is unusable.
fn is_missing_key_or_genesis(error: &anyhow::Error) -> bool {
    error.downcast_ref::<Problem>().is_some_and(|problem| {
        [ErrorCode::KeyUnknown, ErrorCode::HomeMissing].contains(&problem.code)
    })
}
