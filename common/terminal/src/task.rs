//! Progress of slow work: a bar or a spinner on a terminal, and otherwise lines at growing intervals.
//!
//! One thread shows all tasks, so that work which blocks still looks alive. It sleeps while there are none.

use std::collections::BTreeMap;
use std::sync::{Once, OnceLock};
use std::time::Duration;

use indicatif::{HumanBytes, MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};
use parking_lot::{Condvar, Mutex};

use crate::{Text, notice};

const REDRAW_INTERVAL: Duration = Duration::from_millis(100);
/// Quicker work shows nothing, so the terminal does not flicker.
const BAR_DELAY: Duration = Duration::from_secs(1);
/// Time before the first line. The intervals then double up to the maximum.
const LINE_DELAY: Duration = Duration::from_secs(2);
const LINE_INTERVAL_MAX: Duration = Duration::from_secs(120);
/// These keep the bars on one screen, even with many threads or a long message from a node.
const BARS_MAX: usize = 4;
const LABEL_CHARACTERS_MAX: usize = 200;

static SCREEN: OnceLock<Screen> = OnceLock::new();
/// The running tasks by their id, oldest first.
static TASKS: Mutex<BTreeMap<u64, TaskEntry>> = Mutex::new(BTreeMap::new());
static TASK_STARTED: Condvar = Condvar::new();

enum Screen {
    Bars(MultiProgress),
    Lines,
}

#[derive(Clone, Copy)]
enum Unit {
    None,
    Bytes,
    Items,
}

struct TaskEntry {
    /// Also holds the counters and texts of a task that is not drawn.
    bar: ProgressBar,
    unit: Unit,
    /// The age at which the task gets its next line.
    next_line: Duration,
}

/// Shows tasks and notes from now on.
pub fn show_progress() {
    // indicatif hides its bars unless stderr is a terminal that can move the cursor.
    let bars = MultiProgress::new();
    SCREEN.get_or_init(|| if bars.is_hidden() { Screen::Lines } else { Screen::Bars(bars) });
}

pub(crate) fn is_shown() -> bool {
    SCREEN.get().is_some()
}

/// Removes the bars while `write` prints whole lines.
pub(crate) fn above_bars<T>(write: impl FnOnce() -> T) -> T {
    match SCREEN.get() {
        Some(Screen::Bars(bars)) => bars.suspend(write),
        _ => write(),
    }
}

/// Does work whose progress cannot be measured, and shows that it continues.
pub fn while_busy<T>(activity: &str, work: impl FnOnce() -> T) -> T {
    let _task = Task::new(activity);
    work()
}

/// Work that may take seconds. It is shown until it is dropped, which must happen before any prompt.
#[derive(Debug)]
#[must_use = "a task ends when it is dropped"]
pub struct Task {
    id: u64,
    bar: ProgressBar,
}

impl Task {
    /// Work of unknown length. `activity` is a phrase such as "loading the model".
    pub fn new(activity: impl AsRef<str>) -> Self {
        Self::start(activity.as_ref(), Unit::None, 0)
    }

    /// Work on `total` bytes.
    pub fn bytes(activity: impl AsRef<str>, total: u64) -> Self {
        Self::start(activity.as_ref(), Unit::Bytes, total)
    }

    /// Work on `total` items.
    pub fn items(activity: impl AsRef<str>, total: u64) -> Self {
        Self::start(activity.as_ref(), Unit::Items, total)
    }

    /// Sets how many bytes or items are done.
    pub fn set(&self, done: u64) {
        self.bar.set_position(done);
    }

    /// Sets a remark on the current state, such as "3 of 4 nodes are up". An empty one removes it.
    pub fn detail(&self, text: impl AsRef<str>) {
        let text = label(text.as_ref());
        self.bar.set_message(if text.is_empty() { text } else { format!(": {text}") });
    }

