//! nebari, B-trees in append-only files.

use std::{path::Path, process::ExitCode};

use nebari::{
    ArcBytes, Config, Roots,
    io::fs::StdFile,
    tree::{Root as _, Unversioned},
};
use storage::{Batch, Contents, Error, Storage};

struct Nebari(Roots<StdFile>);

impl Storage for Nebari {
    fn open(folder: &Path) -> Result<Self, Error> {
        Ok(Self(Config::default_for(folder.join("database")).open()?))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let transaction = self.0.transaction(&[Unversioned::tree("pairs")])?;
        {
            let mut tree = transaction.tree::<Unversioned>(0).ok_or("the transaction has no tree")?;
            for (key, value) in batch {
                match value {
                    Some(value) => drop(tree.set(key.clone(), value.clone())?),
                    None => drop(tree.remove(key)?),
                }
            }
        }
        Ok(transaction.commit()?)
    }

    fn read(&mut self) -> Result<Contents, Error> {
        let tree = self.0.tree(Unversioned::tree("pairs"))?;
        let pair = |(key, value): (ArcBytes<'_>, ArcBytes<'_>)| (key.to_vec(), value.to_vec());
        Ok(tree.get_range(&(..))?.into_iter().map(pair).collect())
    }

    fn maintain(&mut self, _: u64) -> Result<(), Error> {
        Ok(self.0.tree(Unversioned::tree("pairs"))?.compact()?)
    }
}

fn main() -> ExitCode {
    storage::main::<Nebari>()
}
