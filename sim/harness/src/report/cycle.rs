//! Draws a dependency cycle between transactions as an SVG ring of arrows, followed by the reason for each arrow.

use std::f64::consts::TAU;

use maud::{Html, html};

/// The radius in pixels of the circle that represents one transaction.
const NODE_RADIUS: f64 = 20.0;
/// The distance in pixels between the ring of transactions and the edge of the image.
const MARGIN: f64 = 34.0;
/// The number of pixels by which each transaction increases the ring's radius, so that the circles don't overlap.
const RING_RADIUS_PER_NODE: f64 = 15.0;
/// The smallest radius in pixels of the ring of transactions.
const RING_RADIUS_MIN: f64 = 70.0;
/// The space in pixels between a transaction's circle and the ends of its arrows.
const ARROW_GAP: f64 = 4.0;
/// The distance in pixels by which an arrow's number lies outside the ring.
const LABEL_OFFSET: f64 = 16.0;

/// Renders a cycle with one transaction for each of `reasons`. Reason `n` says why transaction `Tn` must come before
/// the next one, and the last reason closes the cycle.
pub fn drawing(reasons: &[String]) -> Html {
    let count = reasons.len() as f64;
    let radius = (count * RING_RADIUS_PER_NODE).max(RING_RADIUS_MIN);
    let size = format!("{:.0}", 2.0 * (radius + MARGIN));
    let angle_per_node = TAU / count;
    let gap_angle = (NODE_RADIUS + ARROW_GAP) / radius;

    // Returns the x and y of the point at `distance` from the centre, and at `angle` clockwise from the top.
    let point = |distance: f64, angle: f64| {
        [angle.sin(), -angle.cos()].map(|direction| format!("{:.1}", radius + MARGIN + distance * direction))
    };

    html! {
        svg width=(size) height=(size) viewBox={ "0 0 " (size) " " (size) } role="img" aria-label="The cycle"
            style="max-width: 100%; height: auto" text-anchor="middle" fill="var(--ink)" {
            marker #arrow viewBox="0 0 8 8" refX="7" refY="4" markerWidth="6" markerHeight="6" orient="auto" {
                path d="M0 0L8 4L0 8z" fill="var(--bad)" {}
            }
            @for (position, reason) in reasons.iter().enumerate() {
                @let angle = angle_per_node * position as f64;
                @let [x, y] = point(radius, angle);
                @let [label_x, label_y] = point(radius + LABEL_OFFSET, angle + angle_per_node / 2.0);
                @let from = point(radius, angle + gap_angle).join(" ");
                @let to = point(radius, angle + angle_per_node - gap_angle).join(" ");
                path d={ "M" (from) "A" (radius) " " (radius) " 0 0 1 " (to) } fill="none" stroke="var(--bad)"
                    stroke-width="2" marker-end="url(#arrow)" { title { (reason) } }
                text x=(label_x) y=(label_y) dy="0.35em" { (position + 1) }
                circle cx=(x) cy=(y) r=(NODE_RADIUS) fill="var(--chosen)" stroke="var(--accent)" {}
                text x=(x) y=(y) dy="0.35em" { "T" (position + 1) }
            }
        }
        ol { @for reason in reasons { li { (reason) "." } } }
    }
}
