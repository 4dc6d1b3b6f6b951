//! Checks function names and owners (program, dependency or standard library) in binaries compiled from C, C++, Rust
//! and Go.

use std::{fs, path::Path};

use crate::{
    folder::Folder,
    functions::compile,
    outcome::{
        Outcome,
        Sign::{Idle, Prints, Says},
        expect, items,
    },
    wording,
};

const SYSTEM: &str = "[node.db]\ncommand = 'exec /here/server'\n[run]\ntime = '100ms'\nfaults = []\n";

/// `ci/install-tools` installs them.
pub const TOOLS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/tools/bin");

/// A folder in which a compiler has made the program `server` of one file.
pub fn built((name, source): (&str, &str), compiler: &str, flags: &[&str]) -> Folder {
    let folder = Folder::new(SYSTEM);
    folder.write(name, source);
    compile(&folder, compiler, &[&["-o", "server", name], flags].concat());
    folder
}

/// The functions that `coverage --json` lists: the number of the reached ones, and the names of the others.
pub fn reached(folder: &Folder, more: &[&str]) -> (usize, Vec<String>) {
    let arguments = [&["coverage", "system.toml", "--json", "--out", "target/c"], more].concat();
    let found = expect(Folder::finish_json(&mut folder.command(&arguments)), 0, &[]);
    let packages = items(&found.json["programs"][0]["packages"]).filter(|package| package["own"] == true);
    let (missed, hit): (Vec<_>, Vec<_>) =
        packages.flat_map(|it| items(&it["functions"])).partition(|it| it["runs"] == 0);
    (hit.len(), missed.iter().map(|it| it["name"].as_str().expect("a function has a name").to_owned()).collect())
}

pub fn coverage(folder: &Folder, more: &[&str]) -> (i32, String) {
    folder.run(&[&["coverage", "system.toml", "--seeds", "1", "--out", "target/c"], more].concat())
}

/// Replays a plan that waits for a function.
fn wait_for(folder: &Folder, function: &str) -> Outcome {
    let on = format!("{{ fact = 'enters', function = '{function}' }}");
    folder.replay(SYSTEM, &format!("{{ on = {on}, within = '1s', do = 'kill', node = 'db' }}"))
}

fn lcov(folder: &Folder) -> String {
    fs::read_to_string(folder.path("target/c/coverage.info")).expect("the command has written it")
}

#[test]
fn a_step_for_a_split_function_names_its_part() {
    let source = r#"#include <stdio.h>
        #include <unistd.h>
        int dirty;
        void flush_log(void) {
            if (!dirty) return;
            for (int i = 0; i < 3; i++) { printf("%d\n", i); fflush(stdout); fsync(1); usleep(10); getppid(); printf("%d\n", dirty); }
            dirty = 0;
        }
        void tick(void) { flush_log(); }
        void stop(void) { flush_log(); }
        __attribute__((target_clones("avx2", "default"))) int sum(int *all) { return all[0] + all[1]; }
        int (*volatile unused)(int *) = sum;
        int main(void) { for (;;) { dirty = getpid() > 0; flush_log(); usleep(10000); } }"#;
    let folder = built(("server.c", source), "gcc", &["-O2"]);
    expect(wait_for(&folder, "flush_log"), 3, &[Idle(1), Prints("`flush_log.part`")]);
    assert_eq!(wait_for(&folder, "flush_log.part").status, 0);
    // The loader calls the resolver of `sum`.
    expect(
        coverage(&folder, &["--matching", "*"]),
        0,
        &[Says(wording::SUM_NEVER_REACHED), Says(wording::FLUSH_LOG_INLINED)],
    );
}

