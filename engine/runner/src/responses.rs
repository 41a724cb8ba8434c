//! Answers the requests of a job in their order, and charges the job for each.
//!
//! Requests for texts are tried in groups, whose runs of the graph are done together. There a request has only a share
//! of the memory, and does not know how much of the job's fuel the earlier ones leave. If either has mattered, it runs
//! again alone. So nothing that validators attest depends on the groups.

use std::collections::VecDeque;
use std::time::Duration;

use palisade_protocol::engine::RUN_NS_PER_FUEL;
use palisade_protocol::job::Outcome;
use palisade_protocol::job_files::RequestRecord;
use palisade_requests::cost::{REQUEST_BYTE_FUEL, REQUEST_FUEL};
use palisade_requests::{CodedRow, RequestError};

use crate::context::{RequestContext, RequestFailure, Usage};
use crate::graph_runs::GraphRuns;
use crate::row_runs::RowRuns;
use crate::run::{JobAbort, JobExecution, RunFailure};
use crate::task::{self, Description, Progress};

/// Processor time for each unit of fuel that is charged outside the graph. The sandbox's limit follows from
/// the job's fuel *limit*, so a template could otherwise burn minutes and pay for a few instructions.
const TEXT_NS_PER_FUEL: u64 = 4 * RUN_NS_PER_FUEL;
/// Further time outside the graph, for the page faults of a new process on a busy host.
const TEXT_TIME_MIN: Duration = Duration::from_millis(100);
/// So many rows of a table are read before the first of them is answered. They take at most 8 MiB.
const ROWS_READ_AHEAD: usize = 1_024;
/// Enough short sentences to fill a stack. More would leave each too little memory.
const GROUP_REQUESTS_MAX: usize = 32;

/// A request that has run, but for which the job has not paid.
struct Attempt {
    response: Result<Vec<u8>, RequestFailure>,
    usage: Usage,
}

pub(crate) struct Responder<'a, 'j> {
    job: &'a mut JobExecution<'j>,
    runs: &'a GraphRuns<'a>,
    model: &'a Description<'a>,
    /// The most requests of a group.
    group_max: usize,
    /// The fuel that the job has paid for runs of the graph.
    graph_fuel: u64,
}

impl<'a, 'j> Responder<'a, 'j> {
    pub(crate) fn new(
        job: &'a mut JobExecution<'j>,
        runs: &'a GraphRuns<'a>,
        model: &'a Description<'a>,
    ) -> Self {
        let can_group = job.trace.is_nested() && model.table.is_none() && runs.stack_bytes > 0;
        let group_max = if can_group { GROUP_REQUESTS_MAX } else { 1 };
        Self { job, runs, model, group_max, graph_fuel: 0 }
    }

