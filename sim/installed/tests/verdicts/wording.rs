//! Contains everything in these tests that depends on Reenact's message text, so that rewording a message changes only
//! this module.
//!
//! This file tests the human-readable output: its layout, its hints, and the fixes that its errors suggest.

mod phrases;

use std::{
    fs,
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
};

use serde_json::Value;

pub use self::phrases::*;
use crate::{
    command_line::{Folder as OnGitHub, IDLE, assert_contains},
    compilers::{built, coverage},
    containers,
    folder::{CLIENT, Folder, SERVER, one_line},
    functions, image,
    outcome::{Sign::Says, expect},
    progress::BUSY,
    promises::CLOCK,
    reports, workloads,
};

pub fn totals_with_known(runs: usize, known: usize) -> String {
    format!("{runs} runs: {} pass, {known} known", runs - known)
}

pub fn idle_kill(step: u8) -> String {
    format!("step {step} (`kill`) did nothing")
}

/// Demands a status and some texts from a command without `--json`.
#[track_caller]
fn shows(output: (i32, String), status: i32, texts: &[&str]) {
    expect(output, status, &Vec::from_iter(texts.iter().copied().map(Says)));
}

/// Replays a plan with the explanation of its failure. Returns the status, and the output on one line.
fn explain(folder: &Folder, system: &str, steps: &str) -> (i32, String) {
    folder.write_plan(system, steps);
    let (status, text) = folder.run(&["replay", "plan.toml"]);
    (status, one_line(&text))
}

#[test]
fn a_wrong_file_gets_the_remedy() {
    let folder = OnGitHub::new(IDLE);
    folder.write("plan.toml", &folder.run("plan system.toml --seed 1", 0));
    folder.write("empty.toml", "");
    fs::write(folder.0.path().join("latin.toml"), b"# caf\xe9\n").expect("the folder is writable");
    for (arguments, message) in [
        ("run empty.toml", "empty.toml:1:1: the system file needs `node`"),
        ("run latin.toml", "latin.toml:1: the file is not valid UTF-8"),
        ("fuzz MISSING.TOML", "cannot read the system file MISSING.TOML: no such file"),
        ("run plan.toml", "replay plan.toml`"),
        ("replay system.toml", "run system.toml` tests it"),
        ("run system.toml system.toml", "a second system file"),
    ] {
        assert_contains(&folder.run(arguments, 2), &[message]);
    }
}

#[test]
fn a_mistake_of_the_set_up_is_shown_once_and_is_never_known() {
    let folder = OnGitHub::new(&format!("{}known = ['*']\n", IDLE.replace("sleep infinity", "no-such-program")));
    let text = folder.run("run system.toml --seeds 1..3", 3);
    assert_contains(&text, &["no-such-program", "1 run: 1 without a verdict", "the other seeds were not tried"]);
    assert!(text.matches("\nno verdict: ").count() == 1 && !text.contains("Shrink:"), "{text}");
    assert!(!text.contains("Reenact") && !text.contains("harness"), "{text}");
    assert_contains(&folder.run("fuzz system.toml --seeds 1..2", 3), &["no-such-program"]);
}

#[test]
fn a_failed_recording_run_has_no_scenario_and_no_seed() {
    let text = OnGitHub::new("[node.db]\ncommand = 'no-such-program'\n").run("run system.toml --seeds 2..3", 3);
    assert_contains(&text, &["\n recording run ", "\nno verdict: recording run\n"]);
    assert!(!text.contains("hand-written ") && !text.contains("seed 0"), "{text}");
}

#[test]
fn text_of_users_never_begins_a_line() {
    let words = "word ".repeat(15);
    let script = format!(
        r"printf 'a\n::error::MARK\r::error::MARK \033[31m ##[error]MARK\n'; echo {words} MARK MARK MARK MARK MARK"
    );
    let folder = OnGitHub::new(
        "[node.db]\ncommand = \"\"\"\n: '\n::error::MARK\n'; sleep 3; sh /here/say.sh; exit 7\"\"\"\n[run]\ntime = '5s'\nfaults = ['clock']\n",
    );
    folder.write("say.sh", &script);
    let mut texts = vec![
        folder.run("run system.toml --seed 1 --out out --junit run.xml", 1),
        folder.run("replay --as-recorded out/faults-1.toml --log info", 0),
        folder.run("shrink out/faults-1.toml --budget 1s", 0),
        folder.run("fuzz system.toml --seeds 1 --no-shrink --junit fuzz.xml", 1),
        folder.run("corpus show programs system.toml", 0),
    ];
    texts.extend(["summary.md", "run.xml", "fuzz.xml", "out/faults-1.txt"].map(|name| folder.read(name)));
    for text in texts {
        assert!(text.contains("MARK") && !text.contains(['\r', '\u{1b}']) && !text.contains("##["), "{text}");
        for line in text.replace("%0A", "\n").lines().map(str::trim_start) {
            assert!(!["::error::", "MARK", "word"].iter().any(|word| line.starts_with(word)), "{line} in:\n{text}");
        }
    }
}

