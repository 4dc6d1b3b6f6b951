//! Tests what programs can find out about their simulated machine. It must not depend on the host.

use crate::place::{DISGUISES, Place, assert_contains, succeed, trace};

/// Reads all that has told about the real computer.
const LOOK: &str = r#"
/here/look; date; uname -a; id; umask; nice; cat /proc/self/limits; ulimit -a; ulimit -Ha
cat /etc/hostname /etc/machine-id /etc/resolv.conf /etc/nsswitch.conf /etc/timezone; cksum /etc/localtime /etc/services
ls -fi /etc/pam.d /proc /proc/self/ /proc/self/fd /dev /usr /here; ls -l /proc/self/fd/ /etc/gai.conf /etc/security
find /proc /sys -type f -not -path '/proc/[0-9]*' -exec cksum {} +
cd /proc/$$ && cat stat status maps smaps io sched* mountinfo cgroup task/*/stat fdinfo/0 | cksum; pwd -P
stat -f / /disk /tmp /etc /proc /sys /here; stat /usr /bin/sh /etc /tmp
"#;

fn replay(place: &Place, disguise: &str) -> String {
    succeed(place.command(disguise).args(["replay", "plan.toml", "--log", "info"]))
}

#[test]
fn a_machine_is_the_same_on_every_computer() {
    let place = Place::new();
    place.compile("look");
    place.write("look.sh", LOOK);
    place.write_plan("[node.a]\ncommand = 'sh /here/look.sh; exec sleep 100'\n[run]\ntime = '1s'\n", "");
    let plain = replay(&place, "plain");
    assert_contains(&plain, &["processor 306f2, rdrand 0", "2 threads, one is second", " UTC 2023"]);
    assert_contains(&plain, &["nosuch: Name or service not known", "localhost has IPv6: 1", "Type: ext2/ext3"]);
    assert_contains(&plain, &["2 /sys/devices/system/cpu/possible", "Max open files", ", trace "]);
    assert_contains(&plain, &["page in memory 1, segment made at 0"]);
    for disguise in DISGUISES {
        let disguised = replay(&place, disguise);
        let difference = plain.lines().zip(disguised.lines()).find(|(one, other)| one != other);
        assert_eq!((difference, trace(&disguised)), (None, trace(&plain)), "with the disguise `{disguise}`");
    }
}

#[test]
fn each_machine_and_each_start_has_its_own_identity() {
    let place = Place::new();
    place.compile("look");
    let script = "sleep 0.1; /here/look; echo boot $(cat /proc/sys/kernel/random/boot_id) $(cat /etc/machine-id)\n\
                  for n in $(seq 100 140); do kill -0 $n 2>/dev/null && echo reaches $(cat /proc/$n/environ); done\n\
                  echo sees $(cat /proc/[0-9]*/environ | tr '\\0' '\\n' | grep ^NODE= | sort -u)\n";
    place.write("look.sh", script);
    let system = "[node.m]\ncount = 2\ncommand = 'sh /here/look.sh; exec sleep 100'\n[run]\ntime = '12s'\n";
    place.write_plan(system, "{ at = '10s', do = 'power-loss', node = 'm-1', down = '1s' }");
    let text = replay(&place, "plain");
    let lines = |word: &str| -> Vec<(&str, &str)> {
        let all = text.lines().filter_map(|line| line.split_once(&format!(": {word} ")));
        all.map(|(head, rest)| (&head[head.len() - 3..], rest)).collect()
    };
    assert_eq!(lines("monotonic").iter().map(|(_, time)| *time).collect::<Vec<_>>(), ["1"; 3], "{text}");
    assert_eq!(lines("sees").len(), 3, "{text}");
    assert!(lines("sees").iter().all(|(node, seen)| *seen == format!("NODE={node}")), "{text}");
    assert!(lines("reaches").iter().all(|(node, seen)| seen.contains(&format!("NODE={node}"))), "{text}");
    let mut boots: Vec<_> = lines("boot").into_iter().filter_map(|(_, ids)| ids.split_once(' ')).collect();
    boots.sort_unstable_by_key(|(_, machine)| *machine);
    assert_eq!(boots.chunk_by(|one, other| one.1 == other.1).count(), 2, "{text}");
    boots.sort_unstable();
    assert_eq!(boots.chunk_by(|one, other| one.0 == other.0).count(), 3, "{text}");
}

#[test]
fn a_file_of_etc_appears_only_if_a_command_names_it() {
    let place = Place::new();
    place.write("look.sh", "cd /etc; echo files: $(ls gai.conf host.conf 2>/dev/null).");
    let system = "[node.a]\ncommand = 'test -e /etc/host.conf; sh /here/look.sh; exec sleep 100'\n[run]\ntime = '1s'\n";
    place.write_plan(system, "");
    assert_contains(&replay(&place, "laptop"), &["files: host.conf."]);
}
