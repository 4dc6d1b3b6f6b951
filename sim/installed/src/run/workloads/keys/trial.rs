//! The trial of the key-value workload: before the first fault, each kind of operation must succeed once.
//!
//! If an operation never succeeds, the setup is wrong. Without the trial, that would look like an effect of the faults,
//! and the run would either test nothing or blame the system. So a failure here stops the run without a verdict, and
//! tells the user what to fix.
//!
//! The trial also records which keys exist before the first write.

use harness::plan::Nanos;

use super::{
    bursts::key_name,
    client_id,
    contents::{ReadMethod, parse_dump, read_until_converged, run_dump},
    key_clients, key_clients_mut,
    requests::{KEEP_CONNECTIONS, obtain_query_client, request_cas, request_on_any_node},
    state::{KeyClients, operation_counts},
};
use crate::{
    check::ledger::{self, Contents, normalize_value, quoted},
    client::orders::KeyOperation,
    facts::{Fact, KeyFunction},
    log_tail::display_line,
    run::{
        components::clients::OperationCounts,
        phases::requests::QueryError,
        state::{BACKGROUND_POLL_INTERVAL, Stop, fail},
        world::{FIRST_CLIENT, WHOLE_SYSTEM, World},
    },
    spec::settings::StoredData,
};

/// The longest time that the run waits, before the first fault, for a client program that chooses its own operations to
/// print the first ones.
const FIRST_OPERATION_WAIT_MAX: Nanos = Nanos::secs(1);

/// Once a client has contacted a server, the run waits at most this much longer for its first operation before the
/// faults begin. A program that only does its own checks prints none, and may be so short that the faults have to start
/// soon.
const WAIT_AFTER_CONTACT_MAX: Nanos = Nanos::millis(100);

/// The largest value of `keys` in `[client]` for which the run reads every key before the first write, to see what
/// `setup` wrote. This only applies without `dump`. With more keys, it reads only one, and the initial contents stay
/// unknown.
const INITIAL_READS_MAX: u64 = 1000;

/// Runs the fault-free first phase of the key-value workload: records the initial keys, starts the clients, and returns
/// once each kind of operation has succeeded.
pub fn run_trial(world: &mut World<'_>) -> Result<(), Stop> {
    let system = world.system();
    let has_setup = system.client.setup.is_some() || system.nodes.iter().any(|node| node.setup.is_some());
    let has_servers = !world.run().steps_begin_at_start();
    if system.client.dump.is_some() && has_servers {
        read_initial_contents(world, ReadMethod::Dump)?;
    } else if has_setup {
        record_initial_contents(world, None);
    } else {
        record_initial_contents(world, Some(&Contents::new()));
    }

    let (state, mut context) = world.state_with_context::<KeyClients>();
    state.start_workload_clients(&mut context)?;
    wait_until_client_forms_are_known(world)?;
    let state = key_clients(world);
    let (taking_orders, self_driven): (Vec<usize>, Vec<usize>) =
        state.indices().partition(|client| state.takes_orders(*client));
    start_extra_clients_and_wait(world)?;
    if !has_servers {
        return Ok(());
    }

    if system.client.dump.is_none()
        && !taking_orders.is_empty()
        && obtain_query_client(world, KeyOperation::Read, KEEP_CONNECTIONS)?.is_some()
    {
        let reads_all_keys = has_setup && system.client.keys <= INITIAL_READS_MAX;
        let key_count = if reads_all_keys { system.client.keys } else { 1 };
        read_initial_contents(world, ReadMethod::EachKey((0..key_count).map(key_name).collect()))?;
        if has_setup && !reads_all_keys {
            record_initial_contents(world, None);
        }
    }

    for client in taking_orders {
        try_each_operation(world, client)?;
    }
    if self_driven.iter().any(|client| key_clients(world).has_operations(*client)) {
        wait_for_self_driven_operations(world)?;
    }
    Ok(())
}

/// Starts the key-value clients that the plan needs beyond those of the system file. If there are any, waits at most
/// the `recovery` timeout until all clients accept requests or have exited.
fn start_extra_clients_and_wait(world: &mut World<'_>) -> Result<(), Stop> {
    let (state, mut context) = world.state_with_context::<KeyClients>();
    let count_before = state.indices().len();
    state.start_extra_clients(&mut context)?;
    if state.indices().len() != count_before {
        let until_ns = world.deadline_after(world.system().limits.recovery);
        world.run_until(until_ns, &|world| key_clients(world).are_all_idle(world.clients()))?;
    }
    Ok(())
}

