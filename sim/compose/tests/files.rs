//! Tests reading compose files, including ones with editor artifacts such as byte order marks, and ones with mistakes.

use std::{fs, path::Path};

use compose::{Project, Source, Variables};

fn read(files: &[(&str, &[u8])]) -> Result<Project, String> {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("sub")).unwrap();
    files.iter().for_each(|(name, bytes)| fs::write(folder.path().join(name), bytes).unwrap());
    let read = compose::read(&folder.path().join("compose.yaml"), &Variables::new());
    read.map_err(|error| error.to_string().replace(&format!("{}/", folder.path().display()), ""))
}

#[test]
fn marks_and_line_ends_of_editors_change_nothing() {
    let meaning = |change: fn(String) -> String| {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/files/forms");
        let names = ["compose.yaml", ".env", "a.env"];
        let texts = names.map(|name| change(fs::read_to_string(folder.join(name)).unwrap()));
        let files: Vec<_> = names.into_iter().zip(texts.iter().map(String::as_bytes)).collect();
        let services = read(&files).unwrap().services.into_iter();
        services.map(|service| (service.image, service.command, service.environment)).collect::<Vec<_>>()
    };
    let clean = meaning(|text| text);
    assert_eq!(clean[0].0, "db:7");
    assert_eq!(clean[2].2["DEFAULTS"], "a  c 7e ");
    assert_eq!(clean, meaning(|text| format!("\u{feff}{}", text.replace('\n', "\r\n"))));
    assert_eq!(clean, meaning(|text| text.replace('\n', "\r")));
    assert_eq!(clean, meaning(|text| text.trim_end().to_owned()));
}

#[test]
fn ignored_keys_and_missing_variables_are_named_once() {
    let text = "services:\n  a: {image: $A$A:1, ports: [80]}\n  b: {image: b, ports: [81], deploy: {mode: global}}";
    let project = read(&[("compose.yaml", text.as_bytes())]).unwrap();
    assert_eq!(Vec::from_iter(project.ignored), ["deploy.mode", "ports"]);
    assert_eq!(Vec::from_iter(project.unset), ["A"]);
}

#[test]
fn a_mistake_has_its_place_and_its_remedy() {
    for (line, message) in [
        ("imag: b", "4:5: unknown key `imag`"),
        ("image: b", "4:5: `image` occurs twice"),
        ("\tuser: b", "indent with plain spaces"),
        ("network_mode: host", "4:5: each machine has a network address of its own"),
        ("extends: b", "compose.yaml has no service `b`"),
        ("extends: a", "4:5: services extend each other in a circle"),
        ("extends: {file: b.yaml, service: a}", "4:15: there is no file b.yaml"),
        ("depends_on: [b]", "4:5: no service `b` starts"),
        ("volumes: [data:/data]", "4:15: `data` is not declared"),
        ("volumes: [./data:data]", "a path below `/`"),
        ("command: a && b", "4:5: cannot split the command: `&` needs a shell"),
        ("command: a 'b", "is not closed"),
        ("user: ${NAME:?choose one}", "4:5: set the variable `NAME`: choose one"),
        ("user: ${NAME%x}", "write `$$`"),
        ("user: ${NAMEé}", "write `$$`"),
        ("user: *other", "4:11: no anchor `&other`"),
        ("x-reenact: {ready: 'ping $NODE'}", "4:17: `NODE` is not set; for a variable of the run, write `$$NODE`"),
        ("env_file: absent.env", "4:5: there is no file absent.env"),
        ("env_file: bad.env", "bad.env:2:1: the quotes around the value of `B` are not closed"),
    ] {
        let text = format!("services:\n  a:\n    image: a\n    {line}\n");
        let error = read(&[("compose.yaml", text.as_bytes()), ("bad.env", b"A=1\nB='2\n")]).unwrap_err();
        assert!(error.contains(message), "{line}: {error}");
    }
    assert!(read(&[("compose.yaml", b"")]).unwrap_err().contains("the file is empty"));
    assert!(read(&[("compose.yaml", b"# caf\xe9\n")]).unwrap_err().contains("UTF-8"));
}

