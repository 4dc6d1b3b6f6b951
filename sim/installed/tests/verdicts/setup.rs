//! Checks that a setup mistake gives exit status 3 and a message with its cause, and that ordinary projects just work.

use std::os::unix::fs::symlink;

use crate::{
    folder::{Folder, SERVER},
    outcome::{
        Sign::{All, Checked, CheckedTimes, Gap, NoVerdict, Operations, Passed, Quotes, Says},
        expect,
    },
    promises::{CLOCK, LOST},
    wording,
};

const WRITE: &str = "write = './keeper set db $KEY $VALUE'";
const READ: &str = "read = './keeper get db $KEY'";
const RUN: &str = "[run]\ntime = '1s'\nrecovery = '3s'\n";

/// A shell function that prints an event of a write.
const SAY: &str = r#"say() { printf '{"process":0,"type":"%s","f":"write","key":%s,"value":%s}\n' "$@"; }"#;

#[test]
fn a_client_that_cannot_work_gives_no_verdict() {
    let folder = Folder::new("");
    folder.write("one.sh", &format!("{SAY}; say invoke 1 1"));
    folder.write("unread.sh", &format!("{SAY}; say invoke 1 1; ./keeper set db 1 1; say ok 1 1"));
    folder.write("no-value.sh", r#"echo '{"process":0,"type":"invoke","f":"write","key":1,"val":1}'"#);
    for (client, sign) in [
        (
            format!("write = './keeper set localhost $KEY $VALUE'\n{READ}"),
            All(&[Says(wording::NO_WRITE_SUCCEEDED), Quotes("Connection refused")]),
        ),
        (format!("write = 'sh missing.sh'\n{READ}"), Quotes("cannot open missing.sh")),
        (
            format!("{WRITE}\nread = 'echo NOAUTH; false'"),
            All(&[NoVerdict("client-works"), Quotes("`read`"), Quotes("NOAUTH")]),
        ),
        (format!("{WRITE}\n{READ}\nremove = 'false'"), Says(wording::NO_REMOVE_SUCCEEDED)),
        (format!("{WRITE}\nread = 'echo nil'"), All(&[NoVerdict("client-works"), Quotes("\"nil\""), Quotes("\"k0\"")])),
        (format!("{WRITE}\nread = './keeper get db $KEY | sed s/^v/=v/'"), Says(wording::VALUE_ALONE)),
        (format!("{WRITE}\ndump = 'false'"), Says(wording::DUMP_FAILS)),
        (format!("{WRITE}\ndump = './keeper dump db | tr \" \" ='"), Says(wording::FORM_OF_DUMP)),
        (format!("{WRITE}\n{READ}\nverify = 'sh verify.sh'"), Quotes("cannot open verify.sh")),
        (format!("{WRITE}\ndump = './keeper dump db | cut -d \" \" -f 1'"), Says(wording::FORM_OF_DUMP)),
        (
            r#"command = "echo '{\"Type\":\"invoke\"}'""#.to_owned(),
            All(&[NoVerdict("client-events"), Quotes("`type`")]),
        ),
        ("command = 'true'".to_owned(), Says(wording::NEVER_TALKED)),
        ("command = 'true'\ndump = './keeper dump db'".to_owned(), Says(wording::NEVER_TALKED)),
        ("command = 'echo no config; exit 1'".to_owned(), Quotes("no config")),
        ("command = '~/bin/client'".to_owned(), Quotes("/disk")),
        (format!("command = 'sh one.sh'\n{READ}"), Says(wording::NO_WRITE_SUCCEEDED)),
        ("command = 'sh unread.sh'".to_owned(), Says(wording::NO_READABLE_KEY)),
        ("command = 'sh no-value.sh'".to_owned(), All(&[NoVerdict("client-events"), Quotes("`value`")])),
        ("command = './keeper get db a'\nlinearizable = true".to_owned(), Says(wording::NO_OPERATIONS)),
        (format!("command = './keeper work | tail -n 1000'\n{READ}\ncount = 2"), Says(wording::UNFLUSHED)),
    ] {
        folder.expect(&format!("{SERVER}[client]\n{client}\n{RUN}"), CLOCK, 3, sign);
    }
}

#[test]
fn a_missing_release_is_no_crash() {
    let step = "{ at = '0s', do = 'upgrade', node = 'db' }";
    for (upgrade, status, sign) in [
        ("/opt/none/server", 3, All(&[NoVerdict("commands"), Quotes("`upgrade`")])),
        ("sh /here/none.sh", 3, All(&[NoVerdict("commands"), Quotes("`upgrade`")])),
        ("echo unknown format; exit 1", 1, Quotes("unknown format")),
    ] {
        Folder::new("").expect(&format!("{SERVER}upgrade = '{upgrade}'\n{RUN}"), step, status, sign);
    }
}

#[test]
fn commands_of_the_client_run_in_the_whole_folder() {
    let (folder, outside) = (Folder::new(""), Folder::new(""));
    // No text names the folder `parts`. A virtual environment names its real place, as `get.sh` does.
    folder.write("set.sh", ". ./p*/set");
    folder.write("parts/set", "./keeper set $NODES $KEY $VALUE");
    folder.write(
        "lib/get-2.sh",
        &format!("test -e $(dirname $(realpath $0))/get-2.sh && {}/keeper get db $KEY", folder.root().display()),
    );
    outside.write("remove.sh", "./keeper del db $KEY");
    symlink("lib/get-2.sh", folder.path("get.sh")).expect("the folder is writable");
    symlink(outside.path("remove.sh"), folder.path("del.sh")).expect("the folder is writable");
    symlink("nowhere", folder.path("dangling")).expect("the folder is writable");
    let client = "[client]\nwrite = 'sh set.sh'\nread = 'sh get.sh  # the value'\nremove = 'exec sh del.sh'\n";
    folder.expect(
        &format!("{SERVER}{client}{RUN}"),
        CLOCK,
        0,
        All(&[Operations("failed", 0), Operations("unknown", 0)]),
    );
    let lossy = SERVER.replace("log", "log --loses");
    folder.expect(&format!("{lossy}{client}{RUN}"), "{ at = '0s', do = 'kill', node = 'db' }", 1, LOST);
}

#[test]
fn keys_and_values_may_have_any_form() {
    let folder = Folder::new("");
    for (key, value, stored_key, stored) in [
        ("7", "1", "7", "1"),
        ("null", "2.5", "", "2.5"),
        ("1", "79228162514264337593543950335", "1", "79228162514264337593543950335"),
        ("\"user 1\"", "\"a \"", "user 1", "a "),
        ("\"k\"", "{\"a\": [1]}", "k", "{ \"a\": [ 1 ] }"),
    ] {
        let say = |kind| format!("say {kind} '{key}' '{value}'");
        folder.write(
            "one.sh",
            &format!("{SAY}; {}; ./keeper set db '{stored_key}' '{stored}' && {}", say("invoke"), say("ok")),
        );
        for reader in ["read = './keeper get db \"$KEY\"'", "dump = './keeper dump db'"] {
            folder.expect(
                &format!("{SERVER}[client]\ncommand = 'sh one.sh'\n{reader}\n{RUN}"),
                CLOCK,
                0,
                CheckedTimes("acknowledged", 1),
            );
        }
    }
    folder.write("one.sh", &format!(r#"{SAY}; say invoke 1 '"a\nb"'; ./keeper set db 1 a; say ok 1 '"a\nb"'"#));
    let system = |reader| format!("{SERVER}[client]\ncommand = 'sh one.sh'\n{reader}\n{RUN}");
    folder.expect(&system("dump = './keeper dump db'"), CLOCK, 3, Says(wording::LINE_BREAK_IN_VALUE));
    folder.expect(&system("read = './keeper get db 1; echo b'"), CLOCK, 0, CheckedTimes("acknowledged", 1));
    folder.write("dump.sh", r#"./keeper dump db | sed 's/1 a/{"key": 1, "value": "a\\nb"}/'"#);
    folder.expect(&system("dump = 'sh dump.sh'"), CLOCK, 0, CheckedTimes("acknowledged", 1));
}

#[test]
fn values_of_the_setup_and_spaces_have_an_order() {
    let setup = "setup = 'for key in k0 k1 k2 \"key 0\" \"key 1\"; do ./keeper set $NODE \"$key\" first; done'";
    let spaced = "read = './keeper get db $KEY | sed \"s/^/ /\"'";
    let client = format!("{setup}\n{WRITE}\n{spaced}\nkeys = 4\nevery = '50ms'\nlinearizable = true");
    Folder::new("").expect(&format!("{SERVER}[client]\n{client}\n{RUN}"), CLOCK, 0, Checked("linearizable"));
}

#[test]
fn errors_of_commands_are_no_alarms() {
    let system = format!("{SERVER}[client]\n{WRITE}\n{READ}\nevery = '20ms'\n{RUN}alarms = ['refused']");
    Folder::new("").expect(&system, "{ at = '0s', do = 'kill', node = 'db' }", 0, Checked("no-alarms"));
}

#[test]
fn commands_get_their_user_and_their_variables() {
    let system = format!(
        "[node.db]\nuser = 'redis'\nenv = {{ PATH = '/here:$PATH', FILE = '$NODE.log', SIZE = 7 }}\nfiles.conf = 'x'\n\
         command = 'test $(id -un):$FILE:$SIZE:$(stat -c %U conf) = redis:db.log:7:redis && exec keeper serve $FILE'\n\
         [client]\nuser = 1000\nenv.TO = 'db'\nwrite = 'test $(id -u) = 1000 && ./keeper set $TO $KEY $VALUE'\n{READ}\n{RUN}"
    );
    Folder::new("").expect(&system, "{ at = '0.5s', do = 'power-loss', node = 'db' }", 0, Checked("acknowledged"));
}

#[test]
fn an_empty_list_of_faults_gives_none() {
    let folder = Folder::new(&format!("{SERVER}upgrade = 'x'\n{RUN}faults = []"));
    let (status, text) = folder.run(&["plan", "system.toml", "--seed", "1"]);
    assert!(status == 0 && !text.contains("do = "), "{text}");
    folder.write("system.toml", &format!("{SERVER}upgrade = 'x'\n{RUN}faults = ['kill']"));
    for seed in 1..=8 {
        let (_, text) = folder.run(&["plan", "system.toml", "--seed", &seed.to_string()]);
        assert!(text.contains("do = \"kill\"") && !text.contains("do = \"upgrade\""), "{text}");
    }
}

#[test]
#[ignore = "slow: it fills the limits of a run"]
fn a_run_ends_at_its_limits_and_names_the_machine() {
    let folder = Folder::new("");
    let run = format!("{RUN}disk-space = '32MiB'\nlog-space = '1MiB'\n");
    for (node, sign) in [
        ("command = 'yes'", All(&[NoVerdict("log-space"), Quotes("1MiB"), Quotes("`hog`")])),
        ("command = 'cat /dev/zero'", All(&[NoVerdict("log-space"), Quotes("1MiB"), Quotes("`hog`")])),
        (
            "command = 'head -c 2M /dev/zero > log; sleep 100'\nlogs = ['log']",
            All(&[NoVerdict("log-space"), Quotes("1MiB")]),
        ),
        ("command = 'cat /dev/zero > big'", All(&[NoVerdict("disk-space"), Quotes("32MiB"), Quotes("`hog`")])),
        ("command = 'cat /dev/zero > /tmp/big'", All(&[NoVerdict("disk-space"), Quotes("32MiB"), Quotes("`hog`")])),
        (
            "command = 'while :; do head -c 1M /dev/zero > same; done'",
            All(&[NoVerdict("disk-space"), Quotes("32MiB"), Quotes("`hog`")]),
        ),
    ] {
        folder.expect(&format!("{SERVER}[node.hog]\n{node}\n{run}"), CLOCK, 3, sign);
    }
    folder.write_plan(&format!("{SERVER}[node.hog]\ncommand = 'cat /dev/zero > /dev/null'\n[run]\ntime = '9h'"), CLOCK);
    expect(
        folder.line("replay plan.toml --run-timeout 3s"),
        3,
        &[NoVerdict("run-timeout"), Says(wording::BUSY_PROGRAM)],
    );
}

#[test]
fn the_setup_of_the_client_runs_again_if_a_program_opens_its_port_late() {
    let client = format!("[client]\nsetup = './keeper get db a'\n{WRITE}\n{READ}\n[run]\ntime = '1s'\n");
    for (delay, status, sign) in [(3, 0, Passed(1)), (99, 3, NoVerdict("client-setup"))] {
        let server = format!("[node.db]\ncommand = 'sleep {delay}; /here/keeper serve log'\n");
        Folder::new("").expect(&(server + &client), CLOCK, status, sign);
    }
}

#[test]
fn a_line_of_a_log_has_the_time_of_its_write() {
    let folder = Folder::new("");
    folder.write_plan("[node.db]\ncommand = 'while sleep 0.3; do echo tick; done'\n[run]\ntime = '3s'\n", "");
    let (_, text) = folder.run(&["replay", "plan.toml", "--log", "info"]);
    let times: Vec<f64> = text.lines().filter_map(|line| line.strip_suffix(" db: tick")?.trim().parse().ok()).collect();
    assert!(times.len() >= 9 && times.windows(2).all(|pair| (0.29..0.31).contains(&(pair[1] - pair[0]))), "{text}");
}

#[test]
fn a_user_can_open_its_own_pipes_by_their_paths() {
    let command = "bash -c 'cat <(echo secret) && echo word | cat /dev/stdin && exec sleep 1d'";
    let system = format!("[node.db]\nuser = 'nobody'\ncommand = \"{command}\"\n[run]\ntime = '1s'\n");
    Folder::new("").expect(&system, "{ at = '0s', do = 'kill', node = 'db' }", 0, Passed(1));
}

#[test]
fn a_program_that_refuses_root_runs_as_an_ordinary_user() {
    let system = |words: &str, switch: &str| {
        let command = format!("[ $(id -u) != 0 ] || {{ echo {words}; exit 1; }}; exec /here/keeper serve log {switch}");
        format!("[node.db]\ncommand = '{command}'\n[client]\n{WRITE}\n{READ}\n{RUN}")
    };
    let (folder, kill) = (Folder::new(""), "{ at = '0.5s', do = 'kill', node = 'db' }");
    folder.expect(&system("cannot be run as root", ""), kill, 0, Gap(&["as-root"]));
    folder.expect(&system("cannot be run as root", "--loses"), kill, 1, LOST);
    folder.expect(&system("bad luck", ""), kill, 3, Quotes("bad luck"));
    folder.expect(
        &system("cannot be run as root", "").replace("[ $(id -u) != 0 ]", "false"),
        kill,
        3,
        Quotes("as root"),
    );
}
