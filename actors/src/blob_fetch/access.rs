//! Who may get a model's file or a job's input from this node. Pure.
//!
//! A node sends files from its own storage, and a sentry also relays those of others. Both ask
//! [`may_read`], and the API asks [`may_read_models`]. The answer comes from the newest state and not from
//! the privileges of a connection, because a validator that was removed keeps those for as long as
//! consensus needs its votes.

use palisade_ledger::State;
use palisade_net::BlobRequest;
use palisade_protocol::digest::{JobId, ValidatorId};
use palisade_protocol::params::Access;

use crate::network::admitted::is_admitted;

/// Whether a peer that has proved to belong to these validators may get this piece.
pub(crate) fn may_read(state: &State, request: BlobRequest, validators: &[ValidatorId]) -> bool {
    match request.input_piece() {
        Some((job, _)) => validators.iter().any(|id| has_open_seat(state, &job, id)),
        None => is_for_registered_manifest(state, request) || may_read_models(state, validators),
    }
}

/// Whether this asks for the manifest of a registered model, which anybody may read. A registration cannot name
/// a file instead: the ledger computes its root with a tag, and storage takes no file that begins with that tag.
pub(crate) fn is_for_registered_manifest(state: &State, request: BlobRequest) -> bool {
    request.offset == 0 && state.models.contains(&request.key)
}

/// Whether somebody who has proved to belong to these validators may get the files of models. A client of
/// the API belongs to none.
#[must_use]
pub fn may_read_models(state: &State, validators: &[ValidatorId]) -> bool {
    match state.params().access {
        Access::Open => true,
        Access::Members => {
            validators.iter().any(|id| is_admitted(state, id) && !is_excluded(state, id))
        }
    }
}

/// Whether a validator may get the input of a job.
pub(super) fn has_open_seat(state: &State, job: &JobId, validator: &ValidatorId) -> bool {
    let seat = state.jobs.get(job).and_then(|head| head.seat(validator));
    seat.is_some_and(|seat| seat.is_open()) && !is_excluded(state, validator)
}

pub(crate) fn is_excluded(state: &State, validator: &ValidatorId) -> bool {
    state.validators.get(validator).is_some_and(|row| state.is_excluded(row))
}

#[cfg(test)]
mod tests {
    use palisade_ledger::BuilderKeys;
    use palisade_protocol::block::Body;
    use palisade_protocol::digest::{ChainId, Digest};
    use palisade_protocol::genesis::{Genesis, GenesisAccount, GenesisMember, GenesisValidator};
    use palisade_protocol::governance::Action;
    use palisade_protocol::keys::SecretKey;
    use palisade_protocol::limits::SET_DELAY_BLOCKS;
    use palisade_protocol::params::Params;
    use palisade_protocol::signed::Signed;
    use palisade_protocol::tx::{Propose, Tx, TxBody, Unbond, Vote};
    use palisade_protocol::units::{Amount, Height, Round, TimeMs};

    use super::*;

    const FOUNDERS: [u8; 4] = [0, 1, 2, 3];
    const CHAIN: ChainId = ChainId::ZERO;
    const BOND: Amount = Amount::pal(1_000);
    const OPERATOR: u8 = 10;
    const CONSENSUS: u8 = 20;
    const SESSION: u8 = 30;

    fn key(role: u8, founder: u8) -> SecretKey {
        SecretKey::from_bytes(&[role + founder; 32]).unwrap()
    }

    fn id(founder: u8) -> ValidatorId {
        ValidatorId::derive(&CHAIN, &key(OPERATOR, founder).public().address(), 0)
    }

