//! Routes under `/v1/admin`: validator keys, draining, bans and settings of the node.
//!
//! Only the admin listener serves them: the node's unix socket, or `api.admin_listen` for clients
//! with a TLS certificate. The CLI calls them through `crate::admin`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use palisade_api::admin::{
    self, BanList, BanListSchema, BanRequest, BanResult, BanResultSchema, Byzantine,
    ByzantineRequest, ByzantineSchema, Drain, DrainRequest, DrainSchema, InvitationKey,
    InvitationKeySchema, LogLevel, LogLevelRequest, LogLevelSchema, NodeConfig, NodeConfigSchema,
    NodeKey, NodeKeys, NodeKeysSchema, Registration, RegistrationRequest, RegistrationSchema,
    Reload, ReloadSchema, Reloaded, Rotation, RotationRequest, RotationSchema,
};
use palisade_api::{ErrorCode, Problem};
use palisade_keystore::KeyRole;
use palisade_keystore::file::{self, KeyFile};
use palisade_ledger::TxError;
use palisade_net::PeerId;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::Address;
use palisade_protocol::limits::VALID_UNTIL_BLOCKS_MAX;
use palisade_protocol::params::Access;
use palisade_protocol::tx::{NewKey, Registrant};
use palisade_protocol::units::Height;

use super::network;
use crate::keys::rotation::ROTATED_ROLES;
use crate::panic::run_blocking;
use crate::server::api_state::ApiState;
use crate::server::health::sync_state::SyncReport;
use crate::server::request::ApiRequest;
use crate::server::response::DocumentReply;

/// Blocks for which new keys wait for their transaction by default, scaled to the block interval. Clients sign
/// for fewer.
const ROTATION_BLOCKS: u64 = 1_000;

/// `POST /v1/admin/byzantine`: makes the node misbehave in the named way, such as `double-vote`, or
/// behave correctly again. The route exists on local test chains only.
pub(crate) fn byzantine(
    shared: &Arc<ApiState>,
    request: &ApiRequest,
) -> Result<Byzantine, Problem> {
    let body: ByzantineRequest = request.json()?;
    let profile = body.profile.as_deref().filter(|name| *name != "off");
    shared
        .node
        .set_byzantine_profile(profile.map(|name| (name, body.from_height)))
        .map_err(|error| Problem::new(ErrorCode::ApiBadRequest, error))?;
    tracing::warn!(
        profile = profile.unwrap_or("off"),
        from = body.from_height.0,
        "byzantine_switched"
    );
    let profile = shared.node.byzantine_profile().map(str::to_owned);
    Ok(Byzantine { schema: ByzantineSchema, profile })
}

/// `POST /v1/admin/invitation`: a new key with which a newcomer can sign passes for three weeks.
pub(crate) fn invitation(shared: &Arc<ApiState>, _: &ApiRequest) -> Result<InvitationKey, Problem> {
    // An open chain asks for no passes.
    if shared.chain.genesis.params.access == Access::Open {
        return Ok(InvitationKey { schema: InvitationKeySchema, key: String::new() });
    }
    let invited = shared.node.invite(palisade_keystore::format::random_key()?);
    let key = invited.and_then(|key| key.export()).ok_or_else(|| {
        Problem::new(ErrorCode::CheckKeys, "this node has no key of a current member, so it cannot invite")
            .hint("Run palisade member invite on a member's validator, or on a full node that has a member's wallet.")
    })?;
    Ok(InvitationKey { schema: InvitationKeySchema, key })
}

