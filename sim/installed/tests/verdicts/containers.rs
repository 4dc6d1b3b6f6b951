//! Tests machines that run container images, and compose files.

use std::fs;

use serde_json::json;

use crate::{
    image,
    outcome::{
        Sign::{All, Checked, Fingerprint, Gap, Is, NoVerdict, Prints, Quotes, Says},
        expect,
    },
    wording,
};

/// The client runs in the image, too.
const CLIENT: &str = "
x-reenact:
  client:
    image: target/db.tar
    write: keeper set db $$KEY $$VALUE
    read: keeper get db $$KEY
    dump: keeper dump $$NODE
  run: {time: 4s}
";

pub const SHORT: &str = "\nx-reenact: {run: {time: 4s, recovery: 5s}}\n";

const POWER_LOSS: &str = "{ at = '2s', do = 'power-loss', node = 'db' }";

/// A compose file whose only service runs a script, and then a server.
pub fn script(script: &str, more: &str) -> String {
    let entrypoint = json!(["sh", "-c", format!("{script}; exec keeper serve log").replace('$', "$$")]);
    format!("services:\n  db: {{image: target/db.tar, entrypoint: {entrypoint}, {more}}}{SHORT}")
}

#[test]
fn a_power_loss_takes_what_a_program_in_an_image_has_not_synced() {
    let folder = image::folder(&[]);
    let with = |keys: &str| format!("services:\n  db: {{image: target/db.tar, {keys}}}{CLIENT}");
    for volumes in ["", "volumes: [/var/lib/db]"] {
        expect(folder.compose(&with(volumes), POWER_LOSS), 0, &[Checked("acknowledged")]);
        expect(
            folder.compose(&with(&format!("command: log --lazy, {volumes}")), POWER_LOSS),
            1,
            &[Fingerprint("acknowledged/")],
        );
    }
    expect(folder.compose(&with("tmpfs: /var/lib/db"), POWER_LOSS), 1, &[Fingerprint("acknowledged/")]);
}

#[test]
fn a_tmpfs_is_empty_after_its_service_stops() {
    let folder = image::folder(&[]);
    let with = |keys: &str| format!("services:\n  db: {{image: target/db.tar, {keys}}}{CLIENT}");
    for fault in ["kill", "restart"] {
        let step = POWER_LOSS.replace("power-loss", fault);
        expect(folder.compose(&with("tmpfs: /var/lib/db"), &step), 1, &[Fingerprint("acknowledged/")]);
        expect(folder.compose(&with("tmpfs: /run"), &step), 0, &[Checked("acknowledged")]);
    }
}

#[test]
fn a_program_gets_the_user_the_variables_and_the_files_of_its_service() {
    let folder = image::folder(&[("/srv/group/", 0o770, [0, 8], "")]);
    folder.write("conf/a", "bound");
    folder.write(".env", "OUTER=outer\n");
    let text = script(
        "echo \"$(id) $PWD $HOME $FROM $REPLACED $(cat /etc/hostname /conf/a /run/secrets/key)\"; \
         echo changed >/conf/a; echo x >/srv/group/a && sync && echo group writes; echo x >/ro/a; echo x >/etc/a",
        "hostname: first, environment: [REPLACED=$OUTER$$HOME], volumes: ['./conf:/conf', './absent:/ro:ro'], \
         secrets: [key], tmpfs: /run, ports: [80]",
    ) + "secrets: {key: {environment: OUTER}}";
    let found = folder.compose(&text, POWER_LOSS);
    let first = "uid=999(db) gid=998(db) groups=998(db),8(mail) /var/lib/db /var/lib/db image outer$HOME first";
    assert_eq!(found.text.matches("group writes").count(), 2, "{found}");
    expect(found, 0, &[first, "boundouter", "changed", "/ro/a: Read-only", "/etc/a: Permission denied"].map(Prints));
    assert_eq!(fs::read_to_string(folder.path("conf/a")).unwrap(), "bound");
    expect(folder.run(&["plan", "compose.yaml", "--seed", "1"]), 0, &[Says(wording::PORTS_IGNORED)]);
}

