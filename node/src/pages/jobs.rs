//! Explorer pages for the list of recent jobs, and for one job with its seats, escrow and events.
//!
//! A seat is a validator's place in the job's committee. Each seat runs the job, commits to a hash
//! of its result, and then reveals the result.

use serde_json::Value;

use super::chart::lane;
use super::markup::{Html, html};
use super::member::member;
use super::table::{fields, paginated_table, rows, table, table_of};
use crate::pages::number;

/// Renders one page of the job list.
pub(crate) fn list(document: &Value) -> Html {
    let columns = "job=id state client paid inclusion_height end_height";
    let empty = html!(
        "No recent job: <code>palisade job submit --model examples/digits/digits.onnx --input examples/digits/samples/digit-00.npy</code> runs one."
    );
    paginated_table(("job-rows", "jobs"), columns, document, &empty)
}

/// Renders one job from its API document and the document with its events.
pub(crate) fn show(job: &Value, events: &Value) -> Html {
    let job_fields = "id state reason client model=model_root input outcome \
        result_root fuel fuel_limit inclusion_height end_height";
    let escrow_fields = "payer locked paid fee burned refunded paid_from_slashes compensated";
    let columns = "height name seat validator amount transaction=tx";
    html!(
        r#"{}
        <h2>Seats</h2><p>{}</p>{}
        <h2>Escrow</h2><div id="escrow">{}</div>
        <h2>Events</h2>{}"#,
        fields(job, job_fields),
        agreement(job),
        timeline(job),
        fields(job, escrow_fields),
        table("events", columns, &rows(events, "events"), &html!("None."))
    )
}

/// The number of seats that revealed the accepted result.
fn agreement(job: &Value) -> Html {
    let (seats, result) = (rows(job, "seats"), &job["result_root"]);
    if result.is_null() {
        return html!("The job has no accepted result.");
    }
    let agree = seats.iter().filter(|seat| seat["result_root"] == *result);
    html!("{} of {} seats agree on the result.", agree.count(), seats.len())
}

/// Renders a table with one row per seat. Each row has a bar (`lane`) that spans the blocks from
/// the job's inclusion to its end. The CSS class `n` aligns numbers to the right.
fn timeline(job: &Value) -> Html {
    let begin = number(job, "inclusion_height");
    // `height` is the chain's current height. Once a job has ended, `deadline` is the height at
    // which it ended.
    let end = number(job, "height").min(number(job, "deadline"));
    let blocks = end.saturating_sub(begin).max(1);
    let row = |seat: &Value| {
        // `number` gives 0 if the seat has not committed or revealed; its bar then runs to the end.
        let blocks_until = |key: &str| match number(seat, key) {
            0 => blocks,
            height => height.saturating_sub(begin).min(blocks),
        };
        let (commit, reveal) = (blocks_until("commit_height"), blocks_until("reveal_height"));
        let answer = if seat["declined"].is_null() { "result_root" } else { "declined" };
        html!(
            r#"<tr><td>{}<td>{}<td class="lane">{}<td class="n">{}<td class="n">{}<td>{}<td class="n">{}"#,
            member(seat, "moniker"),
            member(seat, "validator"),
            lane(commit, reveal, blocks),
            member(seat, "commit_height"),
            member(seat, "reveal_height"),
            member(seat, answer),
            member(seat, "paid")
        )
    };
    let head = html!(
        r#"<th>moniker<th>validator<th>until commit, until reveal<th class="n">commit<th class="n">reveal<th>result<th class="n">paid"#
    );
    let empty = html!("The job has no committee yet.");
    table_of("timeline", &head, &rows(job, "seats"), row, &empty)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The chain deletes the records of old jobs, so the page must not claim that no job ever ran.
    #[test]
    fn an_empty_list_has_no_recent_job() {
        let page = list(&json!({"jobs": []})).into_string();
        assert!(page.contains("No recent job"), "{page}");
    }

    #[test]
    fn seats_have_lanes_from_inclusion_to_end() {
        let job = json!({
            "inclusion_height": 10, "height": 90, "deadline": 20, "result_root": "aa",
            "seats": [
                {
                    "moniker": "<b>", "commit_height": 14, "reveal_height": 17,
                    "result_root": "aa", "paid": "10000",
                },
                {"declined": "no_show"},
            ],
        });
        let page = show(&job, &Value::Null).into_string();
        for part in [
            "1 of 2 seats agree",
            "<svg viewBox=\"0 0 10 1\"",
            "class=\"runs\" width=\"4\"",
            "class=\"waits\" x=\"4\" width=\"3\"",
            "class=\"runs\" width=\"10\"",
            "no_show",
            "0.01 PAL",
            "&lt;b&gt;",
        ] {
            assert!(page.contains(part), "{part}: {page}");
        }
    }
}
