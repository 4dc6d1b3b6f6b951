//! `corpus`: shows, cleans and merges the failures that campaigns have kept.
//!
//! `list` and `show` change nothing, so they may run beside a campaign.
//!
//! | module | contents |
//! |---|---|
//! | `folder` | the files of a corpus, its campaigns, and its lock |
//! | `shard` | the finished seeds of one part of a campaign |
//! | `failure` | one failure |
//! | `places` | decides whether a run is kept, and where |
//! | `sorted` | the status of failures: new, ongoing, known, rare or resolved |
//! | `sightings` | how often campaigns have seen the cause of a failure |
//! | `reader` | reads files that may be damaged |
//! | `prune`, `merge` | the commands that change a corpus |

pub mod failure;
pub mod folder;
mod merge;
pub mod places;
mod prune;
pub mod reader;
pub mod shard;
mod sightings;
pub mod sorted;

use std::path::{Path, PathBuf};

use comfy_table::{CellAlignment, Table, presets};
use serde_json::json;

use self::{
    failure::{ORIGINAL, REPORT, SHRUNK},
    folder::Folder,
    reader::Reader,
    sorted::{Overview, Sorted},
};
use crate::{
    any::{AnySystem, Systems},
    cli::{
        called, exit,
        input::Refused,
        output::{self, counted},
        tested::Tested,
    },
};

/// The directory of the corpus unless `--corpus` names another one.
pub const DEFAULT: &str = "target/reenact/corpus";

/// The corpus of a command: the named one, or one for each system file.
pub fn dir(named: Option<&Path>, system_file: Option<&Path>) -> PathBuf {
    match (named, system_file) {
        (Some(named), _) => named.to_owned(),
        (None, Some(file)) => Path::new("target/reenact/corpus-of").join(file.file_stem().unwrap_or_default()),
        (None, None) => DEFAULT.into(),
    }
}

/// The system whose campaign or failures a directory has, if it is a corpus.
pub fn system_of(systems: Systems, dir: &Path) -> Option<&'static AnySystem> {
    let (folder, reader) = (Folder::open(systems, dir).ok()?, &mut Reader::read_only());
    let of_campaign = folder.header(reader).ok()?.and_then(|header| header.identity.system(systems));
    of_campaign
        .or_else(|| folder.failures(reader).ok()?.iter().find_map(|failure| Some(failure.plans().next()?.1.system)))
}

/// Returns the FNV-1a hash of a text, for the names of failures and of sources of plans. Corpora store these hashes, so
/// the function must not change.
pub fn hash(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3))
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
    #[arg(long, value_name = "DIR", default_value = DEFAULT)]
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
    fn dir(&self, systems: Systems) -> Result<PathBuf, Refused> {
        if let Some(folder) = self.system.as_ref().filter(|path| path.is_dir()) {
            return Err(Refused(format!("{} is a directory; name a corpus with --corpus", folder.display())));
        }
        self.system.as_deref().map(|file| Tested::of_file(systems, Some(file))).transpose()?;
        Ok(dir(self.corpus.as_deref(), self.system.as_deref()))
    }
}

#[derive(clap::Args)]
struct ListArgs {
    #[command(flatten)]
    corpus: NamedCorpus,
    /// Prints one JSON object
    #[arg(long)]
    json: bool,
}

#[derive(clap::Args)]
struct ShowArgs {
    /// The failure's directory or fingerprint, or a prefix of either
    #[arg(value_name = "FAILURE")]
    name: String,
    #[command(flatten)]
    corpus: NamedCorpus,
}

/// Runs a subcommand.
pub fn corpus(systems: Systems, args: Args) -> anyhow::Result<u8> {
    match args.command {
        Command::List(args) => list(systems, &args.corpus.dir(systems)?, args.json),
        Command::Show(args) => show(systems, &args.corpus.dir(systems)?, &args.name),
        Command::Prune(args) => prune::prune(systems, &args),
        Command::Merge(args) => merge::merge(systems, &args),
    }
}

fn list(systems: Systems, dir: &Path, is_json: bool) -> anyhow::Result<u8> {
    let folder = Folder::open(systems, dir)?;
    let mut reader = Reader::read_only();
    let overview = Overview::of(&folder, &mut reader)?;
    if is_json {
        let summary = overview.summary.as_ref().map(
            |summary| json!({ "campaign": summary.campaign, "seeds": summary.seeds, "end": summary.end.to_string() }),
        );
        let object = json!({
            "campaign": summary,
            "failures": overview.failures.iter().map(Sorted::as_json).collect::<Vec<_>>(),
            "notes": reader.notes,
        });
        output::print(&format!("{object}\n"));
        return Ok(exit::PASSED);
    }
    print_notes(&reader);
    if let Some(summary) = &overview.summary {
        let identity = &summary.campaign.identity;
        let (number, build, plans) = (summary.campaign.number, &identity.build, identity.describe());
        output::print(&format!("campaign {number}, build {build}, {plans}: {}\n", counted(summary.seeds, "seed")));
    }
    match overview.failures.is_empty() {
        true => output::print("no failures\n"),
        false => output::print(&table(&overview.failures)),
    }
    for failure in overview.failures.iter().map(|sorted| &sorted.failure) {
        if let Some(cause) = failure.record.cause.as_ref().filter(|cause| !cause.is_empty()) {
            output::print(&format!("{} needs {}\n", failure.name(), output::text::inline(&cause.join(", "))));
        }
    }
    Ok(exit::PASSED)
}

