//! Tests the `open` command, which runs the real program on a failure's disk, in a private network.

use std::{
    fs::{self, File},
    net::TcpListener,
};

use crate::place::{Place, assert_contains, expect};

/// A folder with the state `plan.state`, in which the program of `db` does not start again.
fn failed(user: &str) -> Place {
    let place = Place::new();
    let script = "test -e started && { echo $NODE is $(id -un) in $PWD; touch again; exit 7; }\n\
                  touch started; exec sleep 1000";
    place.write("serve.sh", script);
    let nodes = "[node.other]\ncommand = 'exec sleep 1000'\n[node.db]\ncommand = 'sh /here/serve.sh'";
    place.write("system.toml", &format!("{nodes}\nuser = '{user}'\n[run]\ntime = '5s'\nfaults = ['kill']\n"));
    expect(place.command("user").args(["run", "system.toml", "--seeds", "1..8", "--fail-fast"]), 1);
    let mut files = fs::read_dir(place.work().join("target/reenact")).expect("there are results").flatten();
    let state = files.find(|file| file.path().extension().is_some_and(|ending| ending == "state"));
    // Only its owner can read the saved file, and the tests open the state as several users.
    let contents = fs::read(state.expect("a failure has a state").path()).expect("it is readable");
    fs::write(place.work().join("plan.state"), contents).expect("the folder is writable");
    place
}

#[test]
fn the_program_sees_its_disk_and_has_its_user() {
    let place = failed("nobody");
    for disguise in ["plain", "user", "pod"] {
        let text = expect(place.command(disguise).args(["open", "plan.state", "db", "--out", disguise]), 1);
        assert_contains(&text, &["db is nobody in /disk", "exit status: 7"]);
        assert!(place.work().join(disguise).join("again").exists(), "the program writes to the real folder");
    }
}

#[test]
fn nothing_leaves_the_machine_of_the_shell() {
    let place = failed("root");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let port = listener.local_addr().expect("it has an address").port();
    // The shell makes its connections only if it has no other interface.
    let script = format!(
        "echo interfaces: $(grep -o '^ *[a-z0-9]*:' /proc/net/dev) routes: $(tail -n +2 /proc/net/route | wc -l)\n\
         test $(tail -n +2 /proc/net/route | wc -l) = 0 || exit\n\
         echo $(hostname) $(getent hosts other)\n\
         for to in localhost db other; do (: </dev/tcp/$to/{port}) 2>&1 | grep -o \"$to/.*\"; done\n"
    );
    place.write("input", &script);
    let input = File::open(place.work().join("input")).expect("it was just written");
    let (_, text) =
        crate::place::run(place.command("plain").args(["open", "plan.state", "db", "--shell"]).stdin(input));
    assert_contains(&text, &["routes: 0", "db 10.0.0.1 other", &format!("other/{port}: Network is unreachable")]);
    assert_contains(
        &text,
        &[&format!("localhost/{port}: Connection refused"), &format!("db/{port}: Connection refused")],
    );
}
