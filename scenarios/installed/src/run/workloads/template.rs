//! A test template of Antithesis as a workload. Templates lie in the images, so a run looks for one after the start.

mod state;

use std::process::ExitStatus;

use harness::{evidence::Row, plan::Nanos};
use machine::cluster::{HostId, ProgramId};

use self::state::{Command, Kind, Template, TemplateCommandError};
use super::found_if;
use crate::{
    check::evidence::Evidence::Against,
    run::{
        core::{Stop, fail},
        script::evidence,
        world::{
            World,
            workload::{Happening, Printed, Stage, Status, Workload},
        },
    },
    spec::{
        Parsed,
        declared::Declared,
        obligations::{Obligation, Sort},
        terms::{Gap, Why},
    },
};

/// The time that a `first_` command, a singleton driver, or an `eventually_` or `finally_` command may take.
const ALONE_MAX: Nanos = Nanos::secs(600);

pub(super) const KIND: super::Kind =
    super::Kind { table: None, read: |system, _| found_if(system.has_servers(), OfImages) };

const NAME: &str = "template";

#[derive(Debug)]
struct OfImages;

/// The system file does not show whether an image has a template, so the run declares the obligations.
impl Declared for OfImages {
    fn name(&self) -> &'static str {
        NAME
    }

    fn has_clients(&self) -> bool {
        false
    }

    fn obligations(&self, _: &Parsed) -> Vec<Obligation> {
        Vec::new()
    }
}

impl Workload for OfImages {
    fn play(&self, world: &mut World<'_>, stage: Stage) -> Result<(), Stop> {
        match stage {
            Stage::SetUp => begin(world)?,
            _ if world.find_state::<Template>().is_none() => {}
            Stage::Work => world.wake_workload(NAME),
            Stage::AtRest => end(world)?,
            _ => {}
        }
        Ok(())
    }

    fn status(&self, world: &World<'_>) -> Status {
        let running = Status {
            changes_data: true,
            has_checks: true,
            ignores_orders: true,
            unpausable: Some("the commands of a test template"),
            ..Status::default()
        };
        if world.find_state::<Template>().is_some() { running } else { Status::default() }
    }

    fn printed(&self, world: &mut World<'_>, printed: &Printed<'_>) -> Result<bool, Stop> {
        template(world).printed(printed.program, printed.line, printed.at_ns);
        Ok(false)
    }

    fn ended(&self, world: &mut World<'_>, program: ProgramId, status: ExitStatus) -> Result<(), Stop> {
        let (template, mut around) = world.lend::<Template>();
        template.ended(&mut around, program, status)
    }

    fn wake(&self, world: &mut World<'_>) -> Result<(), Stop> {
        let (template, mut around) = world.lend::<Template>();
        template.drive(&mut around)
    }

    fn note(&self, world: &mut World<'_>, happening: Happening<'_>) {
        if matches!(happening, Happening::Fault) {
            let is_running = world.find_state::<Template>().is_some_and(|template| !template.is_over());
            world.note_test(is_running);
        }
    }

    fn evidence(&self, world: &mut World<'_>, is_whole: bool) -> Vec<(Row, u64)> {
        if let Some(is_one_test) = world.find_state::<Template>().map(Template::is_one_test).filter(|_| is_whole) {
            world.witness().show(Sort::Template.named(""), Against(Why::NoEndInTime.into()));
            if is_one_test {
                evidence::own_test(world, Why::DriverEndsEarly);
            }
        }
        Vec::new()
    }
}

/// Chooses a template, waits until the system is set up, and runs a first command.
fn begin(world: &mut World<'_>) -> Result<(), Stop> {
    let Some(chosen) = Template::choose(&mut world.around())? else { return Ok(()) };
    world.add_state(chosen);
    let first = template(world).pick(&[Kind::First]);
    let until_ns = world.after(world.system().limits.recovery);
    world.go_on(until_ns, &|world| world.assertions().is_set_up())?;
    if !world.assertions().is_set_up() {
        world.gap(Gap::NoSetup);
    }
    first.map_or(Ok(()), |first| run_alone(world, first))?;
    // Like `setup` of a node, the first command has all the time that it needs, so its writes are durable.
    world.machines().nodes().for_each(|node| world.cluster().sync_disk(node as HostId));
    Ok(())
}

/// Ends the commands, and runs an `eventually_` or `finally_` command if the template has one that may follow them.
fn end(world: &mut World<'_>) -> Result<(), Stop> {
    // A singleton driver is a whole test, which says nothing before its end.
    if template(world).has_singleton() {
        let until_ns = world.after(ALONE_MAX);
        world.go_on(until_ns, &|world| !world.state::<Template>().has_singleton())?;
    }
    let mut ending = template(world).pick(&[Kind::Eventually, Kind::Finally]);
    if ending.as_ref().is_none_or(|ending| ending.kind == Kind::Finally) {
        let until_ns = world.after(world.system().limits.recovery);
        world.go_on(until_ns, &has_no_command)?;
    }
    if ending.as_ref().is_some_and(|ending| ending.kind == Kind::Finally) && !has_no_command(world) {
        ending = template(world).pick(&[Kind::Eventually]);
    }
    let (template, around) = world.lend::<Template>();
    template.kill_all(around.core);
    ending.map_or(Ok(()), |ending| run_alone(world, ending))
}

fn template<'w>(world: &'w mut World<'_>) -> &'w mut Template {
    world.state_mut()
}

fn has_no_command(world: &World<'_>) -> bool {
    !world.state::<Template>().is_running()
}

fn run_alone(world: &mut World<'_>, command: Command) -> Result<(), Stop> {
    if !world.servers().runs(command.node) {
        return fail("template", state::has_ended(world.core(), command.node, &command.name));
    }
    let (template, mut around) = world.lend::<Template>();
    template.start(&mut around, command.clone())?;
    let until_ns = world.after(ALONE_MAX);
    world.go_on(until_ns, &has_no_command)?;
    if !has_no_command(world) {
        state::judge(&mut world.around(), &command, Err(TemplateCommandError::TimedOut(ALONE_MAX)));
    }
    world.pause(Nanos::ZERO)
}
