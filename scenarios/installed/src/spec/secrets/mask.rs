//! Takes secrets out of the text that comes from a run, such as a log line, before it gets into a plan or a report for
//! CI.

use std::{collections::BTreeSet, fs, path::Path};

use harness::verdict::normal;
use serde::{Deserialize, Serialize};

use super::Secret;
use crate::spec::{SystemFile, container::Source, test::Shell};

/// Stands for a secret. In the pattern of a step and in an entry of `known`, it matches any text.
const HIDDEN: &str = "*";

/// Compose mounts its secrets here.
const SECRETS: &str = "/run/secrets/";

/// The most bytes of a secret file that is read. A larger file is no password and no key.
const FILE_MAX: u64 = 16 * 1024;

/// The fewest characters of a value whose name or place says that it is a secret.
const DECLARED_MIN: usize = 3;

/// The fewest characters of a value that is hidden although nothing says that it is a secret. Shorter values are mostly
/// settings, such as `debug`.
const OTHER_MIN: usize = 6;

/// The fewest characters at which a secret is recognised at the end of a text that was cut.
const CUT_MIN: usize = 5;

/// The secrets of a system.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Mask {
    /// The texts to hide, the longest first.
    texts: Vec<String>,
    /// The hidden values of variables, the longest first, each with the reference that stands for it.
    references: Vec<(String, String)>,
    /// The values whose long parts are hidden too.
    secrets: Vec<Secret>,
}

impl Mask {
    /// The mask for the present values of the variables and the secret files of a system.
    pub fn of(system: &SystemFile) -> Self {
        let folder = Path::new(&system.folder);
        let of_variable = |reference: compose::Reference| {
            let value = reference.value.unwrap_or_default();
            match compose::is_secret(&reference.name, &value) {
                true => with_pieces(value),
                false if value.len() < OTHER_MIN || value.chars().all(|c| c.is_ascii_digit()) => Vec::new(),
                false => vec![value],
            }
        };
        let references = super::references(&system.text, folder);
        let variables = references.clone().into_iter().flat_map(of_variable);
        // The plan shows such a value anyway, as with the password `postgres` for the image of that name.
        let is_public = |text: &str| system.text.contains(text);
        let of_shell = system.shell().map(Shell::secrets).unwrap_or_default();
        let files = secret_files(system);
        let whole = variables.chain(files.iter().cloned().flat_map(with_pieces));
        let mut mask = Self::new(whole.chain(of_shell.iter().map(|secret| secret.value.clone())), &is_public);
        let of_compose = references
            .iter()
            .filter_map(|reference| reference.value.clone().filter(|value| compose::is_secret(&reference.name, value)));
        let declared = of_compose.chain(files).map(|value| Secret { value, is_declared: true });
        declared.chain(of_shell).filter(|secret| !is_public(&secret.value)).for_each(|secret| mask.add_parts(secret));
        let values = references.into_iter().filter_map(|reference| Some((reference.value?, reference.text)));
        mask.references = values.filter(|(value, _)| mask.has_secret(value)).collect();
        mask.references.sort_by_key(|(value, _)| std::cmp::Reverse(value.len()));
        mask
    }

    fn new(secrets: impl Iterator<Item = String>, is_public: &dyn Fn(&str) -> bool) -> Self {
        let mut texts = BTreeSet::new();
        for secret in secrets {
            texts.extend(secret.lines().map(str::trim).chain(password_in_url(&secret)).flat_map(spellings));
        }
        let mut texts = Vec::from_iter(texts.into_iter().filter(|it| it.len() >= DECLARED_MIN && !is_public(it)));
        texts.sort_by_key(|text| std::cmp::Reverse(text.len()));
        Self { texts, ..Self::default() }
    }

    /// Hides the long parts of a secret. Most of a URL is ordinary text, so only its password counts as declared.
    fn add_parts(&mut self, Secret { value, is_declared }: Secret) {
        if let Some(password) = password_in_url(&value) {
            self.secrets.push(Secret { value: password.to_owned(), is_declared: true });
        }
        self.secrets.push(Secret { is_declared: is_declared && !value.contains("://"), value });
    }

    pub fn is_empty(&self) -> bool {
        self.texts.is_empty()
    }

    pub fn has_secret(&self, text: &str) -> bool {
        self.texts.iter().any(|secret| text.contains(secret))
    }

    /// Returns a text with a reference in place of each hidden value of a variable, so that a run can put it back.
    pub fn with_references(&self, text: &str) -> String {
        self.references.iter().fold(text.to_owned(), |text, (value, reference)| text.replace(value, reference))
    }

    /// Returns a text without the secrets.
    pub fn hide(&self, text: &str) -> String {
        let whole = self.texts.iter().fold(text.to_owned(), |text, secret| text.replace(secret, HIDDEN));
        let rest: String = whole.split_inclusive(['…', '\n']).map(|part| self.hide_at_end(part)).collect();
        self.hide_parts(&rest)
    }

    fn hide_parts(&self, text: &str) -> String {
        let mut parts = Vec::from_iter(self.secrets.iter().flat_map(|secret| secret.parts_in(text)));
        parts.sort_by_key(|part| part.start);
        let mut hidden = String::new();
        let mut done = 0;
        for part in parts {
            if part.start >= done {
                hidden += &text[done..part.start];
                hidden += HIDDEN;
            }
            done = done.max(part.end);
        }
        hidden + &text[done..]
    }

