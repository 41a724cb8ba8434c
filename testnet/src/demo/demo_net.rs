//! Helpers that the checks of `palisade demo` share: waiting, API queries and job submission.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::client::{ApiClient, list, number, text};
use crate::clock::{Deadline, poll};
use crate::error;
use crate::files::{Endpoints, NetDir};
use crate::models::Model;
use crate::net::Net;
use crate::palisade::PalisadeCli;

/// The running testnet of the demo.
pub(super) struct DemoNet {
    pub net: Net,
    /// Names and APIs of all nodes, in the order of [`super::VALIDATORS`].
    pub apis: Vec<(String, ApiClient)>,
    /// Command line client, connected to the first node.
    pub client: PalisadeCli,
    /// Time at which the demo must have ended.
    pub deadline: Deadline,
}

impl DemoNet {
    pub(super) fn new(net: Net, endpoints: &Endpoints, deadline: Deadline) -> Result<Self> {
        let apis: Vec<(String, ApiClient)> = endpoints
            .nodes
            .iter()
            .map(|node| (node.name.clone(), ApiClient::new(node.api.clone())))
            .collect();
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
        let timeout = timeout.min(self.deadline.left());
        let seconds = timeout.as_secs_f64();
        poll(timeout, condition)
            .with_context(|| format!("timed out after {seconds:.0} s waiting for {description}"))
    }

    /// API of the first node.
    pub(super) fn api(&self) -> &ApiClient {
        let (_, api) = &self.apis[0];
        api
    }

    pub(super) fn api_of(&self, node: &str) -> Result<&ApiClient> {
        let found = self.apis.iter().find(|(name, _)| name == node);
        found.map(|(_, api)| api).with_context(|| format!("no node {node}"))
    }

    /// Heights of the named nodes; `None` if one does not answer.
    pub(super) fn heights(&self, nodes: &[&str]) -> Option<Vec<u64>> {
        nodes.iter().map(|node| self.api_of(node).ok()?.height().ok()).collect()
    }

    /// Returns the ID of the block at a height, or an error if the nodes have different blocks.
    pub(super) fn common_block(&self, height: u64, nodes: &[&str]) -> Result<String> {
        let mut common: Option<String> = None;
        for node in nodes {
            let block = self.api_of(node)?.get(&format!("/v1/blocks/{height}"))?;
            let id = text(&block, "id")?.to_owned();
            if *common.get_or_insert_with(|| id.clone()) != id {
                bail!("nodes have different blocks at height {height}: {node} has {id}");
            }
        }
        common.context("no nodes")
    }

    /// Gets the state of a validator from a node.
    pub(super) fn validator(&self, api: &ApiClient, node: &str) -> Result<Value> {
        let id = &self.net.plan.node(node).context("no such node")?.validator;
        let validators = api.get("/v1/validators")?;
        let row = list(&validators, "validators")?.iter().find(|row| row["id"] == **id);
        row.cloned().with_context(|| format!("{node} is not a validator"))
    }

    /// Gets the state of a job from a node.
    pub(super) fn job(&self, api: &ApiClient, id: &str) -> Result<Value> {
        api.get(&format!("/v1/jobs/{id}"))
    }

    /// Waits until a job has ended, and returns its API document.
    pub(super) fn job_end(&self, id: &str, limit: Duration) -> Result<Value> {
        self.wait(&format!("the end of job {id}"), limit, || {
            let job = self.job(self.api(), id).ok()?;
            number(&job, "end_height").ok().map(|_| job)
        })
    }

    /// Submits a job with a built-in model and its example input. Returns the job ID.
    pub(super) fn submit(&self, model: &str, flags: &[&str]) -> Result<String> {
        let model = Model::by_name(model).context("no such model")?;
        let (file, inputs) = model.write(&self.net.dir.file("models"))?;
        let watch = false;
        let answer = self.client.submit_with(&file, &inputs, watch, flags)?;
        job_id(&answer)
    }
}

/// The job ID in the output of `job submit`.
pub(super) fn job_id(answer: &Value) -> Result<String> {
    Ok(text(answer, "job")?.to_owned())
}

/// Whether the `state` of a job is one of these final states.
pub(super) fn ended_in(job: &Value, states: &[&str]) -> bool {
    states.contains(&job["state"].as_str().unwrap_or_default())
}

/// Returns an error if the sandbox of this host is weaker than the configuration of the nodes
/// allows.
pub(super) fn require_sandbox(dir: &NetDir) -> Result<()> {
    // A placeholder: the nodes do not run yet, and `doctor --sandbox` sends no API request.
    let no_api = "http://127.0.0.1:1";
    let node = PalisadeCli::new(no_api, dir).with_home(dir.home(super::VALIDATORS[0]));
    let output = node.run(&["doctor", "--sandbox"])?;
    if output.status.success() {
        return Ok(());
    }
    let document: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let failing =
        list(&document, "checks").unwrap_or_default().iter().filter(|row| row["ok"] == false);
    let failures: Vec<String> =
        failing.map(|row| format!("{}: {}", row["check"], row["found"])).collect();
    let detail = format!("this host's sandbox is too weak: {}", failures.join(", "));
    let hint = "`palisade doctor --sandbox` shows how to fix this; --allow-degraded accepts it";
    Err(error::unavailable(detail, hint).into())
}
