//! The HTML report that `check --html` writes for a workload with anomalies, such as a transaction history.
//!
//! Each anomaly gets a section with the operations involved, and a drawing of its dependency cycle if it has one.

use histories::workload::{Anomaly, Report};
use maud::{Html, html};

use crate::report::{cycle, page::document};

/// Renders the anomalies of the history file `name` as an HTML document. `result` is the verdict in a few words, such
/// as "not serializable". `report` must contain at least one anomaly.
pub fn render(name: &str, result: &str, report: &Report) -> String {
    let page = html! {
        header {
            p.kicker { span.class { (result) } " " (name) }
            h1 { (report.anomalies[0].sentence) }
        }
        main {
            @for (number, anomaly) in report.anomalies.iter().enumerate() {
                (anomaly_section(number, report, anomaly))
            }
        }
        footer { "Reenact" }
    };
    document(&format!("{name}: {result}"), &page).into_string()
}

/// Renders one anomaly: its description, the operations involved, and its dependency cycle. `number` makes the HTML id
/// unique.
fn anomaly_section(number: usize, report: &Report, anomaly: &Anomaly) -> Html {
    let id = format!("anomaly-{number}");
    let sentences: Vec<String> = anomaly.cycle.iter().map(|edge| edge.sentence.clone()).collect();
    html! {
        section aria-labelledby=(id) {
            h2 id=(id) { (anomaly.name) }
            p.note { (anomaly.sentence) "." @if anomaly.count > 1 { " This is the first of " (anomaly.count) "." } }
            ul {
                @for cited in &anomaly.operations {
                    li { time { (report.place(cited)) } " " b { "process " (cited.process) } " " (cited.words) }
                }
            }
            @if !sentences.is_empty() { (cycle::drawing(&sentences)) }
        }
    }
}