/// Tells the checkers which keys exist before the first write. `None` means that they are unknown. A later call
/// replaces an earlier one.
fn record_initial_contents(world: &mut World<'_>, contents: Option<&Contents>) {
    let entries = contents.map(ledger::encode_entries);
    let are_reads_fresh = world.system().client.are_reads_fresh;
    world.record_fact(WHOLE_SYSTEM, Fact::FirstContents { entries, are_reads_fresh });
}

/// Reads the keys of each node that stores data before the first write, and records them for the checkers.
///
/// Stops the run without a verdict if a read fails, if the nodes differ, or if `read` returns a value although the
/// system must be empty.
fn read_initial_contents(world: &mut World<'_>, method: ReadMethod) -> Result<(), Stop> {
    // The only contents that can be recorded at this point are the empty ones of a system without `setup`.
    let must_be_empty = world.recorder().with_state(|ledger| ledger.initial_contents().is_some());
    let command = method.command_name();
    let without_faults = "although no fault occurred";
    let stores_hint = "if a machine stores only part of the data or none, say so with `stores`";
    let replicas = match read_until_converged(world, &method)? {
        Ok(replicas) => replicas,
        Err(QueryError { node, error }) => {
            let hint = if world.system().nodes.len() > 1 { format!("; {stores_hint}") } else { String::new() };
            let message =
                format!("`{command}` fails for `{}`, {without_faults}: {error}{hint}", world.machine_name(node));
            return fail("client-works", message);
        }
    };

    let (first_node, initial) = &replicas[0];
    if let Some((other_node, _)) = replicas.iter().find(|(_, contents)| contents != initial) {
        let first = world.machine_name(*first_node);
        let other = world.machine_name(*other_node);
        let message = format!("`{command}` differs for `{first}` and `{other}`, {without_faults}; {stores_hint}");
        return fail("client-works", message);
    }
    if must_be_empty && let Some((key, value)) = initial.first_key_value() {
        let key = quoted(key);
        let value = display_line(&quoted(value));
        let remedy = "for a key that does not exist, it must print nothing, or return `None`";
        return fail("client-works", format!("`read` gives {value} for {key} before any write; {remedy}"));
    }
    record_initial_contents(world, Some(initial));
    Ok(())
}

/// Returns how long the run waits, before the first fault, for a client program that chooses its own operations to
/// print the first ones: a second, but at most a quarter of the fault phase.
fn first_operation_wait(world: &World<'_>) -> Nanos {
    Nanos(FIRST_OPERATION_WAIT_MAX.0.min(world.system().limits.time.0 / 4))
}

/// Waits until it is clear how each client works. It may ask the run for operations, print an operation of its own, or
/// exit. If it does none of these for a while, it is probably a program that only does its own checks.
fn wait_until_client_forms_are_known(world: &mut World<'_>) -> Result<(), Stop> {
    let uses_shell_commands = world.system().client.command.is_none();
    let mut operation_deadline_ns = world.deadline_after(first_operation_wait(world));
    let orders_deadline_ns = world.deadline_after(world.system().limits.recovery);
    loop {
        if world.have_clients_talked() {
            operation_deadline_ns = operation_deadline_ns.min(world.deadline_after(WAIT_AFTER_CONTACT_MAX));
        }
        let now_ns = world.now_ns();
        let is_form_known = |client: usize| {
            let process = world.clients().get(client_id(client));
            // A program that imported the Python module may wait for the system before it calls `reenact.run`.
            let will_take_orders = process.has_imported() || uses_shell_commands;
            let deadline_ns = if will_take_orders { orders_deadline_ns } else { operation_deadline_ns };
            process.is_idle() || key_clients(world).has_operations(client) || now_ns >= deadline_ns
        };
        if key_clients(world).indices().all(is_form_known) {
            return Ok(());
        }
        world.run_for(BACKGROUND_POLL_INTERVAL)?;
    }
}

/// Before the first fault, has a client perform each kind of operation that it supports, and checks that `read` and
/// `dump` print values in the expected format. Stops the run without a verdict if any of that fails.
fn try_each_operation(world: &mut World<'_>, client: usize) -> Result<(), Stop> {
    let supports = |world: &World<'_>, kind| key_clients(world).supports(client, kind);
    if key_clients(world).supported_kinds(client).is_some_and(<[KeyOperation]>::is_empty) {
        return fail("client-works", "`reenact.run` has no function; give it `write` and `read`");
    }
    let can_write = supports(world, KeyOperation::Write);
    if can_write {
        require_read_or_dump(world)?;
    }

    if supports(world, KeyOperation::Cas) {
        try_cas(world, client)?;
    }
    if supports(world, KeyOperation::Remove) {
        if can_write {
            require_success(world, client, KeyOperation::Write, &key_name(0))?;
        }
        require_success(world, client, KeyOperation::Remove, &key_name(0))?;
    }

    // The first client's write is never overwritten, so that even a fault at the very start has something to lose.
    let write_once_key =
        if client == FIRST_CLIENT { key_clients_mut(world).generator().take_write_once_key() } else { None };
    let key = write_once_key.unwrap_or_else(|| key_name(0));
    let written = if can_write { Some(require_success(world, client, KeyOperation::Write, &key)?) } else { None };
    if supports(world, KeyOperation::Read) {
        try_read(world, client, &key, written.as_deref())?;
    }
    if client == FIRST_CLIENT
        && let Some(value) = written
    {
        try_dump(world, &key, &value)?;
    }
    Ok(())
}

