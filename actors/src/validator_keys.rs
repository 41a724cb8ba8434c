//! The validator's keys, shared by the actors that sign.
//!
//! A validator has a consensus key and a session key. During a key rotation the host
//! holds the old and the new key of a role, and the state of the chain determines which of them
//! signs.

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_consensus::Machine;
use palisade_ledger::staking::Validator;
use palisade_ledger::{BuilderKeys, State};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::keys::{PublicKey, SecretKey, Signature};
use palisade_protocol::signing::Signable;
use palisade_protocol::tx::Heartbeat;
use palisade_protocol::units::Height;
use palisade_signer_link::ConsensusKey;
use parking_lot::RwLock;

use crate::byzantine::{ByzantineContext, ByzantineSender};
use crate::snapshot::ChainSnapshot;

/// Number of blocks for which a retired key stays in memory, for actors that still work on an earlier
/// state.
const RETIRED_KEY_BLOCKS: u64 = 64;

/// The validator's keys that this host can use.
#[derive(Debug, Default)]
pub struct NodeKeyring {
    /// Signs proposals and votes; `None` on a non-validator.
    pub consensus: Option<ConsensusKey>,
    /// Signs blocks, validator transactions and peer proofs; `None` on a non-validator.
    pub session: Option<SecretKey>,
    /// The `next_*` keys are those of an unfinished rotation. The chain may already use them.
    pub next_consensus: Option<ConsensusKey>,
    pub next_session: Option<SecretKey>,
    /// A member's wallet that signs the passes of this node, whatever its role.
    pub pass_wallet: Option<SecretKey>,
}

/// The identity and keys with which this validator builds a block. Owns the keys that
/// [`BuilderKeys`] borrows.
pub(crate) struct BlockBuilderIdentity {
    id: ValidatorId,
    session: Arc<SecretKey>,
}

impl BlockBuilderIdentity {
    pub(crate) fn keys(&self) -> BuilderKeys<'_> {
        BuilderKeys { id: self.id, session: &self.session }
    }
}

#[derive(Debug, Default)]
struct SecretKeys {
    consensus: BTreeMap<PublicKey, ConsensusKey>,
    session: BTreeMap<PublicKey, Arc<SecretKey>>,
}

/// The keys of [`NodeKeyring`], shared by the actors.
#[derive(Clone, Debug)]
pub(crate) struct SharedKeyring {
    /// The consensus key with which the node started. It identifies the validator in the ledger
    /// even after a rotation.
    consensus: Option<PublicKey>,
    /// The session key with which the node started.
    session: Option<PublicKey>,
    pass_wallet: Option<Arc<SecretKey>>,
    secrets: Arc<RwLock<SecretKeys>>,
}

impl SharedKeyring {
    /// Creates the context for byzantine profiles. It holds the keys that are current in `state`,
    /// so after a later rotation a profile still signs with the old keys.
    pub(crate) fn byzantine_context(
        &self,
        state: &State,
        sender: Arc<dyn ByzantineSender>,
    ) -> ByzantineContext {
        ByzantineContext {
            chain: state.chain_id(),
            validator: self.validator(state),
            consensus_key: match self.consensus(state) {
                Some(ConsensusKey::Local(key)) => Some(key),
                _ => None,
            },
            session_key: self.session(state),
            sender,
        }
    }

    pub(crate) fn new(keys: NodeKeyring) -> Self {
        let shared = Self {
            consensus: keys.consensus.as_ref().map(ConsensusKey::public),
            session: keys.session.as_ref().map(SecretKey::public),
            pass_wallet: keys.pass_wallet.map(Arc::new),
            secrets: Arc::default(),
        };
        shared.add_consensus(keys.consensus.into_iter().chain(keys.next_consensus));
        shared.add_session(keys.session.into_iter().chain(keys.next_session));
        shared
    }

    /// Adds consensus keys of a rotation.
    pub(crate) fn add_consensus(&self, keys: impl IntoIterator<Item = ConsensusKey>) {
        self.secrets.write().consensus.extend(keys.into_iter().map(|key| (key.public(), key)));
    }

    /// Adds session keys of a rotation.
    pub(crate) fn add_session(&self, keys: impl IntoIterator<Item = SecretKey>) {
        let keys = keys.into_iter().map(|key| (key.public(), Arc::new(key)));
        self.secrets.write().session.extend(keys);
    }

    /// Drops the keys that rotations have replaced at least [`RETIRED_KEY_BLOCKS`] ago.
    pub(crate) fn drop_retired(&self, state: &State) {
        let since = state.height().minus(RETIRED_KEY_BLOCKS);
        let Some((id, oldest)) =
            self.validator(state).and_then(|id| Some((id, state.keys_at(&id, since)?)))
        else {
            return;
        };
        let later = state.keys_since(id, since).map(|(_, keys)| keys);
        let needed: Vec<_> = std::iter::once(&oldest).chain(later).collect();
        let mut secrets = self.secrets.write();
        // A key that is not registered waits for the transaction of its rotation.
        let is_needed = |key: &PublicKey| {
            state.key_holder(key).is_none()
                || needed.iter().any(|keys| keys.consensus_pk == *key || keys.session_pk == *key)
        };
        secrets.consensus.retain(|key, _| is_needed(key));
        secrets.session.retain(|key, _| is_needed(key));
    }

