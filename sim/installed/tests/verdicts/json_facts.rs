//! Tests which lines of logging libraries are facts.

use crate::{
    folder::Folder,
    outcome::{
        Sign::{Fact, Idle, NoVerdict, Not},
        expect,
    },
};

/// Each has the fact `audited` with a `total` of 99.
const LINES: [&str; 11] = [
    r#"{"level":"INFO","fields":{"message":"audited","total":99},"target":"bank"}"#,
    r#"{"level":"INFO","msg":"audited","total":99,"message":"after a retry"}"#,
    r#"{"level":"INFO","msg":"audited","total":99,"msg":"after a retry"}"#,
    r#"{"fields":{"total":99,"message":"after a retry"},"level":"info","message":"audited"}"#,
    r#"{"fields":{"total":99},"level":"info","msg":"audited"}"#,
    r#"{"data":{"total":99},"level":"info","msg":"audited","time":"now"}"#,
    r#"{"level":30,"msg":"audited","fields":["a"],"total":99}"#,
    r#"{"total": 99, "event": "audited", "level": "info"}"#,
    r#"{"@level":"info","@message":"audited","total":99}"#,
    r#"loading {1 of 2}... {"time":1,"msg":"audited","total":99}"#,
    r#"{"msg":"cut o{"level":"info","msg":"audited","total":99}"#,
];

const OTHER_LINES: [&str; 3] = [
    r#"{"msg":"forwards","request":{"msg":"audited","total":99}}"#,
    r#"{"msg":"forwards","fields":{"message":"audited","total":99}}"#,
    r#"{"msg":"audited twice","total":99}"#,
];

#[test]
fn the_json_lines_of_common_loggers_are_facts() {
    let folder = Folder::new("");
    folder.write("lines", &([&LINES[..], &OTHER_LINES].concat().join("\n") + "\n"));
    let system = "[node.db]\ncommand = 'while sleep 4; do cat /here/lines; done'\nready = 'true'\n\
                  [run]\nfacts = ['audited']\ntime = '5s'\n";
    let on = format!("{{ fact = 'event', name = 'audited', details = '* total=99;*', nth = {} }}", LINES.len());
    let steps = format!("{{ on = {on}, within = '5s', do = 'clock', node = 'db', by = '1s' }}");
    expect(folder.replay(system, &steps), 0, &[Fact("event", LINES.len() as u64), Not(&Idle(1))]);
}

#[test]
fn a_line_that_may_only_quote_a_fact_has_no_verdict() {
    let folder = Folder::new("");
    folder.write("line", "received {\"msg\":\"audited\",\"total\":99}\n");
    let system = "[node.db]\ncommand = 'cat /here/line; exec sleep 1d'\nready = 'true'\n[run]\nfacts = ['audited']";
    folder.expect(system, "", 3, NoVerdict("fact"));
}
