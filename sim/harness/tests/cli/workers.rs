//! Checks that worker processes do not outlive their parent.

use std::{process::Stdio, sync::mpsc, thread, time::Duration};

use crate::program::{children, command, folder};

#[test]
fn a_worker_exits_if_its_parent_died_before_it_started() {
    let folder = folder();
    // To the worker, any PID other than that of its present parent is a parent that has died.
    let dead_parent = format!("--parent={}", std::process::id() + 1);
    let mut worker = command(folder.path(), &["worker", &dead_parent]).stdin(Stdio::piped()).spawn().unwrap();
    // The end of its input would end the worker too.
    let _input = worker.stdin.take();
    let (sender, exited) = mpsc::channel();
    thread::spawn(move || sender.send(worker.wait().unwrap()));
    let status = exited.recv_timeout(Duration::from_secs(60)).expect("the worker exits");
    assert_eq!(status.code(), Some(3));
}

#[test]
fn a_command_passes_its_pid_to_its_workers() {
    let folder = folder();
    let mut parent = command(folder.path(), &["replay", "hangs.toml", "--jobs", "1"]).spawn().unwrap();
    let arguments = loop {
        assert_eq!(parent.try_wait().unwrap(), None, "the command exited without a worker");
        let command_line = |pid: i32| std::fs::read_to_string(format!("/proc/{pid}/cmdline")).ok();
        match children(parent.id()).into_iter().filter_map(command_line).find(|line| line.contains("\0worker\0")) {
            Some(arguments) => break arguments,
            None => thread::sleep(Duration::from_millis(10)),
        }
    };
    parent.kill().unwrap();
    parent.wait().unwrap();
    assert!(arguments.contains(&format!("\0--parent={}\0", parent.id())), "{arguments:?}");
}
