//! The manifest: a log of edits that lists the tables, the blob files and the first needed segment
//! of the write-ahead log.
//!
//! An edit is a list of fields with numeric tags. Releases know different tags. An unknown tag is
//! an error, because the reader cannot skip its content. Three tags add a blob file:
//!
//! - 11: number and size
//! - 13: also the number of entries and the key range
//! - 14: also the block size
//!
//! The file `CURRENT` names the current manifest. A rename replaces it atomically.

use bytes::{BufMut, Bytes};
use failpoints::{mark, point};

use crate::{
    batch::Family,
    blob::BlobMeta,
    env::{Env, Open},
    error::{Error, IoContext, read_all, with_retries},
    fact::Fact,
    files,
    format::{Formats, MANIFEST_TAG},
    log::{LogWriter, read_records},
    site,
    state::Shared,
    varint,
    version::{Added, Edit, LEVELS, Version},
};

/// The version of the edit encoding.
const FORMAT: u64 = 1;

/// The tags of an edit. Tags 10 to 14 are Titan's; releases differ in which of 11, 13 and 14 they
/// know.
mod tag {
    pub(super) const FORMAT: u64 = 1;
    pub(super) const LOG_NUMBER: u64 = 2;
    pub(super) const NEXT_NUMBER: u64 = 3;
    pub(super) const SEQUENCE: u64 = 4;
    pub(super) const REMOVED: u64 = 6;
    pub(super) const ADDED: u64 = 7;
    pub(super) const INGESTED: u64 = 8;
    /// The family of the blob files that follow.
    pub(super) const BLOB_FAMILY: u64 = 10;
    pub(super) const BLOB_V1: u64 = 11;
    pub(super) const BLOB_REMOVED: u64 = 12;
    pub(super) const BLOB_V2: u64 = 13;
    pub(super) const BLOB_V3: u64 = 14;
}

fn encode_blobs(edit: &Edit, tag: u8, out: &mut Vec<u8>) {
    if edit.blobs_added.is_empty() && edit.blobs_removed.is_empty() {
        return;
    }
    varint::put(out, tag::BLOB_FAMILY);
    out.put_u8(Family::Default as u8);
    for &number in &edit.blobs_removed {
        varint::put(out, tag::BLOB_REMOVED);
        varint::put(out, number);
    }
    let tag = u64::from(tag);
    for blob in &edit.blobs_added {
        varint::put(out, tag);
        varint::put(out, blob.number);
        varint::put(out, blob.bytes);
        if tag == tag::BLOB_V1 {
            continue;
        }
        varint::put(out, blob.entries);
        // The file's level. Titan uses it; this engine does not.
        varint::put(out, 0);
        if tag == tag::BLOB_V3 {
            varint::put(out, blob.block_size);
        }
        varint::put_bytes(out, &blob.smallest);
        varint::put_bytes(out, &blob.largest);
    }
}

fn decode_blob(from: &mut Bytes, tag: u64) -> Option<BlobMeta> {
    let (number, bytes) = (varint::take(from)?, varint::take(from)?);
    if tag == tag::BLOB_V1 {
        return Some(BlobMeta { number, bytes, ..BlobMeta::default() });
    }
    let entries = varint::take(from)?;
    varint::take(from)?;
    let block_size = if tag == tag::BLOB_V3 { varint::take(from)? } else { 0 };
    Some(BlobMeta {
        number,
        bytes,
        entries,
        block_size,
        smallest: varint::take_bytes(from)?,
        largest: varint::take_bytes(from)?,
    })
}

/// Emits a fact for each kind of blob file record in an edit.
fn emit_blob_facts(env: &Env, path: &str, edit: &Edit, formats: &Formats) {
    let tags = [(u64::from(formats.tag), edit.blobs_added.len()), (tag::BLOB_REMOVED, edit.blobs_removed.len())];
    for (tag, files) in tags.into_iter().filter(|(_, files)| *files > 0) {
        let (path, release) = (path.to_owned().into(), formats.release.name.into());
        env.emit(Fact::EditWritten { path, tag, release, files: files as u64 });
    }
}

