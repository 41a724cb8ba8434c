//! Cuts the rows of a command into batches, each of which fits one job.

use std::borrow::Cow;

use anyhow::Result;
use palisade_protocol::params::Params;
use palisade_records::Case;
use palisade_sdk::requests::Task;
use palisade_sdk::{ModelHandle, Request};

use super::check::BadRow;

/// A batch is as large as all before it. Small ones give the first answers early, and spread a short file over
/// the validators. In the largest, the cost of a job itself no longer matters.
const ROWS_MIN: usize = 1_024;
const ROWS_MAX: usize = 4_096;
/// Long texts and wide rows make a batch shorter, so that all batches under way still fit into memory.
const JOB_BYTES_MAX: usize = 1 << 20;
/// Only one batch runs at a time on this machine, and each starts a sandbox and opens the model.
const LOCAL_BYTES_MAX: usize = 8 << 20;

/// Where the batches of a command run.
#[derive(Clone, Copy)]
pub(super) enum Destination {
    Jobs,
    ThisMachine,
}

pub(super) type Row = Result<(Request, Option<Case>), BadRow>;

/// Consecutive rows.
#[derive(Default)]
pub(super) struct Batch {
    /// The number of rows before it.
    start: usize,
    /// `None` stands for the next of `requests`.
    rows: Vec<Option<BadRow>>,
    pub(super) requests: Vec<Request>,
    /// One for each request.
    pub(super) cases: Vec<Option<Case>>,
}

impl Batch {
    /// Each row with its index among all rows of the command.
    pub(super) fn rows(&self) -> impl Iterator<Item = (usize, Result<&Request, &BadRow>)> {
        let mut requests = self.requests.iter();
        let rows = self.rows.iter().map_while(move |row| match row {
            Some(bad) => Some(Err(bad)),
            None => requests.next().map(Ok),
        });
        (self.start..).zip(rows)
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// The requests at these ascending positions.
    pub(super) fn select(&self, positions: &[usize]) -> Cow<'_, [Request]> {
        if positions.len() == self.requests.len() {
            return Cow::Borrowed(&self.requests);
        }
        positions.iter().map(|at| self.requests[*at].clone()).collect()
    }

    pub(super) fn push(&mut self, row: Row) {
        match row {
            Ok((request, case)) => {
                self.rows.push(None);
                self.requests.push(request);
                self.cases.push(case);
            }
            Err(bad) => self.rows.push(Some(bad)),
        }
    }

    /// Divides it by the limits of a job.
    fn split(self, model: &ModelHandle, params: &Params) -> Vec<Self> {
        let lengths = Vec::from_iter(model.split(&self.requests, params).iter().map(|it| it.len()));
        if lengths.len() <= 1 {
            return vec![self];
        }
        let mut lengths = lengths.into_iter().peekable();
        let mut requests = self.requests.into_iter().zip(self.cases);
        let mut parts = Vec::new();
        let mut part = Self { start: self.start, ..Self::default() };
        for (index, row) in (self.start..).zip(self.rows) {
            if row.is_none() && lengths.next_if_eq(&part.requests.len()).is_some() {
                parts.push(std::mem::replace(&mut part, Self { start: index, ..Self::default() }));
            }
            let Some(row) = row.map(Err).or_else(|| requests.next().map(Ok)) else { break };
            part.push(row);
        }
        parts.push(part);
        parts
    }
}

/// Reads no more rows than the next batches need.
pub(super) fn batches<'a>(
    mut rows: impl Iterator<Item = Result<Row>> + 'a,
    model: &'a ModelHandle,
    params: &'a Params,
    destination: Destination,
) -> impl Iterator<Item = Result<Batch>> + 'a {
    let bytes_max = match destination {
        Destination::Jobs => JOB_BYTES_MAX,
        Destination::ThisMachine => LOCAL_BYTES_MAX,
    };
    let mut start = 0_usize;
    let mut read = move || -> Result<Option<Batch>> {
        let mut batch = Batch { start, ..Batch::default() };
        let mut bytes = 0;
        while batch.len() < start.clamp(ROWS_MIN, ROWS_MAX) && bytes < bytes_max {
            let Some(row) = rows.next().transpose()? else { break };
            // Tensors come from the arguments, and share one trial run.
            let counted = row.as_ref().ok().filter(|(it, _)| it.body.task() != Task::Tensors);
            bytes += counted.map_or(0, |(request, _)| request.encoded_len());
            batch.push(row);
        }
        start += batch.len();
        Ok((batch.len() > 0).then_some(batch))
    };
    std::iter::from_fn(move || read().transpose()).flat_map(|batch| match batch {
        Ok(batch) => Vec::from_iter(batch.split(model, params).into_iter().map(Ok)),
        Err(error) => vec![Err(error)],
    })
}
