//! The sections of a plan that describe the cluster and the workload.

use harness::{
    plan::{Field, Fields, Nanos, Node, PlanError, Problem, field::quote},
    shrink::{settings::smaller_counts, times},
};

use super::{Release, Task};

/// How long the cluster may take to converge if the plan does not say.
pub const DEFAULT_CONVERGE_WITHIN: Nanos = Nanos::secs(30);

/// The sections of a plan that only the store has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setup {
    /// The processes.
    pub cluster: Cluster,
    /// The work of the clients.
    pub workload: Workload,
    /// How long the cluster may take to converge after all faults have ended.
    pub converge_within: Nanos,
}

/// A line that shows the section `cluster`.
const CLUSTER_EXAMPLE: &str = "cluster = { stores = 3, release = \"8.1.0\" }";

impl harness::system::Setup for Setup {
    const KEYS: &'static [&'static str] = &["cluster", "workload", "converge-within"];

    fn read(plan: &Fields<'_, '_>) -> Result<Self, PlanError> {
        let Some(cluster) = plan.spot("cluster") else {
            let example = Some(CLUSTER_EXAMPLE);
            return Err(plan.error(Problem::Missing { what: plan.inside.clone(), key: "cluster", example }));
        };
        let workload = plan.spot("workload").map(|spot| Workload::read(&spot.fields("the workload")?)).transpose()?;
        Ok(Self {
            cluster: Cluster::read(&cluster.fields("the cluster")?)?,
            workload: workload.unwrap_or_default(),
            converge_within: plan.optional("converge-within")?.unwrap_or(DEFAULT_CONVERGE_WITHIN),
        })
    }

    fn write(&self, key: &str, out: &mut String) {
        match key {
            "cluster" => self.cluster.write(out),
            "workload" => self.workload.write(out),
            _ => self.converge_within.write(out),
        }
    }

    fn nodes(&self) -> Vec<String> {
        self.cluster.nodes()
    }

    fn endpoints(&self) -> Vec<String> {
        self.cluster.nodes().into_iter().chain(self.workload.client_names()).collect()
    }

    fn check_steps(&self, steps: &[Fields<'_, '_>]) -> Result<(), PlanError> {
        for step in steps {
            let text = |key| step.spot(key).and_then(|spot| spot.text("").ok());
            match (text("do"), step.spot("node")) {
                (Some(kind @ ("expect" | "forbid")), _) if step.spot("on").is_none() => {
                    let example = Some(r#"on = { fact = "elected" }, within = "2s""#);
                    return Err(step.error(Problem::Missing {
                        what: format!("the step `{kind}`"),
                        key: "on",
                        example,
                    }));
                }
                (Some("write" | "read" | "expect-leader"), _)
                    if let (Some(within), None) = (step.spot("within"), step.spot("on")) =>
                {
                    return Err(
                        within.wrong_value("`within` belongs to `on`; the time limit of this step is `deadline`")
                    );
                }
                (Some("write" | "read" | "expect-leader"), Some(node)) if text("node") == Some(Cluster::PD) => {
                    return Err(node.wrong_value("it should be a store"));
                }
                (Some("hold-task"), _) => drop(step.required::<Task>("task", None)?),
                _ => {}
            }
        }
        Ok(())
    }

    fn field_values(&self, fact: &str, field: &str) -> Option<Vec<String>> {
        Some(super::field_values::of(fact, field)?.into_iter().map(str::to_owned).collect())
    }

    fn simpler(&self) -> Vec<(String, Self)> {
        let mut all = Vec::new();
        let mut fewer = |what: &str, least: u64, count: fn(&mut Self) -> &mut u64| {
            for next in smaller_counts(*count(&mut self.clone()), least) {
                let mut setup = self.clone();
                *count(&mut setup) = next;
                all.push((format!("{next} {what}"), setup));
            }
        };
        fewer("regions", 1, |setup| &mut setup.cluster.regions);
        fewer("TiFlash stores", 0, |setup| &mut setup.cluster.tiflash);
        fewer("spare stores", 0, |setup| &mut setup.cluster.spare);
        fewer("stores", 1, |setup| &mut setup.cluster.stores);
        fewer("clients", 1, |setup| &mut setup.workload.clients);
        fewer("keys", 1, |setup| &mut setup.workload.keys);
        fewer("operations a second", 1, |setup| &mut setup.workload.rate);
        let mut change = |what: String, change: &dyn Fn(&mut Self)| {
            let mut setup = self.clone();
            change(&mut setup);
            all.push((what, setup));
        };
        change("the default mix of operations".to_owned(), &|setup| setup.workload.mix = Mix::default());
        change("values of 16 bytes".to_owned(), &|setup| setup.workload.value_bytes = [16, 16]);
        for lasting in times::simpler(self.workload.lasting) {
            change(format!("clients work for {lasting}"), &|setup| setup.workload.lasting = lasting);
        }
        change("the default time to converge".to_owned(), &|setup| setup.converge_within = DEFAULT_CONVERGE_WITHIN);
        all
    }
}

