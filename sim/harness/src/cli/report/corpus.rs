//! The HTML report of a corpus: the failures of all its campaigns, and what the current campaign covered.

use std::path::Path;

use maud::{Html, html};

use crate::{
    any::{AnySystem, Systems},
    campaign::{
        corpus::{
            directory::{CampaignSummary, Corpus},
            failure::HTML_REPORT_FILE,
            reader::Reader,
            status::{ClassifiedFailure, Overview, Status},
        },
        coverage::gaps,
    },
    cli::output::coverage,
    explored::{COVERAGE_CAVEAT, Explored},
    obligations::{self, Obligation},
    report::page::{document, without_faults},
    text::counted,
};

/// The default file name of a corpus's HTML report, within the corpus directory.
pub const INDEX: &str = "index.html";

/// The file name of the HTML report for a shrunk plan, within a failure's directory in the corpus.
const SHRUNK_PAGE: &str = "shrunk.html";

/// Reads the corpus in `dir`, and renders its HTML report. Returns the HTML, and a one-line headline for the terminal.
pub fn render(systems: Systems, dir: &Path) -> anyhow::Result<(String, String)> {
    let corpus = Corpus::open(systems, dir)?;
    let mut reader = Reader::read_only();
    let overview = Overview::read(&corpus, &mut reader)?;
    let earlier = corpus.earlier_summaries(&mut reader)?;

    let seeds = overview.summary.as_ref().map_or(0, |summary| summary.seeds);
    let mut headline = if overview.failures.is_empty() {
        format!("No failure in {}", counted(seeds, "seed"))
    } else {
        format!("{} after {}", overview.format_counts(), counted(seeds, "seed"))
    };
    let declared =
        overview.summary.as_ref().map_or_else(Vec::new, |summary| summary.totals.obligations(overview.system));
    let impossible = (overview.summary.as_ref())
        .map_or(0, |summary| obligations::impossible(&declared, &summary.totals.evidence).len() as u64);
    if impossible > 0 {
        headline += &format!("; {} cannot be met", counted(impossible, "obligation"));
    }

    let system = overview.system;
    let with_status = |status| overview.failures.iter().filter(move |classified| classified.status == status);
    let page = html! {
        header {
            p.kicker { "Failures in " (dir.display()) }
            h1 { (headline) }
        }
        main {
            @for status in Status::ALL {
                @if with_status(status).next().is_some() {
                    section aria-labelledby=(status.as_str()) {
                        h2 #(status.as_str()) { (status_heading(status)) }
                        @for classified in with_status(status) { (failure_article(system, classified)) }
                    }
                }
            }
            @for note in &reader.notes { p.note { (note) } }
            @if let Some(summary) = &overview.summary {
                (obligations_section(&declared))
                @for explored in summary.totals.explored() { (targets_section(&explored)) }
                (assertions_section(summary))
                (coverage_section(system, summary))
            }
            (campaigns_section(&earlier, overview.summary.as_ref()))
        }
    };
    Ok((document(&format!("Reenact: {headline}"), &page).into_string(), headline))
}

/// Returns the section heading for the corpus's failures with this status.
fn status_heading(status: Status) -> &'static str {
    match status {
        Status::New => "New: this campaign found them first",
        Status::Ongoing => "Ongoing: earlier campaigns found them, and they still exist",
        Status::Known => "Known: the system file lists them, and they still exist",
        Status::Rare => "Rare: not seen again, but the campaign is too small to call them resolved",
        Status::Resolved => "Resolved: not seen again, although they should have been",
    }
}

/// Renders one failure of the corpus: its message, how often it occurred, its fingerprint and cause, the steps of its
/// plan, and the command that reproduces it.
fn failure_article(
    system: &AnySystem,
    ClassifiedFailure { failure, count, status, sightings }: &ClassifiedFailure,
) -> Html {
    let record = &failure.record;
    let page = [SHRUNK_PAGE, HTML_REPORT_FILE].into_iter().find(|name| failure.dir.join(name).exists());
    let plan = failure.plans().next().map(|(_, plan)| plan);
    let steps = plan.map_or_else(Vec::new, |plan| plan.system.typed.step_texts(plan));
    let system = plan.map_or(system, |plan| plan.system);
    let ruled_out_rate = sightings.ruled_out_rate_in_words();
    let command = failure.reproduce_command().unwrap_or_else(|| failure.missing_plan_note());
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
            @if *status == Status::Resolved { p.note { (sightings.luck_in_words()) "; " (ruled_out_rate) } }
            @if !steps.is_empty() { pre { (steps.join("\n")) } }
            pre.commands { code { (command) } }
        }
    }
}

/// Renders a table of the obligations (things that the system file declares and some run must exercise), each with
/// whether the campaign met it. Renders nothing if there are none.
fn obligations_section(obligations: &[Obligation]) -> Html {
    html! {
        @if !obligations.is_empty() {
            section aria-labelledby="obligations" {
                h2 #obligations { "Obligations" }
                table {
                    thead { tr { @for name in ["subject", "state", "evidence"] { th scope="col" { (name) } } } }
                    tbody {
                        @for obligation in obligations {
                            @let evidence = obligation.why.clone().unwrap_or_else(|| counted(obligation.runs_met, "run"));
                            tr { td { (obligation.subject) } td { (obligation.state.label()) } td { (evidence) } }
                        }
                    }
                }
            }
        }
    }
}