    pub(crate) fn find_consensus(&self, public: &PublicKey) -> Option<ConsensusKey> {
        self.secrets.read().consensus.get(public).cloned()
    }

    fn find_session(&self, public: &PublicKey) -> Option<Arc<SecretKey>> {
        self.secrets.read().session.get(public).cloned()
    }

    /// The keys of this host that can sign passes and invitations: its wallet, and all its session keys.
    pub(crate) fn pass_issuers(&self) -> Vec<Arc<SecretKey>> {
        self.pass_wallet.iter().chain(self.secrets.read().session.values()).cloned().collect()
    }

    /// The validator that has registered this host's consensus key.
    pub(crate) fn validator(&self, state: &State) -> Option<ValidatorId> {
        state.key_holder(&self.consensus?)
    }

    /// Like [`Self::validator`], but only while this host's consensus key has yet to take effect.
    pub(crate) fn validator_taken_over(&self, state: &State) -> Option<ValidatorId> {
        let id = self.validator(state)?;
        let mut scheduled = state.keys_since(id, state.height().plus(2));
        scheduled.any(|(_, keys)| Some(keys.consensus_pk) == self.consensus).then_some(id)
    }

    /// Whether this host lacks the newest consensus key of its validator.
    pub(crate) fn is_replaced(&self, state: &State) -> bool {
        let newest = self.validator(state).and_then(|id| state.keys_at(&id, Height::MAX));
        newest.is_some_and(|keys| self.find_consensus(&keys.consensus_pk).is_none())
    }

    /// Like [`Self::validator`], but returns `None` unless this host has the consensus and session
    /// keys of the next height. A copy of the host that missed a rotation must not serve seats.
    pub(crate) fn serving_validator(&self, state: &State) -> Option<ValidatorId> {
        let row = self.record(state)?;
        self.find_consensus(&row.consensus_pk)?;
        self.find_session(&row.session_pk)?;
        self.validator(state)
    }

