//! Tests that a check retries only on the machines that have not answered, and still sees the data of all.

use crate::{folder::Folder, outcome::Sign::Fact, promises::LOST};

/// Two machines with the same data. Once `b` has restarted, it starts to answer only after two seconds.
fn system(dump: &str) -> String {
    format!(
        "[node.a]\ncommand = '/here/keeper serve log'\n\
         [node.b]\ncommand = '[ -n \"$FIRST\" ] || sleep 2; exec /here/keeper relay a'\nready = 'true'\n\
         [client]\nwrite = './keeper set a $KEY $VALUE'\nevery = '100ms'\ndump = '{dump}'\n\
         [run]\ntime = '5s'\nrecovery = '8s'\n"
    )
}

#[test]
fn a_check_step_dumps_a_correct_machine_only_once() {
    let dump = "echo >> /disk/dumps-$NODE; ./keeper dump $NODE";
    let system = system(dump) + "[admin.count]\ncommand = '[ $(wc -l < /disk/dumps-a) = 1 ] || exit 99'";
    let steps = "{ at = '1s', do = 'kill', node = 'b', down = '1ms' }, { at = '1.1s', do = 'check' }, \
                 { at = '4.5s', do = 'admin', name = 'count' }";
    Folder::new("").expect(&system, steps, 0, Fact("checked", 1));
}

#[test]
fn the_final_check_notices_a_loss_on_a_machine_that_has_already_answered() {
    let dump = "[ $NODE = a -a -e /disk/lost ] || ./keeper dump $NODE || { touch /disk/lost; false; }";
    Folder::new("").expect(&system(dump), "{ at = '4.9s', do = 'kill', node = 'b', down = '1ms' }", 1, LOST);
}
