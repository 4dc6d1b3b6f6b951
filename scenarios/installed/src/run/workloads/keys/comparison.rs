//! Compares the keys of all copies in a step `check`, or in a state of a sweep.

use harness::plan::Nanos;

use super::{
    contents::{Asker, Found, Question, Readings, tell_differences},
    keys,
};
use crate::{
    check::ledger,
    client::orders::Kind,
    facts::Fact,
    run::{
        core::{Core, Stop},
        world::{
            World,
            data::{Agreement, Comparison, Occasion},
        },
    },
    spec::settings::Holds,
};

/// A comparison of the keys.
struct OfKeys {
    occasion: Occasion,
    question: Question,
    readings: Readings,
}

/// Begins a comparison, if the run has keys and can read them.
pub fn begin(world: &World<'_>, occasion: Occasion) -> Option<Box<dyn Comparison>> {
    let client = &world.system().client;
    let holders = world.machines().holders();
    if !keys(world).has_history() || occasion == Occasion::Check && holders.is_empty() {
        return None;
    }
    let can_read = match occasion {
        Occasion::Check => keys(world).checker().is_some(),
        Occasion::Sweep => keys(world).can(Kind::Read) || client.read.is_some(),
    };
    let used = || world.recorder().with_state(|ledger| ledger.keys().into_iter().map(str::to_owned).collect());
    let question = if client.dump.is_some() { Question::Dump } else { can_read.then(|| Question::Read(used()))? };
    let nodes = if occasion == Occasion::Check { asked(world.core(), &question) } else { holders };
    Some(Box::new(OfKeys { occasion, readings: Readings::new(&question, nodes), question }))
}

/// The nodes that a step `check` asks. A read of each key costs too much for all copies, so the copies take turns.
fn asked(core: &Core<'_>, question: &Question) -> Vec<usize> {
    let holders = core.machines.holders();
    if matches!(question, Question::Dump) || holders.iter().any(|node| core.system.nodes[*node].holds == Holds::Part) {
        return holders;
    }
    let starts: u32 = holders.iter().map(|node| core.starts(*node)).sum();
    vec![holders[(core.plan.seed % 60 + u64::from(starts)) as usize % holders.len()]]
}

impl Comparison for OfKeys {
    fn ask(&mut self, world: &mut World<'_>) -> Result<bool, Stop> {
        let asker = match self.occasion {
            Occasion::Check => Asker::Operator,
            Occasion::Sweep => Asker::Client { is_late: true },
        };
        Ok(self.readings.ask(world, &self.question, asker)?.is_ok())
    }

    fn compare(&mut self, world: &mut World<'_>) -> Result<Agreement, Stop> {
        let (copies, position) = match self.readings.compare(world, &self.question) {
            (_, Found::Right) => return Ok(Agreement::Right),
            (_, Found::Lagging) => return Ok(Agreement::Lagging),
            (copies, Found::Wrong(position)) => (copies, position),
        };
        if self.occasion == Occasion::Check {
            self.readings.tell_parts(world);
            tell_differences(world, &copies);
            let (node, contents) = &copies[position];
            world.fact(*node, Fact::Contents { machine: world.name(*node), entries: ledger::entries(contents) });
            world.pause(Nanos::ZERO)?;
        }
        Ok(Agreement::Wrong)
    }
}
