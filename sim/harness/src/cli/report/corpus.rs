//! The page of a corpus: the failures of all campaigns, and what the current one covered.

use std::path::Path;

use maud::{Markup, html};

use crate::{
    any::{AnySystem, Systems},
    cli::{
        campaign::coverage::gaps,
        corpus::{
            failure::PAGE,
            folder::{Folder, Summary},
            reader::Reader,
            sorted::{Overview, Sorted, Status},
        },
        output::{counted, coverage},
    },
    explored::{Explored, NO_PROOF},
    obligations::{self, Obligation},
    report::page::{document, without_faults},
};

/// The name of the page in the directory of the corpus.
pub const INDEX: &str = "index.html";

/// The name of the page that explains a shrunk plan.
const SHRUNK_PAGE: &str = "shrunk.html";

/// The page as HTML, and a line that sums it up.
pub fn page(systems: Systems, dir: &Path) -> anyhow::Result<(String, String)> {
    let folder = Folder::open(systems, dir)?;
    let mut reader = Reader::read_only();
    let overview = Overview::of(&folder, &mut reader)?;
    let earlier = folder.summaries(&mut reader)?;
    let seeds = overview.summary.as_ref().map_or(0, |summary| summary.seeds);
    let mut headline = match overview.failures.is_empty() {
        true => format!("No failure in {}", counted(seeds, "seed")),
        false => format!("{} after {}", overview.counts(), counted(seeds, "seed")),
    };
    let all = overview.summary.as_ref().map_or_else(Vec::new, |summary| summary.totals.obligations(overview.system));
    let impossible = obligations::impossible(&all).count() as u64;
    headline.extend((impossible > 0).then(|| format!("; {} cannot be met", counted(impossible, "obligation"))));
    let system = overview.system;
    let of_status = |status| overview.failures.iter().filter(move |sorted| sorted.status == status);
    let page = html! {
        header {
            p.kicker { "Failures in " (dir.display()) }
            h1 { (headline) }
        }
        main {
            @for status in Status::ALL {
                @if of_status(status).next().is_some() {
                    section aria-labelledby=(status.as_str()) {
                        h2 #(status.as_str()) { (title(status)) }
                        @for sorted in of_status(status) { (failure(system, sorted)) }
                    }
                }
            }
            @for note in &reader.notes { p.note { (note) } }
            @if let Some(summary) = &overview.summary {
                (declared(&all))
                @for explored in summary.totals.explored() { (aimed(&explored)) }
                (properties(summary))
                (covered(system, summary))
            }
            (trend(&earlier, overview.summary.as_ref()))
        }
    };
    Ok((document(&format!("Reenact: {headline}"), &page).into_string(), headline))
}

fn title(status: Status) -> &'static str {
    match status {
        Status::New => "New: this campaign found them first",
        Status::Ongoing => "Ongoing: earlier campaigns found them, and they still exist",
        Status::Known => "Known: the system file lists them, and they still exist",
        Status::Rare => "Rare: not seen again, but the campaign is too small to call them resolved",
        Status::Resolved => "Resolved: not seen again, although they should have been",
    }
}

fn failure(system: &AnySystem, Sorted { failure, count, status, sightings }: &Sorted) -> Markup {
    let record = &failure.record;
    let page = [SHRUNK_PAGE, PAGE].into_iter().find(|name| failure.folder.join(name).exists());
    let plan = failure.plans().next().map(|(_, plan)| plan);
    let steps = plan.map_or_else(Vec::new, |plan| plan.system.typed.steps(plan));
    let system = plan.map_or(system, |plan| plan.system);
    html! {
        article {
            h3 {
                span.class.(record.class.as_str()) { (record.class) } " "
                (system.sentence_of([&record.check, &record.fingerprint, &record.detail], None))
            }
            @if let Some(blame) = &record.without_faults { (without_faults(blame)) }
            p.note {
                (record.check) ", " (counted(*count, "seed")) " of this campaign, first found in campaign "
                (record.first_campaign)
                @if record.is_unconfirmed { ", not reproduced" }
                @if let Some(page) = page {
                    ". " a href=(format!("failures/{}/{page}", failure.name())) { "What happened" }
                }
            }
            p.note { "fingerprint: " code { (record.fingerprint) } }
            @if let Some(cause) = record.cause.as_ref().filter(|cause| !cause.is_empty()) {
                p.note { "it needs: " code { (cause.join(", ")) } }
            }
            @if *status == Status::Resolved { p.note { (sightings.luck_in_words()) "; " (sightings.ruled_out()) } }
            @if !steps.is_empty() { pre { (steps.join("\n")) } }
            pre.commands { code { (failure.reproduce().trim_start_matches("Reproduce: ")) } }
        }
    }
}

