//! A small key-value store and its client. Tests run it as an installed program, and inject faults.
//!
//! ```text
//! keeper serve FILE [--SWITCH]   # a switch breaks one promise; see `server`
//! keeper services FILE --SWITCH  # transactions, a log, a queue and others; see `services`
//! keeper member                  # one of several machines, with keys and services; see `member`
//! keeper records [SWITCH…]      # records with fields; also: apply HOST; see `records`
//! keeper relay HOST              # a second machine, which passes all requests on
//! keeper set HOST KEY VALUE      # also: get HOST KEY, del HOST KEY, dump HOST
//! keeper work                    # a client that chooses its operations, and prints them
//! keeper send HOST               # also: receive RECEIVER, dig NAME TYPE; see `network`
//! keeper one-in N                # succeeds by chance, and never with 0
//! ```

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program")]

mod member;
mod network;
mod records;
mod server;
mod services;

use std::{
    env,
    fs::File,
    io::{self, Read as _, Write as _},
    net::{TcpStream, ToSocketAddrs as _},
    process::ExitCode,
    time::{Duration, Instant},
};

use serde_json::json;

const PORT: u16 = 7000;

/// The time that a connection may take, and then its answer.
const TIMEOUT: Duration = Duration::from_secs(2);

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let result = match words[..] {
        ["serve", file] => server::serve(file, ""),
        ["serve", file, switch] => server::serve(file, switch.trim_start_matches('-')),
        ["services", file, switch] => services::serve(file, switch.trim_start_matches('-')),
        ["member"] => member::serve(),
        ["records", ref switches @ ..] => records::serve(switches),
        ["apply", host] => records::apply(host),
        ["relay", host] => server::relay(host),
        ["send", host] => network::send(host),
        ["receive", receiver] => network::receive(receiver),
        ["dig", name, kind] => network::dig(name, kind),
        ["work"] => work(),
        ["one-in", count] => return ExitCode::from(u8::from(!is_one_in(count))),
        [command, host, ref words @ ..] => {
            ask(host, &[&[command], words].concat().join("\t")).map(|answer| println!("{answer}"))
        }
        _ => Err(io::Error::other("usage: keeper serve|relay|work|set|get|del|dump …")),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.to_string() == "refused" => ExitCode::from(98),
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Draws from the machine's random numbers, which the seed of the run decides.
fn is_one_in(count: &str) -> bool {
    let mut bytes = [0; 8];
    File::open("/dev/urandom").and_then(|mut file| file.read_exact(&mut bytes)).expect("each machine has this device");
    u64::from_le_bytes(bytes).checked_rem(count.parse().expect("the argument is a number")) == Some(0)
}

/// Sends a request, whose words have tabs between them.
fn ask(host: &str, request: &str) -> io::Result<String> {
    let address = (host, PORT).to_socket_addrs()?.next().ok_or(io::ErrorKind::AddrNotAvailable)?;
    let connection = TcpStream::connect_timeout(&address, TIMEOUT)?;
    connection.set_read_timeout(env::var_os("NO_TIMEOUT").is_none().then_some(TIMEOUT))?;
    (&connection).write_all(format!("{request}\n").as_bytes())?;
    let answer = io::read_to_string(&connection)?;
    let error = || io::Error::other(if answer.is_empty() { "the answer is incomplete" } else { &answer });
    answer.strip_suffix("\nok\n").map(str::to_owned).ok_or_else(error)
}

/// A client as the manual describes it. Its keys have spaces, and its values are numbers.
fn work() -> io::Result<()> {
    let variable = |name| env::var(name).map_err(io::Error::other);
    let seconds: f64 = variable("SECONDS_TO_RUN")?.parse().map_err(io::Error::other)?;
    let (nodes, start) = (variable("MEMBERS")?, Instant::now());
    for (number, node) in (0u64..).zip(nodes.split(' ').cycle()) {
        if start.elapsed().as_secs_f64() >= seconds {
            break;
        }
        let key = format!("key {}", number / 7);
        let (function, value, request) = match number % 7 {
            0 | 2 => ("write", json!(number), format!("set\t{key}\t{number}")),
            5 if number % 2 == 0 => ("write", json!(null), format!("del\t{key}")),
            _ => ("read", json!(null), format!("get\t{key}")),
        };
        let say = |kind, value| {
            println!("{}", json!({"process": 0, "type": kind, "f": function, "key": key, "value": value}))
        };
        say("invoke", value.clone());
        match ask(node, &request) {
            Ok(found) if function == "read" => say("ok", json!(Some(found).filter(|found| !found.is_empty()))),
            Ok(_) => say("ok", value),
            Err(error) => {
                eprintln!("{error}");
                say("info", value);
            }
        }
        std::thread::sleep(Duration::from_millis(40));
    }
    Ok(())
}