    /// The record of the validator, with its keys of the next height.
    fn record<'a>(&self, state: &'a State) -> Option<&'a Validator> {
        state.validators.get(&self.validator(state)?)
    }

    /// Returns the consensus key of the next height, or the startup key if the validator is not
    /// registered. Returns `None` if this host lacks the key, as after a rotation on another host.
    pub(crate) fn consensus(&self, state: &State) -> Option<ConsensusKey> {
        let registered = self.record(state).map(|row| row.consensus_pk);
        self.find_consensus(&registered.or(self.consensus)?)
    }

    /// Returns the session key of the next height, by the rule of [`Self::consensus`].
    pub(crate) fn session(&self, state: &State) -> Option<Arc<SecretKey>> {
        let registered = self.record(state).map(|row| row.session_pk);
        self.find_session(&registered.or(self.session)?)
    }

    /// Gives the consensus machine the key of the next height if a rotation has replaced the current one.
    /// `state` is the ledger state after the last decided height. If this host lacks the new key,
    /// the machine keeps the old one. That key is no longer in the validator set, so the node only
    /// follows the chain.
    pub(crate) fn update_signer(&self, machine: &mut Machine, state: &State) {
        let next = self.consensus(state).map(|key| key.public());
        if let Some(key) = next.filter(|_| next != machine.next_key()) {
            tracing::info!(%key, tip = %state.height(), "consensus_key_replaced");
            machine.replace_key(key);
        }
    }

    /// The keys for a registration or a takeover. A node that replaces another at a remote signer has the
    /// registered consensus key, but a session key of its own.
    pub(crate) fn to_register(&self, state: &State) -> Option<(ConsensusKey, Arc<SecretKey>)> {
        let session = self.session(state).or_else(|| self.find_session(&self.session?))?;
        Some((self.consensus(state)?, session))
    }

    /// The identity and keys that sign the next block.
    pub(crate) fn builder(&self, state: &State) -> Option<BlockBuilderIdentity> {
        Some(BlockBuilderIdentity { id: self.validator(state)?, session: self.session(state)? })
    }

    /// Prepares a heartbeat over the last block. Returns the consensus key, what it has to sign, and the
    /// function that makes the heartbeat from that signature. `None` if the validator is not registered, a key
    /// is missing, or the node does not have the last block.
    pub(crate) fn heartbeat(
        &self,
        snapshot: &ChainSnapshot,
    ) -> Option<(ConsensusKey, Signable, impl FnOnce(Signature) -> Heartbeat + use<>)> {
        snapshot.header.as_ref()?;
        let state = &snapshot.state;
        let height = snapshot.height;
        let block = snapshot.block;
        let chain = state.chain_id();
        let key = self.consensus(state)?;
        let BlockBuilderIdentity { id, session } = self.builder(state)?;
        let message = Signable::Heartbeat { key: key.public(), validator: id, block };
        let complete =
            move |signature| Heartbeat::complete(&chain, &id, (height, block), signature, &session);
        Some((key, message, complete))
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::block::Body;
    use palisade_protocol::digest::ChainId;
    use palisade_protocol::genesis::{Genesis, GenesisAccount, GenesisValidator};
    use palisade_protocol::params::Params;
    use palisade_protocol::signed::Signed;
    use palisade_protocol::tx::{KeyKind, Registrant, RotateKey, TX_VERSION, Tx, TxBody};
    use palisade_protocol::units::{Amount, Height, Round, TimeMs};

    use super::*;

    fn secret(seed: u8) -> SecretKey {
        SecretKey::from_bytes(&[seed; 32]).unwrap()
    }

    /// The genesis state of a chain with one validator.
    fn chain_of_one() -> (State, ValidatorId) {
        let chain_id = ChainId::of_genesis(b"");
        let validator = GenesisValidator {
            moniker: "alice".to_owned(),
            operator: secret(4).public().address(),
            consensus_pk: secret(1).public(),
            session_pk: secret(2).public(),
            peer_id: String::new(),
            self_bond: Amount::pal(1_000),
            payout: None,
        };
        let id = validator.id(&chain_id);
        let genesis = Genesis {
            chain_id,
            chain_name: "palisade-local-keys".to_owned(),
            time_ms: TimeMs(1),
            params: Params::local(),
            conformance: palisade_protocol::engine::CONFORMANCE_DIGEST,
            history: palisade_protocol::merkle::Frontier::new(),
            models: Vec::new(),
            members: Vec::new(),
            listings: Vec::new(),
            protocol: 1,
            reward_pool: Amount::ZERO,
            treasury: Amount::ZERO,
            guardian: None,
            accounts: vec![GenesisAccount { address: validator.operator, balance: Amount::pal(1) }],
            validators: vec![validator],
        };
        (State::genesis(&genesis).unwrap(), id)
    }

    /// Goal: keys are dropped only after their rotation, and keys of a later one are kept.
    #[test]
    fn retired_keys_leave_the_memory() {
        let (mut state, _) = chain_of_one();
        let chain = state.chain_id();
        let keys = SharedKeyring::new(NodeKeyring {
            consensus: Some(secret(1).into()),
            session: Some(secret(2)),
            next_consensus: Some(secret(5).into()),
            next_session: Some(secret(6)),
            pass_wallet: None,
        });
        keys.add_session([secret(8)]);
        let held = || {
            [1, 2, 5, 6, 8].map(|seed| {
                let key = secret(seed).public();
                keys.find_consensus(&key).is_some() || keys.find_session(&key).is_some()
            })
        };
        let registrant = Registrant { chain, operator: secret(4).public().address(), nonce: 1 };
        let mut tx = Tx {
            version: TX_VERSION,
            key_kind: KeyKind::Wallet,
            signer: secret(4).public(),
            nonce: 1,
            fee: Amount::ZERO,
            valid_until: Height(9),
            anchor: None,
            body: TxBody::RotateKey(RotateKey {
                serial: 1,
                consensus: Some(registrant.prove(&secret(5))),
                session: Some(registrant.prove(&secret(6))),
            }),
        };
        tx.fee = tx.fee_min();
        let mut txs = vec![Signed::sign(tx, &secret(4), &chain).to_bytes()];
        let from = palisade_ledger::staking::new_keys_valid_from(Height(1), state.params());
        while state.height() < from.plus(RETIRED_KEY_BLOCKS) {
            assert_eq!(held(), [true; 5], "{}", state.height());
            let body = Body(std::mem::take(&mut txs));
            let builder = keys.builder(&state).unwrap();
            let verified = palisade_ledger::verify_body(&state, &body).unwrap();
            let header =
                state.header_for(&body, &verified, (builder.keys(), Round::ZERO), TimeMs(1));
            state = state.apply(&header, &verified).unwrap().state;
            keys.drop_retired(&state);
        }
        assert_eq!(held(), [false, false, true, true, true]);
    }

    /// Goal: a copy of the host that lacks one of the current keys does not serve seats.
    #[test]
    fn seats_are_served_by_the_host_with_both_keys() {
        let (state, id) = chain_of_one();
        let serving = |consensus, session| {
            let keys = NodeKeyring {
                consensus: Some(secret(consensus).into()),
                session: Some(secret(session)),
                ..NodeKeyring::default()
            };
            SharedKeyring::new(keys).serving_validator(&state)
        };
        assert_eq!(serving(1, 2), Some(id));
        assert_eq!(serving(5, 2), None);
        assert_eq!(serving(1, 5), None);
    }
}
