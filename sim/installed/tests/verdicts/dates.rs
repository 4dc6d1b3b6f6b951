//! Tests the `date` key, which sets the date at which simulated clocks start.

use crate::{
    folder::{CLIENT, Folder, SERVER},
    outcome::{
        Sign::{All, Fingerprint, Prints, Quotes, Says},
        expect,
    },
    wording,
};

const POWER_LOSS: &str = "{ at = '1s', do = 'power-loss', node = 'db', down = '1s' }";

#[test]
fn clocks_and_files_begin_at_the_date_and_clients_still_work() {
    let check = "[ -e made ] || { touch made; sync; }; echo \"day $(date +%F) $(date +%F -r made)\"";
    let system = |switch: &str, date: &str| {
        format!("[node.db]\ncommand = '{check}; exec /here/keeper serve log {switch}'\n{CLIENT}{date}\n")
    };
    let folder = Folder::new("");
    for (key, day) in [("", "2023-11-14"), ("date = 2031-05-06", "2031-05-06"), ("date = '2031-05-06'", "2031-05-06")] {
        folder.write_plan(&system("", key), POWER_LOSS);
        let (status, log) = folder.run(&["replay", "plan.toml", "--log", "info"]);
        assert!(status == 0 && log.matches(&format!("db: day {day} {day}")).count() == 2, "{log}");
    }
    folder.expect(&system("--loses", "date = 2031-05-06"), POWER_LOSS, 1, Fingerprint("acknowledged/lost-write"));
    folder.write("system.toml", &format!("{SERVER}[run]\ndate = '6.5.2031'"));
    expect(folder.outcome(&["run", "system.toml"]), 2, &[Prints("system.toml:4:"), Says(wording::FORM_OF_DATE)]);
}

#[test]
fn an_error_about_a_certificate_names_the_key() {
    let system = "[node.db]\ncommand = 'echo SSL_connect failed: certificate verify failed; exit 1'\n";
    Folder::new("").expect(system, "", 3, All(&[Quotes("2023-11-14"), Quotes("`date = 2026-12-01T23")]));
}

#[test]
fn init_writes_the_present_day() {
    let folder = Folder::new("");
    expect(folder.run(&["init", "skeleton"]), 0, &[]);
    // On a later day, the files still count as the same.
    expect(Folder::finish(folder.command(&["init", "skeleton"]).env("REENACT_DATE", "2030-01-01")), 0, &[]);
    assert!(std::fs::read_to_string(folder.path("skeleton.toml")).unwrap().contains("\ndate = 2026-12-01T23:00:00Z"));
}

#[test]
fn once_runs_at_the_date() {
    let system = "[node.db]\nonce = 'date +%F > day'\ncommand = 'grep $(date +%F) day && exec sleep 1d'\n\
                  [run]\ntime = '2s'\ndate = 2031-05-06\n";
    Folder::new("").expect(system, POWER_LOSS, 0, All(&[]));
}
