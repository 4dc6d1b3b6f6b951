//! Checks that Reenact interprets compose files in the same way as `docker compose config`.
//!
//! `REENACT_COMPOSE_FILES` can list more files, separated by `:`. `REENACT_COMPOSE` names the Compose binary, if it is
//! not a Docker plugin. The nightly test reads its first seed from `REENACT_FIRST_PROJECT`, and the number of projects
//! from `REENACT_PROJECTS`.

#![allow(clippy::print_stdout, reason = "the test reports each file")]

mod projects;

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    ops::Range,
    path::{Path, PathBuf},
    process::Command,
};

use compose::{Condition, Service, Source, Variables};
use serde_json::{Value, json};

#[test]
#[ignore = "slow: it needs Docker Compose"]
fn files_mean_the_same_as_for_compose() {
    let ours = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/files").canonicalize().unwrap();
    let own = ["forms/compose.yaml", "joined/compose.yaml"].map(|name| ours.join(name));
    let further: Vec<PathBuf> = env::var_os("REENACT_COMPOSE_FILES").iter().flat_map(env::split_paths).collect();
    let mut failures = 0;
    for file in further.iter().chain(&own).map(|file| file.canonicalize().unwrap()) {
        let (outcome, details) = compare(&file);
        println!("{outcome:?}: {}\n{details}", file.display());
        let is_tolerated = outcome == Outcome::OnlyReenactRefuses && !file.starts_with(&ours);
        failures += usize::from(outcome != Outcome::Equal && !is_tolerated);
    }
    assert_eq!(failures, 0);
}

#[test]
#[ignore = "slow: it needs Docker Compose"]
fn random_projects_mean_the_same_as_for_compose() {
    compare_projects(1..21);
}

#[test]
#[ignore = "night: it starts Compose for many projects"]
fn many_random_projects_mean_the_same_as_for_compose() {
    let number = |name, default| env::var(name).map_or(default, |text| text.parse().expect("a number"));
    let first = number("REENACT_FIRST_PROJECT", 21);
    compare_projects(first..first + number("REENACT_PROJECTS", 500));
}

/// The result of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Equal,
    BothRefuse,
    /// A service mounts a volume that simulated machines cannot have.
    RefusedOnPurpose,
    Different,
    OnlyReenactRefuses,
    OnlyComposeRefuses,
}

/// Keeps the folder of each project on which the two disagree.
fn compare_projects(seeds: Range<u64>) {
    let mut counts = BTreeMap::<Outcome, u64>::new();
    for seed in seeds.clone() {
        let top = tempfile::tempdir().unwrap();
        let folder = top.path().canonicalize().unwrap().join("project");
        projects::write(seed, &folder);
        let (outcome, details) = compare(&folder.join("compose.yaml"));
        *counts.entry(outcome).or_default() += 1;
        if outcome > Outcome::RefusedOnPurpose {
            println!("seed {seed}: {outcome:?}: {}\n{details}", top.keep().display());
        }
    }
    println!("{counts:?}");
    assert!(counts.keys().all(|outcome| *outcome <= Outcome::RefusedOnPurpose), "{counts:?}");
    assert!(counts[&Outcome::Equal] * 2 > seeds.end - seeds.start, "most projects must be valid: {counts:?}");
}

/// Reads a file in both ways. Also returns the error, or each different value of ours above that of Compose.
fn compare(file: &Path) -> (Outcome, String) {
    let environment: Variables = env::vars().filter(|(name, _)| ["HOME", "PATH", "PWD"].contains(&&name[..])).collect();
    let (project, theirs) = match (compose::read(file, &environment), config(file, &environment)) {
        (Ok(project), Ok(theirs)) => (project, theirs),
        (Ok(_), Err(error)) => return (Outcome::OnlyComposeRefuses, error),
        (Err(_), Err(error)) => return (Outcome::BothRefuse, error),
        (Err(error), Ok(theirs)) => {
            let name = projects::REFUSED_VOLUME;
            let is_mounted = theirs["services"].to_string().contains(&format!("\"source\":\"{name}\""));
            let is_meant = is_mounted && error.problem.contains(&format!("the volume `{name}`"));
            return (if is_meant { Outcome::RefusedOnPurpose } else { Outcome::OnlyReenactRefuses }, error.to_string());
        }
    };
    let names: Vec<&String> = theirs["services"].as_object().unwrap().keys().collect();
    let own_names: Vec<&String> = project.services.iter().map(|service| &service.name).collect();
    if own_names != names {
        return (Outcome::Different, format!("services:\n  {own_names:?}\n  {names:?}"));
    }
    let mut differences = String::new();
    for service in &project.services {
        let (ours, theirs) = (of_ours(service, file.parent().unwrap()), of_theirs(&theirs, &service.name));
        for (key, value) in ours.as_object().unwrap().iter().filter(|(key, value)| theirs[key] != **value) {
            differences += &format!("{}.{key}:\n  {value}\n  {}\n", service.name, theirs[key]);
        }
    }
    (if differences.is_empty() { Outcome::Equal } else { Outcome::Different }, differences)
}

