//! Generates a sharded system with a `survives` invariant, and with procedures that add and drain shards.

use harness::Stream;

use super::{
    Verdict,
    features::{pick, some},
};
use crate::folder::Folder;

/// Sends each operation to the next of the present members.
const ROUTE: &str = "while read -r put name fields; do set -- $MEMBERS; shift $((${name#r} % $#))\n\
                     ./keeper $put $1 $name $fields || exit; done";

/// Copies the lines of `$NODE` to the first shard.
const DRAIN: &str = "lines=$(./keeper fields $NODE) || exit\necho \"$lines\" | FILTER | while read -r field name value; do\n\
                     [ -z \"$field\" ] || ./keeper put shard-1 $name $field=$value || exit; done";

/// Draws a file and runs it. Returns the verdict, and a report with the file, the command and its output.
pub fn judge(stream: &mut Stream, has_switch: bool) -> (Verdict, String) {
    let switch = if has_switch { pick(stream, &["restart", "drain"]) } else { "" };
    let mut admins = some(stream, &["drain", "grow", "compact"], &[0, 1, 2, 3]);
    admins.extend((switch == "drain" && !admins.contains(&switch)).then_some(switch));
    let system = text(stream, switch, &admins);
    let folder = Folder::new(&system);
    folder.write("route", ROUTE);
    folder.write("drain", &DRAIN.replace("FILTER", if switch == "drain" { "sed /^colour/d" } else { "cat" }));
    let requests = (1..=stream.range(6..=20)).map(|number| format!("put r{number} colour=red size=?\n"));
    folder.write("requests", &requests.collect::<String>());
    let scenario = if switch == "drain" { switch } else { pick(stream, &[&admins[..], &["faults"]].concat()) };
    let first = stream.range(1..=1_000_000);
    // A single plan may crash only a shard without data, or drain one before its first operation.
    let arguments = format!(
        "run system.toml {scenario} --jobs 1 --fail-fast --seeds {first}..{}",
        first + if has_switch { 7 } else { 1 }
    );
    let output = folder.line(&arguments);
    let verdict = match (output.status, has_switch) {
        (0, false) => Verdict::PassedAsItShould,
        (1, true) if output.fingerprint().starts_with("survives/") => Verdict::FailedAsItShould,
        (1, _) => Verdict::WrongFailure,
        (0, true) => Verdict::WrongPass,
        (status, _) => Verdict::WrongStatus(status),
    };
    (verdict, format!("{system}\n$ reenact {arguments}\n{output}"))
}

fn text(stream: &mut Stream, switch: &str, admins: &[&str]) -> String {
    let node = format!("holds = 'part'\ncommand = 'exec /here/keeper records {switch}'\n");
    let table = |admin: &&str| match *admin {
        "drain" => "[admin.drain]\nnode = 'shard-2'\n\
                    steps = [{ do = 'run', command = 'sh drain' }, { do = 'lose', may-lose = false }]\n"
            .to_owned(),
        "grow" => {
            format!("[node.spare]\nspare = true\n{node}[admin.grow]\nsteps = [{{ do = 'start', node = 'spare' }}]\n")
        }
        _ => "[admin.compact]\ncommand = './keeper compact $NODE'\n".to_owned(),
    };
    let faults = [
        some(stream, &["kill", "restart", "power-loss"], &[1, 2, 3]),
        some(stream, &["pause", "partition", "clock"], &[0, 1, 3]),
    ];
    format!(
        "[node.shard]\ncount = {}\n{node}{}[workload.operations]\nfiles = 'requests'\napply = 'sh route'\n\
         [invariant.state]\ncommand = '/here/keeper fields $NODE'\nholds = 'survives'\nlocal = {}\n\
         [run]\nrecovery = '5s'\nfaults = {:?}\n",
        pick(stream, &["2", "3", "[2, 4]"]),
        admins.iter().map(table).collect::<String>(),
        stream.ratio(1, 3),
        faults.concat(),
    )
}
