//! One block of a file in a saved disk image.
//!
//! Each failing run sends its disks through two processes as JSON. Encoding a database's disk as an array of numbers
//! costs more CPU time than the run itself, so each block is compressed with LZ4 and encoded as Base64. Releases up to
//! 0.3.0 wrote arrays.

use std::fmt;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, SeqAccess, Visitor, value::SeqAccessDeserializer},
};

/// The size of all blocks but the last of a file.
pub const BLOCK_BYTES: usize = 4096;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block(pub Bytes);

impl Block {
    fn to_text(&self) -> String {
        STANDARD.encode(lz4_flex::block::compress(&self.0))
    }

    fn from_text(text: &str) -> Option<Self> {
        Some(Self(lz4_flex::block::decompress(&STANDARD.decode(text).ok()?, BLOCK_BYTES).ok()?.into()))
    }
}

impl Serialize for Block {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if to.is_human_readable() { to.serialize_str(&self.to_text()) } else { self.0.serialize(to) }
    }
}

impl<'de> Deserialize<'de> for Block {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        if from.is_human_readable() { from.deserialize_any(TextOrArray) } else { Bytes::deserialize(from).map(Self) }
    }
}

struct TextOrArray;

impl<'de> Visitor<'de> for TextOrArray {
    type Value = Block;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a block of a file")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Block, E> {
        Block::from_text(text).ok_or_else(|| E::custom("a block of a file is damaged"))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, numbers: A) -> Result<Block, A::Error> {
        Bytes::deserialize(SeqAccessDeserializer::new(numbers)).map(Block)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Option<Block> {
        serde_json::from_str(json).ok()
    }

    fn json(block: &Block) -> String {
        serde_json::to_string(block).expect("a block is plain data")
    }

    #[test]
    fn a_block_comes_back_from_both_forms() {
        for length in [1, 13, BLOCK_BYTES] {
            let block = Block((0..length).map(|at| (at * at / 7) as u8).collect());
            assert_eq!(read(&json(&block)).as_ref(), Some(&block));
            let binary = postcard::to_vec(&block).expect("a block is plain data");
            assert_eq!(postcard::from_bytes(&binary).ok(), Some(block));
        }
        assert!(json(&Block(vec![7; BLOCK_BYTES].into())).len() < 100);
    }

    #[test]
    fn an_array_of_a_release_is_a_block() {
        assert_eq!(read("[104, 0, 255]"), Some(Block(Bytes::from_static(b"h\0\xff"))));
    }

    #[test]
    fn a_damaged_or_long_block_is_refused() {
        for text in ["\"no base64\"", "\"////\"", "[256]", &json(&Block(vec![7; BLOCK_BYTES + 1].into()))] {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
