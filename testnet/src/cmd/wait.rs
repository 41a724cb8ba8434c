//! `testnet wait`: polls a running testnet until expressions such as `height > 20 && agree` are true (see
//! [`crate::expect`]).
//!
//! Several expressions share one time limit. The command waits for them one after the other, so they need
//! not be true at the same time.

use std::time::Duration;

use anyhow::Result;
use palisade_api::{ErrorCode, Problem};
use palisade_clock::{Deadline, Stopwatch, poll};
use serde::Serialize;

use super::{parse_duration, print_document};
use crate::cli::{Context, NetArgs};
use crate::error;
use crate::expect::{Expr, KnownNames, Truth, evaluate, parse};
use crate::files::NetDir;
use crate::net::Net;

#[derive(Serialize)]
struct WaitDocument<'a> {
    ok: bool,
    schema: &'static str,
    that: &'a str,
    waited_s: f64,
}

pub(crate) fn run(
    net_args: &NetArgs,
    expressions: &[String],
    timeout: &str,
    context: &Context,
) -> Result<()> {
    let net = Net::open(NetDir::of(&net_args.name)?)?;
    let timeout = parse_duration("--timeout", timeout)?;
    let clock = Stopwatch::start();
    let parsed: Vec<Expr> =
        expressions.iter().map(|text| parse_expression(&net, text)).collect::<Result<_>>()?;
    // Fail immediately if the testnet is not running, instead of reporting a timeout.
    net.nodes()?;
    let deadline = Deadline::after(timeout);
    let task = palisade_terminal::Task::new("waiting for the condition");
    let unmet = std::iter::zip(expressions, &parsed)
        .find(|(_, expr)| !wait_until_true(&net, expr, deadline.remaining()));
    drop(task);
    if let Some((expression, _)) = unmet {
        let detail = format!("`{expression}` did not hold within {} s", timeout.as_secs_f64());
        let hint = "`palisade testnet status` shows the state of the testnet. If you wait for blocks, \
                    create it with `--idle-block-time 1s`";
        return Err(Problem::new(ErrorCode::TestnetTimeout, detail).hint(hint).into());
    }
    let that = expressions.join(", then ");
    let document = WaitDocument {
        ok: true,
        schema: "palisade.testnet-wait/1",
        that: &that,
        waited_s: clock.seconds(),
    };
    print_document(context, &document, || format!("{that}: after {:.1} s", clock.seconds()))
}

/// Evaluates an expression until it is true, but at least once. Returns whether it was true within
/// `timeout`.
fn wait_until_true(net: &Net, expression: &Expr, timeout: Duration) -> bool {
    let evaluate_now = || {
        let view = net.view().ok()?;
        (evaluate(expression, &view) == Truth::True).then_some(())
    };
    poll(timeout, evaluate_now).is_some()
}

fn parse_expression(net: &Net, text: &str) -> Result<Expr> {
    let names = KnownNames { nodes: net.plan.names() };
    parse(text, &names).map_err(|error| {
        let hint = "docs/reference/expect.md describes the expressions";
        error::config(format!("`{text}`: {error}"), hint).into()
    })
}
