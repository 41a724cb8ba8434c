//! Execution of one transaction, in a block or as a dry run for the mempool: check it, charge its
//! fee, and pass it to the module that handles its kind.
//!
//! A new kind of transaction needs an arm in [`apply`] and a handler function. The handler charges
//! a storage fee if it adds rows that are never deleted ([`crate::fees`]).

use palisade_protocol::digest::{Address, TxId};
use palisade_protocol::governance::Action;
use palisade_protocol::limits::{NONCE_AHEAD_MAX, VALID_UNTIL_BLOCKS_MAX};
use palisade_protocol::signed::{Signed, Verified};
use palisade_protocol::tx::{KeyKind, TX_VERSION, Tx, TxBody};
use palisade_protocol::units::{Amount, Height};

use crate::authorization::{self, TxSender};
use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::money::{Compartment, Move, MoveReason};
use crate::state::State;
use crate::{account, evidence, fees, governance, jobs, members, registry, staking};

/// Which nonces of a wallet are accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NonceRule {
    /// Only the next nonce of the account, as in blocks.
    Next,
    /// Also nonces up to [`NONCE_AHEAD_MAX`] ahead, as in the mempool.
    Ahead,
}

/// Checks the rules that need no execution. A block with a transaction that breaks one is invalid.
pub(crate) fn check(
    state: &State,
    tx: &Signed<Tx>,
    height: Height,
    nonces: NonceRule,
) -> Result<TxSender, TxError> {
    let message = &tx.message;
    if message.version != TX_VERSION {
        return Err(TxError::Version { found: message.version });
    }
    // Nodes of 0.3 cannot decode this action, so no block of their protocol may have it, even as a failure.
    if let TxBody::Propose(propose) = &message.body
        && matches!(propose.action, Action::ScheduleTimedUpgrade { .. })
        && !state.has_protocol(2)
    {
        let reason = "an upgrade from protocol 1 needs a height, and cannot have a time".to_owned();
        return Err(TxError::BadAction { reason });
    }
    let sender = authorization::resolve(state, message)?;
    let valid_until = message.valid_until;
    let latest = height.plus(state.params().scaled_blocks(VALID_UNTIL_BLOCKS_MAX));
    if valid_until < height {
        return Err(TxError::Expired { valid_until, height });
    }
    // This bounds how long a signed transaction can wait in mempools, or be held back and included
    // later.
    if valid_until > latest {
        return Err(TxError::TooFarAhead { valid_until, latest });
    }
    match sender {
        TxSender::Session { .. } => check_session(message)?,
        TxSender::Wallet(address) => {
            let account = state.account(&address);
            check_nonce(message.nonce, account.nonce, nonces)?;
            let needed = tx.fee_min();
            if message.fee < needed {
                return Err(TxError::FeeTooLow { fee: message.fee, needed });
            }
            // A transaction that cannot pay would take space for free, so no block may include it.
            if account.balance < message.fee {
                let balance = account.balance;
                let needed = message.fee;
                return Err(TxError::InsufficientBalance { balance, needed });
            }
        }
    }
    Ok(sender)
}

/// Transactions signed with a validator's session key have neither a nonce nor a fee.
const fn check_session(tx: &Tx) -> Result<(), TxError> {
    if tx.nonce != 0 {
        return Err(TxError::SessionNonce { nonce: tx.nonce });
    }
    if tx.fee.0 != 0 {
        return Err(TxError::SessionFee { fee: tx.fee });
    }
    Ok(())
}

const fn check_nonce(nonce: u64, expected: u64, rule: NonceRule) -> Result<(), TxError> {
    if nonce < expected {
        return Err(TxError::StaleNonce { nonce, expected });
    }
    let ahead = match rule {
        NonceRule::Next => 0,
        NonceRule::Ahead => NONCE_AHEAD_MAX,
    };
    if nonce > expected.saturating_add(ahead) {
        return Err(TxError::NonceGap { nonce, expected });
    }
    Ok(())
}

/// The result of a transaction that a block may include.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TxOutcome {
    pub id: TxId,
    pub fee: Amount,
    /// Why the transaction failed. It is in the block nevertheless: it pays its fee and uses up its
    /// nonce.
    pub refused: Option<TxError>,
    /// The signer's account if a wallet signed, and all accounts whose balance the transaction
    /// changed other than by its fee.
    pub accounts: Vec<Address>,
}

