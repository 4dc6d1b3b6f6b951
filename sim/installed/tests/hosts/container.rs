//! Checks that a program sees the same container under real Docker as on a simulated machine. Both use the same compose
//! file.

use std::process::Command;

use crate::place::{Place, succeed};

/// Imports the program with its libraries, a few accounts, and files with other owners, as the image `$0`.
const IMPORT: &str = r#"
set -e; mkdir -p root/etc root/tmp root/data root/home/app; chmod 1777 root/tmp; chmod 750 root/data
cp --parents --dereference $(ldd container | grep -o '/[^ ]*') root; cp container root
printf 'root:x:0:0::/root:/bin/sh\napp:x:999:998::/home/app:/bin/sh\n' >root/etc/passwd
printf 'root:x:0:\napp:x:998:\nmail:x:8:app\n' >root/etc/group
echo hidden >root/etc/private; chmod 600 root/etc/private; echo from the image >root/data/first
tar --create --file image.tar --directory root --owner 0 --group 0 --exclude ./data .
tar --append --file image.tar --directory root --owner 999 --group 998 ./data
docker import --change 'ENV OF_IMAGE=image REPLACED=image' --change 'ENTRYPOINT ["/container"]' image.tar "$0"
rm -r root image.tar
"#;

/// The network has no way out.
const FILE: &str = r#"
services:
  peer:
    image: IMAGE
    networks: {default: {aliases: [alias]}}
  probe:
    image: IMAGE
    hostname: first
    command: one "two words" 'a $$b' ''
    environment: [REPLACED=service, EMPTY=]
    volumes: ['data:/data', 'fresh:/fresh', './bound:/bound:ro']
    tmpfs: /scratch
    secrets: [key]
    configs: [{source: config, target: /config, mode: 0555}]
    depends_on: [peer]
    MORE
volumes: {data: , fresh: }
networks: {default: {internal: true}}
secrets: {key: {file: key}}
configs: {config: {content: of the file}}
x-reenact: {run: {time: 1s, recovery: 2s, faults: []}}
"#;

/// A line without the differences that sim/compose/README.md names.
fn without_documented(line: &str) -> String {
    match line.split_once(", ") {
        Some((kind, terminal)) if kind.starts_with("descriptor") => format!("{} {terminal}", &kind[..12]),
        _ if line.starts_with("/config: ") => line.split(", owner").next().unwrap_or(line).to_owned(),
        _ if line.starts_with("chown: ") && line != "chown: ok" => "chown fails".to_owned(),
        _ => line.to_owned(),
    }
}

/// The project of Compose, and its image. Both are removed at the end.
struct Project {
    place: Place,
    name: String,
}

impl Project {
    fn compose(&self, arguments: &str) -> Command {
        let installed = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/tools/bin/docker-compose");
        let mut command = Command::new(std::env::var_os("REENACT_COMPOSE").unwrap_or(installed.into()));
        command.args(["--project-name", &self.name]).args(arguments.split(' '));
        command.current_dir(self.place.work());
        command
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        let _ = self.compose("down --volumes --timeout 0 --rmi all").output();
    }
}

fn seen(log: &str) -> Vec<String> {
    let lines: Vec<&str> = log.lines().filter_map(|line| Some(line.split_once("sees ")?.1.trim_end())).collect();
    assert_eq!(lines.last(), Some(&"the end"), "{log}");
    lines.into_iter().map(without_documented).collect()
}

#[test]
#[ignore = "slow: it needs Docker"]
fn a_program_sees_the_same_container_as_in_docker() {
    let place = Place::new();
    let suffix = place.root().file_name().expect("it has a name").to_string_lossy().to_lowercase().replace('.', "");
    let project = Project { place, name: format!("reenact-test-{suffix}") };
    let (place, name) = (&project.place, &project.name);
    place.compile("container");
    std::fs::create_dir(place.work().join("bound")).expect("the directory is writable");
    place.write("bound/note", "bound");
    place.write("key", "secret");
    succeed(Command::new("sh").args(["-c", IMPORT, name]).current_dir(place.work()));
    let mut differences = Vec::new();
    for more in ["", "user: app", "user: '1234:55'\n    group_add: [mail]\n    working_dir: /new/place"] {
        place.write("compose.yaml", &FILE.replace("IMAGE", name).replace("MORE", more));
        succeed(&mut project.compose("up --detach peer"));
        let real = succeed(&mut project.compose("up --no-log-prefix probe"));
        succeed(&mut project.compose("down --volumes --timeout 0"));
        let reenact = |arguments: &str| {
            let cache = place.work().join("target/cache");
            succeed(place.command("plain").env("REENACT_CACHE", cache).args(arguments.split(' ')))
        };
        let plan = reenact("plan compose.yaml --seed 1");
        place.write("plan.toml", plan.split("\nhint: ").next().expect("`split` returns a first part"));
        let simulated = reenact("replay plan.toml --log info");
        let (real, simulated) = (seen(&real), seen(&simulated));
        let only = |side: &str, lines: &[String], other: &[String]| -> Vec<String> {
            let own = lines.iter().filter(|line| !other.contains(line));
            own.map(|line| format!("with `{more}`, only {side}: {line}")).collect()
        };
        differences.extend([only("Docker", &real, &simulated), only("Reenact", &simulated, &real)].concat());
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
