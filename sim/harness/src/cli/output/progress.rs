//! Shows progress on standard error: an animated bar on a terminal, and a periodic line otherwise, such as in a CI log.

use std::{fmt, io::IsTerminal, thread, time::Duration};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressState, ProgressStyle, WeakProgressBar};

use crate::{
    cli::output,
    notices::progress::{Indicator, Work},
    plan::Nanos,
    pool::activity,
    text::counted,
};

/// The default interval between progress lines when standard error is not a terminal.
const DEFAULT_LINE_INTERVAL: Duration = Duration::from_secs(30);

/// The environment variable that overrides the interval between progress lines when standard error is not a terminal. A
/// zero duration turns them off.
const LINE_INTERVAL_VARIABLE: &str = "REENACT_PROGRESS";

/// How often a progress bar on a terminal is redrawn while no run finishes.
const REDRAW_INTERVAL: Duration = Duration::from_millis(500);

/// Starts a progress bar for a known number of runs.
pub fn bar(runs: u64) -> ProgressBar {
    let shows_runs = true;
    start(Some(runs), "{bar:30} {pos}/{len} runs, {per_sec}, {eta} left  {msg} {activity}", shows_runs)
}

/// Starts a progress counter for an unknown number of runs.
pub fn spinner() -> ProgressBar {
    let shows_runs = true;
    start(None, "{spinner} {pos} runs in {elapsed}, {per_sec}  {msg} {activity}", shows_runs)
}

/// Shows `message` as the progress while `work` runs, and returns its result.
pub fn during<T>(message: &str, work: impl FnOnce() -> T) -> T {
    let shown = Shown::begin(Work::Other);
    shown.set_message(message.to_owned());
    work()
}

/// A progress display that disappears when it is dropped.
pub(super) struct Shown(ProgressBar);

impl Shown {
    pub(super) fn begin(work: Work) -> Self {
        let shows_runs = false;
        Self(match work {
            Work::Runs(Some(runs)) => bar(runs),
            Work::Runs(None) => spinner(),
            Work::Other => start(None, "{msg} {activity}", shows_runs),
        })
    }
}

impl Indicator for Shown {
    fn add_run(&self) {
        self.0.inc(1);
    }

    fn set_message(&self, message: String) {
        self.0.set_message(message);
    }
}

impl Drop for Shown {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

/// Starts a progress display for a total of `runs`, if that is known. On a terminal, it is drawn from the indicatif
/// `template`. Otherwise, a thread prints a line periodically, which includes the number of runs if `shows_runs` is
/// set.
fn start(runs: Option<u64>, template: &str, shows_runs: bool) -> ProgressBar {
    let is_terminal = std::io::stderr().is_terminal();
    let target = if is_terminal { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
    let write_activity = |_: &ProgressState, out: &mut dyn fmt::Write| {
        // Progress is optional, so a failed write is ignored.
        let _ = out.write_str(&activity::recent());
    };
    let style = ProgressStyle::with_template(template).expect("the template is valid");
    let bar = ProgressBar::with_draw_target(runs, target).with_style(style.with_key("activity", write_activity));

    if is_terminal {
        bar.enable_steady_tick(REDRAW_INTERVAL);
        return bar;
    }
    let interval = std::env::var(LINE_INTERVAL_VARIABLE)
        .ok()
        .and_then(|text| text.parse().ok())
        .map_or(DEFAULT_LINE_INTERVAL, Nanos::duration);
    if !interval.is_zero() {
        let weak = bar.downgrade();
        thread::spawn(move || print_periodically(&weak, interval, shows_runs));
    }
    bar
}

/// Prints a progress line to standard error after each `interval`, until the bar is finished or dropped.
fn print_periodically(bar: &WeakProgressBar, interval: Duration, shows_runs: bool) {
    loop {
        thread::sleep(interval);
        let text = match bar.upgrade() {
            Some(bar) if !bar.is_finished() => progress_line(&bar, shows_runs),
            _ => return,
        };
        output::print_error(&text);
    }
}

/// Formats a bar's state as one line for a log, such as "after 30s: 4 of 20 runs", followed by its message and the
/// latest status message of a run.
fn progress_line(bar: &ProgressBar, shows_runs: bool) -> String {
    let mut parts = Vec::new();
    if shows_runs {
        parts.push(match bar.length() {
            Some(length) => format!("{} of {length} runs", bar.position()),
            None => counted(bar.position(), "run"),
        });
    }
    parts.push(bar.message());
    parts.push(activity::recent());
    parts.retain(|part| !part.is_empty());
    format!("after {}s: {}\n", bar.elapsed().as_secs(), parts.join(", "))
}
