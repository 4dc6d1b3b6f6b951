//! The program that runs on the simulated machine. It opens the store, executes the steps and reports each one.
//!
//! It writes its reports as lines to a special file, which the shim records along with the disk operations. The harness
//! therefore knows which operations happened before a commit was acknowledged.

use std::{
    fmt,
    fs::{self, File},
    io::{Read as _, Write as _},
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
    process::{Command, ExitCode},
    time::{Duration, Instant},
};

use harness::{Seed, cli::output, pool::disks};
use machine::{
    Role,
    native::{Confined, Finished},
};
use serde::{Deserialize, Serialize};

use crate::library::{self, Error, Storage};

/// The work of one incarnation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Job {
    /// The seed of the plan.
    pub seed: u64,
    /// The steps, in order.
    pub steps: Vec<Step>,
    /// Whether the disk may have faults. The work then goes on after a commit that fails.
    pub has_faults: bool,
}

/// The job as text, for the standard input of the worker.
impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self).expect("a job is plain data"))
    }
}

/// A step: when it begins at the earliest, and the work.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Step {
    /// The time since the incarnation began.
    pub after_ns: u64,
    /// The work.
    pub work: Work,
}

/// The work of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work {
    /// Commits the batch with this number.
    Commit(u64),
    /// Maintains the store.
    Maintain(u64),
    /// Closes the store and opens it again.
    Reopen,
}

/// A report of the worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Report {
    /// The store is open.
    Opened,
    /// All keys of the store, each with the batch that wrote its value.
    Read(Vec<(u64, Option<u64>)>),
    /// A step begins.
    Begins(Work),
    /// A step has succeeded.
    Done(Work),
    /// The library could not commit a batch on a disk that may have faults.
    CommitFailed { batch: u64, error: String },
    /// The library returned an error.
    Failed { action: String, error: String },
    /// The library panicked.
    Panicked { message: String, place: String },
}

/// Does the job that stands on standard input, with a store in this folder.
pub fn run<S: Storage>(folder: &Path) -> ExitCode {
    let mut input = String::new();
    let job = std::io::stdin().read_to_string(&mut input).map(|_| serde_json::from_str::<Job>(&input));
    let Ok(Ok(job)) = job else { return ExitCode::FAILURE };
    std::panic::set_hook(Box::new(|panic| {
        let message = panic.payload_as_str().unwrap_or("a panic without a message").to_owned();
        let place = panic.location().map(ToString::to_string).unwrap_or_default();
        report(&Report::Panicked { message, place });
    }));
    match catch_unwind(AssertUnwindSafe(|| work::<S>(&job, folder))) {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err((action, error))) => {
            report(&Report::Failed { action: action.to_owned(), error: error.to_string() });
            ExitCode::FAILURE
        }
        // The hook has reported the panic.
        Err(_) => ExitCode::FAILURE,
    }
}

/// Does jobs on the real kernel until one fails, each in a process of its own. A job's store is in the subdirectory of
/// `folder` that comes with it. The library can change no other file of the host, and reach none of its servers. The
/// output has the reports.
pub fn run_native(folder: &Path, jobs: &[(String, Job)]) -> anyhow::Result<Finished> {
    let mut script = String::new();
    for (store, job) in jobs {
        let on_failure = r#"{ echo "exit status: $?" >&2; exit 1; }"#;
        script += &format!("cd \"$2/{store}\" && \"$1\" <<'END' || {on_failure}\n{job}\nEND\n");
    }
    let scripts = disks::private_directory()?;
    let (scripts, folder) = (scripts.path().canonicalize()?, folder.canonicalize()?);
    fs::write(scripts.join("jobs.sh"), script)?;

    let mut command = Command::new("/bin/sh");
    command.arg(scripts.join("jobs.sh")).arg(std::env::current_exe()?).arg(&folder).current_dir(&folder);
    machine::set_role(&mut command, Role::Native);
    Ok(Confined { writable: vec![folder, scripts], ..Confined::default() }.run(&command)?)
}

fn report(report: &Report) {
    let line = serde_json::to_string(report).expect("reports are plain data");
    match File::options().write(true).open("/machine/notes") {
        Ok(mut notes) => drop(notes.write_all(line.as_bytes())),
        // This is the real system.
        Err(_) => output::print(&format!("{line}\n")),
    }
}

type Outcome<T> = Result<T, (&'static str, Error)>;

fn work<S: Storage>(job: &Job, folder: &Path) -> Outcome<()> {
    let seed = Seed::new(job.seed);
    let start = Instant::now();
    let mut store = open::<S>(seed, folder)?;
    let mut has_failed = false;
    for step in &job.steps {
        // Whether a failed batch is there may change until the next power loss, so nobody reads now.
        if has_failed && !matches!(step.work, Work::Commit(_)) {
            continue;
        }
        let wait = Duration::from_nanos(step.after_ns).saturating_sub(start.elapsed());
        if !wait.is_zero() {
            std::thread::sleep(wait);
        }
        report(&Report::Begins(step.work));
        match step.work {
            Work::Commit(number) => {
                let value = |value: Vec<u8>| library::cut(&value, S::VALUE_BYTES_MAX).to_vec();
                let changes = library::batch(seed, number).into_iter();
                let batch = changes.map(|(key, new)| (library::key(key), new.map(value))).collect();
                match store.commit(&batch) {
                    Err(error) if job.has_faults => {
                        has_failed = true;
                        report(&Report::CommitFailed { batch: number, error: error.to_string() });
                        continue;
                    }
                    result => result.map_err(|error| ("commit", error))?,
                }
            }
            Work::Maintain(choice) => store.maintain(choice).map_err(|error| ("maintain", error))?,
            Work::Reopen => {
                store.close().map_err(|error| ("close", error))?;
                store = open::<S>(seed, folder)?;
            }
        }
        report(&Report::Done(step.work));
    }
    // Power losses come without a farewell.
    std::mem::forget(store);
    Ok(())
}

/// Opens the store, and reports everything that it contains.
fn open<S: Storage>(seed: Seed, folder: &Path) -> Outcome<S> {
    let mut store = S::open(folder).map_err(|error| ("open", error))?;
    report(&Report::Opened);
    let contents = store.read().map_err(|error| ("read", error))?;
    let found = contents.iter().map(|(name, value)| {
        let key = (0..library::KEYS).find(|key| library::key(*key) == *name).unwrap_or(u64::MAX);
        (key, library::origin(seed, key, value, S::VALUE_BYTES_MAX))
    });
    report(&Report::Read(found.collect()));
    Ok(store)
}
