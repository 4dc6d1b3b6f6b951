//! Follows the manual's pages as a reader would, and checks that the commands print what the pages show.
//!
//! A `console` block contains commands, prefixed with `$ `, and their output. The paragraph before a `diff` block names
//! the file to change, and a paragraph that says "save this" names a new file. With `REENACT_WRITE_GUIDES=1`, the tests
//! write the actual output into the pages. If more than its numbers changed, they write the full output, which you can
//! then trim again.

mod output;

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use self::output::{ELLIPSIS, refreshed};
use crate::{documents::repository, read, write};

/// Lets `cargo reenact` start the tested program by its path, as cargo does.
const CARGO: &str = r#"cargo() {
    if [ "$1" != reenact ]; then env -u CARGO_TARGET_DIR cargo "$@"; return; fi
    shift && CARGO_MANIFEST_DIR=. "$(command -v reenact)" "$@"
}"#;

/// The date that `init` and `test` write. With the present one, the runs of a page would differ from day to day.
const DATE: &str = "2026-12-01T23:00:00Z";

/// The examples that a test follows. Each is a whole page, or `PAGE#HEADING` for one of its `##` sections.
const EXAMPLES: &[&str] = &[
    "README.md",
    "docs/campaigns.md",
    "docs/checks.md",
    "docs/clients.md",
    "docs/servers.md#A first system",
    "docs/servers.md#An application with a database",
    "docs/compose.md",
    "docs/fixes.md#Accept known failures",
    "docs/fixes.md#From a failure to a regression test",
    "docs/monitor.md",
    "docs/operator.md",
    "docs/plans.md#Inject a fault from a test",
    "docs/plans.md#Reproduce a bug from a report",
    "docs/plans.md#Wait for a function",
    "docs/rust.md",
    "docs/store.md#Reproduce a TiKV incident",
    "docs/store.md#Run the scenarios",
    "docs/tests.md#Find a flaky test",
    "docs/tests.md#Find a race",
    "docs/tutorial.md",
    "docs/workloads.md",
];

/// A reader's shell, in a new directory.
struct Shell<'a> {
    directory: PathBuf,
    programs: PathBuf,
    variables: &'a [(&'a str, &'a Path)],
    /// The exit status of the last command, for `echo $?`.
    status: i32,
    writes_pages: bool,
}

impl Shell<'_> {
    /// Runs the commands of a block. Returns the block with their present output.
    fn run_all(&mut self, block: &str) -> String {
        let mut text = String::new();
        for part in format!("\n{block}").split("\n$ ").skip(1) {
            let (command, shown) = part.split_once('\n').unwrap_or((part, ""));
            // The output must not depend on the load of the host.
            let output = self.run(&command.replace("reenact shrink ", "reenact shrink --budget 60m "));
            let shows_output = shown.lines().any(|line| line != ELLIPSIS);
            assert!(self.status == 0 || shows_output || self.writes_pages, "`{command}` fails:\n{output}");
            let present = match refreshed(shown, &output) {
                Ok(_) if self.writes_pages && !shows_output => output,
                Ok(present) => present,
                Err(_) if self.writes_pages => output,
                Err(passage) => panic!("`{command}` does not print\n{passage}\nat its place, but:\n{output}"),
            };
            text += &format!("$ {command}\n{present}");
        }
        text
    }

    fn run(&mut self, command: &str) -> String {
        let path = format!("{}:{}", self.programs.display(), std::env::var("PATH").expect("the test needs a `PATH`"));
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("{CARGO}; exec 2>&1; (exit {}); {command}", self.status)]);
        shell.current_dir(&self.directory).env("PATH", path).env("REENACT_DATE", DATE).env("REENACT_PROGRESS", "1h");
        shell.env("REENACT_CACHE", self.directory.with_file_name("cache")).envs(self.variables.iter().copied());
        let output = shell.output().expect("the shell starts");
        self.status = output.status.code().expect("no signal ends the shell");
        let root = self.directory.parent().expect("it has a parent").display().to_string();
        String::from_utf8_lossy(&output.stdout).replace(&root, "/home/you")
    }

    fn apply(&self, name: &str, diff: &str) {
        let without = |sign| diff.lines().filter(move |line| !line.starts_with(sign));
        let side = |sign| without(sign).map(|line| line.get(1..).unwrap_or_default()).collect::<Vec<_>>().join("\n");
        let (before, old) = (read(&self.directory, name), side('+'));
        assert!(before.contains(&old), "{name} lacks:\n{old}");
        write(&self.directory, name, &before.replace(&old, &side('-')));
    }
}