/// Retries an operation on `key` until it succeeds on some node, and returns the value that was read or written. Stops
/// the run without a verdict if it still fails after the recovery time.
fn require_success(world: &mut World<'_>, client: usize, kind: KeyOperation, key: &str) -> Result<String, Stop> {
    let reply = world.retry(|world, _| request_on_any_node(world, client, kind, key))?;
    reply.or_else(|error| {
        fail("client-works", format!("no {} succeeded, although no fault occurred: {error}", kind.as_str()))
    })
}

/// Checks that a client can read `key`, and that it does not surround the `written` value with other text. The read is
/// not added to the history, so that such text does not count as a violation.
fn try_read(world: &mut World<'_>, client: usize, key: &str, written: Option<&str>) -> Result<(), Stop> {
    key_clients_mut(world).set_recorded(client, false);
    let found = normalize_value(&require_success(world, client, KeyOperation::Read, key)?);
    key_clients_mut(world).set_recorded(client, true);

    if let Some(written) = written
        && found.contains(written)
        && found != written
    {
        let found = display_line(&quoted(&found));
        let written = quoted(written);
        let message = format!("`read` gives {found} for the value {written}; it must give the value alone");
        return fail("client-works", message);
    }
    Ok(())
}

/// Checks that a `cas` that expects the current value succeeds on some node. Otherwise, a `cas` that never stores
/// anything would look like one that always finds a different value.
fn try_cas(world: &mut World<'_>, client: usize) -> Result<(), Stop> {
    if !key_clients(world).supports(client, KeyOperation::Write) {
        return fail("client-works", "the client has `cas`, but no `write` that gives a key its first value");
    }
    let key = key_name(0);
    let mut last_error = None;
    for node in world.machines().data_nodes() {
        let current = require_success(world, client, KeyOperation::Write, &key)?;
        match request_cas(world, client, &key, Some(current), node)? {
            Ok(()) => return Ok(()),
            Err(error) => last_error = Some(error),
        }
    }
    let error = last_error.expect("a machine has data");
    fail("client-works", format!("no cas succeeded, although it expected the last value: {error}"))
}

/// After a write of `value` to `key`, checks that the run can parse that entry in the output of the user's `dump`
/// command, and finds no unknown key beside it. Otherwise, it stops the run without a verdict. Does nothing if there is
/// no `dump`, or if that command fails.
fn try_dump(world: &mut World<'_>, key: &str, value: &str) -> Result<(), Stop> {
    if world.system().client.dump.is_none() {
        return Ok(());
    }
    let Ok(output) = run_dump(world, world.machines().data_nodes()[0])? else { return Ok(()) };
    let dumped = parse_dump(world, &output)?;

    let has_unknown_key = world.recorder().with_state(|ledger| {
        let known_keys = ledger.keys();
        dumped.keys().any(|key| !known_keys.contains(key.as_str()))
    });
    let has_key_without_value = output.lines().any(|line| line.trim() == key);
    let has_entry = dumped.get(key).is_some_and(|dumped_value| dumped_value == value);
    // If the value is missing from the output, the replica may just be lagging.
    let is_misparsed = output.contains(value) && (has_unknown_key || !has_entry);
    if has_key_without_value || is_misparsed {
        let remedy =
            r#"it must print only lines `KEY VALUE`, or `{"key": …, "value": …}`, with the keys as `write` got them"#;
        let key = quoted(key);
        let value = quoted(value);
        let output = display_line(&quoted(output.trim()));
        return fail("client-works", format!("after a write of {value} to {key}, `dump` prints {output}; {remedy}"));
    }

    let stores_all_keys = world.system().nodes[world.machines().data_nodes()[0]].stores == StoredData::All;
    if stores_all_keys && !dumped.contains_key(key) {
        check_dump_omits_no_keys(world, key)?;
    }
    Ok(())
}

