//! Writes the system file for a set of features, and picks the details of each table at random.

use harness::Stream;

use super::{
    features::{Admin, Client, Features, Upgrade, pick, some},
    switches::{Switch, Trigger},
};
use crate::workloads::TABLES;

/// The seconds of `recovery`, and those of a lease that lasts longer.
const RECOVERY: u64 = 5;
const LONG_TTL: u64 = 7;

const FAULTS: [&str; 13] = [
    "kill",
    "restart",
    "pause",
    "stall",
    "hold",
    "partition",
    "cut",
    "slow-link",
    "reset",
    "forget",
    "clock",
    "disk-fault",
    "disk-full",
];

/// The operator notes each new `leader`, so a table that works on it always begins. `primary` asks, and can fail.
const LEADER: &str = "[role]\nleader = 'cat /tmp/leader || echo $NODE'\n\
                      primary = 'timeout 0.1 ./keeper leader ${MEMBERS##* }'\n";
const FOLLOWER: &str =
    "follower = '''printf '%s\\n' $MEMBERS | grep -vx $(cat /tmp/leader || echo $NODE) | tail -n 1'''\n";

struct Writer<'a> {
    features: &'a Features,
    switch: Option<&'a Switch>,
    stream: &'a mut Stream,
    /// Whether a procedure can make another machine the primary.
    leader_moves: bool,
    has_roles: bool,
    is_slow: bool,
}

pub fn of(features: &Features, switch: Option<&Switch>, stream: &mut Stream) -> String {
    let leader_moves =
        features.has(Admin::Promote) || features.has(Admin::Restore) && !features.has_damage && stream.ratio(1, 2);
    let has_roles = leader_moves || stream.ratio(1, 3);
    let roles = only(has_roles, LEADER) + &only(has_roles && features.machines > 1, FOLLOWER);
    let is_slow = stream.ratio(1, 3);
    let mut writer = Writer { features, switch, stream, leader_moves, has_roles, is_slow };
    let mut tables = vec![writer.nodes(), writer.client(), roles];
    tables.extend(features.workloads.iter().map(|kind| writer.workload(kind)));
    tables.extend(features.admins.iter().map(|admin| writer.admin(*admin)));
    tables.extend(features.invariants.iter().map(|invariant| writer.invariant(invariant.row())));
    tables.extend(features.has_state.then(|| writer.state()));
    tables.extend(features.has_operations.then(|| writer.operations()));
    tables.push(writer.run());
    tables.concat()
}

