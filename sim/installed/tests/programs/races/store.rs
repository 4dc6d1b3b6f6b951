//! The store of `store.c`, with the same race.

use std::{
    collections::BTreeMap,
    io::{self, BufRead as _, BufReader, Write as _},
    net::{TcpListener, TcpStream},
    sync::{Mutex, MutexGuard},
    thread,
    time::Duration,
};

struct Store {
    table: BTreeMap<String, String>,
    log: Vec<(String, String)>,
}

static STORE: Mutex<Store> = Mutex::new(Store { table: BTreeMap::new(), log: Vec::new() });

impl Store {
    fn locked() -> MutexGuard<'static, Self> {
        STORE.lock().expect("no thread panics")
    }

    fn get(&self, key: &str) -> String {
        let logged = self.log.iter().rfind(|(known, _)| known == key).map(|(_, value)| value);
        logged.or(self.table.get(key)).cloned().unwrap_or_default()
    }

    #[inline(never)]
    fn merge_log() -> usize {
        let Self { table, log } = &mut *Self::locked();
        table.extend(log.iter().cloned());
        log.len()
    }

    #[inline(never)]
    fn clear_log(merged: usize, is_mended: bool) {
        let log = &mut Self::locked().log;
        log.drain(..if is_mended { merged } else { log.len() });
    }
}

fn serve(mut link: TcpStream) -> io::Result<()> {
    let mut line = String::new();
    BufReader::new(&link).read_line(&mut line)?;
    let mut words = line.split_whitespace().map(str::to_owned);
    let key = words.next().unwrap_or_default();
    Store::locked().log.extend(words.next().map(|value| (key.clone(), value)));
    let answer = Store::locked().get(&key) + "\n";
    link.write_all(answer.as_bytes())
}

fn main() -> io::Result<()> {
    let is_mended = std::env::args().len() > 1;
    thread::spawn(move || {
        loop {
            thread::sleep(Duration::from_millis(500));
            Store::clear_log(Store::merge_log(), is_mended);
        }
    });
    TcpListener::bind("0.0.0.0:7000")?.incoming().for_each(|link| drop(link.and_then(serve)));
    Ok(())
}
