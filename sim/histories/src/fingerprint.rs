//! Fixed-size fingerprints that stand in for a key's value during the search.
//!
//! If a string grows by `append`, each state would otherwise be as long as the history. Its fingerprint is a polynomial
//! hash of its characters modulo a prime, so the fingerprint of a concatenation can be computed from those of its
//! parts. Two such hashes together have 122 bits, so different values do not collide in practice.

use crate::value::Value;

/// The prime 2^61 - 1. Its remainders need no division.
const PRIME: u64 = (1 << 61) - 1;

/// The points at which the polynomials are evaluated.
const POINTS: Pair = [0x0A3B_1F6D_92C4_7E51, 0x15D8_63E9_0B7A_24CF];

/// No character has a symbol as large as this one.
const KINDS: u64 = 1_000;

/// The values of both polynomials.
pub type Pair = [u64; 2];

/// The value of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct State {
    /// The number of characters or elements, or 0 for a value that does not grow.
    pub length: u32,
    /// The polynomials.
    pub hash: Pair,
}

/// The end of a text or list, which `append` adds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part {
    /// The state with nothing before the part.
    pub whole: State,
    /// The points to the power of the length.
    power: Pair,
}

impl State {
    /// A text or a list without content.
    pub const EMPTY: State = State { length: 0, hash: [0, 0] };
    /// A key that was never written, or whose value is `nil`.
    pub const ABSENT: State = State { length: 0, hash: [u64::MAX, u64::MAX] };

    /// A value that no read can return.
    pub const LOST: State = State { length: 0, hash: [u64::MAX, 0] };

    /// Whether nothing was written, or only an empty text or list.
    pub fn is_empty(&self) -> bool {
        *self == State::EMPTY || *self == State::ABSENT
    }

    /// The end of this state, which is as long as `part`, behind the state `before`.
    pub fn without(&self, before: State, part: &Part) -> State {
        let end = |lane| add(self.hash[lane], PRIME - multiply(before.hash[lane], part.power[lane]));
        State { length: part.whole.length, hash: [end(0), end(1)] }
    }

    /// A value that does not grow.
    pub fn fixed(value: &Value) -> State {
        if *value == Value::Nil { State::ABSENT } else { State { length: 0, hash: symbol(value) } }
    }

    /// The state with `part` at the end.
    pub fn with(self, part: &Part) -> State {
        let State { length, hash } = if self == State::ABSENT { State::EMPTY } else { self };
        let joined = |lane| add(multiply(hash[lane], part.power[lane]), part.whole.hash[lane]);
        State { length: length + part.whole.length, hash: [joined(0), joined(1)] }
    }

    /// The state with one more character or element.
    pub fn then(self, symbol: Pair) -> State {
        let longer = |lane| add(multiply(self.hash[lane], POINTS[lane]), symbol[lane]);
        State { length: self.length + 1, hash: [longer(0), longer(1)] }
    }
}

impl Part {
    const EMPTY: Part = Part { whole: State::EMPTY, power: [1, 1] };

    /// The characters of a text.
    pub fn text(text: &str) -> Part {
        text.bytes().fold(Part::EMPTY, |part, byte| part.then(character(byte)))
    }

    /// An element of a list.
    pub fn element(value: &Value) -> Part {
        Part::EMPTY.then(symbol(value))
    }

    fn then(self, symbol: Pair) -> Part {
        let power = [multiply(self.power[0], POINTS[0]), multiply(self.power[1], POINTS[1])];
        Part { whole: self.whole.then(symbol), power }
    }
}

/// The symbol of a byte of a text. It is not zero, so that every byte changes the polynomial.
pub fn character(byte: u8) -> Pair {
    [u64::from(byte) + 1; 2]
}

/// The symbol of a value as an element of a list.
pub fn symbol(value: &Value) -> Pair {
    let characters = |text: &str| text.bytes().fold(State::EMPTY, |state, byte| state.then(character(byte)));
    let (kind, state) = match value {
        Value::Integer(number) => {
            let halves = [number.cast_unsigned() >> 32, number.cast_unsigned() & 0xFFFF_FFFF];
            (1, halves.iter().fold(State::EMPTY, |state, half| state.then([*half; 2])))
        }
        Value::Text(text) => (2, characters(text)),
        Value::List(elements) => (3, elements.iter().fold(State::EMPTY, |state, element| state.then(symbol(element)))),
        other => (4, characters(&other.to_string())),
    };
    state.then([KINDS + kind; 2]).hash
}

fn add(one: u64, other: u64) -> u64 {
    let sum = one + other;
    if sum >= PRIME { sum - PRIME } else { sum }
}

fn multiply(one: u64, other: u64) -> u64 {
    let product = u128::from(one) * u128::from(other);
    // Both halves are at most the prime, because both factors are below it.
    add(product as u64 & PRIME, (product >> 61) as u64)
}
