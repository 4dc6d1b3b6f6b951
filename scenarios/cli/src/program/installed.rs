//! A stub for the crate `installed`, for builds without the simulated Linux machine, such as those on unsupported
//! hosts.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use harness::{any::AnySystem, error::Refused};
use scenarios::system::needs_machine;

/// Arguments of `open`.
#[derive(clap::Args)]
pub struct OpenArgs {
    /// The file `.state` beside the plan of a failure
    #[arg(value_name = "FILE.state")]
    state: PathBuf,
}

impl OpenArgs {
    pub fn open(self) -> Result<u8, Refused> {
        Err(needs_machine(&self.state))
    }
}

/// Arguments of `coverage`.
#[derive(clap::Args)]
pub struct CoverageArgs {
    /// The system file
    #[arg(value_name = "SYSTEM.toml")]
    system: PathBuf,
}

impl CoverageArgs {
    pub fn report(self) -> anyhow::Result<u8> {
        Err(needs_machine(&self.system).into())
    }
}

/// Arguments of `enter`.
#[derive(clap::Args)]
pub struct EnterArgs {
    /// The plan
    #[arg(value_name = "FILE.toml")]
    file: PathBuf,
}

impl EnterArgs {
    pub fn enter(self) -> anyhow::Result<u8> {
        Err(needs_machine(&self.file).into())
    }
}

/// Arguments of `test`.
#[derive(clap::Args)]
pub struct TestArgs {
    /// The test
    #[arg(value_name = "COMMAND", last = true)]
    command: Vec<String>,
}

impl TestArgs {
    pub fn test(self) -> anyhow::Result<u8> {
        Err(needs_machine(Path::new(self.command.first().map_or("test", String::as_str))).into())
    }
}

/// Arguments of `init`.
#[derive(clap::Args)]
pub struct InitArgs {
    /// The system
    #[arg(value_name = "NAME")]
    name: Option<String>,
}

impl InitArgs {
    pub fn init(&self) -> Result<u8, Refused> {
        Err(needs_machine(Path::new(self.name.as_deref().unwrap_or("init"))))
    }
}

pub fn bench(file: &Path, _repeat: Option<u64>) -> Result<u8, Refused> {
    Err(needs_machine(file))
}

pub fn doctor() -> Result<u8, Refused> {
    Err(needs_machine(Path::new("a system file")))
}

pub fn main_with(command_line: fn() -> ExitCode) -> ExitCode {
    command_line()
}

pub fn system() -> Option<&'static AnySystem> {
    None
}
