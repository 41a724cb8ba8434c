//! Formats jobs and their events as text.

use api::amount::format_pal;
use api::events::Event;
use api::jobs::{Job, Seat};
use api::printable;
use serde_json::Value;

/// Names the lines of [`format_job`] that no receipt proves.
pub(super) const UNPROVEN: &str =
    "(height, reason, paid_from_slashes and the seats are the node's word)";

/// Formats a job as lines of `key value`, followed by a line for each seat.
pub(super) fn format_job(job: &Job) -> String {
    fn or_null(value: Option<impl ToString>) -> String {
        value.map_or_else(|| "null".to_owned(), |value| value.to_string())
    }
    let members = [
        ("burned", format_pal(job.burned.0)),
        ("client", job.client.to_string()),
        ("compensated", format_pal(job.compensated.0)),
        ("deadline", job.deadline.to_string()),
        ("end_height", or_null(job.end_height)),
        ("engine", job.engine.to_string()),
        ("fee", format_pal(job.fee.0)),
        ("fuel", or_null(job.fuel)),
        ("fuel_limit", job.fuel_limit.to_string()),
        ("height", job.height.to_string()),
        ("id", job.id.to_string()),
        ("inclusion_height", job.inclusion_height.to_string()),
        ("input", job.input.to_string()),
        ("k", job.k.to_string()),
        ("locked", format_pal(job.locked.0)),
        ("model_root", job.model_root.to_string()),
        ("outcome", or_null(job.outcome.map(|outcome| outcome.name()))),
        ("paid", format_pal(job.paid.0)),
        ("paid_from_slashes", format_pal(job.paid_from_slashes.0)),
        ("payer", job.payer.to_string()),
        ("reason", or_null(job.reason.as_deref().map(printable))),
        ("refunded", format_pal(job.refunded.0)),
        ("result_root", or_null(job.result_root)),
        ("state", job.state.to_string()),
    ];
    let members = members.iter().map(|(key, value)| format!("{key:<16} {value}"));
    members.chain(job.seats.iter().map(format_seat)).collect::<Vec<_>>().join("\n")
}

/// Describes the progress of a seat: nothing yet, committed to a result, revealed it, or declined.
fn format_seat(seat: &Seat) -> String {
    let status = match (seat.declined, seat.result_root, seat.commit_height) {
        (Some(reason), ..) => format!("declined: {reason}"),
        (None, Some(root), _) => format!("result {:.12}…", root.to_string()),
        (None, None, Some(height)) => format!("committed at height {height}, nothing revealed"),
        (None, None, None) => "nothing yet".to_owned(),
    };
    let moniker = printable(seat.moniker.as_deref().unwrap_or_default());
    let paid = format_pal(seat.paid.0);
    format!("seat {:<3} {:<10} {moniker:<10} {status}, paid {paid}", seat.seat, seat.level)
}

/// Formats an event as one line, with all members that tell events of the same job apart.
pub(super) fn format_event(event: &Event) -> String {
    let fields = serde_json::to_value(&event.fields).unwrap_or_default();
    let shown: Vec<String> = fields
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(key, _)| !["name", "job", "domain"].contains(&key.as_str()))
        .map(|(key, value)| format!("{key} {}", shorten(value)))
        .collect();
    format!("{:>6}  {:<14} {}", event.height.0, event.fields.name(), shown.join(", "))
}

/// Formats a value of an event. Texts of more than 24 bytes, such as hashes, are cut to 16
/// characters.
fn shorten(value: &Value) -> String {
    match value {
        Value::String(text) if text.len() > 24 => format!("{}…", printable(&format!("{text:.16}"))),
        Value::String(text) => printable(text),
        Value::Array(items) => items.iter().map(shorten).collect::<Vec<_>>().join(" "),
        other => printable(&other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use api::jobs::{Level, SeatFailure};
    use protocol::digest::ValidatorId;
    use protocol::units::{Amount, Height};

    use super::*;

    #[test]
    fn seat_status_names_commit_result_or_reason() {
        let root = format!("{:0<64}", "0123456789abcdef").parse().ok();
        for (commit_height, result_root, declined, shown) in [
            (None, None, None, "nothing yet"),
            (Some(Height(7)), None, None, "committed at height 7, nothing revealed"),
            (Some(Height(7)), root, None, "result 0123456789ab…"),
            (None, None, Some(SeatFailure::NoShow), "declined: no_show"),
        ] {
            let seat = Seat {
                seat: 0,
                level: Level::Committee,
                validator: ValidatorId::ZERO,
                moniker: Some("bob".to_owned()),
                commit_height,
                reveal_height: None,
                result_root,
                declined,
                paid: Amount::ZERO,
            };
            assert_eq!(
                format_seat(&seat),
                format!("seat 0   committee  bob        {shown}, paid 0 PAL")
            );
        }
    }
}