#[test]
fn commands_show_the_summary_of_the_system() {
    let folder = OnGitHub::new(IDLE);
    let summary =
        |arguments| folder.json(arguments, 0)["summary"][0].as_str().expect("the summary has a line").to_owned();
    let line = summary("run system.toml --seed 1");
    assert_eq!(summary("fuzz system.toml --seeds 1"), line);
    folder.write("plan.toml", &folder.run("plan system.toml --seed 1", 0));
    for arguments in ["run system.toml --seed 1 -v", "fuzz system.toml --seeds 1 -v", "replay plan.toml"] {
        assert_contains(&folder.run(arguments, 0), &[&line]);
    }
    assert_eq!(folder.read("summary.md").matches(&line).count(), 4);
}

#[test]
fn coverage_names_the_libraries_that_it_leaves_out() {
    let source = "int pause(void); int main(void) { return pause(); } void __repair(void) {}";
    let folder = built(("server.c", source), "cc", &["-Wl,--no-as-needed", "-l:libresolv.so.2"]);
    let hint = "These libraries are left out: libresolv. To add one, use `--library 'libresolv*'`.";
    shows(coverage(&folder, &["--matching", "__rep*"]), 0, &[hint, "a part of the language's runtime: __repair"]);
    let (_, text) = coverage(&folder, &["--library", "libresolv*"]);
    assert!(text.contains("/libresolv.so.2: ") && !text.contains("These libraries"), "{text}");
}

#[test]
#[ignore = "night: it runs 56 plans"]
fn compare_names_the_costs_of_another_setting() {
    let folder = Folder::with_server("log");
    let system = fs::read_to_string(folder.path("system.toml")).expect("the file was written") + "faults = ['kill']\n";
    for (name, arguments) in [("synced", "log"), ("same", "other-log"), ("lazy", "log --lazy")] {
        let system = system.replace("serve log", &format!("serve {arguments}"));
        fs::write(folder.path(&format!("{name}.toml")), system).expect("the folder is writable");
    }
    let (status, text) = folder.run(&["compare", "synced.toml", "same.toml", "--seeds", "1..14"]);
    assert!(status == 0 && text.contains("14 plans: no cost has grown by more than 5 %"), "{text}");
    for cost in ["messages", "disk syncs", "written bytes", "system calls", "waiting time of clients"] {
        assert!(text.contains(&format!("\n {cost} ")), "no {cost}: {text}");
    }
    let (status, text) = folder.run(&["compare", "lazy.toml", "synced.toml", "--seeds", "1..14"]);
    let grown: Vec<&str> = text.lines().filter(|line| line.ends_with("grown")).collect();
    assert!(status == 1 && grown.len() == 2, "{text}");
    assert!(grown[0].starts_with(" disk syncs ") && grown[1].starts_with(" waiting time of clients "), "{text}");
    assert!(text.contains("lazy.toml  synced.toml"), "{text}");
}

