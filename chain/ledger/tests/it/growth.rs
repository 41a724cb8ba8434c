//! Tests that every transaction pays for the state that it adds.
//!
//! Each kind of transaction is applied in its own block, and the size of the state is compared with
//! that of the same chain without it: once immediately, and once after all temporary rows have
//! expired.

use palisade_ledger::jobs::JobPhase;
use palisade_ledger::money::MoveReason;
use palisade_protocol::digest::Address;
use palisade_protocol::governance::Action;
use palisade_protocol::params::Params;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{
    ACCOUNT_FEE, Bond, CancelJob, ChangePeer, FEE_PER_BYTE, HostStatus, Pause, SetPayout, Tx,
    TxBody, TxKind, UnavailableReason, Unbond, VALIDATOR_FEE,
};
use palisade_protocol::units::{Amount, Height};

use crate::evidence::double_vote;
use crate::members::{accept, add_wallet, list, remove_wallet};
use crate::registry::model;
use crate::rotation::{ALL, rotation};
use crate::staking::{activate, registration};
use crate::world::LedgerWorld;

/// Length of the key and value of an account's leaf.
const ACCOUNT_BYTES: u64 = 39;
/// Number of blocks after which all temporary rows have expired. The longest window is that of
/// the records of blocks.
const ALL_WINDOWS: u64 = 1_100;

/// Who pays for the temporary rows that a transaction adds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RowPayer {
    /// The sender, with the transaction fee and any storage fee.
    Sender,
    /// The client of the job, who pays at least `seat_base` for each seat.
    Job,
    /// A validator that is slashed.
    Offender,
    /// The operator, who paid for the registration or bond that the transaction activates.
    Registration,
}

fn world() -> LedgerWorld {
    LedgerWorld::with_params(Params { job_record_blocks: 30, ..Params::local() })
}

/// A chain on which jobs stay queued, because only one validator is available.
fn drained(mut world: LedgerWorld) -> LedgerWorld {
    let status = Some(HostStatus::Unavailable(UnavailableReason::Drained));
    world.block(&["alice", "bob", "carol"].map(|name| world.report(name, status, Vec::new())));
    world
}

/// Returns a transaction of this kind, a chain on which it is valid, and the payer of its rows.
pub(crate) fn example(kind: TxKind) -> (RowPayer, (LedgerWorld, Verified<Tx>)) {
    let wallet_tx = |name: &str, body: TxBody| {
        let world = world();
        let tx = world.wallet(name, body);
        (world, tx)
    };
    let amount = Amount::pal(10);
    match kind {
        TxKind::Transfer => {
            let world = world();
            let tx = world.transfer("rich", "nobody yet", Amount(1));
            (RowPayer::Sender, (world, tx))
        }
        TxKind::RegisterValidator => {
            let world = world();
            let tx = registration(&world, "new", "rich", 100);
            (RowPayer::Sender, (world, tx))
        }
        TxKind::Bond => {
            (RowPayer::Sender, wallet_tx("alice/operator", TxBody::Bond(Bond { amount })))
        }
        TxKind::Unbond => {
            (RowPayer::Sender, wallet_tx("alice/operator", TxBody::Unbond(Unbond { amount })))
        }
        TxKind::Propose => {
            let world = world();
            let tx = world.proposal("alice", Action::SetPause { blocks: 1 });
            (RowPayer::Sender, (world, tx))
        }
        TxKind::Vote => {
            let mut world = world();
            let proposal = world.propose("alice", Action::SetPause { blocks: 1 });
            let tx = world.ballot("alice", proposal, true);
            (RowPayer::Sender, (world, tx))
        }
        TxKind::Pause => {
            let world = world().guarded();
            let tx = world.wallet("rich", TxBody::Pause(Pause));
            (RowPayer::Sender, (world, tx))
        }
        TxKind::SubmitJob => {
            let world = world();
            let (_, tx) = world.submission("client-0", 0, world.spec("m"));
            (RowPayer::Job, (world, tx))
        }
        TxKind::RegisterModel => {
            // With slow blocks, the time for the upload ends within the test.
            let world = LedgerWorld { block_ms: 60_000, ..world() };
            let tx = world.push("rich", model("m", 1));
            (RowPayer::Sender, (world, tx))
        }
        TxKind::RemoveModel => {
            let mut world = world();
            let spec = world.distribute(model("m", 1));
            // The open job makes the deposit wait, in a longer row.
            world.submit(spec);
            let tx = world.removal("rich", model("m", 1));
            (RowPayer::Sender, (world, tx))
        }
        TxKind::CancelJob => {
            let mut world = drained(world());
            let job = world.submit(world.spec("m"));
            let tx = world.wallet("client-0", TxBody::CancelJob(CancelJob { job }));
            (RowPayer::Sender, (world, tx))
        }
        TxKind::Report => {
            let mut world = world();
            world.submit(world.spec("m"));
            let tx = world.reports().remove(0);
            (RowPayer::Job, (world, tx))
        }
        TxKind::SubmitEvidence => {
            let mut world = world();
            world.blocks(3);
            let tx = double_vote(&world, "mallory", Height(2));
            (RowPayer::Offender, (world, tx))
        }
        TxKind::Activate => {
            let mut world = world();
            world.names.push("new".to_owned());
            let tx = registration(&world, "new", "rich", 100);
            world.block(&[tx]);
            world.blocks(5);
            let tx = activate(&world, "new");
            (RowPayer::Registration, (world, tx))
        }
        TxKind::ChangePeer => {
            // As long as the peer id of the genesis, which is shorter than real ones.
            let body = TxBody::ChangePeer(ChangePeer { peer_id: "16Uiu2new".to_owned() });
            (RowPayer::Sender, wallet_tx("alice/operator", body))
        }
        TxKind::SetPayout => {
            let body = TxBody::SetPayout(SetPayout { to: Address([7; 20]) });
            (RowPayer::Sender, wallet_tx("alice/operator", body))
        }
        TxKind::ReplaceOperator => {
            let world = world();
            let tx = world.replacement("alice/operator", "heir");
            (RowPayer::Sender, (world, tx))
        }
        TxKind::RotateKey => {
            let world = world();
            let tx = rotation(&world, "alice", ALL);
            (RowPayer::Sender, (world, tx))
        }
        TxKind::AddWallet | TxKind::AcceptWallet | TxKind::RemoveWallet => {
            let mut world = world().named();
            let offer = world.wallet("client-0", add_wallet("rich"));
            if kind == TxKind::AddWallet {
                return (RowPayer::Sender, (world, offer));
            }
            world.block(&[offer]);
            let tx = match kind {
                TxKind::AcceptWallet => world.wallet("rich", accept("bank")),
                _ => world.wallet("client-0", remove_wallet("rich")),
            };
            (RowPayer::Sender, (world, tx))
        }
        TxKind::ListModel => {
            let world = world().named();
            let tx = world.wallet("client-0", list(&format!("bank.example/{}", "m".repeat(63))));
            (RowPayer::Sender, (world, tx))
        }
    }
}

