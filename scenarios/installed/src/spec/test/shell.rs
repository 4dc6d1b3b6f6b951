//! The table `[shell]`: the user and the variables that a test has found in its shell.
//!
//! Reenact adds it to the system file in a plan, so that the plan repeats its run on another host. Any variable may be
//! a secret. So the table has only the values that `harmless` allows, and a run takes the others from its environment.

use std::{env, fmt::Write as _, fs, path::Path};

use harness::plan::{Field, PlanError, Spot, field::quoted};
use rustix::process;
use xxhash_rust::xxh3::xxh3_64;

use super::harmless::may_record;
use crate::spec::{
    secrets::{self, Secret},
    settings::{Variables, list, variable},
};

pub const TABLE: &str = "shell";

const HEADER: &str = "[shell] # the surroundings in which Reenact found the test\n";

/// Each shell sets these anew.
const OF_SHELL: [&str; 4] = ["_", "OLDPWD", "PWD", "SHLVL"];

/// A word of a name that says that the value is a secret.
const OF_SECRETS: [&str; 19] = [
    "APIKEY",
    "AUTH",
    "COOKIE",
    "CREDENTIAL",
    "CREDENTIALS",
    "CREDS",
    "CVV",
    "DSN",
    "KEY",
    "OTP",
    "PASS",
    "PASSPHRASE",
    "PASSWD",
    "PASSWORD",
    "PIN",
    "PW",
    "SALT",
    "SECRET",
    "TOKEN",
];

/// From this length on, a word of letters and digits is hidden in the output, whatever its name is.
const TOKEN_BYTES_MIN: usize = 12;

/// Linux limits a variable to this number of bytes.
const BYTES_MAX: u64 = 128 << 10;

/// The surroundings of a test.
#[derive(Clone, Debug)]
pub struct Shell {
    /// The path of the project.
    pub directory: String,
    pub user: String,
    /// The number of the user, that of the group, and those of further groups.
    pub ids: Vec<u32>,
    /// The variables with their values.
    pub recorded: Variables,
    withheld: Vec<Withheld>,
}

/// A variable whose value the plan does not have.
#[derive(Clone, Debug)]
struct Withheld {
    name: String,
    bytes: usize,
    /// Sixteen bits of a hash. A secret has none, and may differ between the members of a team.
    hash: Option<String>,
}

impl Shell {
    pub fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        let table = spot.fields("the table `shell`")?;
        table.only(&["directory", "user", "ids", "env", "withheld"])?;
        let (directory, user): (String, String) = (table.required("directory", None)?, table.required("user", None)?);
        if !directory.starts_with('/') || directory.contains('\0') || user.contains([':', '\n']) {
            return Err(spot.wrong_value("`directory` must begin with `/`, and `user` must be a name"));
        }
        let id = |spot: &Spot<'_, '_>| u32::try_from(u64::read(spot)?).map_err(|_| spot.wrong_value("it is too large"));
        let of = |key| table.spot(key).map(|spot| spot.fields("a table of variables")).transpose();
        let withheld = |spot: Spot<'_, '_>| {
            let fields = spot.fields("a withheld variable")?;
            let bytes = fields.required::<u64>("bytes", None)?.min(BYTES_MAX) as usize;
            Ok(Withheld { name: spot.key.to_owned(), bytes, hash: fields.optional("hash")? })
        };
        Ok(Self {
            directory,
            user,
            ids: list(table.spot("ids"), id)?,
            recorded: of("env")?
                .iter()
                .flat_map(|it| it.spots())
                .map(|(_, it)| variable(&it))
                .collect::<Result<_, _>>()?,
            withheld: of("withheld")?
                .iter()
                .flat_map(|it| it.spots())
                .map(|(_, it)| withheld(it))
                .collect::<Result<_, _>>()?,
        })
    }

    /// The variables of a run. If this host lacks one, another name of the same size takes its place. Programs then
    /// allocate the same memory, and most likely make the same calls.
    pub fn variables(&self) -> Variables {
        let present = |(position, Withheld { name, bytes, .. }): (usize, &Withheld)| match env::var(name) {
            Ok(value) => (name.clone(), value),
            Err(_) => (format!("_{position:_>0$}", name.len().saturating_sub(1)), "_".repeat(*bytes)),
        };
        self.recorded.iter().cloned().chain(self.withheld.iter().enumerate().map(present)).collect()
    }

    /// The values that the output of a test must not show.
    pub fn secrets(&self) -> Vec<Secret> {
        let of_variable = |Withheld { name, .. }: &Withheld| {
            let value = env::var(name).ok()?;
            let is_token = value.len() >= TOKEN_BYTES_MIN
                && value.contains(|c: char| c.is_ascii_digit())
                && value.contains(char::is_alphabetic)
                && !value.contains(' ')
                && !value.split('/').any(|part| part.len() < TOKEN_BYTES_MIN && !value.contains("://"));
            let is_switch =
                value.len() < 4 || ["true", "false", "none", "null", "test"].contains(&&*value.to_lowercase());
            // A variable such as `KEY_FILE` only says where a secret is.
            let is_path = value.starts_with('/') && Path::new(&value).exists();
            let is_declared = is_secret(name) && !is_switch && !is_path;
            (is_declared || is_token || has_login(&value)).then_some(Secret { value, is_declared })
        };
        self.withheld.iter().filter_map(of_variable).collect()
    }

    /// Sentences about the variables that a run on this host gets with other values, or not at all.
    pub fn changes(&self) -> Vec<String> {
        let (missing, present): (Vec<_>, Vec<_>) = self.withheld.iter().partition(|it| env::var(&it.name).is_err());
        let differs = |it: &&Withheld| {
            let value = env::var(&it.name).unwrap_or_default();
            value.len() != it.bytes || it.hash.as_ref().is_some_and(|recorded| *recorded != hash(&value))
        };
        let sentence = |all: Vec<&Withheld>, how: &str| {
            let names = Vec::from_iter(all.iter().map(|it| it.name.as_str())).join(", ");
            (!all.is_empty()).then(|| format!("the plan lacks the values of these variables, and they {how}: {names}"))
        };
        let other = present.into_iter().filter(differs).collect();
        [sentence(missing, "are not set here"), sentence(other, "differ here")].into_iter().flatten().collect()
    }
}

