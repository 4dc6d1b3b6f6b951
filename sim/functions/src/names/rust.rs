//! Gives a Rust function the same name under both symbol mangling schemes, and finds the crate that defines it.
//!
//! | source | legacy | v0, the default since Rust 1.97 | name |
//! |---|---|---|---|
//! | generic | `a::Log<T>::put` | `<a::Log<u32>>::put` | `a::Log::put` |
//! | closure | `a::f::{{closure}}` | `a::f::{closure#0}` | `a::f::{{closure}}` |
//! | provided method | `a::Sync::sync` | `<a::Log as a::Sync>::sync` | `a::Sync::sync` |
//! | `impl` elsewhere | `a::b::<impl a::Log>::cut` | `<a::Log>::cut` | `a::Log::cut` |

use super::{Language, Name, Role, closing, without_arguments};

/// In the legacy scheme, this stands between a module and an `impl` in it.
const IMPL: &str = "::<impl ";

/// Returns the name of a symbol, given the text that `rustc_demangle` has made of it.
pub fn name(symbol: &str, demangled: String) -> Name {
    let origin = symbol.strip_prefix("_R").and_then(origin);
    let text = with_plain_closures(&demangled);
    let is_outermost = |at: &usize| text[..*at].matches('<').count() == text[..*at].matches('>').count();
    let (module, text) = match text.rmatch_indices(IMPL).map(|(at, _)| at).find(is_outermost) {
        Some(at) => (Some(&text[..at]), format!("<{}", &text[at + IMPL.len()..])),
        None => (None, text.clone()),
    };
    let qualified = text.starts_with('<').then(|| closing(&text)).flatten();
    let (name, crates) = match qualified.map(|end| (without_arguments(&text[1..end]), &text[end + 1..])) {
        None => (without_arguments(&text), crates_in(text.split('<').next().unwrap_or_default())),
        Some((head, rest)) => {
            let rest = without_arguments(rest);
            let of_trait = match module {
                Some(_) => head.split_once(" for ").map(|(of_trait, of_type)| (of_type, of_trait)),
                None => head.rsplit_once(" as "),
            };
            match of_trait {
                Some((_, of_trait)) if origin == Some(Origin::Trait) => {
                    (format!("{of_trait}{rest}"), crates_in(of_trait))
                }
                Some((of_type, of_trait)) => (format!("<{of_type} as {of_trait}>{rest}"), crates_in(&head)),
                None if is_path(&head) => (format!("{head}{rest}"), crates_in(&head)),
                None => (format!("<{head}>{rest}"), crates_in(&head)),
            }
        }
    };
    let crates = match (origin, module) {
        (Some(Origin::Crate(name)), _) => vec![name.to_owned()],
        (_, Some(module)) => crates_in(&format!("{module}::")),
        _ => crates,
    };
    Name { name, spelling: spelling(demangled), language: Language::Rust, role: Role::Whole, crates }
}

/// The place of the code, as the beginning of a symbol of v0 has it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin<'a> {
    /// This crate has the function, or its `impl`.
    Crate(&'a str),
    /// The trait provides the method.
    Trait,
}

/// Reads a symbol of v0 behind its `_R`. The text of `rustc_demangle` lacks the place of an `impl`.
fn origin(mut path: &str) -> Option<Origin<'_>> {
    let behind_disambiguator = |text| match str::strip_prefix(text, 's') {
        Some(rest) => rest.split_once('_').map(|(_, rest)| rest),
        None => Some(text),
    };
    loop {
        let (tag, rest) = path.split_at_checked(1)?;
        path = match tag {
            "I" => rest,
            "N" => rest.get(1..)?,
            "M" | "X" => behind_disambiguator(rest)?,
            "Y" => return Some(Origin::Trait),
            "C" => {
                let rest = behind_disambiguator(rest)?;
                let (length, name) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
                return name.strip_prefix('_').unwrap_or(name).get(..length.parse().ok()?).map(Origin::Crate);
            }
            _ => return None,
        };
    }
}

/// Removes the numbers of closures, which the legacy scheme lacks.
fn with_plain_closures(text: &str) -> String {
    let mut pieces = text.split("{closure#");
    let first = pieces.next().unwrap_or_default().to_owned();
    pieces.fold(first, |all, piece| all + "{{closure}}" + piece.split_once('}').map_or(piece, |(_, rest)| rest))
}