fn config(file: &Path, environment: &Variables) -> Result<Value, String> {
    let program = env::var("REENACT_COMPOSE").ok();
    let mut command = Command::new(program.as_deref().unwrap_or("docker"));
    command.args(program.is_none().then_some("compose")).current_dir(file.parent().unwrap());
    // With `--file`, Compose reads no override file.
    if !file.ends_with("compose.yaml") {
        command.arg("--file").arg(file);
    }
    command.args(["config", "--format", "json"]);
    let output = command.env_clear().envs(environment).output().expect("the test needs Docker Compose 5 or newer");
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).lines().last().unwrap_or_default().to_owned());
    }
    // Its output is a compose file again.
    Ok(serde_json::from_str(&String::from_utf8(output.stdout).unwrap().replace("$$", "$")).unwrap())
}

fn of_ours(service: &Service, folder: &Path) -> Value {
    let source = |source: &Source| match source {
        Source::Volume(name) => json!({ "volume": name }),
        Source::Path(path) => {
            let ups = path.components().take_while(|part| part.as_os_str() == "..").count();
            let rest: PathBuf = path.components().skip(ups).collect();
            json!({ "bind": folder.ancestors().nth(ups).unwrap().join(rest).components().collect::<PathBuf>() })
        }
        Source::Text(text) => json!({ "text": text }),
        _ => json!("tmpfs"),
    };
    let mounts = service.mounts.iter().map(|mount| (&mount.target, (source(&mount.source), mount.is_read_only)));
    let condition = |condition: &Condition| match condition {
        Condition::Healthy => "service_healthy",
        Condition::Completed => "service_completed_successfully",
        _ => "service_started",
    };
    json!({
        "image": service.image, "entrypoint": service.entrypoint, "command": service.command,
        "environment": service.environment, "user": service.user, "group_add": service.groups,
        "working_dir": service.working_dir, "healthcheck": service.healthcheck, "restart": service.restart,
        "stop_signal": service.stop_signal, "hostname": service.hostname, "aliases": service.aliases,
        "address": service.address, "replicas": service.replicas, "mounts": mounts.collect::<BTreeMap<_, _>>(),
        "depends_on": service.depends_on.iter().map(|(name, own)| (name, condition(own))).collect::<BTreeMap<_, _>>(),
    })
}

/// A service in the output of Compose, in the form of [`of_ours`].
fn of_theirs(project: &Value, name: &str) -> Value {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let map = |value: &Value| value.as_object().cloned().unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let (service, mut mounts) = (&project["services"][name], BTreeMap::new());
    for mount in list(&service["volumes"]) {
        let source =
            if mount["type"] == "tmpfs" { json!("tmpfs") } else { json!({ text(&mount["type"]): mount["source"] }) };
        mounts.insert(text(&mount["target"]), (source, mount["read_only"] == true));
    }
    for mount in list(&service["tmpfs"]) {
        mounts.insert(text(&mount).split(':').next().unwrap().to_owned(), (json!("tmpfs"), false));
    }
    for (key, folder) in [("secrets", "/run/secrets"), ("configs", "/")] {
        for mount in list(&service[key]) {
            let declared = &project[key][text(&mount["source"])];
            let source =
                declared.get("file").map_or(json!({ "text": declared["content"] }), |file| json!({ "bind": file }));
            let target = Path::new(folder).join(text(mount.get("target").unwrap_or(&mount["source"])));
            mounts.insert(target.display().to_string(), (source, true));
        }
    }
    let networks: Vec<Value> = map(&service["networks"]).into_values().collect();
    let links = map(&project["services"]).into_values().flat_map(|other| list(&other["links"]));
    let links = links.filter_map(|link| Some(json!(text(&link).strip_prefix(name)?.strip_prefix(':')?)));
    let aliases = networks.iter().flat_map(|network| list(&network["aliases"])).chain(links);
    let aliases = aliases.chain(service.get("container_name").cloned()).map(|alias| text(&alias));
    let test = list(&service["healthcheck"]["test"]);
    let mut form = service.clone();
    for (key, value) in map(&json!({
        "image": service.get("image").unwrap_or(&json!(format!("{}-{name}", text(&project["name"])))),
        "environment": map(&service["environment"]).into_iter().filter(|(_, value)| !value.is_null()).collect::<Value>(),
        "group_add": list(&service["group_add"]),
        "healthcheck": match test.split_first() {
            _ if service["healthcheck"]["disable"] == true => json!([]),
            Some((kind, rest)) if kind == "CMD-SHELL" => json!([&[json!("/bin/sh"), json!("-c")], rest].concat()),
            other => json!(other.map(|(_, rest)| rest)),
        },
        "restart": service["restart"].as_str().and_then(|policy| policy.split(':').next()),
        "aliases": aliases.filter(|alias| alias != name).collect::<BTreeSet<_>>(),
        "address": networks.iter().find_map(|network| network.get("ipv4_address")),
        "replicas": service.get("scale").or(service["deploy"].get("replicas")).unwrap_or(&json!(1)),
        "mounts": mounts,
        "depends_on": map(&service["depends_on"]).into_iter().filter(|(name, _)| project["services"].get(name).is_some())
            .map(|(name, how)| (name, how["condition"].clone())).collect::<Value>(),
    })) {
        form[key] = value;
    }
    form
}
