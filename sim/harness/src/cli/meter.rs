//! Measures the CPU time and memory of this process, for benchmarks and for searches with a CPU budget.

use anyhow::Context;

/// The length of a clock tick, the unit in which `/proc/self/stat` reports CPU time, in seconds.
const TICK_SECONDS: f64 = 0.01;

/// The fields `utime` and `stime` of `/proc/self/stat`, counted from 1: the process's user and system time.
const OWN_TIME_FIELDS: [usize; 2] = [14, 15];

/// The fields `cutime` and `cstime` of `/proc/self/stat`, counted from 1: the user and system time of the children that
/// the process waited for.
const CHILD_TIME_FIELDS: [usize; 2] = [16, 17];

/// Runs a function, and returns its result and the CPU seconds that all threads used meanwhile. The time is at least
/// one clock tick (10 ms), so it is never zero.
pub fn timed<T>(run: impl FnOnce() -> T) -> anyhow::Result<(T, f64)> {
    let before = cpu_seconds()?;
    let result = run();
    Ok((result, (cpu_seconds()? - before).max(TICK_SECONDS)))
}

/// Returns the median of the values, or `None` if there are none.
pub fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let upper = *values.get(values.len() / 2)?;
    let lower = values[(values.len() - 1) / 2];
    Some((lower + upper) / 2.0)
}

/// Calls `measure` for `rounds` rounds, but at least once, and returns the median of each of its `N` values. `measure`
/// receives the round number, starting at 1.
pub fn medians<const N: usize, E>(rounds: u64, measure: impl FnMut(u64) -> Result<[f64; N], E>) -> Result<[f64; N], E> {
    let samples: Vec<[f64; N]> = (1..=rounds.max(1)).map(measure).collect::<Result<_, E>>()?;
    Ok(std::array::from_fn(|index| {
        let values = samples.iter().map(|round| round[index]).collect();
        median(values).expect("there is a round")
    }))
}

/// Returns the peak resident memory of this process, in MiB.
pub fn peak_memory() -> anyhow::Result<f64> {
    let text = std::fs::read_to_string("/proc/self/status").context("cannot read the memory of this process")?;
    let line = text.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("/proc/self/status has no VmHWM")?;
    let kib: f64 = line.trim().trim_end_matches("kB").trim().parse().context("VmHWM is not a number")?;
    Ok(kib / 1024.0)
}

/// Returns the CPU seconds that this process has used, including threads that exited.
pub fn cpu_seconds() -> anyhow::Result<f64> {
    read_cpu_seconds(OWN_TIME_FIELDS)
}

/// Returns the CPU seconds of all children that exited and were waited for, including their own children.
pub fn cpu_seconds_of_children() -> anyhow::Result<f64> {
    read_cpu_seconds(CHILD_TIME_FIELDS)
}

/// Reads `/proc/self/stat`, and returns the sum of two of its time fields in seconds.
fn read_cpu_seconds(fields: [usize; 2]) -> anyhow::Result<f64> {
    let text = std::fs::read_to_string("/proc/self/stat").context("cannot read the CPU time of this process")?;
    parse_cpu_seconds(&text, fields).context("/proc/self/stat has an unknown format")
}

/// Returns the sum of two time fields in the text of `/proc/self/stat`, in seconds. Fields are counted from 1.
fn parse_cpu_seconds(stat: &str, [user, system]: [usize; 2]) -> Option<f64> {
    // Field 2 is the program name in parentheses, and may contain spaces. So split only from field 3 on.
    let (_, after_name) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = after_name.split_whitespace().collect();
    let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
    let ticks = field(user)? + field(system)?;
    Some(ticks as f64 * TICK_SECONDS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_name_with_spaces_does_not_change_the_cpu_time() {
        let stat = "1 (a b) c) S 2 3 4 5 6 7 8 9 10 11 150 50 14 15";
        assert_eq!(parse_cpu_seconds(stat, OWN_TIME_FIELDS), Some(2.0));
        assert_eq!(parse_cpu_seconds(stat, CHILD_TIME_FIELDS), Some(0.29));
        assert_eq!(parse_cpu_seconds("1 (a)", OWN_TIME_FIELDS), None);
    }

    #[test]
    fn this_process_has_cpu_time_and_memory() {
        assert!(timed(|| ()).is_ok_and(|((), seconds)| seconds >= TICK_SECONDS));
        assert!(peak_memory().is_ok_and(|memory| memory > 0.0));
    }

    #[test]
    fn the_median_of_an_even_count_is_the_mean_of_the_middle_two() {
        assert_eq!(median(vec![9.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(vec![4.0, 2.0]), Some(3.0));
        assert_eq!(median(Vec::new()), None);
    }
}
