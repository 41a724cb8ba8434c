//! Cuts the rows of a command into batches, each of which fits one job.

use std::borrow::Cow;

use anyhow::Result;
use palisade_protocol::params::Params;
use palisade_records::Case;
use palisade_sdk::requests::Task;
use palisade_sdk::{ModelHandle, Request};

use super::check::BadRow;

/// With this many rows, the cost of a job itself no longer matters.
const ROWS_MAX: usize = 1_024;
/// Long texts and wide rows make a batch shorter, so that all batches under way still fit into memory.
const BYTES_MAX: usize = 512 << 10;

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
) -> impl Iterator<Item = Result<Batch>> + 'a {
    let mut start = 0;
    let mut read = move || -> Result<Option<Batch>> {
        let mut batch = Batch { start, ..Batch::default() };
        let mut bytes = 0;
        while batch.len() < ROWS_MAX && bytes < BYTES_MAX {
            let Some(row) = rows.next().transpose()? else { break };
            // Tensors come from the arguments, and share one trial run.
            let counted = row.as_ref().ok().filter(|(it, _)| it.body.task() != Task::Tensors);
            bytes += counted.map_or(0, |(request, _)| request.to_bytes().len());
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
