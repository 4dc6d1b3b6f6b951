//! The page of the anomalies of a workload: the operations of each one, and a drawing of a cycle.

use histories::workload::{Anomaly, Report};
use maud::{Markup, html};

use crate::report::{cycle, page::document};

/// The page as HTML. `result` is the verdict in a few words.
pub fn page(name: &str, result: &str, report: &Report) -> String {
    let page = html! {
        header {
            p.kicker { span.class { (result) } " " (name) }
            h1 { (report.anomalies[0].sentence) }
        }
        main { @for (number, anomaly) in report.anomalies.iter().enumerate() { (section(number, report, anomaly)) } }
        footer { "Reenact" }
    };
    document(&format!("{name}: {result}"), &page).into_string()
}

fn section(number: usize, report: &Report, anomaly: &Anomaly) -> Markup {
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
