//! The rules for single source files that neither rustfmt nor clippy can check.

use crate::finding::Finding;
use crate::tokens::{Kind, Token, comments, tokens};
use crate::workspace::{File, Workspace};

const LINES_MAX: usize = 600;

const COLUMNS_MAX: usize = 120;

/// Comments with these openings hide their subject, and have to be read twice.
const VAGUE_OPENINGS: [&str; 9] =
    ["What ", "Who ", "Whoever ", "Whose ", "Nobody ", "Somebody ", "So many ", "So much ", "One that "];

/// Names of files and folders that could stand for any contents.
const VAGUE_NAMES: [&str; 8] = ["util", "utils", "common", "helper", "helpers", "type", "types", "misc"];

/// The files that may have global state: programs, and code that changes the whole process, such as
/// the panic hook. `redraw.rs` has state for each thread, and a run has a thread of its own. `once.rs` and
/// `sharing.rs` keep results that are the same whichever run has made them.
const GLOBAL_STATE: &[&str] = &[
    "sim/cluster/src/test.rs",
    // Each of these parts is a program of its own.
    "sim/processes/src/part/",
    "sim/nodes/src/cluster/system.rs",
    "sim/nodes/src/cluster/unserved.rs",
    "sim/nodes/src/allocator.rs",
    "sim/nodes/src/fork.rs",
    "sim/reenact/src/any_fact.rs",
    "failpoints/src/watch.rs",
    "scenarios/store/src/forks.rs",
    "sim/installed/src/run/once.rs",
    "sim/installed/src/run/test/sharing.rs",
    "ci/",
    "sim/harness/src/notices.rs",
    "sim/harness/src/pool/activity.rs",
    "sim/harness/src/pool/auxiliary_runs.rs",
    "sim/harness/src/pool/disks.rs",
    "sim/harness/src/pool/interrupt.rs",
    "sim/harness/src/pool/worker/fork.rs",
    "sim/harness/src/pool/worker/layout.rs",
    "sim/seeds/src/redraw.rs",
    // These belong to one simulated process, and assembly code must be able to find them.
    "sim/shim/src/counter/copy.rs",
    "sim/shim/src/counter/scratch.rs",
    "sim/shim/src/frames.rs",
    "sim/nodes/src/entropy.rs",
    "sim/nodes/src/entropy/",
    // These answer calls that have no argument for a run, such as `malloc`, `clock_gettime` and signal handlers.
    "sim/nodes/src/clock/std_time.rs",
    "sim/nodes/src/executor.rs",
    "sim/nodes/src/heap.rs",
    "sim/nodes/src/lock.rs",
    "sim/nodes/src/task.rs",
    "sim/nodes/src/task/spans.rs",
    "sim/nodes/src/world/watched.rs",
    "sim/nodes/src/panics.rs",
];

/// Lexing is slow, so each rule that needs tokens first looks for its words in the text.
pub fn check(workspace: &Workspace) -> Vec<Finding> {
    let rules: [fn(&File) -> Vec<Finding>; 7] =
        [head_comment, openings, columns, length, names, ignored_tests, global_state];
    workspace.rust_files().flat_map(|file| rules.into_iter().flat_map(move |rule| rule(file))).collect()
}

fn head_comment(file: &File) -> Vec<Finding> {
    let first = file.text.lines().find(|line| !line.trim().is_empty()).unwrap_or("");
    if first.strip_prefix("//!").is_some_and(|text| !text.trim().is_empty()) {
        return Vec::new();
    }
    let remedy = "begin the file with a `//!` comment that says what the file does, then why";
    vec![Finding::new(file, 1, "no head comment", remedy)]
}

