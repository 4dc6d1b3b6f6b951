//! Checks how `--run-timeout` applies to the runs that generate plans.

use crate::{
    folder::Folder,
    functions::compile,
    outcome::{
        Sign::{Is, NoVerdict, Passed, Says},
        expect,
    },
    wording,
};

const RECORDED: &str = "[run]\nfaults = ['kill']\ntime = '3s'\n\
    [node.db]\ncommand = 'touch a; mv a b; exec sleep 1d'\nready = 'true'\n";

const GENERATED: &str = "[node.db]\ncommand = '/here/keeper records'\n\
    [workload.operations]\napply = './keeper apply $NODE'\nlearn = 'echo put a size=1'\ngenerate = 'cat'\n\
    [invariant.state]\ncommand = './keeper fields $NODE'\nproperty = 'survives'\n\
    [run]\nrecovery = '3s'\nfaults = ['kill', 'restart']\n";

#[test]
fn a_higher_timeout_lets_a_slow_host_generate_plans() {
    for system in [RECORDED, &format!("{RECORDED}once = 'touch c'"), GENERATED] {
        let folder = Folder::new(system);
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/verdicts/slow_host.c");
        compile(&folder, "cc", &["-shared", "-fPIC", "-o", "slow_host.so", source]);
        let slowly = |line: &str| {
            let mut command = folder.command(&Vec::from_iter(line.split(' ')));
            command.env("LD_PRELOAD", folder.path("slow_host.so"));
            command
        };
        expect(Folder::finish(&mut slowly("run system.toml faults --seed 3")), 3, &[Says(wording::REAL_TIME)]);
        let mut patient = slowly("run system.toml faults --seed 3 --json --run-timeout 1000000h");
        expect(Folder::finish_json(&mut patient), 0, &[Passed(1)]);
        if system == RECORDED {
            // This command has no such option, and takes the recording from the cache.
            expect(Folder::finish(&mut slowly("plan system.toml --seed 3")), 0, &[]);
        }
    }
}

#[test]
fn a_lower_timeout_does_not_stop_a_recording_run() {
    let found = Folder::new(RECORDED).line("run system.toml --seed 3 --run-timeout 1ns");
    expect(found, 3, &[NoVerdict("run-timeout"), Is("/rows/0/scenario", "faults")]);
}
