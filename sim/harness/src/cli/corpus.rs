//! The `corpus` command, which shows, prunes and merges [corpora](crate::campaign::corpus).
//!
//! `list` and `show` change nothing, so they can run while a campaign does.

mod merge;
mod prune;

use std::path::{Path, PathBuf};

use comfy_table::{CellAlignment, Table, presets};
use serde_json::json;

use crate::{
    any::Systems,
    called,
    campaign::corpus::{
        directory::Corpus,
        failure::{ORIGINAL_PLAN_FILE, SHRUNK_PLAN_FILE, TEXT_REPORT_FILE},
        missing_shards,
        reader::Reader,
        status::{ClassifiedFailure, Overview},
    },
    cli::{output, tested::TestedSystem},
    error::Refused,
    exit,
    text::{self, counted},
};

/// The corpus directory of a command that names neither `--corpus` nor a system file.
pub const DEFAULT_DIR: &str = "target/reenact/corpus";

/// Returns the corpus directory that a command uses: the value of `--corpus` if there is one, and otherwise a default
/// that depends on the name of the system file.
pub fn resolve_dir(corpus_option: Option<&Path>, system_file: Option<&Path>) -> PathBuf {
    match (corpus_option, system_file) {
        (Some(dir), _) => dir.to_owned(),
        (None, Some(file)) => Path::new("target/reenact/corpus-of").join(file.file_stem().unwrap_or_default()),
        (None, None) => DEFAULT_DIR.into(),
    }
}

/// Arguments of `corpus`.
#[derive(clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Lists all failures: new, ongoing, known, rare and resolved ones
    List(ListArgs),
    /// Shows one failure and the commands that reproduce it
    Show(ShowArgs),
    /// Removes resolved failures and damaged files, but keeps the last plan of a cause until its fix is confirmed
    Prune(prune::Args),
    /// Copies the failures and finished seeds of other corpora into one
    Merge(merge::Args),
}

/// The argument that names a corpus.
#[derive(clap::Args)]
pub struct CorpusArg {
    /// Directory of the corpus
    #[arg(long, value_name = "DIR", default_value = DEFAULT_DIR)]
    corpus: PathBuf,
}

/// The arguments that name a corpus, by its directory or by its system file.
#[derive(clap::Args)]
pub struct NamedCorpus {
    /// The system file of the campaign
    #[arg(value_name = "SYSTEM.toml")]
    system: Option<PathBuf>,
    /// Directory of the corpus [default: target/reenact/corpus, or target/reenact/corpus-of/SYSTEM]
    #[arg(long, value_name = "DIR")]
    corpus: Option<PathBuf>,
}

impl NamedCorpus {
    /// Returns the corpus directory that the arguments select. Fails if they name a system file that is not valid.
    fn dir(&self, systems: Systems) -> Result<PathBuf, Refused> {
        if let Some(path) = &self.system {
            if path.is_dir() {
                return Err(Refused(format!("{} is a directory; name a corpus with --corpus", path.display())));
            }
            TestedSystem::from_file(systems, Some(path))?;
        }
        Ok(resolve_dir(self.corpus.as_deref(), self.system.as_deref()))
    }
}

#[derive(clap::Args)]
// Arguments of `corpus list`.
struct ListArgs {
    #[command(flatten)]
    corpus: NamedCorpus,
    /// Prints one JSON object
    #[arg(long)]
    json: bool,
}

#[derive(clap::Args)]
// Arguments of `corpus show`.
struct ShowArgs {
    /// The failure's directory or fingerprint, or a prefix of either
    #[arg(value_name = "FAILURE")]
    name: String,
    #[command(flatten)]
    corpus: NamedCorpus,
}

/// Runs a subcommand of `corpus`, and returns its exit status.
pub fn corpus(systems: Systems, args: Args) -> anyhow::Result<u8> {
    match args.command {
        Command::List(args) => list(systems, &args.corpus.dir(systems)?, args.json),
        Command::Show(args) => show(systems, &args.corpus.dir(systems)?, &args.name),
        Command::Prune(args) => prune::prune(systems, &args),
        Command::Merge(args) => merge::merge(systems, &args),
    }
}

