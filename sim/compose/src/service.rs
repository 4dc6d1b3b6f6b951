//! Reads a service definition, and checks the references between the services of a file.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    path::Path,
    time::Duration,
};

use crate::{
    Context, EXTENSION, Error, Mount, NO_FILE, Node, Place, Value, Variables,
    keys::{Use, use_of},
    mounts, variables, words,
};

/// A service. A field that is `None` takes its value from the image.
#[derive(Clone, Debug)]
pub struct Service {
    /// Its name.
    pub name: String,
    /// Its keys as they are written, for the places of errors.
    pub written: Node,
    /// The name of its image.
    pub image: String,
    /// Whether Compose builds that image.
    pub is_built: bool,
    /// The program and its first arguments.
    pub entrypoint: Option<Vec<String>>,
    /// Further arguments.
    pub command: Option<Vec<String>>,
    /// Its variables, with those of `env_file`.
    pub environment: Variables,
    /// `USER` or `USER:GROUP`.
    pub user: Option<String>,
    /// Further groups of this user.
    pub groups: Vec<String>,
    /// The folder in which it begins.
    pub working_dir: Option<String>,
    /// The arguments of its health check. There are none if the check is switched off.
    pub healthcheck: Option<Vec<String>>,
    /// The services that it waits for.
    pub depends_on: BTreeMap<String, Condition>,
    /// `no`, `always`, `unless-stopped` or `on-failure`.
    pub restart: Option<String>,
    /// The signal that asks it to stop.
    pub stop_signal: Option<String>,
    /// The time that it then has to stop.
    pub stop_grace: Option<Duration>,
    /// Whether its standard input stays open. That of a terminal does, also without `stdin_open`.
    pub is_stdin_open: bool,
    /// The name that it sees for itself.
    pub hostname: Option<String>,
    /// Further names under which others reach it.
    pub aliases: BTreeSet<String>,
    /// Its fixed address.
    pub address: Option<Ipv4Addr>,
    /// Its volumes, bind mounts, secrets and configs.
    pub mounts: Vec<Mount>,
    /// The number of its containers.
    pub replicas: u64,
    networks: BTreeSet<String>,
    /// The services in `depends_on` that may be missing.
    optional: BTreeSet<String>,
}

/// The state of a service that another one waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// It has started.
    Started,
    /// Its health check has succeeded.
    Healthy,
    /// It has ended with the status 0.
    Completed,
}

impl Service {
    pub(crate) fn read(name: &str, node: &Node, context: &mut Context<'_>) -> Result<Self, Error> {
        check_keys(node, &mut context.ignored)?;
        let is_built = node.get("build").is_some();
        let image = node.text_of("image")?.filter(|image| !image.is_empty());
        let image = image.or_else(|| is_built.then(|| format!("{}-{name}", context.name)));
        let replicas = node.get("scale").or_else(|| node.get("deploy")?.get("replicas"));
        let number = |node: &Node| node.text()?.parse().map_err(|_| node.error("expected a number"));
        let has_terminal = node.flag("tty")? == Some(true);
        context.ignored.extend(has_terminal.then(|| "tty (it only keeps the input open)".to_owned()));
        let mut service = Self {
            name: name.to_owned(),
            written: node.clone(),
            image: image.ok_or_else(|| node.error(format!("the service `{name}` needs `image` or `build`")))?,
            is_built,
            entrypoint: node.get("entrypoint").map(arguments).transpose()?,
            command: node.get("command").map(arguments).transpose()?,
            environment: environment(node, context)?,
            user: node.text_of("user")?.filter(|user| !user.is_empty()),
            groups: node.get("group_add").map(Node::texts).transpose()?.unwrap_or_default(),
            working_dir: node.text_of("working_dir")?,
            healthcheck: node.get("healthcheck").map(healthcheck).transpose()?.flatten(),
            depends_on: BTreeMap::new(),
            restart: node.get("restart").map(restart).transpose()?,
            stop_signal: node.text_of("stop_signal")?,
            stop_grace: node.get("stop_grace_period").map(duration).transpose()?,
            is_stdin_open: node.flag("stdin_open")? == Some(true) || has_terminal,
            hostname: node.text_of("hostname")?.filter(|name| !name.is_empty()),
            aliases: node.text_of("container_name")?.into_iter().collect(),
            address: None,
            mounts: mounts::read(node, context)?,
            replicas: replicas.map_or(Ok(1), number)?,
            networks: BTreeSet::new(),
            optional: BTreeSet::new(),
        };
        if let (Some(host), Some(domain)) = (&service.hostname, node.text_of("domainname")?) {
            service.aliases.insert(format!("{host}.{domain}"));
        }
        service.read_dependencies(node)?;
        service.read_networks(node, context)?;
        Ok(service)
    }

