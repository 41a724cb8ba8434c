//! Checks that `--policy` suits a model, before its weights are read.

use palisade_api::{ErrorCode, Problem, printable};
use palisade_requests::{Head, Policy, Task};
use palisade_sdk::Result;

use super::{ImportOptions, ImportSource};

/// The room that the longest repository and the other options leave in an origin.
const IN_ORIGIN_BYTES_MAX: usize = 160;

/// Refuses a policy unless the model classifies texts and has its label.
pub(super) fn check(options: &ImportOptions, task: Task, head: Option<&Head>) -> Result<()> {
    let Some(policy) = &options.policy else { return Ok(()) };
    let Some(head) = head.filter(|_| task == Task::Classification) else {
        let text =
            format!("--policy is for text classifiers, and this model is imported for {task}");
        return Err(Problem::new(ErrorCode::Usage, text).hint(match task {
            Task::Reranking => "Add --task classification, or leave out --policy.",
            Task::Tensors => {
                "A model of tables gets its policy in Python: palisade.import_model(model, sample=..., \
                 policy=...). An export of a text classifier needs its config.json and tokenizer."
            }
            _ => "Leave out --policy.",
        }));
    };
    if policy.label.as_ref().is_some_and(|label| head.labels.contains(label)) {
        return Ok(());
    }
    let labels: Vec<String> = head.labels.iter().map(|label| format!("{label:?}")).collect();
    let text = format!("--policy must name one of the model's labels: {:.1000}", labels.join(", "));
    Err(invalid(&printable(&text)))
}

/// The origin of a model from a repository repeats its policy.
pub(super) fn check_fits_origin(options: &ImportOptions, source: &ImportSource) -> Result<()> {
    let bytes = options.policy.as_ref().map(Policy::to_string).unwrap_or_default().len();
    if source.repository().is_some() && bytes > IN_ORIGIN_BYTES_MAX {
        let text = format!("--policy has {bytes} bytes, and the limit is {IN_ORIGIN_BYTES_MAX}");
        return Err(Problem::new(ErrorCode::Usage, text).hint("Give the bands shorter names."));
    }
    Ok(())
}

pub(super) fn invalid(why: &str) -> Problem {
    Problem::new(ErrorCode::Usage, why).hint(
        "Write the label, and then each band with its lower limit, from the most favourable to the \
         least: --policy LABEL:keep=0,remove=0.8",
    )
}
