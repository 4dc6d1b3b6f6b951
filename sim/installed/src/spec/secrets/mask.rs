//! Removes secrets from text that a run produces, such as a log line, before it reaches a plan or a CI report.
//!
//! Programs rarely print a secret verbatim. They escape it, cut it off or print a slice of it, and fingerprints replace
//! its digits. The mask recognises these forms too.

use std::{cmp::Reverse, collections::BTreeSet, fs, ops::Range, path::Path};

use compose::Reference;
use harness::verdict::normal;
use serde::{Deserialize, Serialize};

use super::{Secret, fingerprints::STAND_INS, large_files::LargeFiles};
use crate::spec::{SystemFile, container::MountSource, test::Shell};

/// The text that replaces a secret. It is also the wildcard in a step's pattern and in a `known` entry, so masked text
/// still matches the original.
const PLACEHOLDER: &str = "*";

/// The directory in a container where Compose mounts secret files.
pub const SECRETS_DIRECTORY: &str = "/run/secrets/";

/// The maximum size of a secret file that is masked in all its spellings. Larger ones go to [`LargeFiles`].
const SMALL_FILE_BYTES_MAX: usize = 16 * 1024;

/// The minimum length of any text that is masked, even if its variable's name or its file marks it as a secret.
const MASKED_LENGTH_MIN: usize = 3;

/// The minimum length at which a value is masked although nothing marks it as a secret. Shorter values are mostly
/// settings, such as `debug`. The same limit applies to the pieces between a secret's digits.
const UNDECLARED_BYTES_MIN: usize = 6;

/// The minimum length at which the beginning of a secret is masked if it ends a line or a truncated text.
const TRUNCATED_BYTES_MIN: usize = 5;

/// Replaces a system's secrets with `*` in the output of its runs. It contains the secrets themselves.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Mask {
    /// The exact strings to mask, in all their spellings. The longest come first, because one may contain another.
    pub(super) texts: Vec<String>,
    /// The masked values of compose variables, each with the reference that stands for it in plans, longest first.
    references: Vec<(String, String)>,
    /// The secrets whose long substrings are masked too.
    secrets: Vec<Secret>,
    #[serde(default)]
    pub(super) large_files: LargeFiles,
}

impl Mask {
    /// Builds the mask from the current values of a system's compose variables, its files in `/run/secrets`, and the
    /// secret variables in its test's shell environment.
    pub fn for_system(system: &SystemFile) -> Self {
        let references = super::find_references(&system.text, Path::new(&system.directory));
        let shell_secrets = system.shell().map(Shell::secrets).unwrap_or_default();
        let (file_secrets, large_files): (Vec<_>, Vec<_>) =
            read_secret_files(system).into_iter().partition(|contents| contents.len() <= SMALL_FILE_BYTES_MAX);
        // The plan shows such a value anyway, like the password `postgres` for the image of that name.
        let is_public = |text: &str| system.text.contains(text);

        let whole_values = references
            .iter()
            .flat_map(texts_to_mask)
            .chain(file_secrets.iter().cloned().flat_map(with_digit_free_pieces))
            .chain(shell_secrets.iter().map(|secret| secret.value.clone()));
        let mut mask = Self::new(whole_values, &is_public);

        let lines = large_files.iter().flat_map(|contents| contents.lines()).map(str::trim);
        let lines = lines.filter(|line| line.len() >= MASKED_LENGTH_MIN && !is_public(line));
        mask.large_files = LargeFiles::new(lines.map(str::to_owned).collect());

        let secret_variables = references
            .iter()
            .filter_map(|reference| reference.value.clone().filter(|value| compose::is_secret(&reference.name, value)));
        let declared = secret_variables.chain(file_secrets).map(|value| Secret { value, is_declared: true });
        for secret in declared.chain(shell_secrets) {
            if !is_public(&secret.value) {
                mask.add_parts(secret);
            }
        }

        for reference in references {
            if let Some(value) = reference.value
                && mask.has_secret(&value)
            {
                mask.references.push((value, reference.text));
            }
        }
        mask.references.sort_by_key(|(value, _)| Reverse(value.len()));
        mask
    }

