//! Tests long holds, which suspend one thread: what ends them, what happens during them, and the watchdogs that they
//! trip.

use crate::{
    calls::{system, with_saver},
    outcome::{
        Sign::{Excuse, Fact, Fingerprint, Idle, Not, Quotes},
        expect,
    },
};

pub const DROP: &str = "[admin.drop]\nlocal = true\ncommand = 'touch drop; sleep 0.2'\n";

fn hold(fact: &str, function: &str, time: &str) -> String {
    format!("{{ on = {{ fact = '{fact}', function = '{function}' }}, within = '1s', do = 'hold', for = '{time}' }}")
}

#[test]
fn a_hold_at_a_return_opens_a_window_that_the_entry_does_not() {
    let folder = with_saver();
    let steps = |fact| format!("{}, {{ after = 1, do = 'admin', name = 'drop' }}", hold(fact, "is_kept", "500ms"));
    let found = expect(folder.log(&system("races", DROP), &steps("returns")), 1, &[Quotes("the buffer is gone")]);
    assert_eq!(folder.log(&system("races", DROP), &steps("returns")), found);
    folder.expect(&system("races", DROP), &steps("enters"), 0, Fact("held", 1));
    folder.expect(&system("tidy", DROP), &steps("returns"), 0, Fact("returns", 1));
}

#[test]
fn a_step_ends_a_hold() {
    let folder = with_saver();
    for end in ["do = 'heal'", "do = 'heal', node = 'db'", "do = 'kill', node = 'db', down = '10ms'"] {
        let steps = format!(
            "{}, {{ after = 1, wait = '200ms', {end} }}, {{ after = 2, wait = '100ms', do = 'check' }}, \
             {{ after = 2, on = {{ fact = 'file-renamed' }}, within = '300ms', do = 'mark' }}",
            hold("enters", "save", "5s")
        );
        expect(folder.replay(&system("watchdog", DROP), &steps), 0, &[Not(&Idle(3)), Not(&Idle(4))]);
    }
}

#[test]
fn a_watchdog_may_end_a_program_in_a_long_hold_but_a_race_may_not() {
    let folder = with_saver();
    let long = hold("returns", "is_kept", "3s");
    let with_command = format!("{long}, {{ after = 1, wait = '100ms', do = 'admin', name = 'drop' }}");
    folder.expect(&system("watchdog", DROP), &long, 0, Excuse(&["watchdog"]));
    folder.expect(&system("watchdog", DROP), &with_command, 0, Excuse(&["watchdog"]));
    folder.expect(&system("races", DROP), &with_command, 1, Quotes("the buffer is gone"));
    // This race needs only a timer, but the thread must go on.
    folder.expect(&system("reaps", DROP), &long, 1, Quotes("the buffer is gone"));
    // The program must come back.
    let once = system("watchdog", DROP).replace("exec ", "mkdir once || exit; exec ");
    folder.expect(&once, &long, 1, Fingerprint("programs-go-on/"));
}
