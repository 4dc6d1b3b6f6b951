//! The failpoints of the `fail` crate (fail-rs): the `failpoints` key of a node, and the syntax of their actions.
//!
//! A program with a malformed action panics when it starts, which would look like its bug. So actions are parsed here.

use harness::plan::{Fields, PlanError, Spot};

use super::{choices, steps::StepKind};

/// A failpoint with one of the actions that its program must survive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failpoint {
    pub name: String,
    /// The action in the syntax of fail-rs, such as `return` or `3*off->1*panic`.
    pub action: String,
}

/// One of the parts of an action that `->` separates.
struct Part<'a> {
    is_random: bool,
    /// How many hits it applies to, if that is limited.
    count: Option<u64>,
    task: &'a str,
    argument: Option<&'a str>,
}

const TASKS: [&str; 8] = ["return", "panic", "sleep", "delay", "pause", "yield", "print", "off"];

/// Parses the `failpoints` key of a node's table.
pub fn read_table(node: &Fields<'_, '_>) -> Result<Vec<Failpoint>, PlanError> {
    let Some(table) = node.spot("failpoints") else { return Ok(Vec::new()) };
    let example = "write a table of names and actions, as in `failpoints = { save = \"return\" }`";
    let fields = table.fields("the table of failpoints").map_err(|_| table.wrong_value(example))?;
    let mut failpoints = Vec::new();
    for (_, spot) in fields.spots() {
        check_name(&spot, spot.key)?;
        let name = spot.key;
        for action in choices::one_or_many(spot)? {
            failpoints.push(Failpoint { name: name.to_owned(), action: read_action(&action)? });
        }
    }
    Ok(failpoints)
}

/// Rejects a plan's `failpoint` step whose name or action fail-rs cannot read.
pub fn validate_steps(steps: &[Fields<'_, '_>]) -> Result<(), PlanError> {
    let kind = StepKind::Failpoint.as_str();
    for step in steps.iter().filter(|step| step.spot("do").is_some_and(|spot| spot.text("") == Ok(kind))) {
        if let Some(spot) = step.spot("name") {
            check_name(&spot, spot.text("the name of a failpoint")?)?;
        }
        step.spot("action").as_ref().map(read_action).transpose()?;
    }
    Ok(())
}

fn check_name(spot: &Spot<'_, '_>, name: &str) -> Result<(), PlanError> {
    if name.is_empty() || name.trim() != name || name.contains(['=', ';', '\0']) {
        return Err(spot.wrong_value("write the name as in `fail_point!`, without `=`, `;` or spaces around it"));
    }
    Ok(())
}

fn read_action(spot: &Spot<'_, '_>) -> Result<String, PlanError> {
    let action = spot.text("an action of fail-rs")?.trim();
    match parse(action) {
        Some(_) => Ok(action.to_owned()),
        None => Err(spot.wrong_value("expected an action of fail-rs, such as `return`, `panic` or `sleep(200)`")),
    }
}

fn parse(action: &str) -> Option<Vec<Part<'_>>> {
    if action.contains([';', '\0']) { None } else { action.split("->").map(parse_part).collect() }
}

/// Parses `[PERCENT%][COUNT*]TASK[(ARGUMENT)]`.
fn parse_part(text: &str) -> Option<Part<'_>> {
    let (head, argument) = match text.trim().split_once('(') {
        Some((head, rest)) => (head, Some(rest.strip_suffix(')')?)),
        None => (text.trim(), None),
    };
    let (percent, rest) = head.split_once('%').unwrap_or(("100", head));
    let percent: f32 = percent.parse().ok().filter(|percent| (0.0..=100.0).contains(percent))?;
    let (count, task) = match rest.split_once('*') {
        Some((count, task)) => (Some(count.parse().ok()?), task),
        None => (None, rest),
    };
    let lacks_time = ["sleep", "delay"].contains(&task) && argument.is_none_or(|ms| ms.parse::<u64>().is_err());
    (TASKS.contains(&task) && !lacks_time).then_some(Part { is_random: percent < 100.0, count, task, argument })
}

impl Failpoint {
    fn parts(&self) -> Vec<Part<'_>> {
        parse(&self.action).unwrap_or_default()
    }

    /// Whether the action is a single task that applies to every hit, so that a plan can restrict it.
    pub fn is_plain(&self) -> bool {
        matches!(self.parts()[..], [Part { is_random: false, count: None, .. }]) && !self.action.starts_with("100")
    }

    /// Whether a thread may never return from the failpoint.
    pub fn ends_thread(&self) -> bool {
        self.parts().iter().any(|part| ["panic", "pause"].contains(&part.task))
    }

    /// Returns the message of a `panic` action without an argument.
    pub fn standard_panic_message(&self) -> String {
        format!("failpoint {} panic", self.name)
    }

    /// Returns the message of each panic that the action can cause.
    pub fn panic_messages(&self) -> Vec<String> {
        let message = |part: Part<'_>| match part.argument {
            Some(message) => message.to_owned(),
            None => self.standard_panic_message(),
        };
        self.parts().into_iter().filter(|part| part.task == "panic").map(message).collect()
    }

    /// Returns the number of hits after which the action has no further effect, if there is one.
    pub fn last_hit(&self) -> Option<u64> {
        let is_instant = |part: &Part<'_>| ["return", "yield", "print", "off"].contains(&part.task);
        let counts = self.parts().into_iter().map(|part| part.count.filter(|_| !part.is_random && is_instant(&part)));
        counts.reduce(|sum, count| sum?.checked_add(count?))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actions_follow_the_syntax_of_fail_rs() {
        for action in ["return", "return(5%*)", "12.5%3*panic(no disk)", "2*off -> sleep(20)"] {
            assert!(parse(action).is_some() && fail::cfg("point", action).is_ok(), "{action}");
        }
        for action in ["", "Return", "sleep", "sleep(1s)", "3*20%return", "return(a;b)", "-1%return", "off->", "panic("]
        {
            assert!(parse(action).is_none(), "{action}");
        }
    }

    #[test]
    fn only_counted_instant_tasks_have_a_last_hit() {
        let last_hit = |action: &str| Failpoint { name: "a".to_owned(), action: action.to_owned() }.last_hit();
        let actions = ["3*off->1*return", "return", "1*panic", "50%1*return", "1*sleep(9)"];
        assert_eq!(actions.map(last_hit), [Some(4), None, None, None, None]);
    }
}
