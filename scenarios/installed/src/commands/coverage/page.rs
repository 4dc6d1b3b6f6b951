//! The page of `coverage`: each package, with the functions that no run has reached.

use std::collections::BTreeSet;

use harness::report::page::document;
use maud::{Markup, html};

use super::{
    sums::{Package, Report},
    texts,
};

/// The page as HTML.
pub fn page(system: &str, report: &Report) -> String {
    let title = format!("Functions that the runs of {system} never reached");
    let body = html! {
        header {
            h1 { (title) }
            @for line in texts::runs(report) { p.note { (line) } }
            @for line in texts::left_out(&report.left_out) { p.note { (line) } }
        }
        main {
            @for program in &report.programs {
                section {
                    h2 { (program.path) }
                    p { (program.sentence()) }
                    @for package in program.packages.iter().filter(|package| package.own) { (row(package)) }
                    @if program.packages.iter().any(|package| !package.own) { h3 { "Dependencies" } }
                    @for package in program.packages.iter().filter(|package| !package.own) { (row(package)) }
                    (left_out("Left out, because they are inlined", program.inlined_names.iter().map(|(_, name)| name)))
                    (left_out("Left out as the runtime", program.runtime_names.iter().map(|(package, _)| package)))
                }
            }
        }
        footer {
            "A function counts as reached once a thread has entered it. That says nothing about its branches. "
            "A function that the compiler has inlined everywhere, or removed, is not in the report."
        }
    };
    document(&title, &body).into_string()
}

fn left_out<'a>(title: &str, names: impl Iterator<Item = &'a String>) -> Markup {
    let names: BTreeSet<_> = names.collect();
    html! {
        @if !names.is_empty() {
            details { summary.soft { (title) } ul { @for name in names { li { code { (name) } } } } }
        }
    }
}

fn row(package: &Package) -> Markup {
    let (reached, all) = (package.reached(), package.functions.len());
    html! {
        details {
            summary {
                meter value=(reached) max=(all) {} " " code { (package.name) } " " span.soft { (reached) " of " (all) }
            }
            ul {
                @for function in package.missed() {
                    li {
                        code { (function.name) }
                        @if let Some((file, line)) = &function.source { " " span.soft { (file) ":" (line) } }
                    }
                }
                @if reached == all { li.soft { "All were reached." } }
            }
        }
    }
}