    /// Builds a mask that replaces exact occurrences of `secrets`: each of their lines and each password in a URL, also
    /// in escaped forms. Skips very short strings, and those for which `is_public` is true.
    fn new(secrets: impl Iterator<Item = String>, is_public: &dyn Fn(&str) -> bool) -> Self {
        let mut candidates = BTreeSet::new();
        for secret in secrets {
            candidates.extend(secret.lines().map(str::trim).chain(password_in_url(&secret)).flat_map(spellings));
        }
        let mut texts: Vec<String> =
            candidates.into_iter().filter(|text| text.len() >= MASKED_LENGTH_MIN && !is_public(text)).collect();
        texts.sort_by_key(|text| Reverse(text.len()));
        Self { texts, ..Self::default() }
    }

    /// Registers a secret so that its long substrings are masked too. More of them are masked if the secret is
    /// *declared*, which means that its name or location marks it as one. In a URL, which is mostly ordinary text, only
    /// the password counts as declared.
    fn add_parts(&mut self, Secret { value, is_declared }: Secret) {
        if let Some(password) = password_in_url(&value) {
            self.secrets.push(Secret { value: password.to_owned(), is_declared: true });
        }
        self.secrets.push(Secret { is_declared: is_declared && !value.contains("://"), value });
    }

    /// Whether the system has no secrets to mask.
    pub fn is_empty(&self) -> bool {
        self.texts.is_empty() && self.large_files.is_empty()
    }

    /// Whether `text` contains one of the exact strings that are masked. Unlike [`Self::hide`], this does not look for
    /// truncated secrets or other substrings.
    pub fn has_secret(&self, text: &str) -> bool {
        self.texts.iter().any(|secret| text.contains(secret)) || !self.large_files.parts_in(text).is_empty()
    }

    /// Replaces each masked value of a compose variable in `text` with a reference to that variable. Unlike `*`, a
    /// reference can be expanded again in a run.
    pub fn with_references(&self, text: &str) -> String {
        self.references.iter().fold(text.to_owned(), |text, (value, reference)| text.replace(value, reference))
    }

    /// Returns `text` with `*` in place of each secret, including secrets that were cut off and long substrings.
    pub fn hide(&self, text: &str) -> String {
        let secrets = self.texts.iter().map(String::as_str).chain(STAND_INS);
        let text = secrets.fold(text.to_owned(), |text, secret| text.replace(secret, PLACEHOLDER));
        let text: String = text.split_inclusive(['…', '\n']).map(|segment| self.hide_truncated(segment)).collect();
        self.hide_parts(&text)
    }

    /// Replaces the long substrings of secrets in `text` with `*`. Overlapping ones become a single `*`.
    fn hide_parts(&self, text: &str) -> String {
        let parts = self.secrets.iter().flat_map(|secret| secret.parts_in(text));
        replace_parts(text, parts.chain(self.large_files.parts_in(text)).collect(), PLACEHOLDER)
    }

    /// If `segment` ends with the beginning of a secret, apart from a final `…` or newline, replaces that beginning
    /// with `*`. This catches a secret that was cut off or wrapped.
    fn hide_truncated(&self, segment: &str) -> String {
        let content = segment.trim_end_matches(['…', '\n']);
        let terminator = &segment[content.len()..];
        // The scheme of a URL is an ordinary word, which may well end the name of a test case.
        let prefixes = self.texts.iter().flat_map(|secret| {
            let scheme = secret.split_once("://").map(|(scheme, _)| scheme);
            let scheme = scheme.filter(|scheme| scheme.chars().all(|c| c.is_ascii_lowercase() || c == '+'));
            secret.char_indices().skip(scheme.map_or(0, str::len) + 1).map(|(end, _)| &secret[..end])
        });
        match prefixes
            .filter(|prefix| prefix.len() >= TRUNCATED_BYTES_MIN)
            .filter_map(|prefix| content.strip_suffix(prefix))
            .min_by_key(|before| before.len())
        {
            Some(before) => format!("{before}{PLACEHOLDER}{terminator}"),
            None => segment.to_owned(),
        }
    }
}

