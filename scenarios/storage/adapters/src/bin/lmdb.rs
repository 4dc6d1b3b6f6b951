//! LMDB, a memory-mapped copy-on-write B-tree.

use std::{path::Path, process::ExitCode};

use heed::{CommitOrAbort, Database, Env, EnvOpenOptions, types::Bytes};
use storage::{Batch, Contents, Error, Storage};

struct Lmdb(Env, Database<'static, Bytes, Bytes>);

impl Storage for Lmdb {
    #[expect(unsafe_code, reason = "heed cannot know that no other program changes the file")]
    fn open(folder: &Path) -> Result<Self, Error> {
        // SAFETY: the disk belongs to this program alone.
        let env = unsafe { EnvOpenOptions::new().map_size(64 << 20).open(folder)? };
        let created = env.create_databases_and_commit(env.write_txn()?, |opener, transaction| {
            opener.create_database(transaction, None).map(CommitOrAbort::<_, ()>::Commit)
        })?;
        Ok(Self(env, created.unwrap_commit()))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let mut transaction = self.0.write_txn()?;
        for (key, value) in batch {
            match value {
                Some(value) => self.1.put(&mut transaction, key, value)?,
                None => drop(self.1.delete(&mut transaction, key)?),
            }
        }
        Ok(transaction.commit()?)
    }

    fn read(&mut self) -> Result<Contents, Error> {
        let transaction = self.0.read_txn()?;
        let pairs = self.1.iter(&transaction)?.map(|pair| pair.map(|(key, value)| (key.to_vec(), value.to_vec())));
        Ok(pairs.collect::<Result<_, _>>()?)
    }

    fn close(self) -> Result<(), Error> {
        self.0.prepare_for_closing().wait();
        Ok(())
    }
}

fn main() -> ExitCode {
    storage::main::<Lmdb>()
}
