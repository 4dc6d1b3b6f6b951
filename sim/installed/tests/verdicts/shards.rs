//! Checks that `survives` compares the shards of a system as one state, and lets an operation that a crash interrupted
//! finish with different random values.

use crate::{
    folder::Folder,
    outcome::Sign::{All, Checked, Fingerprint, Gap, Machine, Quotes},
};

/// Each operation begins with its shard. One that names both is a transfer.
const SYSTEM: &str = "[node.shard]\ncount = 2\nholds = 'part'\ncommand = 'exec /here/keeper records'\n\
    [node.spare]\nspare = true\nholds = 'part'\ncommand = 'exec /here/keeper records'\n\
    [workload.operations]\nfiles = 'none'\napply = 'sh route'\n\
    [invariant.state]\ncommand = './keeper fields $NODE'\nholds = 'survives'\n\
    [admin.grow]\nsteps = [{ do = 'start', node = 'spare' }]\n\
    [admin.drain]\nnode = 'shard-2'\nsteps = [{ do = 'run', command = 'sh drain' }, { do = 'lose', may-lose = false }]\n\
    [run]\nrecovery = '2s'\n";

const APPLY: &str = "{ at = '0s', do = 'apply', operations = ['1 a size=1', '2 b size=2', '2 c colour=red'] }";

fn project(filter: &str) -> Folder {
    let folder = Folder::new("");
    folder.write("route", "while read -r shards name field; do for shard in $(echo $shards | tr , ' '); do ./keeper put shard-$shard $name$shard $field || exit; done; done");
    let put = "[ -z \"$field\" ] || ./keeper put shard-1 $name $field=$value || exit";
    folder
        .write("drain", &format!("./keeper fields $NODE | {filter} | while read -r field name value; do {put}; done"));
    folder
}

#[test]
fn lines_may_move_between_shards_but_not_vanish() {
    let admin = |name: &str| format!("{APPLY}, {{ after = 1, do = 'admin', name = '{name}' }}");
    project("cat").expect(SYSTEM, &admin("drain"), 0, Checked("survives"));
    project("cat").expect(SYSTEM, &admin("grow"), 0, Checked("survives"));
    let lost = All(&[Fingerprint("survives/lost/state: colour"), Machine("shard-2"), Quotes("- colour c2 red")]);
    project("grep -v colour").expect(SYSTEM, &admin("drain"), 1, lost);
}

#[test]
fn a_wiped_shard_is_noticed_beside_a_machine_with_all_data() {
    let more = "[node.index]\ncommand = 'exec /here/keeper records'\n\
                [admin.wipe]\nnode = 'shard-1'\nsteps = [{ do = 'wipe', may-lose = false }, { do = 'start' }]\n[run]";
    let steps = format!("{APPLY}, {{ after = 1, do = 'admin', name = 'wipe' }}");
    project("cat").expect(&SYSTEM.replace("[run]", more), &steps, 1, Fingerprint("survives/lost/state: size"));
}

#[test]
fn an_operation_on_two_shards_must_be_atomic() {
    let steps = |shards: &str| {
        format!(
            "{APPLY}, {{ after = 1, do = 'begin', operation = '{shards} d size=3' }}, \
             {{ after = 2, on = {{ fact = 'file-written' }}, within = '1s', do = 'kill', node = 'shard-2' }}"
        )
    };
    project("cat").expect(SYSTEM, &steps("1,2"), 1, Fingerprint("survives/half-done/state: size"));
    project("cat").expect(SYSTEM, &steps("2"), 0, Checked("survives"));
}

#[test]
fn a_server_may_finish_an_interrupted_operation_with_other_random_values() {
    let system = |finish: &str| {
        format!(
            "[node.db]\ncommand = '[ ! -e intent ] || {{ {finish}; rm intent; }}; exec sh /here/serve'\nready = 'true'\n\
             [node.queue]\ncommand = 'exec /here/keeper records'\nholds = 'nothing'\n\
             [workload.operations]\nfiles = 'none'\napply = './keeper apply queue; sleep 0.5'\n\
             [invariant.state]\nlocal = true\ncommand = 'cat orders || true'\nholds = 'survives'\n[run]\nrecovery = '2s'\n"
        )
    };
    let order = |name: &str| format!("echo order {name} $(od -An -N4 -tu4 /dev/urandom) >> orders");
    let folder = Folder::new("");
    let serve = format!(
        "until [ -e taken ] || /here/keeper fields queue | grep -q size; do sleep 0.1; done\n[ -e taken ] || {{ mkdir taken; echo > intent; {}; rm intent; }}; exec sleep 1d",
        order("a")
    );
    folder.write("serve", &serve);
    let steps = "{ at = '0s', do = 'begin', operation = 'put a size=1' }, \
                 { after = 1, on = { fact = 'file-written', path = 'intent' }, within = '1s', do = 'kill', node = 'db' }";
    folder.expect(&system(&order("a")), steps, 0, Gap(&["varying-words"]));
    for wrong in [order("b"), format!("{0}; {0}", order("a"))] {
        folder.expect(&system(&wrong), steps, 1, Fingerprint("survives/"));
    }
}
