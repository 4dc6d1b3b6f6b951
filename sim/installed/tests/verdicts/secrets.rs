//! Checks that secrets are never written to a plan, a report, a log or a build record.

use std::{
    ffi::OsStr,
    fs,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
};

use crate::{
    folder::Folder,
    image,
    lost_status::write_script,
    outcome::{
        Sign::{Cause, CauseEnds, Fingerprint},
        expect,
    },
};

/// Returns the files below a directory that contain a text.
fn files_with(directory: &Path, text: &str) -> Vec<PathBuf> {
    let search = |path: PathBuf| match path.is_dir() {
        true => files_with(&path, text),
        false => Vec::from_iter(String::from_utf8_lossy(&fs::read(&path).unwrap()).contains(text).then_some(path)),
    };
    fs::read_dir(directory).unwrap().flat_map(|entry| search(entry.unwrap().path())).collect()
}

#[test]
fn plans_and_reports_contain_neither_an_inherited_value_nor_a_long_part_of_a_secret() {
    let folder = Folder::new("");
    folder.write(
        "check.sh",
        "echo \"got ${SHOP_TOKEN%???????????????}...${SHOP_TOKEN#????????????????????} here\"; exit 1",
    );
    fs::create_dir(folder.path("target")).unwrap();
    let mut command =
        folder.command(&["test", "--json", "--seed", "1", "--junit", "target/junit.xml", "--", "sh check.sh"]);
    command.envs([("LANGFUSE_SK", "sesame-opens"), ("SHOP_CODE", "#4711"), ("LANG", "xx_XX.UTF-8")]);
    command.env("SHOP_TOKEN", "madeupa1b2c3d4e5f6g7h8i9j0k1l2m3");
    expect(Folder::finish_json(&mut command), 1, &[]);
    let target = folder.path("target");
    for secret in ["sesame-opens", "\"#4711\"", "madeupa1b2c3", "h8i9j0k1l2m3"] {
        assert_eq!(files_with(&target, secret), Vec::<PathBuf>::new(), "{secret}");
    }
    for harmless in ["xx_XX.UTF-8", "got *...* here"] {
        assert!(!files_with(&target, harmless).is_empty(), "{harmless}");
    }
}

/// A project whose server prints a password, and fails when it restarts.
fn project_with_password(entrypoint: &str) -> Folder {
    let folder = image::folder(&[]);
    let compose = format!(
        "services:\n  db:\n    image: target/db.tar\n    entrypoint: {entrypoint}\n    environment: [TOKEN]\n    \
         secrets: [s]\nsecrets: {{s: {{file: ./secret}}}}\n\
         x-reenact: {{run: {{time: 1s, faults: [kill], without: [aimed-faults], alarms: [bad]}}}}"
    );
    folder.write("compose.yaml", &compose);
    folder.write(".env", "TOKEN=battery-staple\nFLAGS='-e -u'\n");
    folder.write("secret", "open sesame\n");
    folder
}

const PRINTS_PASSWORD: &str = "[sh, -c, 'echo uses $$TOKEN $$(cat /run/secrets/s); echo bad $$TOKEN; sleep 1d']";

#[test]
fn reports_logs_and_corpora_are_masked() {
    let folder = project_with_password(PRINTS_PASSWORD);
    expect(folder.line("run compose.yaml --seed 1 --out target/out --junit target/junit.xml"), 1, &[]);
    expect(folder.line("fuzz compose.yaml --seeds 1..1 --no-shrink --corpus target/out/corpus"), 1, &[]);
    let (_, log) = folder.run(&["replay", "target/out/faults-1.toml", "--log", "info"]);
    folder.write("target/out/log", &log);

    let out = folder.path("target/out");
    fs::remove_file(out.join("faults-1.state")).unwrap();
    for secret in ["battery-staple", "sesame"] {
        assert_eq!(files_with(&out, secret), Vec::<PathBuf>::new(), "{secret}");
    }
    assert_eq!(files_with(&out, "\"disks\":"), Vec::<PathBuf>::new());
    let masked = files_with(&out, "bad *");
    for name in ["faults-1.html", "faults-1.txt", "log"] {
        assert!(masked.contains(&out.join(name)), "{name}: {masked:?}");
    }
    assert!(masked.iter().any(|path| path.starts_with(out.join("corpus"))), "{masked:?}");
}

