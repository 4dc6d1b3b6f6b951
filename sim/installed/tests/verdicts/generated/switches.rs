//! Picks a property for `keeper` to violate, and adds the features that this needs to the system file. It also
//! recognises the summary lines that report the property as not tested.
//!
//! `member/switch.rs` in `keeper` explains the defects and their triggers.

use harness::Stream;

use super::features::{Admin, Client, DAMAGE, Features, Invariant, Upgrade, pick};

use crate::{
    outcome::{Outcome, begins},
    wording,
};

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
    /// The lines that operations without a model add to a state.
    State,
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
    ("drops", When::Late, &[Subject::State; 5]),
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
        switch.add_subject(features, stream);
        switch
    }

    fn add_trigger(&self, features: &mut Features, stream: &mut Stream) {
        match self.trigger {
            Trigger::Trial => {}
            // In a plan with damage, only the damaged machine may start again, and it then refuses to work.
            Trigger::Restart => features.has_damage = false,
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

    fn add_subject(&self, features: &mut Features, stream: &mut Stream) {
        // The clients work too little in the plans that test a state.
        if self.subject != Subject::Program {
            (features.has_state, features.has_operations) = (false, self.subject == Subject::State);
        }
        match self.subject {
            Subject::State => {
                features.wanted_plan = Some((self.scenario().unwrap_or("faults"), "do = \"apply\"", true))
            }
            Subject::Keys => drop(features.client.get_or_insert(Client::Commands)),
            Subject::Cas => {
                features.client = features.client.filter(|it| *it != Client::Program).or(Some(Client::Commands));
                features.has_cas = true;
            }
            Subject::Workload(kind, _) => {
                // A run has one workload, or only keys. In most files, it is sure to meet the trigger.
                let is_sure = stream.ratio(3, 4);
                features.workloads.retain(|other| *other != kind && !is_sure);
                features.workloads.truncate(2);
                features.workloads.push(kind);
                stream.shuffle(&mut features.workloads);
                let plan = self.scenario().filter(|_| is_sure).map(|name| (name, "only-keys", false));
                features.wanted_plan = plan.or(features.wanted_plan);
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
            Subject::State => "note",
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
    pub fn is_found_in(&self, output: &Outcome) -> bool {
        let has = |start: &str| output.fingerprint().starts_with(start);
        let checkers = match self.subject {
            // The write at the end belongs to `comes-back`.
            Subject::Keys if self.defect == "forgets" => vec!["acknowledged", "linearizable", "comes-back"],
            Subject::Keys | Subject::Cas => vec!["acknowledged", "linearizable", "machines-agree"],
            Subject::Workload("counter", _) if self.defect == "forgets" => vec!["counter", "comes-back"],
            Subject::Workload(kind, _) => vec![kind],
            Subject::Invariant(_) => vec!["invariants"],
            Subject::State => vec!["survives"],
            // The `check` of a procedure may be the first to miss the program.
            Subject::Program if has("invariants/check-fails/") => vec!["invariants"],
            Subject::Program => vec!["programs-go-on", "comes-back", "procedures-end"],
        };
        checkers.iter().any(|checker| has(&format!("{checker}/")))
    }

    /// Whether one of these lists of the evidence names this promise.
    pub fn is_named_in(&self, output: &Outcome, lists: &[&str], features: &Features) -> bool {
        let terms = self.terms(features);
        lists.iter().flat_map(|list| output.unmet(list, &[])).any(|row| {
            // The gaps of the bank have no terms of their own.
            let words = row["term"][1].as_str().unwrap_or_default();
            let lacks_transfers =
                (self.defect, self.subject) == ("forgets", BANK) && words.starts_with(wording::LOST_TRANSFERS);
            lacks_transfers || terms.iter().any(|term| begins(&row["term"], term))
        })
    }

    /// The beginnings of the terms that name the subject, the trigger, or the very part that the defect breaks.
    fn terms(&self, features: &Features) -> Vec<Vec<&'static str>> {
        let (trigger, operation) = match self.trigger {
            Trigger::Admin(admin) => (Some(vec!["admin", admin.name()]), Some(admin.name())),
            Trigger::Upgrade => (Some(vec!["upgrade"]), Some("upgrade")),
            Trigger::Damage => (Some(vec!["damage", "log"]), None),
            Trigger::Trial | Trigger::Restart => (None, None),
        };
        let mut terms = Vec::from_iter(trigger);
        match self.subject {
            Subject::Workload(kind, _) => {
                terms.push(vec!["workload", kind]);
                terms.extend(operation.map(|name| vec!["pair", kind, name]));
            }
            Subject::Cas => terms.push(vec!["comparison"]),
            Subject::Invariant(invariant) => terms.push(vec!["invariant", invariant.row().0]),
            Subject::Keys | Subject::State | Subject::Program => {}
        }
        terms.extend(match (self.defect, self.subject) {
            ("forgets", Subject::Keys) => Some(vec!["last-write"]),
            // Only a dump shows the invented key.
            ("invents", Subject::Keys) => Some(vec!["unknown-keys"]),
            ("shares", _) => Some(vec!["exclusion", "lease"]),
            ("same-token", _) => Some(vec!["tokens"]),
            _ => None,
        });
        terms.extend(features.admins.iter().filter(|admin| admin.may_lose()).flat_map(|admin| self.hidden_by(*admin)));
        terms
    }

    /// The terms which say that a loss has hidden the state before the trigger.
    fn hidden_by(&self, admin: Admin) -> Vec<Vec<&'static str>> {
        let name = admin.name();
        let unknown = match self.subject {
            Subject::Workload(kind, _) => {
                ["kept-unreadable", "kept-without-reads"].map(|gap| vec![gap, name, kind]).to_vec()
            }
            _ => ["kept-without-dump", "kept-nothing"].map(|gap| vec![gap, name]).to_vec(),
        };
        let loss = vec![vec!["loss", name]];
        match (self.defect, self.trigger) {
            // Without `remember`, a restore need not keep any state.
            ("drops", _) if self.subject == Subject::State && admin == Admin::Restore => loss,
            ("drops", _) if self.subject == Subject::State => Vec::new(),
            // A machine that has lost writes before the procedure looks like one that lags.
            ("drops", Trigger::Restart) => [unknown, loss].concat(),
            ("drops", Trigger::Admin(trigger)) if trigger == admin => unknown,
            // No machine survives a restore, so no number from before it counts.
            ("falls", Trigger::Restart | Trigger::Admin(Admin::Restore)) if admin == Admin::Restore => {
                vec![vec!["empty-disk"]]
            }
            _ => Vec::new(),
        }
    }
}
