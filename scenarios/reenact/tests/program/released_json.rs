//! Compares the `--json` output of earlier releases with today's output of the same commands.
//!
//! Seeds give other runs in each release, so values and the lengths of arrays differ. The tests compare what a script
//! relies on: a field that always had a value must still exist, with the same type, in every element of its array.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    process::Command,
};

use serde_json::{Value, json};

use crate::{read, reenact, released::files_of, stdout};

/// The releases that have the output of `print-json.sh`.
const RELEASES: [&str; 2] = ["bd0db542", "31da16b9"];

/// The objects whose keys are data, such as the names of the events that happened to occur.
const MAPS: [&str; 15] = [
    "checked",
    "checks_reached",
    "classes",
    "facts",
    "faults",
    "faults_fired",
    "idle_steps",
    "knobs_set",
    "known",
    "operations_by_kind",
    "points_fired",
    "points_reached",
    "situations",
    "steps_done",
    "steps_planned",
];

/// The arrays that must not become empty. The others, such as `idle_steps`, depend on the plans.
const FILLED_ARRAYS: [&str; 5] = ["failures", "known", "plans", "runs", "test_cases"];

/// All values at one path, such as `.known[].page`. `None` stands for an object that lacks the field.
type Values<'a> = Vec<Option<&'a Value>>;

/// Returns a line for each field that vanished, became `null` or changed its type. The texts are JSON values, such as
/// the lines of `fuzz --json`.
pub fn broken_fields(before: &str, now: &str) -> Vec<String> {
    let [before, now] = [before, now].map(by_event);
    let mut broken = Vec::new();
    for (event, before) in &before {
        match now.get(event) {
            Some(now) => {
                compare(event, &before.iter().map(Some).collect(), &now.iter().map(Some).collect(), &mut broken)
            }
            None => broken.push(format!("{event} vanished")),
        }
    }
    broken
}

fn by_event(text: &str) -> BTreeMap<String, Vec<Value>> {
    let mut events = BTreeMap::<_, Vec<_>>::new();
    for value in serde_json::Deserializer::from_str(text).into_iter::<Value>() {
        let value = value.expect("the output is JSON");
        events.entry(value["event"].as_str().unwrap_or_default().to_owned()).or_default().push(value);
    }
    // Shrinking is too slow to repeat here.
    events.remove("shrunk");
    events
}

fn compare(path: &str, before: &Values<'_>, now: &Values<'_>, broken: &mut Vec<String>) {
    let [old_types, new_types] =
        [before, now].map(|values| values.iter().copied().map(type_name).collect::<BTreeSet<_>>());
    let is_allowed = |new: &&str| {
        let was_never_set = old_types.iter().all(|old| ["null", "missing"].contains(old));
        old_types.contains(new) || (was_never_set && *new != "missing")
    };
    if let Some(new) = new_types.iter().find(|new| !is_allowed(new)) {
        broken.push(format!("{path} is {new}"));
    }

    let name = path.rsplit('.').next().unwrap_or_default();
    let [old_items, new_items] = [before, now].map(items);
    if !old_items.is_empty() {
        if new_items.is_empty() && FILLED_ARRAYS.contains(&name) {
            broken.push(format!("{path} is empty"));
        }
        compare(&format!("{path}[]"), &old_items, &new_items, broken);
    }
    if !MAPS.contains(&name) {
        let objects = before.iter().flatten().filter_map(|value| value.as_object());
        for key in objects.flat_map(|object| object.keys()).collect::<BTreeSet<_>>() {
            compare(&format!("{path}.{key}"), &fields(before, key), &fields(now, key), broken);
        }
    }
}

fn items<'a>(values: &Values<'a>) -> Values<'a> {
    values.iter().flatten().filter_map(|value| value.as_array()).flatten().map(Some).collect()
}

fn fields<'a>(values: &Values<'a>, key: &str) -> Values<'a> {
    values.iter().flatten().filter_map(|value| value.as_object()).map(|object| object.get(key)).collect()
}

fn type_name(value: Option<&Value>) -> &'static str {
    match value {
        None => "missing",
        Some(Value::Null) => "null",
        Some(Value::Bool(_)) => "a boolean",
        Some(Value::Number(_)) => "a number",
        Some(Value::String(_)) => "a string",
        Some(Value::Array(_)) => "an array",
        Some(Value::Object(_)) => "an object",
    }
}

#[test]
fn no_field_of_a_release_vanishes_or_becomes_null() {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    let today = tempfile::tempdir().expect("a temporary directory");
    let mut script = Command::new(released.join("print-json.sh"));
    stdout(&script.arg(env!("CARGO_BIN_EXE_reenact")).arg(today.path()).output().expect("the script starts"), 0);

    let mut broken = Vec::new();
    for release in RELEASES {
        let samples = released.join(release).join("json");
        for sample in std::fs::read_dir(&samples).expect("the directory exists").flatten() {
            let name = sample.file_name().display().to_string();
            let fields = broken_fields(&read(&samples, &name), &read(today.path(), &name));
            broken.extend(fields.iter().map(|field| format!("{release} {name}: {field}")));
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn the_list_of_a_corpus_keeps_its_fields() {
    for release in ["d6043f4", "377f2845", "57989555", "bd0db542", "31da16b9"] {
        let folder = files_of(release);
        let now = reenact(&folder.path().join("redis"), &["corpus", "list", "--corpus", "corpus", "--json"]);
        assert_eq!(broken_fields(&read(folder.path(), "corpus-list.json"), &stdout(&now, 0)), [""; 0], "{release}");
    }
}

#[test]
fn the_comparison_finds_a_break_in_any_element_and_allows_additions() {
    let run = json!({ "page": "a.html", "step": null });
    let broken = |known: Value| {
        broken_fields(&json!({ "known": [run, run] }).to_string(), &json!({ "known": known }).to_string())
    };
    assert_eq!(broken(json!([run, { "page": "b.html", "step": 1, "new": null }])), [""; 0]);
    assert_eq!(broken(json!([run, { "page": null, "step": null }])), [".known[].page is null"]);
    assert_eq!(broken(json!([{ "page": 1 }])), [".known[].page is a number", ".known[].step is missing"]);
    assert_eq!(broken(json!([])), [".known is empty"]);
}
