//! Shows the progress of a job that a command waits for. It is only the node's word.

use std::time::Duration;

use palisade_api::jobs::Job;
use palisade_api::printable;
use palisade_protocol::digest::JobId;
use palisade_sdk::Transport;
use palisade_terminal::Task;
use parking_lot::Mutex;
use signal_hook::consts::SIGINT;
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use super::text::status_line;
use crate::context::Context;
use crate::output::Output;

/// How often a waiting command asks whether the chain has stopped.
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Shows what a node reports about the job that a command waits for.
pub(crate) struct JobProgress {
    output: Output,
    task: Task,
    last_line: String,
}

impl JobProgress {
    pub(crate) fn start(context: &Context, job: JobId) -> Self {
        hand_over_on_interrupt(context.output, job);
        Self {
            output: context.output,
            task: Task::new("waiting for the job"),
            last_line: String::new(),
        }
    }

    /// `on_status` gets each change, with a line that describes it.
    pub(crate) fn show(&mut self, report: &Job, on_status: impl Fn(&Job, &str)) {
        // The SDK replaces a job whose transaction has expired.
        hand_over_on_interrupt(self.output, report.id);
        let line = status_line(report);
        if line != self.last_line {
            self.task.detail(&line);
            on_status(report, &line);
            self.last_line = line;
        }
    }
}

/// Warns once if the chain stops before this process ends. A job makes no progress then, and does not expire.
pub(crate) fn warn_if_chain_stops(context: &Context, transport: &Transport) {
    let output = context.output;
    let transport = transport.clone();
    std::thread::spawn(move || {
        loop {
            std::thread::sleep(STALL_CHECK_INTERVAL);
            if let Err(problem) = transport.check_not_stalled() {
                let detail = printable(&problem.detail);
                return output.progress(&format!("warning: {detail}\nnext: {}", problem.hint));
            }
        }
    });
}

fn hand_over_on_interrupt(output: Output, job: JobId) {
    advise_on_interrupt(output, format!("palisade job watch {job}"));
}

/// Makes Ctrl-C print how to resume, before it ends this process. Later advice replaces earlier.
pub(crate) fn advise_on_interrupt(output: Output, advice: String) {
    static ADVICE: Mutex<Option<String>> = Mutex::new(None);
    if ADVICE.lock().replace(advice).is_some() {
        return;
    }
    let Ok(mut signals) = Signals::new([SIGINT]) else {
        return;
    };
    std::thread::spawn(move || {
        if let Some(signal) = signals.forever().next() {
            let advice = ADVICE.lock().clone();
            if let Some(advice) = advice {
                output.notice(&format!("\nnext: {advice}"));
            }
            drop(emulate_default_handler(signal));
        }
    });
}
