//! Checks that a small edit of a system file does not change the random bytes that its other programs get.

use crate::{folder::Folder, outcome::expect};

/// Returns the bytes that the machine `b` draws, twice in each of two starts. Both machines first run `edit`.
fn draws(folder: &Folder, edit: &str) -> Vec<String> {
    let draw = "echo drew$(od -An -N8 -tx8 /dev/urandom)";
    let system = format!(
        "[node.a]\ncommand = '{edit} exec sleep 1d'\nready = 'true'\n\
         [node.b]\ncommand = '{edit} {draw}; {draw}; exec sleep 1d'\nready = 'true'\n[run]\ntime = '1s'"
    );
    let log = expect(folder.log(&system, "{ at = '100ms', do = 'kill', node = 'b', down = '10ms' }"), 0, &[]).text;
    log.lines().filter_map(|line| Some(line.split_once("drew ")?.1.to_owned())).collect()
}

const EXTRA_DRAW: &str = "head -c 9 /dev/urandom >/dev/null;";

#[test]
fn an_extra_command_does_not_change_the_random_bytes_of_others() {
    let folder = Folder::new("");
    let mut drawn = draws(&folder, "");
    assert_eq!(drawn, draws(&folder, EXTRA_DRAW));
    drawn.sort();
    drawn.dedup();
    assert_eq!(drawn.len(), 4, "{drawn:?}");
}
