//! The wallets of a member: accounts that submit jobs under its name, so that its own key can stay offline.
//!
//! The member offers, and the wallet accepts with a transaction of its own. So a consent holds for one chain
//! and one member, and cannot be used a second time after the wallet has left.

use palisade_protocol::digest::{Address, TxId};
use palisade_protocol::events::Event;
use palisade_protocol::limits::WALLETS_MAX;
use palisade_protocol::tx::{ACCOUNT_FEE, AcceptWallet, AddWallet, RemoveWallet};

use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::fees;
use crate::state::State;

/// An account belongs to one member at most, because its jobs carry one name.
fn check_unnamed(state: &State, address: Address) -> Result<(), TxError> {
    let member = state.name_of(&address).cloned();
    member.map_or(Ok(()), |member| Err(TxError::AlreadyMember { address, member }))
}

/// Repeating an offer has no effect.
pub(crate) fn add_wallet(
    ctx: &mut ExecutionContext,
    sender: Address,
    &AddWallet { wallet }: &AddWallet,
    tx: TxId,
) -> Result<(), TxError> {
    let (member, mut row) =
        ctx.state.member_with_account(&sender).ok_or(TxError::NotMemberAccount)?;
    check_unnamed(&ctx.state, wallet)?;
    if row.offered_wallets.contains(&wallet) {
        return Ok(());
    }
    if row.wallets.len().saturating_add(row.offered_wallets.len()) >= WALLETS_MAX {
        return Err(TxError::TooManyWallets { max: WALLETS_MAX });
    }
    fees::burn_storage_fee(ctx, sender, ACCOUNT_FEE, tx)?;
    row.offered_wallets.push(wallet);
    ctx.state.put_member(&member, row);
    ctx.emit(Event::WalletOffered { member, wallet });
    Ok(())
}

pub(crate) fn accept_wallet(
    ctx: &mut ExecutionContext,
    wallet: Address,
    AcceptWallet { member }: &AcceptWallet,
) -> Result<(), TxError> {
    // Checked again, because the account may have accepted another member's offer meanwhile.
    check_unnamed(&ctx.state, wallet)?;
    let offering =
        ctx.state.members.get(member).filter(|row| row.offered_wallets.contains(&wallet));
    let mut row = offering.cloned().ok_or_else(|| TxError::NoOffer { member: member.clone() })?;
    row.offered_wallets.retain(|offered| *offered != wallet);
    row.wallets.push(wallet);
    ctx.state.put_member(member, row);
    ctx.emit(Event::WalletAccepted { member: member.clone(), wallet });
    Ok(())
}

pub(crate) fn remove_wallet(
    ctx: &mut ExecutionContext,
    sender: Address,
    &RemoveWallet { wallet }: &RemoveWallet,
) -> Result<(), TxError> {
    let unknown = || TxError::UnknownWallet { wallet };
    let member = ctx.state.name_of(&sender).cloned().ok_or_else(unknown)?;
    let mut row = ctx.state.members.get(&member).cloned().ok_or_else(unknown)?;
    // A wallet may leave by itself, but the thief of its key must not remove the other wallets.
    if sender != row.account && sender != wallet {
        return Err(TxError::NotMemberAccount);
    }
    if !row.wallets.contains(&wallet) && !row.offered_wallets.contains(&wallet) {
        return Err(unknown());
    }
    row.wallets.retain(|own| *own != wallet);
    row.offered_wallets.retain(|offered| *offered != wallet);
    ctx.state.put_member(&member, row);
    ctx.emit(Event::WalletRemoved { member, wallet });
    Ok(())
}
