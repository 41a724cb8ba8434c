//! Pushes small inputs to validators, and asks for those that this validator lacks.
//!
//! An input is pushed only to a validator that has a seat in its job or, by the accepting node, will
//! probably get one. A request for it ([`InputWant`]) names only the job, so any peer may see it.
//! Sentries pass both on between their validators and all other peers. On a members' chain, a
//! validator does the same between two nodes that cannot connect to each other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use palisade_ledger::State;
use palisade_net::{InputMessage, InputPush, InputWant, Offence, PeerId, Role};
use palisade_protocol::digest::{ChainId, Digest, JobId, TxId, ValidatorId};
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{Tx, TxBody};

use super::Artifact;
use super::access::{has_open_seat, is_excluded};
use super::held_inputs::{InputJobStatus, InputSource};
use super::inputs::{SharedInputs, SmallInput, job_status};
use crate::network::routes::{Routes, validators_relay_inputs};
use crate::network::sender::NetworkSender;
use crate::verified_txs::VerifiedTxs;

/// Number of blocks for which a pushed input waits for its job to start, scaled to the block interval.
const PUSH_BLOCKS: u64 = 32;
/// Time from the first request for an input to the second, with which the search on disks begins.
const FIRST_WAIT: Duration = Duration::from_millis(200);
const ASK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximal number of requests that wait for the next block.
const EARLY_WANTS_MAX: usize = 8_192;

/// Messages that are to be sent, by peer.
#[derive(Debug, Default)]
pub(crate) struct InputMessagesByPeer(BTreeMap<PeerId, Vec<InputMessage>>);

impl InputMessagesByPeer {
    fn add(&mut self, peer: PeerId, message: InputMessage) {
        self.0.entry(peer).or_default().push(message);
    }

    /// Adds a push. `tx` proves the job to a validator that does not know it yet.
    pub(crate) fn push(
        &mut self,
        peer: PeerId,
        (job, validator): (JobId, ValidatorId),
        tx: &[u8],
        input: &SmallInput,
    ) {
        let tx = tx.to_vec();
        let manifest = input.manifest.clone();
        let bundle = input.bundle.clone();
        self.add(peer, InputMessage::Push(InputPush { job, validator, tx, manifest, bundle }));
    }

    pub(crate) fn send(&mut self, network: &NetworkSender) {
        for (peer, messages) in std::mem::take(&mut self.0) {
            network.send(|net| net.send_inputs(peer, messages));
        }
    }
}

/// An input that a seat of this validator waits for.
#[derive(Clone, Copy, Debug)]
struct WantedInput {
    root: Digest,
    asked: u32,
    ask_at: Duration,
}

/// Why a push is dropped.
#[derive(Debug, PartialEq, Eq)]
enum PushRejection {
    /// The job is not known, and its transaction is not admissible here. An honest peer with
    /// another height may send that.
    NoJob,
    Forged,
}

/// Whether a push for another validator is passed on, once it is proven.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Forwarding {
    Always,
    /// It is the only push that its seat gets through this node until the next block.
    OncePerBlock,
    Never,
}

#[derive(Debug)]
pub(crate) struct InputExchange {
    inputs: SharedInputs,
    routes: Routes,
    network: NetworkSender,
    verified: VerifiedTxs,
    outgoing: InputMessagesByPeer,
    wanted: BTreeMap<JobId, WantedInput>,
    /// Requests of validators whose seats this node does not see yet.
    early_wants: BTreeSet<(JobId, ValidatorId)>,
    /// The seats that have got their input from or through this node since the last block, on request.
    answered_since_block: BTreeSet<(JobId, ValidatorId)>,
}

impl InputExchange {
    pub(crate) fn new(
        inputs: SharedInputs,
        routes: Routes,
        network: NetworkSender,
        verified: VerifiedTxs,
    ) -> Self {
        Self {
            inputs,
            routes,
            network,
            verified,
            outgoing: InputMessagesByPeer::default(),
            wanted: BTreeMap::new(),
            early_wants: BTreeSet::new(),
            answered_since_block: BTreeSet::new(),
        }
    }

    /// Notes that a seat lacks its input. [`Self::ask`] sends the request.
    pub(crate) fn want(&mut self, job: JobId, root: Digest) {
        self.wanted.entry(job).or_insert(WantedInput { root, asked: 0, ask_at: Duration::ZERO });
    }