/// Executes a transaction.
///
/// A wallet's transaction that fails in its handler still pays its fee, and the outcome has
/// `refused` set. A validator transaction (signed with a session key) pays no fee, so its failure
/// is returned as an error, like those of [`check`]. After an error `ctx` may hold partial changes;
/// the caller must discard it or roll it back.
pub(crate) fn execute(
    ctx: &mut ExecutionContext,
    tx: &Verified<Tx>,
    nonces: NonceRule,
) -> Result<TxOutcome, TxError> {
    let message = tx.message();
    let sender = check(&ctx.state, tx, ctx.block.height, nonces)?;
    let id = tx.tx_id(&ctx.state.chain_id());
    // The nonce and, except for evidence, the fee are applied before the savepoint, so that a refused
    // transaction still uses up the one and pays the other.
    if let TxSender::Wallet(address) = sender {
        let mut row = ctx.state.account(&address);
        row.nonce = message.nonce.checked_add(1).ok_or(TxError::Overflow)?;
        ctx.state.accounts.put(address, row);
    }
    if let TxSender::Session { validator, .. } = sender
        && let Some(update) = &message.anchor
    {
        staking::update_anchor(ctx, validator, update)?;
    }
    // Evidence pays a fee only if it is refused, so it is charged after its handler has run.
    let is_evidence = matches!(message.body, TxBody::SubmitEvidence(_));
    if !is_evidence {
        fees::charge(ctx, sender, message.fee, id)?;
    }
    // After a savepoint, each change copies a path of its table. The transactions that fill blocks need none:
    // a report that fails is an error, and a submission makes all its checks before its first change.
    let needs_savepoint = !matches!(message.body, TxBody::Report(_) | TxBody::SubmitJob(_));
    let savepoint = needs_savepoint.then(|| ctx.savepoint());
    let move_count = ctx.moves.len();
    let refused = match apply(ctx, sender, message, id) {
        Ok(()) => None,
        Err(TxError::InvariantBroken(broken)) => return Err(TxError::InvariantBroken(broken)),
        // Others have caused this, so no builder may charge the sender for it.
        Err(error @ TxError::QueueFull { .. }) => return Err(error),
        // It has no fee to charge, so including it would let validators fill blocks for free.
        Err(error) if message.key_kind == KeyKind::Session => return Err(error),
        Err(error) => {
            if let Some(savepoint) = savepoint {
                ctx.roll_back(savepoint);
            }
            if is_evidence {
                fees::charge(ctx, sender, message.fee, id)?;
            }
            Some(error)
        }
    };
    let is_free = is_evidence && refused.is_none();
    Ok(TxOutcome {
        id,
        fee: if is_free { Amount::ZERO } else { message.fee },
        refused,
        accounts: affected_accounts(sender, ctx.moves.iter().skip(move_count)),
    })
}

/// Computes [`TxOutcome::accounts`] from the money movements of a transaction.
fn affected_accounts<'a>(sender: TxSender, moves: impl Iterator<Item = &'a Move>) -> Vec<Address> {
    let mut accounts = match sender {
        TxSender::Wallet(address) => vec![address],
        TxSender::Session { .. } => Vec::new(),
    };
    let moves = moves.filter(|moved| moved.reason != MoveReason::Fee);
    for compartment in moves.flat_map(|moved| [&moved.from, &moved.to]) {
        if let Compartment::Balance(address) = *compartment
            && !accounts.contains(&address)
        {
            accounts.push(address);
        }
    }
    accounts
}

/// Calls the handler for the kind of the transaction.
fn apply(ctx: &mut ExecutionContext, sender: TxSender, tx: &Tx, id: TxId) -> Result<(), TxError> {
    let account = sender.account();
    let validator = match sender {
        TxSender::Session { validator, .. } => Ok(validator),
        TxSender::Wallet(_) => Err(TxError::WrongKey { kind: tx.body.kind().name() }),
    };
    match &tx.body {
        TxBody::Transfer(body) => account::transfer(ctx, account, body, id),
        TxBody::RegisterValidator(body) => staking::register(ctx, account, (tx.nonce, id), body),
        TxBody::Bond(body) => staking::bond(ctx, account, body),
        TxBody::Unbond(body) => staking::unbond(ctx, account, body),
        TxBody::SubmitJob(body) => jobs::submit(ctx, account, tx.nonce, body, id),
        TxBody::CancelJob(body) => jobs::cancel(ctx, account, body),
        TxBody::Report(body) => jobs::report(ctx, validator?, body, id),
        TxBody::SubmitEvidence(body) => evidence::submit(ctx, sender, body),
        TxBody::Activate(body) => staking::activate(ctx, validator?, body),
        TxBody::RotateKey(body) => staking::rotate(ctx, account, (tx.nonce, id), body),
        TxBody::ChangePeer(body) => staking::change_peer(ctx, account, body),
        TxBody::SetPayout(body) => staking::set_payout(ctx, account, body, id),
        TxBody::ReplaceOperator(body) => {
            staking::replace_operator(ctx, account, (tx.nonce, id), body)
        }
        TxBody::Propose(body) => governance::propose(ctx, account, body, id),
        TxBody::Vote(body) => governance::vote(ctx, account, body),
        TxBody::Pause(_) => governance::request_pause(ctx, account),
        TxBody::RegisterModel(body) => registry::register(ctx, account, body),
        TxBody::RemoveModel(body) => registry::remove(ctx, account, body),
        TxBody::AddWallet(body) => members::add_wallet(ctx, account, body, id),
        TxBody::AcceptWallet(body) => members::accept_wallet(ctx, account, body),
        TxBody::RemoveWallet(body) => members::remove_wallet(ctx, account, body),
        TxBody::ListModel(body) => members::list_model(ctx, account, body, id),
    }
}
