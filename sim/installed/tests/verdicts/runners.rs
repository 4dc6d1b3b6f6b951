//! Tests real test runners. Each runs a project with a passing, a failing and a skipped case, and then with a case that
//! hangs.

use std::{fs, process::Command};

use crate::{
    compilers::TOOLS,
    folder::Folder,
    outcome::{
        Outcome,
        Sign::{Fingerprint, Is, Prints, Says},
        expect, items,
    },
    wording,
};

const SECRET: &str = "sesame-opens";

fn reenact(folder: &Folder, arguments: &[&str]) -> Outcome {
    Folder::finish_json(&mut command(folder, arguments))
}

fn command(folder: &Folder, arguments: &[&str]) -> Command {
    let mut command = folder.command(arguments);
    command.env("SHOP_TOKEN", SECRET).env("RUST_BACKTRACE", "0");
    command.env("PATH", format!("{TOOLS}:/usr/bin:{}", std::env::var("PATH").unwrap())).env("CGO_ENABLED", "0");
    command
}

/// The first of the `files` has the word `FAULT`, for which `faults` has a statement that fails and one that hangs. The
/// report of the hang must contain `stack`.
fn check(line: &str, files: &[(&str, &str)], faults: [&str; 2], name: &str, stack: &str) -> Folder {
    let folder = Folder::new("");
    let write = |fault: &str| files.iter().for_each(|(name, text)| folder.write(name, &text.replace("FAULT", fault)));
    write(faults[0]);
    let found = reenact(&folder, &["test", "--json", "--seed", "1", "--junit", "junit.xml", "--", line]);
    let found = expect(found, 1, &[Is("/test_cases/0/name", name), Is("/test_cases/0/cause", "always")]);
    assert_eq!(items(&found.json["test_cases"]).count(), 1, "{found}");
    let junit = fs::read_to_string(folder.path("junit.xml")).unwrap();
    let (_, junit) = junit.split_once("<testsuite name=\"test\"").unwrap();
    assert_eq!(["<testcase ", "<failure ", "<skipped "].map(|tag| junit.matches(tag).count()), [3, 1, 1], "{junit}");
    write(faults[1]);
    // The baseline would wait for real.
    folder.write("system.toml", &folder.run(&["test", "--print", "--timeout", "90s", "--", line]).1);
    let found = expect(
        reenact(&folder, &["run", "system.toml", "--json", "--seed", "1"]),
        1,
        &[Fingerprint("test-passes/hangs/")],
    );
    let hanging = found.run()["fingerprint"].as_str().unwrap().trim_start_matches("test-passes/hangs/");
    assert!(name.starts_with(hanging), "{hanging}");
    let report = fs::read_to_string(folder.path(found.run()["report"].as_str().unwrap())).unwrap();
    assert!(report.contains(stack), "{report}");
    folder
}

const PYTHON: &str = "import time, unittest\nclass Cart(unittest.TestCase):\n  def test_good(self): pass\n  \
                      def test_save(self): FAULT\n  @unittest.skip('')\n  def test_skipped(self): pass\n";

#[test]
#[ignore = "slow: it needs pytest"]
fn pytest_and_unittest_report_their_cases_also_behind_a_script() {
    let files = [("test_a.py", PYTHON), ("check.sh", "python3 -m unittest")];
    for (line, name) in [("pytest-3 -q", "test_a.py::Cart::test_save"), ("sh check.sh", "test_a.Cart.test_save")] {
        check(line, &files, ["self.fail()", "time.sleep(999)"], name, "line 4 in test_save");
    }
}

#[test]
#[ignore = "slow: it needs Python"]
fn a_known_failure_hides_nothing_that_its_runner_has_left_out() {
    let folder = Folder::new("");
    let source =
        |rest: &str| format!("import os, unittest\nclass Cart(unittest.TestCase):\n  def test_a(self): pass\n{rest}");
    let known = "known = ['test-passes/fails/test_a.Cart.test_old', 'test-passes/fails/test_a.Cart as a whole']";
    let (old, fixture) = ("  def test_old(self): self.fail()\n", "  @classmethod\n  def tearDownClass(cls): 1 / 0\n");
    for (command, rest, status) in [
        ("['python3', '-m', 'unittest']", format!("{old}{fixture}"), 0),
        ("['python3', '-m', 'unittest']", format!("{fixture}  def test_new(self): self.fail()\n"), 1),
        ("['python3', '-m', 'unittest', '-f']", old.to_owned(), 3),
        ("'python3 -m unittest && false'", old.to_owned(), 3),
        ("['python3', '-m', 'unittest']", "  def test_exits(self): os._exit(0)\n".to_owned(), 3),
    ] {
        folder.write("test_a.py", &source(&rest));
        folder.write("system.toml", &format!("[test]\ncommand = {command}\nsurroundings = 'shell'\n[run]\n{known}\n"));
        expect(reenact(&folder, &["run", "system.toml", "--json", "--seed", "1"]), status, &[]);
    }
}

