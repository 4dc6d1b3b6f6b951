//! Tests machines that return with a new address.

use crate::{
    folder::Folder,
    outcome::{
        Sign::{All, Class, Fact, Idle},
        expect,
    },
};

const MOVE: &str = "{ at = '300ms', do = 'new-address', node = 'db', down = '100ms' }";

/// The clients talk to a relay, which knows the server as `host`.
fn system(host: &str, address: &str) -> String {
    format!(
        "[node.db]\ncommand = '/here/keeper serve log'\n{address}\n\
         [node.front]\ncommand = 'exec /here/keeper relay {host}'\n\
         [client]\nwrite = '/here/keeper set front $KEY $VALUE'\nread = '/here/keeper get front $KEY'\nroutes = true\n\
         [run]\ntime = '1s'\nrecovery = '10s'\nfaults = []\nwithout = ['aimed-faults']\n"
    )
}

const DYNAMIC: &str = "address = 'dynamic'";
const RESOLVED_ONCE: &str = "$(getent ahostsv4 db | head -1 | cut -d\" \" -f1)";

#[test]
fn only_a_peer_that_resolves_the_name_again_finds_the_machine() {
    let folder = Folder::new("");
    folder.expect(&system("db", DYNAMIC), MOVE, 0, Fact("address-changed", 1));
    folder.expect(&system(RESOLVED_ONCE, DYNAMIC), MOVE, 1, Class("liveness"));
    folder.expect(&system(RESOLVED_ONCE, DYNAMIC), &MOVE.replace("new-address", "kill"), 0, Class("pass"));
    folder.expect(&system(RESOLVED_ONCE, ""), MOVE, 3, All(&[Idle(1), Fact("address-changed", 0)]));
}

#[test]
fn the_search_finds_a_stale_address() {
    let folder = Folder::new("");
    for (host, status) in [("db", 0), (RESOLVED_ONCE, 1)] {
        folder.write("system.toml", &system(host, DYNAMIC).replace("faults = []", "faults = ['kill']"));
        expect(folder.line("run system.toml --seed 5"), status, &[]);
    }
}

#[test]
fn another_machine_can_get_the_old_address() {
    let system = "[node.db]\ncount = 2\naddress = 'dynamic'\nready = 'true'\n\
        command = 'echo $NODE has $(getent ahostsv4 $NODE | head -1); exec sleep 1d'\n[run]\ntime = '1s'\n";
    for (reuses, is_taken) in [(true, true), (false, false)] {
        let steps = format!(
            "{{ at = '100ms', do = 'new-address', node = 'db-1', down = '10ms' }}, \
             {{ at = '500ms', do = 'new-address', node = 'db-2', down = '10ms', reuse = {reuses} }}"
        );
        let found = expect(Folder::new("").log(system, &steps), 0, &[Fact("address-changed", 2)]);
        assert_eq!(found.text.contains("db-2 has 10.0.0.1 "), is_taken, "{found}");
    }
}
