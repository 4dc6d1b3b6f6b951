//! Tests long holds, which suspend one thread: what ends them, what happens during them, and the watchdogs that they
//! trip.

use crate::{
    calls::{system, with_saver},
    folder::Folder,
    outcome::{
        Sign::{All, Excuse, Fact, Fingerprint, Idle, Not, Quotes},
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

#[test]
fn a_hold_outlasts_the_end_of_another_on_its_machine() {
    let system = "[node.db]\nready = 'true'\n\
        command = '(sleep 0.5; echo first; echo resumed) & (sleep 0.6; echo second; mktemp -p .) & exec sleep 1d'\n\
        [run]\ntime = '4s'";
    let hold =
        |text, time| format!("on = {{ fact = 'log', line = '{text}' }}, within = '2s', do = 'hold', for = '{time}'");
    let late = |within| format!("{{ after = 2, on = {{ fact = 'file-created' }}, within = '{within}', do = 'mark' }}");
    // The steps begin after the server's first start, so they need another to see its lines.
    let restart = "{ at = '1ms', do = 'kill', node = 'db', down = '1ms' }";
    // The first hold either expires during the second, or ends early because its server restarts.
    for (time, end) in [("300ms", "do = 'mark'"), ("3s", "do = 'kill', node = 'db', down = '0s'")] {
        let [first, second] = [hold("first", time), hold("second", "1s")];
        let steps = format!(
            "{{ {first} }}, {{ {second} }}, {}, {}, {{ after = 1, {end} }}, {restart}",
            late("900ms"),
            late("1100ms")
        );
        let found = Folder::new("").replay(system, &steps);
        assert!(found.has(All(&[Not(&Idle(1)), Not(&Idle(2)), Idle(3), Not(&Idle(4))])), "{found}");
    }
}
