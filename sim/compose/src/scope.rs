//! The variables that a compose file can use, and the references that replace their values in plans.
//!
//! Values from the environment and from env files may be passwords. A *reference* contains only the variable's name,
//! its file and the [`outline`] of its value, as in `${env:MODE:4-bytes:.env}`. It has no hash, with which anyone could
//! test guesses. A variable that is named like a secret has no outline either.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use crate::{Error, Variables, clean, variables};

/// Begins the reference to a variable of the environment. A file such as `.env` has its default.
const OF_ENVIRONMENT: &str = "${env:";

/// Begins the reference to a variable of an `env_file`.
const OF_FILE: &str = "${env-file:";

/// The variables of a file.
#[derive(Clone, Default)]
pub struct Scope {
    pub values: Variables,
    /// The text for each in commands, variables and secrets: its reference, or else its value.
    pub shown: Variables,
}

/// The origins of variables.
pub struct Sources<'a> {
    pub environment: &'a Variables,
    /// The folder at which the paths in references begin. Without one, there are no references.
    pub base: Option<&'a Path>,
}

impl Sources<'_> {
    /// The variables of these files, and those of `outer`, which count first.
    pub fn scope(&self, files: &[PathBuf], outer: &Scope, unset: &mut BTreeSet<String>) -> Result<Scope, Error> {
        let mut scope = Scope::default();
        for file in files.iter().filter(|file| file.is_file()) {
            let before = scope.values.clone();
            variables::read_file(file, &outer.values, &mut scope.values, unset)?;
            let new = scope.values.iter().filter(|(name, value)| before.get(*name) != Some(value));
            scope.shown.extend(new.map(|(name, value)| (name.clone(), self.show(OF_ENVIRONMENT, name, value, file))));
        }
        scope.values.extend(outer.values.clone());
        scope.shown.extend(outer.shown.clone());
        Ok(scope)
    }

    /// The variables of the environment, whose defaults are in this file.
    pub fn of_environment(&self, file: &Path) -> Scope {
        let shown = |(name, value): (&String, &String)| (name.clone(), self.show(OF_ENVIRONMENT, name, value, file));
        Scope { values: self.environment.clone(), shown: self.environment.iter().map(shown).collect() }
    }

    /// The text for a variable of an `env_file`.
    pub fn of_file(&self, name: &str, value: &str, file: &Path) -> String {
        self.show(OF_FILE, name, value, file)
    }

    /// An empty value stays, because defaults depend on it.
    fn show(&self, kind: &str, name: &str, value: &str, file: &Path) -> String {
        let Some(base) = self.base.filter(|_| !value.is_empty()) else { return value.to_owned() };
        let file = clean(file.strip_prefix(base).unwrap_or(file));
        // Other characters could split a command.
        let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"./_-".contains(byte);
        let escaped = |byte: &u8| if is_plain(byte) { char::from(*byte).to_string() } else { format!("%{byte:02x}") };
        let file: String = file.to_string_lossy().as_bytes().iter().map(escaped).collect();
        let outline = if is_secret(name, value) { "0000".to_owned() } else { outline(value) };
        format!("{kind}{name}:{outline}:{file}}}")
    }
}

/// Whether the name of a variable says that its value is a secret. A path only names one.
pub fn is_secret(name: &str, value: &str) -> bool {
    const ENDINGS: [&str; 10] =
        ["PASSWORD", "PASSWD", "PASS", "PWD", "PASSPHRASE", "SECRET", "TOKEN", "KEY", "AUTH", "CREDENTIALS"];
    let name = name.to_ascii_uppercase();
    ENDINGS.iter().any(|ending| name.ends_with(ending)) && !is_path(value)
}

/// Whether a value is a path. One in a container does not exist on the host, so its form must tell it from a token.
fn is_path(value: &str) -> bool {
    let Some(rest) = value.strip_prefix(['/', '.', '~']) else { return false };
    let has_parts = rest.contains('/') || (value.starts_with('/') && rest.contains('.'));
    let is_plain = rest.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c));
    let may_be_base64 = value.contains(char::is_uppercase) && !value.contains(['.', '_', '-', '~']);
    (has_parts && is_plain && !may_be_base64) || Path::new(value).exists()
}

/// Describes a value well enough to notice most changes, without helping anyone to guess it. That is its length, as in
/// `4-bytes`, unless it is a digit or a boolean, as in `is-off`.
pub fn outline(value: &str) -> String {
    let is_digit = matches!(value.as_bytes(), [b'0'..=b'9']);
    let is_boolean = ["true", "false", "yes", "no", "on", "off"].contains(&&*value.to_ascii_lowercase());
    if is_digit || is_boolean { format!("is-{value}") } else { format!("{}-bytes", value.len()) }
}

/// Whether `text` has the form of an [`outline`].
pub fn is_outline(text: &str) -> bool {
    text.starts_with("is-") || text.ends_with("-bytes")
}

/// A variable to which a text refers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reference {
    /// The reference as it is written.
    pub text: String,
    /// The name of the variable.
    pub name: String,
    /// The file that can have it, if any.
    pub file: Option<PathBuf>,
    /// Whether the environment can have it, too.
    pub is_of_environment: bool,
    /// Its present value.
    pub value: Option<String>,
    /// The [`outline`] of its earlier value. A secret has none.
    pub outline: Option<String>,
}

/// The references in a text, whose paths begin at `base`.
pub fn references(text: &str, base: &Path, environment: &Variables) -> Vec<Reference> {
    let starts = [OF_ENVIRONMENT, OF_FILE].into_iter().flat_map(|kind| text.match_indices(kind));
    let all: BTreeSet<_> =
        starts.filter_map(|(at, kind)| Some((kind, &text[at..=at + text[at..].find('}')?]))).collect();
    let mut files = std::collections::BTreeMap::new();
    let mut outer = read(&base.join(".env"), environment);
    outer.extend(environment.clone());
    let reference = |(kind, text): (&str, &str)| {
        let [name, known, file] = text[kind.len()..text.len() - 1].splitn(3, ':').collect::<Vec<_>>()[..] else {
            return None;
        };
        // Programs have texts of their own in this form, such as `${env:HOST:-localhost:80}` of Log4j.
        // Four digits stand for a secret, or are the hash that an earlier release stored.
        let outline = is_outline(known).then(|| known.to_owned());
        if outline.is_none() && (known.len() != 4 || !known.bytes().all(|byte| byte.is_ascii_hexdigit())) {
            return None;
        }
        let is_of_environment = kind == OF_ENVIRONMENT;
        let file = Some(unescaped(file)?).filter(|file| !file.is_empty()).map(|file| clean(&base.join(file)));
        let of_file = file.as_ref().and_then(|file| {
            let outer = if clean(&base.join(".env")) == *file { environment } else { &outer };
            files.entry(file.clone()).or_insert_with(|| read(file, outer)).get(name)
        });
        let value = environment.get(name).filter(|_| is_of_environment).or(of_file).cloned();
        Some(Reference { text: text.to_owned(), name: name.to_owned(), file, is_of_environment, value, outline })
    };
    all.into_iter().filter_map(reference).collect()
}

/// The variables of a file, up to its first mistake.
fn read(file: &Path, outer: &Variables) -> Variables {
    let mut own = Variables::new();
    if file.is_file() {
        // The caller reports the variables that are missing.
        let _ = variables::read_file(file, outer, &mut own, &mut BTreeSet::new());
    }
    own
}

fn unescaped(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        bytes.push(u8::from_str_radix(part.get(..2)?, 16).ok()?);
        bytes.extend(part[2..].bytes());
    }
    String::from_utf8(bytes).ok()
}
