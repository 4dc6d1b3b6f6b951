//! A member's `log` file. Each line contains a checksum and one record.
//!
//! Only the primary appends, one record at a time, so only its last line can be torn. A replica replaces the whole
//! file, so any bad line there means damage. After a disk error, the program exits, because the file's contents are
//! unknown.

use std::{
    fs::{self, File},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io::{self, Write as _},
    process,
};

/// The records before the first wrong line, and whether they are the whole file.
pub fn read() -> io::Result<(Vec<String>, bool)> {
    let bytes = match fs::read("log") {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        bytes => bytes?,
    };
    let text = String::from_utf8_lossy(&bytes);
    let record =
        |found: &str| Some(found.split_once(' ')?.1.trim_end().to_owned()).filter(|record| line(record) == found);
    let records: Vec<String> = text.split_inclusive('\n').map_while(record).collect();
    let is_whole = records.len() == text.split_inclusive('\n').count();
    Ok((records, is_whole))
}

/// Adds a record, and syncs it.
pub fn append(record: &str) {
    or_exit(|| {
        let mut file = File::options().append(true).open("log")?;
        file.write_all(line(record).as_bytes())?;
        file.sync_data()
    });
}

/// Replaces all records at once, and syncs them.
pub fn replace(records: &[String]) {
    or_exit(|| {
        let mut file = File::create("new")?;
        file.write_all(records.iter().map(|record| line(record)).collect::<String>().as_bytes())?;
        file.sync_all()?;
        fs::rename("new", "log")?;
        File::open(".")?.sync_all()
    });
}

/// Records as one line, for a request or an answer.
pub fn join(records: &[String]) -> String {
    records.join(";")
}

/// The records in such a line.
pub fn split(text: &str) -> Vec<String> {
    text.split_terminator(';').map(str::to_owned).collect()
}

fn line(record: &str) -> String {
    let mut hasher = DefaultHasher::new();
    record.hash(&mut hasher);
    format!("{:016x} {record}\n", hasher.finish())
}

fn or_exit(write: impl FnOnce() -> io::Result<()>) {
    if let Err(error) = write() {
        eprintln!("cannot write the log: {error}");
        process::exit(1);
    }
}
