//! Recognises a plan whose seed was chosen for another simulation, and so may give another run.

use crate::{
    plan::{Recorded, Vocabulary, read_file},
    version::RELEASE,
};

/// The value of a stored plan's `kernel` key that stands for today's simulated kernel.
const CURRENT_KERNEL: i64 = 5;

/// Returns a sentence for the user if the `kernel` key in a plan's `text` names an older simulated kernel.
pub(crate) fn older_kernel(text: &str) -> Option<String> {
    let read = read_file(text, "the plan", &Vocabulary::default(), |plan| {
        plan.spot("kernel").map(|key| key.integer()).transpose()
    });
    let kernel = read.ok()?.filter(|kernel| *kernel < CURRENT_KERNEL)?;
    Some(format!("`kernel = {kernel}` is ignored, so the plan's seed may give another run than on that kernel"))
}

/// Returns a sentence for the user if a saved plan names an older kernel, or if an earlier release saved it.
pub fn why_seed_is_outdated(text: &str, recorded: &Recorded) -> Option<String> {
    older_kernel(text).or_else(|| {
        let numbers = |release: &str| release.split('.').map(|part| part.parse().ok()).collect::<Option<Vec<u32>>>();
        let release = recorded.build.split(' ').next()?;
        let is_earlier = numbers(release)? < numbers(RELEASE)?;
        is_earlier
            .then(|| format!("Reenact {release} saved the plan, and its seed may give another run in this release"))
    })
}

/// Returns the texts over which an earlier release may have hashed the regression test in a saved plan's `text`.
/// `printed` is today's text for that hash, which has no defects.
pub fn earlier_hashed_texts(text: &str, printed: &str) -> [String; 2] {
    let is_defect = |line: &&str| line.starts_with("defects = ") || line.starts_with("test-defects = ");
    let lines = text.lines().skip_while(|line| !line.starts_with("reenact = ")).filter(|line| !is_defect(line));
    let stored: String = lines.map(|line| format!("{line}\n")).collect();
    let before_record = stored.rsplit_once("\n[recorded]").map_or("", |(plan, _)| plan);

    // This form survives comments that the user has added.
    let kernel = stored.lines().find(|line| line.starts_with("kernel = ")).unwrap_or_default();
    [before_record.to_owned(), printed.replacen("\nscenario = ", &format!("\n{kernel}\nscenario = "), 1)]
}
