//! Finds a forbidden cycle with the fewest transactions.
//!
//! The strongly connected components show in linear time whether such a cycle exists. Only the search for the shortest
//! one has a budget, so the verdict never depends on that budget.
//!
//! Snapshot isolation allows a cycle only if it has two consecutive read-write edges (Cerone and Gotsman, 2016). To
//! find the other cycles, the search splits each node into two *places*. Read-write edges lead to one of them, which no
//! read-write edge may leave. All other edges lead to the other.

use std::collections::{BTreeMap, VecDeque};

use super::{
    graph::{Edge, Graph, READ_WRITE},
    table::NONE,
};

/// The search for a shorter cycle follows each edge this often on average, and [`STEPS_MIN`] edges more.
const STEPS_PER_EDGE: usize = 4;
const STEPS_MIN: usize = 5_000_000;

/// A class of cycles.
#[derive(Clone, Copy)]
pub struct Pattern {
    /// The kinds of their edges.
    pub kinds: u8,
    /// Whether no read-write edge may follow another.
    pub is_spaced: bool,
}

/// The graph as one pattern sees it. A place is twice the number of its node, plus one after a read-write edge.
struct View<'a> {
    /// Sorted by their first node.
    edges: &'a [Edge],
    /// The first edge of each node.
    starts: &'a [usize],
    transactions: u32,
    pattern: Pattern,
}

/// A shortest cycle of the first pattern that has one, without hubs. The last pattern must include the others.
pub fn find(graph: Graph, patterns: &[Pattern]) -> Option<Vec<Edge>> {
    let mut starts = vec![0; graph.nodes as usize + 1];
    graph.edges.iter().for_each(|edge| starts[edge.from as usize] += 1);
    (1..starts.len()).for_each(|node| starts[node] += starts[node - 1]);
    let mut edges = graph.edges.clone();
    for edge in graph.edges.into_iter().rev() {
        starts[edge.from as usize] -= 1;
        edges[starts[edge.from as usize]] = edge;
    }
    let view = |pattern: &Pattern| View {
        edges: &edges,
        starts: &starts,
        transactions: graph.transactions,
        pattern: *pattern,
    };
    view(patterns.last()?).components().iter().find(|component| **component != NONE)?;
    let mut cycle = patterns.iter().find_map(|pattern| view(pattern).shortest())?;
    let first = (0..cycle.len()).min_by_key(|edge| cycle[*edge].from)?;
    cycle.rotate_left(first);
    Some(cycle)
}

