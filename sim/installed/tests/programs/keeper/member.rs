//! One member of a replicated cluster that serves keys and all services. Without a [switch], it is correct under all
//! faults.
//!
//! The *primary* syncs each change to its log before it acknowledges it. A *replica* copies that log, and may lag. It
//! serves reads itself, and forwards all other requests. Everything that a member's responses have shown is on its
//! disk.
//!
//! The first member starts as the primary. Only an operator changes that, with `promote` or `restore`, and must first
//! wipe all other machines. Each log is therefore always a prefix of the primary's log.
//!
//! | variable | effect |
//! |---|---|
//! | `FRESH` | a replica catches up before each read, so reads are linearizable |
//! | `STALE` | a replica also serves read-only transactions |
//! | `TTL` | the duration of the lease, in seconds |
//! | `PROMOTE` | the machine becomes the primary when it starts |
//! | `QUITS` | the program exits once with this status, soon after a restart |
//! | `STAYS` | with a damaged log, the program refuses all requests; otherwise it exits |
//!
//! | operator request | effect or response |
//! |---|---|
//! | `open` | opens the accounts of the bank |
//! | `backup`, `restore LOG`, `promote` | returns the log; becomes the primary, with `LOG` or with its own log |
//! | `catch-up` | copies the primary's log |
//! | `compact`, `checkpoint` | rewrites the log; only the primary accepts `checkpoint` |
//! | `note TEXT`, `state` | adds a line to the state; returns those lines, the keys, and the name of the machine |
//! | `leader` | the name of the primary |
//! | `position`, `claim`, `health`, `ready` | the length of the log; `leads` on the primary; nothing; nothing |

mod log;
mod store;
mod switch;

use std::{
    env, fs, io,
    net::TcpListener,
    process,
    sync::{
        Mutex, MutexGuard,
        atomic::{AtomicU32, Ordering::SeqCst},
    },
    thread::{self, Scope},
    time::Duration,
};

use self::{store::Store, switch::Switch};
use crate::{
    PORT, TIMEOUT, ask,
    server::{listen, reply},
};

/// The time between two copies of a replica.
const LAG: Duration = Duration::from_millis(400);

/// The requests that a replica answers itself.
const READS: [&str; 7] = ["get", "dump", "state", "follow", "elements", "sum", "balances"];

/// An answer, or a refusal.
type Answer = Result<String, String>;

struct Member {
    name: String,
    store: Mutex<Store>,
    /// The number of threads that wait for a connection.
    idle: AtomicU32,
}

pub fn serve() -> io::Result<()> {
    let (name, switch, is_first) = (variable("NODE"), Switch::of_variables(), is_set("FIRST"));
    switch.start(is_first)?;
    let Some(mut store) = Store::open(&name, &switch)? else {
        eprintln!("the log has a wrong checksum");
        return match () {
            () if switch.defect == "trusts" => listen(|request| Ok(switch::garbage(request))),
            () if is_set("STAYS") => listen(|_| Ok(Err("the log is damaged".to_owned()))),
            () => process::exit(1),
        };
    };
    if is_set("PROMOTE") || is_first && variable("MEMBERS").split(' ').next() == Some(&name) {
        store.lead(store.records().to_vec());
    }
    println!("starts with {} records", store.records().len());
    let member = &Member { name, store: Mutex::new(store), idle: AtomicU32::new(0) };
    while is_first && member.catch_up().is_err() {
        thread::sleep(LAG / 10);
    }
    let listener = &TcpListener::bind(("0.0.0.0", PORT))?;
    thread::scope(|scope| {
        scope.spawn(|| member.replicate());
        if let Some(status) = variable("QUITS").parse().ok().filter(|_| !is_first) {
            scope.spawn(move || quit_once(status));
        }
        member.accept(listener, scope);
        Ok(())
    })
}