/// The processes of a plan: `pd`, `store-1`…, `tiflash-1`….
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    /// Stores with voters that run from the start.
    pub stores: u64,
    /// TiFlash stores. They hold learners only and have the label `engine=tiflash`.
    pub tiflash: u64,
    /// Further stores with voters. They start only when a step starts them, and their numbers
    /// follow those of the others.
    pub spare: u64,
    /// The release of all processes when the run begins.
    pub release: Release,
    /// The number of regions when the steps begin.
    pub regions: u64,
}

impl Cluster {
    /// The name of the placement driver's process.
    pub const PD: &str = "pd";

    /// The store with voters that has this number.
    pub fn store(number: u64) -> Node {
        Node::new(format!("store-{number}"))
    }

    /// The TiFlash store that has this number.
    pub fn tiflash(number: u64) -> Node {
        Node::new(format!("tiflash-{number}"))
    }

    /// Whether a process is a TiFlash store.
    pub fn is_tiflash(node: &Node) -> bool {
        node.as_str().starts_with("tiflash-")
    }

    /// The names of all processes, spare ones included.
    pub fn nodes(&self) -> Vec<String> {
        let stores = (1..=self.stores + self.spare).map(|number| format!("store-{number}"));
        let tiflash = (1..=self.tiflash).map(|number| format!("tiflash-{number}"));
        stores.chain(tiflash).chain([Self::PD.to_owned()]).collect()
    }
}

/// The work of the clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Workload {
    /// The name of the workload.
    pub kind: String,
    /// The number of clients: `client-1`….
    pub clients: u64,
    /// Operations of all clients together in a simulated second.
    pub rate: u64,
    /// The number of keys: `k0000`….
    pub keys: u64,
    /// The least and the greatest length of a value.
    pub value_bytes: [u64; 2],
    /// How long the clients work. All faults end after that, once no step is outstanding.
    pub lasting: Nanos,
    /// How often each operation occurs.
    pub mix: Mix,
}

/// Each key of the section `workload`, with its meaning.
pub(crate) const WORKLOAD_KEYS: [(&str, &str); 16] = [
    ("kind", "The name of the workload."),
    ("clients", "The number of clients, from `client-1` on. With 0, only steps read and write."),
    ("rate", "Operations per simulated second, for all clients together."),
    ("keys", "The number of keys, from `k0000` on."),
    ("value-bytes", "The least and the greatest length of a value."),
    ("for", "How long the clients work. All faults end after that, once no step is left."),
    ("read", "The weight of reads that the leader serves from its lease."),
    ("read-index", "The weight of reads that the leader confirms with a quorum."),
    ("follower-read", "The weight of reads that any replica serves."),
    ("put", "The weight of writes of one key."),
    ("cas", "The weight of compare-and-swap operations."),
    ("delete", "The weight of deletions of one key."),
    ("scan", "The weight of scans of up to six keys."),
    ("batch", "The weight of atomic writes of up to six neighbouring keys."),
    ("wide-scan", "The weight of scans across regions."),
    ("snapshot-scan", "The weight of scans across regions as of one timestamp."),
];