    /// The value of [`EXTENSION`].
    pub fn extension(&self) -> Option<&Node> {
        self.written.get(EXTENSION)
    }

    /// The place of one of its keys, or else its own.
    pub fn place(&self, key: &str) -> &Place {
        &self.written.get(key).unwrap_or(&self.written).place
    }

    fn read_dependencies(&mut self, service: &Node) -> Result<(), Error> {
        self.depends_on.extend(self.links()?.into_iter().map(|(name, _)| (name, Condition::Started)));
        for (name, node) in named(service.get("depends_on"))? {
            let condition = match node.text_of("condition")?.as_deref() {
                None | Some("service_started") => Condition::Started,
                Some("service_healthy") => Condition::Healthy,
                Some("service_completed_successfully") => Condition::Completed,
                Some(_) => {
                    let known = "`service_started`, `service_healthy` or `service_completed_successfully`";
                    return Err(node.error(format!("the condition must be {known}")));
                }
            };
            self.optional.extend((node.flag("required")? == Some(false)).then(|| name.to_owned()));
            self.depends_on.insert(name.to_owned(), condition);
        }
        Ok(())
    }

    fn read_networks(&mut self, service: &Node, context: &mut Context<'_>) -> Result<(), Error> {
        match service.get("network_mode") {
            Some(mode) if mode.text()?.is_empty() => {}
            Some(mode) if ["bridge", "default", "none"].contains(&mode.text()?) => {
                context.ignored.insert("network_mode".to_owned());
            }
            Some(mode) => {
                let remedy = "remove the key, and let programs reach each other by the names of their services";
                return Err(mode.error(format!("each machine has a network address of its own; {remedy}")));
            }
            None => {}
        }
        for (name, node) in named(service.get("networks"))? {
            if name != "default" {
                mounts::declared("networks", name, node, context)?;
            }
            self.networks.insert(name.to_owned());
            self.aliases.extend(node.get("aliases").map(Node::texts).transpose()?.unwrap_or_default());
            if let Some(node) = node.get("ipv6_address") {
                return Err(node.error("a fixed address must be one of IPv4; use `ipv4_address`, or a name"));
            }
            if let Some(node) = node.get("ipv4_address") {
                let address = node.text()?.parse().map_err(|_| node.error("expected an address such as 10.5.0.2"))?;
                if self.address.replace(address).is_some() {
                    return Err(node.error("a machine has one address; remove all others"));
                }
            }
        }
        if self.networks.is_empty() {
            self.networks.insert("default".to_owned());
        }
        Ok(())
    }

    /// The services in `links`, each with the name that this one uses for it.
    fn links(&self) -> Result<Vec<(String, String)>, Error> {
        let links = self.written.get("links").map(Node::texts).transpose()?.unwrap_or_default();
        let split = |link: &String| {
            link.split_once(':').map_or((link.clone(), link.clone()), |(name, alias)| (name.into(), alias.into()))
        };
        Ok(links.iter().map(split).collect())
    }
}

