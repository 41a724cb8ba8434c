//! Gets the answers to one batch: from the database for cases that are decided, and from a job for the rest.

use std::borrow::Cow;
use std::collections::BTreeSet;

use anyhow::Result;
use palisade_api::jobs::Job;
use palisade_api::{ErrorCode, Exit, Problem, printable};
use palisade_home::ChainGenesis;
use palisade_protocol::statement::Statement;
use palisade_protocol::units::Amount;
use palisade_records::access_log::AccessAction;
use palisade_records::{
    AnswerSource, Case, Database, Decided, Filter, Plan, RecordId, Scope, response_of,
};
use palisade_sdk::proof::Proof;
use palisade_sdk::{
    Client, EndedJob, JobOrder, OpenOrder, OrderResult, Request, SubmittedJob, VerifiedAnswer,
    Wallet,
};

use super::RunArgs;
use super::answers::{Answer, Layout};
use super::batch::Batch;
use super::budget::Budget;
use super::order::{DescribedJob, Terms};
use super::printer::Page;
use crate::answers::answer;
use crate::answers::row_name::RowName;
use crate::client::node_client::NodeClient;
use crate::client::user::actor;
use crate::context::Context;
use crate::jobs::node_watch::NodeWatch;
use crate::jobs::progress::{JobProgress, warn_if_chain_stops};
use crate::output::{Format, from_error};

/// Differing decisions are looked for in commands of up to this many rows, because each takes a query.
const COMPARED_ROWS_MAX: usize = 100;
/// How many of a case's newest records are compared.
const COMPARED_RECORDS_MAX: usize = 100;

/// The wallet of a command, with the database that records its jobs.
pub(super) struct Payer<'a> {
    pub(super) context: &'a Context,
    pub(super) args: &'a RunArgs,
    pub(super) terms: &'a Terms<'a>,
    pub(super) client: Client,
    pub(super) wallet: Wallet,
    pub(super) database: Database,
    _node_watch: NodeWatch,
}

/// How the batches of a command relate to each other.
pub(super) enum Sharing {
    /// The only batch has the whole of `--max-price`, and shows the progress of its job.
    Alone,
    Several(Option<Budget>),
}

/// What has become of a batch.
#[derive(Default)]
pub(super) struct BatchEnd {
    pub(super) page: Page,
    pub(super) payment: Option<Payment>,
    /// That of the last answer that was decided earlier.
    pub(super) earlier: Option<Statement>,
    pub(super) last_id: Option<RecordId>,
    pub(super) proofs: SavedProofs,
    /// Why a request has an error for its answer. Further batches are decided all the same.
    pub(super) request_error: Option<Problem>,
    /// Why no further batch is begun.
    pub(super) obstacle: Option<Problem>,
}

/// What the jobs of a batch have cost.
pub(super) struct Payment {
    /// With the model's fee.
    pub(super) total: Amount,
    pub(super) model_fee: Amount,
    pub(super) model_deposit: Amount,
    pub(super) last_job: EndedJob,
}

#[derive(Default)]
pub(super) struct SavedProofs {
    pub(super) last: Option<String>,
    pub(super) failures: usize,
    pub(super) first_failure: Option<anyhow::Error>,
}

/// An order that has ended, and whose answers are recorded.
struct PaidOrder {
    last_submitted: SubmittedJob,
    result: OrderResult,
}

impl<'a> Payer<'a> {
    pub(super) fn new(
        context: &'a Context,
        node: &NodeClient,
        chain: &ChainGenesis,
        terms: &'a Terms<'a>,
        args: &'a RunArgs,
    ) -> Result<Self> {
        let wallet = node.wallet(chain)?;
        let database = node.database()?;
        // This comes before any quote, whose prices would age while the user thinks.
        args.keep.apply_or_ask(&database, chain)?;
        let client = node.paying_client_with(chain, &wallet, Some(terms.model))?;
        let node_watch = NodeWatch::start(&node.transport);
        client.check_access(wallet.address())?;
        warn_if_chain_stops(context, &node.transport);
        Ok(Self { context, args, terms, client, wallet, database, _node_watch: node_watch })
    }

