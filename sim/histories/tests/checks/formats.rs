//! Checks that a history reads the same in every format, and however an editor saved it.

use histories::{
    History,
    history::{Action, Answer},
    reader::{ReadError, read},
    verdict::{Settings, Verdict, judge},
};

/// The last read returns a value that was replaced before it began.
const EDN: &str = r#"{:process 0, :type :invoke, :f :write, :value 3}
{:process 1, :type :invoke, :f :read, :value nil}
{:process 0, :type :ok, :f :write, :value 3}
{:process 1, :type :ok, :f :read, :value 3}
{:process 2, :type :invoke, :f :cas, :value [3 4]}
{:process 0, :type :invoke, :f :write, :value 5}
{:process 2, :type :ok, :f :cas, :value [3 4]}
{:process 0, :type :info, :f :write, :value :timed-out}
{:process 1, :type :invoke, :f :read, :value nil}
{:process 1, :type :ok, :f :read, :value 3}
"#;

type Operation = (String, Option<String>, Action, Option<Answer>);

/// The operations without their lines, and the operation and the event of the violation.
fn judged(bytes: &[u8]) -> (Vec<Operation>, Option<(usize, usize)>) {
    let history = read(bytes).unwrap_or_else(|error| panic!("{error}\n{}", String::from_utf8_lossy(bytes))).history;
    let violation = match judge(&history, &Settings { budget: 1_000, initial: None }) {
        Verdict::Violation(violation) => Some((violation.operation, violation.event)),
        _ => None,
    };
    (operations(&history), violation)
}

fn operations(history: &History) -> Vec<Operation> {
    let operation = |operation: &histories::history::Operation| {
        let key = history.keys[operation.key].as_ref().map(ToString::to_string);
        let ended = operation.ended.map(|(_, answer)| answer);
        (history.processes[operation.process].to_string(), key, operation.action.clone(), ended)
    };
    history.operations.iter().map(operation).collect()
}

/// The history as JSON lines, with `:` before the names if `colon` has it.
fn json(colon: &str) -> String {
    let mut text = EDN.replace(", :", ", ").replace("{:", "{").replace("nil", "null").replace("[3 4]", "[3, 4]");
    for name in ["process", "type", "f", "value"] {
        text = text.replace(&format!("{{{name} "), &format!("{{\"{colon}{name}\": "));
        text = text.replace(&format!(", {name} "), &format!(", \"{colon}{name}\": "));
    }
    for name in ["invoke", "ok", "info", "write", "read", "cas", "timed-out"] {
        text = text.replace(&format!(" :{name}"), &format!(" \"{colon}{name}\""));
    }
    text
}

/// The lines of Jepsen's log, with `before` at the beginning.
fn log(before: &str) -> String {
    let fields = |line: &str| {
        let line = line.trim_matches(['{', '}']).replace(":process ", "").replace(", :value ", "\t");
        format!("{before}{}\n", line.replace(", :type ", "\t").replace(", :f ", "\t"))
    };
    EDN.lines().map(fields).collect()
}

fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(unit).collect()
}