/// Returns the table for the present process. A test with a system gets no proxy, which would hide the machines.
pub fn table(folder: &str, is_alone: bool) -> String {
    let directory = Path::new(folder).canonicalize().or_else(|_| std::path::absolute(folder)).unwrap_or("/".into());
    let (user, group) = (process::getuid().as_raw(), process::getgid().as_raw());
    let further = process::getgroups().unwrap_or_default().into_iter().map(process::Gid::as_raw);
    let ids = Vec::from_iter([user, group].into_iter().chain(further.filter(|id| *id != group)));
    let name = user_name(user).unwrap_or_default();
    let mut text = format!(
        "{HEADER}directory = {}\nuser = {}\nids = {ids:?}\n",
        quoted(&directory.to_string_lossy()),
        quoted(&name)
    );
    let is_wanted = |(name, _): &(String, String)| {
        let is_proxy = name.to_lowercase().ends_with("_proxy");
        !(OF_SHELL.contains(&&**name)
            || name.starts_with("REENACT_")
            || name.is_empty()
            || name.contains('=')
            || is_proxy && !is_alone)
    };
    let mut all = Vec::from_iter(secrets::environment().into_iter().filter(is_wanted));
    all.sort_by_key(|(own, value)| (!may_record(own, value), own.clone()));
    for (own, value) in all {
        let is_bare = own.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        let key = if is_bare { own.clone() } else { quoted(&own) };
        let hash = if is_secret(&own) { String::new() } else { format!(", hash = \"{}\"", hash(&value)) };
        match may_record(&own, &value) {
            true => writeln!(text, "env.{key} = {}", quoted(&value)),
            false => writeln!(text, "withheld.{key} = {{ bytes = {}{hash} }}", value.len()),
        }
        .expect("a String takes every write");
    }
    text
}

/// Returns the text of a system file without the table, which differs from one command to the next.
pub fn without_table(text: &str) -> String {
    let Some((before, rest)) = text.split_once(HEADER) else { return text.to_owned() };
    format!("{before}{}", rest.find("\n[").map_or("", |end| &rest[end..]))
}

/// Whether the name of a variable says that its value is a secret.
pub fn is_secret(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    name.split(|c: char| !c.is_ascii_alphabetic()).any(|word| OF_SECRETS.contains(&word))
        || compose::is_secret(&name, "")
}

/// Whether a value looks like a URL with a user or a password.
pub fn has_login(value: &str) -> bool {
    value.contains("://") && value.contains('@')
}

fn hash(value: &str) -> String {
    format!("{:04x}", xxh3_64(value.as_bytes()) as u16)
}

/// A user from a directory service has no line in the file.
fn user_name(id: u32) -> Option<String> {
    let accounts = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let line = accounts.lines().find(|line| line.split(':').nth(2) == Some(&id.to_string()));
    line.and_then(|line| line.split(':').next())
        .map(str::to_owned)
        .or_else(|| env::var("USER").ok())
        .filter(|it| !it.contains([':', '\n']))
}