    /// `None` stands for a request that is decided whatever the database has.
    pub(super) fn cases<'b>(&self, batch: &'b Batch) -> Cow<'b, [Option<Case>]> {
        if self.args.again { vec![None; batch.cases.len()].into() } else { (&batch.cases).into() }
    }

    /// Which requests of a batch would be paid for now.
    pub(super) fn plan(&self, batch: &Batch) -> Result<Plan, Problem> {
        let scope = Scope {
            chain: self.client.genesis().chain_id,
            wallet: self.wallet.address(),
            model: self.terms.model.root(),
        };
        let cases = self.cases(batch);
        Ok(self.database.look_up(&scope, &cases)?.plan(&cases))
    }

    /// Returns once the answers are verified, recorded and saved, or that has failed.
    pub(super) fn decide(&self, batch: &Batch, sharing: &Sharing, layout: &Layout<'_>) -> BatchEnd {
        let mut end = BatchEnd::default();
        if let Err(problem) = self.try_decide(batch, sharing, layout, &mut end) {
            end.page = layout.page_without_answers(batch, &problem);
            end.obstacle = Some(problem);
        }
        end
    }

    fn try_decide(
        &self,
        batch: &Batch,
        sharing: &Sharing,
        layout: &Layout<'_>,
        end: &mut BatchEnd,
    ) -> Result<(), Problem> {
        let pay = |client: &Client, positions: &[usize]| {
            self.pay(client, &batch.select(positions), sharing)
        };
        let model = self.terms.model.root();
        let Decided { answers, paid } = self.database.decide_once(
            &self.client,
            &self.wallet,
            model,
            &self.cases(batch),
            pay,
        )?;
        let Some(PaidOrder { last_submitted, result }) = paid else {
            return self.show(batch, &answers, &[], layout, end).map_err(|it| from_error(&it));
        };
        // From here on, an error must say that the job is paid for.
        let last_job = self.client.ended_job(result.last_job());
        end.payment = Some(Payment {
            total: result.total_cost(),
            model_fee: result.model_fee(),
            model_deposit: result.model_deposit(),
            last_job: last_job.map_err(|problem| last_submitted.in_doubt(problem))?,
        });
        result.require_outputs()?;
        let paid = Vec::from_iter(result.answers());
        self.show(batch, &answers, &paid, layout, end)
            .map_err(|error| last_submitted.in_doubt(from_error(&error)))?;
        // This does not fail the command, because the answers are paid for and recorded.
        if layout.rows <= COMPARED_ROWS_MAX
            && let Err(error) = self.warn_of_differing_decisions(&batch.requests)
        {
            self.context
                .output
                .notice(&format!("warning: earlier decisions not compared: {error:#}"));
        }
        match result.require_answers() {
            Err(problem) if Exit::of(problem.exit_code) == Exit::JobFailed => {
                let error = answer::first_error(paid.iter().map(|one| one.response()));
                end.request_error = Some(answer::with_advice(problem, error));
            }
            other => end.obstacle = other.err(),
        }
        Ok(())
    }

    fn pay(
        &self,
        client: &Client,
        requests: &[Request],
        sharing: &Sharing,
    ) -> Result<PaidOrder, Problem> {
        let job = self.terms.job(requests);
        job.try_given_limit(client)?;
        let Sharing::Several(Some(budget)) = sharing else {
            return self.finish(&job, client.submit(&self.wallet, &job.order())?, sharing);
        };
        let quote = client.quote(&JobOrder { max_price: None, ..job.order() })?;
        let share = budget.take(quote.price.saturating_add(quote.model_fee));
        let submitted =
            client.submit(&self.wallet, &JobOrder { max_price: Some(share), ..job.order() });
        let paid = submitted.and_then(|order| self.finish(&job, order, sharing));
        let spent = match &paid {
            // Another process has got a case first, so no job was sent.
            Err(problem) if problem.code == ErrorCode::RecordsClaimed => quote.model_fee,
            Err(_) => share,
            Ok(paid) => paid.spent_max().unwrap_or(share),
        };
        budget.give_back(share.saturating_sub(spent));
        paid
    }

    /// Waits for a job, and for further ones with the requests whose limits were too low. These are the steps
    /// of [`OpenOrder::wait`], with their progress shown.
    fn finish(
        &self,
        job: &DescribedJob<'_>,
        mut order: OpenOrder<'_>,
        sharing: &Sharing,
    ) -> Result<PaidOrder, Problem> {
        let output = self.context.output;
        let is_alone = matches!(sharing, Sharing::Alone);
        // Otherwise stdout has only the answers.
        let prints_events = is_alone && output.format == Format::Jsonl;
        let on_status = |report: &Job, line: &str| {
            if prints_events {
                output.event(report, line);
            }
        };
        let mut follow = || loop {
            let mut progress = is_alone.then(|| JobProgress::start(self.context, order.job().id));
            if prints_events {
                let inclusion = order.wait_for_block()?;
                output.event(&job.document(order.job(), &inclusion), "submitted");
            }
            let end = order.wait_for_end(|report| {
                if let Some(progress) = &mut progress {
                    progress.show(report, on_status);
                }
            })?;
            drop(progress);
            if let Some(result) = order.finish(&end)? {
                return Ok(result);
            }
        };
        let followed: Result<OrderResult, Problem> = follow();
        let last_submitted = order.job().clone();
        let result = followed.or_else(|problem| order.abandon(problem))?;
        Ok(PaidOrder { last_submitted, result })
    }

    /// Saves the files of the answers, and lays out their page.
    fn show(
        &self,
        batch: &Batch,
        sources: &[AnswerSource],
        paid: &[VerifiedAnswer<'_>],
        layout: &Layout<'_>,
        end: &mut BatchEnd,
    ) -> Result<()> {
        let earlier = Vec::from_iter(sources.iter().filter_map(|source| match source {
            AnswerSource::Earlier(proof) => Some(&**proof),
            AnswerSource::Paid(_) => None,
        }));
        if let Some(last) = earlier.last() {
            let ids = Vec::from_iter(earlier.iter().map(|proof| RecordId::of(proof)));
            self.database.log_access(&actor(), AccessAction::Read, &ids)?;
            end.earlier = Some(last.statement().clone());
        }
        let target = layout.save.proof_target(layout.rows);
        let requests = batch.rows().filter_map(|(index, row)| Some((index, row.ok()?)));
        let mut answers = Vec::with_capacity(sources.len());
        for ((index, request), source) in requests.zip(sources) {
            let mut answer = match source {
                AnswerSource::Earlier(proof) => earlier_answer(proof)?,
                AnswerSource::Paid(at) => paid_answer(paid[*at]),
            };
            if let Some(target) = target {
                let proof = match source {
                    AnswerSource::Earlier(proof) => Ok(Proof::clone(proof)),
                    AnswerSource::Paid(at) => paid[*at].proof(),
                };
                let name = (layout.rows > 1).then(|| RowName::of(Some(request), index));
                let saved = proof.map_err(Into::into).and_then(|it| target.save(it, name.as_ref()));
                answer.proof = end.proofs.note(saved.map(|(_, path)| path.display().to_string()));
            }
            end.last_id = answer.id;
            answers.push(answer);
        }
        end.page = layout.page(batch, answers)?;
        Ok(())
    }

    /// Warns of each case that the model has decided in more than one way.
    fn warn_of_differing_decisions(&self, requests: &[Request]) -> Result<()> {
        for reference in requests.iter().filter_map(|it| it.reference.as_deref()) {
            let filter = Filter {
                reference: Some(reference.to_owned()),
                model: Some(self.terms.model.root().to_string()),
                chain: Some(self.client.genesis().chain_id),
                ..Filter::default()
            };
            let records = self.database.find_newest(&filter, None, COMPARED_RECORDS_MAX)?;
            let decisions = BTreeSet::from_iter(records.into_iter().filter_map(|it| it.decision));
            if decisions.len() > 1 {
                self.context.output.notice(&format!(
                    "warning: the case \"{}\" now has differing decisions ({}), which an audit reports",
                    printable(reference),
                    printable(&Vec::from_iter(decisions).join(", "))
                ));
            }
        }
        Ok(())
    }
}

