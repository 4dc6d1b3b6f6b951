//! An ordinary server with threads, files and `tracing`. The frame `7=1` writes a key, and `7` reads it.

use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread,
};

use cluster::Me;
use env::{Delivery, Env};

use crate::{Fact, SECOND};

#[derive(Clone, Copy, PartialEq)]
pub enum Bug {
    NoSync,
    CountInStatic,
    PanicsInThread,
    PanicsOnError,
    RenamesField,
    SilentAfterRestart,
    RefusesKeyAfterRestart,
    /// This is no bug: each request takes three seconds.
    Slow,
    LateAndWrongOnce,
    /// Each 20th request gets no reply, and its connection closes after five seconds.
    DropsLate,
}

pub fn serve(me: &Me, bug: Option<Bug>) -> io::Result<()> {
    static STARTS: AtomicU64 = AtomicU64::new(0);
    assert_eq!(me.directory, std::env::current_dir()?);
    File::open(".")?.sync_all()?;
    let count = load("starts")?.parse().unwrap_or(0) + 1;
    store("starts", &count.to_string(), None)?;
    match bug {
        Some(Bug::CountInStatic) => tracing::info!(count = STARTS.fetch_add(1, Relaxed) + 1, "server started"),
        Some(Bug::RenamesField) => tracing::info!(number = count, "server started"),
        _ => tracing::debug!(count = %count, "server started"),
    }
    if bug == Some(Bug::PanicsInThread) {
        thread::spawn(move || assert!(count < 2, "no second start"));
    }
    for stream in TcpListener::bind("0.0.0.0:80")?.incoming() {
        let stream = stream?;
        thread::spawn(move || answer(stream, bug, count > 1));
    }
    Ok(())
}

fn answer(mut stream: TcpStream, bug: Option<Bug>, has_restarted: bool) -> io::Result<()> {
    static FILES: Mutex<()> = Mutex::new(());
    static WAS_LATE: AtomicBool = AtomicBool::new(false);
    static REQUESTS: AtomicU64 = AtomicU64::new(0);
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let request = io::read_to_string((&stream).take(u32::from_be_bytes(length).into()))?;
    if request.len() != u32::from_be_bytes(length) as usize {
        return Ok(());
    }
    if bug == Some(Bug::Slow) {
        thread::sleep(3 * SECOND);
    }
    if bug == Some(Bug::DropsLate) && REQUESTS.fetch_add(1, Relaxed) % 20 == 19 {
        thread::sleep(5 * SECOND);
        return Ok(());
    }
    let reply = match (request.split_once('='), bug.filter(|_| has_restarted)) {
        (_, Some(Bug::SilentAfterRestart)) | (Some(("3", _)), Some(Bug::RefusesKeyAfterRestart)) => return Ok(()),
        (None, Some(Bug::LateAndWrongOnce)) if !WAS_LATE.swap(true, Relaxed) => {
            thread::sleep(20 * SECOND);
            "999999".to_owned()
        }
        (None, _) => FILES.lock().map(|_guard| load(&request)).unwrap()?,
        (Some((key, value)), _) => {
            let stored = FILES.lock().map(|_guard| store(key, value, bug)).unwrap();
            assert!(stored.is_ok() || bug != Some(Bug::PanicsOnError), "{}", stored.unwrap_err());
            stored?;
            tracing::info!(key, "stored");
            String::new()
        }
    };
    stream.write_all(&[&(reply.len() as u32).to_be_bytes(), reply.as_bytes()].concat())
}

fn load(key: &str) -> io::Result<String> {
    if fs::exists(key)? { fs::read_to_string(key) } else { Ok(String::new()) }
}

fn store(key: &str, value: &str, bug: Option<Bug>) -> io::Result<()> {
    fs::write("new", value)?;
    File::open("new")?.sync_all()?;
    fs::rename("new", key)?;
    if bug == Some(Bug::NoSync) { Ok(()) } else { File::open(".")?.sync_all() }
}

/// Sends one request, and returns the number in the reply.
pub async fn ask(env: &Env<Fact>, request: String) -> io::Result<Option<u64>> {
    let mut connection = env.net.connect("server-1:80", Delivery::Ordered).await?;
    connection.sender.send(request.into())?;
    Ok(String::from_utf8_lossy(&connection.receiver.recv().await?).parse().ok())
}
