//! Renders the `coverage` report as an HTML page, which lists the unreached functions of each package.

use std::collections::BTreeSet;

use harness::report::page::document;
use maud::{Html, html};

use super::{
    text,
    totals::{Package, Report},
};

/// Returns the coverage report as a complete HTML document. `system_name` appears in its title.
pub fn render(system_name: &str, report: &Report) -> String {
    let title = format!("Functions that the runs of {system_name} never reached");
    let body = html! {
        header {
            h1 { (title) }
            @for line in text::run_notes(report) { p.note { (line) } }
            @for line in text::uncovered_file_notes(&report.left_out) { p.note { (line) } }
        }
        main {
            @for program in &report.programs {
                section {
                    h2 { (program.path) }
                    p { (program.summary()) }
                    @for package in program.packages.iter().filter(|package| package.own) { (package_row(package)) }
                    @if program.packages.iter().any(|package| !package.own) { h3 { "Dependencies" } }
                    @for package in program.packages.iter().filter(|package| !package.own) { (package_row(package)) }
                    @let inlined = program.inlined_names.iter().map(|function| &function.name);
                    (collapsed_list("Left out, because they are inlined", inlined))
                    @let runtime_packages = program.runtime_names.iter().map(|function| &function.package);
                    (collapsed_list("Left out as the runtime", runtime_packages))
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

/// Renders the distinct names, sorted, as a collapsed HTML list under `title`. Renders nothing if there are none.
fn collapsed_list<'a>(title: &str, names: impl Iterator<Item = &'a String>) -> Html {
    let names: BTreeSet<_> = names.collect();
    html! {
        @if !names.is_empty() {
            details { summary.soft { (title) } ul { @for name in names { li { code { (name) } } } } }
        }
    }
}

/// Renders one package as a meter that shows how many of its functions were reached. Expanding it lists the unreached
/// ones.
fn package_row(package: &Package) -> Html {
    let reached = package.reached_count();
    let total = package.functions.len();
    html! {
        details {
            summary {
                meter value=(reached) max=(total) {} " " code { (package.name) } " "
                span.soft { (reached) " of " (total) }
            }
            ul {
                @for function in package.unreached() {
                    li {
                        code { (function.name) }
                        @if let Some((file, line)) = &function.source { " " span.soft { (file) ":" (line) } }
                    }
                }
                @if reached == total { li.soft { "All were reached." } }
            }
        }
    }
}
