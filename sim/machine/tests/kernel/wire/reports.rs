//! What a cluster reports about its programs: their output, and why they cannot go on.

use std::{io, time::Duration};

use machine::cluster::HostId;

use super::{Program, Row};
use crate::net::Stage;

pub const CHECKS: &[Row] = &[("cluster-characters", output_has_whole_characters)];

pub const PROGRAMS: &[Program] = &[("cluster-bytewise", write_bytewise)];

/// Writes to both descriptors in turn, and ends inside a character.
fn write_bytewise() -> io::Result<()> {
    for (printed, complained) in "☃😀é".bytes().zip("€😀ü".bytes()).take(8) {
        rustix::io::write(io::stdout(), &[printed])?;
        rustix::io::write(io::stderr(), &[complained])?;
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

fn output_has_whole_characters(stage: &mut Stage, [one, two]: [HostId; 2]) {
    for program in [one, one, two].map(|host| stage.start(host, "cluster-bytewise")) {
        stage.pass(Duration::from_secs(1), Some(program));
        assert_eq!(stage.output(program), "☃€😀😀\u{fffd}\u{fffd}");
    }
    // Only the network makes the traces of the seeds differ.
    stage.run(one, "wire-asker");
}
