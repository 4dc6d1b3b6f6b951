//! Generates random compose projects that combine `extends`, `include`, override files, tags and env files.
//!
//! All files pick from the same few names, targets and variables, so that they often override each other. Each value
//! contains a unique number, which shows which file won.

use std::{fs, path::Path};

use seeds::{Seed, Stream};

/// The services that all others may depend on. They depend on nothing, so there is no circle.
const NEEDED: [&str; 2] = ["db", "cache"];

/// The volume that Reenact refuses on purpose, unless a later file replaces its mount.
pub const REFUSED_VOLUME: &str = "nfs";

const VARIABLES: [&str; 3] = ["A", "B", "C"];

const TARGETS: [&str; 3] = ["/a", "/b", "/c"];

#[rustfmt::skip]
const KEYS: [&str; 21] = [
    "command", "entrypoint", "environment", "environment", "environment", "env_file", "env_file", "volumes", "volumes",
    "depends_on", "depends_on", "networks", "healthcheck", "secrets", "configs", "tmpfs", "user", "restart", "deploy",
    "links", "profiles",
];

/// Writes the project of a seed into a folder. Its first file is `compose.yaml`.
pub fn write(seed: u64, folder: &Path) {
    let mut writer = Writer { random: Seed::new(seed).split("projects").stream(), top: folder, count: 0, shared: None };
    let mut variables = writer.variables();
    let mut services = writer.file("compose.yaml", "", &[], 0);
    match writer.random.below(6) {
        0 => {}
        1 => {
            services = writer.file("more/second.yaml", "", &services, 0);
            writer.file("third.yaml", "", &services, 0);
            let separator = writer.pick(&[":", ","]);
            let files = ["compose.yaml", "more/second.yaml", "third.yaml"].join(separator);
            variables += &format!("COMPOSE_PATH_SEPARATOR={separator}\nCOMPOSE_FILE={files}\n");
        }
        _ => drop(writer.file("compose.override.yaml", "", &services, 0)),
    }
    variables += writer.pick(&["", "COMPOSE_PROFILES=p\n"]);
    writer.save(".env", &variables);
}

/// Whether a service would hide a tag of an anchor, or meet the anchor with a tag that is hidden itself. Reenact
/// differs from Compose in both cases.
fn hides_tag(own: &[String], is_replaced: bool, of_anchor: &[String]) -> bool {
    let is_hidden = |line: &String| own.iter().any(|own| own.split(':').next() == line.split(':').next());
    is_replaced && own.iter().chain(of_anchor).any(|line| line.contains('!'))
        || of_anchor.iter().any(|line| line.contains('!') && is_hidden(line))
}

struct Writer<'a> {
    random: Stream,
    top: &'a Path,
    /// The numbers that are used.
    count: u64,
    /// The services of the file that several others include, once it exists.
    shared: Option<Vec<String>>,
}

