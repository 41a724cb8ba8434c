//! [`PendingJob`]: the wait for the statement of one job.
//!
//! Normally a notice arrives, and one request fetches the statement. That can need the next block, so
//! a small output is downloaded first. Without a notice the job is *checked* from time to time: a node is
//! asked for its state, and its transaction is sent again if the node lacks it.

use std::sync::mpsc::{Receiver, Sender};
use std::time::Duration;

use palisade_api::jobs::Job;
use palisade_api::{ErrorCode, Problem};
use palisade_clock::Deadline;
use palisade_protocol::digest::{Address, JobId, TxId};

use super::in_doubt;
use crate::client::Client;
use crate::error::{Result, is_retryable};
use crate::known::notices::Subscription;
use crate::outcome::ProvenJob;
use crate::payments::{Follower, Payment, TxOutcome, is_not_admitted, require_applied};
use crate::transport::{POLL_INTERVAL, Transport};

/// Time between the checks of a job whose notice is expected: this many blocks, in which a short job
/// is final, and at least [`CHECK_INTERVAL_MIN`].
const CHECK_INTERVAL_BLOCKS: u64 = 6;
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// How soon a wait notices that its node was left.
const LEAVE_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How often, within the transport's `retry` time, another node is asked about a job that the current
/// one reports as not decided.
const SECOND_OPINIONS: u32 = 18;
/// The longest output that is downloaded before its statement. A caller can reserve memory for an output
/// only once its length is proven.
const EARLY_OUTPUT_BYTES_MAX: u32 = 256 << 10;

/// How the wait for a job has ended.
#[derive(Debug)]
pub(super) enum JobEnd {
    Proven(Box<ProvenJob>),
    NotRun(NotRun),
}

/// Why a job has never run, and never will. A node's error can have the same code, but is never this.
#[derive(Debug)]
pub(super) enum NotRun {
    /// A committed block has this other transaction with its nonce.
    Replaced(TxId),
    /// Its transaction is proven to have expired.
    Expired,
    /// Two nodes say that the ledger did not apply its transaction.
    Refused(Problem),
}

#[derive(Debug)]
pub(super) struct PendingJob<'a> {
    pub(super) id: JobId,
    subscription: Subscription,
    is_notice_used: bool,
    /// The job's client, once it is known.
    account: Option<Address>,
    /// `None` for a job that was submitted earlier.
    payment: Option<Payment<'a>>,
    /// Created by the first check that finds no job, so that its time counts from there.
    follower: Option<Follower>,
    is_included: bool,
    is_refused: bool,
    /// Whether a node has failed since the input was sent. It had a small input only in memory.
    input_may_be_lost: bool,
    /// The node that was the current one when the job was sent, or last looked at.
    node: Transport,
    /// When the wait ends if no node describes the job any more.
    give_up_at: Option<Deadline>,
    second_opinion_at: Deadline,
    second_opinions: usize,
    check_at: Deadline,
    /// What a node has sent as the job's output. It is not verified.
    pub(super) early_output: Option<Vec<u8>>,
}

impl<'a> PendingJob<'a> {
    /// Subscribes to the job's notice. For a new job this must precede the sending of `payment`.
    pub(super) fn new(
        client: &Client,
        id: JobId,
        payment: Option<Payment<'a>>,
        wake: &Sender<()>,
    ) -> Self {
        let mut job = Self {
            id,
            subscription: client.notices.subscribe(id, wake),
            is_notice_used: false,
            account: payment.as_ref().map(|payment| payment.tx.signer.address()),
            payment,
            follower: None,
            is_included: false,
            is_refused: false,
            input_may_be_lost: false,
            node: client.transport.pinned(),
            give_up_at: None,
            second_opinion_at: Self::next_opinion(client),
            second_opinions: 0,
            check_at: Deadline::after(Duration::ZERO),
            early_output: None,
        };
        if let Some(account) = job.account
            && let Some(payment) = &job.payment
        {
            let signed_at = payment.tx.valid_from(&client.genesis.params).previous();
            client.notices.listen(&client.transport, account, signed_at);
            job.schedule_check(client);
        }
        job
    }

    fn next_opinion(client: &Client) -> Deadline {
        Deadline::after(client.transport.timeouts().retry / SECOND_OPINIONS)
    }

    /// Whether a notice has arrived that [`Self::advance`] has not acted on.
    fn has_notice(&self) -> bool {
        !self.is_notice_used && self.subscription.notice().is_some()
    }

