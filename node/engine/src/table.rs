//! Sorted tables: immutable files of entries in key order.
//!
//! A table has data blocks, a block of range deletes, a filter, an index, properties and a footer.
//! Each block is followed by one byte for its encoding and by a checksum. The checksum also covers
//! the table's salt and the block's offset, so the reader rejects a block from another place or
//! another file. Properties have numeric tags; an unknown tag is an error.
//!
//! An open table keeps its index, filter and range deletes in memory. Data blocks go through the
//! block cache.

mod build;
mod external;

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::SeqCst},
};

use bytes::{BufMut, Bytes};

pub(crate) use build::{BlockOptions, TableBuilder};
pub use external::{Reader, Summary, Writer};

use crate::{
    block::{Block, BlockCursor, Malformed},
    block_cache::{BlockCache, TableBlocks},
    env::{Env, File, Open},
    error::{Error, read, with_retries},
    files::ObsoleteFiles,
    filter,
    memtable::Entry,
    range,
    state::report,
    tombstone::{RangeDelete, RangeTombstones},
    varint,
};

const MAGIC: u64 = 0x5245_454e_5441_424c;
const FORMAT: u32 = 1;
/// Offset and length of the properties, salt, format, checksum, magic.
const FOOTER: usize = 8 + 4 + 8 + 4 + 4 + 8;
/// Encoding and checksum.
const TRAILER: usize = 1 + 4;
const PLAIN: u8 = 0;
const LZ4: u8 = 1;

const TAG_ENTRIES: u64 = 1;
const TAG_START: u64 = 2;
const TAG_END: u64 = 3;
const TAG_INDEX: u64 = 4;
const TAG_FILTER: u64 = 5;
const TAG_RANGES: u64 = 6;
const TAG_BLOBS: u64 = 7;

/// The location of a block. The length excludes the trailer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Handle {
    offset: u64,
    len: u32,
}

impl Handle {
    fn encode(self) -> Bytes {
        let mut out = Vec::new();
        varint::put(&mut out, self.offset);
        varint::put(&mut out, u64::from(self.len));
        out.into()
    }

    fn decode(from: &mut Bytes) -> Option<Handle> {
        Some(Handle { offset: varint::take(from)?, len: u32::try_from(varint::take(from)?).ok()? })
    }
}

fn checksum(salt: u64, offset: u64, stored: &[u8]) -> u32 {
    let mut seed = [0; 16];
    seed[..8].copy_from_slice(&salt.to_le_bytes());
    seed[8..].copy_from_slice(&offset.to_le_bytes());
    crc32c::crc32c_append(crc32c::crc32c(&seed), stored)
}

struct IndexEntry {
    last: Bytes,
    handle: Handle,
}

pub(crate) struct Table {
    env: Env,
    path: String,
    file: Arc<dyn File>,
    /// The file number; 0 for tables outside the engine.
    pub(crate) number: u64,
    /// The length of the file.
    pub(crate) bytes: u64,
    /// The number of entries, including deletes but not range deletes.
    pub(crate) entries: u64,
    /// All keys and range deletes are in `[start, end)`. An empty end means the end of the family.
    pub(crate) start: Bytes,
    pub(crate) end: Bytes,
    pub(crate) tombstones: Arc<RangeTombstones>,
    /// The sequence number of all entries of an ingested table.
    pub(crate) sequence: Option<u64>,
    /// The blob files that entries refer to, with the number of referenced bytes.
    pub(crate) blobs: Vec<(u64, u64)>,
    salt: u64,
    index: Vec<IndexEntry>,
    filter: Bytes,
    cached_blocks: Arc<TableBlocks>,
    cache: Arc<BlockCache>,
    obsolete_files: Arc<ObsoleteFiles>,
    obsolete: AtomicBool,
}

impl Drop for Table {
    fn drop(&mut self) {
        if *self.obsolete.get_mut() {
            self.obsolete_files.add(std::mem::take(&mut self.path));
        }
    }
}

/// The arguments of [`Table::open`].
pub(crate) struct OpenArgs<'a> {
    pub(crate) env: &'a Env,
    pub(crate) path: String,
    pub(crate) number: u64,
    pub(crate) sequence: Option<u64>,
    pub(crate) cache: &'a Arc<BlockCache>,
    pub(crate) obsolete_files: &'a Arc<ObsoleteFiles>,
}

impl Table {
    /// Opens a table. Emits a fact for corruption and for unknown formats.
    pub(crate) async fn open(args: OpenArgs<'_>) -> Result<Table, Error> {
        let env = args.env.clone();
        Table::open_quietly(args).await.map_err(|error| report(&env, error))
    }

