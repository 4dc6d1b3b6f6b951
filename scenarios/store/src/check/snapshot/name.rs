//! Parses snapshot file names: `gen_` or `rev_`, followed by region, term and index, as in TiKV's SnapManager.

use super::super::context::files::file_name;

/// Region, term and index of a snapshot.
pub(super) type Key = (u64, u64, u64);

/// The parts of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Name {
    pub(super) key: Key,
    /// The store received the snapshot, and did not generate it.
    pub(super) received: bool,
    /// The file is incomplete or a copy: `.tmp` or `.clone`.
    pub(super) temporary: bool,
}

/// Parses the path of a snapshot file. Other paths give `None`.
pub(super) fn parse(path: &str) -> Option<Name> {
    let name = file_name(path);
    let received = name.starts_with("rev_");
    let rest = name.strip_prefix("rev_").or_else(|| name.strip_prefix("gen_"))?;
    let mut numbers = rest.splitn(4, ['_', '.']).take(3).map(str::parse::<u64>);
    let mut number = || numbers.next()?.ok();
    let key = (number()?, number()?, number()?);
    Some(Name { key, received, temporary: name.ends_with(".tmp") || name.ends_with(".clone") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_names_of_snapshot_files() {
        let whole = Name { key: (2, 6, 40), received: true, temporary: false };
        assert_eq!(parse("snap/rev_2_6_40_default.sst"), Some(whole));
        assert_eq!(parse("rev_2_6_40_write_0001.sst"), Some(whole));
        assert_eq!(parse("snap/rev_2_6_40.meta"), Some(whole));
        let temporary = Name { key: (2, 6, 40), received: false, temporary: true };
        assert_eq!(parse("snap/gen_2_6_40.meta.tmp"), Some(temporary));
        assert_eq!(parse("db/000012.sst"), None);
        assert_eq!(parse("snap/gen_x_6_40.meta"), None);
    }
}
