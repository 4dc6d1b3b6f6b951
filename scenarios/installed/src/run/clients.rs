//! The programs of clients: their starts, their orders and their ends.
//!
//! A client has one of three forms. Commands and the module for Python take [orders](crate::orders). Another
//! program prints the operations that it chooses itself. The last form prints none, and its exit status is its verdict.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Write as _,
    process::ExitStatus,
};

use harness::{Plan, event::Text, plan::Nanos};
use machine::{
    Program,
    cluster::{HostId, ProgramId},
};

use super::{
    Stop, World, commands,
    operations::{Counts, Open},
    programs::{Owner, Reply, is_not_found},
    workload::Workload,
    world::Phase,
};
use crate::{
    description::settings::Settings,
    facts::{Fact, Function},
    last_words::{self, LastWords},
    orders::{self, Kind, Order, Request},
    system::Installed,
};

/// The folder of the files with orders.
pub const ORDERS: &str = "/machine/orders";

/// The time that a question may take.
pub const ANSWER_MAX: Nanos = Nanos::secs(60);

/// The clients of a run.
pub struct Clients {
    /// First those of the system file, then the programs that the run starts for its questions.
    pub all: Vec<Client>,
    pub workload: Workload,
    /// The number of operations in the history.
    pub operations: u64,
    pub counts: BTreeMap<Function, Counts>,
    /// The client that answers the run's questions with the command `read`, and the one that does so with its own
    /// functions.
    answering: [Option<usize>; 2],
    /// Whether the trial has given orders.
    pub were_tried: bool,
    has_talked: bool,
}

/// The program of a client.
pub struct Client {
    pub host: usize,
    program: ProgramId,
    orders: File,
    /// Its kinds of operations, if it takes orders.
    pub can: Option<Vec<Kind>>,
    /// Whether it has imported the module for Python.
    pub has_imported: bool,
    /// The number of orders that it has not carried out yet.
    pub unfinished: u32,
    /// The open operation of each of its processes.
    pub open: BTreeMap<String, Open>,
    /// The results of its operations since the last question. A write returns its value.
    pub replies: Vec<Reply<String>>,
    /// The result of its last write, or that of the first one that has succeeded.
    pub last_write: Option<Reply<()>>,
    /// Whether its operations are a part of the history.
    pub is_recorded: bool,
    /// Whether it has printed an operation.
    pub has_operations: bool,
    pub words: LastWords,
    status: Option<ExitStatus>,
    /// Whether its exit status is a verdict.
    is_judge: bool,
    /// Whether the run has killed it.
    is_dismissed: bool,
}

impl Clients {
    pub fn new(plan: &Plan<Installed>, settings: &Settings) -> Self {
        let (all, workload, counts) = (Vec::new(), Workload::new(plan, settings), BTreeMap::new());
        Self { all, workload, operations: 0, counts, answering: [None; 2], were_tried: false, has_talked: false }
    }
}

impl Client {
    /// Whether it takes orders, and has this kind of operation.
    pub fn has(&self, kind: Kind) -> bool {
        self.can.as_ref().is_some_and(|kinds| kinds.contains(&kind))
    }

    /// Whether it has ended.
    pub fn is_gone(&self) -> bool {
        self.status.is_some() || self.is_dismissed
    }

    /// Whether it has ended, or waits for an order.
    pub fn is_idle(&self) -> bool {
        self.is_gone() || self.can.is_some() && self.unfinished == 0
    }

    /// Its end in words.
    pub fn end(&self) -> String {
        let end =
            self.status.map_or("the client does not answer".to_owned(), |how| format!("the client ended with {how}"));
        self.words.reason().map_or_else(|| end.clone(), |reason| format!("{end}: {}", last_words::shown(&reason)))
    }
}