/// Reads a service with the volume `v`, and with further lines.
fn with_volume(volume: &str, more: &str) -> Result<Project, String> {
    let text = format!("volumes:\n  v: {volume}\nservices:\n  a:\n    image: a\n    volumes: [v:/v]\n{more}");
    read(&[("compose.yaml", text.as_bytes())])
}

#[test]
fn the_options_of_a_driver_choose_the_source_of_a_volume() {
    let (plain, path) = (Source::Volume(Some("v".to_owned())), Source::Path("/srv".into()));
    for (volume, source, is_read_only, ignored) in [
        ("", &plain, false, ""),
        ("{driver: local, driver_opts: {size: 1G}}", &plain, false, "driver_opts.size"),
        ("{driver_opts: {type: tmpfs}}", &Source::Memory, false, ""),
        ("{driver_opts: {type: tmpfs, device: tmpfs, o: 'rw,uid=7'}}", &Source::Memory, false, "driver_opts.o.uid"),
        ("{driver_opts: {type: none, device: /srv, o: bind}}", &path, false, ""),
        ("{driver_opts: {type: none, device: /srv, o: 'ro,rbind'}}", &path, true, ""),
    ] {
        let project = with_volume(volume, "").unwrap();
        let mount = &project.services[0].mounts[0];
        assert_eq!((&mount.source, mount.is_read_only), (source, is_read_only), "{volume}");
        assert_eq!(String::from_iter(project.ignored), ignored);
    }
}

#[test]
fn a_volume_that_machines_cannot_have_is_refused() {
    let memory = "{driver_opts: {type: tmpfs, device: tmpfs}}";
    for (volume, more, message) in [
        ("{driver: rexray}", "", "2:7: the volume `v` has a driver other than `local`; remove"),
        ("{driver_opts: {type: nfs, o: addr=bind.example, device: ':/a'}}", "", "neither `type: tmpfs` nor `o: bind`"),
        ("{driver_opts: {type: ext4, device: /dev/sdb}}", "", "remove `driver` and `driver_opts`"),
        ("{driver_opts: {o: bind}}", "", "give it a `device`"),
        ("{driver_opts: {typ: tmpfs}}", "", "unknown option `typ`"),
        (memory, "  b: {image: b, volumes: [v:/v]}", "7:27: the volume `v` is in memory, and cannot be shared"),
        (memory, "    scale: 2", "cannot be shared"),
    ] {
        let error = with_volume(volume, more).unwrap_err();
        assert!(error.contains(message), "{volume}: {error}");
    }
}

#[test]
fn a_file_that_grows_without_bounds_is_refused() {
    let aliases: String = (1..40).map(|level| format!("x-{level}: &a{level} [*a{0}, *a{0}]\n", level - 1)).collect();
    let doubled = "A=xx\n".to_owned() + &"A=$A$A\n".repeat(40);
    for (text, variables, message) in [
        (format!("x-0: &a0 text\n{aliases}"), "", "more than 32 MiB"),
        (format!("x-0: {}", "[".repeat(100_000)), "", "nested more than 64 deep"),
        (format!("x-0: {}{}", "${A:-".repeat(1000), "}".repeat(1000)), "", "is no variable"),
        ("services:".to_owned(), &doubled, "the value has more than"),
        ("#".repeat(2 << 20), "", "the file has more than"),
    ] {
        let error = read(&[("compose.yaml", text.as_bytes()), (".env", variables.as_bytes())]).unwrap_err();
        assert!(error.contains(message), "{message}: {error}");
    }
}

#[test]
fn no_part_of_a_file_causes_a_panic() {
    let text = include_str!("files/forms/compose.yaml");
    let refused = (0..text.len()).step_by(7).filter(|end| read(&[("compose.yaml", &text.as_bytes()[..*end])]).is_err());
    assert!(refused.count() > 100);
}

