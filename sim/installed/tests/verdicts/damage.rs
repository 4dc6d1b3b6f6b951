//! Checks that every form of a report starts at the damaged file, and that a suggested `known` entry names it.

use std::fs;

use crate::{
    folder::Folder,
    outcome::{
        Sign::{Is, Not, Prints},
        expect,
    },
};

/// A server that rewrites two files in place, and cannot start if either is empty.
const REWRITES: &str = "[node.db]\nready = 'true'\ncommand = '''echo warning: as usual\n\
    for f in a.inf b.inf; do if [ -e $f -a ! -s $f ]; then echo \"warning: <$f> is empty\"; sleep 2; \
    echo fatal; exit 1; fi; done\n\
    while sleep 0.2; do echo 1 >a.inf; echo 1 >b.inf; done'''\n[run]\ntime = '5s'\nrecovery = '3s'\n";

fn kill_at(file: &str) -> String {
    format!("{{ on = {{ fact = 'file-truncated', path = '{file}' }}, within = '2s', do = 'kill', node = 'db' }}")
}

#[test]
fn a_report_names_the_interrupted_file_and_only_the_new_warning() {
    let folder = Folder::new("");
    folder.write_plan(REWRITES, &kill_at("a.inf"));
    let signs = [
        Prints("step 1 (kill on db): it comes just after `a.inf` is truncated"),
        Prints("db first logs `warning: <a.inf> is empty`"),
        Not(&Prints("logs `warning: as usual")),
    ];
    expect(folder.run(&["replay", "plan.toml"]), 1, &signs);
    expect(folder.line("replay plan.toml"), 1, &[Is("/plans/0/runs/0/explanation/damaging_step", "1")]);
    assert_eq!(folder.run(&["report", "plan.toml"]).0, 0);
    assert!(fs::read_to_string(folder.path("plan.html")).unwrap().contains("logs `warning: &lt;a.inf&gt;"));
}

#[test]
fn the_suggested_entry_accepts_no_bug_in_another_file() {
    let folder = Folder::new("");
    folder.write_plan(REWRITES, &kill_at("a.inf"));
    let cause = "when caused by kill at file-truncated a.inf";
    expect(folder.run(&["shrink", "plan.toml"]), 0, &[Prints(cause)]);
    for (file, is_known) in [("a.inf", "true"), ("b.inf", "false")] {
        let found = folder.replay(&format!("{REWRITES}known = ['programs-go-on {cause}']"), &kill_at(file));
        assert!(found.has(Is("/plans/0/runs/0/known", is_known)), "{found}");
    }
}

#[test]
fn an_excused_exit_is_not_the_first_error() {
    let system = "[node.db]\nready = 'true'\nrestart = 'always'\n\
        command = 'sleep 2; if [ ! -e once ]; then : >once; exit 1; fi; echo BROKEN; exec sleep 1d'\n\
        [run]\ntime = '9s'\nalarms = ['BROKEN']\n";
    let folder = Folder::new("");
    folder.write_plan(system, "{ at = '8s', do = 'mark' }");
    expect(folder.run(&["replay", "plan.toml"]), 1, &[Prints("exits with status 1"), Not(&Prints("the first error"))]);
}

#[test]
fn saved_reports_contain_the_damage_and_the_experiments() {
    let system = "[node.db]\nready = 'true'\ncommand = '''if [ -e a.inf ]; then grep -q 1 a.inf || exit 1; fi\n\
        : >a.inf; sync; echo 1 >a.inf; exec sleep 1d'''\n[run]\ntime = '2s'\nfaults = ['power-loss']\ndisk = 'ext4'\n";
    let folder = Folder::new("").explaining();
    folder.write("system.toml", system);
    fs::create_dir(folder.path("out")).unwrap();
    let line = "run system.toml --fail-fast --jobs 1 --json --out out --junit out/junit.xml";
    let (status, json) = folder.run(&Vec::from_iter(line.split(' ')));
    let mut texts = vec![json];
    for file in fs::read_dir(folder.path("out")).unwrap().map(|entry| entry.unwrap().path()) {
        if file.extension().is_some_and(|extension| ["txt", "html", "xml"].iter().any(|wanted| extension == *wanted)) {
            texts.push(fs::read_to_string(file).unwrap());
        }
    }
    assert_eq!((status, texts.len()), (1, 4), "{}", texts[0]);
    for text in texts {
        assert!(["`a.inf` keeps 0", "disk = ext4", "smallest set"].iter().all(|it| text.contains(it)), "{text}");
    }
}