/// The crates with which the paths of a text begin.
fn crates_in(text: &str) -> Vec<String> {
    let paths = text.split(|c| !is_of_path(c)).filter_map(|path| path.split_once("::"));
    paths.map(|(first, _)| first.to_owned()).filter(|first| !first.is_empty()).collect()
}

/// The name with its generic arguments: `store::Log::clear` for `<store::Log>::clear`, and otherwise the text itself.
fn spelling(text: String) -> String {
    let parts = text.strip_prefix('<').and_then(|rest| rest.split_once(">::"));
    parts.filter(|(path, _)| is_path(path)).map(|(path, rest)| format!("{path}::{rest}")).unwrap_or(text)
}

fn is_path(text: &str) -> bool {
    text.contains("::") && text.chars().all(is_of_path)
}

fn is_of_path(c: char) -> bool {
    c.is_alphanumeric() || c == '_' || c == ':'
}

#[cfg(test)]
mod tests {
    use crate::{
        Owner,
        names::{function, readable},
    };

    /// A name, its legacy symbol without the hash, and its symbol of v0, as Rust 1.95 makes them.
    const OWN: [(&str, &str, &str); 8] = [
        ("store::call", "5store4call", "_RINvCsllFizMh6GpY_5store4callNCNvB2_4main0EB2_"),
        ("store::Log::put", "5store12Log$LT$T$GT$3put", "_RNvMCsllFizMh6GpY_5storeINtB2_3LogmE3putB2_"),
        (
            "store::main::{{closure}}",
            "5store4main28_$u7b$$u7b$closure$u7d$$u7d$",
            "_RNCNvCsllFizMh6GpY_5store4main0B3_",
        ),
        ("store::Flush::twice", "5store5Flush5twice", "_RNvYINtCsllFizMh6GpY_5store3LogmENtB5_5Flush5twiceB5_"),
        (
            "store::Plain::cut",
            "5store4more30_$LT$impl$u20$store..Plain$GT$3cut",
            "_RNvMNtCsllFizMh6GpY_5store4moreNtB4_5Plain3cut",
        ),
        (
            "<store::Log as store::Flush>::flush",
            "52_$LT$store..Log$LT$T$GT$$u20$as$u20$store..Flush$GT$5flush",
            "_RNvXs_CsllFizMh6GpY_5storeINtB4_3LogmENtB4_5Flush5flushB4_",
        ),
        (
            "<alloc::vec::Vec as store::Flush>::flush",
            "58_$LT$alloc..vec..Vec$LT$u8$GT$$u20$as$u20$store..Flush$GT$5flush",
            "_RNvXs0_CsllFizMh6GpY_5storeINtNtCslNYArtu3iFV_5alloc3vec3VechENtB5_5Flush5flush",
        ),
        (
            "<alloc::vec::Vec as core::convert::From>::from",
            "5store4more95_$LT$impl$u20$core..convert..From$LT$store..Plain$GT$$u20$for$u20$alloc..vec..Vec$LT$u8$GT$$GT$4from",
            "_RNvXs_NtCsllFizMh6GpY_5store4moreINtNtCslNYArtu3iFV_5alloc3vec3VechEINtNtCsgEmfK2I1SDS_4core7convert4FromNtB6_5PlainE4from",
        ),
    ];

    fn read(symbol: &str) -> (String, Owner) {
        let function = function(0, 0, readable(symbol).into_iter().collect(), Some("store"), false);
        (function.names.concat(), function.owner)
    }

    #[test]
    fn both_schemes_give_one_name_and_one_owner() {
        for (name, legacy, v0) in OWN {
            let expected = (name.to_owned(), Owner::Program);
            assert_eq!(read(&format!("_ZN{legacy}17h0123456789abcdefE")), expected);
            assert_eq!(read(v0), expected);
        }
    }

    #[test]
    fn the_standard_library_owns_its_instances_for_own_types() {
        for symbol in [
            "_ZN4core3ptr60drop_in_place$LT$store..Log$LT$alloc..string..String$GT$$GT$17h17d66f3a3e95640bE",
            "_RINvNtCsgEmfK2I1SDS_4core3ptr13drop_in_placeINtCsllFizMh6GpY_5store3LogNtNtCslNYArtu3iFV_5alloc6string6StringEEBJ_",
        ] {
            assert_eq!(read(symbol), ("core::ptr::drop_in_place".to_owned(), Owner::Runtime));
        }
    }
}
