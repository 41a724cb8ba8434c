//! The pause and the guardian.

use palisade_ledger::TxError;
use palisade_ledger::jobs::JobPhase;
use palisade_protocol::digest::Digest;
use palisade_protocol::governance::{Action, Guardian};
use palisade_protocol::job::JobSpec;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{CancelJob, Pause, Propose, Tx, TxBody, Vote};
use palisade_protocol::units::Amount;

use crate::world::{LedgerWorld, address};

fn guardian() -> Guardian {
    Guardian { addresses: ["rich", "backer", "client-1"].map(address).to_vec(), threshold: 2 }
}

impl LedgerWorld {
    pub(crate) fn guarded(self) -> Self {
        self.founded(|genesis| genesis.guardian = Some(guardian()))
    }

    fn pause(&self, account: &str) -> Verified<Tx> {
        self.wallet(account, TxBody::Pause(Pause))
    }

    fn is_paused(&self) -> bool {
        self.state.governance().pause.is_some()
    }
}

#[test]
fn a_guardian_pauses_once_and_does_nothing_else() {
    let mut world = LedgerWorld::new().guarded();
    let proposal = world.propose("bob", Action::SetPause { blocks: 9 });
    let propose = TxBody::Propose(Propose {
        action: Action::SetPause { blocks: 8 },
        text_hash: Digest::ZERO,
    });
    assert_eq!(world.refused(world.wallet("rich", propose)), TxError::NotOperator);
    assert_eq!(
        world.refused(world.wallet("rich", TxBody::Vote(Vote { proposal, yes: true }))),
        TxError::NotVoter
    );
    assert_eq!(world.refused(world.pause("alice/operator")), TxError::NotGuardian);
    for _ in 0..2 {
        world.block(&[world.pause("rich")]);
    }
    world.blocks(60);
    world.block(&[world.pause("backer")]);
    assert!(!world.is_paused(), "the first request counts once, and has expired");
    world.block(&[world.pause("rich")]);
    assert_eq!(world.step_until(|world| !world.is_paused()), 60);
    assert_eq!(world.refused(world.pause("client-1")), TxError::NotGuardian);

    world.enact(Action::SetGuardian { guardian: guardian(), blocks: 5 });
    world.block(&[world.pause("rich")]);
    world.blocks(4);
    assert_eq!(world.refused(world.pause("backer")), TxError::NotGuardian, "the role has expired");
}

#[test]
fn a_pause_stops_new_jobs_and_nothing_else() {
    let mut world = LedgerWorld::new().guarded();
    let running = world.submit(world.spec("running"));
    let expiring = JobSpec { expiry: world.height().plus(9), ..world.spec("expiring") };
    let specs = [expiring, world.spec("cancelled"), world.spec("waiting")];
    let (jobs, mut txs): (Vec<_>, Vec<_>) =
        (1..).zip(specs).map(|(nonce, spec)| world.submission("client-0", nonce, spec)).unzip();
    txs.extend([world.pause("rich"), world.pause("backer")]);
    world.block(&txs);
    assert_eq!(world.refused(world.job_of("client-1", world.spec("new")).1).code(), "job.paused");
    world.block(&[
        world.wallet("client-0", TxBody::CancelJob(CancelJob { job: jobs[1] })),
        world.transfer("rich", "backer", Amount(1)),
        world.bond_own("bob/operator", Amount::pal(1)),
    ]);
    assert_eq!((world.run(running), world.run(jobs[0])), (JobPhase::Settled, JobPhase::Expired));
    assert_eq!([jobs[0], jobs[1]].map(|job| world.head(job).cost()), [Amount::ZERO; 2]);
    assert_eq!(world.phase(jobs[2]), JobPhase::Queued);
    world.enact(Action::SetPause { blocks: 0 });
    assert_eq!(world.phase(jobs[2]), JobPhase::Running);
}

#[test]
fn a_guardian_cannot_shorten_the_pause_of_the_validators() {
    let mut world = LedgerWorld::new().guarded();
    world.block(&[world.pause("rich")]);
    world.enact(Action::SetPause { blocks: 600 });
    assert_eq!(world.refused(world.pause("backer")).code(), "job.paused");
}
