//! Tests the HTML pages from `report` and `explain` in a real browser.

use std::{path::Path, process::Command};

use harness::{
    Outcome, RunOptions, System as _,
    any::AnyPlan,
    counter::{Counter, plan},
    report::{
        RunHistory,
        history::{Kind, Moment},
        page::{Others, Page},
    },
};
use serde_json::{Value, json};

use crate::program::{assert_contains, folder, fuzz, output, read, write};

/// Notes every error before the page's own script begins.
const BEFORE: &str = r#"<script>
const problems = [];
addEventListener("error", (event) => problems.push(String(event.message)));
addEventListener("securitypolicyviolation", (event) => problems.push(`refused: ${event.blockedURI}`));
console.error = console.warn = (...texts) => problems.push(texts.join(" "));
const rows = () => [...document.querySelectorAll(".rows li")].map((row) => row.querySelector(".what").textContent);
const selected = () => document.querySelector(".rows li[aria-selected=true] .what").textContent;
const press = (key) => {
  document.querySelector(".rows").focus();
  document.activeElement.dispatchEvent(new KeyboardEvent("keydown", { key, bubbles: true }));
};
</script>"#;

/// Opens a page in Chromium and returns the value of a JavaScript expression. The page must cause
/// neither an error nor a request.
fn browse(page: &Path, fragment: &str, expression: &str) -> Value {
    let after = format!(
        r#"<script>addEventListener("load", () => {{
  const value = {expression};
  const requests = performance.getEntriesByType("resource").map((request) => request.name);
  const bytes = new TextEncoder().encode(JSON.stringify({{ value, problems, requests }}));
  document.title = "result:" + Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("") + ";";
}});</script></body>"#
    );
    let text = std::fs::read_to_string(page).expect("the page was written");
    let tested = page.with_extension("tested.html");
    std::fs::write(&tested, text.replacen("<head>", &format!("<head>{BEFORE}"), 1).replace("</body>", &after))
        .expect("the folder is writable");
    let profile = page.with_extension("profile");
    let mut chromium = Command::new("chromium");
    chromium.args(["--headless", "--disable-gpu", "--virtual-time-budget=2000", "--dump-dom"]);
    chromium.arg(format!("--user-data-dir={}", profile.display()));
    if rustix::process::geteuid().is_root() {
        // Chromium refuses to run as root with its sandbox.
        chromium.arg("--no-sandbox");
    }
    chromium.arg(format!("file://{}{fragment}", tested.display()));
    let done = chromium
        .output()
        .unwrap_or_else(|error| panic!("cannot start `chromium`: {error}; install it with `apt-get install chromium`"));
    let dom = String::from_utf8_lossy(&done.stdout);
    let hex = dom.split_once("result:").and_then(|(_, rest)| rest.split_once(';')).map(|(hex, _)| hex);
    let hex = hex.unwrap_or_else(|| panic!("the page gave no result: {}", String::from_utf8_lossy(&done.stderr)));
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("the script writes hexadecimal digits");
    let bytes: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
    let mut result: Value = serde_json::from_slice(&bytes).expect("the script writes JSON");
    assert_eq!((&result["problems"], &result["requests"]), (&json!([]), &json!([])), "{result}");
    result["value"].take()
}

#[test]
#[ignore = "slow: it needs Chromium"]
fn the_page_of_a_failure_shows_its_events() {
    let folder = folder();
    let text = output(folder.path(), &["report", "fails.toml"], 0);
    let sentence = "Expected: a crash loses no addition. Instead, at 100ms: 0 after a crash, 6 before.";
    assert_eq!(text, format!("{sentence}\nPage: fails.html\n"));
    let page = folder.path().join("fails.html");
    let events = [
        "step 1: add",
        "node added value 1",
        "step 2: add, by = 5",
        "node added value 6",
        "step 3: crash, down = \"70ms\"",
        "node restarted value 0",
        "node no-lost-addition: 0 after a crash, 6 before",
    ];
    assert_eq!(browse(&page, "", "rows()"), json!(events));
    assert_eq!(browse(&page, "", "document.querySelector('h1').textContent"), json!(sentence));

    let keys = "[selected(), press('ArrowUp'), press('k'), selected(), location.hash, \
                document.querySelector('.side td').textContent]";
    assert_eq!(
        browse(&page, "", keys),
        json!([events[6], null, null, events[4], "#t=0.030000000", "6"]),
        "the state is that of the selected moment"
    );
    assert_eq!(browse(&page, "#t=0.020000000,2", "selected()"), json!(events[3]));
    let click = "[document.querySelectorAll('.rows li')[1].click(), selected()]";
    assert_eq!(browse(&page, "", click), json!([null, events[1]]));
}