#[test]
fn compare_refuses_files_that_have_no_common_faults() {
    let folder = Folder::with_server("log");
    let system = fs::read_to_string(folder.path("system.toml")).expect("the file was written");
    fs::write(folder.path("other.toml"), system.replace("node.db", "node.dc")).expect("the folder is writable");
    fs::write(folder.path("broken.toml"), system.replace("command", "comand")).expect("the folder is writable");
    fs::write(folder.path("empty.toml"), "").expect("the folder is writable");
    let (_, plan) = folder.run(&["plan", "system.toml", "--seed", "1"]);
    fs::write(folder.path("plan.toml"), plan).expect("the folder is writable");
    for (arguments, message) in [
        (&["system.toml", "other.toml"][..], "system.toml has the machine `db`, and other.toml does not"),
        (&["system.toml"], "name the system file to compare with system.toml behind it"),
        (&["system.toml", "faults"], "compare with system.toml behind it, not faults"),
        (&["system.toml", "empty.toml"], "empty.toml:1:1: the system file "),
        (&["system.toml", "missing.toml"], "cannot read the system file missing.toml: no such file"),
        (&["missing.toml", "system.toml"], "cannot read the system file missing.toml: no such file"),
        (&["plan.toml", "system.toml"], "plan.toml is a plan; name the system file that it was made from"),
        (&["system.toml", "plan.toml"], "plan.toml is a plan; name the system file that it was made from"),
        (&["broken.toml", "system.toml"], "broken.toml:2:1: unknown key `comand`"),
        (&["system.toml", "."], ". is a directory; name a system file in it"),
        (&["missing", "system.toml"], "cannot find the earlier build missing"),
        (&[], "name two system files"),
    ] {
        let (status, text) = folder.run(&[&["compare"], arguments].concat());
        assert!(status == 2 && text.contains(message), "{arguments:?} gives status {status}: {text}");
    }
}

#[test]
fn a_wrong_service_gets_its_remedy() {
    let folder = image::folder(&[("/usr/share/db/a", 0o644, [0; 2], "")]);
    let with = |keys: &str| format!("services:\n  db:\n    image: target/db.tar\n    {keys}{}", containers::SHORT);
    let writes = "echo x >/usr/share/db/b || exit 1";
    for (text, status, message) in [
        (containers::script(writes, "user: root"), 3, "make a volume of the folder"),
        (containers::script(writes, "user: root, volumes: [/usr/share/db]"), 0, ""),
        (with("entrypoint: absent"), 3, "its image lacks this program"),
        (with("user: absent"), 3, "its image has no user `absent`"),
        (with("entrypoint: sleep 0"), 3, "nothing is left to test"),
        (with("depends_on: [db]"), 2, "compose.yaml:4:5: "),
        (with("volumes: ['/var/run/docker.sock:/a']"), 2, "compose.yaml:4:15: "),
        ("services: {db: {image: a}}\nx-renact: {}".to_owned(), 2, "did you mean `x-reenact`"),
        (with("x-reenact: {hold: all}"), 2, "compose.yaml:4:17: unknown key `hold`"),
        ("services: {db: {image: 'absent:1'}}".to_owned(), 2, "docker pull --platform linux/amd64 absent:1"),
        ("services: {db: {build: .}}".to_owned(), 2, "docker compose --file compose.yaml build"),
    ] {
        expect(folder.compose(&text, ""), status, &[Says(message)]);
    }
}

const POWER_LOSS: &str = "{ at = '2.5s', do = 'power-loss', node = 'db', disk = 'posix' }";

fn with_keys(switch: &str) -> String {
    format!(
        "[node.db]\ncommand = '/here/keeper serve log --{switch}'\n[client]\nwrite = './keeper set db $KEY $VALUE'\n\
         read = './keeper get db $KEY'\nkeys = 8\nevery = '100ms'\n[run]\ntime = '3s'\n"
    )
}

#[test]
fn a_lost_write_names_the_change_of_the_file_that_had_to_be_lost() {
    let (status, text) = explain(&Folder::new("").explaining(), &with_keys("lazy"), POWER_LOSS);
    assert_eq!(status, 1, "{text}");
    for wanted in
        ["unsynced writes on db whose loss at 2.500s reproduces this (1 of", "of /log", "reproduces the failure: ext4"]
    {
        assert!(text.contains(wanted), "`{wanted}` is missing: {text}");
    }
}

#[test]
fn a_failure_of_every_restart_blames_no_disk() {
    let (status, text) = explain(&Folder::new("").explaining(), &with_keys("loses"), POWER_LOSS);
    assert!(status == 1 && text.contains("no unsynced write needs to be lost"), "{text}");
}

