//! The focus of a plan: the store and the key that most of its steps target.
//!
//! Events on different stores and regions rarely interfere with each other. So half of the plans focus on one store,
//! and, independently, half focus on one key.

use harness::Stream;

use crate::plan::{Cluster, Endpoint, Key, Nanos, Node, Plan, PlanBuilder, knobs};

/// Draws stores, processes and keys for the steps of one plan.
pub struct Focus<'a> {
    /// The plan without its steps.
    pub plan: &'a Plan,
    store: Option<u64>,
    key: Option<u64>,
}

impl<'a> Focus<'a> {
    pub fn draw(builder: &'a PlanBuilder) -> Self {
        let (plan, mut stream) = (&builder.plan, builder.stream("focus"));
        let store = stream.range(1..=plan.setup.cluster.stores);
        let key = stream.below(plan.setup.workload.keys);
        Self { plan, store: stream.ratio(1, 2).then_some(store), key: stream.ratio(1, 2).then_some(key) }
    }

    /// A store with voters that runs from the start.
    pub fn store(&self, stream: &mut Stream) -> Node {
        let any = stream.range(1..=self.plan.setup.cluster.stores);
        let is_focused = stream.ratio(3, 4);
        Cluster::store(self.store.filter(|_| is_focused).unwrap_or(any))
    }

    /// Any process except clients: a store of any kind or the placement driver.
    pub fn process(&self, stream: &mut Stream) -> Node {
        match stream.below(8) {
            0 => Node::new(Cluster::PD),
            1 | 2 => {
                let all: Vec<String> = self.plan.setup.cluster.nodes();
                Node::new(stream.pick(&all).expect("a cluster has processes"))
            }
            _ => self.store(stream),
        }
    }

    /// All stores with voters that run from the start.
    pub fn stores(&self) -> Vec<Node> {
        (1..=self.plan.setup.cluster.stores).map(Cluster::store).collect()
    }

    /// All other stores with voters that run from the start.
    pub fn others(&self, node: &Node) -> Vec<Node> {
        self.stores().into_iter().filter(|other| other != node).collect()
    }

    /// All stores with voters that run from the start, in a random order.
    pub fn shuffled_stores(&self, stream: &mut Stream) -> Vec<Node> {
        let mut stores = self.stores();
        stream.shuffle(&mut stores);
        stores
    }

    /// The nominal election timeout.
    pub fn election_timeout(&self) -> Nanos {
        knobs::election_timeout(&self.plan.knobs)
    }

    /// Whether a region may lack a replica on some store.
    pub fn has_outsiders(&self) -> bool {
        let cluster = &self.plan.setup.cluster;
        cluster.stores + cluster.spare > self.plan.knobs.get(knobs::PD_REPLICAS)
    }

    pub fn has_cache(&self) -> bool {
        self.plan.knobs.get(knobs::CACHE_ENABLED)
    }

    /// A key of the workload.
    pub fn key(&self, stream: &mut Stream) -> Key {
        let any = stream.below(self.plan.setup.workload.keys);
        let is_focused = stream.ratio(3, 4);
        Key::numbered(self.key.filter(|_| is_focused).unwrap_or(any))
    }

    /// A key at which a region can split. Some are after all keys of the workload, which makes an
    /// idle region.
    pub fn border(&self, stream: &mut Stream) -> Key {
        if stream.ratio(1, 8) { Key::new("z") } else { Key::numbered(stream.below(self.plan.setup.workload.keys)) }
    }

    /// The sender and the receiver of a link.
    pub fn link(&self, stream: &mut Stream) -> Option<(Endpoint, Endpoint)> {
        let (from, to) = (self.process(stream), self.process(stream));
        (from != to).then(|| (Endpoint::from(&from), Endpoint::from(&to)))
    }
}
