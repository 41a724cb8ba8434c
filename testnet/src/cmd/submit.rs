//! `testnet submit`: submits jobs from the development account `client-0`, by running
//! `palisade job submit` against a node of the testnet.

use std::path::PathBuf;

use anyhow::Result;
use palisade_api::jobs::JobStatus;
use serde::Serialize;
use serde_json::Value;

use super::print_document;
use crate::cli::{Context, SubmitArgs};
use crate::error;
use crate::files::NetDir;
use crate::models::ExampleModel;
use crate::net::Net;
use crate::palisade::PalisadeCli;

#[derive(Serialize)]
struct SubmittedJobsDocument<'a> {
    /// The output of `palisade job submit` for each job.
    jobs: &'a [Value],
    schema: &'static str,
}

pub(crate) fn run(args: &SubmitArgs, context: &Context) -> Result<()> {
    let net = Net::open(NetDir::of(&args.net_args.name)?)?;
    let (model, mut inputs) = model_files(&net, &args.model)?;
    let api = net.ready_api()?;
    if !args.input.is_empty() {
        inputs.clone_from(&args.input);
    }
    let client = PalisadeCli::new(api.url(), &net.dir);
    let mut jobs = Vec::new();
    let mut successful = 0;
    for number in 1..=args.count {
        let job = client.submit(&model, &inputs, args.watch)?;
        context.progress(&format!("job {number}/{}: {}", args.count, job.id));
        // Without --watch, an accepted job counts as a success.
        if !args.watch || api.job(&job.id.to_string())?.status == JobStatus::Succeeded {
            successful += 1;
        }
        jobs.push(job.document);
    }
    let document = SubmittedJobsDocument { jobs: &jobs, schema: "palisade.testnet-submit/1" };
    print_document(context, &document, || {
        let state = if args.watch { "succeeded" } else { "accepted" };
        format!("{successful} of {} jobs {state}", args.count)
    })?;
    if successful == jobs.len() {
        return Ok(());
    }
    let detail = format!("{} jobs failed", jobs.len() - successful);
    Err(error::assertion(detail).hint("`palisade job list --status failed` shows why").into())
}

/// Returns the path of a model and those of its example inputs. Writes the files of a built-in
/// model into the testnet's folder.
fn model_files(net: &Net, model: &str) -> Result<(PathBuf, Vec<PathBuf>)> {
    match ExampleModel::by_name(model) {
        Some(built_in) => built_in.write(&net.dir.file("models")),
        None => Ok((PathBuf::from(model), Vec::new())),
    }
}
