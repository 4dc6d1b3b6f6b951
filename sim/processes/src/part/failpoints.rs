//! Gives a process its failpoints and defects.
//!
//! A random plan restarts a node with a point in its environment. A scenario appends a line to the node's inbox.

use std::{
    io::Write as _,
    sync::{Arc, Mutex, OnceLock},
    time::{Duration, Instant},
};

use cluster::Definition;
use env::Env;
use failpoints::{Action, Catalog, Observer, Points, Site};
use runs::{
    plan::Nanos,
    run::{AFTER_FAILPOINT, FAILPOINTS_VARIABLE},
};

use super::DEFECTS_VARIABLE;

/// A node reads its inbox this often, and after each of its facts.
pub const POLL_INTERVAL: Nanos = Nanos::millis(10);

/// An error within this time after a failpoint has returned is attributed to it.
const ERROR_EFFECT_WINDOW: Duration = Duration::from_secs(1);

/// The failpoint that has last returned, and when.
static LAST_RETURN: Mutex<Option<(&str, Instant)>> = Mutex::new(None);

static INBOX: OnceLock<Inbox> = OnceLock::new();

struct Inbox {
    path: String,
    points: Points,
    applied_lines: Mutex<usize>,
}

/// Returns the line of a `failpoint` step, or the mistake in it.
pub fn line<F>(cluster: &Definition<F>, site: &str, action: &str) -> Result<String, String> {
    let sites = cluster.sites.clone().leak();
    let points = Points::new(Catalog { sites, defects: &[] }, 0, Arc::new(()), Arc::new(()));
    points.set(site, action).map_err(|error| error.to_string())?;
    Ok(format!("failpoint {site} {action}"))
}

pub(super) fn add_points<F>(cluster: &'static Definition<F>, env: Env<F>) -> Env<F> {
    let (catalog, seed) = (Catalog { sites: &cluster.sites, defects: &cluster.defects }, env.rng.next_u64());
    let env = env.with_points(catalog, seed, Arc::new(Announcer));
    for defect in std::env::var(DEFECTS_VARIABLE).unwrap_or_default().split_whitespace() {
        env.points.enable_defect_id(defect).unwrap_or_else(|error| panic!("{error}"));
    }
    let points = std::env::var(FAILPOINTS_VARIABLE).unwrap_or_default();
    // The test may have removed the site of a saved plan, which then lacks a hit.
    for (site, action) in points.split(';').filter_map(|point| point.split_once('=')) {
        let _ = env.points.set(site, action);
    }
    // The variable is set only if the plan has such a step.
    if let Ok(path) = std::env::var("REENACT_INBOX") {
        INBOX.get_or_init(|| Inbox { path, points: env.points.clone(), applied_lines: Mutex::new(0) });
        poll();
        std::thread::spawn(|| {
            loop {
                std::thread::sleep(POLL_INTERVAL.duration());
                poll();
            }
        });
    }
    env
}

/// Applies the new lines. A new process applies all, because a failpoint outlasts a restart.
pub(super) fn poll() {
    let Some(Inbox { path, points, applied_lines }) = INBOX.get() else { return };
    let mut applied = applied_lines.lock().expect("a panic ends the process");
    for line in std::fs::read_to_string(path).unwrap_or_default().lines().skip(*applied) {
        *applied += 1;
        match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["failpoint", site, action] => points.set(site, action).unwrap_or_else(|error| panic!("{error}")),
            ["heal"] => points.all_off(),
            _ => {}
        }
    }
}

/// Returns the error with which a node ends. It tells the run if a failpoint explains it.
pub(super) fn attribute(error: &str) -> String {
    match *LAST_RETURN.lock().expect("a panic ends the process") {
        Some((site, time)) if time.elapsed() <= ERROR_EFFECT_WINDOW || error.contains(site) => {
            format!("{} {AFTER_FAILPOINT}", error.replace('\n', " "))
        }
        _ => error.to_owned(),
    }
}

/// Shows in the log when a failpoint fires.
struct Announcer;

impl Observer for Announcer {
    fn fired(&self, site: &'static Site, action: &Action, _: u64) {
        if let Action::Return(_) = action {
            *LAST_RETURN.lock().expect("a panic ends the process") = Some((site.name(), Instant::now()));
        }
        let _ = std::io::stderr().write_all(format!("the failpoint {} fires: {action}\n", site.name()).as_bytes());
    }
}
