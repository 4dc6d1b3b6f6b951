//! Checks that the `test` command gives a test the environment of the user's shell, even when it is replayed on another
//! host.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    process::Command,
    time::{Duration, UNIX_EPOCH},
};

use crate::{
    folder::Folder,
    outcome::{
        Outcome,
        Sign::{Is, Prints, Says},
        expect,
    },
    own_tests::{PASSES, project, test},
    wording,
};

/// A command of a user with this home directory.
fn with_home(folder: &Folder, home: &Folder, arguments: &[&str]) -> Command {
    let mut command = folder.command(arguments);
    command.env("HOME", home.root()).env("SHOP_TOKEN", "sesame-opens").env("SHOP_NAME", "corner-shop");
    command
}

#[test]
fn the_fixture_keeps_the_variables_of_this_process_out_of_a_run() {
    let inherited = std::env::var("CARGO_MANIFEST_DIR").expect("every test runner sets it");
    let folder = project("");
    let command = || folder.command(&["test", "--json", "--seed", "1", "--", "[ -z \"$CARGO_MANIFEST_DIR\" ]"]);
    expect(Folder::finish_json(&mut command()), 0, &[PASSES]);
    expect(Folder::finish_json(command().env("CARGO_MANIFEST_DIR", inherited)), 1, &[]);
}

#[test]
fn a_test_has_the_user_the_variables_and_the_files_of_its_shell_and_changes_none() {
    let (folder, home) = (project(""), Folder::new(""));
    home.write(".tool/library", "old\n");
    fs::create_dir_all(folder.path("var/log")).unwrap();
    fs::File::create(folder.path("large")).unwrap().set_len(33 << 20).unwrap();
    (0..1100).for_each(|number| folder.write(&format!("file-{number}"), ""));
    let user = folder.root().metadata().unwrap().uid();
    let line = format!(
        "set -e; [ $(id -u) = {user} ]; [ $SHOP_NAME$SHOP_TOKEN = corner-shopsesame-opens ]; [ $(cat ~/.tool/library) = old ]; \
         echo new > ~/.tool/library; sleep 0.02; mkdir ~/.tool/later; [ ~/.tool/later -nt ~/.tool/library ]; rm -r ~/.tool; \
         echo > var/log/a; echo >> large; rm file-1099; [ $(ls | grep -c file-) = 1099 ]"
    );
    let mut command = with_home(&folder, &home, &["test", "--json", "--seed", "1", "--", &line]);
    expect(
        Folder::finish_json(&mut command),
        0,
        &[PASSES, Says(wording::ONLY_EXIT_STATUS), Says(wording::MAY_HAVE_SKIPPED)],
    );
    assert_eq!(fs::read_to_string(home.path(".tool/library")).unwrap(), "old\n");
    assert!(folder.path("large").metadata().unwrap().len() == 33 << 20 && folder.path("file-1099").exists());
}

#[test]
fn a_plan_has_no_secret_and_repeats_its_run_for_another_user_in_another_checkout() {
    let script = "pwd; ls . ~; id; echo token $SHOP_TOKEN; [ -O input -a -O ~/note ] || exit 0; cat ~/note; exit 1";
    let [(there, other_home), (here, home)] = [(); 2].map(|()| (project(script), Folder::new("")));
    [&other_home, &home].iter().for_each(|home| home.write("note", "the note\n"));
    let arguments =
        ["test", "--json", "--seed", "1", "--out", "build/out", "--junit", "junit.xml", "--", "sh check.sh"];
    expect(Folder::finish_json(&mut with_home(&there, &other_home, &arguments)), 1, &[]);
    for name in ["build/out/faults-1.toml", "build/out/faults-1.txt", "build/out/faults-1.html", "junit.xml"] {
        let text = fs::read_to_string(there.path(name)).unwrap();
        assert!(!text.contains("sesame") && !text.contains("corner-shop"), "{name}: {text}");
    }
    let replay = |folder, home| with_home(folder, home, &["replay", "--as-recorded", "build/out/faults-1.toml"]);
    expect(Folder::finish(&mut replay(&there, &other_home)), 0, &[Prints("token *")]);
    let plan = fs::read_to_string(there.path("build/out/faults-1.toml")).unwrap();
    drop((there, other_home));
    here.write("build/out/faults-1.toml", &plan);
    let replay = |folder, home| with_home(folder, home, &["replay", "--as-recorded", "build/out/faults-1.toml"]);
    expect(
        Folder::finish(replay(&here, &home).env_remove("SHOP_NAME")),
        0,
        &[Says(wording::NOT_SET_HERE), Prints("SHOP_NAME")],
    );
    home.write("note", "another note\n");
    expect(Folder::finish(&mut replay(&here, &home)), 5, &[Prints("~/note has changed")]);
    let ids = plan.lines().find(|line| line.starts_with("ids = ")).unwrap();
    let user = plan.lines().find(|line| line.starts_with("user = ")).unwrap();
    here.write("build/out/faults-1.toml", &plan.replace(ids, "ids = [1234, 77]").replace(user, "user = 'ann'"));
    expect(Folder::finish(&mut replay(&here, &home)), 5, &[Prints("uid=1234(ann) gid=77"), Prints("another note")]);
}

#[test]
fn a_source_from_after_the_date_is_newer_than_its_program_and_older_than_a_new_file() {
    let folder = project("");
    // The date of these tests is 2026-12-01.
    for (name, seconds) in [("program", 1_800_000_000), ("source", 1_800_000_005)] {
        fs::File::create(folder.path(name)).unwrap().set_modified(UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
    }
    let line = "touch object; [ source -nt program ] && [ object -nt source ]";
    for table in ["", "surroundings = 'shell'\n"] {
        folder.write("system.toml", &format!("[test]\ncommand = '{line}'\n{table}[run]\ndate = 2026-12-01\n"));
        expect(folder.line("run system.toml --seed 1"), 0, &[]);
    }
}

#[test]
fn a_server_of_the_host_gives_no_verdict_and_a_mention_of_one_hides_no_failure() {
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let folder = project("");
    let run = |line: &str| -> Outcome { test(&folder, "--seed 1", line) };
    let connect = format!("bash -c ': </dev/tcp/127.0.0.1/{}'", server.local_addr().unwrap().port());
    expect(run(&connect), 3, &[Is("/test_cases/0/cause", "isolation")]);
    expect(run("echo connection refused: no such host; exit 1"), 1, &[Is("/test_cases/0/cause", "always")]);
}