fn check_keys(service: &Node, ignored: &mut BTreeSet<String>) -> Result<(), Error> {
    for (key, node) in service.map()? {
        match use_of(key) {
            Some(Use::Read) => {}
            Some(Use::Ignored) => drop(ignored.insert(key.clone())),
            Some(Use::Refused(remedy)) => return Err(node.error(format!("`{key}` is not supported; {remedy}"))),
            None => return Err(node.error(format!("unknown key `{key}`; keys of Reenact stand under `{EXTENSION}`"))),
        }
    }
    for (key, read) in [("deploy", &["replicas"][..]), ("healthcheck", &["test", "disable"])] {
        let inner = service.get(key).map(Node::map).transpose()?.into_iter().flat_map(BTreeMap::keys);
        ignored.extend(inner.filter(|inner| !read.contains(&&inner[..])).map(|inner| format!("{key}.{inner}")));
    }
    Ok(())
}

/// The entries of a map, or the names in a list.
fn named(node: Option<&Node>) -> Result<Vec<(&str, &Node)>, Error> {
    match node {
        None => Ok(Vec::new()),
        Some(Node { value: Value::Map(map), .. }) => Ok(map.iter().map(|(name, node)| (&name[..], node)).collect()),
        Some(list) => list.items()?.iter().map(|item| Ok((item.text()?, item))).collect(),
    }
}

/// The entries of a map, or the items of a list, split at the first of some characters.
fn pairs<'a>(node: Option<&'a Node>, between: &[char]) -> Result<Vec<(&'a str, Option<&'a str>)>, Error> {
    let is_map = node.is_some_and(|node| matches!(node.value, Value::Map(_)));
    let pair = |(name, node): (&'a str, &'a Node)| match (is_map, &node.value) {
        (true, Value::Null) => Ok((name, None)),
        (true, _) => Ok((name, Some(node.text()?))),
        (false, _) => Ok(name.split_once(between).map_or((name, None), |(name, value)| (name, Some(value)))),
    };
    named(node)?.into_iter().map(pair).collect()
}

fn arguments(node: &Node) -> Result<Vec<String>, Error> {
    match &node.value {
        Value::List(_) => node.texts(),
        _ => words::split(node.text()?).map_err(|problem| node.error(format!("cannot split the command: {problem}"))),
    }
}

fn environment(service: &Node, context: &mut Context<'_>) -> Result<Variables, Error> {
    let written = pairs(service.get("environment"), &['='])?;
    let mut all = Variables::new();
    let mut shown = Variables::new();
    if let Some(files) = service.get("env_file") {
        let mut outer: Variables =
            written.iter().filter_map(|(name, value)| Some(((*name).into(), (*value)?.into()))).collect();
        outer.extend(context.variables.clone());
        for item in files.items()? {
            if let Some(format) = item.get("format") {
                return Err(format.error("`format` is not supported; put values with `$` in single quotes"));
            }
            let path = context.folder.join(context.path(item.get("path").unwrap_or(item).text()?));
            if path.is_file() {
                let before = all.clone();
                variables::read_file(&path, &outer, &mut all, &mut context.unset)?;
                let new = all.iter().filter(|(name, value)| before.get(*name) != Some(value));
                shown.extend(new.map(|(name, value)| (name.clone(), context.sources.of_file(name, value, &path))));
            } else if item.flag("required")? != Some(false) && path != Path::new(NO_FILE) {
                return Err(item.error(format!("there is no file {}; create it, or correct its path", path.display())));
            }
        }
    }
    for (name, value) in written {
        match value.map(str::to_owned).or_else(|| context.shown.get(name).cloned()) {
            Some(value) => shown.insert(name.to_owned(), value),
            None => shown.remove(name),
        };
    }
    Ok(shown)
}

fn healthcheck(node: &Node) -> Result<Option<Vec<String>>, Error> {
    let shell = |text: String| Ok(Some(vec!["/bin/sh".to_owned(), "-c".to_owned(), text]));
    let test = match node.get("test") {
        _ if node.flag("disable")? == Some(true) => return Ok(Some(Vec::new())),
        None => return Ok(None),
        Some(test @ Node { value: Value::List(_), .. }) => test,
        Some(test) => return shell(test.text()?.to_owned()),
    };
    match test.texts()?.split_first() {
        None => Ok(None),
        Some((kind, _)) if kind == "NONE" => Ok(Some(Vec::new())),
        Some((kind, rest)) if kind == "CMD" => Ok(Some(rest.to_vec())),
        Some((kind, rest)) if kind == "CMD-SHELL" => {
            Ok(Some(["/bin/sh", "-c"].map(str::to_owned).into_iter().chain(rest.iter().cloned()).collect()))
        }
        Some(_) => Err(test.error("the list must begin with `CMD`, `CMD-SHELL` or `NONE`")),
    }
}