#[test]
#[ignore = "slow: it needs Node.js"]
fn node_reports_its_cases() {
    let source = "const { describe, it } = require('node:test');\n\
                  describe('Cart', () => { it('good', () => {}); it('saves', () => { FAULT }); it.skip('skipped'); });";
    let faults = ["throw new Error()", "return new Promise((end) => setTimeout(end, 999999))"];
    check("node --test", &[("a.test.js", source)], faults, "a.test.js > Cart > saves", "`node` wait");
}

/// The `test` table has two separate failing cases, and the name of the `long` one starts with the `short` one.
fn check_separate_cases(folder: &Folder, test: &str, short: &str, long: &str) {
    let [marked, group] = [format!("{long} (not part of {short})"), format!("{short} as a whole")];
    let accept = |names: &[&str]| {
        let known: Vec<_> = names.iter().map(|name| format!("test-passes/fails/{name}")).collect();
        folder.write("system.toml", &format!("run.known = {known:?}\n[test]\nsurroundings = 'shell'\n{test}"));
    };
    let run = || reenact(folder, &["run", "system.toml", "--json", "--seed", "5"]);
    for (known, failing) in [(long, short), (short, &marked)] {
        accept(&[known]);
        assert_eq!(expect(run(), 1, &[]).run()["fingerprint"], format!("test-passes/fails/{failing}"));
    }
    let replay = || reenact(folder, &["replay", "target/reenact/faults-5.toml", "--json", "--system", "system.toml"]);
    expect(replay(), 1, &[]);
    for known in [[short, long], [&group, &marked]] {
        accept(&known);
        expect(run(), 0, &[]);
    }
}

#[test]
fn a_report_decides_which_cases_are_subtests() {
    let folder = Folder::new("");
    let write_report = |names: [&str; 2]| {
        let cases = names.map(|name| format!("<testcase classname='C' name='{name}'><failure/></testcase>")).concat();
        folder.write("report", &format!("<testsuite><testcase name='good'/>{cases}</testsuite>"));
    };
    let table = "command = ['cp', 'report', 'out.xml']\nresults = 'out.xml'";
    let accept = |name: &str| {
        let known = format!("run.known = ['test-passes/fails/{name}']");
        folder.write("system.toml", &format!("{known}\n[test]\nsurroundings = 'shell'\n{table}"));
    };
    write_report(["parse", "parse/large"]);
    check_separate_cases(&folder, table, "C.parse", "C.parse/large");
    accept("C.parse");
    for line in ["test system.toml --seed 5", "fuzz system.toml --seeds 5..5 --no-shrink"] {
        expect(folder.run(&Vec::from_iter(line.split(' '))), 1, &[Prints("C.parse/large")]);
    }
    accept("C");
    expect(folder.line("run system.toml --seed 5"), 0, &[]);
    write_report(["TestParse", "TestParse/large"]);
    accept("C.TestParse");
    expect(folder.line("run system.toml --seed 5"), 0, &[]);
}

#[test]
#[ignore = "slow: it needs ctest and Node.js"]
fn ctest_and_node_decide_which_cases_are_subtests() {
    let folder = Folder::new("");
    folder.write("CTestTestfile.cmake", "add_test(good true)\nadd_test(parse false)\nadd_test(parse/large false)\n");
    check_separate_cases(&folder, "command = ['ctest']", "parse", "parse/large");

    let cases = "test('x', (t) => t.test('inner', fail)); test('x > 0', fail)";
    folder.write("a.test.js", &format!("const test = require('node:test'), fail = () => {{ throw 1 }}; {cases}"));
    let table = "[test]\nsurroundings = 'shell'\ncommand = ['node', '--test']";
    folder.write("system.toml", &format!("run.known = ['test-passes/fails/a.test.js > x']\n{table}"));
    let found = reenact(&folder, &["run", "system.toml", "--json", "--seed", "5"]);
    expect(found, 1, &[Fingerprint("test-passes/fails/a.test.js > x > 0 (not part of a.test.js > x)")]);
}