    pub(crate) fn forget(&mut self, artifact: &Artifact) {
        if let Artifact::Input { job, .. } = artifact {
            self.wanted.remove(job);
        }
    }

    pub(crate) fn is_waiting(&self) -> bool {
        !self.wanted.is_empty()
    }

    /// Removes the wanted inputs that are in memory now.
    pub(crate) fn take_arrived(&mut self) -> Vec<Artifact> {
        let arrived = self.wanted.extract_if(.., |job, _| self.inputs.holds(job));
        arrived.map(|(job, wanted)| Artifact::Input { job, root: wanted.root }).collect()
    }

    /// Sends the requests that are due. Returns the inputs that did not come after the first one.
    pub(crate) fn ask(&mut self, state: &State, own: ValidatorId, now: Duration) -> Vec<Artifact> {
        let view = self.routes.net.view();
        let mut late = Vec::new();
        for (job, wanted) in self.wanted.iter_mut().filter(|(_, wanted)| wanted.ask_at <= now) {
            let seats = state.jobs.get(job).map_or(&[][..], |head| &head.seats);
            let attesters = seats.iter().filter(|seat| seat.answer().is_some());
            let mut holders = attesters.filter_map(|seat| {
                Some((self.routes.reach(state, &seat.validator, job)?, seat.validator))
            });
            let want = |holder| InputMessage::Want(InputWant { job: *job, validator: own, holder });
            // Without an attestation, only the accepting node is sure to have it, and any peer may
            // be that node.
            match holders.next().filter(|_| wanted.asked == 0) {
                Some((peer, holder)) => self.outgoing.add(peer, want(Some(holder))),
                None => {
                    for row in view.peers.iter().filter(|row| row.role != Role::Seed) {
                        self.outgoing.add(row.peer, want(None));
                    }
                }
            }
            if wanted.asked == 1 {
                late.push(Artifact::Input { job: *job, root: wanted.root });
            }
            wanted.ask_at = now + if wanted.asked == 0 { FIRST_WAIT } else { ASK_INTERVAL };
            wanted.asked = wanted.asked.saturating_add(1);
        }
        self.outgoing.send(&self.network);
        late
    }

    /// Answers the requests that came just before the block that gave their seats.
    pub(crate) fn committed(&mut self, state: &State) {
        self.answered_since_block.clear();
        self.wanted.retain(|job, _| job_status(state, job, None) != InputJobStatus::Decided);
        for (job, validator) in std::mem::take(&mut self.early_wants) {
            self.answer(state, job, validator);
        }
        self.outgoing.send(&self.network);
    }

    /// Handles a batch from a peer. `own` is this node's validator.
    pub(crate) fn received(
        &mut self,
        state: &State,
        own: Option<ValidatorId>,
        peer: PeerId,
        messages: Vec<InputMessage>,
    ) {
        let view = self.routes.net.view();
        let sender = view.peers.iter().find(|row| row.peer == peer);
        let source = match sender.and_then(|row| row.validator) {
            Some(_) => InputSource::Validator(peer),
            None => InputSource::Unstaked(peer),
        };
        for message in messages {
            match message {
                InputMessage::Push(push) => {
                    let outcome = match Some(push.validator) == own {
                        true => self.accept(state, source, push),
                        false => self.forward_push(state, peer, source, push),
                    };
                    if let Err(PushRejection::Forged) = outcome {
                        let detail = "a pushed input lacks a valid transaction that matches it";
                        let violation = Offence::ForgedInput.with_detail(detail);
                        self.network.send(|net| net.report_offence(peer, violation));
                        break;
                    }
                }
                // A sentry has checked the sender of what it passes on.
                InputMessage::Want(want)
                    if self.routes.is_own_sentry(&peer)
                        || sender.is_some_and(|row| row.belongs_to(&want.validator)) =>
                {
                    // Requests that a sentry has passed on would come back to it.
                    let is_first_hop = sender.is_some_and(|row| row.role == Role::Validator);
                    self.on_want(state, peer, want, own.is_some() && is_first_hop);
                }
                // Another validator passes it on. A seat that is connected has asked this node itself.
                InputMessage::Want(want)
                    if validators_relay_inputs(state)
                        && matches!(source, InputSource::Validator(_))
                        && self.routes.next_hop(&want.validator, &want.job).is_none() =>
                {
                    self.answer(state, want.job, want.validator);
                }
                InputMessage::Want(_) => {}
            }
        }
        self.outgoing.send(&self.network);
    }

