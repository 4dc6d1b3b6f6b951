//! The parts of a build that are special to Go: its caches, and the options that name output files.

use std::{io, path::Path};

use machine::native::Confined;

use super::{Build, failure};

/// The options of a test program that name its output files. Some of them point into Go's work directory, which no
/// longer exists in a run. A run keeps no file, so it goes without all of them.
const OUTPUTS: [&str; 8] = [
    "-test.blockprofile",
    "-test.coverprofile",
    "-test.cpuprofile",
    "-test.gocoverdir",
    "-test.memprofile",
    "-test.mutexprofile",
    "-test.outputdir",
    "-test.trace",
];

/// Asks Go for its caches, and lets the build write to them.
pub fn add_caches(build: &Build<'_>, limits: &mut Confined) -> io::Result<()> {
    let mut command = build.tool();
    // Another toolchain has the same caches, and could not be downloaded yet.
    command.args(["env", "GOCACHE", "GOMODCACHE", "GOPATH"]).env("GOTOOLCHAIN", "local");
    let finished = limits.run(&command).map_err(io::Error::other)?;
    let lines: Vec<&str> = finished.output.lines().filter(|_| finished.is_success).collect();
    let [objects, modules, paths] = lines[..] else { return Err(failure(&finished)) };
    let checksums = Path::new(paths.split(':').next().unwrap_or_default()).join("pkg/sumdb");
    let caches = [Path::new(objects), Path::new(modules), &checksums].into_iter().filter(|path| path.is_absolute());
    // Go itself reports a cache that it needs and cannot create.
    limits.writable.extend(caches.filter_map(|path| super::created(path).ok()));
    Ok(())
}

/// Whether an argument of a test program names an output file.
pub fn is_output(argument: &str) -> bool {
    argument.split_once('=').is_some_and(|(option, _)| OUTPUTS.contains(&option))
}
