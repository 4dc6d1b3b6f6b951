//! The key-value server. It handles one request per connection, and stores one change per line in its file.
//!
//! | switch | violated property |
//! |---|---|
//! | `lazy` | it responds before a change is on the disk |
//! | `loses` | a start loses the last five writes |
//! | `brings-back` | a start undoes removals |
//! | `invents` | after a restart, missing keys have a value |
//! | `stale` | in its first four seconds, every third read returns the value before the last write |
//! | `careless` | a compare-and-set does not compare |
//! | `late` | after a restart, each response takes ten seconds |
//! | `differs` | some writes get no response, and the relay never shows them |
//! | `refuses` | after a restart, it refuses writes |
//! | `forgets` | after a restart, it acknowledges writes but drops them |
//! | `busy` | after a restart, it refuses all requests for five seconds |
//! | `ignores` | after a restart, it never answers every 50th request |
//! | `sheds` | after a restart, it refuses four requests in five |
//! | `mute` | after a restart, it answers no request |
//! | `child-crashes` | after a restart, a child dies of SIGSEGV |
//! | `ends` | after a restart, it exits at the first read |
//! | `complains` | after a restart, it prints a long line that ends with `corrupt` |

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, BufRead as _, BufReader, Write as _},
    net::{TcpListener, TcpStream},
    process::Command,
    time::{Duration, Instant},
};

use crate::{PORT, ask};

pub type Contents = BTreeMap<String, String>;

struct Server<'a> {
    switch: &'a str,
    is_restarted: bool,
    log: File,
    contents: Contents,
    /// The value of each key before its last change.
    earlier: Contents,
    /// The contents without the writes that got no answer.
    answered: Contents,
    requests: u64,
    start: Instant,
}

pub fn serve(file: &str, switch: &str) -> io::Result<()> {
    let known = match fs::read_to_string(file) {
        // A failed call says nothing about the log, so the server must not start without it.
        Err(error) if error.raw_os_error().is_some() && error.kind() != io::ErrorKind::NotFound => return Err(error),
        known => known,
    };
    let is_restarted = known.is_ok();
    // The last line is incomplete if the power went while it was written.
    let known = known.unwrap_or_default();
    let mut lines: Vec<&str> = known.split_inclusive('\n').filter(|line| line.ends_with('\n')).collect();
    match switch {
        "loses" => {
            let writes: Vec<&str> = lines.iter().copied().filter(|line| line.starts_with("set")).collect();
            lines.retain(|line| !writes[writes.len().saturating_sub(5)..].contains(line));
        }
        "brings-back" => lines.retain(|line| !line.starts_with("del")),
        "child-crashes" if is_restarted => drop(Command::new("sh").args(["-c", "kill -SEGV $$"]).status()),
        "complains" if is_restarted => println!("{} corrupt", "-".repeat(5000)),
        _ => {}
    }
    let mut contents = Contents::new();
    lines.iter().for_each(|line| change(&mut contents, line));
    fs::write("new", lines.concat())?;
    File::open("new")?.sync_all()?;
    fs::rename("new", file)?;
    File::open(".")?.sync_all()?;
    let log = File::options().append(true).open(file)?;
    println!("ready with {} keys", contents.len());
    let (earlier, answered, start) = (contents.clone(), contents.clone(), Instant::now());
    let mut server = Server { switch, is_restarted, log, contents, earlier, answered, requests: 0, start };
    let mut ignored = Vec::new();
    for (number, connection) in (1_u64..).zip(TcpListener::bind(("0.0.0.0", PORT))?.incoming()) {
        if is_restarted && (switch == "mute" || switch == "ignores" && number.is_multiple_of(50)) {
            ignored.push(connection);
        } else {
            reply(&connection?, |request| server.answer(request))?;
        }
    }
    Ok(())
}