    async fn open_quietly(
        OpenArgs { env, path, number, sequence, cache, obsolete_files }: OpenArgs<'_>,
    ) -> Result<Table, Error> {
        let file = with_retries(env, &path, || env.disk.open(&path, Open::Read)).await?;
        let bytes = with_retries(env, &path, || file.len()).await?;
        let corrupt = |detail: &str| Error::corrupt(&path, detail);
        let footer_at = bytes.checked_sub(FOOTER as u64).ok_or_else(|| corrupt("it is too short for a table"))?;
        let footer = read(env, &path, &*file, footer_at, FOOTER).await?;
        let quad = |at: usize| u64::from_le_bytes(footer[at..at + 8].try_into().expect("eight bytes"));
        let word = |at: usize| u32::from_le_bytes(footer[at..at + 4].try_into().expect("four bytes"));
        if quad(28) != MAGIC {
            return Err(corrupt("the footer has a wrong magic number"));
        }
        if checksum(0, footer_at, &footer[..24]) != word(24) {
            return Err(corrupt("the footer's checksum is wrong"));
        }
        if word(20) != FORMAT {
            return Err(Error::UnknownFormat { path, what: format!("a table of format {}", word(20)) });
        }
        let salt = quad(12);
        let block = async |handle: Handle| read_block(env, &path, &*file, salt, handle).await;
        let mut from = block(Handle { offset: quad(0), len: word(8) }).await?;
        let (mut entries, mut start, mut end) = (0, Bytes::new(), Bytes::new());
        let (mut index_at, mut filter_at, mut ranges_at) = (None, None, None);
        let mut blobs = Vec::new();
        let malformed = || Error::corrupt(&path, "properties, index or range deletes are malformed");
        while !from.is_empty() {
            let tag = varint::take(&mut from).ok_or_else(malformed)?;
            let mut value = varint::take_bytes(&mut from).ok_or_else(malformed)?;
            match tag {
                TAG_ENTRIES => entries = varint::take(&mut value).ok_or_else(malformed)?,
                TAG_START => start = value,
                TAG_END => end = value,
                TAG_INDEX => index_at = Handle::decode(&mut value),
                TAG_FILTER => filter_at = Handle::decode(&mut value),
                TAG_RANGES => ranges_at = Handle::decode(&mut value),
                TAG_BLOBS => {
                    while !value.is_empty() {
                        let file = varint::take(&mut value).ok_or_else(malformed)?;
                        blobs.push((file, varint::take(&mut value).ok_or_else(malformed)?));
                    }
                }
                _ => {
                    let what = format!("property {tag} in a table of format {FORMAT}");
                    return Err(Error::UnknownFormat { path, what });
                }
            }
        }
        let mut from = block(index_at.ok_or_else(malformed)?).await?;
        let mut index = Vec::new();
        while !from.is_empty() {
            let last = varint::take_bytes(&mut from).ok_or_else(malformed)?;
            index.push(IndexEntry { last, handle: Handle::decode(&mut from).ok_or_else(malformed)? });
        }
        let filter = block(filter_at.ok_or_else(malformed)?).await?;
        let mut list = Vec::new();
        if let Some(handle) = ranges_at {
            let mut from = block(handle).await?;
            while !from.is_empty() {
                let start = varint::take_bytes(&mut from).ok_or_else(malformed)?;
                let end = varint::take_bytes(&mut from).ok_or_else(malformed)?;
                list.push(RangeDelete { start, end, sequence: varint::take(&mut from).ok_or_else(malformed)? });
            }
        }
        Ok(Table {
            env: env.clone(),
            path,
            file,
            number,
            bytes,
            entries,
            start,
            end,
            tombstones: Arc::new(RangeTombstones::new(&list)),
            sequence,
            blobs,
            salt,
            cached_blocks: TableBlocks::new(index.len()),
            index,
            filter,
            cache: cache.clone(),
            obsolete_files: obsolete_files.clone(),
            obsolete: AtomicBool::new(false),
        })
    }

