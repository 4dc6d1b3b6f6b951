//! The closures that state a cluster's properties, and the events that they see.

use std::{sync::Arc, time::Duration};

use runs::event::SimulatorEvent;

/// The result of a property for one event: `None` if the event does not concern it, or else [`check!`](crate::check).
pub type Checked = Option<Result<(), String>>;

/// The result of a closure of `Cluster::allow`: the nodes that are allowed from now on, or `None` for no change.
pub type Allowed = Option<Vec<String>>;

/// Tests a condition in the closure of an invariant. The remaining arguments describe a violation, as for `format!`.
#[macro_export]
macro_rules! check {
    ($condition:expr $(,)?) => {
        $crate::check!($condition, "`{}` is false", stringify!($condition))
    };
    ($condition:expr, $($message:tt)+) => {
        ::core::option::Option::Some(if $condition { Ok(()) } else { Err(format!($($message)+)) })
    };
}

/// An event, as an invariant sees it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Event<'a, F> {
    /// The process that the event is about.
    pub node: &'static str,
    /// For a fact, the number of times that the process has started.
    pub incarnation: u32,
    /// The true time since the run began.
    pub time: Duration,
    /// The fact, if the process reported one.
    pub fact: Option<&'a F>,
    /// The simulator's event otherwise, such as a start, an exit or a file operation.
    pub simulator: Option<&'a SimulatorEvent>,
    /// The nodes of this run, without those that are lost for good, and spare nodes that have not started.
    pub nodes: &'a [&'static str],
}

impl<'a, F> Event<'a, F> {
    #[doc(hidden)]
    pub fn new(
        (node, incarnation, time): (&'static str, u32, Duration),
        (fact, simulator): (Option<&'a F>, Option<&'a SimulatorEvent>),
        nodes: &'a [&'static str],
    ) -> Self {
        Self { node, incarnation, time, fact, simulator, nodes }
    }
}

/// A property with its state for one run.
pub type Closure<F, R = Checked> = Box<dyn FnMut(Event<'_, F>) -> R + Send>;

/// A named closure, with the constructor of its state.
#[allow(missing_docs)]
pub struct Property<F, R = Checked> {
    pub name: &'static str,
    pub create: Box<dyn Fn() -> Closure<F, R> + Send + Sync>,
}

impl<F: 'static, R: 'static> Property<F, R> {
    pub(crate) fn new<T: Send + 'static>(
        name: &'static str,
        state: impl Fn() -> T + Send + Sync + 'static,
        check: impl Fn(&mut T, Event<'_, F>) -> R + Send + Sync + 'static,
    ) -> Self {
        let check = Arc::new(check);
        let create = move || -> Closure<F, R> {
            let (mut state, check) = (state(), check.clone());
            Box::new(move |event| check(&mut state, event))
        };
        Self { name, create: Box::new(create) }
    }
}