#[test]
fn a_large_secret_file_and_a_token_that_starts_like_a_path_are_masked() {
    let prints =
        "{ read a; read b; } </run/secrets/s; echo uses $$a $$b $${TOKEN%????} $$TLS_KEY; echo bad news; sleep 1d";
    let folder = project_with_password(&format!("[sh, -c, '{prints}']"));
    let compose = fs::read_to_string(folder.path("compose.yaml")).unwrap();
    folder.write("compose.yaml", &compose.replace("[TOKEN]", "[TOKEN, TLS_KEY]"));
    folder.write(".env", "TOKEN=/QmFzZVNpeHRy/RmxxcgAB\nTLS_KEY=/k.p\n");
    let filler: String = (0..4000).map(|number| format!("certificate-{number}\n")).collect();
    folder.write("secret", &format!("a-long-private-key\nsesame\n{filler}"));
    expect(folder.line("run compose.yaml --seed 1 --out target/out"), 1, &[]);
    let (_, log) = folder.run(&["replay", "target/out/faults-1.toml", "--log", "info"]);
    assert!(log.contains("uses * * * /k.p"), "{log}");
}

#[test]
fn a_fingerprint_has_no_piece_of_a_password() {
    for (server, check, status, rule) in [
        ("echo bad $$TOKEN here; sleep 1d", "true", 1, "no-alarms/"),
        ("sleep 15; echo error $$TOKEN here; exit 1", "true", 1, "programs-go-on/"),
        ("sleep 1d", "echo error $$TOKEN here; exit 99", 3, "invariant-works: "),
        (
            "sleep 1d",
            "IFS=. read up rest </proc/uptime; test $$up -lt 15 || { echo error $$TOKEN here; exit 99; }",
            1,
            "invariants/",
        ),
    ] {
        let folder = project_with_password(&format!("[sh, -c, '{server}']"));
        folder.write(".env", "TOKEN='plu\"gh `xyzzy'\n");
        let invariant = format!("{{invariant: {{own: {{command: '{check}', local: true}}}}, run:");
        let compose = fs::read_to_string(folder.path("compose.yaml")).unwrap();
        folder.write(
            "compose.yaml",
            &compose.replace("{run:", &invariant).replace("1s, faults: [kill]", "20s, faults: []"),
        );
        expect(folder.line("run compose.yaml --seed 1"), status, &[Fingerprint(rule), Cause(" * here")]);
    }
}

#[test]
fn a_plan_is_the_same_for_every_password_of_one_length() {
    let folder = project_with_password(PRINTS_PASSWORD);
    let saved = |out: &str| {
        expect(folder.line(&format!("run compose.yaml --seed 1 --out target/{out}")), 1, &[]);
        fs::read_to_string(folder.path(&format!("target/{out}/faults-1.toml"))).unwrap()
    };
    let compose = fs::read_to_string(folder.path("compose.yaml")).unwrap();
    folder.write("compose.yaml", &compose.replace("[TOKEN]", "[TOKEN, CODE]"));
    folder.write(".env", "TOKEN=battery-staple\nCODE=4711\n");
    let first = saved("first");
    folder.write(".env", "TOKEN=correct-horses\nCODE=4712\n");
    folder.write("secret", "shut barley\n");
    assert_eq!(saved("second"), first);
}

#[test]
fn a_value_that_its_name_cannot_replace_is_refused() {
    for (entrypoint, status) in
        [("sh ${FLAGS} serve ${TOKEN}", 2), ("sh ${FLAGS} serve", 2), ("sh -e -u serve ${TOKEN}", 0)]
    {
        let (found, text) = project_with_password(entrypoint).run(&["plan", "compose.yaml", "--seed", "1"]);
        assert!(found == status && !text.contains("battery"), "{entrypoint}: {text}");
        assert_eq!(text.contains("compose.yaml:4:5:"), status == 2, "{text}");
    }
}

