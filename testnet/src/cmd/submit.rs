//! `testnet submit`: submits jobs from the development account `client-0`, by running
//! `palisade job submit` against a node of the testnet.

use std::path::PathBuf;

use anyhow::Result;
use serde_json::{Value, json};

use super::print_document;
use crate::cli::{Context, SubmitArgs};
use crate::error;
use crate::files::NetDir;
use crate::models::Model;
use crate::net::Net;
use crate::palisade::PalisadeCli;

pub(crate) fn run(args: &SubmitArgs, context: &Context) -> Result<()> {
    let net = Net::open(NetDir::of(&args.net_args.name)?)?;
    let (model, mut inputs) = model_files(&net, &args.model)?;
    let api = net.ready_api()?;
    if !args.input.is_empty() {
        inputs.clone_from(&args.input);
    }
    let client = PalisadeCli::new(api.base(), &net.dir);
    let mut jobs = Vec::new();
    for number in 1..=args.count {
        let job = client.submit(&model, &inputs, args.watch)?;
        // With --watch the output describes the finished job, whose ID has a different key.
        let id = if args.watch { &job["id"] } else { &job["job"] };
        context.progress(&format!(
            "job {number}/{}: {}",
            args.count,
            id.as_str().unwrap_or_default()
        ));
        jobs.push(job);
    }
    // Without --watch, an accepted job counts as a success; with it, only a paid job does.
    // A job is `settled` if its committee agreed, and `resolved` if all validators decided it.
    let is_paid = |job: &&Value| job["state"] == "settled" || job["state"] == "resolved";
    let successful = jobs.iter().filter(|job| !args.watch || is_paid(job)).count();
    let document = json!({ "schema": "palisade.testnet-submit/1", "jobs": jobs });
    print_document(context, &document, || {
        let state = if args.watch { "paid" } else { "accepted" };
        format!("{successful} of {} jobs {state}", args.count)
    })?;
    if successful == jobs.len() {
        return Ok(());
    }
    let detail = format!("{} jobs ended without payment", jobs.len() - successful);
    Err(error::assertion(detail).hint("`palisade job list` shows how they ended").into())
}

/// Returns the path of a model and those of its example inputs. Writes the files of a built-in
/// model into the testnet's folder.
fn model_files(net: &Net, model: &str) -> Result<(PathBuf, Vec<PathBuf>)> {
    match Model::by_name(model) {
        Some(built_in) => built_in.write(&net.dir.file("models")),
        None => Ok((PathBuf::from(model), Vec::new())),
    }
}
