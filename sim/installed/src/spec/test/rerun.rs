//! The `[rerun]` table, which `reenact test` adds to the plan of a single failing case.

use harness::plan::{Field as _, Fields, PlanError, field::quoted};

/// The first line of the table. Reenact always puts the table last.
pub(super) const HEADER: &str = "\n\n[rerun]\n";

/// The part of a test suite that a plan is about.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rerun {
    /// The names of the cases to run. If there are none, all cases run.
    pub cases: Vec<String>,
    /// The fingerprint that becomes the verdict if a run has several failures. It may be empty.
    pub failure: String,
}

impl Rerun {
    pub(super) fn read(file: &Fields<'_, '_>) -> Result<Self, PlanError> {
        let Some(spot) = file.spot("rerun") else { return Ok(Self::default()) };
        let table = spot.fields("the table `rerun`")?;
        table.only(&["cases", "failure"])?;
        let cases = match table.spot("cases") {
            Some(spot) => spot.items("names of cases")?.map(|name| String::read(&name)).collect::<Result<_, _>>()?,
            None => Vec::new(),
        };
        Ok(Self { cases, failure: table.optional("failure")?.unwrap_or_default() })
    }

    /// Returns the text of a system file with this table in place of any earlier one.
    pub fn add_to(&self, text: &str) -> String {
        let text = text.split_once(HEADER).map_or(text, |(before, _)| before).trim_end();
        let cases: Vec<String> = self.cases.iter().map(|name| quoted(name)).collect();
        format!("{text}{HEADER}cases = [{}]\nfailure = {}\n", cases.join(", "), quoted(&self.failure))
    }
}