fn encode(edit: &Edit, blob_tag: u8, out: &mut Vec<u8>) {
    let numbers =
        [(tag::LOG_NUMBER, edit.log_number), (tag::NEXT_NUMBER, edit.next_number), (tag::SEQUENCE, edit.sequence)];
    for (tag, number) in numbers {
        if let Some(number) = number {
            varint::put(out, tag);
            varint::put(out, number);
        }
    }
    for &(family, level, number) in &edit.removed {
        varint::put(out, tag::REMOVED);
        out.put_slice(&[family as u8, level as u8]);
        varint::put(out, number);
    }
    for added in &edit.added {
        varint::put(out, if added.sequence.is_some() { tag::INGESTED } else { tag::ADDED });
        out.put_slice(&[added.family as u8, added.level as u8]);
        varint::put(out, added.number);
        varint::put(out, added.bytes);
        if let Some(sequence) = added.sequence {
            varint::put(out, sequence);
            varint::put_bytes(out, added.origin.as_deref().unwrap_or_default().as_bytes());
        }
    }
    encode_blobs(edit, blob_tag, out);
}

/// The reason why an edit cannot be decoded.
enum DecodeError {
    Malformed,
    Tag(u64),
    Format(u64),
}

fn decode(from: &mut Bytes, reads_tag: impl Fn(u64) -> bool) -> Result<Edit, DecodeError> {
    let mut edit = Edit::default();
    while !from.is_empty() {
        let tag = varint::take(from).ok_or(DecodeError::Malformed)?;
        match tag {
            tag::FORMAT => match varint::take(from).ok_or(DecodeError::Malformed)? {
                FORMAT => {}
                other => return Err(DecodeError::Format(other)),
            },
            tag::LOG_NUMBER => edit.log_number = Some(varint::take(from).ok_or(DecodeError::Malformed)?),
            tag::NEXT_NUMBER => edit.next_number = Some(varint::take(from).ok_or(DecodeError::Malformed)?),
            tag::SEQUENCE => edit.sequence = Some(varint::take(from).ok_or(DecodeError::Malformed)?),
            tag::REMOVED => edit.removed.push(decode_place(from).ok_or(DecodeError::Malformed)?),
            tag::ADDED | tag::INGESTED => {
                let added = decode_added(from, tag == tag::INGESTED).ok_or(DecodeError::Malformed)?;
                edit.added.push(added);
            }
            tag::BLOB_FAMILY => {
                let family = from.first().copied().and_then(Family::from_id).ok_or(DecodeError::Malformed)?;
                if family != Family::Default {
                    return Err(DecodeError::Malformed);
                }
                let _ = from.split_to(1);
            }
            tag::BLOB_REMOVED => edit.blobs_removed.push(varint::take(from).ok_or(DecodeError::Malformed)?),
            tag::BLOB_V1 | tag::BLOB_V2 | tag::BLOB_V3 if reads_tag(tag) => {
                edit.blobs_added.push(decode_blob(from, tag).ok_or(DecodeError::Malformed)?);
            }
            other => return Err(DecodeError::Tag(other)),
        }
    }
    Ok(edit)
}

fn decode_place(from: &mut Bytes) -> Option<(Family, usize, u64)> {
    let (family, level) = (Family::from_id(*from.first()?)?, usize::from(*from.get(1)?));
    let _ = from.split_to(2);
    (level < LEVELS).then_some(())?;
    Some((family, level, varint::take(from)?))
}

fn decode_added(from: &mut Bytes, ingested: bool) -> Option<Added> {
    let (family, level, number) = decode_place(from)?;
    let bytes = varint::take(from)?;
    let (mut sequence, mut origin) = (None, None);
    if ingested {
        sequence = Some(varint::take(from)?);
        let path = varint::take_bytes(from)?;
        origin = (!path.is_empty()).then(|| String::from_utf8(path.to_vec()).ok()).flatten();
    }
    Some(Added { family, level, number, bytes, sequence, origin })
}

/// The current manifest.
pub(crate) struct Manifest {
    log: LogWriter,
    formats: Formats,
    number: u64,
    log_number: u64,
    sequence: u64,
}