    fn start(activity: &str, unit: Unit, total: u64) -> Self {
        static THREAD: Once = Once::new();
        if let Some(screen) = SCREEN.get() {
            // The work can go on without the thread.
            THREAD.call_once(|| drop(std::thread::Builder::new().spawn(|| show_tasks(screen))));
        }
        let bar = ProgressBar::with_draw_target(Some(total), ProgressDrawTarget::hidden())
            .with_prefix(label(activity));
        let mut tasks = TASKS.lock();
        let id = tasks.last_key_value().map_or(0, |(id, _)| id + 1);
        tasks.insert(id, TaskEntry { bar: bar.clone(), unit, next_line: LINE_DELAY });
        TASK_STARTED.notify_one();
        Self { id, bar }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        TASKS.lock().remove(&self.id);
        self.bar.finish_and_clear();
    }
}

fn label(text: &str) -> String {
    let start: String = text.chars().take(LABEL_CHARACTERS_MAX).collect();
    Text::from(start.replace('\n', " ")).0
}

/// Holds the lock while it prints, so nothing about a task appears after it has ended.
fn show_tasks(screen: &Screen) {
    loop {
        std::thread::sleep(REDRAW_INTERVAL);
        let mut tasks = TASKS.lock();
        TASK_STARTED.wait_while(&mut tasks, |tasks| tasks.is_empty());
        match screen {
            Screen::Bars(bars) => tasks.values().take(BARS_MAX).for_each(|task| task.draw(bars)),
            Screen::Lines => {
                // Of nested tasks, the innermost says most.
                let task = tasks.values_mut().rfind(|task| task.bar.elapsed() >= LINE_DELAY);
                if let Some(line) = task.and_then(|task| task.due_line(task.bar.elapsed())) {
                    notice(&line);
                }
            }
        }
    }
}

impl TaskEntry {
    fn draw(&self, bars: &MultiProgress) {
        if self.bar.is_hidden() && self.bar.elapsed() >= BAR_DELAY {
            let template = match self.unit {
                Unit::None => "{spinner} {prefix}{msg} ({elapsed})",
                Unit::Bytes => "{spinner} {prefix} {bar:16} {bytes}/{total_bytes} ({eta}){msg}",
                Unit::Items => "{spinner} {prefix} {bar:16} {pos}/{len} ({eta}){msg}",
            };
            let style = ProgressStyle::with_template(template).expect("a valid template");
            self.bar.set_style(style.tick_chars("⠋⠙⠹⠸⠼⠴⠦⠧⠇⠏ "));
            bars.add(self.bar.clone());
        }
        self.bar.tick();
    }

    fn due_line(&mut self, age: Duration) -> Option<String> {
        if age < self.next_line {
            return None;
        }
        let seconds = age.as_secs();
        let age = Duration::from_secs(seconds);
        self.next_line = age + age.min(LINE_INTERVAL_MAX);
        let done = self.bar.position();
        let total = self.bar.length().unwrap_or(0);
        let amount = match self.unit {
            Unit::None => String::new(),
            Unit::Bytes => format!(": {} of {}", HumanBytes(done), HumanBytes(total)),
            Unit::Items => format!(": {done} of {total}"),
        };
        Some(format!("{}{amount}{} ({seconds} s)", self.bar.prefix(), self.bar.message()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_come_at_growing_intervals_and_are_escaped() {
        let task = Task::bytes("sending \x1b", 4 << 20);
        task.set(1 << 20);
        task.detail("a\nb\r");
        let mut entry = TASKS.lock().remove(&task.id).unwrap();
        let lines: Vec<_> =
            (0..400).filter_map(|age| entry.due_line(Duration::from_secs(age))).collect();
        let expected = [2, 4, 8, 16, 32, 64, 128, 248, 368]
            .map(|age| format!("sending \\u001b: 1.00 MiB of 4.00 MiB: a b\\u000d ({age} s)"));
        assert_eq!(lines, expected);
    }
}