#[test]
fn every_format_gives_the_same_verdict() {
    let clean = judged(EDN.as_bytes());
    assert_eq!(clean.1, Some((4, 9)), "the last read is impossible");
    let pretty = json("").replace(", \"", ",\n  \"").replace("}\n{", "},\n{");
    for text in [
        format!("[{EDN}]"),
        format!("[{}]", EDN.replace('\n', " ")),
        EDN.replace("{:process", "#jepsen.history.Op{:index 7, :time 12, :process").replace(", :f", "\n :f"),
        format!(";; a comment\n{EDN}"),
        json(""),
        json(":"),
        format!("[{}]", json("").replace("}\n{", "},\n{")),
        format!("[\n{pretty}]\n"),
        log("INFO  jepsen.util - "),
        log("2026-01-02 03:04:05,678{GMT}\tINFO\t[jepsen worker 0] jepsen.util: "),
        log("2026-01-02 03:04:05,678{GMT}\tINFO\t[jepsen worker 0] jepsen.print: "),
        log("INFO [2026-01-02 03:04:05,678] jepsen worker 0 - jepsen.util "),
        log("INFO [2026-01-02 03:04:05,678] jepsen worker 0 - jepsen.print "),
        EDN.replace("}\n", r#", :took ##Inf, :match #"\d\"}", :by #'a/b, :at #object[A 0x1f "a"], :m #:a{:b ##NaN}}"#),
        log(""),
        log("").replace('\t', "   "),
        format!("INFO  jepsen.core - Running test\n{}", log("INFO  jepsen.util - ")),
        EDN.replace("}\n", "}\n{:process :nemesis, :type :info, :f :start, :value nil}\n"),
    ] {
        let (operations, violation) = judged(text.as_bytes());
        assert_eq!((operations, violation), clean, "{text}");
    }
}

#[test]
fn files_are_read_as_people_save_them() {
    let clean = judged(EDN.as_bytes());
    for text in [EDN.to_owned(), json(""), log("INFO  jepsen.util - ")] {
        let with_mark = format!("\u{feff}{text}");
        let variants = [
            with_mark.clone().into_bytes(),
            utf16(&with_mark, u16::to_le_bytes),
            utf16(&with_mark, u16::to_be_bytes),
            utf16(&with_mark.replace('\n', "\r\n"), u16::to_be_bytes),
            text.replace('\n', "\r\n").into_bytes(),
            format!("\n{text}\n \n\t\n").into_bytes(),
            text.replace([' ', '\t'], "\u{a0}").into_bytes(),
            text.trim_end().as_bytes().to_vec(),
            format!("{text}{}", &text[..text.find("write").expect("the history has a write") + 2]).into_bytes(),
        ];
        for variant in variants {
            assert_eq!(judged(&variant), clean, "{}", String::from_utf8_lossy(&variant));
        }
    }
}

#[test]
fn utf16_without_a_byte_order_mark_is_refused_with_the_remedy() {
    for text in [EDN.to_owned(), format!("\n{EDN}"), json(""), log("INFO  jepsen.util - ")] {
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let error = read(&utf16(&text, unit)[..]).expect_err("the encoding is unknown").to_string();
            assert!(error.ends_with("save the file as UTF-8"), "{error}");
        }
    }
}

#[test]
fn a_character_of_utf16_may_contain_the_byte_of_a_line_break() {
    let text =
        "{:process 0 :type :invoke :f :read}\n{:process 0 :type :ok :f :read :value \"\u{a0a}\u{10a}\u{a41}\"}\n";
    for unit in [u16::to_le_bytes, u16::to_be_bytes] {
        let (operations, _) = judged(&utf16(&format!("\u{feff}{text}"), unit));
        assert_eq!(operations, judged(text.as_bytes()).0);
    }
}