impl Manifest {
    /// Writes a new manifest with the content `state` and points `CURRENT` to it.
    pub(crate) async fn create(
        env: &Env,
        dir: &str,
        number: u64,
        state: &Edit,
        formats: Formats,
    ) -> Result<Manifest, Error> {
        let path = files::manifest(dir, number);
        let file = env.disk.open(&path, Open::Truncate).await.context("creating", &path)?;
        let mut log = LogWriter::new(file, path, number);
        log.add(|out| {
            varint::put(out, tag::FORMAT);
            varint::put(out, FORMAT);
            encode(state, formats.tag, out);
        });
        log.write().await?;
        log.sync().await?;
        emit_blob_facts(env, log.path(), state, &formats);
        env.disk.sync_dir(dir).await.context("syncing", dir)?;
        let (new, current) = (files::current_new(dir), files::current(dir));
        let file = env.disk.open(&new, Open::Truncate).await.context("creating", &new)?;
        let content = format!("{number} {:08x}\n", crc32c::crc32c(number.to_string().as_bytes()));
        file.write_at(0, content.into()).await.context("writing", &new)?;
        file.sync().await.context("syncing", &new)?;
        env.disk.rename(&new, &current).await.context("renaming", &new)?;
        env.disk.sync_dir(dir).await.context("syncing", dir)?;
        let (log_number, sequence) = (state.log_number.unwrap_or(0), state.sequence.unwrap_or(0));
        Ok(Manifest { log, formats, number, log_number, sequence })
    }

    /// Appends an edit and makes it durable. `version` is the state before the edit. A manifest
    /// that is too long is first replaced by a new one, with a number of its own.
    pub(crate) async fn append(&mut self, shared: &Shared, version: &Version, edit: &mut Edit) -> Result<(), Error> {
        let (env, dir) = (&shared.env, &shared.dir);
        site::fail_if_fired(point!(env.points, site::BEFORE_MANIFEST).await, "appending to", self.log.path())?;
        let is_full = self.log.len() > shared.options.manifest_bytes;
        let number = if is_full { shared.new_number() } else { self.number };
        edit.next_number = Some(shared.next_number());
        if is_full {
            mark!(env.points, site::MANIFESTS_FOLLOW_EACH_OTHER, number == self.number + 1);
            let mut state = version.to_edit();
            state.log_number = Some(self.log_number);
            state.sequence = Some(self.sequence);
            state.next_number = edit.next_number;
            let old = self.log.path().to_owned();
            *self = Manifest::create(env, dir, number, &state, self.formats).await?;
            files::remove(env, old).await;
        }
        self.log.add(|out| encode(edit, self.formats.tag, out));
        self.log.write().await?;
        self.log.sync().await?;
        emit_blob_facts(env, self.log.path(), edit, &self.formats);
        self.emit_dropped_files(env, dir, edit);
        self.log_number = edit.log_number.unwrap_or(self.log_number);
        self.sequence = edit.sequence.unwrap_or(self.sequence);
        Ok(())
    }

    /// Emits a fact for each file that the last edit has made obsolete.
    fn emit_dropped_files(&self, env: &Env, dir: &str, edit: &Edit) {
        let is_flush = edit.log_number.is_some_and(|number| number > self.log_number);
        let segment = is_flush.then(|| files::segment(dir, self.log_number));
        let tables = edit.removed.iter().map(|&(_, _, number)| files::table(dir, number));
        let blobs = edit.blobs_removed.iter().map(|&number| files::blob(dir, number));
        for path in tables.chain(blobs).chain(segment) {
            let manifest = self.log.path().to_owned().into();
            env.emit(Fact::FileDropped { path: path.into(), manifest, end: self.log.len() });
        }
    }

    /// The number in the file name.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }
}

/// The content of the current manifest.
#[derive(Debug)]
pub(crate) struct ManifestState {
    pub(crate) log_number: u64,
    pub(crate) next_number: u64,
    pub(crate) sequence: u64,
    /// The tables, ordered so that they can be added one after another.
    pub(crate) added: Vec<Added>,
    /// The blob files, by number.
    pub(crate) blobs: Vec<BlobMeta>,
}

