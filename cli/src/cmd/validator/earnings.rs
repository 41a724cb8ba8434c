//! `palisade validator earnings`: the earnings and slashes of an account for a period, as CSV.

use anyhow::Result;
use palisade_api::earnings::{Earning, EarningKind, EarningList};
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_clock::timestamp::{parse_date, rfc3339};
use palisade_protocol::digest::Address;
use palisade_protocol::units::{TimeMs, UPAL_PER_PAL};
use palisade_records::csv;
use palisade_sdk::{Transport, faulty_node};
use palisade_terminal::while_busy;
use serde::Serialize;

use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::transactions::address::address_of;
use crate::transactions::sender::own_operator;

const DAY_MS: u64 = 86_400_000;
const CSV_HEADER: [&str; 8] =
    ["date", "first_height", "last_height", "kind", "validator", "owner", "paid_to", "amount_pal"];

#[derive(clap::Args, Debug)]
pub(crate) struct EarningsArgs {
    /// Address of the account; by default your own, or that of this node's operator.
    account: Option<String>,
    /// First day (YYYY-MM-DD, in UTC); by default that of the genesis.
    #[arg(long, value_name = "DATE", value_parser = parse_day)]
    from: Option<TimeMs>,
    /// Last day, which must be over; by default the export ends with the node's newest block.
    #[arg(long, value_name = "DATE", value_parser = parse_day)]
    through: Option<TimeMs>,
}

fn parse_day(text: &str) -> Result<TimeMs, &'static str> {
    parse_date(text).map(|seconds| TimeMs(seconds * 1_000)).ok_or("expected YYYY-MM-DD")
}

fn date(time: TimeMs) -> String {
    rfc3339(time.0 / 1_000).chars().take_while(|c| *c != 'T').collect()
}

/// The sum of one kind of earning on one day.
#[derive(Debug, Serialize)]
struct EarningsRow {
    date: String,
    first_height: u64,
    last_height: u64,
    kind: EarningKind,
    validator: String,
    owner: String,
    paid_to: String,
    /// In upal, and negative for a slash.
    #[serde(serialize_with = "crate::output::as_text")]
    amount: i128,
}

#[derive(Serialize)]
struct EarningsDocument {
    schema: &'static str,
    account: String,
    /// The end of the period, in RFC 3339.
    through: String,
    rows: Vec<EarningsRow>,
}

pub(super) fn run(context: &Context, node: &NodeClient, args: &EarningsArgs) -> Result<Exit> {
    let account =
        address_of(node, args.account.as_deref()).or_else(|error| match args.account {
            None => own_operator(context, node).map_err(|_| error),
            Some(_) => Err(error),
        })?;
    if args.through.is_some() && args.through < args.from {
        let problem = Problem::new(ErrorCode::Usage, "--through is before --from");
        return Err(problem.hint("Swap the two dates.").into());
    }
    let read = || read_rows(&node.transport, &account, args);
    let (rows, end) = while_busy("reading the earnings", read)?;
    let through = rfc3339(end.0 / 1_000);
    context.output.progress(&format!("{account} through {through}"));
    let schema = "palisade.account-earnings/1";
    let account = account.to_string();
    let export = EarningsDocument { schema, account, through, rows };
    context.output.document(&export, || {
        let lines = std::iter::once(csv::line(CSV_HEADER)).chain(export.rows.iter().map(csv_line));
        lines.collect::<String>().trim_end().to_owned()
    });
    Ok(Exit::Ok)
}

/// The rows of the period, and its end.
fn read_rows(
    node: &Transport,
    account: &Address,
    args: &EarningsArgs,
) -> Result<(Vec<EarningsRow>, TimeMs)> {
    let end = args.through.map(|day| TimeMs(day.0 + DAY_MS - 1));
    let is_wanted = |earning: &&Earning| end.is_none_or(|end| earning.day_ms <= end);
    let mut rows = Vec::new();
    let mut from = args.from.unwrap_or_default();
    let mut after = None;
    loop {
        let page = node.earnings(account, from, after)?;
        // Each page is checked, because another node may have answered.
        check_complete(&page, from, end)?;
        rows.extend(page.earnings.iter().filter(is_wanted).map(row));
        let Some(last) = page.earnings.last().filter(|it| page.after.is_some() && is_wanted(it))
        else {
            rows.sort_by_key(|row| row.first_height);
            return Ok((rows, end.unwrap_or(page.complete_through_ms)));
        };
        if (last.day_ms, page.after) <= (from, after) {
            return Err(faulty_node("the pages of its earnings do not advance").into());
        }
        from = last.day_ms;
        after = page.after;
    }
}

/// Fails unless the node has all earnings of the period.
fn check_complete(page: &EarningList, from: TimeMs, end: Option<TimeMs>) -> Result<(), Problem> {
    if from < page.complete_from_ms {
        let first = date(page.complete_from_ms);
        let text = format!("the node has all earnings only from {first} on");
        return Err(Problem::new(ErrorCode::BlockPruned, text).hint(format!(
            "Add --from {first}, or ask a node that has followed the chain for longer: palisade --api URL."
        )));
    }
    let needed = end.unwrap_or(from);
    if page.complete_through_ms <= needed {
        let newest = rfc3339(page.complete_through_ms.0 / 1_000);
        let text =
            format!("the period includes {}, but the newest block is from {newest}", date(needed));
        return Err(Problem::new(ErrorCode::BlockUnknown, text).hint(
            "If that day is not over yet, leave out --through. If the node is behind, wait: palisade status --until synced.",
        ));
    }
    Ok(())
}

fn row(earning: &Earning) -> EarningsRow {
    let sign = if earning.kind == EarningKind::Slash { -1 } else { 1 };
    EarningsRow {
        date: date(earning.day_ms),
        first_height: earning.first_height.0,
        last_height: earning.last_height.0,
        kind: earning.kind,
        validator: earning.validator.to_text(),
        owner: earning.owner.to_string(),
        paid_to: earning.paid_to.to_string(),
        amount: sign * i128::from(earning.amount.0),
    }
}

fn csv_line(row: &EarningsRow) -> String {
    let EarningsRow { date, first_height, last_height, kind, validator, owner, paid_to, amount } =
        row;
    let sign = if *amount < 0 { "-" } else { "" };
    let upal = amount.unsigned_abs();
    let whole = upal / u128::from(UPAL_PER_PAL);
    let fraction = upal % u128::from(UPAL_PER_PAL);
    csv::line([
        date,
        &first_height.to_string(),
        &last_height.to_string(),
        &kind.to_string(),
        validator,
        owner,
        paid_to,
        &format!("{sign}{whole}.{fraction:06}"),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_is_a_valid_date() {
        assert_eq!(parse_day("2000-02-29"), Ok(TimeMs(951_782_400_000)));
        for text in ["2001-02-29", "2026-13-01", "1969-12-31", "2026-1", "-1", ""] {
            assert!(parse_day(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_loss_below_one_pal_keeps_its_sign() {
        let row = EarningsRow {
            date: "2026-01-02".to_owned(),
            first_height: 3,
            last_height: 4,
            kind: EarningKind::Slash,
            validator: "v".to_owned(),
            owner: "o".to_owned(),
            paid_to: "p".to_owned(),
            amount: -50,
        };
        assert_eq!(csv_line(&row).trim_end(), r#""2026-01-02",3,4,"slash","v","o","p",-0.000050"#);
    }
}
