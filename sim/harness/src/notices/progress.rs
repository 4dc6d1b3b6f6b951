//! Reports the progress of runs to the [`Listener`](super::Listener).

use super::LISTENER;

/// The kind of work whose progress is shown.
pub(crate) enum Work {
    /// Runs, with their number if it is known.
    Runs(Option<u64>),
    /// Something that only a message describes.
    Other,
}

/// The display of one piece of work.
pub(crate) trait Indicator {
    fn add_run(&self);
    fn set_message(&self, message: String);
}

/// The progress of some work. It is shown until this value is dropped.
pub(crate) struct Progress(Option<Box<dyn Indicator>>);

impl Progress {
    pub fn begin(work: Work, message: &str) -> Self {
        let progress = Self(LISTENER.get().map(|listener| listener.begin(work)));
        progress.set_message(message.to_owned());
        progress
    }

    pub fn add_run(&self) {
        self.0.iter().for_each(|indicator| indicator.add_run());
    }

    pub fn set_message(&self, message: String) {
        if let Some(indicator) = &self.0 {
            indicator.set_message(message);
        }
    }
}

/// Shows `message` while `work` runs, and returns its result.
pub fn during<T>(message: &str, work: impl FnOnce() -> T) -> T {
    let _progress = Progress::begin(Work::Other, message);
    work()
}
