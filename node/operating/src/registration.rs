//! The registration of a validator: its peer id, and its consensus and session keys with proofs of possession.
//! A newcomer sends it to a running chain, and a founder puts it into its entry for the genesis.

use std::os::unix::net::UnixStream;

use anyhow::Result;
use palisade_api::admin::{Registration, RegistrationRequest};
use palisade_api::amount::format_pal;
use palisade_api::duration::format_duration;
use palisade_api::status::{Status, SyncStatus};
use palisade_api::validators::{Validator, ValidatorState};
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_home::{ChainGenesis, Home};
use palisade_keystore::{KeyRole, file};
use palisade_membership::grants::minimum_bond;
use palisade_node::home::NodeHome as _;
use palisade_node::keys::{remote, rotation};
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::{Address, ChainId, ValidatorId};
use palisade_protocol::genesis::{moniker_is_valid, peer_id_is_valid};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::params::Params;
use palisade_protocol::tx::{RegisterValidator, Registrant, TxBody};
use palisade_protocol::units::Amount;
use palisade_sdk::{Transport, Wallet};
use palisade_signer_link::ConsensusKey;
use palisade_terminal::notice;

use crate::admin::{AdminApi, false_response};
use crate::host::Host;

/// The decrypted hot keys of a validator, which are stored on the host of its node. Of the peer
/// key, only the peer id is kept.
#[derive(Debug)]
pub struct RegistrationKeys {
    consensus: ConsensusKey,
    session: SecretKey,
    pub peer_id: String,
}

impl RegistrationKeys {
    /// Opens the three hot keys of the home, to register them on this chain.
    pub fn open(host: Host<'_>, chain: ChainId) -> Result<Self> {
        let open = |role| open_key(host, role);
        let folder = host.home.keys_dir();
        let consensus = match file::list(&folder)?.iter().find(|key| key.store.is_remote()) {
            Some(key) => {
                remote::open(key, remote::start(&folder, chain, &Default::default())?.as_ref())?
            }
            None => open(KeyRole::Consensus)?.into(),
        };
        Ok(Self {
            consensus,
            session: open(KeyRole::Session)?,
            peer_id: palisade_home::peer_id::of(&open(KeyRole::Peer)?.public()),
        })
    }

    pub fn register(
        &self,
        registrant: &Registrant,
        moniker: &str,
        self_bond: u64,
    ) -> Result<RegisterValidator> {
        let proven = self.consensus.prove(registrant)?;
        let peer_id = self.peer_id.clone();
        Ok(registrant.register_proven(
            moniker.to_owned(),
            peer_id,
            Amount(self_bond),
            proven,
            &self.session,
        ))
    }
}

/// The host whose keys an operator registers.
#[derive(Debug)]
pub enum KeyHost {
    /// This home has the keys.
    Local { keys: Box<RegistrationKeys>, moniker: String },
    /// The running node is asked through its admin API.
    Remote(AdminApi),
}

impl KeyHost {
    /// The keys of this home are opened only if its node is not running, because that needs their password.
    pub fn find(host: Host<'_>, operator: Option<&Wallet>, chain: ChainId) -> Result<Self> {
        let keys = file::list(&host.home.keys_dir())?;
        let is_running = || UnixStream::connect(host.home.admin_socket()).is_ok();
        if keys.iter().all(|key| key.label.role != KeyRole::Consensus) || is_running() {
            return Ok(Self::Remote(host.frontend.signed_admin_api(operator)?));
        }
        let config = host.home.load_config(host.config_file)?.config;
        Ok(Self::Local {
            keys: Box::new(RegistrationKeys::open(host, chain)?),
            moniker: config.node.moniker,
        })
    }

    /// The host's keys with their proofs of possession. `self_bond` is zero.
    pub fn registration(&self, registrant: &Registrant) -> Result<RegisterValidator> {
        match self {
            Self::Local { keys, moniker } => keys.register(registrant, moniker, 0),
            Self::Remote(admin) => Ok(fetch(admin, registrant)?),
        }
    }
}

/// Fetches the registration from the admin API of the running node, if the hot keys are on another
/// host, and checks it before the operator signs it. The caller sets `self_bond`.
pub fn fetch(admin: &AdminApi, registrant: &Registrant) -> Result<RegisterValidator, Problem> {
    let request =
        RegistrationRequest { operator: registrant.operator.to_string(), nonce: registrant.nonce };
    let response: Registration = admin.post("/v1/admin/registration", &request)?;
    let invalid = |fault: &str| false_response(format!("the node's registration {fault}"));
    let body: RegisterValidator =
        decode_canonical(&response.registration).map_err(|_| invalid("is malformed"))?;
    if !moniker_is_valid(&body.moniker) || !peer_id_is_valid(&body.peer_id) {
        return Err(invalid("has an invalid moniker or peer id"));
    }
    registrant
        .check_possession(&body)
        .map_err(|_| invalid("does not prove its keys for this chain, operator and nonce"))?;
    Ok(body)
}

/// Rejects an initial stake below the minimum of the chain. The hint suggests running `command`
/// with the minimum stake.
pub fn check_self_bond(self_bond: u64, params: &Params, command: &str) -> Result<(), Problem> {
    let min = params.self_bond_min.0;
    if self_bond >= min {
        return Ok(());
    }
    let bond = format_pal(self_bond);
    let min = format_pal(min);
    let text = format!("{bond} is below the minimum bond of {min}");
    let hint = format!("{command} --self-bond {}", min.replace(' ', ""));
    Err(Problem::new(ErrorCode::TxInapplicable, text).hint(hint))
}