/// Checks the beginning of each comment, and of each paragraph in it.
fn openings(file: &File) -> Vec<Finding> {
    let mut findings = Vec::new();
    if !file.text.lines().any(|line| line.contains('/') && VAGUE_OPENINGS.iter().any(|it| line.contains(it))) {
        return findings;
    }
    for (first_line, comment) in comments(&file.text) {
        let mut begins_paragraph = true;
        for (offset, line) in comment.lines().enumerate() {
            let text = line.trim_start().trim_start_matches(['/', '!', '*']).trim_start();
            if begins_paragraph && let Some(opening) = VAGUE_OPENINGS.iter().find(|it| text.starts_with(**it)) {
                let problem = format!("a comment begins with `{}`", opening.trim_end());
                findings.push(Finding::new(file, first_line + offset, problem, "name the component as the subject"));
            }
            begins_paragraph = text.is_empty();
        }
    }
    findings
}

/// Checks the width of comments, because rustfmt leaves them as they are. Tables need long lines.
fn columns(file: &File) -> Vec<Finding> {
    let is_wide = |line: &str| {
        let text = line.trim_start().strip_prefix("//").map(|text| text.trim_start_matches(['/', '!', ' ']));
        text.is_some_and(|text| !text.starts_with('|')) && line.chars().count() > COLUMNS_MAX
    };
    let found = file.text.lines().enumerate().filter(|(_, line)| is_wide(line));
    let problem = || format!("a comment has more than {COLUMNS_MAX} columns");
    found.map(|(index, _)| Finding::new(file, index + 1, problem(), "break the line earlier")).collect()
}

fn length(file: &File) -> Vec<Finding> {
    let lines = file.text.lines().count();
    if lines <= LINES_MAX {
        return Vec::new();
    }
    let remedy = "split the file into modules: `foo.rs` and files in `foo/`";
    vec![Finding::new(file, lines, format!("{lines} lines, more than {LINES_MAX}"), remedy)]
}

fn names(file: &File) -> Vec<Finding> {
    let segments = file.path.trim_end_matches(".rs").split('/');
    let finding = |segment| {
        let problem = format!("the name `{segment}` does not tell the contents");
        Finding::new(file, 1, problem, "name the module after its purpose")
    };
    segments.filter(|segment| VAGUE_NAMES.contains(segment)).map(finding).collect()
}

