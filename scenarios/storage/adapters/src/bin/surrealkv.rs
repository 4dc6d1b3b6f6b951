//! SurrealKV, a log-structured merge tree.

use std::{path::Path, process::ExitCode};

use storage::{Batch, Contents, Error, Storage};
use surrealkv::{Durability, LSMIterator as _, Tree, TreeBuilder};
use tokio::runtime::Runtime;

struct Surreal(Tree, Runtime);

impl Storage for Surreal {
    fn open(folder: &Path) -> Result<Self, Error> {
        let runtime = Runtime::new()?;
        let options = TreeBuilder::new().with_path(folder.join("database")).with_max_memtable_size(64 << 10);
        let tree = runtime.block_on(async { options.build() })?;
        Ok(Self(tree, runtime))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let mut transaction = self.0.begin()?.with_durability(Durability::Immediate);
        for (key, value) in batch {
            match value {
                Some(value) => transaction.set(key, value)?,
                None => transaction.delete(key)?,
            }
        }
        Ok(self.1.block_on(transaction.commit())?)
    }

    fn read(&mut self) -> Result<Contents, Error> {
        let transaction = self.0.begin()?;
        let mut iterator = transaction.iter()?;
        let mut contents = Contents::new();
        let mut is_valid = iterator.seek_first()?;
        while is_valid {
            contents.insert(iterator.key().user_key().to_vec(), iterator.value()?.to_vec());
            is_valid = iterator.next()?;
        }
        Ok(contents)
    }

    fn close(self) -> Result<(), Error> {
        Ok(self.1.block_on(self.0.close())?)
    }
}

fn main() -> ExitCode {
    storage::main::<Surreal>()
}