#[test]
fn the_page_shows_the_operations_on_the_key_with_their_questions_and_messages() {
    let folder = Folder::new("");
    folder.write_plan(&with_keys("loses"), "{ at = '2.5s', do = 'kill', node = 'db', down = '100ms' }");
    let (status, sentence) = folder.run(&["report", "plan.toml"]);
    assert_eq!(status, 0, "{sentence}");
    let key = sentence.split('"').nth(1).expect("the sentence names the key");
    let page = std::fs::read_to_string(folder.path("plan.html")).expect("the page was written");
    let shown_first = |list: &str| -> Vec<String> {
        let (_, rest) = page.split_once(&format!("\"{list}\":")).expect("the page has its data");
        let list = serde_json::Deserializer::from_str(rest).into_iter::<Vec<Value>>().next();
        let list = list.expect("a list follows").expect("it is JSON").into_iter();
        list.filter(|item| item["matters"] == true).filter_map(|item| Some(item["text"].as_str()?.to_owned())).collect()
    };
    let moments = shown_first("moments");
    let answers: Vec<&String> = moments.iter().filter(|text| text.contains("gets ")).collect();
    assert!(answers.iter().any(|text| text.starts_with("writes ")), "{moments:#?}");
    assert!(answers.iter().all(|text| text.contains(&format!("\"{key}\", and gets "))), "{key}: {moments:#?}");
    let messages = shown_first("messages");
    let requests: Vec<&String> = messages.iter().filter(|text| text.contains("et\\t")).collect();
    assert!(requests.iter().any(|text| text.contains("set\\t")), "{messages:#?}");
    assert!(requests.iter().all(|text| text.contains(&format!("et\\t{key}"))), "{key}: {messages:#?}");
}

#[test]
fn a_pattern_without_a_function_is_an_error_with_advice() {
    let folder = functions::with_store(&["-g"]);
    for (pattern, advice) in [
        ("clearLog", "did you mean `clear_log`"),
        ("position_of", "the compiler has inlined `position_of`"),
        ("nothing_like_that", "such a function; `list functions` shows"),
    ] {
        let steps = format!("{{ at = '0.3s', do = 'pause', node = 'db' }}, {}", functions::at(pattern, "do = 'mark'"));
        folder.expect(&functions::system("mended"), &steps, 3, Says(advice));
    }
    folder.expect(
        &functions::system(""),
        "{ on = { fact = 'enters' }, within = '1s', do = 'hold' }",
        2,
        Says("needs `function`"),
    );
    folder.expect(
        &functions::system(""),
        &[functions::RACE; 65].join(", "),
        2,
        Says("at most 64 steps can wait for a function"),
    );
}

#[test]
fn coverage_refuses_what_it_cannot_measure() {
    let coverage = |system: &str, more: &[&str]| {
        let (status, text) = Folder::new(system).run(&[&["coverage", "system.toml", "--seeds", "1"], more].concat());
        (status, one_line(&text))
    };
    let calm = "[run]\ntime = '1s'\nfaults = []\n";
    for (found, status, text) in [
        (coverage(&format!("[node.db]\ncommand = 'sleep 99'\n{calm}"), &[]), 3, "no compiled program"),
        (coverage(&format!("[node.db]\ncommand = '/none'\n{calm}"), &[]), 3, "no run has a verdict"),
        (coverage(&format!("{SERVER}{CLIENT}"), &["compact"]), 2, "there is no scenario `compact`"),
    ] {
        assert!(found.0 == status && found.1.contains(text), "{found:?}");
    }
}

#[test]
fn a_green_run_says_what_it_has_covered() {
    let folder = Folder::new(&format!("{SERVER}{CLIENT}faults = ['kill']\n"));
    let mut command = crate::tested::command();
    command.args(["run", "system.toml", "--seeds", "1..2", "--no-cache"]).current_dir(folder.root());
    let (status, text) = Folder::finish(&mut command);
    let wanted = [
        " crash points, and ",
        " of 6 combinations of system state (such as a machine being down) and activity; run more seeds to cover the rest",
    ];
    shows((status, one_line(&text)), 0, &wanted);
}

#[test]
fn a_report_shows_the_events_of_its_key_and_a_way_into_the_run() {
    let server = "[node.db]\ncommand = '/here/keeper serve log --loses'";
    let client = "[client]\nwrite = '/here/keeper set db $KEY $VALUE'\ndump = '/here/keeper dump db'";
    let folder = Folder::new(&format!("{server}\n{client}\n[run]\ntime = '2s'\nfaults = ['kill']"));
    let (status, text) = folder.run(&["run", "system.toml", "--seed", "1", "-v"]);
    let line = text.lines().find_map(|line| line.strip_prefix("Look:")).expect(&text);
    let words: Vec<&str> = line.split_whitespace().skip_while(|word| *word != "enter").collect();
    shows((status, one_line(&text)), 1, &["what happened to the value", "client sends it", "it prints an entry for"]);
    shows(folder.run(&[&words[..], &["-c", "echo in $NODE"]].concat()), 0, &["in db"]);
}

