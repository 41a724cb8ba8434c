//! `testnet wait` and `testnet assert`.

use std::time::Duration;

use anyhow::Result;
use serde_json::json;

use super::{parse_duration, print_document};
use crate::cli::{Context, NetArgs};
use crate::clock::{Deadline, Stopwatch, poll};
use crate::error::{CommandError, EXIT_UNAVAILABLE};
use crate::expect::{Expr, KnownNames, Truth, evaluate, parse};
use crate::files::NetDir;
use crate::net::Net;

pub(crate) fn wait(
    net_args: &NetArgs,
    expression: &str,
    timeout: &str,
    context: &Context<'_>,
) -> Result<()> {
    let net = Net::open(NetDir::of(&net_args.name)?)?;
    let timeout = parse_duration("--timeout", timeout)?;
    let clock = Stopwatch::start();
    let expr = parse_expression(&net, expression)?;
    // If the testnet does not run, this is an error at once and not a timeout.
    net.nodes()?;
    if !wait_until_true(&net, &expr, timeout) {
        return Err(CommandError {
            exit: EXIT_UNAVAILABLE,
            code: "testnet.timeout".into(),
            detail: format!(
                "`{expression}` did not hold within {} s",
                timeout.as_secs_f64()
            ),
            hint: "`palisade testnet status` shows the state of the testnet".into(),
        }
        .into());
    }
    let document = json!({
        "schema": "palisade.testnet-wait/1", "that": expression, "ok": true,
        "waited_s": clock.seconds(),
    });
    print_document(context, &document, || {
        format!("{expression}: after {:.1} s", clock.seconds())
    })
}

pub(crate) fn assert(
    net_args: &NetArgs,
    expressions: &[String],
    timeout: &str,
    context: &Context<'_>,
) -> Result<()> {
    let net = Net::open(NetDir::of(&net_args.name)?)?;
    let timeout = parse_duration("--timeout", timeout)?;
    let parsed: Vec<Expr> = expressions
        .iter()
        .map(|text| parse_expression(&net, text))
        .collect::<Result<_>>()?;
    // If the testnet does not run, this is an error at once and not a false assertion.
    net.nodes()?;
    let deadline = Deadline::after(timeout);
    let results: Vec<bool> = parsed
        .iter()
        .map(|e| wait_until_true(&net, e, deadline.left()))
        .collect();
    let rows: Vec<_> = expressions
        .iter()
        .zip(&results)
        .map(|(that, ok)| json!({ "that": that, "ok": ok }))
        .collect();
    let ok = results.iter().all(|result| *result);
    let document = json!({ "schema": "palisade.testnet-assert/1", "ok": ok, "expects": rows });
    print_document(context, &document, || {
        let row = |(that, ok): (&String, &bool)| {
            format!("{}  {that}", if *ok { "true " } else { "FALSE" })
        };
        expressions
            .iter()
            .zip(&results)
            .map(row)
            .collect::<Vec<_>>()
            .join("\n")
    })?;
    if ok {
        return Ok(());
    }
    let failed = results.iter().filter(|result| !**result).count();
    Err(CommandError::assertion(format!("{failed} of {} do not hold", results.len())).into())
}

/// Evaluates an expression until it is true, but at least once. Returns whether it was true within
/// the time.
pub(crate) fn wait_until_true(net: &Net, expression: &Expr, timeout: Duration) -> bool {
    let evaluate_now = || {
        let view = net.view().ok()?;
        (evaluate(expression, &view) == Truth::True).then_some(())
    };
    poll(timeout, evaluate_now).is_some()
}

fn parse_expression(net: &Net, text: &str) -> Result<Expr> {
    let names = KnownNames {
        nodes: net.plan.names(),
    };
    parse(text, &names).map_err(|error| {
        let hint = "docs/reference/expect.md describes the expressions";
        CommandError::config(format!("`{text}`: {error}"), hint).into()
    })
}