    /// Marks the file as obsolete: it is deleted when the last reference to the table is dropped.
    pub(crate) fn mark_obsolete(&self) {
        self.obsolete.store(true, SeqCst);
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// Whether the table's key range overlaps `[start, end)`.
    pub(crate) fn overlaps(&self, start: &[u8], end: &[u8]) -> bool {
        range::overlap(&self.start, &self.end, start, end)
    }

    /// Whether the table may have an entry for `key`. Ignores range deletes.
    pub(crate) fn may_contain(&self, key: &[u8], hash: u64) -> bool {
        key >= &self.start[..] && range::ends_after(&self.end, key) && filter::may_contain(&self.filter, hash)
    }

    /// Whether the table may have versions whose prefix has this hash. Ignores range deletes.
    pub(crate) fn may_contain_versions(&self, hash: u64) -> bool {
        filter::may_contain(&self.filter, hash)
    }

    fn block_of(&self, key: &[u8]) -> usize {
        self.index.partition_point(|entry| entry.last[..] < *key)
    }

    async fn block(&self, index: usize, fill_cache: bool) -> Result<Block, Error> {
        if let Some(block) = self.cached_blocks.get(index) {
            return Ok(block);
        }
        let handle = self.index[index].handle;
        let data = read_block(&self.env, &self.path, &*self.file, self.salt, handle)
            .await
            .map_err(|error| report(&self.env, error))?;
        let block = Block::new(data).map_err(|malformed| self.malformed(malformed))?;
        if fill_cache {
            self.cache.insert(&self.cached_blocks, index, &block);
        }
        Ok(block)
    }

    fn malformed(&self, _: Malformed) -> Error {
        report(&self.env, Error::corrupt(&self.path, "a block is malformed although its checksum is right"))
    }

    fn numbered(&self, mut entry: Entry) -> Entry {
        entry.sequence = self.sequence.unwrap_or(entry.sequence);
        entry
    }

    pub(crate) async fn get(&self, key: &[u8]) -> Result<Option<Entry>, Error> {
        let index = self.block_of(key);
        if index == self.index.len() {
            return Ok(None);
        }
        let mut cursor = BlockCursor::new(self.block(index, true).await?);
        let found = cursor.seek(key).map_err(|malformed| self.malformed(malformed))?;
        Ok(found.filter(|entry| entry.key == key).map(|entry| self.numbered(entry)))
    }
}

/// Iterates over the entries of a table.
pub(crate) struct TableCursor {
    table: Arc<Table>,
    /// Whether to add the blocks to the block cache. Scans that read everything once do not.
    fill_cache: bool,
    next_block: usize,
    cursor: Option<BlockCursor>,
}

impl TableCursor {
    /// Creates a cursor before the first entry.
    pub(crate) fn new(table: Arc<Table>, fill_cache: bool) -> TableCursor {
        TableCursor { table, fill_cache, next_block: 0, cursor: None }
    }

    /// Moves to the first entry at or after `key`.
    pub(crate) async fn seek(&mut self, key: &[u8]) -> Result<Option<Entry>, Error> {
        self.next_block = self.table.block_of(key);
        self.cursor = None;
        if let Some(mut cursor) = self.open_next().await? {
            let found = cursor.seek(key).map_err(|malformed| self.table.malformed(malformed))?;
            self.cursor = Some(cursor);
            if let Some(entry) = found {
                return Ok(Some(self.table.numbered(entry)));
            }
        }
        self.next().await
    }

    /// The next entry, if the current block has one.
    pub(crate) fn next_in_block(&mut self) -> Result<Option<Entry>, Error> {
        let Some(cursor) = &mut self.cursor else { return Ok(None) };
        let entry = cursor.next().map_err(|malformed| self.table.malformed(malformed))?;
        Ok(entry.map(|entry| self.table.numbered(entry)))
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Entry>, Error> {
        loop {
            if let Some(cursor) = &mut self.cursor
                && let Some(entry) = cursor.next().map_err(|malformed| self.table.malformed(malformed))?
            {
                return Ok(Some(self.table.numbered(entry)));
            }
            self.cursor = self.open_next().await?;
            if self.cursor.is_none() {
                return Ok(None);
            }
        }
    }

    async fn open_next(&mut self) -> Result<Option<BlockCursor>, Error> {
        if self.next_block == self.table.index.len() {
            return Ok(None);
        }
        let block = self.table.block(self.next_block, self.fill_cache).await?;
        self.next_block += 1;
        Ok(Some(BlockCursor::new(block)))
    }
}

/// Reads and verifies a block. Reads it a second time if the checksum is wrong, because the data on
/// the disk may be correct.
async fn read_block(env: &Env, path: &str, file: &dyn File, salt: u64, handle: Handle) -> Result<Bytes, Error> {
    let len = handle.len as usize;
    let mut tries = 2;
    let stored = loop {
        let stored = read(env, path, file, handle.offset, len + TRAILER).await?;
        let expected = u32::from_le_bytes(stored[len + 1..].try_into().expect("four bytes"));
        if checksum(salt, handle.offset, &stored[..=len]) == expected {
            break stored;
        }
        tries -= 1;
        if tries == 0 {
            return Err(Error::corrupt(path, format!("the block at offset {} has a wrong checksum", handle.offset)));
        }
    };
    match stored[len] {
        PLAIN => Ok(stored.slice(..len)),
        LZ4 => lz4_flex::block::decompress_size_prepended(&stored[..len])
            .map(Bytes::from)
            .map_err(|error| Error::corrupt(path, format!("the block at offset {}: {error}", handle.offset))),
        other => Err(Error::UnknownFormat { path: path.to_owned(), what: format!("a block with encoding {other}") }),
    }
}

fn put_property(out: &mut Vec<u8>, tag: u64, value: &[u8]) {
    varint::put(out, tag);
    varint::put_bytes(out, value);
}

fn put_footer(out: &mut Vec<u8>, properties: Handle, salt: u64, at: u64) {
    let start = out.len();
    out.put_u64_le(properties.offset);
    out.put_u32_le(properties.len);
    out.put_u64_le(salt);
    out.put_u32_le(FORMAT);
    let sum = checksum(0, at, &out[start..]);
    out.put_u32_le(sum);
    out.put_u64_le(MAGIC);
}
