//! Tests the ways in which SDKs and scripts send their messages, and the compose keys that their services need.

use std::process::Command;

use serde_json::json;

use crate::{
    folder::{Folder, SERVER},
    image,
    outcome::{
        Sign::{Fingerprint, Passed, Quotes, Subject},
        expect,
    },
};

/// A false assertion with these details.
fn message(details: &str) -> String {
    let assertion = format!(r#""assert_type":"always","condition":false,"message":"sum","details":{details}"#);
    format!(r#"{{"antithesis_assert":{{{assertion}}}}}"#)
}

/// A node that runs a script as a user, and then stays up.
fn system(script: &str, user: &str) -> String {
    let command = json!(format!("sleep 2; {script}; exec sleep 1d"));
    format!("[node.db]\ncommand = {command}\nuser = '{user}'\n[run]\ntime = '3s'\n")
}

/// A folder with the program `server`, whose `main` has these statements and never returns.
fn with_server(statements: &str) -> Folder {
    let folder = Folder::new("");
    let includes =
        ["dlfcn", "stdio", "stdlib", "string", "sys/stat", "unistd"].map(|name| format!("#include <{name}.h>\n"));
    let main = format!("int main(void) {{ char *message = {}; {statements} pause(); }}", json!(message("{}")));
    folder.write("server.c", &(includes.concat() + &main));
    let status = Command::new("cc").args(["server.c", "-o", "server", "-ldl"]).current_dir(folder.root()).status();
    assert!(status.is_ok_and(|status| status.success()), "the test needs a C compiler");
    folder
}

#[test]
fn a_message_needs_no_line_break() {
    let script = format!("printf %s '{}' >>$ANTITHESIS_OUTPUT_DIR/sdk.jsonl", message("{}"));
    Folder::new("").expect(&system(&script, "root"), "", 1, Fingerprint("assertions/false/sum"));
}

#[test]
fn a_message_with_a_number_that_is_not_finite_is_judged() {
    let script = format!("echo '{}' >>$ANTITHESIS_SDK_LOCAL_OUTPUT", message(r#"{"mean":-nan}"#));
    Folder::new("").expect(&system(&script, "root"), "", 1, Quotes(r#"{"mean":"-nan"}"#));
}

#[test]
fn a_machine_without_an_image_has_the_library_for_each_user() {
    let folder = with_server(
        r#"struct stat file;
        if (stat("/usr/lib/libvoidstar.so", &file) || !realpath("/usr/lib/libvoidstar.so", NULL)) return 1;
        if (fopen("/usr/lib/libvoidstar.so", "a") || !stat("/usr/lib/libvoidstar.so.1", &file)) return 2;
        void (*send)(char *, size_t) = dlsym(dlopen("/usr/lib/libvoidstar.so", RTLD_NOW), "fuzz_json_data");
        send(message, strlen(message));"#,
    );
    for user in ["root", "nobody"] {
        folder.expect(&system("/here/server", user), "", 1, Fingerprint("assertions/false/sum"));
    }
}

#[test]
fn a_program_may_set_the_mode_of_the_file_of_messages_and_never_flush() {
    let folder = with_server(
        r#"FILE *out = fopen(getenv("ANTITHESIS_SDK_LOCAL_OUTPUT"), "w");
        if (fchmod(fileno(out), 0644) == 0) fprintf(out, "%s\n", message);"#,
    );
    for user in ["root", "nobody"] {
        folder.expect(&system("/here/server", user), "", 1, Fingerprint("assertions/false/sum"));
    }
    let first = "[node.first]\ncommand = 'chmod 600 $ANTITHESIS_SDK_LOCAL_OUTPUT && exec sleep 1d'\n";
    folder.expect(&(first.to_owned() + &system("/here/server", "nobody")), "", 1, Fingerprint("assertions/false/sum"));
}

#[test]
fn a_power_loss_empties_a_volume_of_the_type_tmpfs() {
    let text = "services:
  db:
    image: target/db.tar
    entrypoint: [sh, -c, 'test ! -e /cache/old && mkdir /cache/old && sync && exec keeper serve log']
    volumes: [cache:/cache]
volumes:
  cache: {driver_opts: {type: tmpfs, device: tmpfs}}
x-reenact: {run: {time: 3s}}";
    let step = "{ at = '1s', do = 'power-loss', node = 'db', down = '100ms' }";
    expect(image::folder(&[]).compose(text, step), 0, &[]);
}

#[test]
fn a_shell_with_an_open_input_stays_up_for_its_template() {
    // The command itself reads to the end of its input.
    let driver = ("/opt/antithesis/test/v1/t/singleton_driver_a", 0o755, [0; 2], "#!/bin/sh\ncat\nexit 4\n");
    let folder = image::folder(&[driver]);
    for (key, program) in [("stdin_open", "[sh]"), ("tty", "[cat, /dev/stdin]")] {
        let service = format!("{{image: target/db.tar, entrypoint: {program}, {key}: true}}");
        let text = format!("services:\n  db: {service}\nx-reenact: {{run: {{time: 3s, recovery: 2s}}}}");
        expect(folder.compose(&text, ""), 1, &[Subject("t/singleton_driver_a"), Quotes("exit status: 4")]);
    }
}

#[test]
fn a_program_that_is_started_again_may_expect_an_empty_system() {
    let folder = Folder::new("");
    let fails = format!("echo '{}' >>$ANTITHESIS_OUTPUT_DIR/sdk.jsonl", message("{}"));
    let system = format!("{SERVER}[client]\nprograms = ['sh ./client.sh']\n[run]\ntime = '2s'");
    for (expected, status, sign) in [("", 0, Passed(1)), ("other", 1, Fingerprint("assertions/false/sum"))] {
        folder.write(
            "client.sh",
            &format!("[ \"$(./keeper get db a)\" = '{expected}' ] || {fails}\n./keeper set db a b"),
        );
        folder.expect(&system, "{ at = '1s', do = 'kill', node = 'db', down = '100ms' }", status, sign);
    }
}