/// Passes all requests on to another machine.
pub fn relay(host: &str) -> io::Result<()> {
    listen(|request| Ok(ask(host, &format!("relayed\t{}", request.trim_end())).map_err(|error| error.to_string())))
}

/// Gives each request its answer or its refusal.
pub fn listen(mut answer: impl FnMut(&str) -> io::Result<Result<String, String>>) -> io::Result<()> {
    TcpListener::bind(("0.0.0.0", PORT))?.incoming().try_for_each(|connection| reply(&connection?, &mut answer))
}

/// Answers the request of one connection.
pub fn reply(
    mut connection: &TcpStream,
    answer: impl FnOnce(&str) -> io::Result<Result<String, String>>,
) -> io::Result<()> {
    let mut request = String::new();
    if BufReader::new(connection).read_line(&mut request).is_ok() && request.ends_with('\n') {
        let text = answer(&request)?.map_or_else(|refusal| refusal, |answer| answer + "\nok\n");
        // The client may have gone.
        let _ = connection.write_all(text.as_bytes());
    }
    Ok(())
}

impl Server<'_> {
    fn answer(&mut self, request: &str) -> io::Result<Result<String, String>> {
        self.requests += 1;
        let switch = self.switch;
        let after_restart = if self.is_restarted { switch } else { "" };
        let (is_relayed, request) = request.strip_prefix("relayed\t").map_or((false, request), |rest| (true, rest));
        if after_restart == "late" {
            std::thread::sleep(Duration::from_secs(10));
        }
        if after_restart == "busy" && self.start.elapsed().as_secs() < 5 {
            return Ok(Err("busy".to_owned()));
        }
        if after_restart == "sheds" && !self.requests.is_multiple_of(5) && !request.starts_with("dump") {
            return Ok(Err("busy".to_owned()));
        }
        let contents = if is_relayed { &self.answered } else { &self.contents };
        let ghost = || (after_restart == "invents").then(|| "ghost".to_owned());
        Ok(Ok(match request.trim_end().split('\t').collect::<Vec<_>>()[..] {
            ["cas", key, old, _] if contents.get(key).is_none_or(|value| value != old) && switch != "careless" => {
                "0".to_owned()
            }
            ["cas", key, _, new] => return Ok(self.answer(&format!("set\t{key}\t{new}\n"))?.map(|_| "1".to_owned())),
            ["set" | "del", ..] if after_restart == "refuses" => return Ok(Err("read-only".to_owned())),
            ["set" | "del", ..] if after_restart == "forgets" => String::new(),
            ["set" | "del", key, ..] => {
                self.log.write_all(request.as_bytes())?;
                if switch != "lazy" {
                    self.log.sync_data()?;
                }
                self.earlier.insert(key.to_owned(), self.contents.get(key).cloned().unwrap_or_default());
                change(&mut self.contents, request);
                if switch == "differs" && self.requests.is_multiple_of(3) {
                    return Ok(Err(String::new()));
                }
                change(&mut self.answered, request);
                String::new()
            }
            ["get", _] if after_restart == "ends" => return Err(io::Error::other("fatal: index 17 is damaged")),
            ["get", key]
                if switch == "stale" && self.requests.is_multiple_of(3) && self.start.elapsed().as_secs() < 4 =>
            {
                self.earlier.get(key).cloned().unwrap_or_default()
            }
            ["get", key] => contents.get(key).cloned().or_else(ghost).unwrap_or_default(),
            _ => {
                let entries = contents.clone().into_iter().chain(ghost().map(|ghost| (ghost.clone(), ghost)));
                entries.map(|(key, value)| format!("{key} {value}\n")).collect()
            }
        }))
    }
}

pub fn change(contents: &mut Contents, line: &str) {
    match line.trim_end().split('\t').collect::<Vec<_>>()[..] {
        ["set", key, value] => drop(contents.insert(key.to_owned(), value.to_owned())),
        ["del", key] => drop(contents.remove(key)),
        _ => {}
    }
}