/// `POST /v1/admin/registration`: the encoded body of a transaction that registers this node as a
/// validator. The caller fills in the stake. The proofs of possession in the body are bound to the
/// account `operator` and its transaction nonce `nonce`.
pub(crate) async fn registration(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<Registration, Problem> {
    let body: RegistrationRequest = request.json()?;
    let operator = body.operator.parse::<Address>();
    let registrant = Registrant {
        chain: shared.chain.id,
        operator: operator.map_err(|error| Problem::new(ErrorCode::AccountMalformed, error))?,
        nonce: body.nonce,
    };
    let moniker = shared.config.node.moniker.clone();
    let missing = || Problem::new(ErrorCode::CheckKeys, "this node has no validator keys");
    let register = move || shared.node.registration(&registrant, moniker).ok_or_else(missing)?;
    let registration = encode(&run_blocking(register).await?);
    Ok(Registration { schema: RegistrationSchema, registration })
}

/// `POST /v1/admin/rotation`: creates a new key for each of `roles`, with a proof of possession for
/// the operator's `RotateKey` transaction with `nonce`. Further requests return the same keys until
/// they are registered on the chain or the transaction has expired. The node switches to the new
/// keys at the height that the chain sets.
pub(crate) async fn rotation(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<Rotation, Problem> {
    let body: RotationRequest = request.json()?;
    run_blocking(move || prepare_rotation(&shared, &body)).await
}

/// Checks that the validator may rotate its keys now, then creates the keys and hands them to the
/// running node.
fn prepare_rotation(shared: &ApiState, body: &RotationRequest) -> Result<Rotation, Problem> {
    let snapshot = shared.snapshot();
    let state = &snapshot.state;
    let validator_id = shared.validator(&snapshot).ok_or_else(|| {
        let text = "no validator has this node's keys";
        Problem::new(ErrorCode::CheckRegistered, text)
    })?;
    let operator = body.operator.parse::<Address>();
    let operator = operator.map_err(|error| Problem::new(ErrorCode::AccountMalformed, error))?;
    let row = state.validators.get(&validator_id);
    if row.is_none_or(|row| row.operator != operator) {
        // The new keys never leave this host, so they are only of use to this node's validator.
        let text = format!("{operator} does not operate the validator of this node");
        return Err(Problem::new(ErrorCode::parse(TxError::NotOperator.code()), text));
    }
    let next_height = snapshot.height.next();
    // Checked before a key is created, so a rotation that the chain would refuse leaves no files.
    let allowed = state.check_rotation_rate(validator_id, next_height);
    allowed.map_err(|error| Problem::new(ErrorCode::parse(error.code()), error))?;
    let sync = SyncReport::new(shared, &snapshot);
    if !sync.is_synced() {
        // The node gives up new keys that no block has registered by `valid_until` (below). A node
        // that is behind would set that height too low, and could give up keys that a later block
        // still registers.
        let (code, detail) = sync.describe();
        return Err(Problem::new(code, detail));
    }
    let registrant = Registrant { chain: shared.chain.id, operator, nonce: body.nonce };
    let current = state.keys_at(&validator_id, next_height);
    // `serial` is the number of this rotation; the first one of a validator has number 1.
    let serial = current.map_or(1, |keys| keys.serial.saturating_add(1));
    let mut rotation = Rotation { schema: RotationSchema, serial, consensus: None, session: None };
    for role in body.roles.iter().copied().map(stored_role) {
        if !ROTATED_ROLES.contains(&role) {
            let text = format!("{role} keys cannot be rotated");
            return Err(Problem::new(ErrorCode::ApiBadRequest, text));
        }
        let after = |blocks| next_height.plus(state.params().scaled_blocks(blocks));
        let valid_until = body.valid_until.map_or(after(ROTATION_BLOCKS), Height);
        // No transaction is valid for longer. A later height would only keep a refused key on disk.
        let valid_until = valid_until.min(after(VALID_UNTIL_BLOCKS_MAX));
        // Each key is on disk and in the running node before its proof is returned, so the chain
        // never expects a key with which the node cannot sign.
        let folder = &shared.key_folder;
        let (member, NewKey { key: public, proof }) = if role == KeyRole::Consensus {
            let key =
                folder.next_consensus_key(valid_until, |key| state.key_holder(key).is_none())?;
            shared.node.add_consensus_key(key.clone());
            (&mut rotation.consensus, key.prove(&registrant)?)
        } else {
            let key = folder.next_key(role, valid_until)?;
            let proven = registrant.prove(&key);
            shared.node.add_session_key(key);
            (&mut rotation.session, proven)
        };
        *member = Some(admin::NewKey { key: public, proof });
        // The chain has this key from an earlier rotation, which the node has not finished yet.
        if state.key_holder(&public).is_some() {
            return Err(Problem::new(ErrorCode::KeyRotating, format!("{role} key {public}")));
        }
    }
    Ok(rotation)
}

const fn stored_role(role: admin::KeyRole) -> KeyRole {
    match role {
        admin::KeyRole::Wallet => KeyRole::Wallet,
        admin::KeyRole::Operator => KeyRole::Operator,
        admin::KeyRole::Consensus => KeyRole::Consensus,
        admin::KeyRole::Session => KeyRole::Session,
        admin::KeyRole::Peer => KeyRole::Peer,
    }
}

const fn api_role(role: KeyRole) -> admin::KeyRole {
    match role {
        KeyRole::Wallet => admin::KeyRole::Wallet,
        KeyRole::Operator => admin::KeyRole::Operator,
        KeyRole::Consensus => admin::KeyRole::Consensus,
        KeyRole::Session => admin::KeyRole::Session,
        KeyRole::Peer => admin::KeyRole::Peer,
    }
}

/// `POST /v1/admin/quiesce`: starts or ends draining; a restart ends it, too. A draining node
/// sets its validator unavailable, finishes its seats and still votes in consensus. The field `quiet`
/// of the response says whether the node is draining. `palisade node drain` calls this route.
pub(crate) fn drain(shared: &Arc<ApiState>, request: &ApiRequest) -> Result<Drain, Problem> {
    let body: DrainRequest = request.json()?;
    // Clients repeat the request until the node is drained.
    if !body.on || body.force {
        shared.drain_unconfirmed.store(false, Ordering::Relaxed);
    } else if !shared.is_draining() {
        shared.check_drain()?;
        shared.drain_unconfirmed.store(true, Ordering::Relaxed);
    }
    shared.set_draining(body.on);
    // In this order, a report that arrives in between is not answered with `drained` before its check.
    let drained = shared.is_drained();
    shared.confirm_drain()?;
    Ok(Drain { schema: DrainSchema, quiet: body.on, drained })
}

/// `GET /v1/admin/bans`: the banned peers, with the reason and the end of each ban.
pub(crate) fn bans(shared: &Arc<ApiState>, _: &ApiRequest) -> Result<BanList, Problem> {
    Ok(BanList { schema: BanListSchema, bans: network::bans(shared) })
}

fn parse_peer_id(text: &str) -> Result<PeerId, Problem> {
    text.parse()
        .map_err(|_| Problem::new(ErrorCode::ApiBadRequest, format!("{text:?} is not a peer id")))
}

/// `POST /v1/admin/bans`: bans a peer for 15 minutes; repeated bans last longer, up to a day.
pub(crate) fn ban(
    shared: &Arc<ApiState>,
    request: &ApiRequest,
) -> Result<DocumentReply<BanResult>, Problem> {
    let body: BanRequest = request.json()?;
    let peer = parse_peer_id(&body.peer_id)?;
    shared.node.net().ban(peer).map_err(|error| Problem::new(ErrorCode::ApiOverloaded, error))?;
    Ok(DocumentReply::Accepted(BanResult { schema: BanResultSchema, peer_id: body.peer_id }))
}

/// `DELETE /v1/admin/bans/{id}`: lifts the ban of a peer.
pub(crate) fn unban(
    shared: &Arc<ApiState>,
    request: &ApiRequest,
) -> Result<DocumentReply<BanResult>, Problem> {
    let peer = parse_peer_id(request.path_param(0))?;
    shared.node.net().unban(peer).map_err(|error| Problem::new(ErrorCode::ApiOverloaded, error))?;
    Ok(DocumentReply::Accepted(BanResult { schema: BanResultSchema, peer_id: peer.to_string() }))
}

/// `GET /v1/admin/config`: the settings with which the node was started.
pub(crate) fn config(shared: &Arc<ApiState>, _: &ApiRequest) -> Result<NodeConfig, Problem> {
    let config = serde_json::to_value(&shared.config)
        .map_err(|error| Problem::new(ErrorCode::Internal, error))?;
    Ok(NodeConfig { schema: NodeConfigSchema, config })
}

/// `GET /v1/admin/keys`: the public keys in the node's key directory, with their roles.
pub(crate) async fn keys(shared: Arc<ApiState>, _: ApiRequest) -> Result<NodeKeys, Problem> {
    let key_files = run_blocking(move || file::list(&shared.home.keys_dir())).await?;
    let keys = key_files.into_iter().map(|KeyFile { name, label, .. }| NodeKey {
        name,
        role: api_role(label.role),
        public_key: label.public_key,
        created: label.created,
        dev: label.dev,
        moved: label.moved,
    });
    Ok(NodeKeys { schema: NodeKeysSchema, keys: keys.collect() })
}

/// `POST /v1/admin/log-level`: sets the log filter until the node restarts.
pub(crate) fn log_level(shared: &Arc<ApiState>, request: &ApiRequest) -> Result<LogLevel, Problem> {
    let body: LogLevelRequest = request.json()?;
    let set = shared.log_filter.set(&body.filter);
    let filter =
        set.map_err(|error| Problem::new(ErrorCode::ApiBadRequest, format!("filter: {error}")))?;
    tracing::info!(%filter, "log_filter_changed");
    Ok(LogLevel { schema: LogLevelSchema, filter })
}

/// `POST /v1/admin/reload`: loads the certificate of the API again, as SIGHUP does.
pub(crate) async fn reload(shared: Arc<ApiState>, _: ApiRequest) -> Result<Reload, Problem> {
    let Some(certificate) = shared.certificate.clone() else {
        let text = "there is no certificate to reload; node.toml is read when the node starts";
        return Err(Problem::new(ErrorCode::ApiBadRequest, text));
    };
    run_blocking(move || certificate.reload()).await?;
    tracing::info!("certificate_reloaded");
    Ok(Reload { schema: ReloadSchema, reloaded: vec![Reloaded::Certificate] })
}