#[test]
fn keys_are_fields_or_the_first_parts_of_values() {
    let fields = "{:process 0 :type :invoke :f :write :key \"a\" :value 3}
        {:process 1 :type :invoke :f :read :key \"b\"}
        {:process 1 :type :ok :f :read :key \"b\" :value nil}
        {:process 0 :type :ok :f :write :key \"a\" :value 3}
        {:process 0 :type :invoke :f :cas :key \"a\" :value [3 4]}
        {:process 0 :type :ok :f :cas :key \"a\" :value [3 4]}";
    let tuples = "{:process 0 :type :invoke :f :write :value [\"a\" 3]}
        {:process 1 :type :invoke :f :read :value [\"b\" nil]}
        {:process 1 :type :ok :f :read :value [\"b\" nil]}
        {:process 0 :type :ok :f :write :value [\"a\" 3]}
        {:process 0 :type :invoke :f :cas :value [\"a\" [3 4]]}
        {:process 0 :type :ok :f :cas :value [\"a\" [3 4]]}";
    let (operations, violation) = judged(fields.as_bytes());
    assert_eq!((operations.len(), violation), (3, None));
    assert_eq!(judged(tuples.as_bytes()), (operations, None));
}

#[test]
fn only_events_of_faults_count_as_those_of_the_nemesis() {
    let faults = ":nemesis\t:info\t:start\tnil\n:clock\t:info\t:bump\t{\"n1\" 5}\n";
    let maps = "INFO  jepsen.core - Results:\n{:valid? false,\n :workload :register\n :type :ok,\n :f :read}\n";
    let recorded = read(format!("{}{faults}{maps}", log("")).as_bytes()).expect("a history");
    assert_eq!((recorded.history.events, recorded.nemesis, recorded.others), (10, 2, 5));

    let fault = "{:process :clock, :type :info, :f :bump}\n";
    for named in [EDN.replace(":process ", ":process :client-") + fault, log(":client-")] {
        let (operations, violation) = judged(named.as_bytes());
        assert_eq!((operations.len(), violation), (5, Some((4, 9))), "{named}");
    }
}

#[test]
fn a_read_may_leave_out_its_nil_if_other_reads_have_a_value() {
    let absent = "{:process 7 :type :invoke :f :read}\n{:process 7 :type :ok :f :read}\n";
    assert_eq!(judged(format!("{absent}{EDN}").as_bytes()).1, Some((5, 11)));
}

#[test]
fn a_history_without_results_has_nothing_to_judge() {
    for text in [
        "\n\n",
        "[]",
        "{:process 0 :type :invoke :f :read}",
        "{:process 0 :type :invoke :f :read}\n{:process 0 :type :fail :f :read}",
        "{:process 0 :type :invoke :f :read}\n{:process 0 :type :info :f :read}",
        "{:process 0 :type :invoke :f :write :value 1}\n{:process 0 :type :ok :f :write :value 1}",
        "{:process :nemesis :type :info :f :kill}",
    ] {
        let history = read(text.as_bytes()).expect("a history").history;
        assert_eq!(judge(&history, &Settings { budget: 1_000, initial: None }), Verdict::Nothing, "{text}");
    }
}

#[test]
fn a_mistake_is_an_error_with_its_line_and_the_remedy() {
    let read_one = "{:process 0 :type :invoke :f :read}\n";
    for (text, words) in [
        ("hello\nworld\n", ["line 1", "not an event", "\"process\": 0"]),
        ("{:type :invoke :f :read}", ["line 1", "no `process`", "every event needs"]),
        ("{:process 0 :f :read}", ["line 1", "no `type`", "every event needs"]),
        ("{:process 0 :type :invoked :f :read}", ["line 1", "`:invoked` is not a type", "use invoke"]),
        ("{:process 0 :type :invoke :f :txn :value [[:r 1 nil]]}", ["line 1", "`:txn` cannot be checked", "known are"]),
        ("{\"process\": 0, \"type\": \"invoke\", \"f\": \"read\"\n{\"process\": 0}", ["line 1", "no end", "add the"]),
        ("{\"process\": 0, \"type\" \"invoke\"}\n", ["line 1", "expected `:`", "correct the map"]),
        ("{:process 0 :type :invoke :f}\n", ["line 1", "a value for the last key", "correct the map"]),
        ("{:process 0 :type :invoke :f :read :time \"now\"}", ["line 1", "`\"now\"`", "leave the time out"]),
        ("7\t:invok\t:read\tnil\n", ["line 1", "`:invok` is not a type", "use invoke"]),
        ("7\t:invoke\t:drain\tnil\n", ["line 1", "`:drain` cannot be checked", "known are"]),
        ("\u{feff}\n3\n", ["line 2", "not an event", "expected a line"]),
        (&[read_one, read_one].concat(), ["line 2", "operation of line 1 has no answer", "add the answer"]),
        ("{:process 0 :type :ok :f :read}", ["line 1", "no open operation", "add the missing `invoke`"]),
        (&[read_one, "{:process 0 :type :ok :f :write}"].concat(), ["line 2", "the answer is for", "on line 1"]),
        (&EDN.replace(":value", ":val"), ["line 1", "has no `value`", "add what it writes"]),
        (&EDN.replace(":read, :value", ":read, :result"), ["line 4", "no answer to a read has a `value`", "add what"]),
        ("7\t:invoke\t:write\n", ["line 1", "has no `value`", "add what it writes"]),
        ("{:process :anna :type :invoke :f :drain}", ["line 1", "`:drain` cannot be checked", "known are"]),
        ("{:process 0 :type :invoke :f :cas :value 3}", ["line 1", "`3`", "write `[old new]`"]),
        (
            "{:process 0 :type :invoke :f :read :value [1 nil]}\n{:process 1 :type :invoke :f :write :value 3}",
            ["line 2", "`3` has no key", "add the key"],
        ),
        (
            "{:process 0 :type :invoke :f :append :value \"a\"}\n{:process 1 :type :invoke :f :write :value 3}",
            ["line 2", "value is `3`", "use texts only"],
        ),
        (
            "{:process 0 :type :invoke :f :append :value 1}\n{:process 1 :type :invoke :f :write :value \"a\"}",
            ["line 1", "`1` cannot be appended to a text", "in quotes"],
        ),
    ] {
        let error: ReadError = read(text.as_bytes()).expect_err(text);
        let error = error.to_string();
        assert!(words.iter().all(|word| error.contains(word)), "{text}\n{error}\n{words:?}");
    }
    let latin = b"{:process 0 :type :invoke :f :write :value \"\xE9\"}\n";
    assert!(read(&latin[..]).expect_err("not UTF-8").to_string().contains("line 1: the line is not valid UTF-8; save"));
}
