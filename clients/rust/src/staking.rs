//! The transactions of validators' operators, and those of governance. Each method waits until a block has its
//! transaction, and fails like [`Client::transact`].

use std::time::Duration;

use palisade_api::stake_preview::{Quorum, StakePreview, StakePreviewRequest};
use palisade_api::validators::ValidatorState;
use palisade_api::{ErrorCode, printable, refuse};
use palisade_clock::Deadline;
use palisade_ledger::state_proof::verify_validator;
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::{Address, Digest, ValidatorId};
use palisade_protocol::governance::Action;
use palisade_protocol::tx::{Bond, Pause, Propose, TxBody, Unbond, Vote};
use palisade_protocol::units::Amount;
use palisade_terminal::Task;

use crate::client::Client;
use crate::error::Result;
use crate::payments::Inclusion;
use crate::transport::{Transport, faulty_node};
use crate::wallet::Wallet;

const PREVIEW_INTERVAL: Duration = Duration::from_millis(500);

/// Whether a change of stake has to pass [`Transport::check_stake`] before it is signed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StakeCheck {
    #[default]
    Preview,
    /// Sends it even if it stops the chain or earns nothing.
    Force,
}

impl Transport {
    /// Has the node preview a staking transaction. For a withdrawal that takes a few blocks, in which the
    /// node observes who votes. The answer is advice: nobody can prove that a validator is online.
    ///
    /// # Errors
    /// `quorum.at_risk` if the chain would stop, `staking.earns_nothing` for a bond to a validator that
    /// would stay outside a full set, and the ledger's error if the transaction would fail.
    pub fn check_stake(&self, sender: Address, body: &TxBody) -> Result<StakePreview> {
        self.wait_until_ready()?;
        let deadline = Deadline::after(self.timeouts().retry);
        let mut request = StakePreviewRequest { sender, body: body.clone(), since: None };
        let _task = Task::new("checking that enough validators vote");
        loop {
            let preview = self.stake_preview(&request)?;
            let reasons = printable(&preview.warnings.join("; "));
            let is_idle =
                matches!(body, TxBody::Bond(_)) && preview.state == ValidatorState::Waiting;
            match preview.quorum {
                Quorum::Lost => refuse!(ErrorCode::QuorumAtRisk, "{reasons}"),
                Quorum::Kept if is_idle => refuse!(ErrorCode::StakingEarnsNothing, "{reasons}"),
                Quorum::Kept => return Ok(preview),
                Quorum::Undecided if deadline.passed() => {
                    refuse!(ErrorCode::QuorumAtRisk, "the node cannot tell which validators vote")
                }
                Quorum::Undecided => {}
            }
            request.since = Some(preview.since);
            std::thread::sleep(PREVIEW_INTERVAL);
        }
    }
}

impl Client {
    /// The account that controls a validator, by a state proof; `None` if there is no such validator. The
    /// proof shows the state before the newest block.
    ///
    /// # Errors
    /// As [`faulty_node`] if the proof is false.
    pub fn operator_of(&self, validator: &ValidatorId) -> Result<Option<Address>> {
        let (_, row) = self.ask_newest(self.state_proof_age_max(), |node| {
            let proof = node.validator_proof(validator)?;
            let root = &proof.light_block.header.state_root;
            let record = proof.record.as_deref();
            let path = decode_canonical(&proof.path).ok();
            let row = path.and_then(|path| verify_validator(root, validator, record, &path).ok());
            let row = row.ok_or_else(|| faulty_node("the proof of the validator is false"))?;
            Ok((proof.light_block, row))
        })?;
        Ok(row.map(|row| row.operator))
    }

    /// Adds to the bond of the operator's validator.
    pub fn bond(&self, operator: &Wallet, amount: Amount, check: StakeCheck) -> Result<Inclusion> {
        self.change_stake(operator, &TxBody::Bond(Bond { amount }), check)
    }

    /// Withdraws stake from the operator's validator. It is paid out after the unbonding period. What remains
    /// must be at least `self_bond_min`, or nothing, which ends the validator.
    pub fn unbond(
        &self,
        operator: &Wallet,
        amount: Amount,
        check: StakeCheck,
    ) -> Result<Inclusion> {
        self.change_stake(operator, &TxBody::Unbond(Unbond { amount }), check)
    }

    /// Opens a vote. `text_hash` is the SHA-256 of the text that gives the reasons.
    pub fn propose(
        &self,
        operator: &Wallet,
        action: Action,
        text_hash: Digest,
    ) -> Result<Inclusion> {
        self.include(operator, &TxBody::Propose(Propose { action, text_hash }))
    }

    /// Casts or changes the vote of the operator's validator.
    pub fn vote(&self, operator: &Wallet, vote: Vote) -> Result<Inclusion> {
        self.include(operator, &TxBody::Vote(vote))
    }

    /// Asks for a pause of new jobs, as one of the guardian's addresses.
    pub fn request_pause(&self, guardian: &Wallet) -> Result<Inclusion> {
        self.include(guardian, &TxBody::Pause(Pause))
    }

    fn change_stake(&self, wallet: &Wallet, body: &TxBody, check: StakeCheck) -> Result<Inclusion> {
        if check == StakeCheck::Preview {
            for warning in self.transport.check_stake(wallet.address(), body)?.warnings {
                self.transport.progress(&format!("warning: {}", printable(&warning)));
            }
        }
        self.include(wallet, body)
    }

    pub(crate) fn include(&self, wallet: &Wallet, body: &TxBody) -> Result<Inclusion> {
        self.transact(wallet, |_| Ok(body.clone())).map(|(_, inclusion)| inclusion)
    }
}