#[test]
#[ignore = "slow: it needs ctest and prove"]
fn ctest_and_prove_report_their_cases() {
    let list = "add_test(good true)\nadd_test(saves FAULT)\nadd_test(off true)\nset_tests_properties(off PROPERTIES DISABLED 1)\n";
    check("ctest", &[("CTestTestfile.cmake", list)], ["false", "sleep 999"], "saves", "`sleep` waits");
    let source = "use Test::More tests => 3; ok(1, 'good'); ok(FAULT, 'saves'); SKIP: { skip('no', 1) }";
    check("prove", &[("t/a.t", source)], ["0", "sleep 999"], "t/a.t > saves", "`perl` waits");
}

/// Maven would download its plugins, so a script prints its lines and writes its report.
#[test]
fn the_reports_of_maven_count() {
    let report = "<testsuite><testcase classname='a.CartTest' name='good'/><testcase classname='a.CartTest' name='saves'>\
                  <failure/></testcase><testcase classname='a.CartTest' name='off'><skipped/></testcase></testsuite>";
    let script = "echo '[INFO] Running a.CartTest'; FAULT; echo '[ERROR] Tests run: 3, Failures: 1 <<< FAILURE! -- in a.CartTest'\n\
                  mkdir -p cart/target/surefire-reports; cp report cart/target/surefire-reports/TEST-a.xml; exit 1";
    check(
        "sh mvnw test",
        &[("mvnw", script), ("report", report)],
        ["true", "sleep 999"],
        "a.CartTest.saves",
        "`sleep` waits",
    );
}

#[test]
#[ignore = "slow: it compiles a crate"]
fn cargo_and_nextest_report_their_cases_and_doctests_run_once() {
    let source = "/// ```\n/// assert!(true);\n/// ```\npub fn f() {}\n#[test] fn good() {}\n#[test] fn saves() { FAULT }\n#[test] #[ignore] fn off() {}";
    let files = [("src/lib.rs", source), ("Cargo.toml", "[package]\nname = 'a'\nedition = '2021'\n[workspace]\n")];
    let faults = ["panic!()", "std::thread::sleep(std::time::Duration::from_secs(999))"];
    check("cargo nextest run --offline", &files, faults, "a saves", "a::saves");
    let folder = check("cargo --offline test -- --nocapture", &files, faults, "a saves", "a::saves");
    let test = || reenact(&folder, &["test", "--json", "--seed", "1", "--", "cargo", "test"]);
    folder.write("src/lib.rs", &source.replace("FAULT", ""));
    expect(test(), 0, &[Says(wording::DOCTEST_NOT_SIMULATED), Says(wording::PASSES_WITHOUT_DOCTESTS)]);
    folder.write("src/lib.rs", &source.replace("FAULT", "").replace("true", r#"false, "is {}", env!("SHOP_TOKEN")"#));
    expect(test(), 1, &[Is("/test_cases/0/name", "doctests")]);
    let (_, text) =
        Folder::finish(&mut command(&folder, &["test", "--seed", "1", "--junit", "junit.xml", "--", "cargo", "test"]));
    assert!(text.contains("a doctest fails") && !text.contains(SECRET), "{text}");
}

#[test]
#[ignore = "night: it compiles the library of Go"]
fn go_reports_its_cases_and_runs_packages_at_the_same_time() {
    let source = "package a\nimport (\"testing\"; \"time\")\nvar _ = time.Now\nfunc TestGood(t *testing.T) {}\n\
                  func TestSave(t *testing.T) { FAULT }\nfunc TestOff(t *testing.T) { t.Skip() }\n";
    let files = [("go/a_test.go", source), ("go/go.mod", "module shop\ngo 1.22\n")];
    let folder =
        check("go -C go test ./...", &files, ["t.Fatal()", "time.Sleep(time.Hour)"], "shop.TestSave", "a_test.go:5");
    let shares = "package a\nimport (\"os\"; \"testing\"; \"time\")\nfunc TestLock(t *testing.T) {\n\
                  if os.Mkdir(\"../lock\", 0o700) != nil { t.Fatal(\"taken\") }; time.Sleep(time.Second / 4); os.Remove(\"../lock\") }";
    ["one", "two"].iter().for_each(|name| folder.write(&format!("go/{name}/a_test.go"), shares));
    let test = |most| {
        reenact(
            &folder,
            &["test", "--json", "--seeds", "1..6", "--", "go", "test", "-C", "go", "-p", most, "./one", "./two"],
        )
    };
    expect(test("1"), 0, &[]);
    expect(test("2"), 1, &[Prints("TestLock"), Is("/test_cases/0/cause", "race")]);
}