impl View<'_> {
    fn places(&self) -> usize {
        2 * (self.starts.len() - 1)
    }

    fn edges_of(&self, place: u32) -> std::ops::Range<usize> {
        self.starts[place as usize / 2]..self.starts[place as usize / 2 + 1]
    }

    /// The place to which an edge leads from this one, if the pattern allows the edge.
    fn follow(&self, place: u32, edge: usize) -> Option<u32> {
        let Edge { to, kinds, .. } = self.edges[edge];
        let is_marked = self.pattern.is_spaced && kinds & READ_WRITE != 0;
        let is_allowed = kinds & !self.pattern.kinds == 0 && !(is_marked && place % 2 == 1);
        is_allowed.then_some(2 * to + if kinds == 0 { place % 2 } else { u32::from(is_marked) })
    }

    /// The component of each place that lies on a cycle, by Tarjan's algorithm.
    fn components(&self) -> Vec<u32> {
        const DONE: u32 = u32::MAX;
        let (mut components, mut lows) = (vec![NONE; self.places()], vec![0; self.places()]);
        let (mut open, mut path, mut visited) = (Vec::new(), Vec::new(), 0);
        for root in (0..self.transactions).map(|transaction| 2 * transaction) {
            let mut next = Some(root).filter(|root| lows[*root as usize] == 0);
            loop {
                if let Some(place) = next.take() {
                    visited += 1;
                    lows[place as usize] = visited;
                    path.push((place, visited, open.len(), self.edges_of(place)));
                    open.push(place);
                }
                let Some((place, number, depth, edges)) = path.last_mut() else { break };
                let place = *place as usize;
                if let Some(edge) = edges.next() {
                    match self.follow(place as u32, edge) {
                        Some(to) if lows[to as usize] == 0 => next = Some(to),
                        Some(to) => lows[place] = lows[place].min(lows[to as usize]),
                        None => {}
                    }
                    continue;
                }
                if lows[place] == *number {
                    let component = if open.len() - *depth > 1 { *number } else { NONE };
                    for member in open.drain(*depth..) {
                        (components[member as usize], lows[member as usize]) = (component, DONE);
                    }
                }
                path.pop();
                if let Some((parent, ..)) = path.last() {
                    lows[*parent as usize] = lows[*parent as usize].min(lows[place]);
                }
            }
        }
        components
    }

    fn shortest(&self) -> Option<Vec<Edge>> {
        let mut search = Search {
            components: self.components(),
            reached: vec![(NONE, 0, 0); self.places()],
            budget: STEPS_PER_EDGE * self.edges.len() + STEPS_MIN,
        };
        let mut best: Option<Vec<Edge>> = None;
        for start in 0..2 * self.transactions {
            let limit = best.as_ref().map_or(usize::MAX, Vec::len);
            if limit == 2 || search.budget == 0 {
                break;
            }
            if search.components[start as usize] != NONE {
                best = search.cycle_through(self, start, limit).map(simple).or(best);
                // No other cycle through this place is shorter.
                search.components[start as usize] = NONE;
            }
        }
        best
    }
}

struct Search {
    components: Vec<u32>,
    /// For each place: the start of the last search that has reached it, the place before, and the edge between.
    reached: Vec<(u32, u32, usize)>,
    budget: usize,
}

impl Search {
    /// A shortest cycle through a place, if it has fewer transactions than `limit`. Hubs do not count.
    fn cycle_through(&mut self, view: &View<'_>, start: u32, limit: usize) -> Option<Vec<Edge>> {
        let mut queue = VecDeque::from([(start, 1)]);
        while let Some((place, length)) = queue.pop_front().filter(|(_, length)| *length < limit) {
            for edge in view.edges_of(place) {
                self.budget = self.budget.saturating_sub(1);
                let is_new = |to: &u32| {
                    self.components[*to as usize] == self.components[start as usize]
                        && self.reached[*to as usize].0 != start
                };
                let Some(to) = view.follow(place, edge).filter(is_new) else { continue };
                self.reached[to as usize] = (start, place, edge);
                if to == start {
                    return Some(self.way_back(view, start));
                } else if to / 2 < view.transactions {
                    queue.push_back((to, length + 1));
                } else {
                    queue.push_front((to, length));
                }
            }
        }
        None
    }

    fn way_back(&self, view: &View<'_>, start: u32) -> Vec<Edge> {
        let (mut cycle, mut place) = (Vec::<Edge>::new(), start);
        while cycle.is_empty() || place != start {
            let (_, before, edge) = self.reached[place as usize];
            let edge = view.edges[edge];
            match cycle.last_mut().filter(|_| edge.to >= view.transactions) {
                Some(out) => *out = Edge { to: out.to, steps: [edge.steps[0], out.steps[1]], ..edge },
                None => cycle.push(edge),
            }
            place = before;
        }
        cycle.reverse();
        cycle
    }
}

/// A way may pass both places of a transaction. Its part from the marked place to the other one is a cycle, too.
fn simple(mut cycle: Vec<Edge>) -> Vec<Edge> {
    loop {
        let mut seen = BTreeMap::new();
        let twice = cycle.iter().enumerate().find_map(|(second, edge)| Some((seen.insert(edge.to, second)?, second)));
        let Some((first, second)) = twice else { return cycle };
        let is_marked = cycle[first].kinds & READ_WRITE != 0;
        let inner: Vec<Edge> = cycle.drain(first + 1..=second).collect();
        if is_marked {
            cycle = inner;
        }
    }
}