impl Workload {
    /// The default of a key, as a plan would write it.
    pub(crate) fn default_of(key: &str) -> String {
        let Self { kind, clients, rate, keys, value_bytes, lasting, mut mix } = Self::default();
        match key {
            "kind" => format!("{kind:?}"),
            "clients" => clients.to_string(),
            "rate" => rate.to_string(),
            "keys" => keys.to_string(),
            "value-bytes" => format!("{value_bytes:?}"),
            "for" => format!("\"{lasting}\""),
            _ => mix.weight(key).expect("the other keys are weights").to_string(),
        }
    }
}

impl Default for Workload {
    fn default() -> Self {
        Self {
            kind: "registers".to_owned(),
            clients: 3,
            rate: 40,
            keys: 128,
            value_bytes: [16, 1024],
            lasting: Nanos::secs(10),
            mix: Mix::default(),
        }
    }
}

impl Workload {
    /// The names of all clients.
    pub fn client_names(&self) -> impl Iterator<Item = String> {
        (1..=self.clients).map(|number| format!("client-{number}"))
    }
}

/// Weights of the operations of a workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mix {
    /// Reads by the leader's lease.
    pub read: u64,
    /// Reads by read index at the leader.
    pub read_index: u64,
    /// Reads by read index at a follower.
    pub follower_read: u64,
    /// Writes of one key.
    pub put: u64,
    /// Compare-and-swap of one key.
    pub cas: u64,
    /// Deletions of one key.
    pub delete: u64,
    /// Reads of a range within a region.
    pub scan: u64,
    /// Writes of several keys of a region at once.
    pub batch: u64,
    /// Reads of a long range, region by region.
    pub wide_scan: u64,
    /// Reads of a long range as of one timestamp, with pauses between the regions.
    pub snapshot_scan: u64,
}

impl Default for Mix {
    fn default() -> Self {
        Self {
            read: 20,
            read_index: 15,
            follower_read: 10,
            put: 35,
            cas: 5,
            delete: 5,
            scan: 5,
            batch: 5,
            wide_scan: 0,
            snapshot_scan: 0,
        }
    }
}

impl Mix {
    /// No operation at all.
    pub const NONE: Self = Self {
        read: 0,
        read_index: 0,
        follower_read: 0,
        put: 0,
        cas: 0,
        delete: 0,
        scan: 0,
        batch: 0,
        wide_scan: 0,
        snapshot_scan: 0,
    };

    /// The keys in a plan.
    pub const KEYS: &[&str] =
        &["read", "read-index", "follower-read", "put", "cas", "delete", "scan", "batch", "wide-scan", "snapshot-scan"];

    /// The weight of an operation.
    pub(crate) fn weight(&mut self, key: &str) -> Option<&mut u64> {
        Some(match key {
            "read" => &mut self.read,
            "read-index" => &mut self.read_index,
            "follower-read" => &mut self.follower_read,
            "put" => &mut self.put,
            "cas" => &mut self.cas,
            "delete" => &mut self.delete,
            "scan" => &mut self.scan,
            "batch" => &mut self.batch,
            "wide-scan" => &mut self.wide_scan,
            "snapshot-scan" => &mut self.snapshot_scan,
            _ => return None,
        })
    }
}

/// Refuses a number outside its range.
fn in_range(fields: &Fields<'_, '_>, key: &str, value: u64, least: u64, most: u64) -> Result<u64, PlanError> {
    match fields.spot(key) {
        Some(spot) if value < least || value > most => {
            Err(spot.wrong_value(format!("it should be in {least} to {most}")))
        }
        _ => Ok(value),
    }
}