    pub(super) fn check_at_once(&mut self) {
        self.check_at = Deadline::after(Duration::ZERO);
    }

    /// Notes that a block has the job's transaction, so that nodes can describe the job now.
    pub(super) fn note_inclusion(&mut self) {
        self.is_included = true;
        self.check_at_once();
    }

    /// Whether the last error means that nodes have dropped the job and do not admit it for now. The
    /// wait then begins anew, once the caller has sent it again.
    pub(super) fn take_refusal(&mut self) -> bool {
        self.follower = None;
        std::mem::take(&mut self.is_refused)
    }

    /// Converts an error of the wait. Those of the transaction already say whether it was paid.
    pub(super) fn explain(&self, problem: Problem) -> Problem {
        if self.is_included { in_doubt(&self.id, problem) } else { problem }
    }

    fn schedule_check(&mut self, client: &Client) {
        let expects_notice = !self.is_notice_used
            && self.give_up_at.is_none()
            && self.account.is_some_and(|account| client.notices.is_listening(&account));
        self.check_at = Deadline::after(if expects_notice {
            client.time_of_blocks(CHECK_INTERVAL_BLOCKS).max(CHECK_INTERVAL_MIN)
        } else {
            POLL_INTERVAL
        });
    }

    /// Waits on this thread. `woken` belongs to the sender that [`Self::new`] got.
    pub(super) fn wait(
        &mut self,
        client: &Client,
        woken: &Receiver<()>,
        mut on_report: impl FnMut(&Job),
    ) -> Result<JobEnd> {
        loop {
            self.sleep(client, woken);
            if let Some(end) = self.advance(client, &mut on_report)? {
                return Ok(end);
            }
        }
    }

    /// Returns when the notice arrives, a check is due, or the current node was left, which may have kept the job to
    /// itself.
    fn sleep(&mut self, client: &Client, woken: &Receiver<()>) {
        let _current = self.node.watch();
        let _stream = self.account.and_then(|account| client.notices.watch_stream(&account));
        while woken.recv_timeout(self.check_at.remaining().min(LEAVE_CHECK_INTERVAL)).is_err()
            && !self.check_at.passed()
            && !self.node.is_left()
        {}
        self.input_may_be_lost |= self.node.is_left();
        self.node = client.transport.pinned();
    }

    /// Acts on the notice, or checks the job; `None` if the wait goes on.
    fn advance(&mut self, client: &Client, on_report: impl FnMut(&Job)) -> Result<Option<JobEnd>> {
        let node = client.transport.pinned();
        let has_notice = self.has_notice();
        self.is_notice_used |= has_notice;
        if has_notice {
            self.early_output = self.download_early(client, &node);
        }
        // A notice may be early or false, so one without a statement only leads to the usual check.
        let end = if has_notice && let Ok(job) = self.proven_at(client, &node) {
            Some(JobEnd::Proven(Box::new(job)))
        } else {
            self.check(client, &node, on_report)?
        };
        match (&end, self.account) {
            (Some(JobEnd::Proven(_)), Some(account)) => {
                client.notices.record_announcement(account, has_notice || self.has_notice());
                if let Some(payment) = &self.payment {
                    // The job's id covers its nonce, so its statement proves that this nonce is used.
                    client.drop_rivals(&payment.tx, || true);
                }
            }
            _ => self.schedule_check(client),
        }
        Ok(end)
    }

    /// Downloads a small output of a job that this client has sent. A failure is no error, because the output
    /// is then asked for again once the job is proven.
    fn download_early(&self, client: &Client, node: &Transport) -> Option<Vec<u8>> {
        let wallet = self.payment.as_ref()?.files.as_ref()?.wallet;
        let announced = self.subscription.notice()?.output_bytes;
        if !(1..=EARLY_OUTPUT_BYTES_MAX).contains(&announced) {
            return None;
        }
        let node = node.clone().for_small_file(announced.into());
        node.job_output(&self.id, &client.output_grant(self.id, wallet)).ok()
    }

    fn proven_at(&self, client: &Client, node: &Transport) -> Result<ProvenJob> {
        self.with_model(client.proven_at(node, &self.id)?)
    }

    fn with_model(&self, job: ProvenJob) -> Result<ProvenJob> {
        match self.payment.as_ref().and_then(|payment| payment.files.as_ref()) {
            Some(files) => job.with_model(&files.model.manifest),
            None => Ok(job),
        }
    }

