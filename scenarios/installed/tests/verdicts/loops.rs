//! Waits that end on Linux: loops that make no system call, and `epoll_wait`.

use crate::{folder::Folder, functions::compile, image::expect};

fn with_program() -> Folder {
    let folder = Folder::new("");
    compile(&folder, "cc", &["-O1", "-o", "loops", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/verdicts/loops.c")]);
    folder
}

#[test]
fn loops_that_read_clocks_end_and_repeat() {
    let folder = with_program();
    folder.write("system.toml", "[test]\ncommand = './loops calibrates && ./loops clock && ./loops cycles'\n");
    expect(folder.run(&["run", "system.toml", "--seed", "1"]), 0, &["1 pass"]);
    expect(folder.run(&["determinism", "system.toml", "--seeds", "1..2"]), 0, &[]);
}

#[test]
#[ignore = "night: it computes for twenty seconds"]
fn an_endless_computation_names_its_function() {
    let found = with_program().run(&["test", "--seed", "1", "--", "./loops", "computes"]);
    expect(found, 3, &["`loops` on `test` makes no system call", "last in `count_for_ever`"]);
}

#[test]
fn a_ready_descriptor_that_joins_an_epoll_set_ends_the_wait() {
    let (folder, source) = (Folder::new(""), concat!(env!("CARGO_MANIFEST_DIR"), "/tests/verdicts/epoll.c"));
    compile(&folder, "cc", &["-pthread", "-o", "epoll", source]);
    expect(folder.run(&["test", "--seed", "1", "--", "./epoll"]), 0, &["passes"]);
    folder.write("system.toml", "[node.a]\nsetup = '/here/epoll'\ncommand = 'exec sleep 1d'\n[run]\nfaults = []\n");
    expect(folder.run(&["run", "system.toml", "--seed", "1"]), 0, &["1 pass"]);
}

#[test]
#[ignore = "night: it computes for half a minute"]
fn a_loop_with_rare_calls_that_stops_the_clock_is_named() {
    let folder = with_program();
    folder.write("system.toml", "[node.db]\ncommand = 'sleep 3; exec /here/loops rarely'\n[run]\nfaults = []\n");
    let found = folder.run(&["run", "system.toml", "--seed", "1", "--run-timeout", "4m"]);
    expect(found, 3, &["`loops` on `db` stops the clock", "last in `count_with_rare_calls`"]);
}
