//! Runs the user's code for a node, a client or an admin operation.

use std::{
    io,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::Command,
    sync::{Arc, Once},
};

use cluster::{
    Call, Definition, Exit, Me, OPERATOR, Stop,
    definition::{Body, Group, Main, setting_variable},
};
use env::{BoxFuture, Env, event::Facts};
use signal_hook::{
    consts::{SIGINT, SIGTERM},
    iterator::Signals,
};
use tokio::{
    runtime::{Builder, Runtime},
    sync::SetOnce,
    task::LocalSet,
};

use super::{Outcome, facts, failpoints, missing, names, net::NamedNet, variable};
use crate::system_file;

/// The exit status of a Rust program that panics.
pub const PANIC_STATUS: i32 = 101;

/// The directory that survives a restart.
pub const DISK: &str = "/disk";

pub fn node<F: Facts>(cluster: &'static Definition<F>, group: &str, release: usize) -> Outcome {
    let group = cluster.groups.iter().find(|it| it.name == group).ok_or_else(|| missing("group", group))?;
    let release = match cluster.releases.get(release) {
        None if release > 0 => return Err(missing("release number", &(release + 1).to_string()).into()),
        name => name.copied().unwrap_or_default(),
    };
    let me = me(cluster, group, variable("NODE"), release, DISK.into());
    if let Some((link, program)) = system_file::program_of(cluster, group, release) {
        let mut command = Command::new(Path::new("/here").join(link));
        let error = (program.configure)(command.env_remove(super::VARIABLE), me).exec();
        return Err(format!("cannot run {}: {error}", program.path.display()).into());
    }

    begin(cluster, None);
    match &group.body {
        Body::Task(main) => run_task(cluster, Builder::new_multi_thread().enable_all().build()?, main, me),
        Body::Blocking(main) => outcome(main(me)),
        Body::Program(_) => unreachable!("it has a link"),
    }
}

pub fn client<F: Facts>(cluster: &'static Definition<F>, name: &str) -> Outcome {
    let has_name = |group: &&Group<F>| group.names(*group.range().end()).iter().any(|other| other == name);
    let group = cluster.clients.iter().find(has_name).ok_or_else(|| missing("client", name))?;
    let Body::Task(main) = &group.body else { unreachable!("clients are tasks") };
    begin(cluster, Some(name.to_owned()));
    let me = me(cluster, group, name.to_owned(), cluster.releases.first().unwrap_or(&""), Path::new(DISK).join(name));
    run_task(cluster, client_runtime()?, main, me)
}

pub fn operation<F: Facts>(cluster: &'static Definition<F>, name: &str) -> Outcome {
    let (_, operate) = cluster.operations.iter().find(|it| it.0 == name).ok_or_else(|| missing("operation", name))?;
    begin(cluster, Some(OPERATOR.to_owned()));
    let (nodes, members) = (names("NODES"), names("MEMBERS"));
    // A spare is not a member before it starts either, so a file remembers that it has been one.
    let marker = |spare: &String| Path::new(DISK).join(format!("reenact-member-{spare}"));
    for spare in members.iter().filter(|node| cluster.spare_operation(node).is_some()) {
        std::fs::write(marker(spare), "")?;
    }
    let was_member = |node: &String| cluster.spare_operation(node).is_none() || marker(node).exists();
    let lost = nodes.iter().filter(|node| !members.contains(node) && was_member(node)).cloned().collect();
    let call = Call::new(variable("NODE"), variable("ARGUMENT").parse()?, nodes, lost);
    client_runtime()?.block_on(async { Ok(operate(new_env(cluster, Path::new(DISK))?, call).await?) })
}

/// One thread needs the fewest turns of the simulator.
pub fn client_runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

/// Prepares a process for the user's code. `client` is its name, unless it is a node.
pub fn begin<F: Facts>(cluster: &Definition<F>, client: Option<String>) {
    facts::begin(cluster, client);
    // A runtime would catch the panic of a task, and the run could pass.
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        std::process::exit(PANIC_STATUS);
    }));
}

/// It needs a running tokio runtime.
pub fn new_env<F: Facts>(cluster: &'static Definition<F>, directory: &Path) -> io::Result<Env<F>> {
    let mut env = env::real::env::<F>(directory, None)?.with_events(Arc::new(facts::Emitted));
    env.net = Arc::new(NamedNet { real: env.net.clone(), nodes: names("NODES") });
    Ok(failpoints::add_points(cluster, env))
}

fn run_task<F: Facts>(cluster: &'static Definition<F>, runtime: Runtime, main: &Main<F>, me: Me) -> Outcome {
    let result =
        LocalSet::new().block_on(&runtime, async { outcome(main(new_env(cluster, &me.directory)?, me).await) });
    // The process ends with its main function, without waiting for other tasks or running their destructors.
    std::mem::forget(runtime);
    result
}

fn outcome(exit: Exit) -> Outcome {
    match exit {
        Exit::Done => Ok(()),
        Exit::Failed(error) => Err(failpoints::attribute(error.as_ref()).into()),
    }
}

fn me<F>(cluster: &Definition<F>, group: &Group<F>, name: String, release: &str, directory: PathBuf) -> Me {
    let (nodes, mut peers) = (names("NODES"), cluster.peers(group, *group.range().end()));
    if nodes.contains(&name) {
        peers.retain(|peer| nodes.contains(peer));
    }
    let mut me = Me::new(name, peers, nodes, release.to_owned(), Arc::new(StopSignal));
    me.directory = directory;
    me.founders.retain(|peer| cluster.spare_operation(peer).is_none());
    me.joins = std::env::var("JOINS").is_ok_and(|value| value == "yes");
    for (name, values) in &cluster.settings {
        // A plan may be older than the setting.
        me.settings.push((name, std::env::var(setting_variable(name)).unwrap_or_else(|_| values[0].clone())));
    }
    me
}

/// Until a process asks for it, the signal has its default action.
#[derive(Debug)]
struct StopSignal;

impl Stop for StopSignal {
    fn requested(&self) -> BoxFuture<'static, ()> {
        static HANDLER: Once = Once::new();
        static RECEIVED: SetOnce<()> = SetOnce::const_new();
        HANDLER.call_once(|| {
            let mut signals = Signals::new([SIGTERM, SIGINT]).expect("these signals can have handlers");
            std::thread::spawn(move || signals.forever().next().map(|_| RECEIVED.set(())));
        });
        Box::pin(async { *RECEIVED.wait().await })
    }
}
