//! A server that stores records with fields, for testing operations that Reenact has no model for. Each line in its
//! file is one atomic change.
//!
//! | request | effect or response |
//! |---|---|
//! | `put NAME FIELD=VALUE…` | sets fields; the value `?` becomes a random number |
//! | `expire NAME SECONDS` | the record expires after this time |
//! | `fields` | all fields, as lines `FIELD NAME VALUE` |
//! | `compact` | rewrites the file |
//!
//! | switch | violated property |
//! |---|---|
//! | `restart` | a start loses the field `colour` |
//! | `compact` | a compaction loses the field `size` |
//! | `rollback` | a start with `RELEASE` renames the field `size` in the file, to a name that only that release knows |
//! | `halves` | each field of a `put` has its own line in the file |
//! | `lazy` | it responds before a change is on the disk |

use std::{
    collections::BTreeMap,
    env,
    fs::{self, File},
    io::{self, Read as _, Write as _},
    time::SystemTime,
};

use crate::{ask, server::listen};

const FILE: &str = "records";

/// The field that has the time at which its record vanishes.
const UNTIL: &str = "until";

type Records = BTreeMap<String, BTreeMap<String, String>>;

pub fn serve(switches: &[&str]) -> io::Result<()> {
    let (has, is_new) = (|switch| switches.contains(&switch), env::var_os("RELEASE").is_some());
    let mut text = String::from_utf8_lossy(&fs::read(FILE).unwrap_or_default()).into_owned();
    if is_new {
        text = text.replace(" extent=", " size=");
    }
    let mut records = Records::new();
    // The last line is incomplete if the power went while it was written.
    let lines = text.split_inclusive('\n').filter_map(|line| line.strip_suffix(" end\n"));
    lines.filter(|line| !line.contains('\0')).for_each(|line| change(&mut records, line));
    for fields in records.values_mut() {
        fields.retain(|field, _| field != "extent" && !(field == "colour" && has("restart")));
    }
    let mut log = rewrite(&records, if is_new && has("rollback") { "extent" } else { "size" })?;
    listen(|request| {
        let words: Vec<&str> = request.split_whitespace().collect();
        let lines = match words[..] {
            ["put", name, ref fields @ ..] => {
                let fields: Vec<String> = fields.iter().map(|field| field.replace('?', &random())).collect();
                let size = if has("halves") { 1 } else { fields.len().max(1) };
                fields.chunks(size).map(|fields| format!("{name} {}", fields.join(" "))).collect()
            }
            ["expire", name, seconds] => vec![format!("{name} {UNTIL}={}", now() + seconds.parse().unwrap_or(0.0))],
            ["fields"] => return Ok(Ok(fields(&records))),
            ["compact"] => {
                records.values_mut().for_each(|fields| fields.retain(|field, _| field != "size" || !has("compact")));
                log = rewrite(&records, "size")?;
                Vec::new()
            }
            _ => return Ok(Err(format!("unknown request {}", request.trim_end()))),
        };
        for line in lines {
            log.write_all(format!("{line} end\n").as_bytes())?;
            if !has("lazy") {
                log.sync_data()?;
            }
            change(&mut records, &line);
        }
        Ok(Ok(String::new()))
    })
}

/// Sends each line of the standard input as a request.
pub fn apply(host: &str) -> io::Result<()> {
    io::stdin().lines().try_for_each(|line| ask(host, &line?).map(drop))
}

fn change(records: &mut Records, line: &str) {
    let mut words = line.split(' ');
    let record = records.entry(words.next().unwrap_or_default().to_owned()).or_default();
    record.extend(words.filter_map(|word| word.split_once('=')).map(|(field, value)| (field.into(), value.into())));
}

/// Replaces the file, with this name for the field `size`.
fn rewrite(records: &Records, size: &str) -> io::Result<File> {
    let mut file = File::create("new")?;
    for (name, fields) in records {
        let words: String = fields.iter().map(|(field, value)| format!(" {field}={value}")).collect();
        file.write_all(format!("{name}{} end\n", words.replace(" size=", &format!(" {size}="))).as_bytes())?;
    }
    file.sync_all()?;
    fs::rename("new", FILE)?;
    File::open(".")?.sync_all().map(|()| file)
}

fn fields(records: &Records) -> String {
    let mut text = String::new();
    for (name, fields) in records {
        let until = fields.get(UNTIL).and_then(|until| until.parse::<f64>().ok());
        let deadline = until.map(|until| format!(" until={until}")).unwrap_or_default();
        for (field, value) in fields.iter().filter(|_| until.is_none_or(|until| until > now())) {
            text += &format!("{field} {name} {value}{deadline}\n");
        }
    }
    text
}

fn now() -> f64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}

fn random() -> String {
    let mut bytes = [0; 4];
    File::open("/dev/urandom").and_then(|mut file| file.read_exact(&mut bytes)).expect("each machine has this device");
    u32::from_le_bytes(bytes).to_string()
}
