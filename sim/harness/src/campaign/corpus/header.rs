//! Describes a campaign: which build it runs, which system it tests, and where its plans come from.
//!
//! A seed gives the same run only if all of these stay the same. So `fuzz` compares the [`Identity`] in the corpus with
//! its own before it resumes a campaign, and `corpus merge` does so before it adds the seeds of another corpus.

use serde::{Deserialize, Serialize};

use super::reader::CorpusFile;
use crate::{
    any::{AnySystem, Systems},
    system::KnownEntry,
};

/// The description of a campaign, which stays the same while it runs. It is the content of `campaign.json`, and every
/// shard's state file repeats it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The format version. Its key also identifies the kind of file.
    pub reenact_campaign: u64,
    /// The number of the campaign in this corpus, starting at 1.
    pub number: u64,
    /// The build, the system, and the source of the campaign's plans.
    #[serde(flatten)]
    pub identity: Identity,
    /// The seed at which to start unless `--seeds` is given: the one after the previous campaign's last.
    pub first_seed: u64,
    /// A hash of what determines the system file's random plans, and the features that they omit. Empty without such a
    /// file, and in the corpora of releases up to 0.4.0.
    #[serde(default, skip_serializing_if = "Search::is_empty")]
    pub search: Search,
}

impl CorpusFile for Header {
    const VERSION_KEY: &str = "reenact_campaign";
}

impl Header {
    /// Whether two campaigns generate the same kinds of plans equally often, even if their builds differ. Only then
    /// does the failure rate in one say anything about the other.
    pub fn generates_same_plans(&self, other: &Self) -> bool {
        self.identity.source == other.identity.source && self.search.generator_hash == other.search.generator_hash
    }

    /// Whether the campaign should reach every step, knob and fault that is not omitted on purpose. That requires
    /// random plans without `--focus`. For a system file, the corpus must also record which features its plans omit.
    pub fn expects_full_coverage(&self, system: &AnySystem) -> bool {
        self.identity.source == system.swarm() && !(system.needs_system_file && self.search.is_empty())
    }
}

/// Everything that determines the result of a seed in a campaign: the build, the system, and the source of the plans. A
/// campaign can be resumed only if its identity is unchanged.
///
/// Corpora store a hash of this type's JSON, so the order of its fields matters as well as their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The name of the system under test. Empty if it has none, and in the corpora of earlier releases.
    #[serde(rename = "tests", default, skip_serializing_if = "String::is_empty")]
    pub system_name: String,
    /// A hash of the system file, its images and its programs. Empty for systems without such a file.
    #[serde(rename = "setup", default, skip_serializing_if = "String::is_empty")]
    pub setup_hash: String,
    /// The failures that the user tolerates, from the system file's `known` key or from `--known`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known: Vec<KnownEntry>,
    /// The release number of Reenact, and a hash of its executable.
    pub build: String,
    /// Names the source of the plans: the scenario for random plans followed by any `--focus` options, or the number
    /// and hash of the files given to `--plan`.
    pub source: String,
    /// The historic bugs that `--defect` enables in every plan.
    pub defects: Vec<String>,
}

impl Identity {
    /// Returns a hash of all fields, in hex. Unlike a campaign's number, it identifies the campaign across corpora.
    pub fn digest(&self) -> String {
        let json = serde_json::to_string(self).expect("it is plain data");
        format!("{:016x}", super::stable_hash(&json))
    }

    /// Finds the system that the campaign tests. Earlier releases did not record the system's name. For their corpora,
    /// this finds the system whose scenario for random plans has the name in `source`.
    pub fn system(&self, systems: Systems) -> Option<&'static AnySystem> {
        if self.system_name.is_empty() {
            systems.iter().find(|system| system.swarm() == self.source)
        } else {
            systems.named(&self.system_name)
        }
    }

    /// Describes the campaign's plans for messages: their source, followed by the enabled defects if there are any.
    pub fn describe_plans(&self) -> String {
        if self.defects.is_empty() {
            self.source.clone()
        } else {
            format!("{} with {}", self.source, self.defects.join(", "))
        }
    }
}

/// Describes the random plans of a system file. The corpus stores this for commands such as `corpus list` and
/// `corpus merge`, which run without that file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Search {
    /// A hash of the `--focus` options and of those parts of the system file that determine which plans are generated.
    #[serde(rename = "draws")]
    pub generator_hash: String,
    /// The category and name of each step, knob and fault that the random plans omit on purpose.
    pub left_out: Vec<(String, String)>,
}

impl Search {
    /// Whether nothing was recorded, because the campaign has no system file or was run by an early release.
    fn is_empty(&self) -> bool {
        self.generator_hash.is_empty()
    }
}
