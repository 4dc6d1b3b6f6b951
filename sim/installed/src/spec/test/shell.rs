//! The `[shell]` table, which records the user and the environment variables of the shell that started a test.
//!
//! Reenact appends this table to the system file that a plan embeds, so that the plan replays on another host. Any
//! variable may hold a secret, so the table includes only the values that the `harmless` module allows. The others are
//! *withheld*: the table lists their names and lengths, and each run takes their values from its own environment.

use std::{env, fmt::Write as _, fs, path::Path};

use harness::plan::{Field, Fields, PlanError, Spot, field::quoted};
use rustix::process;

use super::harmless::may_record;
use crate::spec::{
    secrets::{self, Secret},
    settings::{Variables, read_list, read_variable},
};

/// The name of the system file's table that records a test's shell environment.
pub const TABLE_NAME: &str = "shell";

/// The first line of a generated `[shell]` table. [`without_shell_table`] finds the table by this exact text.
const TABLE_HEADER: &str = "[shell] # the surroundings in which Reenact found the test\n";

/// The environment variables that every shell sets for itself. They are not recorded.
const SHELL_MANAGED_VARIABLES: [&str; 4] = ["_", "OLDPWD", "PWD", "SHLVL"];

/// The words that mark an environment variable as a secret if its name contains one, as in `DB_PASSWORD`.
const SECRET_WORDS: [&str; 19] = [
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

/// The minimum length at which a value that mixes letters and digits counts as a token. Tokens are masked in a test's
/// output, whatever their variable is called.
const TOKEN_BYTES_MIN: usize = 12;

/// The maximum size of an environment variable on Linux. A plan stores only the length of a value that might be a
/// secret, and this caps that length.
const VARIABLE_BYTES_MAX: u64 = 128 << 10;

/// The `[shell]` table: the directory, user and environment variables with which a test was started. Runs recreate them
/// for a test with `surroundings = "shell"`.
#[derive(Clone, Debug)]
pub struct Shell {
    /// The absolute path of the project on the host that recorded the table.
    pub directory: String,
    /// The user's login name. It is empty if it could not be determined.
    pub user: String,
    /// The user ID, then the primary group ID, then the supplementary group IDs.
    pub ids: Vec<u32>,
    /// The environment variables whose values are safe to store in a plan.
    pub recorded: Variables,
    /// The other environment variables, whose values each run takes from its own environment.
    withheld: Vec<WithheldVariable>,
    /// Whether the project has so much Python code that its runs share one compilation.
    pub compiles_python_once: bool,
}

/// An environment variable of a test whose value the plan does not store, because it might be a secret.
#[derive(Clone, Debug)]
struct WithheldVariable {
    name: String,
    /// The length of the original value.
    bytes: usize,
}

impl Shell {
    /// Parses the `[shell]` table.
    pub fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        let table = spot.fields("the table `shell`")?;
        table.only(&["directory", "user", "ids", "env", "withheld", "bytecode"])?;

        let directory: String = table.required("directory", None)?;
        let user: String = table.required("user", None)?;
        if !directory.starts_with('/') || directory.contains('\0') || user.contains([':', '\n']) {
            return Err(spot.wrong_value("`directory` must begin with `/`, and `user` must be a name"));
        }

        let read_id =
            |spot: &Spot<'_, '_>| u32::try_from(u64::read(spot)?).map_err(|_| spot.wrong_value("it is too large"));
        Ok(Self {
            directory,
            user,
            ids: read_list(table.spot("ids"), read_id)?,
            recorded: read_variable_table(&table, "env", read_variable)?,
            withheld: read_variable_table(&table, "withheld", WithheldVariable::read)?,
            compiles_python_once: table.optional("bytecode")?.unwrap_or_default(),
        })
    }

    /// Returns the environment for a run of the test: the recorded variables, followed by the withheld ones with their
    /// values on this host.
    ///
    /// If a withheld variable is not set here, a dummy with a name and a value of the same lengths takes its place.
    /// Programs then allocate the same amount of memory, and most likely make the same system calls.
    pub fn variables(&self) -> Variables {
        let mut variables = self.recorded.clone();
        for (position, WithheldVariable { name, bytes, .. }) in self.withheld.iter().enumerate() {
            variables.push(match env::var(name) {
                Ok(value) => (name.clone(), value),
                Err(_) => (format!("_{position:_>0$}", name.len().saturating_sub(1)), "_".repeat(*bytes)),
            });
        }
        variables
    }

    /// Returns the values on this host that must be masked in the test's output. They come from the variables whose
    /// values the plan does not store, if those are named like a secret, or hold a token or a URL with credentials.
    pub fn secrets(&self) -> Vec<Secret> {
        let mut secrets = Vec::new();
        for WithheldVariable { name, .. } in &self.withheld {
            let Ok(value) = env::var(name) else { continue };
            let is_declared = is_declared_secret(name, &value);
            if is_declared || looks_like_token(&value) || has_url_credentials(&value) {
                secrets.push(Secret { value, is_declared });
            }
        }
        secrets
    }

    /// Returns the name of each withheld variable, and the outline of its value on this host. It skips those that are
    /// named like a secret, which may differ between the members of a team.
    pub fn setting_outlines(&self) -> Vec<(String, String)> {
        let names = self.withheld.iter().map(|variable| &variable.name).filter(|name| !has_secret_word(name));
        names.filter_map(|name| Some((name.clone(), compose::outline(&env::var(name).ok()?)))).collect()
    }

    /// Returns up to two warnings about the variables whose values the plan does not store. One lists those that are
    /// not set on this host, and the other those whose length differs from the recorded one.
    pub fn changed_variable_messages(&self) -> Vec<String> {
        let mut missing = Vec::new();
        let mut different = Vec::new();
        for variable in &self.withheld {
            match env::var(&variable.name) {
                Err(_) => missing.push(variable.name.as_str()),
                Ok(value) if value.len() != variable.bytes => different.push(variable.name.as_str()),
                Ok(_) => {}
            }
        }

        let mut messages = Vec::new();
        for (names, problem) in [(missing, "are not set here"), (different, "differ here")] {
            if !names.is_empty() {
                let names = names.join(", ");
                messages.push(format!("the plan lacks the values of these variables, and they {problem}: {names}"));
            }
        }
        messages
    }
}