    fn accept(
        &self,
        state: &State,
        source: InputSource,
        push: InputPush,
    ) -> Result<(), PushRejection> {
        let source = match job_status(state, &push.job, Some(push.validator)) {
            InputJobStatus::Unknown | InputJobStatus::Queued => source,
            InputJobStatus::Running { has_seat: true } => InputSource::Seat,
            InputJobStatus::Running { has_seat: false } | InputJobStatus::Decided => return Ok(()),
        };
        let input = SmallInput { manifest: push.manifest, bundle: push.bundle };
        if !self.inputs.holds(&push.job)
            && self.inputs.held().has_capacity(&push.job, &source, input.bytes())
        {
            self.prove(state, &push.job, &push.tx, &input)?;
            let until = state.height().plus(state.params().scaled_blocks(PUSH_BLOCKS));
            // A seat whose push did not fit asks for the input.
            let _no_capacity = self.inputs.held().insert(push.job, Arc::new(input), source, until);
        }
        Ok(())
    }

    /// Checks a push before it passes it on, because the receiver blames this node.
    fn forward_push(
        &mut self,
        state: &State,
        from: PeerId,
        source: InputSource,
        push: InputPush,
    ) -> Result<(), PushRejection> {
        let status = job_status(state, &push.job, Some(push.validator));
        // The sender may lack the block that has removed the validator.
        if matches!(status, InputJobStatus::Running { has_seat: false } | InputJobStatus::Decided)
            || is_excluded(state, &push.validator)
        {
            return Ok(());
        }
        let Some(next) = self.routes.next_hop(&push.validator, &push.job) else { return Ok(()) };
        let seat = (push.job, push.validator);
        let forwarding = self.forwarding(state, (from, next), source, seat);
        if forwarding == Forwarding::Never {
            return Ok(());
        }
        let input = SmallInput { manifest: push.manifest, bundle: push.bundle };
        self.prove(state, &push.job, &push.tx, &input)?;
        // `prove` has not read the transaction of a job that is in the state, but a receiver
        // that is a block behind will.
        let tx = match state.requests.get(&push.job) {
            Some(job) => included_tx(&self.verified, &state.chain_id(), job.tx, &push.tx)?,
            None => &push.tx,
        };
        // Only a proven push counts. Otherwise a false one would keep the true one from its seat.
        if forwarding == Forwarding::OncePerBlock {
            self.answered_since_block.insert(seat);
        }
        self.outgoing.push(next, seat, tx, &input);
        Ok(())
    }

    /// How this node treats a push for the seat of `validator` in `job` on its way from one peer to the next.
    fn forwarding(
        &self,
        state: &State,
        (from, next): (PeerId, PeerId),
        source: InputSource,
        (job, validator): (JobId, ValidatorId),
    ) -> Forwarding {
        if self.crosses_sentry(&from, &next) {
            return Forwarding::Always;
        }
        if from == next || !validators_relay_inputs(state) {
            return Forwarding::Never;
        }
        if matches!(source, InputSource::Validator(_)) {
            return Forwarding::Always;
        }
        // Any wallet can give passes to many peers, so their pushes need a job that is paid for.
        let is_answered = self.answered_since_block.contains(&(job, validator));
        if has_open_seat(state, &job, &validator) && !is_answered {
            Forwarding::OncePerBlock
        } else {
            Forwarding::Never
        }
    }

    fn crosses_sentry(&self, from: &PeerId, to: &PeerId) -> bool {
        from != to && (self.routes.is_private(from) || self.routes.is_private(to))
    }

