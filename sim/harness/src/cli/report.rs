//! The `report` command: writes an HTML report that explains the run of a plan, or one that summarizes a corpus.

mod corpus;

use std::path::PathBuf;

use crate::{
    any::Systems,
    campaign::{overwrite::OutputKind, save},
    cli::{input, output, run::PoolArgs},
    exit,
    pool::interrupt,
    questions::{blame, comparison_runs},
    text,
};

/// The text below the options in `report --help`, which lists the exit statuses.
const AFTER_HELP: &str = "\
Exit status:
  0    the report was written
  2    usage error, or a plan that cannot be read
  3    the plan could not run
  130  interrupted";

/// Arguments of `report`.
#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct Args {
    /// A plan, or the directory of a corpus
    #[arg(value_name = "PLAN.toml|CORPUS", required = true)]
    files: Vec<PathBuf>,
    /// File for the HTML report [default: PLAN.html, CORPUS/index.html]
    #[arg(short, long, value_name = "OUT.html")]
    out: Option<PathBuf>,
    #[command(flatten)]
    pool: PoolArgs,
}

/// Runs the `report` command. A directory is read as a corpus. A plan is run, together with the variations that its
/// report compares it with.
pub fn report(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let file = input::one_plan_file(&args.files)?;
    if file.is_dir() {
        let out = args.out.unwrap_or_else(|| file.join(corpus::INDEX));
        OutputKind::Page.check_destination("--out", &out)?;
        let (page, headline) = corpus::render(systems, file)?;
        save::write_atomically(&out, &page)?;
        output::print(&format!("{headline}\nPage: {}\n", out.display()));
        return Ok(exit::PASSED);
    }

    let plan = input::runnable_plan_file(systems, file)?;
    let out = args.out.clone().unwrap_or_else(|| file.with_extension("html"));
    OutputKind::Page.check_destination("--out", &out)?;
    interrupt::listen()?;

    let pool = args.pool.pool(plan.system);
    let Some((result, history)) = comparison_runs::run_with_history(&pool, &plan)? else {
        return Ok(exit::INTERRUPTED);
    };
    let comparisons = comparison_runs::run_all(&pool, &plan, &result, &history, None)?;
    let blame = blame::run_without_faults(&pool, &plan, &result.verdict)?;
    if interrupt::happened() {
        return Ok(exit::INTERRUPTED);
    }
    save::write_html(&out, file, &plan, &result, &history, &comparisons, blame.as_ref())?;
    output::print(&format!("{}\nPage: {}\n", text::continued(&plan.system.sentence(&result), ""), out.display()));
    Ok(exit::PASSED)
}