/// Renders a table of one kind of target at which the campaign aimed faults, such as the file operations after which it
/// crashes a machine. For each situation (what the system is doing, such as starting), it lists the targets that were
/// hit, those that never occurred, and the number not yet tried.
fn targets_section(explored: &Explored) -> Html {
    let id = explored.kind.replace(' ', "-");
    html! {
        section aria-labelledby=(id) {
            h2 #(id) { (explored.headline()) (explored.untried()) }
            p.note { "Note that " (COVERAGE_CAVEAT) "." }
            table {
                thead { tr { @for name in ["situation", explored.kind, "hits"] { th scope="col" { (name) } } } }
                tbody {
                    @for (name, situation) in &explored.situations {
                        @for (subject, ways) in &situation.hit {
                            @let ways = ways.iter().map(|(way, hits)| format!("{way} {}", counted(*hits, "time")));
                            tr { td { (name) } td { (subject) } td { (ways.collect::<Vec<_>>().join("; ")) } }
                        }
                        @for subject in &situation.never_came {
                            tr { td { (name) } td { (subject) } td { "awaited in vain" } }
                        }
                        @if situation.untried() > 0 {
                            tr { td { (name) } td { (situation.untried()) " more" } td { "not tried" } }
                        }
                    }
                }
            }
        }
    }
}

/// Renders a table of the assertions that the programs under test declared, each with its result over the campaign.
/// Renders nothing if there are none.
fn assertions_section(summary: &CampaignSummary) -> Html {
    let assertions = crate::properties::from_evidence(&summary.totals.evidence);
    html! {
        @if !assertions.is_empty() {
            section aria-labelledby="properties" {
                h2 #properties { "Assertions of the programs" }
                table {
                    thead { tr { @for name in ["kind", "message", "result"] { th scope="col" { (name) } } } }
                    tbody {
                        @for assertion in &assertions {
                            tr { td { (assertion.kind) } td { (assertion.name) } td { (assertion.result()) } }
                        }
                    }
                }
            }
        }
    }
}

/// Renders the coverage section for one campaign: the distinct states that it reached, its totals, and for random plans
/// what it never reached.
fn coverage_section(system: &AnySystem, summary: &CampaignSummary) -> Html {
    let totals = &summary.totals;
    let expects_full_coverage = summary.campaign.expects_full_coverage(system);
    let gaps = if expects_full_coverage {
        gaps::find_without_system_file(system, &summary.campaign.search.left_out, totals)
    } else {
        Vec::new()
    };
    let is_whole_search = true;
    html! {
        section aria-labelledby="covered" {
            h2 #covered { "What campaign " (summary.campaign.number) " covered" }
            @if let Some(chance) = totals.states.chance_of_new(totals.runs) {
                p {
                    "The runs reached " (totals.states.distinct()) " different states. About "
                    (format!("{:.0}", chance * 100.0)) " of the next 100 seeds should reach a new one."
                }
            }
            pre { (coverage::table(system, totals, &gaps, is_whole_search)) }
        }
    }
}

/// The width of the bar chart of failures per campaign, in SVG units.
const CHART_WIDTH: usize = 600;

/// The height of the bar chart of failures per campaign, including its labels, in SVG units.
const CHART_HEIGHT: usize = 90;

/// The horizontal space for one campaign's bar in the chart of failures, in SVG units.
const BAR_WIDTH: usize = 28;

/// The space for a number above each bar of the chart of failures, and again below it, in SVG units.
const LABEL_HEIGHT: usize = 16;

/// Draws an SVG bar chart of the number of distinct failures in each campaign, for as many of the latest campaigns as
/// fit.
fn failures_chart(campaigns: &[&CampaignSummary]) -> Html {
    let latest = &campaigns[campaigns.len().saturating_sub(CHART_WIDTH / BAR_WIDTH)..];
    let kinds_max = latest.iter().map(|summary| summary.failures.len()).max().unwrap_or(0).max(1);
    let view_box = format!("0 0 {CHART_WIDTH} {CHART_HEIGHT}");
    html! {
        svg.trend viewBox=(view_box) role="img" aria-label="Kinds of failures in each campaign" {
            @for (position, summary) in latest.iter().enumerate() {
                @let kinds = summary.failures.len();
                @let height = (CHART_HEIGHT - 2 * LABEL_HEIGHT) * kinds / kinds_max;
                @let top = CHART_HEIGHT - LABEL_HEIGHT - height;
                @let left = position * BAR_WIDTH;
                rect x=(left + 2) y=(top) width=(BAR_WIDTH - 4) height=(height) {}
                text x=(left + BAR_WIDTH / 2) y=(top - 4) { (kinds) }
                text.soft x=(left + BAR_WIDTH / 2) y=(CHART_HEIGHT - 3) { (summary.campaign.number) }
            }
        }
    }
}

/// Renders the section that compares all campaigns of the corpus: a table of their builds, seeds, failures and states,
/// and a chart if there are several.
fn campaigns_section(earlier: &[CampaignSummary], current: Option<&CampaignSummary>) -> Html {
    let campaigns: Vec<&CampaignSummary> = earlier.iter().chain(current).collect();
    html! {
        section aria-labelledby="trend" {
            h2 #trend { "All campaigns" }
            @if campaigns.len() > 1 {
                p.note { "Kinds of failures in each campaign:" }
                (failures_chart(&campaigns))
            }
            table {
                thead { tr {
                    @for name in ["campaign", "build", "seeds", "kinds of failures", "states"] { th scope="col" { (name) } }
                } }
                tbody {
                    @for CampaignSummary { campaign, seeds, failures, totals, .. } in campaigns {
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
