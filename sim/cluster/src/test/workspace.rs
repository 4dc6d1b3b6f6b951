//! Asks cargo about the workspace of a test: its crates, and the sources of its binaries.

use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::SystemTime,
};

use cargo_metadata::{Dependency, DependencyKind, MetadataCommand, Package, Target};
use runs::sources::{self, Rule};

/// Cargo puts the outputs of a unit into `build/PACKAGE/HASH/out`.
const BUILD_DIRECTORY: &str = "build";
const OUTPUT_DIRECTORY: &str = "out";

/// The workspace of the cargo that runs this test.
#[derive(Debug)]
pub struct Workspace {
    /// The target directory, or `target` without a cargo.
    pub target: PathBuf,
    /// The names of its libraries and programs.
    pub crates: Vec<String>,
    root: PathBuf,
    packages: Vec<Package>,
}

impl Workspace {
    /// Asks cargo.
    pub fn read() -> Self {
        let ask = |cargo| MetadataCommand::new().cargo_path(cargo).no_deps().exec().ok();
        let Some(metadata) = std::env::var_os("CARGO").and_then(ask) else {
            return Self { target: "target".into(), crates: Vec::new(), root: PathBuf::new(), packages: Vec::new() };
        };
        let targets = metadata.packages.iter().flat_map(|package| &package.targets);
        let products = targets.filter(|target| target.is_lib() || target.is_rlib() || target.is_bin());
        let crates = BTreeSet::from_iter(products.map(|target| target.name.replace('-', "_"))).into_iter().collect();
        let (target, root) = (metadata.target_directory.into(), metadata.workspace_root.into());
        Self { target, crates, root, packages: metadata.packages }
    }

    /// Lists the sources of the running test beside `link`, so that later commands can refuse an outdated build.
    pub fn list_test_sources(&self, link: &Path) -> io::Result<()> {
        let manifest = std::env::var_os("CARGO_MANIFEST_DIR").map(|directory| Path::new(&directory).join("Cargo.toml"));
        let is_own = |member: &&Package| manifest.as_deref() == Some(member.manifest_path.as_std_path());
        let Some(package) = self.packages.iter().find(is_own) else { return Ok(()) };
        let (root, binary) = (&self.root, std::env::current_exe()?);
        let packages = self.local_packages(&package.name, true);
        let members = self.packages.iter().filter(|member| packages.contains(member.name.as_str()));
        let mut manifests = vec![root.join("Cargo.toml"), root.join("Cargo.lock")];
        manifests.extend(members.map(|member| PathBuf::from(&member.manifest_path)));

        // Cargo has just seen them, and not every change of theirs rebuilds the test.
        let checked = manifests.iter().chain([&binary]).filter_map(|path| sources::modified(path)).max();
        let build = binary.ancestors().find(|path| path.ends_with(BUILD_DIRECTORY)).unwrap_or(root);
        let all = [self.sources(&binary, build, &packages), manifests].concat();
        sources::write_list(link, &all, checked.unwrap_or(SystemTime::UNIX_EPOCH))
    }

    /// Lists the sources of a program beside `link`, which points to it. One from elsewhere may have none.
    pub fn list_program_sources(&self, link: &Path) -> io::Result<()> {
        let program = link.canonicalize()?;
        let of_cargo = sources::read_rules(&program.with_extension("d")).into_iter().take(1);
        let mut all: Vec<PathBuf> = of_cargo.flat_map(|rule| rule.sources).filter(|path| path.is_absolute()).collect();

        // Cargo writes that file only for the programs that its command line selects.
        let is_program = |target: &Target| target.is_bin() && program.ends_with(&target.name);
        if let Some(package) = self.packages.iter().find(|package| package.targets.iter().any(is_program)) {
            let packages = self.local_packages(&package.name, false);
            all.extend(self.sources(&program, &program.with_file_name(BUILD_DIRECTORY), &packages));
        }
        sources::write_list(link, &all, SystemTime::UNIX_EPOCH)
    }

    /// Returns a package and those that it depends on by a path. A test also has optional and development ones.
    fn local_packages<'a>(&'a self, package: &'a str, is_for_test: bool) -> BTreeSet<&'a str> {
        let (mut found, mut pending) = (BTreeSet::from([package]), vec![package]);
        while let Some(name) = pending.pop() {
            let is_linked = |dependency: &&Dependency| match dependency.kind {
                DependencyKind::Normal => is_for_test || !dependency.optional,
                kind => is_for_test && name == package && kind == DependencyKind::Development,
            };
            let members = self.packages.iter().filter(|member| member.name.as_str() == name);
            let dependencies = members.flat_map(|member| &member.dependencies).filter(is_linked);
            let names = dependencies.filter(|it| it.path.is_some()).map(|it| it.name.as_str());
            pending.extend(names.filter(|name| found.insert(name)));
        }
        found
    }

    /// Returns the files from which rustc has built `binary`, and the libraries of `packages`.
    fn sources(&self, binary: &Path, build: &Path, packages: &BTreeSet<&str>) -> Vec<PathBuf> {
        let identity = |path: &Path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
        let is_linked = |rule: &Rule| {
            rule.output.extension().is_some_and(|it| it == "rlib" || it == "so")
                || identity(&rule.output) == identity(binary)
        };
        let units = packages.iter().flat_map(|package| entries(&build.join(package)));
        let files = units.flat_map(|unit| entries(&unit.join(OUTPUT_DIRECTORY)));
        let rules = files
            .filter(|file| file.extension().is_some_and(|it| it == "d"))
            .flat_map(|file| sources::read_rules(&file));
        let all = rules.filter(is_linked).flat_map(|rule| rule.sources);
        let absolute: BTreeSet<PathBuf> = all.map(|source| self.root.join(source)).collect();
        // Generated files change with each build, also with one of another configuration.
        absolute.into_iter().filter(|source| !source.starts_with(build)).collect()
    }
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}
