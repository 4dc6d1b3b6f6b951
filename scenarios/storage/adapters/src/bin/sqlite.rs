//! SQLite with a write-ahead log and full syncs.

use std::{path::Path, process::ExitCode};

use rusqlite::Connection;
use storage::{Batch, Contents, Error, Storage};

struct Sqlite(Connection);

impl Storage for Sqlite {
    fn open(folder: &Path) -> Result<Self, Error> {
        let connection = Connection::open(folder.join("database"))?;
        connection.execute_batch(
            "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
             CREATE TABLE IF NOT EXISTS pairs (key BLOB PRIMARY KEY, value BLOB)",
        )?;
        Ok(Self(connection))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let transaction = self.0.transaction()?;
        for (key, value) in batch {
            match value {
                Some(value) => transaction.execute("INSERT OR REPLACE INTO pairs VALUES (?, ?)", (key, value))?,
                None => transaction.execute("DELETE FROM pairs WHERE key = ?", (key,))?,
            };
        }
        Ok(transaction.commit()?)
    }

    fn read(&mut self) -> Result<Contents, Error> {
        let report: String = self.0.query_row("PRAGMA integrity_check", [], |row| row.get(0))?;
        if report != "ok" {
            return Err(report.into());
        }
        let mut query = self.0.prepare("SELECT key, value FROM pairs")?;
        let pairs = query.query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?;
        Ok(pairs.collect::<Result<_, _>>()?)
    }

    fn maintain(&mut self, _: u64) -> Result<(), Error> {
        Ok(self.0.execute_batch("VACUUM")?)
    }
}

fn main() -> ExitCode {
    storage::main::<Sqlite>()
}