fn restart(node: &Node) -> Result<String, Error> {
    match node.text()?.split(':').next().unwrap_or_default() {
        policy @ ("no" | "always" | "unless-stopped" | "on-failure") => Ok(policy.to_owned()),
        "" | "false" => Ok("no".to_owned()),
        _ => Err(node.error("expected `no`, `always`, `unless-stopped` or `on-failure`")),
    }
}

/// Reads a duration as Go writes it: numbers with units, such as `1m30s`. Compose adds days and weeks.
fn duration(node: &Node) -> Result<Duration, Error> {
    const UNIT_SECONDS: [(&str, f64); 9] = [
        ("ns", 1e-9),
        ("us", 1e-6),
        ("µs", 1e-6),
        ("ms", 1e-3),
        ("s", 1.),
        ("m", 60.),
        ("h", 3600.),
        ("d", 86_400.),
        ("w", 604_800.),
    ];
    let text = node.text()?;
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let numbers: Vec<&str> = text.split(|c| !is_numeric(c)).filter(|number| !number.is_empty()).collect();
    let units: Vec<&str> = text.split(is_numeric).filter(|unit| !unit.is_empty()).collect();
    let part = |(number, unit): (&&str, &&str)| {
        Some(number.parse::<f64>().ok()? * UNIT_SECONDS.iter().find(|(name, _)| name == unit)?.1)
    };
    let is_well_formed = text == "0" || text.starts_with(is_numeric) && numbers.len() == units.len();
    let seconds = numbers.iter().zip(&units).map(part).sum::<Option<f64>>().filter(|_| is_well_formed);
    let time = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    time.ok_or_else(|| node.error("expected a duration such as `1m30s`"))
}

/// Checks what services say about each other. All machines know the same names, so a name that one service has for
/// another becomes an alias of that one.
pub fn connect(services: &mut [Service], ignored: &mut BTreeSet<String>) -> Result<(), Error> {
    let names: BTreeSet<String> = services.iter().map(|service| service.name.clone()).collect();
    let absent: BTreeSet<String> = services.iter().filter(|it| it.replicas == 0).map(|it| it.name.clone()).collect();
    let mut by_name = Vec::new();
    let mut by_address = Vec::new();
    for service in services.iter_mut() {
        service.depends_on.retain(|name, _| names.contains(name) || !service.optional.contains(name));
        if let Some(name) = service.depends_on.keys().find(|name| !names.contains(*name)) {
            let problem = format!("no service `{name}` starts; correct the name, or its `profiles`");
            return Err(service.place("depends_on").error(problem));
        }
        service.depends_on.retain(|name, _| !absent.contains(name));
        by_name.extend(service.links()?);
        for (name, address) in pairs(service.written.get("extra_hosts"), &['=', ':'])? {
            by_address.push((address.and_then(|address| address.parse::<Ipv4Addr>().ok()), name.to_owned()));
        }
    }
    for service in services.iter_mut() {
        service
            .aliases
            .extend(by_name.iter().filter(|(name, _)| *name == service.name).map(|(_, alias)| alias.clone()));
        let own = by_address.extract_if(.., |(address, _)| address.is_some() && *address == service.address);
        service.aliases.extend(own.map(|(_, name)| name));
        service.aliases.remove(&service.name);
    }
    ignored.extend((!by_address.is_empty()).then(|| "extra_hosts".to_owned()));
    if services.iter().any(|service| service.networks != services[0].networks) {
        ignored.insert("networks (all machines reach each other)".to_owned());
    }
    Ok(())
}
