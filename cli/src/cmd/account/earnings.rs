//! `palisade account earnings`: the earnings and slashes of an account for a period, as CSV.

use std::collections::BTreeMap;

use anyhow::Result;
use palisade_api::earnings::{Earning, EarningKind};
use palisade_api::txs::Heights;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_clock::timestamp::{parse_date, rfc3339};
use palisade_protocol::digest::Address;
use palisade_protocol::units::{Height, UPAL_PER_PAL};
use palisade_sdk::{Transport, faulty_node};
use serde::Serialize;

use super::address_of;
use crate::client::node_client::NodeClient;
use crate::cmd::Context;
use crate::cmd::sender::own_operator;

const DAY_SECONDS: u64 = 86_400;
const CSV_HEADER: &str = "date,first_height,last_height,kind,validator,owner,paid_to,amount_pal";

#[derive(clap::Args, Debug)]
pub(crate) struct EarningsArgs {
    /// Address of the account; by default your own, or that of this node's operator.
    account: Option<String>,
    /// First day (YYYY-MM-DD, in UTC) or first height; by default the first that the node has.
    #[arg(long, value_name = "DATE|HEIGHT", value_parser = parse_bound)]
    from: Option<Bound>,
    /// Last day or last height; by default the newest.
    #[arg(long, value_name = "DATE|HEIGHT", value_parser = parse_bound)]
    through: Option<Bound>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bound {
    /// The start of a day, in seconds since 1970.
    Day(u64),
    Height(Height),
}

fn parse_bound(text: &str) -> Result<Bound, &'static str> {
    let height = text.parse().ok().map(|height| Bound::Height(Height(height)));
    height.or_else(|| parse_date(text).map(Bound::Day)).ok_or("expected YYYY-MM-DD or a height")
}

/// The sum of one kind of earning on one day.
#[derive(Debug, Serialize)]
struct Row {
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
struct Export {
    schema: &'static str,
    account: String,
    covers: Heights,
    rows: Vec<Row>,
}

pub(super) fn run(context: &Context, node: &NodeClient, args: &EarningsArgs) -> Result<Exit> {
    let account =
        address_of(node, args.account.as_deref()).or_else(|error| match args.account {
            None => own_operator(context, node).map_err(|_| error),
            Some(_) => Err(error),
        })?;
    let (covers, rows) = context.output.while_busy("reading the earnings", || -> Result<_> {
        let stored = node.transport.earnings(&account, Height::ZERO)?.covers;
        let covers = period(&node.transport, stored, args)?;
        Ok((covers, read_rows(&node.transport, &account, covers)?))
    })?;
    context.output.progress(&format!("{account} in {covers}; rewards count once they are claimed"));
    let (schema, account) = ("palisade.account-earnings/1", account.to_string());
    let export = Export { schema, account, covers, rows };
    context.output.document(&export, || {
        let lines = std::iter::once(CSV_HEADER.to_owned()).chain(export.rows.iter().map(csv_line));
        lines.collect::<Vec<_>>().join("\n")
    });
    Ok(Exit::Ok)
}

/// The heights of the period. Fails if it may begin before those that the node has stored.
fn period(node: &Transport, stored: Heights, args: &EarningsArgs) -> Result<Heights> {
    let has_all = stored.from <= Height(1);
    let from = match args.from {
        None => stored.from,
        Some(Bound::Height(height)) => height.max(Height(1)),
        Some(Bound::Day(start)) => match first_height_from(node, stored, start)? {
            first if first == stored.from && !has_all => return Err(pruned(stored).into()),
            first => first,
        },
    };
    let through = match args.through {
        None => stored.through,
        Some(Bound::Height(height)) => height.min(stored.through),
        Some(Bound::Day(start)) => first_height_from(node, stored, start + DAY_SECONDS)?.previous(),
    };
    if !has_all && from.min(through) < stored.from {
        return Err(pruned(stored).into());
    }
    Ok(Heights { from, through })
}

fn pruned(stored: Heights) -> Problem {
    Problem::new(ErrorCode::BlockPruned, format!("the node has only {stored}"))
        .hint("Choose a later period, or ask a node that keeps all blocks: palisade --api URL.")
}

/// The first of these heights whose block is not older than a time, or else the height after them.
fn first_height_from(node: &Transport, stored: Heights, unix_seconds: u64) -> Result<Height> {
    let (mut low, mut high) = (stored.from.0, stored.through.next().0);
    while low < high {
        let middle = low.midpoint(high);
        match node.block(Height(middle))?.time_ms.0 / 1_000 < unix_seconds {
            true => low = middle + 1,
            false => high = middle,
        }
    }
    Ok(Height(low))
}

fn read_rows(node: &Transport, account: &Address, period: Heights) -> Result<Vec<Row>> {
    let (mut rows, mut next) = (BTreeMap::new(), Some(period.from));
    while let Some(from) = next.filter(|from| *from <= period.through) {
        let page = node.earnings(account, from)?;
        // Pruning may have overtaken the export, or another node may have answered.
        if page.covers.from > from || page.covers.through < period.through {
            return Err(pruned(page.covers).into());
        }
        if page.next.is_some_and(|next| next <= from) {
            return Err(faulty_node("the pages of its earnings do not advance").into());
        }
        for earning in page.earnings.iter().filter(|it| it.height <= period.through) {
            let Earning { height, time_ms, kind, validator, owner, paid_to, amount } = *earning;
            let seconds = time_ms.0 / 1_000;
            let key = (seconds / DAY_SECONDS, kind.name(), validator, owner, paid_to);
            let row = rows.entry(key).or_insert_with(|| Row {
                date: rfc3339(seconds).chars().take_while(|c| *c != 'T').collect(),
                first_height: height.0,
                last_height: height.0,
                kind,
                validator: validator.to_text(),
                owner: owner.to_string(),
                paid_to: paid_to.to_string(),
                amount: 0,
            });
            row.last_height = height.0;
            row.amount += i128::from(amount.0) * if kind == EarningKind::Slash { -1 } else { 1 };
        }
        next = page.next;
    }
    let mut rows: Vec<Row> = rows.into_values().collect();
    rows.sort_by_key(|row| row.first_height);
    Ok(rows)
}

/// No field can contain a comma or a quote, so none is escaped.
fn csv_line(row: &Row) -> String {
    let Row { date, first_height, last_height, kind, validator, owner, paid_to, amount } = row;
    let (sign, upal) = (if *amount < 0 { "-" } else { "" }, amount.unsigned_abs());
    let (whole, fraction) = (upal / u128::from(UPAL_PER_PAL), upal % u128::from(UPAL_PER_PAL));
    format!(
        "{date},{first_height},{last_height},{kind},{validator},{owner},{paid_to},{sign}{whole}.{fraction:06}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_is_a_day_or_a_height() {
        assert_eq!(parse_bound("7"), Ok(Bound::Height(Height(7))));
        assert_eq!(parse_bound("2000-02-29"), Ok(Bound::Day(951_782_400)));
        for text in ["2001-02-29", "2026-13-01", "1969-12-31", "2026-1", "-1", ""] {
            assert!(parse_bound(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_loss_below_one_pal_keeps_its_sign() {
        let row = Row {
            date: "2026-01-02".to_owned(),
            first_height: 3,
            last_height: 4,
            kind: EarningKind::Slash,
            validator: "v".to_owned(),
            owner: "o".to_owned(),
            paid_to: "p".to_owned(),
            amount: -50,
        };
        assert_eq!(csv_line(&row), "2026-01-02,3,4,slash,v,o,p,-0.000050");
    }
}