/// Decrypts the home's key of a role. `--key` selects among several operator keys; of several hot
/// keys, the first by file name is used, as in the running node. Only `chain genesis entry` opens the
/// operator key this way, so the hint for a missing one speaks of the entry.
pub fn open_key(host: Host<'_>, role: KeyRole) -> Result<SecretKey> {
    let name = host.key_name.filter(|_| role == KeyRole::Operator);
    let keys = file::list(&host.home.keys_dir())?;
    let mut matches = keys
        .iter()
        .filter(|key| key.label.role == role && name.is_none_or(|name| key.name == name));
    let Some(key) = matches.next() else {
        let text = format!("no {role} key in {}", host.home.keys_dir().display());
        let new_key = format!("palisade keys new --role {role}");
        let hint = match role {
            // The operator key may already exist on another host.
            KeyRole::Operator => format!(
                "If the key is on another machine, add --unsigned FILE --from ADDRESS. If you have none yet: {new_key}"
            ),
            KeyRole::Wallet => new_key,
            _ => format!(
                "palisade keys new --node creates all three keys of a node; {new_key} only this one."
            ),
        };
        return Err(Problem::new(ErrorCode::KeyUnknown, text).hint(hint).into());
    };
    if role == KeyRole::Operator && matches.next().is_some() {
        refuse!(ErrorCode::KeyAmbiguous, "several operator keys here: add --key NAME");
    }
    host.frontend.decrypt(key)
}

pub fn not_operator(account: Address) -> Problem {
    Problem::new(ErrorCode::StakingNotOperator, format!("{account} operates no validator")).hint(
        "If the operator key was replaced, use the new one: palisade status --validator ID shows its address. \
         palisade join registers another validator.",
    )
}

pub fn check_synced(node: &Transport) -> Result<()> {
    let sync = node.status()?.sync;
    if !matches!(sync, SyncStatus::Synced { .. }) {
        refuse!(ErrorCode::CheckSync, "the node is {}", sync.name());
    }
    Ok(())
}

/// The id of this home's validator, or of the queried node's if the home has no consensus key.
pub fn own_id(home: &Home, node: &Transport, status: &Status) -> Result<Option<ValidatorId>> {
    let dir = home.keys_dir();
    let keys = file::list(&dir)?;
    let Some(current) = keys.iter().find(|key| key.label.role == KeyRole::Consensus) else {
        return Ok(status.validator);
    };
    // During a key rotation, the chain lists the new key shortly before the node replaces the old
    // key file, so look for both keys.
    let next = rotation::find_next(&dir, KeyRole::Consensus)?;
    let is_own = |row: &&Validator| {
        let listed = row.consensus_pk.to_string();
        std::iter::once(current).chain(&next).any(|key| key.label.public_key == listed)
    };
    let listed = node.validators()?.validators.iter().find(is_own).map(|row| row.id);
    // The keys of a takeover are not listed before they take effect, but the home's node knows them.
    let is_own_node = home.peer_id()?.is_some_and(|peer_id| peer_id == status.peer_id);
    Ok(listed.or(status.validator.filter(|_| is_own_node)))
}

/// The operator's validator with the keys of this registration, unless it has left or is banned.
pub fn registered(
    node: &Transport,
    operator: Address,
    draft: &TxBody,
) -> Result<Option<Validator>> {
    let TxBody::RegisterValidator(keys) = draft else { return Ok(None) };
    Ok(node.validators()?.validators.into_iter().find(|row| {
        row.operator == operator
            && row.consensus_pk == keys.consensus_pk
            && row.session_pk == keys.session_pk
            && !matches!(row.state, ValidatorState::Unbonding | ValidatorState::Tombstoned)
    }))
}

pub fn describe_risks(chain: &ChainGenesis, self_bond: u64) -> String {
    let params = &chain.genesis.params;
    format!(
        "bond {}; double signing costs at least 5 % of the stake and bans the validator for good; a wrong \
         result or a copied one costs 5 % of the stake, at least {}, after a hold of {}; \
         unbonding takes at least {}",
        format_pal(self_bond),
        format_pal(params.wrong_slash_min.0),
        format_duration(params.slash_hold_ms.0),
        format_duration(params.unbonding_ms.0)
    )
}

/// The stake that was asked for, or else the minimum. `command` is for the hint if it is too low.
pub fn initial_bond(
    node: &Transport,
    chain: &ChainGenesis,
    asked_upal: Option<u64>,
    command: &str,
) -> Result<Amount> {
    let mut params = chain.genesis.params.clone();
    params.self_bond_min = minimum_bond(node)?;
    let bond = asked_upal.unwrap_or(params.self_bond_min.0);
    check_self_bond(bond, &params, command)?;
    Ok(Amount(bond))
}

/// Warns if `--self-bond` is not the stake of a validator that is already registered.
pub fn warn_of_unused_bond(validator: &Validator, asked_upal: Option<u64>) {
    if asked_upal.is_some_and(|asked| asked != validator.stake.0) {
        notice(&format!(
            "warning: --self-bond has no effect, because the validator is registered, with a stake of {}; \
             change that with palisade validator bond or palisade validator unbond",
            format_pal(validator.stake.0)
        ));
    }
}
