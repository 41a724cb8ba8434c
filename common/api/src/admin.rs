//! Requests and responses of the routes under `/v1/admin`, which only the admin listener serves
//! (docs/operations/administration.md).

use std::time::Duration;

use palisade_protocol::keys::{PublicKey, Signature};
use palisade_protocol::units::Height;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::network::Ban;
use crate::wire::{self, names, schema_tag};

/// How long a node works on a request for a change. A key rotation runs scrypt six times, which is slow
/// by design.
pub const CHANGE_TIMEOUT: Duration = Duration::from_secs(40);
/// How long a client waits for the response to such a request.
pub const CHANGE_RESPONSE_TIMEOUT: Duration = CHANGE_TIMEOUT.saturating_add(Duration::from_secs(5));

schema_tag!(ByzantineSchema = "palisade.byzantine/1");
schema_tag!(InvitationKeySchema = "palisade.invitation-key/1");
schema_tag!(RegistrationSchema = "palisade.registration/1");
schema_tag!(RotationSchema = "palisade.rotation/1");
schema_tag!(DrainSchema = "palisade.quiesce/1");
schema_tag!(BanListSchema = "palisade.bans/1");
schema_tag!(BanResultSchema = "palisade.ban/1");
schema_tag!(NodeConfigSchema = "palisade.node-config/1");
schema_tag!(NodeKeysSchema = "palisade.node-keys/1");
schema_tag!(LogLevelSchema = "palisade.log-level/1");
schema_tag!(ReloadSchema = "palisade.reload/1");

names! {
    /// The role of a key, which determines what it may sign.
    pub enum KeyRole {
        Wallet = "wallet",
        Operator = "operator",
        Consensus = "consensus",
        Session = "session",
        Peer = "peer",
    }
}

/// Selects how a node of a local chain misbehaves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ByzantineRequest {
    /// Name of a profile, such as `double-vote`. Null or `off` makes the node behave correctly.
    pub profile: Option<String>,
    /// First height at which the profile applies.
    #[serde(default)]
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub from_height: Height,
}

/// The byzantine profile of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Byzantine {
    #[schema(inline)]
    pub schema: ByzantineSchema,
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub profile: Option<String>,
}

/// The transaction to which the proofs of possession of a registration are bound.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RegistrationRequest {
    /// Address of the sender. It is text, because a wrong one has the code `account.malformed`.
    #[schema(value_type = wire::Address)]
    pub operator: String,
    pub nonce: u64,
}

/// The keys of a node, with proofs of possession.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Registration {
    #[schema(inline)]
    pub schema: RegistrationSchema,
    /// The body of a `RegisterValidator` transaction, in which the operator sets the stake.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hex)]
    pub registration: Vec<u8>,
}

/// The secret part of an invitation.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InvitationKey {
    #[schema(inline)]
    pub schema: InvitationKeySchema,
    /// A key that signs passes for three weeks, in hexadecimal. It is empty on an open chain.
    pub key: String,
}

impl std::fmt::Debug for InvitationKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("InvitationKey").finish_non_exhaustive()
    }
}

/// Asks for new keys, with proofs of possession for a `RotateKey` transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RotationRequest {
    /// Address of the sender. It is text, because a wrong one has the code `account.malformed`.
    #[schema(value_type = wire::Address)]
    pub operator: String,
    pub nonce: u64,
    /// `consensus`, `session` or both.
    pub roles: Vec<KeyRole>,
    /// The last height that may include the transaction, after which the node erases keys that no block
    /// has registered. By default 1,000 blocks from now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub valid_until: Option<u64>,
}

/// The new keys of a validator. Only the requested roles are present.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Rotation {
    #[schema(inline)]
    pub schema: RotationSchema,
    /// Number of this rotation; the first one of a validator has number 1.
    pub serial: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consensus: Option<NewKey>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<NewKey>,
}

/// A signing key with its proof of possession.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NewKey {
    #[serde(with = "wire")]
    #[schema(value_type = wire::PublicKey)]
    pub key: PublicKey,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Signature)]
    pub proof: Signature,
}

/// Starts or ends draining.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DrainRequest {
    pub on: bool,
    /// Start draining even if jobs, or those of a model, would stop without this validator.
    #[serde(default)]
    pub force: bool,
}

/// Whether a node is draining, so that it takes no new jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Drain {
    #[schema(inline)]
    pub schema: DrainSchema,
    pub quiet: bool,
    /// Whether it can be stopped without missing a seat: the chain shows its validator unavailable,
    /// and none of its seats is pending. Repeat the request until it is.
    pub drained: bool,
}

/// The banned peers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BanList {
    #[schema(inline)]
    pub schema: BanListSchema,
    pub bans: Vec<Ban>,
}

/// Names a peer to ban.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BanRequest {
    pub peer_id: String,
}

/// The peer whose ban the node is about to impose or lift.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BanResult {
    #[schema(inline)]
    pub schema: BanResultSchema,
    pub peer_id: String,
}

/// The settings with which a node was started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeConfig {
    #[schema(inline)]
    pub schema: NodeConfigSchema,
    /// The sections of `node.toml`, which differ between releases.
    #[schema(value_type = Object)]
    pub config: serde_json::Value,
}

/// The public keys in a node's key directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeKeys {
    #[schema(inline)]
    pub schema: NodeKeysSchema,
    pub keys: Vec<NodeKey>,
}

/// The label of a key file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeKey {
    /// Name of the key within its role.
    pub name: String,
    pub role: KeyRole,
    /// 33 bytes in hexadecimal.
    pub public_key: String,
    /// Time of creation in RFC 3339 format.
    pub created: String,
    /// Whether it is a publicly known development key or its successor.
    pub dev: bool,
    /// Whether the key was moved to another host.
    pub moved: bool,
}

/// Sets the log filter until the node restarts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LogLevelRequest {
    /// For example `info,palisade_net=debug`.
    pub filter: String,
}

/// The log filter that is in effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogLevel {
    #[schema(inline)]
    pub schema: LogLevelSchema,
    pub filter: String,
}

names! {
    /// Something that a running node can load again.
    pub enum Reloaded {
        Certificate = "certificate",
    }
}

/// What a node has loaded again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Reload {
    #[schema(inline)]
    pub schema: ReloadSchema,
    pub reloaded: Vec<Reloaded>,
}