/// Runs a campaign with one seed for each of the plans, which are given by their steps. Returns its JUnit file.
fn fuzz_plans(folder: &Folder, system: &str, plans: &[String]) -> String {
    let mut line = format!("fuzz --seeds 1..{} --no-shrink --jobs 1 --corpus target/c --junit junit.xml", plans.len());
    for (number, steps) in plans.iter().enumerate() {
        folder.write_plan(system, steps);
        fs::rename(folder.path("plan.toml"), folder.path(&format!("{number}.toml"))).unwrap();
        line += &format!(" --plan {number}.toml");
    }
    expect(folder.run(&Vec::from_iter(line.split(' '))), 1, &[Prints("likely cause (")]);
    fs::read_to_string(folder.path("junit.xml")).unwrap()
}

#[test]
fn one_fingerprint_with_two_causes_is_two_entries_with_cut_plans() {
    let folder = Folder::new("").explaining();
    let plans = ["a.inf", "b.inf"].map(|file| kill_at(file) + ", { after = 1, wait = '1s', do = 'kill', node = 'db' }");
    let junit = fuzz_plans(&folder, REWRITES, &plans);
    assert_eq!(junit.matches("<failure").count(), 2, "{junit}");
    assert!(junit.contains("cut to 1 of the 2 steps") && !junit.contains("a guess"), "{junit}");
    for failure in fs::read_dir(folder.path("target/c/failures")).unwrap() {
        let cut = failure.unwrap().path().join("cut.toml");
        expect(folder.run(&["replay", cut.to_str().unwrap(), "--bisect"]), 1, &[]);
    }
}

#[test]
fn without_a_named_file_the_guess_prefers_a_fault_after_the_last_check() {
    let system = format!(
        "[node.db]\ncommand = '''[ -e lock ] && exit 1; (sleep 4; : >lock) &\n\
         (while sleep 0.2; do echo 1 >a.inf; done) & exec /here/keeper serve log'''\n{}",
        crate::folder::CLIENT
    );
    let later = "{ at = '3s', do = 'check' }, \
        { after = 2, on = { fact = 'file-created', path = 'lock' }, within = '5s', do = 'kill', node = 'db' }";
    let folder = Folder::new("");
    folder.write_plan(&system, &format!("{}, {later}", kill_at("a.inf")));
    expect(folder.run(&["replay", "plan.toml"]), 1, &[Prints("less likely, step 1"), Prints("`lock` is created")]);
}

#[test]
fn run_lists_each_cause_once() {
    let folder = Folder::new(&format!("{REWRITES}faults = ['kill']")).explaining();
    let (status, text) = folder.run(&["run", "system.toml", "--seeds", "1..8"]);
    let entries = |file| text.lines().filter(|line| line.starts_with("  FAIL ") && line.contains(file)).count();
    assert_eq!((status, entries("`a.inf`"), entries("`b.inf`"), entries("")), (1, 1, 1, 2), "{text}");
}

#[test]
fn two_symptoms_of_one_cause_are_one_entry() {
    let system = REWRITES.replace("echo fatal;", "if [ -e b.inf.3 ]; then echo fatal late; else echo fatal; fi;");
    let system = system.replace("echo 1 >b.inf;", "n=$((n+1)); : >b.inf.$((n/5));");
    let late = format!("{{ at = '3s', do = 'mark' }}, {}", kill_at("a.inf").replacen('{', "{ after = 1,", 1));
    let folder = Folder::new("").explaining();
    let junit = fuzz_plans(&folder, &system, &[kill_at("a.inf"), late]);
    let names = fs::read_dir(folder.path("target/c/failures")).unwrap().map(|entry| entry.unwrap().path());
    let is_late = names.map(|path| fs::read_to_string(path.join("verdict.json")).unwrap().contains("fatal late"));
    assert_eq!((is_late.filter(|is_late| *is_late).count(), junit.matches("<failure").count()), (1, 1), "{junit}");
}

#[test]
fn a_failure_of_every_restart_blames_no_file() {
    let folder = Folder::new("").explaining();
    folder.write_plan(&REWRITES.replace(" -a ! -s $f", "").replace("<$f>", "it"), &kill_at("a.inf"));
    expect(folder.run(&["replay", "plan.toml"]), 1, &[Prints("passes without step 1"), Not(&Prints("is truncated"))]);
}