#[test]
#[ignore = "slow: it needs Chromium"]
fn the_page_says_which_steps_matter() {
    let folder = folder();
    output(folder.path(), &["report", "fails.toml", "-o", "page.html"], 0);
    let page = read(folder.path(), "page.html");
    let marks: Vec<&str> =
        page.split("<span class=\"mark\">").skip(1).filter_map(|rest| rest.split("</").next()).collect();
    let alike = "  # not needed: it also fails without this step\n";
    assert_eq!(marks, [alike, alike, "  # without it, the run passes\n"]);
    assert_contains(&page, &["<code>counter replay fails.toml</code><code>counter shrink fails.toml</code>"]);
}

#[test]
#[ignore = "slow: it needs Chromium"]
fn text_of_the_run_is_never_part_of_the_page() {
    let hostile = "</script><script>problems.push('ran')</script><!-- \" ' & \u{2028} \n <img src=x onerror=alert(1)>";
    let mut plan = plan(1);
    plan.scenario = hostile.to_owned();
    let outcome = Outcome::harness(hostile, hostile);
    let moment = Moment {
        time_ns: 5,
        step: 1,
        lane: Some(0),
        kind: Kind::Fact,
        text: hostile.to_owned(),
        matters: true,
        related: true,
        contradicted: Some(hostile.to_owned()),
        changes: vec![(0, hostile.to_owned(), hostile.to_owned())],
    };
    let run = Counter::run(&plan, &RunOptions { report: true, ..RunOptions::default() });
    let mut history: RunHistory = *run.history.expect("the options ask for it");
    history.lanes[0].name = hostile.to_owned();
    history.things = vec![harness::report::history::Thing { lane: 0, name: hostile.to_owned() }];
    history.moments = vec![moment];
    let others = Others::default();
    let page = Page {
        plan: &AnyPlan::from_typed(&plan),
        result: &outcome,
        history: &history,
        build: hostile,
        commands: hostile,
        others: &others,
        blame: None,
    };
    let folder = folder();
    write(folder.path(), "page.html", &page.html());
    let seen = browse(
        &folder.path().join("page.html"),
        "",
        "[rows()[0], document.querySelector('.side td').textContent, document.images.length]",
    );
    assert_eq!(seen, json!([format!("{hostile} {hostile}"), hostile, 0]));
}

#[test]
#[ignore = "slow: it needs Chromium"]
fn explain_says_from_when_on_the_run_always_fails() {
    let folder = folder();
    let text = output(folder.path(), &["explain", "fails.toml", "--runs", "2"], 0);
    assert_contains(&text, &["  100%     0.030s  step 3: crash", "Every run failed: the plan alone decides"]);
    assert!(output(folder.path(), &["explain", "passes.toml"], 3).contains("Only a plan that fails can be explained"));
    let curve = "document.querySelectorAll('.overview .curve').length";
    assert_eq!(browse(&folder.path().join("fails.html"), "", curve), json!(1));
}

#[test]
#[ignore = "slow: it needs Chromium"]
fn the_page_of_a_corpus_lists_its_failures() {
    let folder = folder();
    output(folder.path(), &fuzz(&["fails.toml"], &["--seeds", "1..3"]), 1);
    let text = output(folder.path(), &["report", "c"], 0);
    assert_eq!(text, "1 new, 0 ongoing, 0 rare, 0 resolved after 3 seeds\nPage: c/index.html\n");
    let seen = "[document.querySelector('h3').textContent, document.querySelector('article a').getAttribute('href')]";
    let seen = browse(&folder.path().join("c/index.html"), "", seen);
    assert_contains(seen[0].as_str().expect("a headline"), &["Expected: a crash loses no addition. Instead: 0 after"]);
    let page = seen[1].as_str().expect("a link");
    assert_contains(&read(&folder.path().join("c"), page), &["<!DOCTYPE html>", "The plan"]);
}