/// Reads the current manifest; `None` if the directory has none.
pub(crate) async fn load(env: &Env, dir: &str, formats: &Formats) -> Result<Option<ManifestState>, Error> {
    let current = files::current(dir);
    if with_retries(env, &current, || env.disk.stat(&current)).await?.is_none() {
        return Ok(None);
    }
    let file = with_retries(env, &current, || env.disk.open(&current, Open::Read)).await?;
    let content = read_all(env, &current, &*file).await?;
    let number = parse_current(&content).ok_or_else(|| Error::corrupt(&current, "it does not name a manifest"))?;
    let path = files::manifest(dir, number);
    if with_retries(env, &path, || env.disk.stat(&path)).await?.is_none() {
        return Err(Error::corrupt(&current, format!("it names `{path}`, which is missing")));
    }
    let file = with_retries(env, &path, || env.disk.open(&path, Open::Read)).await?;
    let bytes = read_all(env, &path, &*file).await?;
    let records = read_records(&path, number, &bytes)?.records;
    if records.is_empty() {
        return Err(Error::corrupt(&path, "it has no complete record"));
    }
    let mut found = ManifestState { log_number: 0, next_number: 0, sequence: 0, added: Vec::new(), blobs: Vec::new() };
    for mut record in records {
        let edit = decode(&mut record, |tag| formats.reads_tag(tag)).map_err(|unreadable| match unreadable {
            DecodeError::Malformed => Error::corrupt(&path, "an edit is malformed although its checksum is right"),
            DecodeError::Tag(tag @ (tag::BLOB_V1 | tag::BLOB_V2 | tag::BLOB_V3)) => {
                formats.refused(&path, MANIFEST_TAG, tag)
            }
            DecodeError::Tag(tag) => {
                Error::UnknownFormat { path: path.clone(), what: format!("tag {tag} in a manifest of format {FORMAT}") }
            }
            DecodeError::Format(format) => {
                Error::UnknownFormat { path: path.clone(), what: format!("a manifest of format {format}") }
            }
        })?;
        found.log_number = edit.log_number.unwrap_or(found.log_number);
        found.next_number = edit.next_number.unwrap_or(found.next_number).max(found.next_number);
        found.sequence = edit.sequence.unwrap_or(found.sequence).max(found.sequence);
        for (family, level, number) in edit.removed {
            let before = found.added.len();
            found.added.retain(|added| (added.family, added.level, added.number) != (family, level, number));
            if found.added.len() == before {
                return Err(Error::corrupt(
                    &path,
                    format!("an edit removes table {number}, which is not in the manifest"),
                ));
            }
        }
        found.added.extend(edit.added);
        for number in edit.blobs_removed {
            let before = found.blobs.len();
            found.blobs.retain(|blob| blob.number != number);
            if found.blobs.len() == before {
                return Err(Error::corrupt(
                    &path,
                    format!("an edit removes blob file {number}, which is not in the manifest"),
                ));
            }
        }
        found.blobs.extend(edit.blobs_added);
    }
    Ok(Some(found))
}

fn parse_current(content: &[u8]) -> Option<u64> {
    let (number, sum) = std::str::from_utf8(content).ok()?.strip_suffix('\n')?.split_once(' ')?;
    (u32::from_str_radix(sum, 16).ok()? == crc32c::crc32c(number.as_bytes())).then_some(())?;
    number.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edits_round_trip_and_unknown_tags_are_errors() {
        let edit = Edit {
            log_number: Some(3),
            next_number: Some(900),
            sequence: Some(1 << 40),
            removed: vec![(Family::Lock, 2, 17)],
            added: vec![
                Added { family: Family::Write, level: 0, number: 8, bytes: 99, sequence: None, origin: None },
                Added {
                    family: Family::Raft,
                    level: 6,
                    number: 9,
                    bytes: 1,
                    sequence: Some(5),
                    origin: Some("snap/x".to_owned()),
                },
            ],
            blobs_removed: vec![4],
            blobs_added: Vec::new(),
        };
        let mut out = Vec::new();
        encode(&edit, 13, &mut out);
        assert!(decode(&mut out.clone().into(), |_| true).is_ok_and(|decoded| decoded == edit));
        varint::put(&mut out, 15);
        assert!(matches!(decode(&mut out.into(), |_| true), Err(DecodeError::Tag(15))));
    }

    #[test]
    fn blob_file_records_hold_the_fields_of_their_tag() {
        let blob = BlobMeta {
            number: 7,
            bytes: 900,
            entries: 3,
            block_size: 0,
            smallest: Bytes::from_static(b"a"),
            largest: Bytes::from_static(b"b"),
        };
        let edit = Edit { blobs_added: vec![blob.clone()], ..Edit::default() };
        let short = BlobMeta { number: 7, bytes: 900, ..BlobMeta::default() };
        for (tag, meant) in [(11, short), (13, blob.clone()), (14, blob)] {
            let mut out = Vec::new();
            encode(&edit, tag, &mut out);
            let found = decode(&mut out.clone().into(), |_| true).ok().map(|edit| edit.blobs_added);
            assert_eq!(found, Some(vec![meant]), "tag {tag}");
            let tag = u64::from(tag);
            assert!(matches!(decode(&mut out.into(), |known| known != tag), Err(DecodeError::Tag(met)) if met == tag));
        }
    }
}