impl World<'_> {
    /// Starts the clients of the system file.
    pub fn start_clients(&mut self) -> Result<(), Stop> {
        self.cluster.wire.forget_contacts();
        for number in 0..self.system.client.count as usize {
            self.start_client(number, commands::operations(self.plan, &self.settings, number))?;
            (self.clients.all[number].is_judge, self.clients.all[number].is_recorded) = (true, true);
        }
        Ok(())
    }

    /// Starts a program on the machine of the client with this number. Returns its position.
    pub fn start_client(&mut self, number: usize, mut program: Program) -> Result<usize, Stop> {
        let (position, host) = (self.clients.all.len(), self.servers.len() + number);
        let path = format!("{ORDERS}/{position}");
        let orders = match fs::create_dir_all(ORDERS).and_then(|()| File::create(&path)) {
            Ok(file) => file,
            Err(error) => return Self::fail("files", format!("cannot create {path}: {error}")),
        };
        program.environment.push((orders::VARIABLE.to_owned(), path));
        let program = self.run(host, Owner::Client(position), &program)?;
        self.clients.all.push(Client {
            host,
            program,
            orders,
            can: None,
            has_imported: false,
            unfinished: 0,
            open: BTreeMap::new(),
            replies: Vec::new(),
            last_write: None,
            is_recorded: false,
            has_operations: false,
            words: LastWords::default(),
            status: None,
            is_judge: false,
            is_dismissed: false,
        });
        Ok(position)
    }

    /// Gives a client an order. `None` ends it.
    pub fn order(&mut self, client: usize, order: Option<&Order>) -> Result<(), Stop> {
        let client = &mut self.clients.all[client];
        client.unfinished += 1;
        let line = serde_json::to_string(&order).expect("an order is plain data") + "\n";
        client
            .orders
            .write_all(line.as_bytes())
            .or_else(|error| Self::fail("files", format!("cannot give an order: {error}")))
    }

    /// Gives a client operations to make. It always has a second order, so that it never waits for one.
    pub fn give_work(&mut self, client: usize) -> Result<(), Stop> {
        let now_ns = self.cluster.now_ns();
        let is_time = self.phase == Phase::Work && now_ns - self.began_ns < self.system.limits.time.0;
        while let Some(kinds) = self.clients.all[client].can.as_ref().filter(|kinds| is_time && !kinds.is_empty())
            && self.clients.all[client].is_judge
            && self.clients.all[client].unfinished < 2
        {
            let mut order = self.clients.workload.burst(client, kinds, self.began_ns, now_ns);
            if self.clients.all[client].unfinished == 0 {
                order.pause = 0.0;
            }
            self.order(client, Some(&order))?;
        }
        Ok(())
    }

    /// Lets a client make operations until one fails. Returns their results, of which only the last can be an error.
    pub fn request(&mut self, client: usize, requests: Vec<Request>) -> Result<Vec<Reply<String>>, Stop> {
        let wanted = requests.len();
        self.clients.all[client].replies.clear();
        self.order(client, Some(&Order { pause: 0.0, until: None, requests }))?;
        loop {
            let until_ns = self.after(Nanos(ANSWER_MAX.0.saturating_add(self.system.client.timeout.0)));
            let before = self.clients.all[client].replies.len();
            self.go_on(until_ns, &|world| world.clients.all[client].is_idle())?;
            let known = &mut self.clients.all[client];
            if !known.is_idle() && known.replies.len() > before {
                continue;
            }
            let mut replies = std::mem::take(&mut known.replies);
            if replies.len() < wanted && replies.last().is_none_or(Result::is_ok) {
                replies.push(Err(known.end()));
                self.dismiss(client);
            }
            return Ok(replies);
        }
    }

    /// The same for one operation.
    pub fn request_one(&mut self, client: usize, kind: Kind, key: &str, node: usize) -> Result<Reply<String>, Stop> {
        let value = (kind == Kind::Write).then(|| self.clients.workload.value(client));
        let request = Request { kind, key: key.to_owned(), value, old: None, node: self.name(node) };
        Ok(self.request(client, vec![request])?.pop().expect("a request has a reply"))
    }

    /// A client that can answer the run's questions with this kind of operation, if there is one.
    ///
    /// With `is_fresh`, a program starts anew: the connections of the old one may be dead, which is no fault of the
    /// system. That is the second choice, because a program may do more at its start than to connect.
    pub fn answering(&mut self, kind: Kind, is_fresh: bool) -> Result<Option<usize>, Stop> {
        let file = &self.system.client;
        let uses_read = kind == Kind::Read && file.read.is_some() && file.command.is_some();
        let Some(first) = self.clients.all.iter().position(|client| client.is_judge && client.has(kind) || uses_read)
        else {
            return Ok(None);
        };
        let slot = usize::from(!uses_read);
        let known = self.clients.answering[slot].or(Some(first).filter(|_| !uses_read));
        let has_connections = !uses_read && file.command.is_some();
        let is_fit = |known: &usize| {
            let client = &self.clients.all[*known];
            !client.is_gone() && client.has(kind) && client.is_idle() && !(is_fresh && has_connections)
        };
        if let Some(known) = known.filter(is_fit) {
            return Ok(Some(known));
        }
        self.clients.answering[slot].into_iter().for_each(|old| self.dismiss(old));
        let program = match uses_read {
            true => commands::with_commands(self.plan, &self.settings, first, Vec::new()),
            false => commands::operations(self.plan, &self.settings, first),
        };
        let new = self.start_client(first, program)?;
        let until_ns = self.after(ANSWER_MAX);
        self.go_on(until_ns, &|world| world.clients.all[new].is_idle())?;
        self.clients.answering[slot] = Some(new);
        Ok(Some(new))
    }

    /// The machines of the clients stand still, or go on.
    pub fn hold_clients(&mut self, stand: bool) {
        (self.servers.len()..self.operator_host()).for_each(|host| self.cluster.pause(host as HostId, stand));
    }

    /// Kills a client.
    pub fn dismiss(&mut self, client: usize) {
        let client = &mut self.clients.all[client];
        client.is_dismissed = true;
        self.cluster.kill_program(client.program);
    }

    /// The program of a client has ended.
    pub fn client_ended(&mut self, client: usize, status: ExitStatus) -> Result<(), Stop> {
        let has_talked = self.has_talked();
        let has_worked = self.clients.counts.values().any(|counts| counts.succeeded > 0);
        let known = &mut self.clients.all[client];
        known.status = Some(status);
        if !known.is_judge || known.is_dismissed {
            return Ok(());
        }
        let (host, end) = (known.host, known.end());
        let makes_operations = known.has_imported || known.has_operations;
        if is_not_found(status) {
            return Self::not_found("`command` of the client", &end);
        }
        // A client that never got to work has no opinion about the system.
        let is_mistake = !has_talked || makes_operations && !has_worked || last_words::names_a_mistake(&end);
        if !status.success() && (is_mistake || self.system.client.command.is_none()) {
            return Self::fail("client-works", end);
        }
        if self.system.client.command.is_some() {
            self.fact(host, Fact::Judged { objection: Text::from(if status.success() { "" } else { &end }) });
        }
        Ok(())
    }

    /// Whether a client has ever exchanged bytes with a machine. The run's own questions do not count.
    pub fn has_talked(&mut self) -> bool {
        self.clients.has_talked = self.clients.has_talked || (0..self.servers.len()).any(|node| self.has_asked(node));
        self.clients.has_talked
    }

    /// Whether a client has exchanged bytes with this machine since the wire forgot its contacts.
    pub fn has_asked(&self, node: usize) -> bool {
        let mut hosts = (0..self.system.client.count as usize).map(|number| self.servers.len() + number);
        hosts.any(|host| self.cluster.wire.have_talked(host as HostId, node as HostId))
    }
}