/// Runs `corpus list`, which prints the current campaign and all saved failures, as a table or as JSON.
fn list(systems: Systems, dir: &Path, is_json: bool) -> anyhow::Result<u8> {
    let corpus = Corpus::open(systems, dir)?;
    let mut reader = Reader::read_only();
    let overview = Overview::read(&corpus, &mut reader)?;
    let missing = missing_shards::find(&corpus)?;
    if is_json {
        let summary = overview.summary.as_ref().map(
            |summary| json!({ "campaign": summary.campaign, "seeds": summary.seeds, "end": summary.end.to_string() }),
        );
        let object = json!({
            "campaign": summary,
            "failures": overview.failures.iter().map(ClassifiedFailure::as_json).collect::<Vec<_>>(),
            "missing_shards": missing.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "notes": reader.notes,
        });
        output::print(&format!("{object}\n"));
        return Ok(exit::PASSED);
    }

    print_notes(&reader);
    if let Some(summary) = &overview.summary {
        let number = summary.campaign.number;
        let build = &summary.campaign.identity.build;
        let plans = summary.campaign.identity.describe_plans();
        output::print(&format!("campaign {number}, build {build}, {plans}: {}\n", counted(summary.seeds, "seed")));
        output::print(&missing_shards::line(&missing));
    }
    if overview.failures.is_empty() {
        output::print("no failures\n");
    } else {
        output::print(&failure_table(&overview.failures));
    }
    for ClassifiedFailure { failure, .. } in &overview.failures {
        if let Some(cause) = failure.record.cause.as_ref().filter(|cause| !cause.is_empty()) {
            output::print(&format!("{} needs {}\n", failure.name(), text::inline(&cause.join(", "))));
        }
    }
    Ok(exit::PASSED)
}

/// Formats the table of `corpus list`, with one row per saved failure.
fn failure_table(failures: &[ClassifiedFailure]) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(["status", "class", "seeds", "steps", "shrunk", "failure"]);
    let numeric_columns = 2..5;
    for column in numeric_columns {
        table.column_mut(column).expect("the header has six columns").set_cell_alignment(CellAlignment::Right);
    }

    for ClassifiedFailure { failure, status, count, .. } in failures {
        let record = &failure.record;
        // "-": not tried yet. "no": cannot be shrunk. "<=N": the time ran out at N steps.
        let shrunk_steps = match &record.shrunk {
            None => "-".to_owned(),
            Some(shrunk) if shrunk.error.is_some() => "no".to_owned(),
            Some(shrunk) if shrunk.is_done => shrunk.plan_steps.to_string(),
            Some(shrunk) => format!("<={}", shrunk.plan_steps),
        };
        // Campaigns count seeds per fingerprint, so the count is only an upper bound if several failures share one.
        let shares_fingerprint =
            failures.iter().filter(|other| other.failure.record.fingerprint == record.fingerprint).count() > 1;
        table.add_row([
            status.as_str().to_owned(),
            record.class.to_string(),
            if shares_fingerprint && *count > 0 { format!("<={count}") } else { count.to_string() },
            record.plan_steps.to_string(),
            shrunk_steps,
            failure.name(),
        ]);
    }
    format!("{}\n", table.trim_fmt())
}