impl PaidOrder {
    /// `None` if it is not known how its last job has ended.
    fn spent_max(&self) -> Option<Amount> {
        let last = self.result.last_job();
        let prior = last.prior_costs();
        let jobs = last.cost().saturating_add(prior.earlier_jobs());
        (last.job() == self.last_submitted.id).then(|| jobs.saturating_add(prior.model_fee_max()))
    }
}

impl SavedProofs {
    fn note(&mut self, saved: Result<String>) -> Option<String> {
        match saved {
            Ok(path) => Some(self.last.insert(path).clone()),
            Err(error) => {
                self.failures += 1;
                self.first_failure.get_or_insert(error);
                None
            }
        }
    }

    pub(super) fn merge(&mut self, later: Self) {
        self.last = later.last.or(self.last.take());
        self.failures += later.failures;
        self.first_failure = self.first_failure.take().or(later.first_failure);
    }
}

fn paid_answer(answer: VerifiedAnswer<'_>) -> Answer<'_> {
    Answer {
        response: Cow::Borrowed(answer.response()),
        id: Some(RecordId { job: answer.job(), index: answer.index() }),
        earlier: None,
        proof: None,
    }
}

fn earlier_answer(proof: &Proof) -> Result<Answer<'static>, Problem> {
    let lost =
        || Problem::new(ErrorCode::RecordsDamaged, format!("{} has no response", proof.id()));
    Ok(Answer {
        response: Cow::Owned(response_of(proof)?.ok_or_else(lost)?),
        id: Some(RecordId::of(proof)),
        earlier: Some(proof.statement().time_ms),
        proof: None,
    })
}