fn follow(example: &str) {
    follow_with(&[example], &[]);
}

/// Follows the examples in one directory, so an example can use the files of an earlier one.
fn follow_with(examples: &[&str], variables: &[(&str, &Path)]) {
    let root = tempfile::tempdir().expect("a temporary directory");
    let (directory, programs) = (root.path().join("work"), root.path().join("bin"));
    [&directory, &programs].into_iter().for_each(|path| fs::create_dir(path).expect("the directory is writable"));
    symlink(env!("CARGO_BIN_EXE_reenact"), programs.join("reenact")).expect("the directory is writable");
    let writes_pages = std::env::var_os("REENACT_WRITE_GUIDES").is_some();
    let mut shell = Shell { directory, programs, variables, status: 0, writes_pages };
    for example in examples {
        follow_in(&mut shell, example);
    }
}

fn follow_in(shell: &mut Shell<'_>, example: &str) {
    assert!(EXAMPLES.contains(&example), "add {example} to `EXAMPLES`");
    let text = text_of(example);
    let mut present = text.clone();
    let parts: Vec<&str> = text.split("```").collect();
    for pair in parts.as_chunks::<2>().0 {
        let paragraph = pair[0].trim_end().rsplit("\n\n").next().unwrap_or_default().replace('\n', " ");
        let name = || paragraph.rsplit('`').nth(1).expect("the paragraph names a file");
        match pair[1].split_once('\n').expect("a block has lines") {
            ("console", block) => present = present.replacen(block, &shell.run_all(block), 1),
            ("diff", block) => shell.apply(name(), block),
            (_, block) if paragraph.to_lowercase().contains("save this") => write(&shell.directory, name(), block),
            _ => {}
        }
    }
    if shell.writes_pages {
        // Another test may have rewritten another section meanwhile.
        let page = page_of(example);
        write(repository(), page, &read(repository(), page).replacen(&text, &present, 1));
    }
}

fn page_of(example: &str) -> &str {
    example.split_once('#').map_or(example, |(page, _)| page)
}

fn text_of(example: &str) -> String {
    let text = read(repository(), page_of(example));
    let Some((_, heading)) = example.split_once('#') else { return text };
    let section = text.split("\n## ").find(|section| section.lines().next() == Some(heading));
    section.unwrap_or_else(|| panic!("{example} is missing")).to_owned()
}

/// The lines of output in the console blocks of an example.
fn shown_lines(example: &str) -> Vec<String> {
    let text = text_of(example);
    let lines = text.split("```").filter_map(|block| block.strip_prefix("console\n")).flat_map(str::lines);
    lines.filter(|line| !line.is_empty() && !line.starts_with("$ ")).map(str::to_owned).collect()
}

#[test]
fn a_test_follows_each_console_block_and_few_lines_are_cut() {
    let count_blocks = |text: &str| text.matches("```console\n").count();
    for directory in ["", "docs/"] {
        let files = fs::read_dir(repository().join(directory)).expect("the directory exists");
        let names = files.map(|file| format!("{directory}{}", file.expect("it is readable").file_name().display()));
        for page in names.filter(|name| name.ends_with(".md")) {
            let examples = EXAMPLES.iter().filter(|example| page_of(example) == page);
            let followed: usize = examples.map(|example| count_blocks(&text_of(example))).sum();
            assert_eq!(followed, count_blocks(&read(repository(), &page)), "add the examples of {page} to `EXAMPLES`");
        }
    }
    let lines: Vec<String> = EXAMPLES.iter().copied().flat_map(shown_lines).collect();
    let cut = lines.iter().filter(|line| line.contains(ELLIPSIS)).count();
    assert!(5 * cut <= lines.len(), "{cut} of {} lines of output have an ellipsis", lines.len());
}

#[test]
#[ignore = "slow: it needs Python"]
fn the_tutorial_goes_from_init_to_a_confirmed_fix() {
    follow("docs/tutorial.md");
}