/// Replaces these byte ranges of `text`. Overlapping ones get a single replacement.
pub(super) fn replace_parts(text: &str, mut parts: Vec<Range<usize>>, replacement: &str) -> String {
    parts.sort_by_key(|part| part.start);

    let mut masked = String::new();
    let mut handled_until = 0;
    for part in parts {
        if part.start >= handled_until {
            masked += &text[handled_until..part.start];
            masked += replacement;
        }
        handled_until = handled_until.max(part.end);
    }
    masked + &text[handled_until..]
}

/// Returns the strings to mask for one compose variable. If its name marks it as a secret, these are the value and its
/// pieces. Any other value is masked as a whole, unless it is short or a number.
fn texts_to_mask(reference: &Reference) -> Vec<String> {
    let value = reference.value.clone().unwrap_or_default();
    if compose::is_secret(&reference.name, &value) {
        return with_digit_free_pieces(value);
    }
    let is_harmless = value.len() < UNDECLARED_BYTES_MIN || value.chars().all(|c| c.is_ascii_digit());
    if is_harmless { Vec::new() } else { vec![value] }
}

/// Returns the contents of the host files that the nodes mount under `/run/secrets`. Skips files that are
/// unreadable or not UTF-8.
fn read_secret_files(system: &SystemFile) -> Vec<String> {
    if !system.text.contains(SECRETS_DIRECTORY) {
        return Vec::new();
    }
    let containers = system.nodes.iter().filter_map(|node| node.login.container.as_ref());
    let mounts = containers.flat_map(|container| &container.mounts);

    let mut secrets = Vec::new();
    for mount in mounts.filter(|mount| mount.target.starts_with(SECRETS_DIRECTORY)) {
        let MountSource::Path(path) = &mount.source else { continue };
        let path = Path::new(&system.directory).join(path);
        if path.is_file()
            && let Ok(contents) = fs::read_to_string(path)
        {
            secrets.push(contents);
        }
    }
    secrets
}

/// Returns the long pieces between the digits of a secret, followed by the secret itself. A fingerprint replaces
/// numbers with `#`, so it would reveal those pieces without containing the whole secret.
fn with_digit_free_pieces(secret: String) -> Vec<String> {
    let pieces = secret.split(|c: char| c.is_ascii_digit()).filter(|piece| piece.len() >= UNDECLARED_BYTES_MIN);
    let mut texts: Vec<String> = pieces.map(str::to_owned).collect();
    texts.push(secret);
    texts
}

/// Returns the password in a value such as `postgres://user:password@host/db`.
fn password_in_url(value: &str) -> Option<&str> {
    let (_scheme, rest) = value.split_once("://")?;
    let (credentials, _host) = rest.rsplit_once('@')?;
    let (_user, password) = credentials.split_once(':')?;
    Some(password)
}

/// Returns the forms in which a secret may appear in output: verbatim, with two styles of escapes, and normalized as in
/// a fingerprint. The last is omitted if too few letters remain to recognise it.
fn spellings(secret: &str) -> Vec<String> {
    let quoted = format!("{secret:?}");
    let mut spellings =
        vec![secret.to_owned(), quoted[1..quoted.len() - 1].to_owned(), secret.escape_default().to_string()];

    let normalized = normal(secret);
    if normalized.chars().filter(|c| c.is_alphabetic()).count() >= MASKED_LENGTH_MIN {
        spellings.push(normalized);
    }
    spellings
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns `text` with these secrets masked. The value `postgres` counts as public, so it stays.
    fn hidden(secrets: &[&str], text: &str) -> String {
        Mask::new(secrets.iter().map(|secret| (*secret).to_owned()), &|text| text == "postgres").hide(text)
    }

    #[test]
    fn escaped_normalized_and_truncated_secrets_are_hidden() {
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
    fn a_secret_is_hidden_after_a_fingerprint_replaced_its_digits() {
        let mask = Mask::new(with_digit_free_pieces("sk-live-plugh12345".to_owned()).into_iter(), &|_| false);
        assert_eq!(mask.hide("file /keys/sk-live-plugh#.pem"), "file /keys/*#.pem");
    }

    #[test]
    fn a_value_that_the_system_file_shows_anyway_stays() {
        assert_eq!(hidden(&["postgres", "x"], "postgres exits"), "postgres exits");
    }
}