impl Cluster {
    fn read(fields: &Fields<'_, '_>) -> Result<Self, PlanError> {
        fields.only(&["stores", "tiflash", "spare", "release", "regions"])?;
        let example = Some(CLUSTER_EXAMPLE);
        let number = |key, default, least, most| {
            in_range(fields, key, fields.optional::<u64>(key)?.unwrap_or(default), least, most)
        };
        fields.required::<u64>("stores", example)?;
        Ok(Self {
            stores: number("stores", 0, 1, 1_000)?,
            tiflash: number("tiflash", 0, 0, 1_000)?,
            spare: number("spare", 0, 0, 1_000)?,
            release: fields.required("release", example)?,
            regions: number("regions", 1, 1, 100_000)?,
        })
    }
}

impl Workload {
    fn read(fields: &Fields<'_, '_>) -> Result<Self, PlanError> {
        let mix = Mix::KEYS;
        fields.only(&WORKLOAD_KEYS.map(|(key, _)| key))?;
        let default = Self::default();
        let number = |key, default, least, most| {
            in_range(fields, key, fields.optional::<u64>(key)?.unwrap_or(default), least, most)
        };
        let mut workload = Self {
            kind: match fields.spot("kind") {
                Some(kind) => kind.listed("kind of workload")?.to_owned(),
                None => default.kind,
            },
            clients: number("clients", default.clients, 0, 1_000)?,
            rate: number("rate", default.rate, 0, 1_000_000)?,
            keys: number("keys", default.keys, 1, 1_000_000)?,
            value_bytes: default.value_bytes,
            lasting: fields.optional("for")?.unwrap_or(default.lasting),
            mix: default.mix,
        };
        if let Some(spot) = fields.spot("value-bytes") {
            let expected = "two numbers, such as [16, 4096]";
            let bounds = spot.items(expected)?.map(|item| u64::read(&item)).collect::<Result<Vec<_>, _>>()?;
            let [least, most] = bounds[..] else { return Err(spot.wrong_type(expected)) };
            if least > most || least < 16 || most > 1 << 20 {
                return Err(spot.wrong_value("it should be two sizes from 16 to 1048576, the smaller first"));
            }
            workload.value_bytes = [least, most];
        }
        for key in mix {
            let weight = workload.mix.weight(key).expect("every key of the mix has a weight");
            *weight = number(key, *weight, 0, 1_000_000)?;
        }
        Ok(workload)
    }
}

impl Cluster {
    fn write(&self, out: &mut String) {
        out.push_str(&format!("{{ stores = {}", self.stores));
        for (key, count, default) in [("tiflash", self.tiflash, 0), ("spare", self.spare, 0)] {
            if count != default {
                out.push_str(&format!(", {key} = {count}"));
            }
        }
        out.push_str(", release = ");
        self.release.write(out);
        if self.regions != 1 {
            out.push_str(&format!(", regions = {}", self.regions));
        }
        out.push_str(" }");
    }
}

impl Workload {
    /// Prints everything but the default mix, so that a reader sees how large a run is.
    fn write(&self, out: &mut String) {
        out.push_str("{ kind = ");
        quote(&self.kind, out);
        let [least, most] = self.value_bytes;
        out.push_str(&format!(", clients = {}, rate = {}, keys = {}", self.clients, self.rate, self.keys));
        out.push_str(&format!(", value-bytes = [{least}, {most}], for = "));
        self.lasting.write(out);
        let (mut mix, mut default) = (self.mix, Mix::default());
        for key in Mix::KEYS {
            let (weight, default) = (mix.weight(key), default.weight(key));
            if let (Some(weight), Some(default)) = (weight, default)
                && weight != default
            {
                out.push_str(&format!(", {key} = {weight}"));
            }
        }
        out.push_str(" }");
    }
}
