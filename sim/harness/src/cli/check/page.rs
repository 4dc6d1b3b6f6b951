//! The HTML report that `check --html` writes for a history that is not linearizable.
//!
//! It draws the operations on the violating key as a timeline, and lists a valid order of the operations before the
//! violation.

use histories::{
    Explainer, History,
    explain::action,
    history::{Action, Moment, Operation},
    verdict::Violation,
};
use maud::{Html, html};

use crate::report::page::document;

/// The CSS for the timeline.
const STYLE: &str = include_str!("page.css");

/// The maximum number of operations on the timeline. The earliest are dropped, because the last ones matter most.
const OPERATIONS_MAX: usize = 300;

/// The horizontal distance between two consecutive requests or responses on the timeline, in pixels.
const EVENT_WIDTH: usize = 42;

/// The height of one client's row on the timeline, in pixels. `page.css` uses the same height for the client names.
const ROW_HEIGHT: usize = 30;

/// The assumed width of one character in the label of a timeline bar, in pixels.
const CHARACTER_WIDTH: usize = 7;

/// Renders a linearizability violation in the history file `name` as an HTML document.
pub fn render(name: &str, history: &History, violation: &Violation) -> String {
    let explainer = Explainer::new(history);
    let key = history.operations[violation.operation].key;
    let is_relevant = |position: &usize| {
        let operation = &history.operations[*position];
        operation.key == key && operation.invoked.event <= violation.event
    };
    let relevant: Vec<usize> = (0..history.operations.len()).filter(is_relevant).collect();
    let shown = &relevant[relevant.len().saturating_sub(OPERATIONS_MAX)..];
    let sentence = explainer.sentence(violation);
    let order = violation.order.iter().map(|position| &history.operations[*position]);

    let page = html! {
        style { (Html::from_already_escaped_const(STYLE)) }
        header {
            p.kicker { span.class { "not linearizable" } " " (name) }
            h1 { (sentence) }
        }
        main {
            section aria-labelledby="line" {
                h2 #line { "The operations up to this point" }
                p.note {
                    "A bar begins when a client sends a request, and ends with the answer. Each operation takes "
                    "effect at one instant within its bar. Without an answer, that instant may come later, or never. "
                    b { "r" } " reads, " b { "w" } " writes, " b { "+" } " appends, and an arrow replaces one value by another."
                    @if shown.len() < relevant.len() {
                        " The first " (relevant.len() - shown.len()) " operations are left out."
                    }
                }
                (timeline(history, &explainer, shown, violation))
            }
            section aria-labelledby="order" {
                h2 #order { "A valid order of the operations before" }
                ol {
                    @for operation in order { li { (operation_item(&explainer, operation)) } }
                    li.violation {
                        (operation_item(&explainer, &history.operations[violation.operation])) ": has no place"
                    }
                }
            }
        }
        footer { "Reenact" }
    };
    document(&format!("Not linearizable: {name}"), &page).into_string()
}

/// Renders one operation for the list of ordered operations: its position in the history file, its client, and its
/// action.
fn operation_item(explainer: &Explainer<'_>, operation: &Operation) -> Html {
    html! {
        time { (explainer.place(operation.invoked)) } " "
        b { (explainer.client(operation.process)) } " " (action(&operation.action))
    }
}

/// Draws an SVG timeline with a row for each client and a bar for each operation in `shown`, which holds indexes into
/// `history.operations`. Requests and responses are evenly spaced, regardless of their timestamps.
fn timeline(history: &History, explainer: &Explainer<'_>, shown: &[usize], violation: &Violation) -> Html {
    let operations = || shown.iter().map(|position| (*position, &history.operations[*position]));
    // An operation whose response comes after the violation is drawn as still open.
    let ended = |operation: &Operation| operation.ended.map(|(end, _)| end).filter(|end| end.event <= violation.event);
    let endpoints = operations().flat_map(|(_, operation)| [Some(operation.invoked), ended(operation)]);
    let mut events: Vec<usize> = endpoints.flatten().map(|moment| moment.event).collect();
    events.sort_unstable();
    let mut clients: Vec<usize> = operations().map(|(_, operation)| operation.process).collect();
    clients.sort_unstable();
    clients.dedup();

    let x = |moment: Moment| EVENT_WIDTH * events.partition_point(|event| *event < moment.event);
    let width = EVENT_WIDTH * events.len();
    html! {
        div.timeline {
            div.clients { @for client in &clients { div { (explainer.client(*client)) } } }
            div.bars {
                svg width=(width) height=(ROW_HEIGHT * clients.len()) role="img" aria-label="The operations of each client" {
                    @for row in 0..clients.len() {
                        line.lane x1="0" x2=(width) y1=(row * ROW_HEIGHT + 15) y2=(row * ROW_HEIGHT + 15) {}
                    }
                    @for (position, operation) in operations() {
                        @let row = clients.partition_point(|client| *client < operation.process);
                        @let begin = x(operation.invoked);
                        @let end = ended(operation).map_or(width, x);
                        g.operation.impossible[position == violation.operation].open[ended(operation).is_none()] {
                            title { (action(&operation.action)) }
                            rect x=(begin) y=(row * ROW_HEIGHT + 4) width=(end - begin) height=(ROW_HEIGHT - 8) rx="4" {}
                            text x=(end - 5) y=(row * ROW_HEIGHT + 19) { (bar_label(&operation.action, end - begin)) }
                        }
                    }
                }
            }
        }
    }
}

/// Returns the text inside an operation's timeline bar, such as `w 3`. If the value does not fit into `width` pixels,
/// only its end is shown.
fn bar_label(action: &Action, width: usize) -> String {
    let (sign, value) = match action {
        Action::Read(value) => ("r ", value.as_ref().map(ToString::to_string).unwrap_or_default()),
        Action::Write(value) => ("w ", value.to_string()),
        Action::CompareAndSet(old, new) => ("", format!("{old}→{new}")),
        Action::Append(value) => ("+ ", value.to_string()),
    };
    let room = (width / CHARACTER_WIDTH).saturating_sub(sign.len() + 1);
    let length = value.chars().count();
    if length <= room {
        return format!("{sign}{value}");
    }
    let left_out = length - room.saturating_sub(1);
    format!("{sign}…{}", value.chars().skip(left_out).collect::<String>())
}