#[test]
fn a_report_hides_a_secret_before_it_shortens_a_log_line() {
    let folder = image::folder(&[]);
    folder.write(".env", "DB_PASSWORD=Xk29fLq7Rv83Wm4Tz8\n");
    // After its restart, the server logs every value. The excerpt around a value would start within the password.
    let gap = "-".repeat(37);
    let script = format!(
        "if [ -e seen ]; then n=0; while [ $$((n += 1)) -le 200 ]; do \
         for client in 0 1 2; do echo $$PASSWORD {gap} v$$client-$$n; done; done; fi; \
         echo >seen; sync; exec keeper serve log --lazy"
    );
    let service = json!({
        "image": "target/db.tar",
        "entrypoint": ["sh", "-c", script],
        "environment": {"PASSWORD": "${DB_PASSWORD}"},
    });
    expect(
        folder.compose(&format!("services:\n  db: {service}{CLIENT}"), POWER_LOSS),
        1,
        &[Fingerprint("acknowledged/")],
    );
    expect(folder.run(&["replay", "plan.toml"]), 1, &[Prints("`* ---")]);
}

#[test]
fn a_program_has_no_locale_and_a_writable_random_device() {
    let folder = image::folder(&[]);
    let lines = "echo \"locale <${LANG-none}>\"; echo seed >/dev/urandom && echo device writes";
    let texts = ["locale <none>", "db: device writes"].map(Prints);
    expect(folder.compose(&script(lines, ""), POWER_LOSS), 0, &texts);
    expect(folder.compose(&script(lines, "environment: [LANG=C]"), POWER_LOSS), 0, &[Prints("locale <C>")]);
}

#[test]
fn services_start_in_their_order_and_share_a_volume() {
    let text = r#"
services:
  a_user:
    image: target/db.tar
    entrypoint: sh -c 'cat /s/note; keeper set 172.28.0.9 k v && keeper get alias k && keeper dump 172.28.0.2; exec sleep 1d'
    depends_on: {db: {condition: service_healthy}, job: {condition: service_completed_successfully}}
    volumes: ['shared:/s:ro']
  db:
    image: target/db.tar
    entrypoint: sh -c 'sleep 3; exec keeper serve log'
    healthcheck: {test: [CMD, keeper, dump, 172.28.0.9]}
    networks: {default: {ipv4_address: 172.28.0.9, aliases: [alias]}}
  job:
    image: target/db.tar
    user: root
    entrypoint: sh -c 'sleep 1; echo from the job >/s/note; exit STATUS'
    volumes: ['shared:/s']
volumes: {shared: }"#;
    let folder = image::folder(&[]);
    let texts = ["a_user: from the job", "a_user: v", "a_user: Connection refused"].map(Prints);
    expect(
        folder.compose(&(text.replace("STATUS", "0") + SHORT), POWER_LOSS),
        0,
        &[All(&texts), Gap(&["shared-volume"])],
    );
    expect(
        folder.compose(&(text.replace("STATUS", "3") + SHORT), ""),
        3,
        &[NoVerdict("system-starts"), Says(wording::WAITS_FOR_JOB)],
    );
}

#[test]
fn an_upgrade_replaces_the_image_and_keeps_only_the_volumes() {
    let folder = image::folder(&[]);
    let config = json!({ "Cmd": ["sh", "-c", "echo second image; exec keeper serve log"], "User": "db", "WorkingDir": "/var/lib/db" });
    image::write(&folder, "next", &config, &[]);
    let with = |keys: &str| {
        format!(
            "services:\n  db: {{image: target/db.tar, x-reenact: {{upgrade: {{image: target/next.tar}}}}, {keys}}}{CLIENT}"
        )
    };
    let steps = "{ at = '1s', do = 'upgrade', node = 'db' }, { at = '3s', do = 'power-loss', node = 'db' }";
    expect(folder.compose(&with("volumes: [/var/lib/db]"), steps), 0, &[Prints("db: second image")]);
    expect(folder.compose(&with(""), steps), 1, &[Prints("db: second image"), Fingerprint("acknowledged/")]);
}