    fn genesis(access: Access) -> State {
        let account = |founder| key(OPERATOR, founder).public().address();
        let validator = |founder| GenesisValidator {
            moniker: format!("founder-{founder}"),
            operator: account(founder),
            consensus_pk: key(CONSENSUS, founder).public(),
            session_pk: key(SESSION, founder).public(),
            peer_id: String::new(),
            self_bond: BOND,
            payout: None,
        };
        let member = |founder| GenesisMember {
            name: format!("founder-{founder}.example").parse().unwrap(),
            account: account(founder),
            may_validate: true,
            wallets: Vec::new(),
        };
        let funded = |founder| GenesisAccount { address: account(founder), balance: BOND };
        let genesis = Genesis {
            chain_id: CHAIN,
            chain_name: "palisade-local-access".to_owned(),
            time_ms: TimeMs(1),
            params: Params { access, ..Params::local() },
            conformance: palisade_protocol::engine::CONFORMANCE_DIGEST,
            history: palisade_protocol::merkle::Frontier::new(),
            models: Vec::new(),
            members: FOUNDERS.map(member).into(),
            listings: Vec::new(),
            protocol: 1,
            reward_pool: Amount::ZERO,
            treasury: Amount::ZERO,
            guardian: None,
            accounts: FOUNDERS.map(funded).into(),
            validators: FOUNDERS.map(validator).into(),
        };
        State::genesis(&genesis).unwrap()
    }

    /// Applies a block in which each of these founders sends `body`.
    fn send(state: &State, senders: &[u8], body: &TxBody) -> State {
        let sign = |founder: &u8| {
            let key = key(OPERATOR, *founder);
            let nonce = state.account(&key.public().address()).nonce;
            let tx = Tx::of_account(key.public(), nonce, Height(99), body.clone());
            Signed::sign(tx, &key, &CHAIN).to_bytes()
        };
        let body = Body(senders.iter().map(sign).collect());
        let roster = state.roster(state.height().next()).unwrap();
        let proposer = roster.proposer(Round::ZERO).unwrap().id;
        let session = key(SESSION, FOUNDERS.into_iter().find(|it| id(*it) == proposer).unwrap());
        let builder = BuilderKeys { id: proposer, session: &session };
        let verified = palisade_ledger::verify_body(state, &body).unwrap();
        let header = state.header_for(&body, &verified, (builder, Round::ZERO), TimeMs(1));
        state.apply(&header, &verified).unwrap().state
    }

    #[test]
    fn only_current_validators_get_weights_where_only_members_have_access() {
        let stays = id(0);
        let left = id(2);
        let expelled = id(3);
        let unknown = id(9);
        let action = Action::Expel { name: "founder-3.example".parse().unwrap() };
        let propose = TxBody::Propose(Propose { action, text_hash: Digest::ZERO });
        let vote = TxBody::Vote(Vote { proposal: 1, yes: true });
        let unbond = TxBody::Unbond(Unbond { amount: BOND });
        let model = BlobRequest { key: Digest::ZERO, offset: 0 };
        let input = BlobRequest::input(JobId::ZERO, 0);
        for access in [Access::Open, Access::Members] {
            let proposed = send(&genesis(access), &[0], &propose);
            let voted = send(&proposed, &[0, 1, 2], &vote);
            let evaded = send(&send(&proposed, &[3], &unbond), &[0, 1, 2], &vote);
            assert!(is_admitted(&voted, &expelled) && is_admitted(&evaded, &expelled));
            let leaving = send(&voted, &[2], &unbond);
            let later =
                (0..SET_DELAY_BLOCKS).fold(leaving.clone(), |state, _| send(&state, &[], &vote));
            assert!(!is_admitted(&later, &expelled));
            let cases: [(&str, &State, &[ValidatorId], bool); 10] = [
                ("a client, or a peer without a proof", &proposed, &[], false),
                ("an unknown validator", &proposed, &[unknown], false),
                ("a validator before the vote", &proposed, &[expelled], true),
                ("an expelled one that is still in the set", &voted, &[expelled], false),
                ("one that has unbonded just before the vote", &evaded, &[expelled], false),
                ("an expelled one", &later, &[expelled], false),
                ("a sentry that it shares with another", &voted, &[expelled, stays], true),
                ("one that is about to leave", &leaving, &[left], false),
                ("one that has left", &later, &[left], false),
                ("one that stays", &later, &[stays], true),
            ];
            for (who, state, validators, gets_private_weights) in cases {
                let expected = gets_private_weights || access == Access::Open;
                assert_eq!(may_read(state, model, validators), expected, "{access:?}: {who}");
                assert!(!may_read(state, input, validators), "{access:?}: {who} has no seat");
            }
        }
    }
}
