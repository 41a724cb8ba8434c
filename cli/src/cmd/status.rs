//! `palisade status` shows the state of a node; `palisade health` reports it as an exit code.

use std::time::Duration;

use anyhow::Result;
use api::{ErrorCode, Exit, Problem, refuse};
use serde_json::{Value, json};

use super::Context;
use crate::client::node_client::NodeClient;
use crate::client::{number, text};
use crate::output::Format;

/// Interval between status requests with `--watch`.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);

#[derive(clap::Args, Debug)]
pub(crate) struct StatusArgs {
    /// Exit with code 8 if this node cannot earn rewards.
    #[arg(long)]
    check: bool,
    /// List every failing check with its remedy.
    #[arg(long)]
    why: bool,
    /// Print the status again at every new height; --check then has no effect.
    #[arg(long)]
    watch: bool,
}

#[derive(clap::Args, Debug)]
#[group(required = true, multiple = false)]
pub(crate) struct HealthArgs {
    /// Check that all actors of the node respond.
    #[arg(long)]
    live: bool,
    /// Check that the node is in sync and has peers and a recent block.
    #[arg(long)]
    ready: bool,
}

pub(crate) fn run(context: &Context, args: &StatusArgs) -> Result<Exit> {
    if let Some(exit) = print_halt(context) {
        return Ok(exit);
    }
    let node = context.node_client()?;
    if args.watch {
        return watch(context, &node, args);
    }
    let status = node.api.status()?;
    context.output.document(&status, || format_status(&status, args.why));
    let can_earn = status["can_earn"].as_bool() == Some(true);
    Ok(match args.check && !can_earn {
        true => context.output.problem(&first_failing_check(&status)),
        false => Exit::Ok,
    })
}

/// Converts the first failing check, whose code is in the field `reason`, to an error.
fn first_failing_check(status: &Value) -> Problem {
    let code = text(status, "reason");
    let checks = status["checks"].as_array();
    let failing =
        checks.into_iter().flatten().find(|row| row["code"] == code && row["ok"] == false);
    let detail = failing.map_or_else(String::new, |row| text(row, "detail").to_owned());
    Problem::new(ErrorCode::parse(code), detail).exit(Exit::CheckFailed)
}

/// Prints the halt reason and returns the exit code if the node of this home has halted and has
/// not been started since. Does nothing with `--api`, which may name another node.
fn print_halt(context: &Context) -> Option<Exit> {
    if context.global.api.is_some() {
        return None;
    }
    let file = std::fs::read_to_string(context.home.halt_file()).ok()?;
    let halt: Value = serde_json::from_str(&file).ok()?;
    let document = json!({"schema": "palisade.status/1", "can_earn": false, "halted": halt});
    context.output.document(&document, || {
        format!(
            "halted: {} (exit {}, height {})",
            text(&halt, "reason"),
            halt["code"],
            halt["height"]
        )
    });
    Some(Exit::Unavailable)
}

/// Formats the status as text; `with_checks` adds every failing check and its remedy.
fn format_status(status: &Value, with_checks: bool) -> String {
    let can_earn = status["can_earn"].as_bool() == Some(true);
    let mut lines = vec![
        match (can_earn, text(status, "reason")) {
            (true, _) => "can earn".to_owned(),
            (false, reason) => format!("cannot earn: {reason}"),
        },
        format!(
            "height {}  {}  chain {}",
            number(status, "height"),
            text(&status["sync"], "state"),
            text(status, "chain_name")
        ),
        format!(
            "{}  {}  signing {}",
            text(status, "moniker"),
            status["validator"].as_str().unwrap_or("no validator"),
            status["signing"]
        ),
    ];
    let checks = status["checks"].as_array().into_iter().flatten();
    for check in checks.filter(|check| with_checks && check["ok"].as_bool() != Some(true)) {
        lines.push(format!("- {}: {}", text(check, "check"), text(check, "detail")));
        lines.push(format!("  fix: {}", text(check, "fix")));
    }
    lines.join("\n")
}

fn watch(context: &Context, node: &NodeClient, args: &StatusArgs) -> Result<Exit> {
    if context.output.format == Format::Json {
        refuse!(ErrorCode::ApiBadRequest, "--watch needs --output jsonl or human");
    }
    let mut last_height = None;
    loop {
        let status = node.api.status()?;
        let height = number(&status, "height");
        if last_height != Some(height) {
            context.output.event(&status, &format_status(&status, args.why));
            last_height = Some(height);
        }
        std::thread::sleep(WATCH_INTERVAL);
    }
}

/// Checks liveness or readiness; the exit code is the result.
pub(crate) fn health(context: &Context, args: &HealthArgs) -> Result<Exit> {
    let path = if args.live { "/livez" } else { "/readyz" };
    let node = context.node_client()?;
    let (status, body) = node.api.get_any_status(path)?;
    // This call fails if the node at the address belongs to another home.
    node.status()?;
    let body: Value = serde_json::from_slice(&body).unwrap_or(Value::Null);
    let document = json!({"schema": "palisade.health/1", "ok": status == 200, "answer": body});
    if status != 200 {
        // The first failing check determines the hint, but the exit code is always `Unavailable`.
        // The checks of `/livez` have no codes of their own.
        let check = body["failing"][0].as_str();
        let check = check.map(|name| format!("check.{name}"));
        let code = check.and_then(|code| ErrorCode::find(&code));
        return Err(Problem::new(
            code.unwrap_or(ErrorCode::ApiOverloaded),
            format!("{path} responded with status {status}: {body}"),
        )
        .exit(Exit::Unavailable)
        .into());
    }
    context.output.document(&document, || "ok".to_owned());
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: the error on stderr has the code of the failing check.
    #[test]
    fn the_first_failing_check_becomes_the_error() {
        let status = json!({
            "can_earn": false, "reason": ErrorCode::CheckQuiesce, "checks": [
                {"check": "keys", "ok": true, "code": null, "detail": "found"},
                {"check": "quiesce", "ok": false, "code": "check.quiesce", "detail": "drained"},
            ],
        });
        let problem = first_failing_check(&status);
        assert_eq!((problem.code, problem.exit_code), (ErrorCode::CheckQuiesce, 8));
        assert_eq!(
            (problem.detail.as_str(), problem.hint.as_str()),
            ("drained", "palisade drain --off")
        );
        // A node of another release can have checks that this one does not know.
        let unknown = first_failing_check(&json!({"can_earn": false, "reason": "check.new"}));
        assert_eq!((unknown.code.as_str(), unknown.exit_code), ("check.new", 8));
    }
}