fn table(failures: &[Sorted]) -> String {
    let mut table = Table::new();
    table.load_preset(presets::NOTHING);
    table.set_header(["status", "class", "seeds", "steps", "shrunk", "failure"]);
    for column in 2..5 {
        table.column_mut(column).expect("the header has six columns").set_cell_alignment(CellAlignment::Right);
    }
    for Sorted { failure, status, count, .. } in failures {
        let record = &failure.record;
        let shrunk = match &record.shrunk {
            None => "-".to_owned(),
            Some(shrunk) if shrunk.trouble.is_some() => "no".to_owned(),
            Some(shrunk) if shrunk.is_done => shrunk.plan_steps.to_string(),
            Some(shrunk) => format!("<={}", shrunk.plan_steps),
        };
        // Campaigns count seeds by fingerprint, and learn the causes of only a few.
        let is_shared =
            failures.iter().filter(|other| other.failure.record.fingerprint == record.fingerprint).count() > 1;
        table.add_row([
            status.as_str().to_owned(),
            record.class.to_string(),
            if is_shared && *count > 0 { format!("<={count}") } else { count.to_string() },
            record.plan_steps.to_string(),
            shrunk,
            failure.name(),
        ]);
    }
    format!("{}\n", table.trim_fmt())
}

fn show(systems: Systems, dir: &Path, name: &str) -> anyhow::Result<u8> {
    let folder = Folder::open(systems, dir)?;
    let mut reader = Reader::read_only();
    let overview = Overview::of(&folder, &mut reader)?;
    print_notes(&reader);
    let Sorted { failure, status, count, .. } = find(&overview.failures, name, dir)?;
    let record = &failure.record;
    output::print(&format!(
        "{}: {} of this campaign; found first in campaign {}\n",
        status.as_str(),
        counted(*count, "seed"),
        record.first_campaign
    ));
    if record.is_unconfirmed {
        output::print("not reproduced: the workers that repeated the run were killed\n");
    }
    match std::fs::read_to_string(failure.folder.join(REPORT)) {
        Ok(report) => output::print_guarded(&report),
        Err(_) => output::print_guarded(&format!(
            "{}: {} seed {}\n  {}\n",
            record.class, record.scenario, record.seed, record.detail
        )),
    }
    let (original, shrunk) = (failure.folder.join(ORIGINAL), failure.folder.join(SHRUNK));
    if failure.shrunk.is_some()
        && let Ok(plan) = std::fs::read_to_string(&shrunk)
    {
        output::print_guarded(&format!("\n{plan}\n"));
    }
    output::print(&format!("{}\n", failure.reproduce()));
    if let (None, Some(plan)) = (&failure.shrunk, &failure.original) {
        let (command, original, shrunk) = (&plan.system.command, called::word(&original), called::word(&shrunk));
        output::print(&format!("Shrink:    {command} shrink {original} -o {shrunk}\n"));
    }
    Ok(exit::PASSED)
}

/// Finds a failure by its directory, its fingerprint, or the beginning of either.
fn find<'a>(failures: &'a [Sorted], name: &str, dir: &Path) -> Result<&'a Sorted, Refused> {
    let name = name.trim_end_matches('/').rsplit_once("failures/").map_or(name, |(_, name)| name).trim_end_matches('/');
    let names = |sorted: &Sorted| [sorted.failure.name(), sorted.failure.record.fingerprint.clone()];
    if let Some(found) = failures.iter().find(|sorted| names(sorted).iter().any(|known| known == name)) {
        return Ok(found);
    }
    let list =
        |failures: &[&Sorted]| failures.iter().map(|sorted| sorted.failure.name()).collect::<Vec<_>>().join(", ");
    let begins = |sorted: &&Sorted| names(sorted).iter().any(|known| known.starts_with(name));
    match failures.iter().filter(begins).collect::<Vec<_>>()[..] {
        // Several plans of one cause are one failure.
        [one, ref more @ ..] if more.iter().all(|it| it.failure.record.label() == one.failure.record.label()) => {
            Ok(one)
        }
        [] if failures.is_empty() => Err(Refused(format!("{} has no failures", dir.display()))),
        [] => Err(Refused(format!(
            "{} has no failure whose name begins with `{name}`; it has {}",
            dir.display(),
            list(&failures.iter().collect::<Vec<_>>())
        ))),
        ref several => Err(Refused(format!("several failures begin with `{name}`: {}", list(several)))),
    }
}

/// The error of a command that cannot write to the corpus.
pub fn unusable(error: anyhow::Error) -> anyhow::Error {
    match error.is::<Refused>() {
        true => error,
        false => Refused(format!(
            "cannot use the corpus: {error:#}\nAll results so far are kept. Remove the cause and run the same command to resume"
        ))
        .into(),
    }
}

/// Prints the problems of files that could not be read.
fn print_notes(reader: &Reader) {
    for note in &reader.notes {
        output::print(&format!("note: {}\n", output::text::inline(note)));
    }
}