/// The obligations of the system file, if there are any.
fn declared(all: &[Obligation]) -> Markup {
    html! {
        @if !all.is_empty() {
            section aria-labelledby="obligations" {
                h2 #obligations { "Obligations" }
                table {
                    thead { tr { @for name in ["subject", "state", "evidence"] { th scope="col" { (name) } } } }
                    tbody {
                        @for own in all {
                            @let evidence = own.why.clone().unwrap_or_else(|| counted(own.runs_met, "run"));
                            tr { td { (own.subject) } td { (own.state.in_words()) } td { (evidence) } }
                        }
                    }
                }
            }
        }
    }
}

/// The crash points or the pairs, by situation.
fn aimed(explored: &Explored) -> Markup {
    let id = explored.kind.replace(' ', "-");
    html! {
        section aria-labelledby=(id) {
            h2 #(id) { (explored.headline()) (explored.untried()) }
            p.note { "Note that " (NO_PROOF) "." }
            table {
                thead { tr { @for name in ["situation", explored.kind, "hits"] { th scope="col" { (name) } } } }
                tbody {
                    @for (name, own) in &explored.situations {
                        @for (subject, ways) in &own.hit {
                            @let ways = ways.iter().map(|(way, hits)| format!("{way} {}", counted(*hits, "time")));
                            tr { td { (name) } td { (subject) } td { (ways.collect::<Vec<_>>().join("; ")) } }
                        }
                        @for subject in &own.never_came { tr { td { (name) } td { (subject) } td { "awaited in vain" } } }
                        @if own.untried() > 0 { tr { td { (name) } td { (own.untried()) " more" } td { "not tried" } } }
                    }
                }
            }
        }
    }
}

/// The properties that the programs have declared, if there are any.
fn properties(summary: &Summary) -> Markup {
    let all = crate::properties::of_evidence(&summary.totals.evidence);
    html! {
        @if !all.is_empty() {
            section aria-labelledby="properties" {
                h2 #properties { "Assertions of the programs" }
                table {
                    thead { tr { @for name in ["kind", "message", "result"] { th scope="col" { (name) } } } }
                    tbody { @for own in &all { tr { td { (own.kind) } td { (own.name) } td { (own.result()) } } } }
                }
            }
        }
    }
}

fn covered(system: &AnySystem, summary: &Summary) -> Markup {
    let totals = &summary.totals;
    let is_random = summary.campaign.expects_everything(system);
    let gaps =
        if is_random { gaps::gaps_of_corpus(system, &summary.campaign.search.left_out, totals) } else { Vec::new() };
    html! {
        section aria-labelledby="covered" {
            h2 #covered { "What campaign " (summary.campaign.number) " covered" }
            @if let Some(chance) = totals.states.chance_of_new(totals.runs) {
                p {
                    "The runs reached " (totals.states.distinct()) " different states. About "
                    (format!("{:.0}", chance * 100.0)) " of the next 100 seeds should reach a new one."
                }
            }
            pre { (coverage::table(system, totals, &gaps, true)) }
        }
    }
}

/// The size of the chart, and the width of a bar.
const CHART: (usize, usize, usize) = (600, 90, 28);

/// A bar for each of the last campaigns, as high as its kinds of failures.
fn chart(campaigns: &[&Summary]) -> Markup {
    let (width, height, bar) = CHART;
    let last = &campaigns[campaigns.len().saturating_sub(width / bar)..];
    let most = last.iter().map(|summary| summary.failures.len()).max().unwrap_or(0).max(1);
    html! {
        svg.trend viewBox=(format!("0 0 {width} {height}")) role="img" aria-label="Kinds of failures in each campaign" {
            @for (position, summary) in last.iter().enumerate() {
                @let (kinds, number) = (summary.failures.len(), summary.campaign.number);
                // The numbers need 16 units above and below the bar.
                @let high = (height - 32) * kinds / most;
                rect x=(position * bar + 2) y=(height - 16 - high) width=(bar - 4) height=(high) {}
                text x=(position * bar + bar / 2) y=(height - 20 - high) { (kinds) }
                text.soft x=(position * bar + bar / 2) y=(height - 3) { (number) }
            }
        }
    }
}

fn trend(earlier: &[Summary], now: Option<&Summary>) -> Markup {
    let all: Vec<&Summary> = earlier.iter().chain(now).collect();
    html! {
        section aria-labelledby="trend" {
            h2 #trend { "All campaigns" }
            @if all.len() > 1 {
                p.note { "Kinds of failures in each campaign:" }
                (chart(&all))
            }
            table {
                thead { tr {
                    @for name in ["campaign", "build", "seeds", "kinds of failures", "states"] { th scope="col" { (name) } }
                } }
                tbody {
                    @for Summary { campaign, seeds, failures, totals, .. } in all {
                        tr {
                            td { (campaign.number) } td { (campaign.identity.build) } td { (seeds) }
                            td { (failures.len()) } td { (totals.states.distinct()) }
                        }
                    }
                }
            }
        }
    }
}
