//! Prints the logs of the processes on standard error, each line with the simulated time and its process.
//!
//! The subscriber is created before the run, on another thread, so that it draws nothing from the run's random streams.
//! It is installed only on the run's thread, so that runs do not log each other's lines.

use std::fmt;

use madsim::time::TimeHandle;
use tracing::{Dispatch, Event, Subscriber};
use tracing_subscriber::{
    EnvFilter,
    fmt::{
        FmtContext, FormatEvent, FormatFields,
        format::{Format, Full, Writer},
    },
    registry::LookupSpan,
};

use crate::{sim_env::SPAN_TARGET, task};

/// Returns a log of the lines that pass a filter in `tracing`'s language. `names` are those of all processes.
pub(super) fn new(filter: &str, names: &[String]) -> Result<Dispatch, String> {
    let filter = EnvFilter::try_new(filter).map_err(|error| format!("`{filter}` is not a log filter: {error}"))?;
    let line = Line { names: names.to_vec(), rest: Format::default().without_time().with_level(false) };
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).with_ansi(false);
    Ok(Dispatch::new(log.event_format(line).finish()))
}

struct Line {
    names: Vec<String>,
    /// Prints the spans, the target and the message.
    rest: Format<Full, ()>,
}

impl<S: Subscriber + for<'a> LookupSpan<'a>, N: for<'a> FormatFields<'a> + 'static> FormatEvent<S, N> for Line {
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let time = TimeHandle::try_current().map(|time| time.elapsed()).unwrap_or_default();
        write!(writer, "{}.{:09} {:>5} ", time.as_secs(), time.subsec_nanos(), event.metadata().level())?;
        // A task of `env` has a span with the same text, unless the filter hides it.
        let outermost = context.event_scope().and_then(|spans| spans.from_root().next());
        if outermost.is_none_or(|span| span.metadata().target() != SPAN_TARGET)
            && let Some(task) = task::polled()
            && let Some(name) = self.names.get(task.process.number() as usize)
        {
            write!(writer, "node{{name={name} incarnation={}}}: ", task.incarnation)?;
        }
        self.rest.format_event(context, writer, event)
    }
}
