//! `testnet logs`: prints and follows the logs of the nodes, brokers and workers.
//!
//! The logs are printed node by node, not merged by time. Because the output is a stream,
//! `--output json` prints one object per line instead of a single document.

use std::fs::File;
use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::time::Duration;

use anyhow::Result;
use palisade_protocol::units::TimeMs;
use serde_json::{Map, Value};

use super::parse_duration;
use crate::cli::{Context, LogsArgs, Output};
use crate::files::NetDir;
use crate::log_line::{is_event, time};
use crate::net::Net;

pub(crate) fn run(args: &LogsArgs, context: &Context) -> Result<()> {
    let net = Net::open(NetDir::of(&args.net_args.name)?)?;
    let names = match args.node.as_deref() {
        None => net.plan.process_names(),
        Some(name) => {
            net.plan.check_process_name(name)?;
            vec![name.to_owned()]
        }
    };
    let mut filter = LineFilter {
        since: args.since.as_deref().map(parse_since).transpose()?,
        event: args.event.clone(),
        output: context.output,
    };
    let mut files: Vec<(String, Option<BufReader<File>>)> =
        names.into_iter().map(|name| (name, None)).collect();
    loop {
        for (name, opened) in &mut files {
            // A node that starts later has no log yet.
            if opened.is_none() {
                *opened = File::open(net.dir.log(name)).ok().map(BufReader::new);
            }
            let Some(file) = opened else { continue };
            match print_new_lines(name, file, &filter, &mut std::io::stdout().lock()) {
                // The reader closed the pipe, as in `testnet logs | head`.
                Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(()),
                result => result?,
            }
        }
        if !args.follow {
            return Ok(());
        }
        // From now on, all lines are new, whatever their timestamps.
        filter.since = None;
        std::thread::park_timeout(Duration::from_millis(250));
    }
}

/// Parses a duration and returns the time that long ago.
fn parse_since(text: &str) -> Result<TimeMs> {
    let ago = u64::try_from(parse_duration("--since", text)?.as_millis()).unwrap_or(u64::MAX);
    Ok(TimeMs(palisade_clock::wall().0.saturating_sub(ago)))
}

/// Filter and format of the printed lines.
struct LineFilter {
    /// Skips lines from before this time.
    since: Option<TimeMs>,
    /// Skips lines of other events.
    event: Option<String>,
    output: Output,
}

impl LineFilter {
    /// Whether a line is from before `since`. A line without a timestamp belongs to the previous
    /// line, as in a backtrace, so the result is then `previous_is_old`.
    fn is_old(&self, line: &str, previous_is_old: bool) -> bool {
        let Some(since) = self.since else {
            return false;
        };
        time(line).map_or(previous_is_old, |time| time < since)
    }

    fn matches_event(&self, line: &str) -> bool {
        let event = self.event.as_deref();
        event.is_none_or(|event| is_event(line, event))
    }
}

/// Converts a line to a JSON object with the additional member `node`. A line that is not a JSON
/// object becomes its member `text`.
fn to_json_object(name: &str, line: &str) -> Value {
    let mut object: Map<String, Value> = serde_json::from_str(line).unwrap_or_else(|_| {
        let text = line.trim_end().to_owned();
        Map::from_iter([("text".to_owned(), text.into())])
    });
    object.insert("node".to_owned(), name.into());
    Value::Object(object)
}

fn print_new_lines(
    name: &str,
    file: &mut impl BufRead,
    filter: &LineFilter,
    out: &mut impl Write,
) -> std::io::Result<()> {
    let mut line = String::new();
    // With `--since`, lines before the first timestamp are skipped.
    let mut old = true;
    while file.read_line(&mut line)? > 0 {
        old = filter.is_old(&line, old);
        if !old && filter.matches_event(&line) {
            match filter.output {
                Output::Human => write!(out, "{name:<8} {line}")?,
                Output::Json | Output::JsonLines => {
                    writeln!(out, "{}", to_json_object(name, &line))?
                }
            }
        }
        line.clear();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str = "\
before any time
{\"timestamp\":\"2026-09-21T14:13:20.000000Z\",\"message\":\"node_started\"}
{\"timestamp\":\"2026-09-21T14:13:21.500000Z\",\"message\":\"job_ended\"}
a panic's second line
{\"timestamp\":\"2026-09-21T14:13:22.000000Z\",\"message\":\"node_started\"}
";

    fn printed(since: Option<u64>, event: Option<&str>) -> Vec<String> {
        printed_as(Output::Human, since, event)
    }

    fn printed_as(output: Output, since: Option<u64>, event: Option<&str>) -> Vec<String> {
        let filter =
            LineFilter { since: since.map(TimeMs), event: event.map(str::to_owned), output };
        let mut out = Vec::new();
        print_new_lines("bob", &mut LOG.as_bytes(), &filter, &mut out).unwrap();
        let text = String::from_utf8(out).unwrap();
        text.lines().map(str::to_owned).collect()
    }

    #[test]
    fn since_keeps_newer_lines_with_their_continuation_lines() {
        // The timestamp of the `job_ended` line.
        let cutoff = 1_790_000_001_500;
        assert_eq!(printed(None, None).len(), 5);
        assert_eq!(printed(Some(0), None).len(), 4);
        assert_eq!(printed(Some(cutoff), None).len(), 3);
        assert!(printed(Some(cutoff), None)[1].ends_with("second line"));
        assert_eq!(printed(Some(cutoff + 1), None).len(), 1);
        assert_eq!(printed(Some(u64::MAX), None).len(), 0);
    }

    #[test]
    fn event_filter_matches_whole_names_and_combines_with_since() {
        assert_eq!(printed(None, Some("node_started")).len(), 2);
        let late = printed(Some(1_790_000_001_000), Some("node_started"));
        assert_eq!(late.len(), 1);
        assert!(late[0].starts_with("bob      {") && late[0].contains("13:22"));
        assert_eq!(printed(None, Some("node")).len(), 0);
    }

    #[test]
    fn json_output_has_one_object_per_line() {
        for output in [Output::Json, Output::JsonLines] {
            let lines = printed_as(output, None, None);
            let parsed = lines.iter().map(|line| serde_json::from_str(line).unwrap());
            let parsed: Vec<Value> = parsed.collect();
            assert_eq!(parsed.len(), 5);
            assert!(parsed.iter().all(|line| line["node"] == "bob"));
            assert_eq!(parsed[0]["text"], "before any time");
            assert_eq!(parsed[2]["message"], "job_ended");
        }
    }

    #[test]
    fn since_accepts_only_valid_durations() {
        let now = palisade_clock::wall();
        let since = parse_since("30s").unwrap();
        assert!((29_000..=31_000).contains(&(now.0 - since.0)));
        assert!(parse_since("2m").unwrap() < since);
        assert!(parse_since("1h").unwrap() < parse_since("59m").unwrap());
        for bad in ["", "30", "s", "-30s", "soon"] {
            let error = parse_since(bad).unwrap_err();
            let error = error.downcast_ref::<palisade_api::Problem>().unwrap();
            assert_eq!((error.exit_code, error.code.as_str()), (78, "testnet.config"), "{bad}");
            assert!(error.detail.contains("--since") && error.hint.contains("10s"));
        }
    }
}
