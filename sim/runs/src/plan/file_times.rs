//! A saved plan's `[recorded.times]` table: the modification times of the project's files that its test saw.
//!
//! A test sees the real times, because build tools and Python's cache rely on them. They differ in every checkout,
//! which rarely matters. So `replay` mentions them only if the run differs from the recorded one.

use std::{cmp::Ordering, collections::BTreeMap, ffi::OsString, path::Path, time::UNIX_EPOCH};

use super::{
    Vocabulary,
    error::PlanError,
    field::{Fields, quoted},
    files::PathResolver,
    parse::read_file,
};

/// The most files whose times a plan records.
const FILES_MAX: usize = 200;

/// The most files, and the most pairs of files, that `replay` names.
const NAMES_SHOWN: usize = 5;

/// The modification time of each file, in nanoseconds since 1970, by the file's name.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct FileTimes(BTreeMap<String, u128>);

/// The recorded and the current modification time of a file.
struct TimedFile<'a> {
    name: &'a str,
    recorded_ns: u128,
    current_ns: u128,
}

impl FileTimes {
    /// Reads the current times of the named files, and skips those that do not exist.
    ///
    /// If there are too many, it prefers files with a rare extension. The others tend to be modules, which an
    /// interpreter inspects only to load them.
    pub fn look_up(mut names: Vec<String>, resolve: PathResolver<'_>) -> Self {
        let extension = |name: &str| Path::new(name).extension().unwrap_or_default().to_owned();
        let mut counts = BTreeMap::<OsString, usize>::new();
        for name in &names {
            *counts.entry(extension(name)).or_default() += 1;
        }
        names.sort_by_cached_key(|name| counts[&extension(name)]);
        let times = names.into_iter().filter_map(|name| modified_ns(&resolve(&name)).map(|time_ns| (name, time_ns)));
        Self(times.take(FILES_MAX).collect())
    }

    /// Returns a message that names the files whose times have changed. Further messages name pairs of files whose
    /// order has changed, because that is what build tools compare.
    pub fn changes(&self, resolve: PathResolver<'_>) -> Vec<String> {
        let mut messages = Vec::new();
        let mut files = Vec::new();
        for (name, &recorded_ns) in &self.0 {
            match modified_ns(&resolve(name)) {
                Some(current_ns) => files.push(TimedFile { name, recorded_ns, current_ns }),
                None if messages.len() < NAMES_SHOWN => messages.push(format!("{name} does not exist any more")),
                None => {}
            }
        }

        let changed: Vec<&str> =
            files.iter().filter(|file| file.current_ns != file.recorded_ns).map(|file| file.name).collect();
        if !changed.is_empty() {
            let (shown, others) = changed.split_at(changed.len().min(NAMES_SHOWN));
            let rest = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
            messages.push(format!("modification times differ from `[recorded.times]`: {}{rest}", shown.join(", ")));
        }

        files.sort_by_key(|file| file.recorded_ns);
        let reordered = files.windows(2).filter_map(|pair| describe_new_order(&pair[0], &pair[1]));
        messages.extend(reordered.take(NAMES_SHOWN));
        messages
    }

    /// Reads only the `[recorded.times]` table from a plan's text. The result is empty if there is no such table.
    pub fn from_plan_text(text: &str) -> Result<Self, PlanError> {
        read_file(text, "the plan", &Vocabulary::default(), |plan| match plan.spot("recorded") {
            Some(recorded) => Self::read(&recorded.fields("[recorded]")?),
            None => Ok(Self::default()),
        })
    }

    /// Reads the `times` subtable of the given `[recorded]` table. The result is empty if there is none.
    pub(super) fn read(recorded: &Fields<'_, '_>) -> Result<Self, PlanError> {
        let Some(spot) = recorded.spot("times") else { return Ok(Self::default()) };
        let mut times = BTreeMap::new();
        for (name, time) in spot.fields("[recorded.times]")?.spots() {
            let time_ns = parse_time(time.text("a Unix time")?);
            let time_ns =
                time_ns.ok_or_else(|| time.wrong_value("it should be a Unix time with nine decimal places"))?;
            times.insert(name.get_ref().to_string(), time_ns);
        }
        Ok(Self(times))
    }

    /// Appends the `[recorded.times]` table to plan text that ends with `[recorded]`, unless there are no files. The
    /// times have the form that `touch -d @TIME` accepts.
    pub fn write(&self, out: &mut String) {
        if !self.0.is_empty() {
            out.push_str("\n[recorded.times] # modification times of files that the test inspected\n");
        }
        for (name, time_ns) in &self.0 {
            out.push_str(&format!(
                "{} = \"{}.{:09}\"\n",
                quoted(name),
                time_ns / 1_000_000_000,
                time_ns % 1_000_000_000
            ));
        }
    }
}

/// Says how the times of two files compare now, or returns `None` if they compare as they did in the recorded run.
fn describe_new_order(one: &TimedFile<'_>, other: &TimedFile<'_>) -> Option<String> {
    let order = one.current_ns.cmp(&other.current_ns);
    let relation = match order {
        _ if order == one.recorded_ns.cmp(&other.recorded_ns) => return None,
        Ordering::Less => "older than",
        Ordering::Equal => "as old as",
        Ordering::Greater => "newer than",
    };
    Some(format!("{} is now {relation} {}", one.name, other.name))
}

/// Converts a Unix time with nine decimal places to nanoseconds.
fn parse_time(text: &str) -> Option<u128> {
    let (seconds, nanoseconds) = text.split_once('.').filter(|(_, nanoseconds)| nanoseconds.len() == 9)?;
    [seconds, nanoseconds].concat().parse().ok()
}

/// Returns a file's modification time in nanoseconds since 1970. An earlier time counts as zero.
fn modified_ns(path: &Path) -> Option<u128> {
    let modified = path.metadata().ok()?.modified().ok()?;
    Some(modified.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos())
}
