//! Writes large values to blob files while a flush or a compaction writes the tables that refer to
//! them.
//!
//! The writer hands bytes to the file in pieces and syncs the file at the end. The caller syncs the
//! directory before it adds the tables and the blob files to the manifest.

use std::sync::Arc;

use bytes::{BufMut, Bytes};
use failpoints::{mark, point};

use super::{BlobFile, BlobMeta, FOOTER_MAGIC, HEAD, Index, PLAIN, checksum, put_header};
use crate::{
    batch::Family,
    env::{File, Open},
    error::{Error, IoContext},
    fact::Fact,
    files, site,
    state::Shared,
    varint,
};

const PIECE_BYTES: usize = 64 << 10;

/// A blob file that is being written.
struct BlobFileBuilder {
    file: Arc<dyn File>,
    path: String,
    meta: BlobMeta,
    written: u64,
    pending: Vec<u8>,
}

impl BlobFileBuilder {
    async fn create(shared: &Shared) -> Result<BlobFileBuilder, Error> {
        let number = shared.new_number();
        let path = files::blob(&shared.dir, number);
        let file = shared.env.disk.open(&path, Open::Truncate).await.context("creating", &path)?;
        let mut pending = Vec::new();
        put_header(&mut pending, shared.formats.header, 0);
        Ok(BlobFileBuilder { file, path, meta: BlobMeta { number, ..BlobMeta::default() }, written: 0, pending })
    }

    fn bytes(&self) -> u64 {
        self.written + self.pending.len() as u64
    }

    async fn put(&mut self, key: &Bytes, value: &[u8]) -> Result<Index, Error> {
        let (offset, start) = (self.bytes(), self.pending.len());
        self.pending.put_bytes(0, HEAD);
        varint::put_bytes(&mut self.pending, key);
        self.pending.put_slice(value);
        let record = &mut self.pending[start..];
        let len = record.len();
        let body = u32::try_from(len - HEAD).expect("a value is far below 4 GiB");
        record[4..8].copy_from_slice(&body.to_le_bytes());
        record[8] = PLAIN;
        let sum = checksum(self.meta.number, offset, &record[4..]);
        record[..4].copy_from_slice(&sum.to_le_bytes());
        if self.meta.entries == 0 {
            self.meta.smallest = key.clone();
        }
        self.meta.largest = key.clone();
        self.meta.entries += 1;
        if self.pending.len() >= PIECE_BYTES {
            self.write().await?;
        }
        Ok(Index { file: self.meta.number, offset, len: len as u64 })
    }

    async fn write(&mut self) -> Result<(), Error> {
        let data = Bytes::from(std::mem::take(&mut self.pending));
        let len = data.len() as u64;
        self.file.write_at(self.written, data).await.context("writing", &self.path)?;
        self.written += len;
        Ok(())
    }

    async fn finish(mut self, shared: &Shared) -> Result<Arc<BlobFile>, Error> {
        let end = self.bytes();
        let start = self.pending.len();
        self.pending.put_u64_le(self.meta.entries);
        self.pending.put_u64_le(end);
        let sum = checksum(self.meta.number, end, &self.pending[start..]);
        self.pending.put_u32_le(sum);
        self.pending.put_u64_le(FOOTER_MAGIC);
        self.write().await?;
        site::fail_if_fired(point!(shared.env.points, site::BEFORE_BLOB_SYNC).await, "syncing", &self.path)?;
        self.file.sync().await.context("syncing", &self.path)?;
        self.meta.bytes = self.written;
        shared.env.emit(Fact::BlobWritten {
            path: self.path.into(),
            header: u64::from(shared.formats.header),
            release: shared.formats.release.name.into(),
            entries: self.meta.entries,
            bytes: self.meta.bytes,
        });
        let opened = BlobFile::open(&shared.env, &shared.dir, self.meta, &shared.formats, &shared.obsolete_files).await;
        opened.map(Arc::new)
    }
}

/// Writes the large values of one family to blob files.
pub(crate) struct BlobWriter<'a> {
    shared: &'a Shared,
    family: Family,
    open: Option<BlobFileBuilder>,
    done: Vec<Arc<BlobFile>>,
    /// The path of the file that could not be finished.
    failed: Option<String>,
}

impl<'a> BlobWriter<'a> {
    pub(crate) fn new(shared: &'a Shared, family: Family) -> BlobWriter<'a> {
        BlobWriter { shared, family, open: None, done: Vec::new(), failed: None }
    }

    /// Whether a value of this length goes to a blob file.
    pub(crate) fn accepts(&self, bytes: usize) -> bool {
        self.family == Family::Default && bytes >= self.shared.options.blob_bytes_min
    }

    /// Writes a value and returns its location.
    pub(crate) async fn put(&mut self, key: &Bytes, value: &[u8]) -> Result<Index, Error> {
        if self.open.as_ref().is_some_and(|open| open.bytes() >= self.shared.options.blob_file_bytes) {
            self.end().await?;
        }
        let open = match &mut self.open {
            Some(open) => open,
            none => none.insert(BlobFileBuilder::create(self.shared).await?),
        };
        open.put(key, value).await
    }

    async fn end(&mut self) -> Result<(), Error> {
        if let Some(open) = self.open.take() {
            let path = open.path.clone();
            let finished = open.finish(self.shared).await.inspect_err(|_| self.failed = Some(path))?;
            self.done.push(finished);
        }
        Ok(())
    }

    /// Finishes the last file and returns all finished files. Their content is durable; the
    /// directory is not synced yet.
    pub(crate) async fn finish(&mut self) -> Result<Vec<Arc<BlobFile>>, Error> {
        self.end().await?;
        Ok(std::mem::take(&mut self.done))
    }

    /// Deletes all files, also an unfinished one. Call this only if the manifest does not list them.
    pub(crate) fn discard(&self) {
        self.done.iter().for_each(|file| file.mark_obsolete());
        if let Some(path) = self.failed.as_ref().or(self.open.as_ref().map(|open| &open.path)) {
            mark!(self.shared.env.points, site::BLOB_FILE_IS_UNFINISHED);
            self.shared.obsolete_files.add(path.clone());
        }
    }
}
