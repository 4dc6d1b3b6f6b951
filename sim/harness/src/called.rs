//! Builds the commands that reports suggest to the user: the name of this program, and paths quoted for a shell.

use std::path::Path;

/// Returns the shell command that starts this program again.
///
/// Usually that is the name by which it was called, such as `reenact` or `target/debug/counter`. If cargo started the
/// program, it is `cargo_command`, such as `cargo reenact`, unless that is empty.
pub fn command(cargo_command: &str) -> String {
    // cargo sets this variable for the programs that it runs.
    let is_run_by_cargo = std::env::var_os("CARGO_MANIFEST_DIR").is_some();
    let name = std::env::args_os().next().map(|name| word(Path::new(&name)));
    let mut words = vec![choose_command(cargo_command, name, is_run_by_cargo)];
    words.extend(crate::invocation::selection().iter().map(|argument| word(Path::new(argument))));
    words.join(" ")
}

/// Returns the words with which suggested commands start this program: `name`, which is its `argv[0]`, or else
/// `cargo_command` if cargo started it or there is no name.
fn choose_command(cargo_command: &str, name: Option<String>, is_run_by_cargo: bool) -> String {
    match name {
        // cargo always starts a program by its path. A bare name means that we only inherited cargo's variables.
        Some(name) if cargo_command.is_empty() || !is_run_by_cargo || !name.contains('/') => name,
        _ => cargo_command.to_owned(),
    }
}

/// Returns a path or a text as a single shell word, quoted if necessary.
pub fn word(path: &(impl AsRef<Path> + ?Sized)) -> String {
    let text = path.as_ref().display().to_string();
    // The library would quote `=`, but in a test's command line, `NAME=VALUE` must remain an assignment.
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+=:,@%".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text;
    }
    shlex::Quoter::new().allow_nul(true).quote(&text).expect("only a zero byte can be refused").into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_is_the_one_that_started_the_program() {
        for (cargo_command, name, is_run_by_cargo, command) in [
            ("cargo reenact", "reenact", false, "reenact"),
            ("cargo reenact", "/opt/bin/reenact", false, "/opt/bin/reenact"),
            ("cargo reenact", "target/sim/reenact", true, "cargo reenact"),
            // A build script or a test of another crate calls an installed program.
            ("cargo reenact", "reenact", true, "reenact"),
            ("", "target/debug/counter", true, "target/debug/counter"),
        ] {
            assert_eq!(choose_command(cargo_command, Some(name.to_owned()), is_run_by_cargo), command);
        }
        assert_eq!(choose_command("cargo reenact", None, false), "cargo reenact");
    }

    #[test]
    fn a_shell_reads_a_path_as_one_word() {
        for path in ["target/reenact/swarm-1.toml", "my plans/it's $1.toml", "*", ""] {
            let line = format!("printf %s {}", word(Path::new(path)));
            let output = std::process::Command::new("sh").args(["-c", &line]).output().expect("Linux has a shell");
            assert_eq!(String::from_utf8_lossy(&output.stdout), path);
        }
    }
}