    /// Hides the beginning of a secret with which a text ends.
    fn hide_at_end(&self, text: &str) -> String {
        let kept = text.trim_end_matches(['…', '\n']);
        let beginnings = self.texts.iter().flat_map(|secret| secret.char_indices().rev().map(|(at, _)| &secret[..at]));
        match beginnings.filter(|it| it.len() >= CUT_MIN).find_map(|beginning| kept.strip_suffix(beginning)) {
            Some(before) => format!("{before}{HIDDEN}{}", &text[kept.len()..]),
            None => text.to_owned(),
        }
    }
}

fn secret_files(system: &SystemFile) -> Vec<String> {
    if !system.text.contains(SECRETS) {
        return Vec::new();
    }
    let containers = system.nodes.iter().filter_map(|node| node.login.container.as_ref());
    let mounts = containers.flat_map(|container| &container.mounts).filter(|mount| mount.target.starts_with(SECRETS));
    let read = |source: &Source| {
        let Source::Path(path) = source else { return None };
        let path = Path::new(&system.folder).join(path);
        let is_small = path.metadata().is_ok_and(|file| file.is_file() && file.len() <= FILE_MAX);
        is_small.then(|| fs::read_to_string(path).ok())?
    };
    mounts.filter_map(|mount| read(&mount.source)).collect()
}

/// Returns a secret with the long pieces between its digits. Fingerprints drop numbers, and would keep these.
fn with_pieces(secret: String) -> Vec<String> {
    let pieces = secret.split(|c: char| c.is_ascii_digit()).filter(|piece| piece.len() >= OTHER_MIN);
    pieces.map(str::to_owned).chain([secret.clone()]).collect()
}

/// Returns the password in a value such as `postgres://user:password@host/db`.
fn password_in_url(value: &str) -> Option<&str> {
    Some(value.split_once("://")?.1.rsplit_once('@')?.0.split_once(':')?.1)
}

/// Returns a secret as it is, as it stands between quotes, and as much of it as a fingerprint keeps.
fn spellings(secret: &str) -> Vec<String> {
    let has_letters = |text: &String| text.chars().filter(|c| c.is_alphabetic()).count() >= DECLARED_MIN;
    let quoted = format!("{secret:?}");
    let escaped = [quoted[1..quoted.len() - 1].to_owned(), secret.escape_default().to_string()];
    [secret.to_owned()].into_iter().chain(escaped).chain(Some(normal(secret)).filter(has_letters)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hidden(secrets: &[&str], text: &str) -> String {
        Mask::new(secrets.iter().map(|it| (*it).to_owned()), &|text| text == "postgres").hide(text)
    }

    #[test]
    fn a_secret_is_hidden_in_each_spelling_and_if_it_is_cut() {
        let secrets = ["hun\"ter", "horse-9-staple", "db://ann:sesame@host/x", "first line\nsecond line\n"];
        for (text, expected) in [
            ("<hun\"ter> and \"hun\\\"ter\"", "<*> and \"*\""),
            ("token horse-#-staple refused", "token * refused"),
            ("with sesame", "with *"),
            ("second line", "*"),
            ("got horse-9-s…\ngot horse-#", "got *…\ngot *"),
            ("a horse is no secret", "a horse is no secret"),
        ] {
            assert_eq!(hidden(&secrets, text), expected);
        }
    }

    #[test]
    fn long_parts_of_a_secret_are_hidden_but_ordinary_words_stay() {
        let mut mask = Mask::default();
        for (value, is_declared) in [
            ("madeupa1b2c3d4e5f6g7h8i9j0k1l2m3", false),
            ("correct-horse-battery-staple", true),
            ("größere-schlüssel-öffnen-türen", true),
            ("postgres://ann:sesame-opens-doors@localhost/test_checkout", true),
            ("123-fix-test_checkout_flow", false),
        ] {
            mask.add_parts(Secret { value: value.to_owned(), is_declared });
        }
        for (text, expected) in [
            ("assert 'madeupa1b2c3...h8i9j0k1l2m3' == 'dummy'", "assert '*...*' == 'dummy'"),
            ("slice c3d4e5f6 of it", "slice * of it"),
            ("'correct-h[10 chars]ry-staple' != ''", "'*[10 chars]*' != ''"),
            ("<horse-battery> and <schlüssel-öffnen>", "<*> and <*>"),
            ("login with sesame-opens failed", "login with * failed"),
            ("a correct-horse-battery-s\ntaple", "a *\ntaple"),
            ("test_checkout_flow on localhost is correct-", "test_checkout_flow on localhost is correct-"),
        ] {
            assert_eq!(mask.hide(text), expected);
        }
    }

    #[test]
    fn no_long_piece_of_a_secret_stays_in_a_name_without_numbers() {
        let mask = Mask::new(with_pieces("sk-live-plugh12345".to_owned()).into_iter(), &|_| false);
        assert_eq!(mask.hide("file /keys/sk-live-plugh#.pem"), "file /keys/*#.pem");
    }

    #[test]
    fn a_value_that_the_system_file_shows_anyway_stays() {
        assert_eq!(hidden(&["postgres", "x"], "postgres exits"), "postgres exits");
    }
}
