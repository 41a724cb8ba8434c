//! Routes under `/v1/admin`: validator keys, draining, bans and settings of the node.
//!
//! Only the admin listener serves them: the node's unix socket, or `api.admin_listen` for clients
//! with a TLS certificate. The CLI calls them through `crate::admin`.

use std::sync::Arc;

use api::{ErrorCode, Problem};
use keystore::KeyRole;
use keystore::file::{self, KeyFile};
use ledger::TxError;
use net::PeerId;
use protocol::codec::encode;
use protocol::digest::Address;
use protocol::limits::VALID_UNTIL_BLOCKS_MAX;
use protocol::tx::{NewKey, NewVrfKey, Registrant};
use protocol::units::Height;
use protocol::vrf::VrfSecretKey;
use serde::Deserialize;
use serde_json::{Value, json};

use super::api_state::ApiState;
use super::network;
use super::request::ApiRequest;
use super::response::{ApiResponse, ApiResult};
use super::sync_state::SyncReport;
use crate::keys::rotation::ROTATED_ROLES;
use crate::panic::run_blocking;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ByzantineRequest {
    profile: Option<String>,
    #[serde(default)]
    from_height: u64,
}

/// `POST /v1/admin/byzantine`: makes the node misbehave in the named way, such as `double-vote`, or
/// behave correctly again. The route exists on local test chains only.
pub(crate) fn byzantine(shared: &Arc<ApiState>, request: &ApiRequest) -> ApiResult {
    let body: ByzantineRequest = request.json()?;
    let profile = body.profile.as_deref().filter(|name| *name != "off");
    shared
        .node
        .set_byzantine_profile(profile.map(|name| (name, Height(body.from_height))))
        .map_err(|error| Problem::new(ErrorCode::ApiBadRequest, error))?;
    tracing::warn!(
        profile = profile.unwrap_or("off"),
        from = body.from_height,
        "byzantine_switched"
    );
    Ok(ApiResponse::Json(
        json!({"schema": "palisade.byzantine/1", "profile": shared.node.byzantine_profile()}),
    ))
}