impl Writer<'_> {
    fn nodes(&mut self) -> String {
        let (features, trigger) = (self.features, self.switch.map(|switch| switch.trigger));
        let quits = match features.restart {
            "never" => "",
            "always" => pick(self.stream, &["", "0", "1"]),
            _ => pick(self.stream, &["", "1"]),
        };
        let env = [
            format!("PATH = '/here:$PATH', TTL = '{}'", self.ttl()),
            only(features.is_linearizable || self.stream.ratio(1, 4), ", FRESH = 'yes'"),
            only(features.has_damage && self.stream.ratio(1, 2), ", STAYS = 'yes'"),
            only(!quits.is_empty(), &format!(", QUITS = '{quits}'")),
            self.switch.map(|switch| format!(", SWITCH = '{}'", switch.variable())).unwrap_or_default(),
        ];
        // With these triggers, a machine is ready only when the defect has begun.
        let has_ready = matches!(trigger, Some(Trigger::Restart | Trigger::Upgrade)) || self.stream.ratio(1, 4);
        let keys = [
            format!("command = 'keeper member'\nrestart = '{}'\nenv = {{ {} }}\n", features.restart, env.concat()),
            only(has_ready, "ready = '/here/keeper ready $NODE'\n"),
            only(features.upgrade == Some(Upgrade::Key), "upgrade = 'RELEASE=new keeper member'\n"),
        ]
        .concat();
        let members = match features.has_damage {
            true => format!("[node.main]\n{keys}[node.replica]\ncount = 2\ndamage = ['log']\n{keys}"),
            false => format!("[node.db]\ncount = {}\n{keys}", features.machines),
        };
        members + &only(features.has(Admin::Grow), &format!("[node.spare]\nspare = true\n{keys}"))
    }

    fn client(&mut self) -> String {
        let features = self.features;
        // A replica that becomes the primary must have the accounts. Any other may lag.
        let open =
            if self.leader_moves { "for n in $MEMBERS; do ./keeper open $n; done" } else { "./keeper open $NODE" };
        let setup = only(features.workloads.contains(&"bank"), &format!("setup = '{open}'\n"));
        let Some(client) = features.client else { return only(!setup.is_empty(), &format!("[client]\n{setup}")) };
        let read = only(!features.has_dump || self.stream.ratio(3, 4), "read = './keeper get $NODE \"$KEY\"'\n");
        let form = match client {
            Client::Commands => [
                format!("write = '{}'\n{read}", self.slow("./keeper set $NODE $KEY $VALUE", "0.1")),
                only(self.stream.ratio(1, 2), "remove = './keeper del $NODE $KEY'\n"),
                only(features.has_cas, "cas = './keeper cas $NODE $KEY $OLD $VALUE'\n"),
            ]
            .concat(),
            Client::Python => format!("command = 'python3 {}.py'\n", if features.has_cas { "cas" } else { "client" }),
            Client::Program => format!("command = './keeper work'\n{read}"),
        };
        [
            format!("[client]\n{setup}{form}keys = 6\nevery = '250ms'\n"),
            only(features.has_dump, &format!("dump = '{}'\n", self.slow("./keeper dump $NODE", "0.3"))),
            self.consistency(),
            only(self.stream.ratio(1, 6), "count = 2\n"),
        ]
        .concat()
    }

    /// Only a single machine gives no reason to ask about stale reads.
    fn consistency(&self) -> String {
        let features = self.features;
        let has_replicas = features.machines > 1 || features.admins.contains(&Admin::Grow);
        only(features.is_linearizable || has_replicas, &format!("linearizable = {}\n", features.is_linearizable))
    }

    fn workload(&mut self, kind: &str) -> String {
        let (_, _, functions) = TABLES.iter().find(|table| table.0 == kind).expect("the kind has a row");
        let command = |(name, arguments): &(&str, &str)| format!("{name} = './keeper {arguments}'\n");
        let functions = match self.features.are_workloads_python {
            true => "command = 'python3 workloads.py'\n".to_owned(),
            false => functions.iter().map(command).collect(),
        };
        let promise = match kind {
            "transactions" => {
                let levels = ["read-committed", "snapshot-isolation", "serializable", "strict-serializable"];
                format!("isolation = '{}'\nclients = 2\n", pick(self.stream, &levels))
            }
            "queue" => format!("once = {}\n", self.stream.ratio(1, 2)),
            "set" | "counter" => self.consistency(),
            "lease" => format!("ttl = '{}s'\ntokens = {}\n", self.ttl(), self.stream.ratio(2, 3)),
            _ => String::new(),
        };
        format!("[workload.{kind}]\n{functions}{promise}every = '400ms'\n")
    }

    fn admin(&mut self, admin: Admin) -> String {
        let is_trigger = self.switch.is_some_and(|switch| switch.trigger == Trigger::Admin(admin));
        let breaks = only(is_trigger, " && /here/keeper break $NODE");
        let (node, steps) = match admin {
            Admin::Compact | Admin::Checkpoint => {
                let (name, is_local) = (admin.name(), self.stream.ratio(1, 3));
                let node = only(admin == Admin::Checkpoint, &format!("node = '{}'\n", self.leader()));
                let command = self.slow(&format!("/here/keeper {name} $NODE{breaks}"), "0.5");
                let changes = only(self.switch.is_none() && self.stream.ratio(1, 4), "changes-state = true\n");
                return format!("[admin.{name}]\n{node}{changes}local = {is_local}\ncommand = '{command}'\n");
            }
            Admin::Roll => ("", self.roll()),
            Admin::Replace => (self.follower(), self.replace()),
            Admin::Grow => ("spare", vec![step("start", ""), run("catch-up $NODE", "")]),
            Admin::Restore => (if self.leader_moves { "" } else { self.leader() }, self.restore()),
            Admin::Promote => (pick(self.stream, &["", "follower"]), self.promote()),
        };
        let asks = self.has_roles && self.stream.ratio(1, 2);
        let last =
            only(asks, &run("checkpoint $NODE", ", node = 'primary'")) + &only(is_trigger, &run("break $NODE", ""));
        let node = only(!node.is_empty(), &format!("node = '{node}'\n"));
        format!("[admin.{}]\n{node}steps = [\n{}{last}]\n", admin.name(), steps.concat())
    }

    fn roll(&mut self) -> Vec<String> {
        let check =
            step("check", &format!("node = 'all', command = '{}'", self.slow("./keeper catch-up $NODE", "0.3")));
        match pick(self.stream, &["restart", "stop", "kill"]) {
            "restart" => vec![step("restart", "node = 'all'"), check],
            stop => vec![step(stop, ""), step("run", "local = true, command = 'rm -f new'"), step("start", ""), check],
        }
    }

    fn replace(&mut self) -> Vec<String> {
        let may_lose = pick(self.stream, &["", "", "may-lose = false", "may-lose = true"]);
        vec![step(pick(self.stream, &["wipe", "lose"]), may_lose), step("start", ""), run("catch-up $NODE", "")]
    }

    fn restore(&mut self) -> Vec<String> {
        vec![
            self.catch_up(),
            only(self.stream.ratio(3, 4), &step("remember", "")),
            run("backup $NODE > /tmp/backup", ""),
            only(self.stream.ratio(2, 3), &step("wait", "for = '400ms'")),
            step("wipe", "node = 'all', may-lose = true"),
            step("start", "node = 'all'"),
            run("restore $NODE \"$(cat /tmp/backup)\" && echo $NODE > /tmp/leader", ""),
            run("catch-up $NODE", ", node = 'all'"),
        ]
    }

    fn promote(&mut self) -> Vec<String> {
        let promotions = [run("promote $NODE", ""), step("restart", "env = { PROMOTE = 'yes' }")];
        vec![
            self.catch_up(),
            step(pick(self.stream, &["lose", "wipe"]), "node = 'others', may-lose = true"),
            promotions[self.stream.below(2) as usize].clone(),
            step("run", "command = 'echo $NODE > /tmp/leader'"),
            step("start", "node = 'others'"),
            run("catch-up $NODE", ", node = 'others'"),
        ]
    }

    /// A defect needs the writes of the trial, so the machine that survives must have them.
    fn catch_up(&mut self) -> String {
        only(self.switch.is_some() || self.stream.ratio(1, 4), &run("catch-up $NODE", ""))
    }

    fn invariant(&mut self, (name, holds, request): (&str, &str, &str)) -> String {
        let command = self.slow(&format!("/here/keeper {request} $NODE"), "0.4");
        let (every, is_local) = (pick(self.stream, &["1s", "2s", "5s"]), self.stream.ratio(1, 3));
        format!("[invariant.{name}]\ncommand = '{command}'\nholds = '{holds}'\nevery = '{every}'\nlocal = {is_local}\n")
    }

    fn state(&mut self) -> String {
        let command = self.slow("/here/keeper state $NODE", "0.2");
        let holds = pick(self.stream, &["'survives'", "['survives', 'equal-at-rest']", "['succeeds', 'survives']"]);
        let is_local = self.stream.ratio(1, 3);
        format!("[invariant.state]\ncommand = '{command}'\nholds = {holds}\nignore = 'machine *'\nlocal = {is_local}\n")
    }

    fn operations(&mut self) -> String {
        let sources = [
            "files = 'notes.txt'",
            "generate = 'seq -f \"note $SEED-%g\" 12'",
            "learn = './keeper ready $NODE && cat notes.txt'\ngenerate = 'cat'",
        ];
        let keys = [
            format!("{}\n", pick(self.stream, &sources)),
            only(self.stream.ratio(1, 3), "avoid = 'note *3'\n"),
            only(self.stream.ratio(1, 3) && self.switch.is_none(), "not-atomic = 'note *2'\n"),
            only(self.stream.ratio(1, 2), &format!("node = '{}'\n", self.leader())),
        ];
        format!("[workload.operations]\napply = './keeper apply $NODE'\n{}", keys.concat())
    }

    fn run(&mut self) -> String {
        let features = self.features;
        let mut faults = some(self.stream, &FAULTS, &[1, 3, 6, 13]);
        // With power losses, each plan has a restart. A failure then costs further runs, which look at the disks.
        let needs_restart = self.switch.is_none_or(|switch| switch.trigger == Trigger::Restart);
        faults.extend((needs_restart || self.stream.ratio(1, 8)).then_some("power-loss"));
        // These may find no connection or no thread, and a run without any fault proves nothing.
        faults.extend(faults.iter().all(|kind| ["reset", "forget", "hold"].contains(kind)).then_some("clock"));
        faults.extend(features.has_damage.then_some("damage"));
        faults.extend(features.upgrade.map(|_| "upgrade"));
        let faults = only(self.stream.ratio(5, 6), &format!("faults = {faults:?}\n"));
        let mut without = some(self.stream, &["slow-syncs", "early-ends", "checks"], &[0, 1, 2]);
        // Recording costs a run for each scenario, and for each plan that is only looked at.
        without.extend((features.wanted_plan.is_some() || self.stream.ratio(9, 10)).then_some("aimed-faults"));
        let rollback = only(features.upgrade.is_some() && self.stream.ratio(1, 3), "rollback = false\n");
        format!("[run]\ntime = '2500ms'\nrecovery = '{RECOVERY}s'\n{faults}without = {without:?}\n{rollback}")
    }

    /// In a slow file, a command may sleep before its request, or keep the answer for a while.
    fn slow(&mut self, command: &str, seconds: &str) -> String {
        match self.stream.below(3) {
            0 if self.is_slow => format!("sleep {seconds}; {command}"),
            1 if self.is_slow => format!("{command} && sleep {seconds}"),
            _ => command.to_owned(),
        }
    }

    fn leader(&self) -> &'static str {
        match self.features {
            _ if self.has_roles => "leader",
            Features { has_damage: true, .. } => "main",
            _ => "db-1",
        }
    }

    fn follower(&self) -> &'static str {
        match self.features {
            _ if self.has_roles => "follower",
            Features { has_damage: true, .. } => "replica",
            _ => "db-2",
        }
    }

    fn ttl(&self) -> u64 {
        if self.features.has_long_lease { LONG_TTL } else { 1 }
    }
}

fn step(action: &str, keys: &str) -> String {
    format!("  {{ do = '{action}'{}{keys} }},\n", only(!keys.is_empty(), ", "))
}

/// A step that sends a request.
fn run(request: &str, keys: &str) -> String {
    step("run", &format!("command = './keeper {request}'{keys}"))
}

fn only(is_wanted: bool, text: &str) -> String {
    if is_wanted { text.to_owned() } else { String::new() }
}
