//! Tests plans in which operations finish while a machine is away.

use crate::{
    folder::Folder,
    outcome::{
        Sign::{Fact, Fingerprint, Idle, Not, Prints, Quotes},
        expect,
    },
};

const MACHINES: &str = "[node.db]\ncount = 3\ncommand = 'exec /here/keeper serve log'\n[role]\nleader = 'echo db-2'\n\
    [run]\ntime = '8s'\nrecovery = '3s'\nfaults = ['kill']\n";

#[test]
fn steps_can_name_the_machine_of_a_fault_and_its_peers() {
    let system = format!("{MACHINES}[admin.look]\ncommand = '[ $NODE != db-2 ] || {{ echo at $NODE; exit 99; }}'\n");
    let steps = |first: &str, node: &str| {
        format!(
            "{{ at = '1s', {first} }}, {{ after = 1, do = 'admin', name = 'look', node = 'db-1' }}, \
             {{ after = 2, do = 'admin', name = 'look', node = '{node}' }}"
        )
    };
    let pause = "do = 'pause', node = 'leader'";
    expect(Folder::new("").replay(&system, &steps(pause, "faulted")), 1, &[Quotes("at db-2")]);
    expect(Folder::new("").replay(&system, &steps(pause, "others")), 0, &[Fact("admin-ended", 3)]);
    expect(Folder::new("").replay(&system, &steps("do = 'mark'", "others")), 3, &[Idle(3)]);
}

#[test]
fn a_lag_finds_a_bug_that_needs_three_operations_in_one_outage() {
    // Each table leaves its name in a directory that a machine's return empties.
    let system = |ending: &str| {
        let table = |name| {
            format!(
                "[admin.{name}]\ncommand = '''for n in $MEMBERS; do ./keeper dump $n || away=$away$n; done\n\
                 [ -n \"$away\" ] || exec rm -rf /tmp/missed\nmkdir -p /tmp/missed/$away/{name}\n\
                 [ $(ls /tmp/missed/$away | wc -l) -lt 3 ] || {ending}'''\n"
            )
        };
        format!("{MACHINES}{}", ["create", "delete", "compact"].map(table).concat())
    };
    let found = [Fingerprint("invariants/check-fails")];
    expect(Folder::new(&system("exit 99")).line("run system.toml faults --seed 3"), 1, &found);
    expect(Folder::new(&system("true")).line("run system.toml faults --seed 3"), 0, &[]);
}

#[test]
fn a_campaign_names_the_tables_that_never_finished_while_a_machine_was_away() {
    let tables = "[admin.any]\ncommand = 'true'\n\
        [admin.all]\ncommand = 'for n in $MEMBERS; do ./keeper dump $n || exit; done'\n";
    let folder = Folder::new(&format!("{MACHINES}{tables}"));
    let printed = folder.run(&["fuzz", "system.toml", "--seeds", "3..3", "-v"]);
    expect(printed, 0, &[Prints("was away: all\n"), Not(&Prints("was away: any"))]);
}

#[test]
fn a_spare_machine_that_has_left_again_gets_no_command() {
    let system = format!(
        "{MACHINES}[node.new]\nspare = true\ncommand = 'exec /here/keeper serve log'\n\
         [admin.look]\ncommand = './keeper dump $NODE'\n\
         [admin.add]\nnode = 'new'\nsteps = [{{ do = 'start' }}]\n\
         [admin.remove]\nnode = 'new'\nsteps = [{{ do = 'lose' }}]\n"
    );
    let replay = |rest: &str| {
        let first = "{ at = '1s', do = 'admin', name = 'add' }, { after = 1, wait = '1s', do = 'kill', node = 'new', down = '5s' }";
        Folder::new("").replay(&system, &format!("{first}, {rest}"))
    };
    let (look, remove) = ("do = 'admin', name = 'look', node = 'faulted'", "do = 'admin', name = 'remove'");
    expect(replay(&format!("{{ after = 2, {remove} }}, {{ after = 3, {look} }}")), 3, &[Idle(4)]);
    // The command fails while the machine is down, and is not retried.
    expect(
        replay(&format!("{{ after = 2, {look} }}, {{ after = 3, wait = '1s', {remove} }}")),
        0,
        &[Fact("admin-began", 3)],
    );
}
