//! The binary that these tests run: the harness's command line with a tiny counter system.

fn main() -> std::process::ExitCode {
    harness::cli::main::<harness::counter::Counter>()
}