impl WithheldVariable {
    /// Parses one entry under `withheld` in `[shell]`, such as `EDITOR = { bytes = 3 }`.
    fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        let fields = spot.fields("a withheld variable")?;
        let bytes = fields.required::<u64>("bytes", None)?.min(VARIABLE_BYTES_MAX) as usize;
        Ok(Self { name: spot.key.to_owned(), bytes })
    }
}

/// Parses each entry of the optional table `key` in `[shell]` with `read_entry`.
fn read_variable_table<T>(
    shell: &Fields<'_, '_>,
    key: &str,
    read_entry: impl Fn(&Spot<'_, '_>) -> Result<T, PlanError>,
) -> Result<Vec<T>, PlanError> {
    let Some(spot) = shell.spot(key) else { return Ok(Vec::new()) };
    spot.fields("a table of variables")?.spots().map(|(_, entry)| read_entry(&entry)).collect()
}

/// Returns the TOML text of a `[shell]` table that records the user and the environment variables of this process, for
/// a test whose project is in `directory`.
pub fn record_environment(directory: &str, test: &super::Test) -> String {
    let directory =
        Path::new(directory).canonicalize().or_else(|_| std::path::absolute(directory)).unwrap_or("/".into());

    let user_id = process::getuid().as_raw();
    let group_id = process::getgid().as_raw();
    let supplementary_groups = process::getgroups().unwrap_or_default().into_iter().map(process::Gid::as_raw);
    let mut ids = vec![user_id, group_id];
    ids.extend(supplementary_groups.filter(|id| *id != group_id));
    let user = user_name(user_id).unwrap_or_default();

    let mut text = format!(
        "{TABLE_HEADER}directory = {}\nuser = {}\nids = {ids:?}\n",
        quoted(&directory.to_string_lossy()),
        quoted(&user)
    );
    let runs_python = ["python", "pytest"].iter().any(|name| test.command_line.contains(name));
    if test.is_standalone && runs_python && has_much_python(&directory) {
        text += "bytecode = true\n";
    }

    let mut variables: Variables =
        secrets::process_environment().into_iter().filter(|(name, _)| is_inherited(name, test.is_standalone)).collect();
    // List the recorded variables before the withheld ones.
    variables.sort_by_key(|(name, value)| (!may_record(name, value), name.clone()));
    for (name, value) in variables {
        write_variable(&mut text, &name, &value).expect("a String takes every write");
    }
    text
}

