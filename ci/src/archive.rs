//! Tries the archive of a release as a user does: unpacked in another folder, without this repository.

use std::{fs, path::Path, process::Command};

use anyhow::{Context as _, ensure};

/// Commands that the unpacked program must pass: a scenario of the store, and a system file of the archive.
const COMMANDS: [&[&str]; 2] =
    [&["run", "snapshot-gc", "--seeds", "1..2"], &["run", "systems/redis.toml", "--seed", "1"]];

/// Packs a program with the script of the workflow `release`, unpacks it, and runs it.
pub fn check(root: &Path, program: &str) -> anyhow::Result<()> {
    let packed = Command::new(root.join("ci/package")).arg(root.join(program)).output().context("start ci/package")?;
    ensure!(packed.status.success(), "ci/package fails: {}", String::from_utf8_lossy(&packed.stderr));
    let archive = String::from_utf8(packed.stdout).context("read the path of the archive")?;
    let folder = std::env::temp_dir().join(format!("reenact-archive-{}", std::process::id()));
    fs::create_dir(&folder).with_context(|| format!("create {}", folder.display()))?;
    let tried = try_in(&folder, archive.trim_end());
    fs::remove_dir_all(&folder).with_context(|| format!("remove {}", folder.display()))?;
    tried
}

fn try_in(folder: &Path, archive: &str) -> anyhow::Result<()> {
    let run = |program: &Path, arguments: &[&str]| {
        let command = format!("{} {}", program.display(), arguments.join(" "));
        println!("$ {command}");
        let status = Command::new(program).args(arguments).current_dir(folder).status();
        ensure!(status.with_context(|| format!("start `{command}`"))?.success(), "`{command}` fails");
        Ok(())
    };
    run(Path::new("tar"), &["--extract", "--strip-components=1", "--file", archive])?;
    COMMANDS.iter().try_for_each(|arguments| run(&folder.join("reenact"), arguments))
}
