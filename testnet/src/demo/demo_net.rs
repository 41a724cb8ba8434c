//! Helpers that the checks of `palisade demo` share: waiting, API queries and job submission.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use palisade_api::jobs::{Job, PaymentState};
use palisade_api::validators::Validator;
use palisade_clock::{Deadline, poll};
use palisade_protocol::digest::{BlockId, JobId};
use palisade_protocol::units::Height;
use palisade_sdk::Transport;
use serde::Deserialize;

use crate::example;
use crate::files::Endpoints;
use crate::net::{Net, connect, height};
use crate::palisade::PalisadeCli;

/// The running testnet of the demo.
pub(super) struct DemoNet {
    pub net: Net,
    /// Names and APIs of all nodes, in the order of [`super::VALIDATORS`].
    pub apis: Vec<(String, Transport)>,
    /// Command line client, connected to the first node.
    pub client: PalisadeCli,
    /// Time at which the demo must have ended.
    pub deadline: Deadline,
}

impl DemoNet {
    pub(super) fn new(net: Net, endpoints: &Endpoints, deadline: Deadline) -> Result<Self> {
        let apis: Vec<(String, Transport)> = endpoints
            .nodes
            .iter()
            .map(|node| Ok((node.name.clone(), connect(&node.api)?)))
            .collect::<Result<_>>()?;
        let client = PalisadeCli::new(&endpoints.api, &net.dir);
        Ok(Self { net, apis, client, deadline })
    }

    /// Calls `condition` until it returns a value. Fails after `timeout` or at the deadline of the
    /// demo, with an error that ends in "waiting for `description`".
    pub(super) fn wait<T>(
        &self,
        description: &str,
        timeout: Duration,
        condition: impl FnMut() -> Option<T>,
    ) -> Result<T> {
        let timeout = timeout.min(self.deadline.remaining());
        let seconds = timeout.as_secs_f64();
        poll(timeout, condition)
            .with_context(|| format!("timed out after {seconds:.0} s waiting for {description}"))
    }

    /// API of the first node.
    pub(super) fn api(&self) -> &Transport {
        let (_, api) = &self.apis[0];
        api
    }

    pub(super) fn api_of(&self, node: &str) -> Result<&Transport> {
        let found = self.apis.iter().find(|(name, _)| name == node);
        found.map(|(_, api)| api).with_context(|| format!("no node {node}"))
    }

    /// Heights of the named nodes; `None` if one does not answer.
    pub(super) fn heights(&self, nodes: &[&str]) -> Option<Vec<u64>> {
        nodes.iter().map(|node| height(self.api_of(node).ok()?).ok()).collect()
    }

    /// Returns the ID of the block at a height, or an error if the nodes have different blocks.
    pub(super) fn common_block(&self, height: u64, nodes: &[&str]) -> Result<BlockId> {
        let mut common = None;
        for node in nodes {
            let id = self.api_of(node)?.block(Height(height))?.id;
            if *common.get_or_insert(id) != id {
                bail!("nodes have different blocks at height {height}: {node} has {id}");
            }
        }
        common.context("no nodes")
    }

    /// Gets the state of a validator from a node.
    pub(super) fn validator(&self, api: &Transport, node: &str) -> Result<Validator> {
        let id = &self.net.plan.node(node).context("no such node")?.validator;
        let mut validators = api.validators()?.validators.into_iter();
        let found = validators.find(|validator| validator.id.to_text() == *id);
        found.with_context(|| format!("{node} is not a validator"))
    }

    /// Gets the state of a job from the first node; `None` if it does not know the job or answer.
    pub(super) fn job(&self, id: &JobId) -> Option<Job> {
        self.api().job(&id.to_string()).ok()
    }

    /// Waits until a job has ended and its seats are paid, and returns it.
    pub(super) fn job_end(&self, id: &JobId, limit: Duration) -> Result<Job> {
        self.wait(&format!("the end of job {id}"), limit, || {
            self.job(id).filter(|job| job.payment == PaymentState::Settled)
        })
    }

    /// Submits a job that asks the example model by its listing.
    pub(super) fn submit_application(&self) -> Result<JobId> {
        self.client.submit(&[example::LISTING, example::APPLICATION])
    }
}

/// The error for a job that has not ended as it should.
pub(super) fn unexpected_end(job: &Job) -> anyhow::Error {
    let reason = job.reason.map_or("no reason", |reason| reason.name());
    anyhow::anyhow!("job {} {}: {reason}", job.id, job.status)
}

/// The output of `palisade node check --sandbox`.
#[derive(Deserialize)]
pub(super) struct SandboxReport {
    /// The isolation tier of this host's sandbox: `full`, or the names of its missing layers.
    pub tier: String,
}