/// Whether compiling a project's Python code in each run costs more than one extra start of its test.
fn has_much_python(project: &Path) -> bool {
    const SOURCE_BYTES_MIN: u64 = 32 << 10;

    let mut bytes = 0;
    let mut directories = vec![project.to_owned()];
    while let Some(directory) = directories.pop().filter(|_| bytes < SOURCE_BYTES_MIN) {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_foreign = name.starts_with('.') || ["target", "node_modules", "site-packages"].contains(&&*name);
            if name.ends_with(".py") {
                bytes += entry.metadata().map_or(0, |metadata| metadata.len());
            } else if !is_foreign && entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                directories.push(entry.path());
            }
        }
    }
    bytes >= SOURCE_BYTES_MIN
}

/// Whether a test inherits this environment variable from the user's shell.
///
/// It does not inherit Reenact's own variables, nor those that each shell sets for itself. A test that runs against
/// nodes also loses the proxy settings, because a proxy would keep it from reaching those machines.
pub fn is_inherited(name: &str, is_standalone_test: bool) -> bool {
    let is_valid = !name.is_empty() && !name.contains('=');
    let is_internal = SHELL_MANAGED_VARIABLES.contains(&name) || name.starts_with("REENACT_");
    let is_proxy = name.to_lowercase().ends_with("_proxy");
    is_valid && !is_internal && (is_standalone_test || !is_proxy)
}

/// Appends one environment variable to the text of a `[shell]` table. It writes the value if that is safe to store.
/// Otherwise it writes the length. A hash would let anyone test guesses.
fn write_variable(text: &mut String, name: &str, value: &str) -> std::fmt::Result {
    let is_bare_key = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    let key = if is_bare_key { name.to_owned() } else { quoted(name) };
    if may_record(name, value) {
        return writeln!(text, "env.{key} = {}", quoted(value));
    }
    writeln!(text, "withheld.{key} = {{ bytes = {} }}", value.len())
}

/// Returns the text of a system file without its generated `[shell]` table, which can differ from one command to the
/// next.
pub fn without_shell_table(text: &str) -> String {
    let Some((before, rest)) = text.split_once(TABLE_HEADER) else { return text.to_owned() };
    let after = rest.find("\n[").map_or("", |next_table| &rest[next_table..]);
    format!("{before}{after}")
}

/// Whether the name of an environment variable marks it as a secret, because it contains a word such as `PASSWORD` or
/// `TOKEN`. Case is ignored.
pub fn has_secret_word(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    name.split(|c: char| !c.is_ascii_alphabetic()).any(|word| SECRET_WORDS.contains(&word))
        || compose::is_secret(&name, "")
}

/// Whether a plan must not store a variable even if the user passes it explicitly.
pub fn is_secret_variable(name: &str, value: &str) -> bool {
    is_declared_secret(name, value) || has_url_credentials(value)
}

/// Whether a variable is named like a secret, and its value could be one.
fn is_declared_secret(name: &str, value: &str) -> bool {
    let is_flag = value.len() < 4 || ["true", "false", "none", "null", "test"].contains(&&*value.to_lowercase());
    // A variable such as `KEY_FILE` only says where a secret is.
    let is_path = value.starts_with('/') && Path::new(value).exists();
    has_secret_word(name) && !is_flag && !is_path
}

/// Whether a value looks like a URL with a user name or a password, which means that it contains `://` and `@`.
fn has_url_credentials(value: &str) -> bool {
    value.contains("://") && value.contains('@')
}

/// Whether a value looks like an access token: it is long, mixes letters and digits, and has no spaces. Unless it is a
/// URL, each part between slashes must be long too, which rules out most paths.
fn looks_like_token(value: &str) -> bool {
    let has_only_long_parts = || value.split('/').all(|part| part.len() >= TOKEN_BYTES_MIN);
    value.len() >= TOKEN_BYTES_MIN
        && value.contains(|c: char| c.is_ascii_digit())
        && value.contains(char::is_alphabetic)
        && !value.contains(' ')
        && (value.contains("://") || has_only_long_parts())
}

/// Looks up the login name for a user ID in the host's `/etc/passwd`. Falls back to `$USER`, because users from a
/// directory service are not in that file. Returns `None` for a name that could not appear in such a file.
fn user_name(id: u32) -> Option<String> {
    let accounts = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let account = accounts.lines().find(|line| line.split(':').nth(2) == Some(&id.to_string()));
    let name = match account.and_then(|line| line.split(':').next()) {
        Some(name) => name.to_owned(),
        None => env::var("USER").ok()?,
    };
    (!name.contains([':', '\n'])).then_some(name)
}
