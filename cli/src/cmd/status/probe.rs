//! `palisade status --probe`: the liveness or readiness of a node as an exit code, for supervisors.

use anyhow::Result;
use palisade_api::status::{Liveness, Readiness};
use palisade_api::{ErrorCode, Exit, Problem, printable};
use palisade_operating::health::check_has_started;
use palisade_sdk::parse_response;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::context::Context;

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum HealthProbe {
    /// All actors of the node respond.
    Live,
    /// The node is in sync, and has peers and a recent block.
    Ready,
}

#[derive(Serialize)]
struct HealthDocument<T> {
    schema: &'static str,
    ok: bool,
    answer: T,
}

pub(super) fn run(context: &Context, kind: HealthProbe) -> Result<Exit> {
    match kind {
        HealthProbe::Live => {
            probe(context, "/livez", |answer: &Liveness| (answer.ok, &answer.failing))
        }
        HealthProbe::Ready => {
            probe(context, "/readyz", |answer: &Readiness| (answer.ok, &answer.failing))
        }
    }
}

/// Requests a health route. `verdict` returns the members `ok` and `failing` of its response.
fn probe<T: Serialize + DeserializeOwned>(
    context: &Context,
    path: &str,
    verdict: fn(&T) -> (bool, &[String]),
) -> Result<Exit> {
    let node = context.node_client()?;
    let (status, body) = node.transport.get_any_status(path)?;
    // This call fails if the node at the address belongs to another home.
    node.status()?;
    check_has_started(context.host())?;
    // These routes send the same document with every status.
    let first_failing = match parse_response::<T>(200, &body, node.transport.url()) {
        Ok(answer) if status == 200 && verdict(&answer).0 => {
            let document = HealthDocument { schema: "palisade.health/1", ok: true, answer };
            context.output.document(&document, || "ok".to_owned());
            return Ok(Exit::Ok);
        }
        Ok(answer) => verdict(&answer).1.first().cloned(),
        Err(problem) if status == 200 => return Err(problem.into()),
        Err(_) => None,
    };
    // The first failing check determines the hint, but the exit code is always `Unavailable`. The
    // checks of `/livez` have no codes of their own.
    let code = first_failing.and_then(|name| ErrorCode::find(&format!("check.{name}")));
    let body = printable(&String::from_utf8_lossy(&body));
    let detail = format!("{path} responded with status {status}: {body}");
    let problem = Problem::new(code.unwrap_or(ErrorCode::ApiOverloaded), detail);
    Err(problem.exit(Exit::Unavailable).into())
}
