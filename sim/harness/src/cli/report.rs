//! The `report` command: writes an HTML report that explains the run of a plan, or one that summarizes a corpus.
//!
//! | module | contents |
//! |---|---|
//! | `corpus` | the HTML report of a corpus |
//! | `comparison_runs` | variations of a failing run, which show the parts of its plan that matter |

pub mod comparison_runs;
mod corpus;

use std::path::{Path, PathBuf};

use crate::{
    any::{AnyPlan, Systems},
    cli::{
        campaign::{self, blame, interrupt, save},
        exit, input,
        output::{self, any_failure, text},
        overwrite::OutputKind,
        run::PoolArgs,
    },
    report::{
        RunHistory,
        blame::Blame,
        page::{AnyPage, Others},
    },
    result::RunResult,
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

    let plan = input::any_plan_file(systems, file)?;
    let out = args.out.clone().unwrap_or_else(|| file.with_extension("html"));
    OutputKind::Page.check_destination("--out", &out)?;
    interrupt::listen()?;

    let pool = args.pool.pool(plan.system);
    let Some((result, history)) = comparison_runs::run_with_history(&pool, &plan)? else {
        return Ok(exit::INTERRUPTED);
    };
    let comparisons = comparison_runs::run_all(&pool, &plan, &result, &history, None)?;
    let blame = blame::run_without_faults(&pool, &plan, &result.verdict, blame::NO_DISABLED_CHECKS)?;
    if interrupt::happened() {
        return Ok(exit::INTERRUPTED);
    }
    write_html(&out, file, &plan, &result, &history, &comparisons, blame.as_ref())?;
    output::print(&format!("{}\nPage: {}\n", text::continued(&plan.system.sentence(&result), ""), out.display()));
    Ok(exit::PASSED)
}

/// Renders the HTML report of one run, and writes it to `out`. `plan_file` is the path of the saved plan, for the
/// commands that the report suggests. `others` holds the runs of variations of the plan, and `blame` the result of its
/// run without faults.
pub fn write_html(
    out: &Path,
    plan_file: &Path,
    plan: &AnyPlan,
    result: &RunResult,
    history: &RunHistory,
    others: &Others,
    blame: Option<&Blame>,
) -> anyhow::Result<()> {
    let commands = any_failure::replay_and_shrink_commands(plan.system, plan_file);
    let page = AnyPage { plan, result, history, build: &campaign::build_id(), commands: &commands, others, blame };
    save::write_atomically(out, &page.html())
}
