//! The chain on which one batch of jobs runs under a strategy: the production ledger without
//! consensus, and the keys of all clients and validators. Every action is a signed transaction in
//! an applied block. "Members" are the byzantine validators that follow the strategy. Amounts are
//! in upal, the smallest unit of money.

use ledger::State;
use ledger::jobs::Phase;
use protocol::digest::{ChainId, Digest, JobId, ValidatorId, sha256};
use protocol::engine::ENGINE_ONNX;
use protocol::genesis::{Genesis, GenesisAccount, GenesisValidator};
use protocol::job::{JobParams, JobSpec};
use protocol::keys::SecretKey;
use protocol::keys::simulated::SimulatedKeyScope;
use protocol::manifest::ManifestRef;
use protocol::signed::{Signed, Verified};
use protocol::tx::{KeyKind, SubmitJob, TX_VERSION, Tx, TxBody};
use protocol::units::{Amount, Round, TimeMs};
use protocol::vrf::VrfSecretKey;

use super::Preset;
use super::strategy::{Client, Group, Strategy};

const CLIENT_BALANCE: Amount = Amount::pal(1_000_000);
const OPERATOR_BALANCE: Amount = Amount::pal(100);

/// The role of a validator in a strategy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    /// A member of the strategy.
    Byzantine,
    /// Reveals wrong results in committees, so that jobs escalate to a vote of all validators. Its
    /// profit is not counted.
    Dissenter,
    Honest,
}

pub(super) struct Validator {
    pub(super) id: ValidatorId,
    pub(super) operator: SecretKey,
    pub(super) consensus: SecretKey,
    pub(super) session: SecretKey,
    pub(super) vrf: VrfSecretKey,
    pub(super) side: Side,
}

pub(super) struct Chain {
    pub(super) state: State,
    pub(super) validators: Vec<Validator>,
    ordinary_client: SecretKey,
    members_client: SecretKey,
    pub(super) preset: Preset,
    /// The job for which byzantine proposers try to draw a committee of members only (see `grind`).
    pub(super) target_job: Option<JobId>,
    /// The total money at genesis.
    supply: Amount,
}

fn derive_key(scope: &SimulatedKeyScope, seed: u64, number: u64) -> SecretKey {
    SecretKey::simulated(scope, mix_seed(seed, number))
}

fn mix_seed(seed: u64, number: u64) -> u64 {
    let mixed = sha256(&[seed.to_be_bytes(), number.to_be_bytes()].concat());
    let first = mixed.as_bytes().first_chunk::<8>().copied();
    first.map_or(number, u64::from_be_bytes)
}

/// Returns the number of members and the self-bond of each, chosen so that the group holds its
/// share of the total stake.
fn member_count_and_bond(preset: Preset, group: Group) -> (u64, Amount) {
    let (total, stake) = (preset.validators(), preset.stake());
    let Some(percent) = group.percent() else {
        return (1, stake);
    };
    let count = (total * percent / 100).max(1);
    let honest_stake = Amount(stake.0 * (total - count));
    (count, honest_stake.share(percent, (100 - percent) * count))
}

fn new_validator(
    scope: &SimulatedKeyScope,
    seed: u64,
    number: u64,
    (chain, side, self_bond): (&ChainId, Side, Amount),
) -> (Validator, GenesisValidator) {
    // Key numbers 1 and 2 belong to the clients. Each validator takes four numbers from 10 on.
    let first_key = 10 + 4 * number;
    let [operator, consensus, session] =
        [0, 1, 2].map(|kind| derive_key(scope, seed, first_key + kind));
    let vrf = VrfSecretKey::simulated(scope, mix_seed(seed, first_key + 3));
    let entry = GenesisValidator {
        moniker: format!("v{number}"),
        operator: operator.public().address(),
        consensus_pk: consensus.public(),
        session_pk: session.public(),
        vrf_pk: vrf.public(),
        // There is no network, so a placeholder suffices.
        peer_id: "16Uiu2HAm".to_owned(),
        self_bond,
    };
    let id = entry.id(chain);
    let validator = Validator { id, operator, consensus, session, vrf, side };
    (validator, entry)
}

impl Chain {
    /// Creates a chain at genesis. The first validators are the strategy's members, the next its
    /// dissenters, and the rest are honest.
    pub(super) fn open(
        preset: Preset,
        strategy: &Strategy,
        seed: u64,
        scope: &SimulatedKeyScope,
    ) -> Result<Self, String> {
        let (member_count, member_bond) = member_count_and_bond(preset, strategy.group);
        let clients = [derive_key(scope, seed, 1), derive_key(scope, seed, 2)];
        let mut accounts: Vec<GenesisAccount> = clients
            .iter()
            .map(|client| GenesisAccount {
                address: client.public().address(),
                balance: CLIENT_BALANCE,
            })
            .collect();
        let chain_id = ChainId::of_genesis(&seed.to_be_bytes());
        let mut validators = Vec::new();
        let mut genesis_validators = Vec::new();
        for number in 0..preset.validators() {
            let side = match number {
                number if number < member_count => Side::Byzantine,
                number if number < member_count + strategy.dissenters => Side::Dissenter,
                _ => Side::Honest,
            };
            let bond = if side == Side::Byzantine { member_bond } else { preset.stake() };
            let (validator, entry) = new_validator(scope, seed, number, (&chain_id, side, bond));
            accounts.push(GenesisAccount { address: entry.operator, balance: OPERATOR_BALANCE });
            genesis_validators.push(entry);
            validators.push(validator);
        }
        let genesis = Genesis {
            chain_id,
            chain_name: "palisade-economics".to_owned(),
            time_ms: TimeMs(1_790_000_000_000),
            params: preset.params(),
            accounts,
            validators: genesis_validators,
        };
        let [ordinary_client, members_client] = clients;
        let supply = genesis.supply().map_err(|error| error.to_string())?;
        let state = State::genesis(&genesis).map_err(|error| error.to_string())?;
        Ok(Self {
            state,
            validators,
            ordinary_client,
            members_client,
            preset,
            target_job: None,
            supply,
        })
    }