#[test]
#[ignore = "slow: it needs redis"]
fn the_guide_for_clients_prints_what_it_shows() {
    follow("docs/clients.md");
}

#[test]
#[ignore = "slow: it needs redis"]
fn the_guide_for_workloads_prints_what_it_shows() {
    follow("docs/workloads.md");
}

#[test]
#[ignore = "slow: it needs redis"]
fn the_readme_prints_what_it_shows() {
    follow("README.md");
}

#[test]
#[ignore = "slow: it shrinks a failure"]
fn the_guide_for_the_store_prints_what_it_shows() {
    follow("docs/store.md#Run the scenarios");
}

#[test]
fn the_guide_for_an_incident_prints_what_it_shows() {
    follow("docs/store.md#Reproduce a TiKV incident");
}

#[test]
#[ignore = "slow: it needs servers"]
fn the_guide_for_clusters_prints_what_it_shows() {
    follow_with(&["docs/servers.md#A first system", "docs/fixes.md#Accept known failures"], &[]);
}

#[test]
#[ignore = "slow: it needs redis"]
fn the_guide_for_compose_files_prints_what_it_shows() {
    // `make-image` would need minutes and a network, so this image has the same programs from the host.
    let [image, cache] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let mut save = Command::new("sh");
    save.arg(repository().join("sim/installed/tests/programs/save-image.sh")).current_dir(image.path());
    save.args(["debian-redis", "0", "/bin/sh", "/usr/bin/redis-server", "/usr/bin/redis-cli"]);
    assert!(save.status().expect("the shell starts").success());
    // The page shows nothing of the failure's explanation.
    let unexplained = ("REENACT_SKIP_EXPLANATIONS", Path::new("1"));
    follow_with(
        &["docs/compose.md"],
        &[("REENACT_IMAGES", image.path()), ("REENACT_CACHE", cache.path()), unexplained],
    );
}

#[test]
#[ignore = "night: it shrinks a failure of PostgreSQL, and confirms its fix"]
fn the_shop_goes_from_its_failure_to_a_confirmed_fix() {
    follow("docs/fixes.md#From a failure to a regression test");
}

#[test]
#[ignore = "slow: it needs pytest"]
fn a_flaky_test_goes_from_its_failure_to_a_confirmed_fix() {
    follow("docs/tests.md#Find a flaky test");
}

#[test]
#[ignore = "slow: it builds tokio, and searches for the failure"]
fn a_cargo_project_keeps_its_failure_as_a_test() {
    // This workspace has already downloaded the dependencies.
    follow_with(&["docs/rust.md"], &[("CARGO_NET_OFFLINE", Path::new("true")), ("CLONE", repository())]);
}

#[test]
#[ignore = "slow: it needs Python"]
fn the_guide_for_monitors_prints_what_it_shows() {
    follow("docs/monitor.md");
}

#[test]
fn a_race_shrinks_to_its_line() {
    follow("docs/tests.md#Find a race");
}

#[test]
#[ignore = "slow: it needs redis"]
fn the_guide_for_campaigns_prints_what_it_shows() {
    follow("docs/campaigns.md");
}

#[test]
#[ignore = "slow: it needs etcd"]
fn the_guide_for_functions_prints_what_it_shows() {
    follow("docs/plans.md#Wait for a function");
}

#[test]
#[ignore = "slow: it needs redis"]
fn the_guide_for_operations_prints_what_it_shows() {
    follow("docs/operator.md");
}

#[test]
#[ignore = "slow: it needs redis"]
fn the_guide_for_states_prints_what_it_shows() {
    follow("docs/checks.md");
}

#[test]
#[ignore = "slow: it needs PostgreSQL"]
fn the_guide_for_applications_prints_what_it_shows() {
    follow("docs/servers.md#An application with a database");
}

#[test]
#[ignore = "slow: it needs redis"]
fn the_guide_for_bug_reports_prints_what_it_shows() {
    follow("docs/plans.md#Reproduce a bug from a report");
}

#[test]
#[ignore = "slow: it needs redis and pytest"]
fn the_guide_for_faults_from_a_test_prints_what_it_shows() {
    follow("docs/plans.md#Inject a fault from a test");
}