    pub(crate) fn respond_to_all(
        mut self,
        records: &[RequestRecord<'_>],
    ) -> Result<Vec<Vec<u8>>, JobAbort> {
        let start = self.runs.time_outside();
        let table = self.model.table;
        let mut responses = Vec::with_capacity(records.len());
        let mut group = VecDeque::new();
        for records in records.chunks(ROWS_READ_AHEAD) {
            let rows =
                Vec::from_iter(records.iter().map(|record| table?.reader.read(record.bytes)));
            let expected = rows.iter().flatten().filter_map(|row| Some(table?.rows_for(row)));
            let mut row_runs = RowRuns::new(expected.flatten(), self.job.stack_rows_max);
            for (at, (record, row)) in records.iter().zip(&rows).enumerate() {
                let count = self.group_max.min(records.len() - at);
                if group.is_empty() && count > 1 {
                    group = self.try_together(&records[at..][..count], &mut row_runs);
                }
                let attempt = group.pop_front().filter(|attempt| self.is_as_alone(attempt));
                let attempt =
                    attempt.unwrap_or_else(|| self.try_alone(record, &mut row_runs, row.as_ref()));
                let response = self.settle(record, attempt)?;
                let index = responses.len();
                responses.push(response.unwrap_or_else(|RequestFailure { error, remark }| {
                    self.job.remark.get_or_insert_with(|| format!("request {index}: {remark}"));
                    task::encode_error(error)
                }));
                // As soon as all work is paid for, so that a job of many slow requests is stopped early.
                if group.is_empty() {
                    self.check_time(start)?;
                }
            }
        }
        Ok(responses)
    }

    /// Does all of a request but its text.
    fn begin(
        &self,
        record: &RequestRecord<'_>,
        share_bytes: u64,
        row_runs: &mut RowRuns<'_>,
        row: Option<&CodedRow>,
    ) -> (RequestContext<'a>, Result<Progress, RequestFailure>) {
        let trace = self.job.trace.part();
        let mut context =
            RequestContext::new(self.runs, trace, record.limits, self.job.fuel_left(), share_bytes);
        let progress = context
            .charge(least_fuel(record))
            .map_err(RequestFailure::from)
            .and_then(|()| task::begin(&mut context, self.model, row_runs, record.bytes, row));
        (context, progress)
    }

    async fn finish(
        &self,
        mut context: RequestContext<'_>,
        progress: Result<Progress, RequestFailure>,
    ) -> Attempt {
        let response = async { task::finish(&mut context, self.model, progress?).await }.await;
        Attempt { response, usage: context.into_usage() }
    }

    fn try_alone(
        &self,
        record: &RequestRecord<'_>,
        row_runs: &mut RowRuns<'_>,
        row: Option<&CodedRow>,
    ) -> Attempt {
        match self.begin(record, u64::MAX, row_runs, row) {
            // A row takes too little time to make a future for it.
            (context, Ok(Progress::Answered(response))) => {
                Attempt { response: Ok(response), usage: context.into_usage() }
            }
            (context, progress) => {
                self.runs.complete([self.finish(context, progress)].into_iter()).remove(0)
            }
        }
    }

    fn try_together(
        &mut self,
        records: &[RequestRecord<'_>],
        row_runs: &mut RowRuns<'_>,
    ) -> VecDeque<Attempt> {
        let share_bytes = self.runs.stack_bytes / records.len() as u64;
        let begun = records.iter().map(|record| self.begin(record, share_bytes, row_runs, None));
        let attempts = self.runs.complete(begun.map(|(context, it)| self.finish(context, it)));
        // Nobody pays for such an attempt, and the next requests are probably as large.
        if attempts.iter().any(|attempt| attempt.usage.has_exceeded_share) {
            self.group_max = 1;
        }
        attempts.into()
    }

    fn is_as_alone(&self, Attempt { usage, .. }: &Attempt) -> bool {
        !usage.has_exceeded_share && usage.fuel <= self.job.fuel_left()
    }

    /// Charges the job. The outer error ends it: a request that lacks fuel only because of its job must not get
    /// another response than it would alone.
    fn settle(
        &mut self,
        record: &RequestRecord<'_>,
        Attempt { response, usage }: Attempt,
    ) -> Result<Result<Vec<u8>, RequestFailure>, RunFailure> {
        let job = &mut *self.job;
        let left = job.fuel_left();
        job.trace.add(usage.trace);
        job.padding_bytes += usage.padding_bytes;
        self.graph_fuel += usage.graph_fuel;
        // The job's limit was the lower one, so the request might have succeeded within its own.
        if let Err(RequestFailure { error: RequestError::FuelExhausted { needed: None }, remark }) =
            &response
            && left < record.limits.fuel.0
        {
            job.fuel_used += left;
            return Err(RunFailure::without_code(Outcome::FuelExhausted, remark));
        }
        job.charge(usage.fuel.max(least_fuel(record)), "answering a request")?;
        Ok(response)
    }

    /// Stops the job if its time outside the graph, since `start`, is far beyond the fuel charged there. The sandbox
    /// limits the time of the graph.
    fn check_time(&self, start: Duration) -> Result<(), JobAbort> {
        let time = self.runs.time_outside().saturating_sub(start);
        let paid = (self.job.fuel_used - self.graph_fuel).saturating_mul(TEXT_NS_PER_FUEL);
        if time <= TEXT_TIME_MIN + Duration::from_nanos(paid) {
            Ok(())
        } else {
            Err(JobAbort::TooSlow)
        }
    }
}

/// A request is hashed and answered even if its own limit is lower than this.
fn least_fuel(record: &RequestRecord<'_>) -> u64 {
    REQUEST_FUEL + record.bytes.len() as u64 * REQUEST_BYTE_FUEL
}
