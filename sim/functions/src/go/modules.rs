//! Decides whether a Go function belongs to the program, a dependency or the standard library. It uses the module list
//! that the linker embeds, and the path of the function's source file.
//!
//! The import path alone is not enough: `shop/store` in a module named `shop` looks just like `net/http`.

use super::{Table, number, package};
use crate::Owner;

/// The section `.go.buildinfo` has its flags at this offset. With this flag, its texts follow its header.
const FLAGS: usize = 15;
const HAS_TEXTS: u8 = 2;
const HEADER_BYTES: usize = 32;

/// Before Go 1.18, the header has a pointer to the list of modules here.
const POINTER: u64 = 24;

/// The places from which a program was built.
pub struct Modules<'a> {
    /// The path of each module, and whether it is the program's own.
    listed: Vec<(String, bool)>,
    /// The directories of the program and of the standard library. They are empty if the file does not have them.
    root: &'a str,
    standard: &'a str,
}

impl<'a> Modules<'a> {
    /// `source` returns the file of the function with a name.
    pub fn read(table: &Table<'a>, source: impl Fn(&str) -> Option<&'a str>) -> Self {
        Self {
            listed: build_info(table).map(|text| listed(&String::from_utf8_lossy(text))).unwrap_or_default(),
            root: source("main.main").map_or("", root_of_module),
            standard: source("runtime.main").and_then(|file| file.strip_suffix("runtime/proc.go")).unwrap_or(""),
        }
    }

    /// Whether a source file belongs to the standard library.
    pub fn is_standard(&self, file: &str) -> bool {
        self.standard.len() > 1 && file.starts_with(self.standard)
    }

    /// The owner of the function with this name and this source file.
    pub fn owner(&self, name: &str, file: &str) -> Owner {
        let package = package(name).replace("%2e", ".");
        let has_host = package.split('/').next().is_some_and(|first| first.contains('.'));
        let is_foreign = file.contains("/vendor/") || file.contains("/pkg/mod/");
        let is_below = |folder: &str| folder.len() > 1 && file.starts_with(folder);
        let contains = |path: &str| package.strip_prefix(path).is_some_and(|it| it.is_empty() || it.starts_with('/'));
        match self.listed.iter().filter(|(path, _)| contains(path)).max_by_key(|(path, _)| path.len()) {
            _ if package == "main" => Owner::Program,
            _ if !has_host && is_below(self.standard) => Owner::Runtime,
            _ if is_below(self.root) && !is_foreign => Owner::Program,
            Some((_, true)) => Owner::Program,
            Some((_, false)) => Owner::Dependency,
            None if has_host => Owner::Dependency,
            // A build in `GOPATH` has no modules.
            None if !self.standard.is_empty() && file.starts_with('/') && !is_foreign => Owner::Program,
            None => Owner::Runtime,
        }
    }
}

/// The text that `go version -m` prints.
fn build_info<'a>(table: &Table<'a>) -> Option<&'a [u8]> {
    let section = table.elf.section(".go.buildinfo")?;
    if section.bytes.get(FLAGS)? & HAS_TEXTS != 0 {
        let (_version, rest) = with_length(section.bytes.get(HEADER_BYTES..)?)?;
        return with_length(rest).map(|(text, _)| text);
    }
    let string = table.pointer(section.address.wrapping_add(POINTER))?;
    table.elf.bytes_at(table.pointer(string)?)?.get(..number(table.elf.bytes_at(string)?, 8, 8)?)
}

/// Splits off a text that begins with its length as a varint.
fn with_length(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (digits, rest) = bytes.split_at(bytes.iter().take(4).position(|byte| byte & 0x80 == 0)? + 1);
    rest.split_at_checked(digits.iter().rev().fold(0, |sum, byte| sum << 7 | usize::from(byte & 0x7f)))
}

/// A module of the workspace has the version `(devel)`. So has the main one after `go build main.go`.
fn listed(text: &str) -> Vec<(String, bool)> {
    let module = |line: &str| match line.split('\t').collect::<Vec<_>>()[..] {
        ["mod", path, ..] => Some((path.to_owned(), true)),
        ["dep", path, version, ..] => Some((path.to_owned(), version == "(devel)")),
        _ => None,
    };
    text.lines().filter_map(module).collect()
}

/// The directory of the module that has this file with `main`.
fn root_of_module(file: &str) -> &str {
    &file[..file.rfind("/cmd/").or(file.rfind('/')).map_or(0, |slash| slash + 1)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_module_needs_no_dot() {
        let listed = listed("path\tshop/server\nmod\tshop\t(devel)\t\ndep\tshop/api\tv1.0.0\th1:x\ndep\tkit\tv0.0.0\n");
        let trimmed = Modules { listed, root: "shop/server/", standard: "" };
        assert_eq!(trimmed.owner("shop/store.Put", "shop/store/store.go"), Owner::Program);
        assert_eq!(trimmed.owner("shop/api.Call", "shop/api@v1.0.0/api.go"), Owner::Dependency);
        assert_eq!(trimmed.owner("kit.Use", "kit@v0.0.0/kit.go"), Owner::Dependency);
        assert_eq!(trimmed.owner("net/http.Get", "net/http/client.go"), Owner::Runtime);
        let in_gopath = Modules { listed: Vec::new(), root: "/go/src/shop/server/", standard: "/usr/lib/go/src/" };
        assert_eq!(in_gopath.owner("shop/store.Put", "/go/src/shop/store/store.go"), Owner::Program);
        assert_eq!(in_gopath.owner("net/http.Get", "/usr/lib/go/src/net/http/client.go"), Owner::Runtime);
    }
}
