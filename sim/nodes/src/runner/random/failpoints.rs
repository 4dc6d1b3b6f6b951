//! Draws actions for a system's failpoints.

use failpoints::Site;
use harness::{Seed, Stream};

use super::{any_duration, one_of};

/// The failpoints that random plans may set.
pub struct Failpoints {
    sites: Vec<&'static Site>,
    only_waiting: Vec<&'static str>,
}

impl Failpoints {
    /// Takes all sites, and the names of the asynchronous ones that must never `return` an error.
    pub fn new(sites: Vec<&'static Site>, only_waiting: Vec<&'static str>) -> Self {
        Self { sites, only_waiting }
    }

    pub(super) fn sites(&self) -> &[&'static Site] {
        &self.sites
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sites.is_empty()
    }

    /// Draws actions for a whole run: the number of a node, from 1 to `nodes`, a site and its action.
    ///
    /// A quarter of all sites get an action, on one node or on all, and each action fires one time in four.
    pub fn permanent(&self, seed: Seed, nodes: u64) -> Vec<(u64, &'static Site, String)> {
        let mut actions = Vec::new();
        for &site in &self.sites {
            let mut stream = seed.split(site.name()).stream();
            if !stream.ratio(1, 4) {
                continue;
            }
            let action = match stream.below(3) {
                _ if !site.waits() => "25%return".to_owned(),
                0 if self.may_return(site) => "25%return".to_owned(),
                1 => "25%yield".to_owned(),
                _ => format!("25%sleep({}ms)", stream.range(1..=300)),
            };
            let is_everywhere = stream.ratio(1, 4);
            let one = stream.range(1..=nodes);
            let numbers = (1..=nodes).filter(|number| is_everywhere || *number == one);
            actions.extend(numbers.map(|number| (number, site, action.clone())));
        }
        actions
    }

    /// Draws one site, and an action to set for a while.
    pub fn temporary(&self, stream: &mut Stream) -> Option<(&'static Site, String)> {
        let site = *stream.pick(&self.sites)?;
        let share = one_of(stream, &["", "", "50%", "1*", "2*"]);
        let action = match stream.below(4) {
            _ if !site.waits() => format!("{share}return"),
            0 if self.may_return(site) => format!("{share}return"),
            1 => "pause".to_owned(),
            _ => format!("{share}sleep({}ms)", any_duration(stream).0 / 1_000_000),
        };
        Some((site, action))
    }

    /// Draws up to half of the sites of one component, or of a random one, to give them the action `delay`. Sites that
    /// cannot wait return an error instead.
    pub fn of_component(
        &self,
        component: Option<&str>,
        delay: &str,
        stream: &mut Stream,
    ) -> Vec<(&'static Site, String)> {
        // Components with more sites are more likely.
        let Some(any) = stream.pick(&self.sites) else { return Vec::new() };
        let component = component.unwrap_or(any.component());
        let mut some: Vec<_> = self.sites.iter().filter(|site| site.component() == component).collect();
        stream.shuffle(&mut some);
        some.truncate(stream.range(1..=(some.len() as u64).div_ceil(2).max(1)) as usize);
        some.into_iter().map(|site| (*site, if site.waits() { delay } else { "return" }.to_owned())).collect()
    }

    /// Draws a site that can delay its task.
    pub(super) fn waiting(&self, stream: &mut Stream) -> Option<&'static Site> {
        stream.pick(&self.sites.iter().copied().filter(|site| site.waits()).collect::<Vec<_>>()).copied()
    }

    fn may_return(&self, site: &Site) -> bool {
        !self.only_waiting.contains(&site.name())
    }
}
