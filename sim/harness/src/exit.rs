//! The program's exit statuses. Scripts may rely on them.
//!
//! clap itself exits with 2 on a bad option. Status 101 means that cargo could not build the program.

/// Every run passed, or the command did its job.
pub const PASSED: u8 = 0;
/// A checker found a violation.
pub const VIOLATION: u8 = 1;
/// A usage error, a file that cannot be read, or a failure that cannot be saved.
pub const USAGE: u8 = 2;
/// The result is inconclusive: runs tested too little or reached no verdict, or Reenact itself failed. [`VIOLATION`]
/// takes precedence.
pub const VOID: u8 = 3;
/// Nothing ran.
pub const NOTHING: u8 = 4;
/// With `replay --as-recorded`, an outcome differs from the recorded one.
pub const NOT_AS_RECORDED: u8 = 5;
/// Tells `git bisect run` to skip this build, because the run proves nothing.
pub const BISECT_SKIP: u8 = 125;
/// The user or a scheduler stopped the program.
pub const INTERRUPTED: u8 = 130;

/// The text at the end of the top-level `--help`, which lists the exit statuses that all commands share.
pub const HELP: &str = "\
Exit status:
  0    no violation
  1    a violation was found, even if other runs prove nothing
  2    usage error, a file that cannot be read, or a failure that cannot be saved
  3    the runs prove nothing: they tested too little, or reached no verdict
  4    nothing ran
  130  interrupted
Commands that use other statuses explain them in their own help.";

/// Returns the more important of two exit statuses. `precedence` lists statuses from the least to the most important.
pub fn worse(precedence: &[u8], one: u8, other: u8) -> u8 {
    let rank = |status: u8| precedence.iter().position(|known| *known == status);
    if rank(other) > rank(one) { other } else { one }
}