#[test]
fn a_simultaneous_loss_on_another_machine_is_blamed_only_if_the_failure_needs_it() {
    // Both machines lose a file's contents, but only `peer` warns about it, and then opens its port.
    let system = |condition: &str| {
        format!(
            "[node.peer]\nready = 'true'\ncommand = '''\
             if [ -e b.inf -a ! -s b.inf ]; then echo warning: b.inf is empty; exec /here/keeper serve log; fi\n\
             : >b.inf; sync; echo 1 >b.inf; exec sleep 1d'''\n\
             [node.db]\nready = 'true'\ncommand = '''if [ -e a.inf ]; then sleep 1; {condition} && exit 1; fi\n\
             : >a.inf; sync; echo 1 >a.inf; exec sleep 1d'''\n[run]\ntime = '5s'\ndisk = 'ext4'\n"
        )
    };
    let steps = ["peer", "db"].map(|node| format!("{{ at = '1s', do = 'power-loss', node = '{node}', down = '1s' }}"));
    for (condition, blamed) in [
        ("[ ! -s a.inf ]", "step 2 (power-loss on db): `a.inf`"),
        ("/here/keeper dump peer", "step 1 (power-loss on peer): `b.inf`"),
        ("true", "step 2: power-loss"),
    ] {
        let folder = Folder::new("").explaining();
        folder.write_plan(&system(condition), &steps.join(", "));
        let found = expect(folder.run(&["replay", "plan.toml"]), 1, &[Prints("(confirmed by"), Prints(blamed)]);
        assert_eq!(found.text.contains("(power-loss on peer)"), blamed.contains("peer"), "{found}");
    }
}

#[test]
fn a_series_of_excused_exits_is_not_the_first_error() {
    let system = "[node.db]\nready = 'true'\nrestart = 'always'\n\
        command = 'echo >>n; sleep 2; [ $(wc -l <n) -gt 2 ] || exit 1; sleep 5; echo BROKEN; exec sleep 1d'\n\
        [run]\ntime = '20s'\nalarms = ['BROKEN']\n";
    let folder = Folder::new("");
    folder.write_plan(system, "{ at = '19s', do = 'mark' }");
    expect(folder.run(&["replay", "plan.toml"]), 1, &[Prints("the same way"), Not(&Prints("the first error"))]);
}

#[test]
fn a_command_that_reads_a_damaged_file_only_reveals_the_damage() {
    let system = "[node.db]\nready = 'true'\ncommand = 'exec sleep 1d'\n\
        [admin.save]\nsteps = [{ do = 'run', local = true, command = ': >a.inf; sync; echo 1 >a.inf' }]\n\
        [admin.read]\nsteps = [{ do = 'check', local = true, command = 'grep 1 a.inf || ! echo a.inf is bad' }]\n\
        [run]\ntime = '4s'\nrecovery = '1s'\ndisk = 'ext4'\n";
    let steps = "{ at = '1s', do = 'admin', name = 'save', node = 'db' }, \
        { at = '2s', do = 'power-loss', node = 'db' }, { at = '3s', do = 'admin', name = 'read', node = 'db' }";
    let folder = Folder::new("").explaining();
    folder.write_plan(system, steps);
    expect(folder.run(&["replay", "plan.toml"]), 1, &[Prints("passes without step 2"), Prints("<- only reveals")]);
}

#[test]
#[ignore = "night: it searches for the cause of a failure"]
fn a_restart_that_loses_a_write_points_to_the_earlier_lost_file() {
    // The server drops its last writes at the third start if the power loss took away a file in `d`.
    let system = format!(
        "[node.db]\ncommand = '''echo >>starts; mkdir d && sync && touch d/1 d/2 d/3 d/4; sync starts\n\
         [ $(wc -l <starts) = 3 -a $(ls d | wc -l) != 4 ] && sed -i '$d' log && sed -i '$d' log\n\
         exec /here/keeper serve log'''\n{}",
        crate::folder::CLIENT.replace("time = \"10s\"", "time = '2s'\nrecovery = '1s'")
    );
    let steps = "{ at = '200ms', do = 'power-loss', node = 'db', disk = 'posix', draw = 1, down = '10ms' }, \
        { at = '1900ms', do = 'kill', node = 'db' }";
    let folder = Folder::new("").explaining();
    folder.write_plan(&system, steps);
    expect(folder.run(&["replay", "plan.toml"]), 1, &[Prints("may only reveal earlier damage"), Prints("db): `d/")]);
}