    pub(super) const fn client(&self, client: Client) -> &SecretKey {
        match client {
            Client::Ordinary => &self.ordinary_client,
            Client::Members => &self.members_client,
        }
    }

    pub(super) fn validator(&self, id: &ValidatorId) -> Option<&Validator> {
        self.validators.iter().find(|validator| validator.id == *id)
    }

    /// Balances, bonds and unbonding stake of the members and their client, in upal.
    pub(super) fn member_wealth(&self) -> u64 {
        let client = self.members_client.public().address();
        let mut sum = self.state.balance(&client).0;
        for member in self.validators.iter().filter(|v| v.side == Side::Byzantine) {
            let balance = self.state.balance(&member.operator.public().address());
            let row = self.state.validators.get(&member.id);
            let bonded = row.map_or(Amount::ZERO, |row| row.bonded);
            let unbonding = self.state.unbonding_of(&member.id);
            sum += unbonding.fold(balance.0 + bonded.0, |sum, (_, row)| sum + row.amount.0);
        }
        sum
    }

    /// Signs a wallet transaction with the minimum fee. Its nonce is the account's next nonce plus
    /// `ahead`.
    pub(super) fn sign_wallet_tx(&self, key: &SecretKey, ahead: u64, body: TxBody) -> Verified<Tx> {
        let nonce = self.state.account(&key.public().address()).nonce + ahead;
        let mut tx = self.unsigned_tx(key, KeyKind::Wallet, nonce, body);
        let chain = self.state.chain_id();
        tx.fee = Signed::sign(tx.clone(), key, &chain).fee_min();
        self.verified(Signed::sign(tx, key, &chain))
    }

    /// Signs a transaction with a validator's session key, without fee or nonce.
    pub(super) fn sign_validator_tx(&self, key: &SecretKey, body: TxBody) -> Verified<Tx> {
        let tx = self.unsigned_tx(key, KeyKind::Session, 0, body);
        self.verified(Signed::sign(tx, key, &self.state.chain_id()))
    }

    fn verified(&self, signed: Signed<Tx>) -> Verified<Tx> {
        signed
            .verify(&self.state.chain_id())
            .unwrap_or_else(|_| unreachable!("the signature was just created"))
    }

    fn unsigned_tx(&self, key: &SecretKey, key_kind: KeyKind, nonce: u64, body: TxBody) -> Tx {
        Tx {
            version: TX_VERSION,
            key_kind,
            signer: key.public(),
            nonce,
            fee: Amount::ZERO,
            valid_until: self.state.height().plus(100),
            anchor: None,
            body,
        }
    }

    /// Signs the submission of a job at the minimum price, with the client's next nonce plus
    /// `ahead`. Each `variant` gives another input, and therefore another job id.
    pub(super) fn new_job(
        &self,
        client: Client,
        ahead: u64,
        variant: u64,
    ) -> (JobId, Verified<Tx>) {
        let params = self.state.params();
        let client = self.client(client);
        let address = client.public().address();
        let nonce = self.state.account(&address).nonce + ahead;
        let fuel = self.preset.fuel();
        let spec = JobSpec {
            // Each job has its own model, because the ledger suspends a model for a while after a
            // majority of a committee has returned a wrong result for it.
            model: ManifestRef::new(1, sha256(&[address.as_ref(), &nonce.to_be_bytes()].concat())),
            engine: ENGINE_ONNX,
            input: ManifestRef::new(1, sha256(&variant.to_be_bytes())),
            input_proof: Digest::ZERO,
            params: JobParams::default(),
            fuel_limit: fuel,
            k: params.k,
            max_price: params.price_min(params.k, fuel),
            expiry: self.state.height().plus(500),
        };
        let job = spec.job_id(&self.state.chain_id(), &address, nonce);
        let body = TxBody::SubmitJob(SubmitJob { spec, sponsor: None });
        (job, self.sign_wallet_tx(client, ahead, body))
    }

    /// Builds and applies the next block, and fails if a transaction is refused. While
    /// `target_job` has no committee, the members choose the round that decides the block, by
    /// letting their own rounds time out (see `grind`).
    pub(super) fn apply_block(&mut self, txs: &[Verified<Tx>]) -> Result<(), String> {
        let state = &self.state;
        let round = match self.target_job.filter(|job| self.is_undrawn(job)) {
            Some(job) => self.best_round(state, job, txs)?.1,
            None => Round::ZERO,
        };
        let (_, applied) = self.build_block(state, round, txs)?;
        if let Some(error) = applied.outcomes.iter().find_map(|o| o.refused.as_ref()) {
            return Err(format!("transaction refused: {error}"));
        }
        self.state = applied.state;
        Ok(())
    }

    /// Whether a job has no committee yet.
    fn is_undrawn(&self, job: &JobId) -> bool {
        let head = self.state.jobs.get(job);
        head.is_none_or(|head| matches!(head.phase, Phase::Queued | Phase::Frozen))
    }

    /// Checks the ledger's invariants and that money is conserved.
    pub(super) fn check(&self) -> Result<(), String> {
        let to_text = |error: ledger::InvariantBroken| error.to_string();
        self.state.check_invariants().map_err(to_text)?;
        let total = self.state.total_money().map_err(to_text)?;
        if total == self.supply {
            Ok(())
        } else {
            Err(format!("supply is {total} upal, expected {}", self.supply))
        }
    }
}