fn bytes_of(world: &LedgerWorld, is_counted: impl Fn(&[u8]) -> bool) -> u64 {
    let leaves = world.state.leaves().filter(|(key, _)| is_counted(key));
    let len = leaves.map(|(key, value)| key.len() + value.len());
    u64::try_from(len.fold(0, usize::saturating_add)).unwrap()
}

fn state_bytes(world: &LedgerWorld) -> u64 {
    bytes_of(world, |_| true)
}

/// The size of the state without the voting powers and priorities (key prefixes `[2, 2]` and `[2, 6]`).
/// A validator has these only while it has stake in the set. Proposals (`[5, 2]`) are left out too:
/// their number is bounded.
fn permanent_bytes(world: &LedgerWorld) -> u64 {
    bytes_of(world, |key| !matches!(key, [2, 2 | 6, ..] | [5, 2, ..]))
}

#[test]
fn every_transaction_pays_for_the_rows_it_leaves() {
    for kind in TxKind::ALL {
        let (payer, (mut with, tx)) = example(kind);
        let mut without = with.fork();
        let fee = tx.message().fee.0;
        with.block(&[tx]);
        without.block(&[]);
        let moves = &with.last.as_ref().unwrap().moves;
        let moved = |reason: MoveReason| {
            let matching = moves.iter().filter(|movement| movement.reason == reason);
            matching.fold(0, |sum, movement| sum + movement.amount.0)
        };
        let slashed = with.state.held_slashes.first().map_or(0, |(_, slash)| slash.amount.0);
        let storage_fee = moved(MoveReason::StorageFee);
        let paid = match payer {
            RowPayer::Sender => fee + storage_fee + moved(MoveReason::ModelFee),
            RowPayer::Job => fee + with.state.params().seat_base.0,
            RowPayer::Offender => slashed,
            RowPayer::Registration => VALIDATOR_FEE.0,
        };
        let added = state_bytes(&with).saturating_sub(state_bytes(&without));
        assert!(added * FEE_PER_BYTE <= paid, "{kind:?} leaves {added} bytes for {paid} upal");
        // Bytes that stay for ever must cost at least as much as the bytes of a new account.
        let mut kept = added;
        for _ in 0..ALL_WINDOWS / 50 {
            if kept == 0 {
                break;
            }
            with.blocks(50);
            without.blocks(50);
            kept = permanent_bytes(&with).saturating_sub(permanent_bytes(&without));
        }
        assert!(
            kept * ACCOUNT_FEE.0 <= (storage_fee + slashed) * ACCOUNT_BYTES,
            "{kind:?} leaves {kept} bytes for ever for {storage_fee} upal"
        );
    }
}

/// One block submits and cancels 800 jobs. A single block deletes all their records.
#[test]
fn jobs_cancelled_at_once_leave_no_rows() {
    let mut world = world();
    let names: Vec<String> = (0..8).map(|n| format!("regret {n}")).collect();
    for name in &names {
        let funding = world.transfer("rich", name, Amount::pal(20));
        world.block(&[funding]);
    }
    let before = world.fork();
    let mut txs = Vec::new();
    let mut jobs = Vec::new();
    for name in &names {
        for round in 0..100 {
            let (job, submission) = world.submission(name, 2 * round, world.spec("m"));
            let body = TxBody::CancelJob(CancelJob { job });
            txs.push(submission);
            txs.push(world.wallet_at(name, 2 * round + 1, body));
            jobs.push(job);
        }
    }
    let fees = txs.iter().fold(0, |sum, tx| sum + tx.message().fee.0);
    world.block(&txs);
    for job in &jobs {
        assert_eq!(world.phase(*job), JobPhase::Cancelled);
    }
    let added = state_bytes(&world) - state_bytes(&before);
    assert!(added * FEE_PER_BYTE <= fees, "{added} bytes for {fees} upal");
    world.blocks(29);
    assert_eq!(world.state.jobs.len(), 800);
    world.blocks(1);
    assert_eq!((world.state.jobs.len(), world.state.requests.len()), (0, 0));
}
