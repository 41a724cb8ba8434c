//! Creates the registration of a validator: its peer id, and its consensus and session public
//! keys with proofs of possession. `palisade join` sends it to a running chain;
//! `palisade chain genesis` puts it into an entry for a new genesis file.

use std::os::unix::net::UnixStream;

use anyhow::Result;
use palisade_api::admin::{Registration, RegistrationRequest};
use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_keystore::{KeyRole, file};
use palisade_node::home::NodeHome as _;
use palisade_node::keys::remote;
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::ChainId;
use palisade_protocol::genesis::{moniker_is_valid, peer_id_is_valid};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::params::Params;
use palisade_protocol::tx::{RegisterValidator, Registrant};
use palisade_protocol::units::Amount;
use palisade_sdk::Wallet;
use palisade_signer_link::ConsensusKey;

use crate::admin;
use crate::client::node_client::decrypt;
use crate::context::Context;

/// The decrypted hot keys of a validator, which are stored on the host of its node. Of the peer
/// key, only the peer id is kept.
pub(super) struct RegistrationKeys {
    consensus: ConsensusKey,
    session: SecretKey,
    pub(super) peer_id: String,
}

impl RegistrationKeys {
    /// Opens the three hot keys of the home, to register them on this chain.
    pub(super) fn open(context: &Context, chain: ChainId) -> Result<Self> {
        let open = |role| open_key(context, role);
        let folder = context.home.keys_dir();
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

    pub(super) fn register(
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
pub(super) enum KeyHost<'a> {
    /// This home has the keys.
    Local { keys: Box<RegistrationKeys>, moniker: String },
    /// The running node is asked through its admin API.
    Remote { context: &'a Context, operator: Option<&'a Wallet> },
}

impl<'a> KeyHost<'a> {
    /// The keys of this home are opened only if its node is not running, because that needs their password.
    pub(super) fn find(
        context: &'a Context,
        operator: Option<&'a Wallet>,
        chain: ChainId,
    ) -> Result<Self> {
        let keys = file::list(&context.home.keys_dir())?;
        let is_running = || UnixStream::connect(context.home.admin_socket()).is_ok();
        if keys.iter().all(|key| key.label.role != KeyRole::Consensus) || is_running() {
            return Ok(Self::Remote { context, operator });
        }
        let config = context.home.load_config(context.global.config.as_deref())?.config;
        Ok(Self::Local {
            keys: Box::new(RegistrationKeys::open(context, chain)?),
            moniker: config.node.moniker,
        })
    }

    /// The host's keys with their proofs of possession. `self_bond` is zero.
    pub(super) fn registration(&self, registrant: &Registrant) -> Result<RegisterValidator> {
        match self {
            Self::Local { keys, moniker } => keys.register(registrant, moniker, 0),
            Self::Remote { context, operator } => fetch(context, *operator, registrant),
        }
    }
}

/// Fetches the registration from the admin API of the running node, if the hot keys are on another
/// host, and checks it before the operator signs it. The caller sets `self_bond`.
pub(super) fn fetch(
    context: &Context,
    operator: Option<&Wallet>,
    registrant: &Registrant,
) -> Result<RegisterValidator> {
    let request =
        RegistrationRequest { operator: registrant.operator.to_string(), nonce: registrant.nonce };
    let response: Registration =
        admin::post(context, operator, "/v1/admin/registration", &request)?;
    let invalid = |fault: &str| admin::false_response(format!("the node's registration {fault}"));
    let body: RegisterValidator =
        decode_canonical(&response.registration).map_err(|_| invalid("is malformed"))?;
    if !moniker_is_valid(&body.moniker) || !peer_id_is_valid(&body.peer_id) {
        return Err(invalid("has an invalid moniker or peer id").into());
    }
    registrant
        .check_possession(&body)
        .map_err(|_| invalid("does not prove its keys for this chain, operator and nonce"))?;
    Ok(body)
}

/// Rejects an initial stake below the minimum of the chain. The hint suggests running `command`
/// with the minimum stake.
pub(super) fn check_self_bond(
    self_bond: u64,
    params: &Params,
    command: &str,
) -> Result<(), Problem> {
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
pub(super) fn open_key(context: &Context, role: KeyRole) -> Result<SecretKey> {
    let name = context.global.key.as_deref().filter(|_| role == KeyRole::Operator);
    let keys = file::list(&context.home.keys_dir())?;
    let mut matches = keys
        .iter()
        .filter(|key| key.label.role == role && name.is_none_or(|name| key.name == name));
    let Some(key) = matches.next() else {
        let text = format!("no {role} key in {}", context.home.keys_dir().display());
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
    decrypt(key, &context.global, &context.home)
}
