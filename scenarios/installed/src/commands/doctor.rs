//! `doctor`: tries all that a run needs from this host, and names the remedy for a refusal.

use harness::{
    Plan, RunOptions,
    cli::{exit, input::Refused, output},
    plan::Vocabulary,
    verdict::{Class, Verdict},
};
use machine::needs;

use crate::{
    run::{self, test::baseline},
    spec::Installed,
};

/// A machine loses power and starts again. Its program uses a pipe, a second program and its disk.
const PLAN: &str = r#"
reenact = 1
scenario = "faults"
seed = "1"
kernel = 3
system = '''
[node.machine]
command = "echo test | cat > file && exec sleep 1000"
[run]
time = "3s"
'''
steps = [{ at = "1s", do = "power-loss", node = "machine", down = "100ms" }]
"#;

/// Prints each need with its result. The status says whether runs work here.
pub fn examine() -> Result<u8, Refused> {
    let (met, result) = needs::try_all();
    met.iter().for_each(|need| output::print(&format!("ok       {need}\n")));
    let result = result.map_err(Unfit::Need).and_then(|()| run_twice());
    if result.is_ok() {
        output::print(&overlays());
    }
    for difference in needs::differences() {
        output::print(&format!("warning  plans may run differently than elsewhere: {difference}\n"));
    }
    output::print(&match &result {
        Ok(()) => {
            "ok       a test run with a power loss gave the same trace twice\nThis host can run system files.\n".into()
        }
        Err(problem) => format!("failed   {problem}\n"),
    });
    Ok(if result.is_ok() { exit::PASSED } else { exit::VOID })
}

/// Returns the line about overlays. Only `reenact test` needs them, so a problem is a warning.
fn overlays() -> String {
    match baseline::can_replace_directories() {
        Ok(true) => "ok       overlays in which a test can replace directories\n".to_owned(),
        Ok(false) => format!("warning  `reenact test` cannot replace directories: {}\n", baseline::OVERLAY_REMEDY),
        Err(error) => format!("warning  `reenact test` cannot run a baseline: {error}\n"),
    }
}

/// The reason why runs do not work on this host.
#[derive(Debug, thiserror::Error)]
enum Unfit {
    /// The text names the need, and its remedy.
    #[error("{0}")]
    Need(String),
    #[error("cannot create a directory: {0}; set TMPDIR")]
    NoDirectory(std::io::Error),
    #[error("a small test run failed: {}", .0.detail)]
    Fails(Box<Verdict>),
    #[error("a small test run was not reproducible; report this, with the output of `uname -a`")]
    Diverges,
}

fn run_twice() -> Result<(), Unfit> {
    let mut plan = Plan::<Installed>::parse(PLAN, &Vocabulary::of::<Installed>()).expect("the plan is valid");
    // The current directory may be large, or closed to this user.
    let folder = tempfile::tempdir().map_err(Unfit::NoDirectory)?;
    plan.setup.folder = folder.path().display().to_string();
    let [first, second] = [(); 2].map(|()| run::outside(&plan, &RunOptions::default(), None));
    if first.verdict.class != Class::Pass {
        return Err(Unfit::Fails(Box::new(first.verdict.clone())));
    }
    if first.trace_hash != second.trace_hash {
        return Err(Unfit::Diverges);
    }
    Ok(())
}
