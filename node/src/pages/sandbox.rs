//! Explorer page for the sandbox in which this node runs models.

use serde_json::{Value, json};

use super::markup::{Html, html};
use super::table::{fields, table};

/// Renders the sandbox's status and the number of runs that it has killed, by cause.
pub(crate) fn show(document: &Value) -> Html {
    let kills_by_cause = document["kills"].as_object().into_iter().flatten();
    let kills: Vec<Value> =
        kills_by_cause.map(|(cause, runs)| json!({"cause": cause, "runs": runs})).collect();
    let kills: Vec<&Value> = kills.iter().collect();
    // `open` says whether the sandbox is usable, and `runs_models` whether the processor is
    // supported. The member after each holds the error if not.
    let names = "tier open closed_because runs_models unfit_because slots running";
    html!(
        "{}<h2>Runs that the sandbox ended</h2>{}",
        fields(document, names),
        table("kill-rows", "cause runs", &kills, &html!("None since the node started."))
    )
}