/// CI and the night together run all ignored tests, so the reason must say to which of them a test belongs.
fn ignored_tests(file: &File) -> Vec<Finding> {
    if !file.text.contains("[ignore") {
        return Vec::new();
    }
    let tokens = tokens(&file.text);
    let ignore = [Kind::Punctuation('#'), Kind::Punctuation('['), Kind::Ident("ignore")];
    let has_tier = |reason: &str| reason.starts_with("slow: ") || reason.starts_with("night: ");
    let is_slow = |token: &Token<'_>| matches!(token.kind, Kind::Literal(reason) if has_tier(reason));
    let is_ignored = |window: &&[Token<'_>]| window[..3].iter().map(|token| &token.kind).eq(&ignore);
    let found = tokens.windows(5).filter(is_ignored).filter(|window| !is_slow(&window[4]));
    let remedy = "repair the test or delete it; a slow one needs a reason that begins with `slow: ` or `night: `";
    found.map(|window| Finding::new(file, window[0].line, "an ignored test", remedy)).collect()
}

/// Reports each `thread_local!`, and each `static` whose value can change.
fn global_state(file: &File) -> Vec<Finding> {
    if file.path.contains("/tests/") || GLOBAL_STATE.iter().any(|place| file.path.starts_with(place)) {
        return Vec::new();
    }
    if !file.text.contains("thread_local") && !file.text.replace("'static", "").contains("static") {
        return Vec::new();
    }
    let tokens = tokens(&file.text);
    let is_found = |at: usize| match tokens[at].kind {
        Kind::Ident("thread_local") => true,
        Kind::Ident("static") if at == 0 || tokens[at - 1].kind != Kind::Punctuation('\'') => {
            let ends_type = |token: &&Token<'_>| matches!(token.kind, Kind::Punctuation('=' | ';' | '{'));
            tokens[at + 1..].iter().take_while(|token| !ends_type(token)).any(|token| is_mutable(&token.kind))
        }
        _ => false,
    };
    let remedy = "move it into a struct that belongs to one run, so that no run affects another";
    let found = (0..tokens.len()).filter(|at| is_found(*at));
    found.map(|at| Finding::new(file, tokens[at].line, "global mutable state", remedy)).collect()
}

/// Whether a token in the declaration of a `static` shows that its value can change.
fn is_mutable(kind: &Kind<'_>) -> bool {
    let Kind::Ident(name) = kind else { return false };
    name.starts_with("Atomic")
        || matches!(*name, "mut" | "Mutex" | "RwLock" | "Condvar" | "Once" | "OnceLock" | "LazyLock")
        || matches!(*name, "Cell" | "RefCell" | "UnsafeCell" | "OnceCell" | "LazyCell")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(path: &str, text: &str) -> Vec<(usize, String)> {
        check(&Workspace::of(&[(path, text)])).into_iter().map(|finding| (finding.line, finding.problem)).collect()
    }

    #[test]
    fn correct_files_have_no_findings() {
        let text = "//! The engine.\n// static mut A in a comment\nconst NOTE: &str = \"static mut A\";\n";
        assert_eq!(problems("node/src/engine.rs", text), []);
        let text = "//! The engine writes\n//! What a client sends.\nlet a = \"// What \"; // Whatever.";
        assert_eq!(problems("node/src/engine.rs", text), []);
        let long = format!("//! Long.\n{}", "// x\n".repeat(LINES_MAX - 1));
        assert_eq!(problems("node/src/engine/types_of_tables.rs", &long), []);
        assert_eq!(
            problems("sim/nodes/tests/world.rs", "//! Tests.\nstatic DROPS: AtomicU64 = AtomicU64::new(0);"),
            []
        );
        let statics = "//! A.\nstatic NAMES: &[&str] = &[];\nfn a(b: &'static Mutex<u8>) -> &'static str { \"\" }";
        assert_eq!(problems("node/src/a.rs", statics), []);
    }

    #[test]
    fn each_rule_reports_its_problem() {
        let long = format!("//! Long.\n{}", "// x\n".repeat(LINES_MAX));
        let wide = format!("//! | {} |\n//! {}", "x".repeat(COLUMNS_MAX), "x".repeat(COLUMNS_MAX));
        let cases = [
            ("node/src/a.rs", "use x;\n//! Late.", 1, "no head comment"),
            ("node/src/a.rs", "//!\nuse x;", 1, "no head comment"),
            ("node/src/a.rs", "", 1, "no head comment"),
            ("node/src/a.rs", "//! What it does.", 1, "a comment begins with `What`"),
            ("node/src/a.rs", "//! A.\n//!\n//! So many regions.", 3, "a comment begins with `So many`"),
            ("node/src/a.rs", "//! A.\na(); // Nobody waits.", 2, "a comment begins with `Nobody`"),
            ("node/src/a.rs", &*wide, 2, "a comment has more than 120 columns"),
            ("node/src/a.rs", &*long, 601, "601 lines, more than 600"),
            ("node/src/utils.rs", "//! A.", 1, "the name `utils` does not tell the contents"),
            ("node/src/common/a.rs", "//! A.", 1, "the name `common` does not tell the contents"),
            ("node/src/a.rs", "//! A.\n#[test]\n#[ignore = \"flaky\"]\nfn a() {}", 3, "an ignored test"),
            ("sim/nodes/src/a.rs", "//! A.\nstatic A: AtomicU8 = AtomicU8::new(0);", 2, "global mutable state"),
            ("sim/nodes/src/a.rs", "//! A.\npub static A: LazyLock<u8> = LazyLock::new(f);", 2, "global mutable state"),
            ("sim/nodes/src/a.rs", "//! A.\nthread_local! {}", 2, "global mutable state"),
        ];
        for (path, text, line, problem) in cases {
            assert_eq!(problems(path, text), [(line, problem.to_owned())], "{path}");
        }
    }
}