/// Runs `corpus show`, which prints one failure's status, report and shrunk plan, and the command that reproduces it.
fn show(systems: Systems, dir: &Path, name: &str) -> anyhow::Result<u8> {
    let corpus = Corpus::open(systems, dir)?;
    let mut reader = Reader::read_only();
    let overview = Overview::read(&corpus, &mut reader)?;
    print_notes(&reader);
    let ClassifiedFailure { failure, status, count, .. } = find_failure(&overview.failures, name, dir)?;
    let record = &failure.record;

    output::print(&format!(
        "{}: {} of this campaign; found first in campaign {}\n",
        status.as_str(),
        counted(*count, "seed"),
        record.first_campaign
    ));
    if record.is_unconfirmed {
        output::print("not reproduced: the second run was killed or interrupted\n");
    }
    match std::fs::read_to_string(failure.dir.join(TEXT_REPORT_FILE)) {
        Ok(report) => output::print_guarded(&report),
        Err(_) => output::print_guarded(&format!(
            "{}: {} seed {}\n  {}\n",
            record.class, record.scenario, record.seed, record.detail
        )),
    }

    let shrunk_path = failure.dir.join(SHRUNK_PLAN_FILE);
    if failure.shrunk.is_some()
        && let Ok(plan) = std::fs::read_to_string(&shrunk_path)
    {
        output::print_guarded(&format!("\n{plan}\n"));
    }
    output::print(&format!("{}\n", failure.reproduce_line()));
    if let (None, Some(plan)) = (&failure.shrunk, &failure.original) {
        let command = &plan.system.command;
        let original = called::word(&failure.dir.join(ORIGINAL_PLAN_FILE));
        let shrunk = called::word(&shrunk_path);
        output::print(&format!("Shrink:    {command} shrink {original} -o {shrunk}\n"));
    }
    Ok(exit::PASSED)
}

/// Finds the failure that the user named by its directory, its fingerprint, or an unambiguous prefix of either. The
/// path of the corpus, `dir`, is only for error messages.
fn find_failure<'a>(
    failures: &'a [ClassifiedFailure],
    name: &str,
    dir: &Path,
) -> Result<&'a ClassifiedFailure, Refused> {
    // The user may paste the whole path of the failure's directory.
    let name = name.trim_end_matches('/');
    let name = name.rsplit_once("failures/").map_or(name, |(_, name)| name);

    let names =
        |ClassifiedFailure { failure, .. }: &ClassifiedFailure| [failure.name(), failure.record.fingerprint.clone()];
    if let Some(exact) = failures.iter().find(|candidate| names(candidate).iter().any(|full| full == name)) {
        return Ok(exact);
    }

    let matches: Vec<&ClassifiedFailure> =
        failures.iter().filter(|candidate| names(candidate).iter().any(|full| full.starts_with(name))).collect();
    let Some(first) = matches.first() else {
        if failures.is_empty() {
            return Err(Refused(format!("{} has no failures", dir.display())));
        }
        return Err(Refused(format!(
            "{} has no failure whose name begins with `{name}`; it has {}",
            dir.display(),
            join_names(failures)
        )));
    };
    // Several plans with the same fingerprint and cause count as one failure.
    let label = first.failure.record.label();
    if matches.iter().all(|other| other.failure.record.label() == label) {
        Ok(first)
    } else {
        Err(Refused(format!("several failures begin with `{name}`: {}", join_names(matches))))
    }
}

/// Lists the directory names of failures, separated by commas.
fn join_names<'a>(failures: impl IntoIterator<Item = &'a ClassifiedFailure>) -> String {
    let names: Vec<String> = failures.into_iter().map(|classified| classified.failure.name()).collect();
    names.join(", ")
}

/// Converts an error from reading or writing the corpus into a [`Refused`], which gives exit status 2, and tells the
/// user how to resume. An error that is already a `Refused` is returned unchanged.
pub fn into_usage_error(error: anyhow::Error) -> anyhow::Error {
    if error.is::<Refused>() {
        return error;
    }
    Refused(format!(
        "cannot use the corpus: {error:#}\nAll results so far are kept. Remove the cause and run the same command to \
         resume"
    ))
    .into()
}

/// Prints a note for each damaged or unusable corpus file that `reader` came across.
fn print_notes(reader: &Reader) {
    for note in &reader.notes {
        output::print(&format!("note: {}\n", text::inline(note)));
    }
}
