//! What keeps an operator from registering a validator. `palisade join` waits for it to go away, and
//! `palisade status` names it.

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::members::MemberList;
use palisade_api::status::Status;
use palisade_api::validators::ValidatorState;
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::Address;
use palisade_protocol::names::MemberName;
use palisade_protocol::params::Access;
use palisade_protocol::tx::VALIDATOR_FEE;
use palisade_protocol::units::Amount;
use palisade_sdk::Transport;

/// More than the storage fee of a registration and the fee of its transaction.
const FEES: Amount = Amount(2 * VALIDATOR_FEE.0);

#[derive(Debug)]
pub(crate) enum Obstacle {
    /// The account operates a validator with other keys.
    OtherHost,
    NotAdmitted(Address),
    NoRight(MemberName),
    Money {
        account: Address,
        balance: Amount,
        needed: Amount,
        /// The account's member, if the chain has a treasury that can pay it.
        member: Option<MemberName>,
    },
}

/// The way back for a node whose validator was removed. `account` is that of the home's operator key.
pub(crate) fn after_removal(list: &MemberList, account: Option<Address>) -> Problem {
    let admitted = list.members.iter().find(|it| Some(it.account) == account && it.may_validate);
    let import = "palisade keys import --role operator --keystore OLD_HOME/keys/operator-main.json";
    let page = "docs/operations/joining.md#join-again";
    let Some(member) = admitted else {
        let text = "this node's validator was removed, and its keys cannot be registered again";
        return Problem::new(ErrorCode::CheckRightEnded, text).hint(format!(
            "Stop the node and rename its home. To keep the account, run {import}. Then palisade join \
             INVITATION prints an application, if a vote is still needed ({page})."
        ));
    };
    let text = format!(
        "{} is admitted with this home's operator key, but the keys of this node cannot be registered again",
        member.name
    );
    Problem::new(ErrorCode::CheckRegistered, text).hint(format!(
        "No further vote is needed. Stop the node, rename its home, run {import}, and then palisade join \
         INVITATION --name {} ({page}).",
        member.name
    ))
}

impl Obstacle {
    /// The first obstacle for the node with this status.
    pub(crate) fn find(
        node: &Transport,
        status: &Status,
        account: Address,
        bond: Amount,
    ) -> Result<Option<Self>> {
        let has_other_host = node.validators()?.validators.iter().any(|row| {
            let has_left =
                matches!(row.state, ValidatorState::Unbonding | ValidatorState::Tombstoned);
            row.operator == account && row.peer_id != status.peer_id && !has_left
        });
        if has_other_host {
            return Ok(Some(Self::OtherHost));
        }
        let list = node.members()?;
        let member = match list.members.into_iter().find(|member| member.account == account) {
            _ if list.access == Access::Open => None,
            None => return Ok(Some(Self::NotAdmitted(account))),
            Some(member) if !member.may_validate => return Ok(Some(Self::NoRight(member.name))),
            Some(member) => Some(member.name),
        };
        let balance = node.account(&account)?.balance;
        let needed = bond.saturating_add(FEES);
        let member = member.filter(|_| list.treasury >= needed.saturating_sub(balance));
        Ok((balance < needed).then_some(Self::Money { account, balance, needed, member }))
    }

    pub(crate) const fn needs_vote(&self) -> bool {
        matches!(self, Self::NotAdmitted(_) | Self::NoRight(_))
    }

    pub(crate) fn problem(&self) -> Problem {
        match self {
            Self::OtherHost => Problem::new(
                ErrorCode::CheckRegistered,
                "the operator has a validator with the keys of another host",
            )
            .hint(
                "If that host is lost: palisade validator rotate --takeover (docs/operations/recovery.md#my-host-died).",
            ),
            Self::NotAdmitted(account) => {
                let text = format!("the validators have not admitted the account {account}");
                Problem::new(ErrorCode::CheckNotAdmitted, text)
            }
            Self::NoRight(name) => {
                let text =
                    format!("{name} is a member, but needs a vote for the right to validate");
                Problem::new(ErrorCode::CheckRightEnded, text)
            }
            Self::Money { account, balance, needed, member } => {
                let has = format_pal(balance.0);
                let needs = format_pal(needed.0);
                let lacking = format_pal(needed.0.saturating_sub(balance.0)).replace(' ', "");
                let text = format!("{account} has {has}, and needs {needs} for the bond and fees");
                let request = match member {
                    Some(name) => format!(
                        "Ask the members to run palisade member grant {name} AMOUNT, with at least {lacking}"
                    ),
                    None => format!("Ask somebody to run palisade account transfer {account} {lacking}"),
                };
                Problem::new(ErrorCode::CheckRegistered, text)
                    .hint(format!("{request}; palisade join INVITATION then bonds it."))
            }
        }
    }
}
