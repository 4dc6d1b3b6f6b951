//! Receives the messages of the Antithesis SDK, which appends them to the file that a variable names.
//!
//! That file is in memory here. The SDK may open it before the run, as `antithesis_init` in a test does.

use std::{
    cell::RefCell,
    ffi::{CStr, c_int},
    fs::File,
    io::{Read as _, Seek as _},
    os::fd::{FromRawFd as _, IntoRawFd as _},
    sync::OnceLock,
};

use crate::{process::ProcessId, task::outside_process};

/// The variable and its value, which cannot be a real path.
pub(super) const VARIABLE: (&str, &str) = ("ANTITHESIS_SDK_LOCAL_OUTPUT", "/dev/null/reenact-assertions");

static OUTPUT: OnceLock<File> = OnceLock::new();

/// The messages from before the first run. Each run is a fork that shares the file, and must see the same ones.
static EARLY: OnceLock<String> = OnceLock::new();

/// Gets each line, with the process that wrote it.
type Listener = Box<dyn Fn(ProcessId, &str)>;

thread_local! {
    static LISTENER: RefCell<Option<Listener>> = const { RefCell::new(None) };
}

/// Returns a new descriptor if `path` is the SDK's file.
pub(super) fn open(path: &CStr) -> Option<c_int> {
    if path.to_bytes() != VARIABLE.1.as_bytes() {
        return None;
    }
    // SAFETY: the name is a C string.
    let created = unsafe { libc::memfd_create(c"assertions".as_ptr(), libc::MFD_CLOEXEC) };
    // SAFETY: nothing else owns the new descriptor.
    let file = (created >= 0).then(|| unsafe { File::from_raw_fd(created) })?;
    Some(OUTPUT.get_or_init(|| file).try_clone().ok()?.into_raw_fd())
}

pub(super) fn keep_early_messages() {
    EARLY.get_or_init(|| OUTPUT.get().map(take).unwrap_or_default());
}

/// Sets the listener of the simulation on this thread.
pub(crate) fn listen(listener: Listener) {
    // An earlier run may have died right after a message.
    drop(OUTPUT.get().map(take));
    EARLY.get().iter().flat_map(|text| text.lines()).for_each(|line| listener(ProcessId::SIMULATOR, line));
    LISTENER.set(Some(listener));
}

pub(super) fn stop_listening() {
    LISTENER.set(None);
}

/// Passes on the messages that `process` has written in its last poll.
#[inline]
pub(crate) fn collect(process: ProcessId) {
    let Some(file) = OUTPUT.get() else { return };
    outside_process(|| {
        for line in take(file).lines() {
            LISTENER.with_borrow(|listener| listener.iter().for_each(|listener| listener(process, line)));
        }
    });
}

/// Empties the file. The SDK's descriptor shares its position, so a position above 0 means that there are messages.
fn take(mut file: &File) -> String {
    let mut text = String::new();
    if file.stream_position().is_ok_and(|position| position > 0) {
        let emptied = file.rewind().and_then(|()| file.read_to_string(&mut text)).and_then(|_| file.set_len(0));
        emptied.and_then(|()| file.rewind()).expect("the file is in memory, and the SDK writes JSON");
    }
    text
}
