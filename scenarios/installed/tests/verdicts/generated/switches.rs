//! Draws a broken promise, gives the file the features that it needs, and knows the lines that name it as not tested.
//!
//! `member/switch.rs` of `keeper` explains the defects and their triggers.

use harness::Stream;

use super::features::{Admin, Client, DAMAGE, Features, Invariant, Upgrade, pick};

pub struct Switch {
    defect: &'static str,
    subject: Subject,
    pub trigger: Trigger,
}

/// The thing whose promise is broken.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Subject {
    Keys,
    Cas,
    /// Its kind, and the request that writes.
    Workload(&'static str, &'static str),
    Invariant(Invariant),
    Program,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Trigger {
    Trial,
    Restart,
    Upgrade,
    /// The last step of this table.
    Admin(Admin),
    Damage,
}

/// The triggers with which a defect is sure to show.
#[derive(Clone, Copy)]
enum When {
    /// It needs many operations after its trigger.
    Early,
    /// The trial would refuse it.
    Late,
    Any,
    Start,
    Damage,
}

const TRANSACTIONS: Subject = Subject::Workload("transactions", "transact");
const LOG: Subject = Subject::Workload("log", "append");
const QUEUE: Subject = Subject::Workload("queue", "put");
const SET: Subject = Subject::Workload("set", "add");
const COUNTER: Subject = Subject::Workload("counter", "increase");
const BANK: Subject = Subject::Workload("bank", "transfer");
const LEASE: Subject = Subject::Workload("lease", "acquire");

/// Each defect, and the subjects in which it is sure to show. A queue may be empty when it drops its messages.
const DEFECTS: &[(&str, When, &[Subject])] = &[
    ("drops", When::Late, &[Subject::Keys, Subject::Keys, Subject::Keys, TRANSACTIONS, LOG, SET, COUNTER]),
    ("forgets", When::Late, &[Subject::Keys]),
    ("forgets", When::Any, &[TRANSACTIONS, LOG, QUEUE, SET, COUNTER, BANK]),
    ("invents", When::Late, &[Subject::Keys, TRANSACTIONS, LOG, QUEUE, SET, COUNTER, BANK, BANK]),
    ("careless", When::Early, &[Subject::Cas, Subject::Cas]),
    ("shares", When::Early, &[LEASE]),
    ("same-token", When::Early, &[LEASE]),
    ("ails", When::Late, &[Subject::Invariant(Invariant::Succeeds)]),
    ("falls", When::Late, &[Subject::Invariant(Invariant::NeverFalls)]),
    ("differs", When::Late, &[Subject::Invariant(Invariant::EqualAtRest)]),
    ("usurps", When::Late, &[Subject::Invariant(Invariant::AtMostOne)]),
    ("exits", When::Start, &[Subject::Program, Subject::Program]),
    ("aborts", When::Start, &[Subject::Program]),
    ("trusts", When::Damage, &[Subject::Keys, Subject::Keys]),
];

impl Switch {
    pub fn draw(stream: &mut Stream, features: &mut Features) -> Self {
        let all = DEFECTS.iter().flat_map(|(defect, when, all)| all.iter().map(|subject| (*defect, *when, *subject)));
        let (defect, when, subject) = pick(stream, &all.collect::<Vec<_>>());
        let any = Trigger::Admin(pick(stream, &Admin::ALL));
        let loss = Trigger::Admin(pick(stream, &[Admin::Replace, Admin::Restore, Admin::Promote]));
        let trigger = match when {
            When::Early => Trigger::Trial,
            When::Late => pick(stream, &[Trigger::Restart, Trigger::Upgrade, any, loss, loss]),
            When::Any => pick(stream, &[Trigger::Trial, Trigger::Restart, Trigger::Upgrade, any, loss]),
            When::Start => pick(stream, &[Trigger::Restart, Trigger::Upgrade]),
            When::Damage => Trigger::Damage,
        };
        let switch = Self { defect, subject, trigger };
        switch.add_trigger(features, stream);
        switch.add_subject(features);
        switch
    }

    fn add_trigger(&self, features: &mut Features, stream: &mut Stream) {
        match self.trigger {
            Trigger::Trial | Trigger::Restart => {}
            Trigger::Upgrade => features.upgrade = Some(pick(stream, &[Upgrade::Key, Upgrade::Path])),
            Trigger::Admin(admin) => {
                features.admins.retain(|other| *other != admin && (admin, *other) != (Admin::Grow, Admin::Promote));
                features.admins.truncate(1);
                features.admins.push(admin);
                features.has_damage &= admin != Admin::Promote;
            }
            Trigger::Damage => features.has_damage = true,
        }
        // In some files, it is up to chance whether a plan has the damage.
        features.wanted_plan = (features.has_damage && stream.ratio(2, 3)).then_some(DAMAGE);
    }