#[test]
fn an_override_file_changes_a_file_with_a_usual_name() {
    let base = b"services: {a: {image: a, command: one, environment: {A: 1, B: 2, C: 3}, volumes: [/a]}}";
    let more = b"services: {a: {command: [two], environment: {B: 4, C: !reset null}, volumes: [/b]}}";
    let files = [("compose.yaml", &base[..]), ("compose.override.yaml", more)];
    let service = read(&files).unwrap().services.remove(0);
    assert_eq!((service.command, service.mounts.len()), (Some(vec!["two".to_owned()]), 2));
    assert_eq!(format!("{:?}", service.environment), r#"{"A": "1", "B": "4"}"#);
    let alone = read(&[files[0], files[1], (".env", b"COMPOSE_FILE=compose.yaml")]).unwrap();
    assert_eq!(alone.services[0].command, Some(vec!["one".to_owned()]));
    assert!(read(&[("compose.yaml", b"include: [compose.yaml]")]).unwrap_err().contains("in a circle"));
}

/// `docker compose config` does not print the value of a secret, so the test `oracle` cannot compare it.
#[test]
fn an_included_file_takes_named_variables_from_its_own_file() {
    let included = b"services: {a: {image: a, environment: [V], secrets: [s]}}\nsecrets: {s: {environment: V}}";
    let files = [("compose.yaml", &b"include: [sub/c.yaml]"[..]), ("sub/c.yaml", included), ("sub/.env", b"V=sub")];
    let service = read(&files).unwrap().services.remove(0);
    assert_eq!((&service.environment["V"][..], &service.mounts[0].source), ("sub", &Source::Text("sub".to_owned())));
    assert!(read(&files[..2]).unwrap_err().contains("sub/c.yaml:2:11: set the variable `V`"));
}

#[test]
fn what_an_override_file_replaces_is_not_refused() {
    let base = b"services: {a: {image: a, volumes: ['nfs:/d'], env_file: [absent.env, /dev/null]}}
volumes: {nfs: {driver_opts: {type: nfs}}}";
    let with = |more: &str| read(&[("compose.yaml", base), ("compose.override.yaml", more.as_bytes())]);
    let optional = "env_file: [{path: absent.env, required: false}]";
    assert!(with("# Nothing changes.").unwrap_err().contains("there is no file absent.env"));
    assert!(with(&format!("services: {{a: {{{optional}}}}}")).unwrap_err().contains("the volume `nfs`"));
    let project = with(&format!("services: {{a: {{{optional}, volumes: [/d]}}}}")).unwrap();
    assert_eq!(Vec::from_iter(project.services[0].mounts.iter().map(|mount| &mount.source)), [&Source::Volume(None)]);
}

#[test]
fn references_stand_for_variables_whatever_the_names_around_them() {
    let folder = tempfile::tempdir().unwrap();
    let (file, variables) = (folder.path().join("c.yaml"), Variables::from([("P".to_owned(), "sesame".to_owned())]));
    fs::write(&file, "services: {environment: {image: $P, environment: {image: a, KEY: $P}}}").unwrap();
    let service = compose::read_with_references(&file, &variables, folder.path()).unwrap().services.remove(0);
    let values = |text: &str| {
        Vec::from_iter(compose::references(text, folder.path(), &variables).into_iter().map(|it| it.value))
    };
    assert_eq!(service.image, "sesame");
    assert_eq!(values(&service.environment["KEY"]), [Some("sesame".to_owned())]);
    assert_eq!(values("${env:P:-localhost:80} ${env:P}"), []);
}

#[test]
fn a_grace_period_is_a_duration_of_go() {
    let grace_ms = |value: &str| {
        let text = format!("services:\n  a: {{image: a, stop_grace_period: '{value}'}}");
        read(&[("compose.yaml", text.as_bytes())])
            .ok()
            .map(|project| project.services[0].stop_grace.unwrap().as_millis())
    };
    assert_eq!(["1m30s", "1.5s", "250ms", "0"].map(grace_ms), [90_000, 1500, 250, 0].map(Some));
    assert_eq!(["10", "s1", "1x", "-1s", "1.2.3s"].map(grace_ms), [None; 5]);
}