#[test]
fn a_function_behind_a_tail_call_has_its_own_line() {
    let source = "int pause(void), puts(const char *), putchar(int);
        static inline void say(const char *text) { puts(text); }
        void first(const char *text) { const char *rest = text + 1; say(rest); }
        void second(int letter) { putchar(letter); }
        int main(void) { return pause(); }";
    let folder = built(("server.c", source), "gcc", &["-Os", "-g", "-fno-reorder-functions"]);
    assert_eq!(reached(&folder, &["--seeds", "1"]), (1, vec!["first".to_owned(), "second".to_owned()]));
    assert!(lcov(&folder).contains("FN:4,second\nFNDA:0,second\nFN:5,main\n"), "{}", lcov(&folder));
}

#[test]
#[ignore = "slow: it needs a compiler of C++"]
fn functions_of_cpp_have_no_tags_and_no_arguments() {
    let source = r#"#include <unistd.h>
        namespace std { struct [[gnu::abi_tag("cxx11")]] string {}; }
        template <class Key> struct Table { void erase(Key) {} };
        struct Log { std::string name() { return {}; }
            void put(int) {}
            void put(char) {} };
        int main(int count, char **) {
            for (Log log;; usleep(10000)) { log.put(1); log.put('a'); auto name = log.name(); if (count > 9) Table<std::string>().erase(name); }
        }"#;
    let folder = built(("server.cpp", source), "g++", &["-g"]);
    assert_eq!(reached(&folder, &["--seeds", "1"]), (4, vec!["Table::erase".to_owned()]));
    assert!(lcov(&folder).contains("FN:5,Log::put (line 5)\n"), "{}", lcov(&folder));
    assert_eq!(["Log::name", "Log::name[abi:cxx11]"].map(|name| wait_for(&folder, name).status), [0, 0]);
}

#[test]
fn coverage_says_that_a_program_checks_its_own_code() {
    let source = "int pause(void); void work(void) {} int main(void) { return *(char *)work == '\\xcc' || pause(); }";
    expect(coverage(&built(("server.c", source), "cc", &[]), &[]), 3, &[Says(wording::CHECKS_OWN_CODE)]);
}

#[test]
#[ignore = "slow: needs Go"]
fn a_module_of_go_owns_its_packages_and_has_no_wrappers() {
    let folder = Folder::new(SYSTEM);
    folder.write("go.mod", "module shop\ngo 1.21\n");
    folder.write(
        "store/store.go",
        "package store\ntype Stack[T any] struct{ all []T }\nfunc Small() { println() }\n\
         //go:noinline\nfunc (s *Stack[T]) Push(v T) { s.all = append(s.all[:0], v) }\n\
         //go:noinline\nfunc Repair() { println() }\nvar Keep = Small\n",
    );
    folder.write(
        "front/main.go",
        "package main\nimport (\"shop/store\"; \"time\")\nvar sink interface{ Push(int) }\n\
         func main() { s := &store.Stack[int]{}; sink = s\n\
         for i := 0; i >= 0; i++ { s.Push(i); store.Small(); time.Sleep(10 * time.Millisecond) }\n\
         sink.Push(0); store.Keep(); store.Repair() }\n",
    );
    compile(&folder, &format!("{TOOLS}/go"), &["build", "-trimpath", "-buildvcs=false", "-o", "server", "./front"]);
    let lines =
        [Says(wording::TWO_OF_THREE_REACHED), Says(wording::REPAIR_NEVER_REACHED), Says(wording::SMALL_INLINED)];
    expect(coverage(&folder, &["--matching", "shop/*"]), 0, &lines);
    assert_eq!(wait_for(&folder, "shop/store.(*Stack).Push").status, 0);
    expect(wait_for(&folder, "shop/store.(*Stack[int]).Push"), 3, &[Says(wording::ONLY_A_WRAPPER)]);
}

#[test]
#[ignore = "slow: needs Docker Compose, which the newest Go has built"]
fn the_inlined_functions_of_the_newest_go_are_known() {
    let program = fs::read(Path::new(TOOLS).join("docker-compose")).expect("`ci/install-tools` has run");
    assert!(::functions::describe(&program).inlined.contains("github.com/spf13/cobra.(*Command).HasParent"));
}
