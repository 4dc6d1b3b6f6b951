//! Tests Reenact with real Docker containers, so the Docker engine must be running. The images are built from local
//! files, and need no registry.

use std::{fs, path::Path, process::Command};

use crate::{
    findings::{self, trace_of},
    place::{Place, assert_contains, expect, succeed},
};

/// The options that `doctor` must name.
const OPTIONS: &str = "--security-opt seccomp=unconfined --security-opt apparmor=unconfined";

/// Imports programs with their libraries, the settings that all users may read, and the folder `work`.
const IMPORT: &str = r#"
set -e; name=$1; shift; root=$PWD/root; mkdir -p root/usr/bin root/usr/lib root/usr/lib64 root/var/tmp root/tmp
chmod 1777 root/tmp; for link in bin lib lib64 sbin; do ln -s usr/$link root/$link; done
copy() { cp -RP --parents "$(realpath "$(dirname "$1")")/$(basename "$1")" "$(realpath "$1")" "$root" 2>/dev/null; }
for program in ./reenact $(for name; do command -v "$name"; done); do
    for file in $(ldd "$program" | grep -o '/[^ ]*'); do copy "$file" || true; done
    test "$program" = ./reenact || copy "$program" || true
done
cp -RP --parents /usr/lib/*/ld-linux* /usr/lib/*/gconv /usr/lib/locale /usr/lib/ssl /usr/lib/os-release "$root"
cp -RP --preserve=timestamps /etc work "$root" 2>/dev/null || true
cp reenact root/reenact
tar --create --directory=root . | docker import - "$name"
"#;

/// An image of `ci/deploy/docker/Dockerfile`, on a base with some programs of this computer.
pub struct Image(String);

impl Image {
    pub fn new(place: &Place, programs: &[&str]) -> Self {
        succeed(Command::new("docker").arg("info"));
        let name = place.root().file_name().expect("it has a name").to_string_lossy().to_lowercase();
        let image = Self(format!("reenact-test{name}"));
        let base = format!("{}-base", image.0);
        let mut import = Command::new("sh");
        succeed(import.args(["-c", IMPORT, "sh", &base, "sh"]).args(programs).current_dir(place.root()));
        let context = place.root().join("context");
        fs::create_dir(&context).expect("the folder is writable");
        fs::hard_link(place.program(), context.join("reenact")).expect("the folder is writable");
        let dockerfile = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../ci/deploy/docker/Dockerfile");
        fs::copy(dockerfile, context.join("Dockerfile")).expect("the folder is writable");
        let mut build = Command::new("docker");
        build.args(["build", "--network=none", "--tag", &image.0, "--build-arg", &format!("BASE={base}")]);
        succeed(build.arg(context).env("DOCKER_BUILDKIT", "0"));
        image
    }

    /// The program in a new container.
    pub fn command(&self, more: &[&str], has_options: bool) -> Command {
        let mut command = Command::new("docker");
        command.args(["run", "--rm", "--network=none"]).args(OPTIONS.split(' ').filter(|_| has_options)).args(more);
        // A volume on `/usr` hides the program of the image.
        command.args(more.iter().any(|option| option.contains("/usr")).then_some("--entrypoint=/reenact")).arg(&self.0);
        command
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        let _ = Command::new("docker").args(["rmi", &self.0, &format!("{}-base", self.0)]).output();
    }
}

#[test]
#[ignore = "slow: it needs Docker"]
fn an_image_gives_the_same_failure_from_docker_and_from_its_file() {
    let (programs, place) = (Place::new(), Place::new());
    let image = Image::new(&programs, &["redis-server", "redis-cli"]);
    let base = format!("{}-base", image.0);
    let file = include_str!("../../../../scenarios/installed/systems/redis.yaml").replace("debian-redis", &base);
    let command = |disguise, cache: &str| {
        let mut command = place.command(disguise);
        command.env("REENACT_CACHE", place.work().join("target").join(cache));
        command
    };
    place.write("safe.yaml", &file.replace("--dir", "--appendfsync always --dir"));
    succeed(command("plain", "first").args(["run", "safe.yaml", "--seed", "1"]));
    place.write("redis.yaml", &file.replace("--appendonly yes", "--appendonly no"));
    let steps = "steps = [{ at = '0s', do = 'kill', node = 'redis' }]";
    let plan = succeed(command("plain", "first").args(["plan", "redis.yaml", "--seed", "1"]));
    let system = &plan[plan.find("reenact = 1").expect("it is a plan")..plan.find("\nknobs").expect("it has knobs")];
    place.write("plan.toml", &format!("{system}\n{steps}\n"));
    let from_docker = trace_of(command("plain", "first"), "plan.toml");

    let saved = place.root().join("image.tar");
    succeed(Command::new("sh").args(["-c", "docker save $0 > $1", &base]).arg(&saved));
    drop(image);
    succeed(Command::new("chmod").args(["-R", "a+rwX"]).arg(place.root()));
    let mut as_user = command("user", "second");
    as_user.env("REENACT_IMAGES", saved);
    assert_eq!(trace_of(as_user, "plan.toml"), from_docker);
}

const LOST_WRITE: &str = "reenact = 1\nscenario = 'faults'\nseed = '1'\nsystem = '''
[node.db]\ncommand = 'redis-server --protected-mode no'
[client]\nwrite = 'redis-cli -e -h db set $KEY $VALUE'\nread = 'redis-cli -e -h db get $KEY'
[run]\ntime = '3s'\n'''\nsteps = [{ at = '2s', do = 'power-loss', node = 'db', down = '100ms' }]";

#[test]
#[ignore = "slow: it needs Docker"]
fn a_container_needs_only_the_options_that_doctor_names() {
    let place = findings::place();
    place.write("plan.toml", LOST_WRITE);
    let image = Image::new(&place, &["cat", "sleep", "redis-server", "redis-cli"]);
    let remedy = format!("start the container with `{OPTIONS}`");
    assert_contains(&expect(image.command(&[], false).arg("doctor"), 3), &[&remedy]);
    let run = ["run", "scenarios/installed/systems/redis.toml", "--seed", "1"];
    assert_contains(&expect(image.command(&[], false).args(run), 3), &[&remedy]);
    succeed(image.command(&[], true).arg("doctor"));
    let plain = trace_of(place.command("plain"), "plan.toml");
    for user in [&["--user=0"][..], &["--user=1000", "--cap-drop=ALL", "--security-opt=no-new-privileges"]] {
        assert_eq!(trace_of(image.command(user, true), "plan.toml"), plain, "with {user:?}");
    }
    let profile =
        concat!("--security-opt=seccomp=", env!("CARGO_MANIFEST_DIR"), "/../../ci/deploy/docker/reenact-seccomp.json");
    // The profile for AppArmor would have to be loaded on this host.
    let narrow = [profile, "--security-opt=apparmor=unconfined", "--user=1000", "--cap-drop=ALL"];
    assert_eq!(trace_of(image.command(&narrow, false), "plan.toml"), plain, "with the seccomp profile");
}