#[test]
fn mistakes_in_the_tables_name_their_place() {
    for (table, text) in [
        ("[admin.a]\ncomand = 'x'", "did you mean `command`"),
        ("[admin]\na = 'x'", "`[admin.compact]`"),
        ("[admin.faults]\ncommand = 'x'", "has a meaning already"),
        ("[admin.'../a']\ncommand = 'x'", "letters, digits"),
        ("[admin.a]\nsteps = []", "needs a step"),
        ("[admin.a]\nsteps = [{ do = 'loose' }]", "did you mean `lose`"),
        ("[admin.a]\nsteps = [{ do = 'stop', node = 'bd' }]", "unknown node `bd`"),
        ("[admin.a]\nsteps = [{ do = 'admin', name = 'a' }]", "earlier admin table"),
        ("[invariant.a]\ncommand = 'x'\nholds = 'never-fails'", "did you mean `never-falls`"),
        ("[invariant.a]\ncommand = 'x'\nevery = '0s'", "the least is 10ms"),
        ("[choices]\nA = []", "a value to choose"),
        ("count = [1, 0]", "at least one machine"),
        ("count = [1, 70]", "with another value of `count`"),
        ("spare = true", "none would start"),
    ] {
        let (status, found) = Folder::new(&format!("{SERVER}{table}\n")).run(&["run", "system.toml"]);
        assert!(status == 2 && found.contains(text) && found.contains("system.toml:"), "{table}: {found}");
    }
}

#[test]
fn progress_names_the_phase_and_the_program_and_a_signal_ends_each_phase() {
    for (more, phase) in [("", "a recording run is in the faults"), ("faults = []\n", "seed 3 is in the faults")] {
        let folder = Folder::new(&format!("{BUSY}{more}without = ['early-ends']\n"));
        let mut command = folder.command(&["run", "system.toml", "--seed", "3", "--run-timeout", "1h"]);
        command.env("REENACT_PROGRESS", "200ms").stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("the program starts");
        let mut lines = BufReader::new(child.stderr.take().expect("it is a pipe")).lines().map_while(Result::ok);
        let line = lines.find(|line| line.contains("busiest is `dd` on `db`")).expect("a line names the program");
        assert!(line.contains(phase) && line.contains("s of simulated time"), "{line}");
        Command::new("kill").args(["-INT", &child.id().to_string()]).status().expect("the test needs `kill`");
        lines.for_each(drop);
        assert_eq!(child.wait().expect("the program was started").code(), Some(130));
    }
}

#[test]
fn a_passing_run_prints_its_result_and_what_it_has_not_checked() {
    let folder =
        Folder::new("[node.db]\ncommand = 'exec sleep 1d'\n[run]\ntime = '1s'\nfaults = ['kill', 'disk-full']\n");
    let (status, text) = folder.run(&["--no-cache", "run", "system.toml", "--seeds", "1..3"]);
    let lines: Vec<&str> = text.lines().collect();
    assert!(status == 0 && lines.len() == 6, "{text}");
    assert!(lines[1].starts_with("3 runs: ") && lines[1].contains("`-v` shows"), "{text}");
    assert!(lines[2].starts_with("tried "), "{text}");
    assert_eq!(lines[3], "not checked: the data (the system file has no client)");
    assert_eq!(lines[4], "faults injected: kill; not tested yet: the fault `disk-full`; try more seeds");
}

#[test]
#[ignore = "night: its server restarts many times"]
fn a_crash_loop_shows_its_fault_and_its_first_error_once() {
    let folder = Folder::new("");
    let script = "if [ -e lock ]; then echo Error: locked by $$; exit 1; fi; touch lock";
    let kill = "{ at = '100ms', do = 'kill', node = 'db', down = '1s' }, { at = '500ms', do = 'kill', node = 'db' }";
    folder.write_plan(
        &reports::system(script, "restart = 'always'"),
        &format!("{kill}, {{ at = '600ms', do = 'mark' }}"),
    );
    let (status, text) = folder.run(&["replay", "plan.toml"]);
    let lines = [
        "0.100s  step 1: kill, node = \"db\", down = \"1s\"  <- the last fault",
        "1.100s  db exits with status 1: Error: locked by ",
        "<- the first error",
        "2.100s  db starts 10",
        "exits the same way each time",
    ];
    let places = lines.map(|line| text.find(line));
    assert!(status == 1 && places[0].is_some() && places.is_sorted(), "{text}");
    assert_eq!(text.matches("exits with status").count(), 1, "{text}");

    assert_eq!(folder.run(&["report", "plan.toml"]).0, 0);
    let page = fs::read_to_string(folder.path("plan.html")).expect("the command has written it");
    let (_, last) = page.split_once("The last events that matter").expect("the page has this list");
    let (last, _) = last.split_once("</ol>").expect("the list ends");
    assert!(
        ["step 1: kill", "Error: locked", "exits the same way each time"].iter().all(|it| last.contains(it)),
        "{last}"
    );
    assert!(!last.contains("step 2"), "the second kill has done nothing: {last}");
    assert!(!last.contains("step 3"), "a mark only orders other steps: {last}");
}

