//! The commands of `reenact-node`, and the options that all servers share.

pub mod admin;
pub mod client;
pub mod pd;
pub mod store;
pub mod up;

use std::{
    io::Read,
    path::{Path, PathBuf},
};

use anyhow::Context;
use futures::future::select;
use node::env::{
    BoxFuture, Env,
    real::{self, EventFile},
};
use tokio::signal::unix::{SignalKind, signal};

#[derive(clap::Args)]
pub struct ServerArgs {
    /// The data directory. It is created if it does not exist
    #[arg(long)]
    pub data: PathBuf,
    /// Append facts to this file, as one JSON object per line. Several processes can share the file
    #[arg(long)]
    pub facts: Option<PathBuf>,
    /// The name of this process in the file of facts
    #[arg(long, default_value = "node")]
    pub name: String,
    /// Serve Prometheus metrics at this address under `/metrics`
    #[arg(long, value_name = "ADDRESS")]
    pub metrics: Option<String>,
    /// Stop when standard input is closed, so that this process does not outlive its parent
    #[arg(long, hide = true)]
    pub while_stdin: bool,
}

impl ServerArgs {
    /// Creates the environment with the real disk, network and clock.
    pub async fn env(&self, release: &str) -> anyhow::Result<Env> {
        let facts = self.facts.as_deref().map(|path| self.fact_file(path, release)).transpose()?;
        let env = real::env(&self.data, facts);
        let env = env.with_context(|| format!("cannot use the directory `{}`", self.data.display()))?;
        let Some(address) = &self.metrics else { return Ok(env) };
        #[cfg(feature = "metrics")]
        let env = real::serve_metrics(env, &node::fact::METRICS, address).await;
        #[cfg(not(feature = "metrics"))]
        let env = Err(anyhow::anyhow!("this build lacks the feature `metrics`; build it with the default features"));
        env.with_context(|| format!("cannot show metrics at `{address}`"))
    }

    fn fact_file(&self, path: &Path, release: &str) -> anyhow::Result<EventFile> {
        let opened = EventFile::create(path, std::slice::from_ref(&self.name), release, false)
            .and_then(|()| EventFile::open(path, &self.name));
        opened.with_context(|| cannot_write_facts(path))
    }

    /// Completes on SIGINT or SIGTERM, and with `--while-stdin` at the end of standard input.
    pub fn stop(&self) -> anyhow::Result<BoxFuture<'static, ()>> {
        let asked = asked_to_stop()?;
        if !self.while_stdin {
            return Ok(asked);
        }
        let input_ended = tokio::task::spawn_blocking(|| {
            let mut input = std::io::stdin().lock();
            let mut byte = [0];
            while matches!(input.read(&mut byte), Ok(1..)) {}
        });
        Ok(Box::pin(async move {
            select(asked, input_ended).await;
        }))
    }
}

/// The error if the file behind `--facts` cannot be used.
pub fn cannot_write_facts(path: &Path) -> String {
    format!("cannot append facts to `{}`; name another file with --facts", path.display())
}

/// Completes on SIGINT or SIGTERM.
pub fn asked_to_stop() -> anyhow::Result<BoxFuture<'static, ()>> {
    let mut terminate = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?;
    Ok(Box::pin(async move {
        let terminate = std::pin::pin!(terminate.recv());
        let interrupt = std::pin::pin!(interrupt.recv());
        select(terminate, interrupt).await;
    }))
}