#[test]
fn disk_errors_in_two_files_are_two_entries() {
    let system = "[node.db]\nready = 'true'\ncommand = '''for f in a.inf b.inf; do sleep 3; echo 1 2>&- >$f; done\n\
        sleep 3; [ -s a.inf -a -s b.inf ] || echo BROKEN; exec sleep 1d'''\n[run]\ntime = '12s'\nalarms = ['BROKEN']\n";
    for fault in ["do = 'disk-full', for = '2800ms'", "do = 'disk-fault', kind = 'write-eio'"] {
        let plans = ["0s", "3s"].map(|at| format!("{{ at = '{at}', node = 'db', {fault} }}"));
        let junit = fuzz_plans(&Folder::new("").explaining(), system, &plans);
        assert_eq!(junit.matches("<failure").count(), 2, "{junit}");
        assert!(junit.contains("failed write of `a.inf`") && junit.contains("failed write of `b.inf`"), "{junit}");
    }
}

#[test]
fn shrink_starts_from_a_cut_with_another_symptom_and_shows_both() {
    let system = REWRITES.replace("echo warning: as usual", "echo >>starts");
    let system = system.replace("echo fatal;", "[ $(wc -l <starts) = 2 ] && echo fatal early || echo fatal late;");
    let kills = ["50ms", "90ms"].map(|at| format!("{{ at = '{at}', do = 'kill', node = 'db', down = '10ms' }}, "));
    let folder = Folder::new("").explaining();
    folder.write_plan(&system, &(kills.concat() + &kill_at("a.inf").replacen('{', "{ after = 2,", 1)));
    let signs = [Prints("1 of 3 steps left"), Prints("fatal early"), Prints("exit: fatal late")];
    expect(folder.run(&["shrink", "plan.toml"]), 0, &signs);
}

#[test]
#[ignore = "night: it searches for a shorter plan"]
fn a_short_cut_that_loses_the_same_file_stands_for_the_failure() {
    let system = format!(
        "[node.db]\ncommand = '''mkdir d && : >saved && sync; [ -s saved ] && [ ! -e d/a.inf ] && \
         {{ [ -e other ] && echo fatal late || echo fatal early; exit 1; }}\n\
         exec /here/keeper serve log'''\n[admin.other]\nlocal = true\ncommand = ': >other; sync .'\n\
         [admin.save]\nlocal = true\ncommand = ': >d/a.inf; echo >saved; sync saved'\n{}",
        crate::folder::CLIENT
    );
    let actions = [
        "'admin', name = 'other', node = 'db'",
        "'work'",
        "'check'",
        "'admin', name = 'save', node = 'db'",
        "'work'",
        "'power-loss', node = 'db', disk = 'posix', draw = 1",
        "'check'",
    ];
    let steps: String = (1..).zip(actions).map(|(step, it)| format!(", {{ after = {step}, do = {it} }}")).collect();
    let folder = Folder::new("").explaining();
    folder.write_plan(&system, &format!("{{ at = '0s', do = 'work', writes = 1 }}{steps}"));
    let signs = [Prints("(confirmed by experiment)"), Prints("cut to 6 of the 8 steps"), Prints("exit: fatal early")];
    expect(folder.run(&["replay", "plan.toml"]), 1, &signs);
}

#[test]
fn run_keeps_the_whole_plan_beside_its_failing_round() {
    let node = "[node.db]\ncommand = 'mkdir began || exit 1; exec /here/keeper serve log'\n";
    let folder = Folder::new(&format!("{node}{}faults = ['kill', 'restart']", crate::folder::CLIENT));
    expect(folder.line("run system.toml --seed 6 --out out"), 1, &[]);
    let [round, whole] = ["out/faults-6.toml", "out/whole-faults-6.toml"].map(|file| {
        expect(folder.run(&["replay", "--as-recorded", file]), 0, &[Prints("as recorded")]);
        fs::read_to_string(folder.path(file)).unwrap().matches("do = ").count()
    });
    assert!(round < whole, "{round} {whole}");
}