#[test]
#[ignore = "night: it shrinks a long run"]
fn only_shrink_searches_for_the_smallest_loss_of_a_long_run() {
    let folder = Folder::new("").explaining();
    let busy = "dd if=/dev/zero of=/dev/null bs=1 count=30000";
    let server =
        format!("if [ -e file ]; then grep -q whole file || exit 1; else >file; sync; {busy}; echo whole >file; fi");
    let system = format!("[node.db]\ncommand = '{server}; exec sleep 1000'\n[run]\ntime = '1s'\n");
    let (status, text) = explain(&folder, &system, "{ at = '0s', do = 'power-loss', node = 'db', disk = 'ext4' }");
    assert!(status == 1 && text.contains("`shrink` also checks whether") && !text.contains("of /file"), "{text}");
    shows(folder.run(&["shrink", "plan.toml"]), 0, &["smallest set of unsynced writes on db", "of /file"]);
}

#[test]
fn each_line_of_an_operation_names_its_process_once() {
    let folder = Folder::new("");
    folder.write_plan(&workloads::system("set", "stale", None), CLOCK);
    for (options, words) in [(&[][..], ", and gets "), (&["--log", "info"], "client: gets ")] {
        let (status, text) = folder.run(&[&["replay", "plan.toml"], options].concat());
        assert_eq!(status, 1, "{text}");
        let lines = text.lines().filter(|line| line.contains(words));
        let counts: Vec<usize> = lines.map(|line| line.matches(" in client process ").count()).collect();
        assert!(!counts.is_empty() && counts.iter().all(|count| *count == 1), "{words}\n{text}");
    }
}

#[test]
fn a_wrong_table_is_refused_with_its_place() {
    let folder = Folder::new("");
    for (table, message) in [
        ("[workload.stack]", "unknown key `stack`"),
        ("[workload.set]\nadd = 'x'", "needs the command `read`"),
        ("[workload.set]\nadd = 'x'\ncommand = 'y'", "so remove `add`"),
        ("[workload.set]\ncommand = 'y'\nonce = true", "unknown key `once`"),
        ("[workload.set]\ncommand = 'y'\nclients = 0", "1 to 32 clients"),
        ("[workload.lease]\ncommand = 'y'", "needs `ttl`"),
        ("[workload.lease]\ncommand = 'y'\nttl = '0s'", "less than 1ms"),
        ("[workload.transactions]\ncommand = 'y'\nisolation = 'acid'", "known are read-uncommitted"),
    ] {
        folder.write("system.toml", &format!("[node.db]\ncommand = 'x'\n{table}\n"));
        let (status, text) = folder.run(&["fuzz", "system.toml"]);
        assert!(status == 2 && text.contains(message) && text.contains("system.toml:"), "{table}: {text}");
    }
}

#[test]
fn a_pass_names_the_limits_that_apply_to_it() {
    let manual = include_str!("../../../../docs/limits.md");
    for (dump, is_limited) in [("", true), ("dump = '/here/keeper dump db'\n", false)] {
        let client = "[client]\nwrite = '/here/keeper set db $KEY $VALUE'\nread = '/here/keeper get db $KEY'\n";
        let run = "[run]\ntime = '1s'\nfaults = ['kill']\nwithout = ['aimed-faults']\n";
        let folder = Folder::new(&format!("[node.db]\ncommand = '/here/keeper serve log'\n{client}{dump}{run}"));
        let (status, text) = folder.run(&["run", "system.toml", "--seed", "1"]);
        let line = text.lines().find_map(|line| line.strip_prefix("limits (docs/limits.md): ")).expect(&text);
        assert!(status == 0 && line.contains("invented-keys") == is_limited, "{text}");
        assert!(line.split(", ").all(|name| manual.contains(&format!("| `{name}` |"))), "{line}");
    }
}