#[test]
fn a_plan_keeps_its_image_by_the_digest() {
    let folder = image::folder(&[]);
    folder.write("system.toml", "[node.db]\nimage = 'target/db.tar'\n[run]\ntime = '2s'\n");
    let (_, plan) = folder.run(&["plan", "system.toml", "--seed", "1"]);
    assert!(plan.contains("\"target/db.tar\" = \"sha256:"), "{plan}");
    folder.write("plan.toml", &plan);
    let trace = || {
        expect(folder.outcome(&["replay", "plan.toml", "--record", "target/trace"]), 0, &[]);
        fs::read_to_string(folder.path("target/trace")).unwrap()
    };
    let first = trace();
    fs::remove_dir_all(folder.path("target/cache")).unwrap();
    assert!(first == trace(), "the run depends on the inodes of the cache");
    image::write(&folder, "db", &json!({ "Cmd": ["sleep", "1d"] }), &[]);
    assert!(first == trace(), "the run uses the newer image");
    fs::remove_dir_all(folder.path("target/cache")).unwrap();
    expect(folder.outcome(&["replay", "plan.toml"]), 3, &[NoVerdict("images"), Says(wording::IMAGE_REPLACED)]);
}

#[test]
fn another_image_or_variable_needs_a_new_campaign() {
    let folder = image::folder(&[("/answer", 0o644, [0; 2], "0")]);
    let client = "client: {image: target/db.tar, command: sleep 1, verify: 'keeper dump db; exit $$((VALUE))'}";
    let client = client.replace("VALUE", "$$(cat /answer) + ${MORE:-0}");
    let run = "run: {time: 1s, faults: [kill]}";
    folder
        .write("compose.yaml", &format!("services: {{db: {{image: target/db.tar}}}}\nx-reenact: {{{client}, {run}}}"));
    let fuzz =
        |more: &[&str]| folder.outcome(&[&["fuzz", "compose.yaml", "--seeds", "1..1", "--no-shrink"], more].concat());
    expect(fuzz(&[]), 0, &[Is("/start/campaign", "1")]);
    expect(fuzz(&[]), 0, &[Is("/start/campaign", "1"), Is("/start/done", "1")]);
    fs::copy(folder.path("target/db.tar"), folder.path("target/good.tar")).unwrap();
    let other = image::folder(&[("/answer", 0o644, [0; 2], "1")]);
    fs::copy(other.path("target/db.tar"), folder.path("target/db.tar")).unwrap();
    expect(fuzz(&[]), 2, &[Says(wording::OTHER_IMAGE), Prints("--new-build")]);
    expect(fuzz(&["--new-build"]), 1, &[Is("/start/campaign", "2")]);
    fs::copy(folder.path("target/good.tar"), folder.path("target/db.tar")).unwrap();
    expect(fuzz(&["--new-build"]), 0, &[Is("/start/campaign", "3")]);
    folder.write(".env", "MORE=1");
    expect(fuzz(&[]), 2, &[Says(wording::OTHER_VARIABLE), Prints("--new-build")]);
}

#[test]
fn a_system_file_can_name_a_compose_file() {
    let folder = image::folder(&[]);
    folder.write("deploy/compose.yml", "services:\n  db: {image: target/db.tar, volumes: ['./a:/a']}");
    folder.write("system.toml", "compose = 'deploy/compose.yml'\nnode.db.holds = 'part'\n[run]\ntime = '2s'\n");
    expect(
        folder.run(&["plan", "system.toml", "--seed", "1"]),
        0,
        &["stores = \"part\"", "path = \"deploy/a\"", "time = \"2s\""].map(Prints),
    );
    folder.write("system.toml", "compose = 'deploy/compose.yml'\n[run]\ntim = '2s'\n");
    expect(folder.run(&["plan", "system.toml", "--seed", "1"]), 2, &[Prints("system.toml:3:"), Prints("`tim`")]);
}

#[test]
fn a_mount_within_the_directory_of_the_project_needs_its_place() {
    let (folder, volumes) = (image::folder(&[]), "volumes: ['.:/app', /app/modules], user: root");
    let text = script("echo x >/app/modules/a && echo it writes", volumes);
    expect(folder.compose(&text, ""), 3, &[Quotes("/app/modules"), Quotes(" ./modules")]);
    fs::create_dir(folder.path("modules")).unwrap();
    expect(folder.compose(&text, ""), 0, &[Prints("it writes")]);
    assert!(!folder.path("modules/a").exists());
}

