//! Stops the build if the compiler flag `--cfg madsim` is missing, and says how to set it.

const HELP: [&str; 8] = [
    "`sim` needs the compiler flag `--cfg madsim`. Set it in .cargo/config.toml at the root of your workspace:",
    "    [build]",
    "    rustflags = [\"--cfg\", \"madsim\"]",
    "    rustdocflags = [\"--cfg\", \"madsim\"]",
    "If it is set there, the environment variable RUSTFLAGS replaces it. Unset the variable:",
    "    env -u RUSTFLAGS cargo …",
    "`cargo install` reads no .cargo/config.toml of a repository, so set the variable:",
    "    RUSTFLAGS=\"--cfg madsim\" cargo install …",
];

#[expect(clippy::disallowed_methods, reason = "Cargo passes the flags in environment variables")]
fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var_os("CARGO_CFG_MADSIM").is_none() {
        HELP.iter().for_each(|line| println!("cargo::error={line}"));
    }
}