impl Writer<'_> {
    /// Writes a file of the project in `folder`. `earlier` has the services of the files that it changes. Returns
    /// those and its own.
    fn file(&mut self, name: &str, folder: &str, earlier: &[String], depth: usize) -> Vec<String> {
        if !earlier.is_empty() && self.random.ratio(1, 15) {
            self.save(name, "# Nothing changes.\n");
            return earlier.to_vec();
        }
        let mut text = self.document(folder, earlier, depth);
        if self.random.ratio(1, 15) {
            let second = self.document(folder, &text.1, depth);
            text = (format!("{}---\n{}", text.0, second.0), second.1);
        }
        self.save(name, &text.0);
        text.1
    }

    fn document(&mut self, folder: &str, earlier: &[String], depth: usize) -> (String, Vec<String>) {
        let is_first = earlier.is_empty() && depth == 0;
        let (mut includes, mut bases) = (Vec::new(), Vec::new());
        while depth < 2 && includes.len() < 2 && self.random.ratio(if earlier.is_empty() { 3 } else { 1 }, 6) {
            let (item, services) = self.include(folder, depth + 1);
            includes.push(item);
            bases.extend(services);
        }
        let common = self.keys(folder);
        let anchor = format!("{}: &common {{{}}}", self.word("x-common"), common.join(", "));
        let mut text = format!("{anchor}\ninclude: [{}]\nservices:\n", includes.join(", "));
        let mut all = [earlier, &bases].concat();
        all.sort();
        all.dedup();
        let mut changed = all.clone();
        changed.retain(|_| self.random.ratio(1, 2));
        let new = (0..self.random.range(1..=2)).map(|_| self.word("s")).collect::<Vec<_>>();
        bases.retain(|name| !changed.contains(name));
        for name in changed.iter().chain(&new) {
            let (mut keys, is_replaced) = (self.keys(folder), !new.contains(name) && self.random.ratio(1, 15));
            keys.extend(new.contains(name).then(|| format!("image: \"{}-${{A:-none}}\"", self.word("image"))));
            let has_anchor = self.random.ratio(1, 5) && !hides_tag(&keys, is_replaced, &common);
            keys.extend(has_anchor.then(|| "<<: *common".to_owned()));
            keys.extend(self.extends(folder, &bases));
            keys.extend(is_replaced.then(|| "image: replaced".to_owned()));
            text += &format!("  {name}: {}{{{}}}\n", if is_replaced { "!override " } else { "" }, keys.join(", "));
            bases.push(name.clone());
        }
        if is_first {
            text.extend(NEEDED.map(|name| format!("  {name}: {{image: {name}}}\n")));
            text += "networks: {front: , back: }\n";
            text += &format!("volumes: {{data: , {REFUSED_VOLUME}: {{driver_opts: {{type: nfs, device: ':/a'}}}}}}\n");
        }
        for table in ["secrets", "configs"] {
            let mut entries = Vec::new();
            for name in ["key", "token"] {
                let (file, tag) = (self.word("./file"), self.pick(&["", "", "!override "]));
                entries.extend((is_first || self.random.ratio(1, 3)).then(|| format!("{name}: {tag}{{file: {file}}}")));
            }
            text += &format!("{table}: {{{}}}\n", entries.join(", "));
        }
        all.extend(new);
        (text, all)
    }

    /// Writes a project. Returns the item that includes it from `outer`, and its services.
    fn include(&mut self, outer: &str, depth: usize) -> (String, Vec<String>) {
        if self.random.ratio(1, 3) {
            if self.shared.is_none() {
                let variables = self.variables();
                self.save("shared/.env", &variables);
                self.shared = Some(self.file("shared/compose.yaml", "shared/", &[], 2));
            }
            let way = "../".repeat(outer.matches('/').count());
            return (format!("{way}shared/compose.yaml"), self.shared.clone().unwrap_or_default());
        }
        let name = self.word("part");
        let has_own_directory = depth == 1 && self.random.ratio(1, 6);
        let folder = format!("{outer}{name}/{}", if has_own_directory { "inner/" } else { "" });
        for file in [".env", "other.env"] {
            let variables = self.variables();
            self.save(&format!("{folder}{file}"), &variables);
        }
        let mut services = self.file(&format!("{outer}{name}/compose.yaml"), &folder, &[], depth);
        let mut paths = format!("{name}/compose.yaml");
        if self.random.ratio(1, 4) {
            services = self.file(&format!("{outer}{name}/later.yaml"), &folder, &services, depth);
            paths = format!("[{paths}, {name}/later.yaml]");
        }
        let options = match self.random.below(6) {
            _ if has_own_directory => format!(", project_directory: {name}/inner"),
            0 => ", env_file: /dev/null".to_owned(),
            1 if depth == 1 => format!(", env_file: [{name}/.env, {name}/other.env]"),
            _ => String::new(),
        };
        (format!("{{path: {paths}{options}}}"), services)
    }

    /// The key `extends`, with one of `bases` or with a service of a further file.
    fn extends(&mut self, folder: &str, bases: &[String]) -> Option<String> {
        match self.random.below(5) {
            0 | 1 => Some(format!("extends: {}", self.random.pick(bases)?)),
            2 => {
                let name = self.word("bases");
                let own = format!("{folder}{name}/");
                let (first, mut second) = (self.keys(&own), self.keys(&own));
                second.extend(self.extends(&own, &["first".to_owned()]));
                let text =
                    format!("services:\n  first: {{{}}}\n  second: {{{}}}\n", first.join(", "), second.join(", "));
                self.save(&format!("{own}base.yaml"), &text);
                Some(format!("extends: {{file: {name}/base.yaml, service: second}}"))
            }
            _ => None,
        }
    }

    /// Some keys of a service, with their values.
    fn keys(&mut self, folder: &str) -> Vec<String> {
        let mut keys: Vec<_> = (0..self.random.range(1..=6)).map(|_| self.pick(&KEYS)).collect();
        keys.sort_unstable();
        keys.dedup();
        let line = |key| format!("{key}: {}{}", self.tag(), self.value(key, folder));
        keys.into_iter().map(line).collect()
    }

    fn value(&mut self, key: &str, folder: &str) -> String {
        let (word, is_short) = (self.word("w"), self.random.ratio(1, 2));
        match key {
            "command" | "entrypoint" if is_short => format!("\"run {word} '$B'\""),
            "command" | "entrypoint" => format!("[run, {word}, \"${{C-unset}}\"]"),
            "environment" if is_short => self.list(&VARIABLES, |own, name| match own.random.below(3) {
                0 => name.to_owned(),
                _ => format!("\"{name}={word}${}\"", own.pick(&VARIABLES)),
            }),
            "environment" => self.map(&VARIABLES, |own| own.pick(&["null", "\"$A\"", &word, &word]).to_owned()),
            "env_file" if self.random.ratio(1, 4) => self.env_file(folder, "one.env"),
            "env_file" => self.list(&["one.env", "two.env", "absent.env"], |own, name| match name {
                "absent.env" if own.random.ratio(1, 12) => name.to_owned(),
                "absent.env" => format!("{{path: {name}, required: false}}"),
                _ => own.env_file(folder, name),
            }),
            "volumes" => self.list(&TARGETS, Self::volume),
            "depends_on" | "links" if is_short || key == "links" => self.list(&NEEDED, |_, name| name.to_owned()),
            "depends_on" => self.map(&NEEDED, |own| {
                let condition = own.pick(&["started", "healthy", "completed_successfully"]);
                format!("{{condition: service_{condition}{}}}", own.pick(&["", ", required: false"]))
            }),
            "networks" if is_short => self.list(&["front", "back"], |_, name| name.to_owned()),
            "networks" => self.map(&["front", "back"], |own| format!("{{aliases: {}[{word}]}}", own.tag())),
            "healthcheck" if is_short => format!("{{test: {}{word}}}", self.tag()),
            "healthcheck" => {
                let test = format!("{{test: [CMD, {word}]}}");
                self.pick(&[&test, "{disable: true}", "{disable: false}", "{interval: 1s}"]).to_owned()
            }
            "secrets" | "configs" if is_short => self.list(&["key", "token"], |_, name| name.to_owned()),
            "secrets" | "configs" => format!("[{{source: {}, target: /{key}}}]", self.pick(&["key", "token"])),
            "tmpfs" if is_short => format!("/{word}"),
            "tmpfs" => format!("[/{word}]"),
            "restart" => self.pick(&["always", "'no'", "'on-failure:3'"]).to_owned(),
            "deploy" => format!("{{replicas: {}}}", self.random.range(1..=3)),
            "profiles" => self.pick(&["[p]", "[q]", "[]"]).to_owned(),
            _ => word,
        }
    }

    fn volume(&mut self, target: &str) -> String {
        let path = self.word("dir");
        match self.random.below(40) {
            0 if self.random.ratio(1, 2) => format!("\"{REFUSED_VOLUME}:{target}\""),
            0..6 => target.to_owned(),
            6..12 => format!("\"data:{target}\""),
            12..18 => format!("{{type: bind, source: {path}, target: {target}}}"),
            18..24 => format!("\"../{path}:{target}/:ro\""),
            24..27 => format!("\"/srv/{path}:{target}\""),
            _ => format!("\"./{path}:{target}\""),
        }
    }

    /// Writes a file of variables, and returns one of the ways to name it.
    fn env_file(&mut self, folder: &str, name: &str) -> String {
        let variables = self.variables();
        self.save(&format!("{folder}{name}"), &variables);
        format!("{}{name}", self.pick(&["", "", "./"]))
    }

    /// The text of a file of variables.
    fn variables(&mut self) -> String {
        let line = |name| match self.random.below(6) {
            0 | 1 => format!("{name}={}\n", self.word("v")),
            2 => format!("{name}=\"{}${{{}}}\"\n", self.word("v"), self.pick(&VARIABLES)),
            _ => String::new(),
        };
        VARIABLES.map(line).concat()
    }

    /// A list with items for some of these names.
    fn list(&mut self, names: &[&str], mut item: impl FnMut(&mut Self, &str) -> String) -> String {
        let names = self.some(names);
        let item = |name| format!("{}{}", if self.random.ratio(1, 20) { "!reset " } else { "" }, item(self, name));
        format!("[{}]", names.into_iter().map(item).collect::<Vec<_>>().join(", "))
    }

    /// A map with values for some of these names.
    fn map(&mut self, names: &[&str], mut value: impl FnMut(&mut Self) -> String) -> String {
        let names = self.some(names);
        let entry = |name| match value(self) {
            value if value == "null" => format!("{name}: {}null", self.pick(&["", "!reset "])),
            value => format!("{name}: {}{value}", self.tag()),
        };
        format!("{{{}}}", names.into_iter().map(entry).collect::<Vec<_>>().join(", "))
    }

    fn some<'n>(&mut self, names: &[&'n str]) -> Vec<&'n str> {
        let mut names = names.to_vec();
        self.random.shuffle(&mut names);
        names.truncate(self.random.range(1..=names.len() as u64) as usize);
        names
    }

    fn tag(&mut self) -> &'static str {
        match self.random.below(12) {
            0 => "!reset ",
            1 => "!override ",
            _ => "",
        }
    }

    fn pick<'n>(&mut self, all: &[&'n str]) -> &'n str {
        self.random.pick(all).expect("there is a choice")
    }

    fn word(&mut self, stem: &str) -> String {
        self.count += 1;
        format!("{stem}{}", self.count)
    }

    fn save(&self, name: &str, text: &str) {
        let path = self.top.join(name);
        fs::create_dir_all(path.with_file_name(""))
            .and_then(|()| fs::write(path, text))
            .expect("the folder is writable");
    }
}