    /// The scenario that aims at the trigger.
    pub fn scenario(&self) -> Option<&'static str> {
        match self.trigger {
            Trigger::Admin(admin) => Some(admin.name()),
            Trigger::Upgrade => Some("upgrade-rollback"),
            _ => None,
        }
    }

    fn add_subject(&self, features: &mut Features) {
        match self.subject {
            Subject::Keys => drop(features.client.get_or_insert(Client::Commands)),
            Subject::Cas => {
                features.client = features.client.filter(|it| *it != Client::Program).or(Some(Client::Commands));
                features.has_cas = true;
            }
            Subject::Workload(kind, _) => {
                // The summary names a workload or a table that no run had, but not each pair of them.
                let scenario = self.scenario();
                features.workloads.retain(|other| *other != kind && scenario.is_none());
                features.workloads.truncate(2);
                features.workloads.push(kind);
                features.wanted_plan = scenario.map(|name| (name, "only-keys", false)).or(features.wanted_plan);
            }
            Subject::Invariant(invariant) => {
                // Two invariants ask for the position, and only this one is the subject.
                features.invariants.retain(|other| other.row().2 != invariant.row().2);
                features.invariants.push(invariant);
                features.machines = features.machines.max(2);
            }
            Subject::Program => {}
        }
    }

    /// The value of the variable `SWITCH`.
    pub fn variable(&self) -> String {
        let request = match self.subject {
            Subject::Keys => "set",
            Subject::Cas => "cas",
            Subject::Workload(_, request) => request,
            Subject::Invariant(invariant) => invariant.row().2,
            Subject::Program => "start",
        };
        let trigger = match self.trigger {
            Trigger::Trial => "trial",
            Trigger::Restart => "restart",
            Trigger::Upgrade => "upgrade",
            Trigger::Admin(admin) => admin.name(),
            Trigger::Damage => "damage",
        };
        format!("{} {request} {trigger}", self.defect)
    }

    /// Whether a checker of this promise has reported the failure. That of another one would hide a wrong pass.
    pub fn is_found_in(&self, output: &str) -> bool {
        let checkers = match self.subject {
            // The write at the end belongs to `comes-back`.
            Subject::Keys if self.defect == "forgets" => vec!["acknowledged", "linearizable", "comes-back"],
            Subject::Keys | Subject::Cas => vec!["acknowledged", "linearizable", "machines-agree"],
            Subject::Workload(kind, _) => vec![kind],
            Subject::Invariant(_) => vec!["invariants"],
            Subject::Program => vec!["programs-go-on", "comes-back", "procedures-end"],
        };
        checkers.iter().any(|checker| output.contains(&format!("fingerprint: {checker}/")))
    }

    /// Whether a line of the summary says that this promise was not tested.
    pub fn is_named_in(&self, output: &str, features: &Features) -> bool {
        let names = self.names(features);
        output.replace("\n  ", " ").lines().any(|line| {
            let is_gap = ["not judged: ", "cannot be judged: ", "excused "].iter().any(|head| line.starts_with(head));
            is_gap && names.iter().any(|name| line.contains(name))
        })
    }

    /// The texts that name the subject or the trigger, or the part of the promise that the defect breaks.
    fn names(&self, features: &Features) -> Vec<String> {
        let mut names = Vec::new();
        match self.subject {
            Subject::Workload(kind, _) => names.push(format!("the workload `{kind}`: ")),
            Subject::Cas => names.push("the comparison of `cas`".to_owned()),
            Subject::Invariant(invariant) => names.push(format!("the invariant `{}`", invariant.row().0)),
            Subject::Keys | Subject::Program => {}
        }
        match self.trigger {
            Trigger::Admin(admin) => names.push(format!("the admin table `{}`", admin.name())),
            Trigger::Upgrade => names.push("the other release".to_owned()),
            Trigger::Damage => names.push("damage".to_owned()),
            Trigger::Trial | Trigger::Restart => {}
        }
        let part = match (self.defect, self.subject) {
            ("invents", Subject::Keys) => Some("keys that no client knows"),
            ("forgets", Subject::Keys) => Some("whether the write at the end stays"),
            ("forgets", BANK) => Some("lost transfers"),
            ("same-token", _) => Some("fencing tokens"),
            _ => None,
        };
        names.extend(part.map(str::to_owned));
        // Only a loss that comes with the trigger can hide what was there before it.
        let hides = |admin: &&Admin| [Trigger::Admin(**admin), Trigger::Restart].contains(&self.trigger);
        for name in features.admins.iter().filter(|admin| admin.may_lose()).filter(hides).map(|admin| admin.name()) {
            names.extend(match (self.defect, self.subject) {
                ("drops", Subject::Keys) => Some(format!("the writes that `{name}` must keep")),
                ("drops", _) => Some(format!("the writes of the workload before `{name}`")),
                _ => None,
            });
        }
        names
    }
}