#[test]
fn a_shared_volume_loses_unsynced_writes_with_the_last_machine_that_uses_it() {
    let text = r#"
services:
  db:
    image: target/db.tar
    user: root
    entrypoint: sh -c 'echo "has <$$(cat /s/a)> <$$(cat /s/b)>"; test -e /s/a || { echo 1 >/s/a; sync; sleep 2; echo 2 >/s/b; }; exec sleep 1d'
    volumes: ['shared:/s']
  other: {image: target/db.tar, entrypoint: sleep 1d, volumes: ['shared:/s']}
volumes: {shared: }"#;
    let (folder, loss) = (image::folder(&[]), "{ at = '2s', do = 'power-loss', node = 'NODE', disk = 'posix' }");
    let (text, of_db) = (text.to_owned() + SHORT, loss.replace("NODE", "db"));
    expect(folder.compose(&text, &of_db), 0, &[Prints("has <1> <2>")]);
    expect(folder.compose(&text, &format!("{}, {of_db}", loss.replace("NODE", "other"))), 0, &[Prints("has <1> <>")]);
}

#[test]
fn a_service_has_the_names_the_variables_and_the_files_that_docker_gives_it() {
    let large = "x".repeat(2 << 20);
    let of_user = |path, mode, text| (path, mode, [999, 998], text);
    let server = [of_user("/opt/a/", 0o755, ""), of_user("/opt/a/b/", 0o755, ""), of_user("/opt/a/b/conf/", 0o755, "")];
    let folder = image::folder(&[&server[..], &[of_user("/opt/a/b/large", 0o644, &large)]].concat());
    let text = r#"
name: shop
services:
  db: {image: target/db.tar, scale: 2}
  app:
    image: target/db.tar
    entrypoint: /start
    environment: {MEMBERS: mine, FIRST: "no"}
    configs: [{source: start, target: /start, mode: 0755}]
    depends_on: {db: {condition: service_healthy}}
configs:
  start:
    content: |
      #!/bin/sh
      keeper set shop-db-2 k two && echo "$$(keeper get db-2 k) $$MEMBERS $$FIRST" >/opt/a/b/conf/made
      cat /opt/a/b/conf/made >/proc/1/fd/1
      exec sleep 1d"#;
    expect(folder.compose(&(text.to_owned() + SHORT), ""), 0, &[Prints("app: two mine no")]);
}

#[test]
fn once_prepares_the_disk_of_an_image() {
    let more = "volumes: [/var/lib/db], x-reenact: {once: 'echo made $$KIND >note', env: {KIND: $$KIND}}";
    let text = script("cat note", more).replace("{run:", "{choices: {KIND: [early]}, run:");
    expect(image::folder(&[]).compose(&text, POWER_LOSS), 0, &[Prints("db: made early")]);
}

#[test]
fn an_entry_point_can_use_chroot_a_growing_mapping_and_a_shared_port() {
    let folder = image::folder(&[]);
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/verdicts/entry-point.c");
    let built = std::process::Command::new("cc").args(["-w", source, "-o"]).arg(folder.path("probe")).status();
    assert!(built.expect("the test needs a C compiler").success());
    let lines = "/here/probe; echo 10.9.9.9 added >>/etc/hosts; cat /etc/hosts /proc/self/mounts";
    let text = script(lines, "user: root, volumes: [/var/lib/db]");
    let of_calls =
        ["chroot 0 -1", "1 supplementary group: 0", "journal <grown>", "one socket has 20, sent to 127.0.0.5"];
    let of_musl = ["links at once 1", "robust 0", "no inheritance 1", "cancelled 77"];
    let texts = [&of_calls[..], &of_musl, &["db: 10.9.9.9 added", "/var/lib/db ext4"]].concat();
    let texts: Vec<_> = texts.into_iter().map(Prints).collect();
    expect(folder.compose(&text, POWER_LOSS), 0, &texts);
}