#[test]
fn a_build_never_writes_an_inherited_value_but_passes_on_the_variables_of_its_tool() {
    let folder = Folder::new("[test]\ncommand = ['./go', 'test']\nsurroundings = 'shell'\n");
    // This mock of Go searches the records while they exist. A kill at that moment would leave them behind.
    let go = "case $1 in\nenv) printf 'off\\noff\\noff\\n' ;;\n\
              test) cp program $TMPDIR/a.test; SHOP_MODE=of-tool $3 $TMPDIR/a.test; ! grep -r sesame target >&2 ;;\nesac";
    write_script(&folder, "go", go);
    write_script(&folder, "program", "[ $SHOP_MODE = of-tool ] && echo '--- PASS: TestIt (0s)'");
    folder.write("target/reenact-tests/.tmpOLD/calls/a/env", "LEFT_BY_AN_EARLIER_RELEASE=sesame");
    let mut command = folder.command(&["run", "system.toml", "--json", "--seed", "1"]);
    command.envs([("SHOP_TOKEN", "sesame"), ("CARGO_PKG_SHOP", "sesame"), ("SHOP_MODE", "inherited")]);
    command.env("SHOP_BYTES", OsStr::from_bytes(b"sesame\xff"));
    expect(Folder::finish_json(&mut command), 0, &[]);
    assert_eq!(files_with(&folder.path("target"), "sesame"), Vec::<PathBuf>::new());
}

#[test]
fn a_build_and_its_test_get_variables_with_options_but_no_file_does() {
    let folder = Folder::new("");
    let go = "case $1 in\nenv) printf 'off\\noff\\noff\\n' ;;\n\
              test) [ ${#GOFLAGS} = 12 ] && cp program $TMPDIR/a.test && $3 $TMPDIR/a.test ;;\nesac";
    write_script(&folder, "go", go);
    write_script(&folder, "program", "echo \"--- FAIL: Test${#PYTEST_ADDOPTS} (0s)\"; exit 1");
    folder.write("system.toml", "[test]\ncommand = ['./go', 'test']\nsurroundings = 'shell'\n");
    let mut command = folder.command(&["run", "system.toml", "--json", "--seed", "1"]);
    command.envs([("GOFLAGS", "-tags=sesame"), ("PYTEST_ADDOPTS", "--db-pwd=sesame -q")]);
    expect(Folder::finish_json(&mut command), 1, &[CauseEnds("Test18")]);
    assert_eq!(files_with(&folder.path("target"), "sesame"), Vec::<PathBuf>::new());
}

#[test]
fn a_test_gets_a_secret_from_env_but_no_plan_does() {
    let folder = Folder::new("");
    folder.write("check.sh", "echo \"got ${#SHOP_TOKEN} ${#SHOP_URL} $SHOP_MODE $SHOP_TOKEN\"; exit 1");
    let variables = "--env SHOP_TOKEN=first --env SHOP_TOKEN=sesame --env SHOP_MODE=plugh";
    expect(folder.line(&format!("test --seed 1 {variables} -- SHOP_URL=db://ann:sesame@db sh check.sh")), 1, &[]);
    let target = folder.path("target");
    assert_eq!(files_with(&target, "sesame"), Vec::<PathBuf>::new());
    for text in ["got 6 18 plugh *", "withheld.SHOP_TOKEN", "SHOP_MODE = \"plugh\""] {
        assert!(!files_with(&target, text).is_empty(), "{text}");
    }

    // An isolated test inherits nothing.
    for (variable, status) in [("SHOP_TOKEN=sesame", 2), ("SHOP_URL=postgres://db", 0), ("SHOP_AUTH=off", 0)] {
        expect(folder.run(&["test", "--print", "--isolated", "--env", variable, "--", "true"]), status, &[]);
    }
}

#[test]
fn the_baseline_keeps_the_output_of_a_test_in_memory() {
    let folder = Folder::new("");
    // The baseline's `/proc` shows the real file behind a descriptor.
    let line = "[ $(uname -r) = 6.1.0-reenact ] || { readlink /proc/$$/fd/1 | grep ^/.reenact/memory/; }";
    expect(folder.outcome(&["test", "--seed", "1", "--", line]), 0, &[]);
}
