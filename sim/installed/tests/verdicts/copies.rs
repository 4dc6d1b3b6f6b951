//! Tests shards that lose a replica, and a `cas` that is rejected although the value matched.

use crate::{
    folder::{Folder, SERVER},
    outcome::{
        Sign::{All, Checked, Fingerprint, Gap, Prints, Quotes, Says},
        expect,
    },
    promises::{CLOCK, LOST},
    wording,
};

const RUN: &str = "[run]\ntime = '1s'\nrecovery = '1s'\n";

/// Two parts. `db` begins its first command with these words, and is killed just before the end.
fn parts(start: &str, client: &str) -> String {
    format!(
        "[node.backup]\ncommand = '/here/keeper serve log'\nholds = 'part'\n\
         [node.db]\ncommand = '{start} /here/keeper serve log'\nholds = 'part'\n\
         [client]\ndump = './keeper dump $NODE'\nevery = '100ms'\n{client}\n{RUN}"
    )
}

const KILL: &str = "{ at = '0.999s', do = 'kill', node = 'db', down = '1ms' }";
const FORGETS: &str = "rm -f log;";
const WRITES_BOTH: &str = "write = './keeper set backup $KEY $VALUE && ./keeper set db $KEY $VALUE'";

#[test]
fn a_client_must_find_the_keys_that_the_parts_have() {
    let folder = Folder::new("");
    let client = |asked| format!("{WRITES_BOTH}\nread = './keeper get {asked} $KEY'");
    folder.expect(&parts("", &client("db")), KILL, 0, Checked("acknowledged"));
    folder.expect(&parts(FORGETS, &client("db")), KILL, 1, All(&[LOST, Says(wording::LAST_READ)]));
    // This client finds each key on the backup.
    folder.expect(&parts(FORGETS, &client("$NODE")), KILL, 0, Checked("acknowledged"));
}

#[test]
fn each_key_has_the_copies_that_the_file_names() {
    let (folder, client) = (Folder::new(""), format!("{WRITES_BOTH}\ncopies = 2"));
    folder.expect(&parts("", &client), KILL, 0, Checked("acknowledged"));
    folder.expect(&parts(FORGETS, &client), KILL, 1, All(&[Fingerprint("acknowledged/lost-copy"), Quotes("backup")]));
    folder.write("system.toml", &parts("", &client.replace("= 2", "= 3")));
    expect(folder.line("plan system.toml --seed 1"), 2, &[Prints("system.toml:11:"), Says(wording::RANGE_OF_COPIES)]);
}

#[test]
fn a_report_names_only_the_part_that_has_a_value() {
    let (folder, client) = (Folder::new(""), "write = './keeper set db $KEY $VALUE'");
    folder.expect(&parts(FORGETS, client), KILL, 1, All(&[LOST, Says(wording::ALL_PARTS)]));
    let spoils = "[ ! -e log ] || sed -i s/v0/bad/ log;";
    folder.expect(
        &parts(spoils, client),
        KILL,
        1,
        All(&[Fingerprint("acknowledged/invented"), Says(wording::ONE_PART)]),
    );
}

fn with_client(client: &str) -> String {
    format!(
        "{SERVER}[client]\nread = './keeper get db $KEY'\nlinearizable = true\nkeys = 2\n\
         every = '50ms'\n{client}\n{RUN}"
    )
}

#[test]
fn a_command_that_says_no_has_read_another_value() {
    let system = |sometimes: &str| {
        let cas = format!("case $VALUE in *[1357]) {sometimes} ;; esac; ./keeper cas db $KEY $OLD $VALUE");
        with_client(&format!("write = './keeper set db $KEY $VALUE'\ncas = '{cas}'"))
    };
    let folder = Folder::new("");
    // The trial needs a `cas` that works.
    let later = |words| system(&format!("[ $VALUE = v0-3 ] || {{ {words}; exit; }}"));
    folder.expect(&system("true"), CLOCK, 0, Checked("linearizable"));
    folder.expect(&later("echo 0"), CLOCK, 1, All(&[Fingerprint("linearizable/no-order"), Says(wording::CAS_SAYS_NO)]));
    folder.expect(&later("echo cannot connect >&2; echo 0"), CLOCK, 0, Checked("linearizable"));
    folder.expect(&later("exit 98"), CLOCK, 0, Checked("linearizable"));
}

#[test]
fn a_program_says_whether_its_cas_has_found_another_value() {
    let folder = Folder::new("");
    let script = r#"say() { echo "{\"type\": \"$1\", \"f\": \"$2\", \"key\": \"k\", \"value\": $3}"; }
        say invoke write 1; ./keeper set db k 1; say ok write 1
        say invoke read null; say ok read $(./keeper get db k)
        say invoke cas "[$1, 2]"; sleep 0.01; say fail cas "null, \"mismatch\": $2""#;
    folder.write("client.sh", script);
    let system = |arguments| with_client(&format!("command = 'sh client.sh {arguments}'"));
    folder.expect(
        &system("1 true"),
        CLOCK,
        1,
        All(&[Fingerprint("linearizable/no-order"), Says(wording::CAS_SAYS_NO), Quotes("\"1\"")]),
    );
    folder.expect(&system("7 true"), CLOCK, 0, Checked("linearizable"));
    folder.expect(&system("1 false"), CLOCK, 0, Gap(&["failed-cas"]));
}
