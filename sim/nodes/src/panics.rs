//! Turns panics inside a simulation into values.
//!
//! An operating-system process has only one panic hook. On the thread of a simulation, the hook
//! stores the message and location, and prints nothing. On other threads it calls the previous
//! hook.

use std::{
    any::Any,
    backtrace::Backtrace,
    cell::{Cell, RefCell},
    panic::{self, AssertUnwindSafe},
    sync::{Arc, Once},
};

use crate::{caller, entropy};

/// The message of `std` for a deadline that is too far away. It is the same whichever code computes the deadline.
const INSTANT_OVERFLOWS: &str = "overflow when adding duration to instant";

/// Replaces that message if madsim computed the deadline, because tokio accepts any duration.
pub(crate) const TIMER_OVERFLOWS: &str = "the deadline of a timer overflows";

thread_local! {
    static NOTED: RefCell<Option<Panic>> = const { RefCell::new(None) };
    /// The first panic in the current poll. If that cannot unwind, later ones only report this fact.
    static FIRST: RefCell<Option<Panic>> = const { RefCell::new(None) };
    static HAS_FIRST: Cell<bool> = const { Cell::new(false) };
}

static HOOK: Once = Once::new();

/// The message and the place of a panic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Panic {
    pub(crate) message: Arc<str>,
    pub(crate) location: Arc<str>,
}

/// Installs the panic hook.
pub(crate) fn install_hook() {
    HOOK.call_once(|| {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !entropy::in_simulation() {
                return before(info);
            }
            let location = info.location().map_or_else(|| "unknown place".into(), |place| place.to_string().into());
            if info.location().is_some_and(|place| place.file().contains("std/src/sys/thread")) {
                // madsim makes `std::thread::spawn` panic, and the message does not say why.
                entropy::refuse_thread();
            }
            let mut panic = Panic { message: message_of(info.payload()), location };
            if &*panic.message == INSTANT_OVERFLOWS && caller::is_madsim_sleep(&Backtrace::force_capture().to_string())
            {
                panic.message = TIMER_OVERFLOWS.into();
            }
            if !HAS_FIRST.replace(true) {
                FIRST.set(Some(panic.clone()));
            }
            NOTED.set(Some(panic));
        }));
    });
}

/// Calls `run` and returns a panic in it as the error.
#[inline(always)]
pub(crate) fn catch<T>(run: impl FnOnce() -> T) -> Result<T, Panic> {
    panic::catch_unwind(AssertUnwindSafe(run)).map_err(caught)
}

#[cold]
fn caught(payload: Box<dyn Any + Send>) -> Panic {
    take_last().unwrap_or_else(|| Panic { message: message_of(payload.as_ref()), location: "unknown place".into() })
}

/// Returns the last panic that [`catch`] has not returned.
pub(crate) fn take_last() -> Option<Panic> {
    NOTED.take()
}

#[inline]
pub(crate) fn forget_first() {
    HAS_FIRST.set(false);
}

/// Returns the first panic since [`forget_first`].
pub(crate) fn take_first() -> Option<Panic> {
    HAS_FIRST.replace(false).then(|| FIRST.take()).flatten()
}

fn message_of(payload: &(dyn Any + Send)) -> Arc<str> {
    match (payload.downcast_ref::<&str>(), payload.downcast_ref::<String>()) {
        (Some(text), _) => Arc::from(*text),
        (_, Some(text)) => Arc::from(text.as_str()),
        _ => Arc::from("a panic without a message"),
    }
}