    fn check(
        &mut self,
        client: &Client,
        node: &Transport,
        mut on_report: impl FnMut(&Job),
    ) -> Result<Option<JobEnd>> {
        let proven = |job| JobEnd::Proven(Box::new(job));
        let job = match node.job(&self.id.to_string()) {
            Ok(job) => job,
            Err(problem) => return self.check_missing(client, node, problem),
        };
        self.is_included = true;
        self.follower = None;
        if job.status.is_finished() {
            return Ok(self.check_decided(client, node)?.map(proven));
        }
        self.give_up_at = None;
        client.notices.listen(node, *self.account.get_or_insert(job.client), job.height);
        if let Some(payment) = self.payment.as_ref().filter(|_| self.input_may_be_lost) {
            self.input_may_be_lost = client.send_to(node, payment).is_err();
        }
        on_report(&job);
        Ok(self.ask_another_node(client, node).map(proven))
    }

    /// Asks for the proof of `node`'s claim that the job is decided. The node may never have passed the
    /// job on, so without proof the wait continues at the next one.
    fn check_decided(&mut self, client: &Client, node: &Transport) -> Result<Option<ProvenJob>> {
        if node.node_count() == 1 {
            return self.with_model(client.wait_for_statement(&self.id)?).map(Some);
        }
        let problem = match client.transport.on_any_node(|node| self.proven_at(client, node)) {
            Ok(job) => return Ok(Some(job)),
            Err(problem) => problem,
        };
        let give_up_at = self.give_up_at.get_or_insert(Deadline::after(node.timeouts().retry));
        if give_up_at.passed() || problem.code == ErrorCode::CheckpointNeeded {
            return Err(problem);
        }
        // The node may have invented the job, so the next check follows its transaction again.
        self.is_included = self.payment.is_none();
        node.fail_over();
        Ok(None)
    }

    /// The current node could report for ever that the job is not decided, or even make it up.
    fn ask_another_node(&mut self, client: &Client, node: &Transport) -> Option<ProvenJob> {
        let others = node.node_count() - 1;
        if others == 0 || !self.second_opinion_at.passed() {
            return None;
        }
        // The other nodes take turns, so that a second faulty one cannot confirm the first for ever.
        let other = node.node_after(1 + self.second_opinions % others).with_short_timeout();
        self.second_opinions += 1;
        self.second_opinion_at = Self::next_opinion(client);
        match (other.job(&self.id.to_string()), &self.payment) {
            (Ok(job), _) if job.status.is_finished() => self.proven_at(client, &other).ok(),
            (Err(problem), Some(payment)) if problem.code == ErrorCode::JobUnknown => {
                if client.send_to(&other, payment).is_err() {
                    // Only the transaction's outcome can tell which of the two nodes is wrong.
                    self.is_included = false;
                    other.select();
                }
                None
            }
            _ => None,
        }
    }

    /// Goes on after `node` has not described the job.
    fn check_missing(
        &mut self,
        client: &Client,
        node: &Transport,
        problem: Problem,
    ) -> Result<Option<JobEnd>> {
        let is_unknown = problem.code == ErrorCode::JobUnknown;
        self.input_may_be_lost |= !is_unknown;
        if let Some(payment) = self.payment.as_ref().filter(|_| !self.is_included) {
            let follower = self.follower.get_or_insert_with(|| Follower::new(client));
            let outcome = follower.step(client, payment);
            self.is_refused = outcome.as_ref().is_err_and(is_not_admitted);
            let not_run = match outcome? {
                Some(TxOutcome::Included(found)) => {
                    require_applied(&found).err().map(NotRun::Refused)
                }
                Some(TxOutcome::Replaced(other)) => Some(NotRun::Replaced(other)),
                Some(TxOutcome::Expired) => Some(NotRun::Expired),
                None => return Ok(None),
            };
            if let Some(not_run) = not_run {
                return Ok(Some(JobEnd::NotRun(not_run)));
            }
            self.is_included = true;
        }
        // A statement outlives the job's record.
        if is_unknown && let Ok(job) = self.proven_at(client, node) {
            return Ok(Some(JobEnd::Proven(Box::new(job))));
        }
        let retry = client.transport.timeouts().retry;
        let is_over = self.give_up_at.get_or_insert_with(|| Deadline::after(retry)).passed();
        let may_recover = self.is_included || is_retryable(&problem, node.check_ready().is_ok());
        if is_over || !may_recover {
            return Err(problem);
        }
        node.fail_over();
        Ok(None)
    }
}
