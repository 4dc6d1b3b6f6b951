//! Filters the lines that `replay --log` and `replay --timeline` print, by simulated machine, store region and time.
//!
//! The filters work on formatted lines, so they depend on the layout of logs and timelines.

use crate::plan::Nanos;

/// The arguments that select lines.
#[derive(clap::Args, Clone)]
pub struct LogFilter {
    /// Shows only the lines of this machine, or of this kind of machine; repeatable
    #[arg(long, value_name = "MACHINE", requires = "lines")]
    pub only: Vec<String>,
    /// Hides lines before this time
    #[arg(long, value_name = "TIME", requires = "lines")]
    from: Option<Nanos>,
    /// Hides lines after this time
    #[arg(long, value_name = "TIME", requires = "lines")]
    until: Option<Nanos>,
}

/// Whether the `--only` value `name` selects a machine: it is the machine's whole name, or its kind. For example, `db`
/// selects `db` and `db-2`, but not `db-proxy`.
pub fn matches_machine(machine: &str, name: &str) -> bool {
    match machine.strip_prefix(name) {
        Some("") => true,
        Some(suffix) => suffix.strip_prefix('-').is_some_and(|number| number.parse::<u32>().is_ok()),
        None => false,
    }
}

impl LogFilter {
    /// Whether a line of a worker's standard error passes `--only`, `--from` and `--until`. A line that does not begin
    /// with a time is not a log line, and always passes.
    pub fn shows(&self, line: &str) -> bool {
        let mut words = line.split_whitespace();
        let seconds = match words.next() {
            // The setup phase precedes time 0.
            Some("set-up") => -1.0,
            Some(word) if let Ok(seconds) = word.parse::<f64>() => seconds,
            _ => return true,
        };
        // After the time, installed programs have `NAME:`, and simulated Rust systems `LEVEL node{name=NAME …}`.
        let machine = words.next().and_then(|word| word.strip_suffix(':')).or_else(|| {
            let name = words.next()?.strip_prefix("node{name=")?;
            name.split('}').next()
        });
        machine.map_or(self.only.is_empty(), |machine| self.allows_machine(machine)) && self.allows_time(seconds)
    }

    /// Whether a timeline line passes `--only`, `--from`, `--until` and `--region`. `machines` lists all machines of
    /// the plan.
    ///
    /// Lines that belong to no machine, such as steps, pass `--only`. `regions` holds ids of the store's key ranges. It
    /// applies only to the events that a process reports about itself (`NAME: …`), because the start or exit of a
    /// process concerns all regions.
    pub(super) fn shows_in_timeline(&self, line: &str, regions: &[u64], machines: &[String]) -> bool {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [time, subject, rest @ ..] = &words[..] else { return true };
        let machine = Some(subject.trim_end_matches(':')).filter(|name| machines.iter().any(|machine| machine == name));
        let names_region = |pair: &[&str]| {
            let id = pair[1].trim_end_matches([',', ':']).parse();
            ["region", "source", "target"].contains(&pair[0]) && id.is_ok_and(|id| regions.contains(&id))
        };
        let is_fact = subject.ends_with(':');

        time.trim_end_matches('s').parse().is_ok_and(|seconds| self.allows_time(seconds))
            && machine.is_none_or(|machine| self.allows_machine(machine))
            && (regions.is_empty() || !is_fact || rest.windows(2).any(names_region))
    }

    /// Whether `--only` selects this machine, or was not given.
    fn allows_machine(&self, machine: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|name| matches_machine(machine, name))
    }

    /// Whether a simulated time lies between `--from` and `--until`, both included.
    fn allows_time(&self, seconds: f64) -> bool {
        self.from.is_none_or(|from| seconds >= from.duration().as_secs_f64())
            && self.until.is_none_or(|until| seconds <= until.duration().as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeline_keeps_its_steps_under_every_filter() {
        let filter = LogFilter { only: vec!["db-1".into()], from: None, until: Some(Nanos::secs(2)) };
        let shows = |line| filter.shows_in_timeline(line, &[4], &["db-1".into(), "db-2".into()]);
        for line in ["1.0s db-1: a region 4, b", "1.0s db-1: a region 7, source 4", "1.0s step 2: a", "1.0s db-1 stops"]
        {
            assert!(shows(line), "{line}");
        }
        for line in ["1.0s db-1: a region 41", "1.0s db-1: a peer 4", "1.0s db-2: a region 4", "2.1s step 3: a"] {
            assert!(!shows(line), "{line}");
        }
    }

    #[test]
    fn a_log_line_must_match_both_machine_and_time() {
        let filter = LogFilter { only: vec!["db".into()], from: Some(Nanos::secs(1)), until: Some(Nanos::secs(2)) };
        for line in ["  1.000000 db: a", "2.0 db-12: a", "1.5  INFO node{name=db-1 incarnation=1}: a", "a panic"] {
            assert!(filter.shows(line), "{line}");
        }
        for line in ["set-up db: a", "0.9 db: a", "2.1 db: a", "1.5 db-proxy: db: a", "1.5 dba: a", "1.5  INFO a"] {
            assert!(!filter.shows(line), "{line}");
        }
    }
}
