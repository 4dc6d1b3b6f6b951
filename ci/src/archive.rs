//! Tests the release archive as a user would: it runs the manual's installation commands in a directory that already
//! contains the user's files.

use std::{fs, path::Path, process::Command};

use anyhow::{Context as _, ensure};

/// The page that says how to install the archive.
const PAGE: &str = "docs/install.md";

/// The address of the archive on that page, without its name.
const RELEASES: &str = "https://example.com";

/// Further commands that must pass, because the page's lines neither run the store nor open the book.
const FURTHER: &str = "./reenact run snapshot-gc --seeds 1..2\ntest -f book/index.html";

/// Files of the user whose names the archive has, too.
const OWN_FILES: [&str; 4] = ["CHANGELOG.md", "Dockerfile", "LICENSE", "README.md"];
const OWN_TEXT: &str = "This file belongs to the user.";

/// Packs a program with the script of the workflow `release`, installs it, and runs it.
pub fn check(root: &Path, program: &str) -> anyhow::Result<()> {
    let packed = Command::new(root.join("ci/package")).arg(root.join(program)).output().context("start ci/package")?;
    ensure!(packed.status.success(), "ci/package fails: {}", String::from_utf8_lossy(&packed.stderr));
    let archive = String::from_utf8(packed.stdout).context("read the path of the archive")?;
    let releases = Path::new(archive.trim_end()).parent().context("the archive is in no directory")?;
    let lines = install_lines(root)?.replace(RELEASES, "\"file://$RELEASES\"");
    let directory = std::env::temp_dir().join(format!("reenact-archive-{}", std::process::id()));
    fs::create_dir(&directory).with_context(|| format!("create {}", directory.display()))?;
    let tried = try_in(&directory, releases, &format!("{lines}{FURTHER}"));
    fs::remove_dir_all(&directory).with_context(|| format!("remove {}", directory.display()))?;
    tried
}

/// Returns the block of the manual that downloads the archive.
fn install_lines(root: &Path) -> anyhow::Result<String> {
    let page = fs::read_to_string(root.join(PAGE)).with_context(|| format!("read {PAGE}"))?;
    let lines = page.split("```").filter_map(|block| block.strip_prefix("sh\n")).find(|it| it.contains(RELEASES));
    lines.map(str::to_owned).with_context(|| format!("no block `sh` of {PAGE} has `{RELEASES}`"))
}

fn try_in(directory: &Path, releases: &Path, lines: &str) -> anyhow::Result<()> {
    for name in OWN_FILES {
        fs::write(directory.join(name), OWN_TEXT).with_context(|| format!("write {name}"))?;
    }
    let mut shell = Command::new("bash");
    shell.args(["-euxo", "pipefail", "-c", lines]).env("RELEASES", releases).current_dir(directory);
    ensure!(shell.status().context("start bash")?.success(), "the manual's lines for the archive fail");
    for name in OWN_FILES {
        let text = fs::read_to_string(directory.join(name)).with_context(|| format!("read {name}"))?;
        ensure!(text == OWN_TEXT, "the manual's lines replace the user's {name}; unpack into a new directory");
    }
    Ok(())
}