/// Finds out why `missing_key`, which was just written, is not in the output of `dump`. Stops the run without a verdict
/// if the command is to blame.
///
/// The replica may lag, or the system may lose all writes. But if the key stays missing while a later write to another
/// key shows up, then `dump` omits keys.
fn check_dump_omits_no_keys(world: &mut World<'_>, missing_key: &str) -> Result<(), Stop> {
    let node = world.machines().data_nodes()[0];
    let other_key = key_name(0);
    let has_appeared = retry_dump_until(world, node, |dumped| dumped.contains_key(missing_key))?.is_some();
    if has_appeared || missing_key == other_key {
        return Ok(());
    }

    let other_value = require_success(world, FIRST_CLIENT, KeyOperation::Write, &other_key)?;
    let dumped = retry_dump_until(world, node, |dumped| dumped.get(&other_key) == Some(&other_value))?;
    if dumped.is_some_and(|dumped| !dumped.contains_key(missing_key)) {
        let later = quoted(&other_key);
        let earlier = quoted(missing_key);
        let message = format!(
            "`dump` shows a write of {later}, but never the earlier one of {earlier}, although no fault occurred; it \
             must print every key"
        );
        return fail("client-works", message);
    }
    Ok(())
}

/// Runs `dump` for `node` until its contents satisfy `is_wanted`, and returns them. Returns `None` if that does not
/// happen within the recovery time. A failed dump counts as an empty one.
fn retry_dump_until(
    world: &mut World<'_>,
    node: usize,
    is_wanted: impl Fn(&Contents) -> bool,
) -> Result<Option<Contents>, Stop> {
    let result = world.retry(|world, _| {
        let dumped = match run_dump(world, node)? {
            Ok(output) => parse_dump(world, &output)?,
            Err(_) => Contents::new(),
        };
        Ok(if is_wanted(&dumped) { Ok(dumped) } else { Err(()) })
    })?;
    Ok(result.ok())
}

/// Before the first fault, waits until each kind of operation that a client program attempts on its own has worked
/// once. Without `dump`, it also tries the `read` that the final reads will use. Stops the run without a verdict if
/// either fails.
fn wait_for_self_driven_operations(world: &mut World<'_>) -> Result<(), Stop> {
    let are_clients_done = |world: &World<'_>| key_clients(world).are_all_idle(world.clients());
    let has_succeeded = |world: &World<'_>, wanted| {
        operation_counts(world.clients()).any(|(function, counts)| function == wanted && counts.succeeded > 0)
    };

    // Give the program a short time to attempt both a write and a read.
    let until_ns = world.deadline_after(first_operation_wait(world));
    world.run_until(until_ns, &|world| {
        are_clients_done(world) || (has_succeeded(world, KeyFunction::Write) && has_succeeded(world, KeyFunction::Read))
    })?;

    let until_ns = world.deadline_after(world.system().limits.recovery);
    world.run_until(until_ns, &|world| are_clients_done(world) || describe_failing_operation(world).is_none())?;
    if let Some(problem) = describe_failing_operation(world) {
        return fail("client-works", format!("although no fault occurred, {problem}"));
    }

    let first_key = world.recorder().with_state(|ledger| ledger.keys().first().map(|key| (*key).to_owned()));
    if let Some(key) = first_key
        && world.system().client.dump.is_none()
        && let Some(reader) = obtain_query_client(world, KeyOperation::Read, KEEP_CONNECTIONS)?
    {
        require_success(world, reader, KeyOperation::Read, &key)?;
    }
    Ok(())
}

/// Returns a message about the first kind of key operation that was attempted but never worked, with the client's
/// error. Returns `None` if every kind worked. A rejected `cas` counts as working.
pub fn describe_failing_operation(world: &World<'_>) -> Option<String> {
    let has_worked = |function, counts: &OperationCounts| {
        counts.succeeded > 0 || (function == KeyFunction::Cas && counts.failed > 0)
    };
    let (function, counts) =
        operation_counts(world.clients()).find(|(function, counts)| !has_worked(*function, counts))?;
    let error = counts.last_error.clone().or_else(|| key_clients(world).first_log_tail(world.clients()));
    let error = error.map_or_else(|| "the client names no error".to_owned(), |error| display_line(&error));
    Some(format!("no {} succeeded: {error}", function.as_str()))
}

/// Stops the run without a verdict if there is neither `read` nor `dump` for the final reads. Call this if the clients
/// write, because their writes would then never be checked.
pub fn require_read_or_dump(world: &World<'_>) -> Result<(), Stop> {
    let config = &world.system().client;
    if config.dump.is_none() && config.read.is_none() && !key_clients(world).any_supports(KeyOperation::Read) {
        let remedy = "add `read` or `dump` to [client], or give `reenact.run` a function `read`";
        return fail("data-judged", format!("the client writes, but no key can be read at the end; {remedy}"));
    }
    Ok(())
}