/// `POST /v1/admin/heartbeat`: signs the newest block with each key of the validator. An `Unjail`
/// transaction needs this heartbeat as proof that the node is running.
pub(crate) fn heartbeat(shared: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    let unregistered = || {
        Problem::new(
            ErrorCode::CheckRegistered,
            "no validator has this node's keys, or the chain has no block yet",
        )
    };
    let heartbeat = shared.node.heartbeat().ok_or_else(unregistered)?;
    Ok(ApiResponse::Json(json!({
        "schema": "palisade.heartbeat/1", "height": heartbeat.height.0, "block": heartbeat.block.to_string(),
        "consensus": hex::encode(heartbeat.consensus.0), "session": hex::encode(heartbeat.session.0),
        "vrf": hex::encode(heartbeat.vrf.0),
    })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RegistrationRequest {
    operator: String,
    nonce: u64,
}

/// `POST /v1/admin/registration`: the encoded body of a transaction that registers this node as a
/// validator. The caller fills in the stake. The proofs of possession in the body are bound to the
/// account `operator` and its transaction nonce `nonce`.
pub(crate) fn registration(shared: &Arc<ApiState>, request: &ApiRequest) -> ApiResult {
    let body: RegistrationRequest = request.json()?;
    let operator = body.operator.parse::<Address>();
    let registrant = Registrant {
        chain: shared.chain.id,
        operator: operator.map_err(|error| Problem::new(ErrorCode::AccountMalformed, error))?,
        nonce: body.nonce,
    };
    let moniker = shared.config.node.moniker.clone();
    let registration = shared.node.registration(&registrant, moniker);
    let missing = || Problem::new(ErrorCode::CheckKeys, "this node has no validator keys");
    let bytes = encode(&registration.ok_or_else(missing)?);
    Ok(ApiResponse::Json(
        json!({"schema": "palisade.registration/1", "registration": hex::encode(bytes)}),
    ))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RotationRequest {
    operator: String,
    nonce: u64,
    roles: Vec<KeyRole>,
}

/// `POST /v1/admin/rotation`: creates a new key for each of `roles`, with a proof of possession for
/// the operator's `RotateKey` transaction with `nonce`. Further requests return the same keys until
/// they are registered on the chain or the transaction has expired. The node switches to the new
/// keys at the height that the chain sets.
pub(crate) async fn rotation(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let body: RotationRequest = request.json()?;
    let prepared = run_blocking(move || prepare_rotation(&shared, &body)).await;
    prepared.map(ApiResponse::Json)
}

/// Checks that the validator may rotate its keys now, then creates the keys and hands them to the
/// running node.
fn prepare_rotation(shared: &ApiState, body: &RotationRequest) -> Result<Value, Problem> {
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
    let mut response = json!({"schema": "palisade.rotation/1", "serial": serial});
    for role in &body.roles {
        if !ROTATED_ROLES.contains(role) {
            let text = format!("{role} keys cannot be rotated");
            return Err(Problem::new(ErrorCode::ApiBadRequest, text));
        }
        let valid_until = next_height.plus(VALID_UNTIL_BLOCKS_MAX);
        let key = shared.key_folder.next_key(*role, valid_until)?;
        let (public, proof, is_registered) = if *role == KeyRole::Vrf {
            let key = VrfSecretKey::from_bytes(&key.expose());
            let NewVrfKey { key: public, proof } = registrant.prove_vrf(&key);
            shared.node.add_vrf_key(key);
            let is_registered = state.is_vrf_key_taken(&public);
            (public.to_string(), hex::encode(proof.0), is_registered)
        } else {
            let NewKey { key: public, proof } = registrant.prove(&key);
            shared.node.add_key(key);
            let is_registered = state.key_holder(&public).is_some();
            (public.to_string(), hex::encode(proof.0), is_registered)
        };
        // The chain has this key from an earlier rotation, which the node has not finished yet.
        if is_registered {
            return Err(Problem::new(ErrorCode::KeyRotating, format!("{role} key {public}")));
        }
        response[role.as_str()] = json!({"key": public, "proof": proof});
    }
    Ok(response)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DrainRequest {
    on: bool,
}

/// `POST /v1/admin/quiesce`: starts or ends draining; a restart ends it, too. A draining node
/// declines new committee seats, but still votes in consensus. The field `quiet` of the response
/// says whether the node is draining. The path keeps the former name of `palisade drain`.
pub(crate) fn drain(shared: &Arc<ApiState>, request: &ApiRequest) -> ApiResult {
    let body: DrainRequest = request.json()?;
    shared.set_draining(body.on);
    Ok(ApiResponse::Json(json!({"schema": "palisade.quiesce/1", "quiet": body.on})))
}

/// `GET /v1/admin/bans`: the banned peers, with the reason and the end of each ban.
pub(crate) fn bans(shared: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    Ok(ApiResponse::Json(json!({"schema": "palisade.bans/1", "bans": network::bans(shared)})))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BanRequest {
    peer_id: String,
}

fn parse_peer_id(text: &str) -> Result<PeerId, Problem> {
    text.parse()
        .map_err(|_| Problem::new(ErrorCode::ApiBadRequest, format!("{text:?} is not a peer id")))
}

/// `POST /v1/admin/bans`: bans a peer for 15 minutes; repeated bans last longer, up to a day.
pub(crate) fn ban(shared: &Arc<ApiState>, request: &ApiRequest) -> ApiResult {
    let body: BanRequest = request.json()?;
    let peer = parse_peer_id(&body.peer_id)?;
    shared.node.net().ban(peer).map_err(|error| Problem::new(ErrorCode::ApiOverloaded, error))?;
    Ok(ApiResponse::Accepted(json!({"schema": "palisade.ban/1", "peer_id": body.peer_id})))
}

/// `DELETE /v1/admin/bans/{id}`: lifts the ban of a peer.
pub(crate) fn unban(shared: &Arc<ApiState>, request: &ApiRequest) -> ApiResult {
    let peer = parse_peer_id(request.path_param(0))?;
    shared.node.net().unban(peer).map_err(|error| Problem::new(ErrorCode::ApiOverloaded, error))?;
    Ok(ApiResponse::Accepted(json!({"schema": "palisade.ban/1", "peer_id": peer.to_string()})))
}

/// `GET /v1/admin/config`: the settings with which the node was started.
pub(crate) fn config(shared: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    Ok(ApiResponse::Json(json!({"schema": "palisade.node-config/1", "config": shared.config})))
}

/// `GET /v1/admin/keys`: the public keys in the node's key directory, with their roles.
pub(crate) async fn keys(shared: Arc<ApiState>, _: ApiRequest) -> ApiResult {
    let key_files = run_blocking(move || file::list(&shared.home.keys_dir())).await?;
    let row = |KeyFile { name, label, .. }: &KeyFile| {
        json!({
            "name": name, "role": label.role, "public_key": label.public_key,
            "created": label.created, "dev": label.dev, "moved": label.moved,
        })
    };
    let rows: Vec<Value> = key_files.iter().map(row).collect();
    Ok(ApiResponse::Json(json!({"schema": "palisade.node-keys/1", "keys": rows})))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LogRequest {
    filter: String,
}

/// `POST /v1/admin/log-level`: sets the log filter until the node restarts.
pub(crate) fn log_level(shared: &Arc<ApiState>, request: &ApiRequest) -> ApiResult {
    let body: LogRequest = request.json()?;
    let set = shared.log_filter.set(&body.filter);
    let filter =
        set.map_err(|error| Problem::new(ErrorCode::ApiBadRequest, format!("filter: {error}")))?;
    tracing::info!(%filter, "log_filter_changed");
    Ok(ApiResponse::Json(json!({"schema": "palisade.log-level/1", "filter": filter})))
}

/// `POST /v1/admin/reload`: loads the certificate of the API again, as SIGHUP does.
pub(crate) async fn reload(shared: Arc<ApiState>, _: ApiRequest) -> ApiResult {
    let Some(certificate) = shared.certificate.clone() else {
        let text = "there is no certificate to reload; node.toml is read when the node starts";
        return Err(Problem::new(ErrorCode::ApiBadRequest, text));
    };
    run_blocking(move || certificate.reload()).await?;
    tracing::info!("certificate_reloaded");
    Ok(ApiResponse::Json(json!({"schema": "palisade.reload/1", "reloaded": ["certificate"]})))
}