impl Member {
    /// Answers one connection after the other. Another thread waits meanwhile, because this one may be cut off.
    fn accept<'a>(&'a self, listener: &'a TcpListener, scope: &'a Scope<'a, '_>) {
        loop {
            self.idle.fetch_add(1, SeqCst);
            let connection = listener.accept();
            if self.idle.fetch_sub(1, SeqCst) == 1 {
                scope.spawn(move || self.accept(listener, scope));
            }
            // The client may have gone.
            let _ = connection.and_then(|(connection, _)| {
                connection.set_read_timeout(Some(TIMEOUT))?;
                reply(&connection, |request| Ok(self.answer(request.trim_end())))
            });
        }
    }

    fn answer(&self, request: &str) -> Answer {
        let words: Vec<&str> = request.split_whitespace().collect();
        match words[..] {
            ["restore", ..] => {
                self.store().lead(log::split(request["restore".len()..].trim_start()));
                Ok(String::new())
            }
            ["ready"] if switch::is_due() && self.leader().is_ok() => Err("it still starts".to_owned()),
            ["ready"] => Ok(String::new()),
            ["catch-up"] => self.catch_up().map(|()| String::new()),
            _ => self.answer_with_log(request, &words, &self.leader()?),
        }
    }

    fn answer_with_log(&self, request: &str, words: &[&str], leader: &str) -> Answer {
        let leads = leader == self.name;
        match *words {
            ["log", _] | ["checkpoint"] if !leads => Err("this is not the primary".to_owned()),
            ["log", from] => {
                let from = from.parse().map_err(|_| "no number")?;
                Ok(log::join(self.store().records().get(from..).ok_or("the log is shorter")?))
            }
            ["backup"] => Ok(log::join(self.store().records())),
            ["promote" | "compact" | "checkpoint"] => {
                let mut store = self.store();
                let records = store.records().to_vec();
                if request == "promote" {
                    store.lead(records)
                } else {
                    store.replace(records)
                };
                Ok(String::new())
            }
            ["leader"] => Ok(leader.to_owned()),
            ["position" | "claim" | "health"] => {
                // A replica that is cut off answers with what it has.
                let _ = self.catch_up();
                self.store().status(request)
            }
            [name, ..]
                if READS.contains(&name) || name == "transact" && is_set("STALE") && !request.contains("append:") =>
            {
                if is_set("FRESH") {
                    self.catch_up()?;
                }
                self.store().execute(request)
            }
            _ if leads => self.store().execute(request),
            _ => {
                let answer = ask(leader, request).map_err(|error| error.to_string())?;
                self.catch_up().map(|()| answer)
            }
        }
    }

    /// Keeps a replica close to the primary, and tells the primary when the switch is due.
    fn replicate(&self) {
        loop {
            if switch::is_due() && self.answer("break").is_ok() {
                switch::note_done();
            }
            let _ = self.catch_up();
            thread::sleep(LAG);
        }
    }

    /// Copies all that the primary has now. A machine without a log asks each member.
    fn catch_up(&self) -> Result<(), String> {
        let from = self.store().records().len();
        let sources = self.leader();
        if sources.as_ref() == Ok(&self.name) {
            return Ok(());
        }
        let sources = sources.unwrap_or_else(|_| variable("MEMBERS"));
        let mut sources = sources.split(' ').filter(|source| *source != self.name);
        let new = sources.find_map(|source| ask(source, &format!("log\t{from}")).ok()).ok_or("no primary answers")?;
        let mut store = self.store();
        // Meanwhile, another thread may have copied more, or this machine may have become the primary.
        let records = [&store.records()[..from], &log::split(&new)].concat();
        if records.len() > store.records().len() && store.leader() != Some(&self.name) {
            store.replace(records);
        }
        Ok(())
    }

    fn leader(&self) -> Answer {
        self.store().leader().map(str::to_owned).ok_or_else(|| "this machine has no log yet".to_owned())
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock().expect("no thread panics")
    }
}

fn quit_once(status: i32) {
    thread::sleep(2 * LAG);
    if fs::File::create_new("quit").is_ok() {
        println!("quits, and expects a restart");
        process::exit(status);
    }
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}

fn is_set(name: &str) -> bool {
    !variable(name).is_empty()
}