    /// Checks that `input` belongs to a job that is in the state, or that `tx` can submit now.
    fn prove(
        &self,
        state: &State,
        job: &JobId,
        tx: &[u8],
        input: &SmallInput,
    ) -> Result<(), PushRejection> {
        if let Some(head) = state.jobs.get(job)
            && let Some(request) = state.requests.get(job)
        {
            return input.check(&head.client, &request.spec).map_err(|_| PushRejection::Forged);
        }
        if tx.is_empty() {
            return Err(PushRejection::NoJob);
        }
        let message = Signed::<Tx>::from_bytes(tx).map_err(|_| PushRejection::Forged)?.message;
        let TxBody::SubmitJob(submit) = &message.body else { return Err(PushRejection::Forged) };
        let chain = state.chain_id();
        let client = message.signer.address();
        if submit.spec.job_id(&chain, &client, message.nonce) != *job {
            return Err(PushRejection::Forged);
        }
        // Keys that cannot submit a job cost no signature check.
        if state.balance(&client) < message.fee || state.check_client(client).is_err() {
            return Err(PushRejection::NoJob);
        }
        input.check(&client, &submit.spec).map_err(|_| PushRejection::Forged)?;
        let verified = self.verified.verify(tx, &chain).ok_or(PushRejection::Forged)?;
        state.admit(&verified).map(drop).map_err(|_| PushRejection::NoJob)
    }

    fn on_want(&mut self, state: &State, from: PeerId, want: InputWant, may_relay: bool) {
        if self.inputs.holds(&want.job) {
            if !self.answer(state, want.job, want.validator)
                && self.early_wants.len() < EARLY_WANTS_MAX
            {
                self.early_wants.insert((want.job, want.validator));
            }
            return;
        }
        let relays = may_relay
            && validators_relay_inputs(state)
            && want.holder.is_none()
            && has_open_seat(state, &want.job, &want.validator);
        for row in &self.routes.net.view().peers {
            let is_asked = want.holder.is_none_or(|holder| row.belongs_to(&holder));
            let may_forward = self.crosses_sentry(&from, &row.peer) || (relays && row.peer != from);
            if is_asked && row.role != Role::Seed && may_forward {
                self.outgoing.add(row.peer, InputMessage::Want(want));
            }
        }
    }

    /// Pushes an input to a validator that has asked for it. Returns whether it has a seat.
    fn answer(&mut self, state: &State, job: JobId, validator: ValidatorId) -> bool {
        let has_seat = has_open_seat(state, &job, &validator);
        if has_seat
            && let Some(input) = self.inputs.small(&job)
            && let Some(peer) = (self.routes.next_hop(&validator, &job))
                .or_else(|| self.routes.relay(state, &validator, &job))
            && self.answered_since_block.insert((job, validator))
        {
            self.outgoing.push(peer, (job, validator), &[], &input);
        }
        has_seat
    }
}

/// Returns `tx` if it is the transaction `id` with a valid signature, and no bytes if it is another
/// one: a client may have signed its job more than once.
fn included_tx<'a>(
    verified: &VerifiedTxs,
    chain: &ChainId,
    id: TxId,
    tx: &'a [u8],
) -> Result<&'a [u8], PushRejection> {
    if !Signed::<Tx>::from_bytes(tx).is_ok_and(|signed| signed.tx_id(chain) == id) {
        return Ok(&[]);
    }
    verified.verify(tx, chain).map(|_| tx).ok_or(PushRejection::Forged)
}

#[cfg(test)]
mod tests {
    use palisade_protocol::keys::SecretKey;
    use palisade_protocol::tx::Transfer;
    use palisade_protocol::units::{Amount, Height};

    use super::*;

    #[test]
    fn a_sentry_passes_on_no_transaction_but_the_included_one() {
        let key = SecretKey::from_bytes(&[1; 32]).unwrap();
        let chain = ChainId::of_genesis(b"test");
        let sign = |nonce| {
            let body = TxBody::Transfer(Transfer { to: key.public().address(), amount: Amount(1) });
            Signed::sign(Tx::of_account(key.public(), nonce, Height(9), body), &key, &chain)
        };
        let id = sign(0).tx_id(&chain);
        let genuine = sign(0).to_bytes();
        let passed =
            |tx: &[u8]| included_tx(&VerifiedTxs::default(), &chain, id, tx).map(Vec::from);
        assert_eq!(passed(&genuine), Ok(genuine.clone()));
        for other in [Vec::new(), vec![7; 200], sign(1).to_bytes()] {
            assert_eq!(passed(&other), Ok(Vec::new()));
        }
        let mut badly_signed = genuine;
        *badly_signed.last_mut().unwrap() ^= 1;
        assert_eq!(passed(&badly_signed), Err(PushRejection::Forged));
    }
}
