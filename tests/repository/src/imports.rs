//! Imports of modules run one way. Only a module and its own children may need each other; a circle beyond
//! that would be one large module in many files. The core has no such circle, the other crates have only
//! small ones.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::path::Path;

use crate::files::root;

/// Maximum number of files in an import cycle.
const CIRCLE_MAX: usize = 2;

/// What each module imports of the others. Modules are named by their paths, `membership::table`
/// for instance.
#[derive(Debug, Default)]
struct Imports(BTreeMap<String, BTreeSet<String>>);

#[test]
fn no_crate_has_a_large_circle_of_imports() {
    let workspace = root();
    let manifest = fs::read_to_string(workspace.join("Cargo.toml")).unwrap();
    let members = manifest.split("members = [").nth(1).unwrap().split(']').next().unwrap();
    let mut large = Vec::new();
    for name in members.split('"').skip(1).step_by(2) {
        let mut imports = Imports::read(&workspace.join(name));
        imports.leave_out_parents();
        let circles = imports.circles().into_iter().filter(|circle| circle.len() > CIRCLE_MAX);
        large.extend(circles.map(|circle| format!("in {name}: {circle:?}")));
    }
    assert!(large.is_empty(), "these need each other: {large:#?}");
}

/// A circle that passes through a parent module escapes the test above.
#[test]
fn no_part_of_the_experiment_needs_the_module_that_runs_it() {
    let imports = Imports::read(&root().join("lab/experiment"));
    assert!(imports.way("experiment", "report").is_some());
    assert_eq!(imports.way("experiment", "experiment"), None);
}

#[test]
fn a_circle_of_imports_is_one_module_with_its_children() {
    let imports = Imports::of_the_core();
    for module in imports.0.keys() {
        let is_back = |other: &&String| imports.way(other, module).is_some();
        let circle: Vec<&String> = imports
            .0
            .keys()
            .filter(|other| imports.way(module, other).is_some())
            .filter(is_back)
            .collect();
        let top = circle.iter().min_by_key(|other| other.len());
        if let Some(stranger) = circle.iter().find(|other| !is_within(other, top.unwrap())) {
            let (there, back) = (imports.way(module, stranger), imports.way(stranger, module));
            panic!("{module} and {stranger} need each other: {there:?}, {back:?}");
        }
    }
}

#[test]
fn siblings_do_not_need_each_other() {
    let mut imports = Imports::of_the_core();
    imports.leave_out_parents();
    for module in imports.0.keys() {
        assert_eq!(imports.way(module, module), None, "{module} needs itself");
    }
}

#[test]
fn imports_are_found_where_their_names_come_from() {
    let imports = Imports::of_the_core();
    let of_table = &imports.0["membership::table"];
    let reexported = ("crate::wire::message::NodeAddr", "wire::message::statement");
    for (name, home) in [reexported, ("crate::time::Instant", "time")] {
        assert!(of_table.contains(home), "{name} is of {home}: {of_table:?}");
    }
}

fn is_within(module: &str, parent: &str) -> bool {
    module.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

impl Imports {
    fn of_the_core() -> Self {
        Self::read(&root().join("core"))
    }

    fn read(crate_folder: &Path) -> Self {
        let mut sources = BTreeMap::new();
        read_sources(&crate_folder.join("src"), "", &mut sources);
        let mut names = BTreeMap::new();
        let mut paths = Vec::new();
        for (module, source) in &sources {
            for (path, is_public) in paths_in(source) {
                let Some(path) = absolute(&path, module, &sources) else { continue };
                if is_public && let Some((_, name)) = path.rsplit_once("::") {
                    names.insert(join(module, name), path.clone());
                }
                paths.push((module, path));
            }
        }
        let mut imports = Self::default();
        for (module, path) in paths {
            let home = home_of(path, &names, &sources);
            let others = imports.0.entry(module.clone()).or_default();
            others.extend(home.filter(|home| home != module));
        }
        // The crate's root names everything for others, and nothing in here asks it.
        imports.0.remove("");
        imports
    }

    fn leave_out_parents(&mut self) {
        for (module, others) in &mut self.0 {
            others.retain(|other| !is_within(module, other) && !is_within(other, module));
        }
    }

    /// All that a module needs, directly or not.
    fn needs<'a>(&'a self, module: &'a str) -> BTreeSet<&'a String> {
        let mut needed = BTreeSet::new();
        let mut new = vec![module];
        while let Some(module) = new.pop() {
            let others = self.0.get(module).into_iter().flatten();
            new.extend(others.filter(|other| needed.insert(*other)).map(String::as_str));
        }
        needed
    }

    /// The modules that need each other.
    fn circles(&self) -> BTreeSet<BTreeSet<&String>> {
        let needs: BTreeMap<_, _> =
            self.0.keys().map(|module| (module, self.needs(module))).collect();
        let in_circle = needs.iter().filter(|(module, needed)| needed.contains(*module));
        let circles = in_circle.map(|(module, needed)| {
            let is_back = |other: &&&String| needs.get(**other).is_some_and(|n| n.contains(module));
            needed.iter().filter(is_back).copied().collect()
        });
        circles.collect()
    }

    /// The shortest path from one module to another, of one import at least.
    fn way(&self, from: &str, to: &str) -> Option<Vec<&str>> {
        let mut ways = VecDeque::from([vec![self.0.get_key_value(from)?.0.as_str()]]);
        let mut seen = BTreeSet::new();
        while let Some(way) = ways.pop_front() {
            for next in self.0.get(*way.last()?).into_iter().flatten() {
                let longer = [&way[..], &[next]].concat();
                if next == to {
                    return Some(longer);
                }
                if seen.insert(next) {
                    ways.push_back(longer);
                }
            }
        }
        None
    }
}

/// Reads the sources of a folder by module, without comments and tests.
fn read_sources(folder: &Path, module: &str, sources: &mut BTreeMap<String, String>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        if path.is_dir() {
            read_sources(&path, &join(module, name), sources);
            continue;
        }
        let module =
            if ["lib", "mod"].contains(&name) { module.into() } else { join(module, name) };
        let text = fs::read_to_string(&path).unwrap();
        let text = text.replace("pub(crate) mod tests", "mod tests");
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let lines = code.lines().map(|line| line.split("//").next().unwrap());
        sources.insert(module, lines.collect::<Vec<_>>().join("\n"));
    }
}

/// All paths that a source names, and whether it makes them public under its own name.
fn paths_in(source: &str) -> Vec<(String, bool)> {
    let mut paths = Vec::new();
    for statement in source.split(';') {
        let Some((before, tree)) = statement.rsplit_once("use ") else { continue };
        let visibility = before.rsplit('\n').next().unwrap().trim();
        // A message to a human may begin a line with the same word.
        let is_import = !tree.contains('"');
        if is_import && ["", "pub", "pub(crate)", "pub(super)"].contains(&visibility) {
            let tree: String = tree.split_whitespace().collect();
            let is_public = !visibility.is_empty();
            paths.extend(branches(&tree).into_iter().map(|path| (path, is_public)));
        }
    }
    for start in ["crate::", "super::"] {
        let is_first = |at: usize| !source[..at].ends_with([':', '_']);
        for (at, _) in source.match_indices(start).filter(|&(at, _)| is_first(at)) {
            let is_end = |c: char| !c.is_alphanumeric() && !"_:".contains(c);
            let path = source[at..].split(is_end).next().unwrap();
            paths.push((path.trim_end_matches(':').into(), false));
        }
    }
    paths
}

/// `a::{b, c::{d, e}}` as `a::b`, `a::c::d` and `a::c::e`.
fn branches(tree: &str) -> Vec<String> {
    let Some((stem, rest)) = tree.split_once('{') else { return vec![tree.into()] };
    let inner = rest.strip_suffix('}').unwrap();
    let mut depth = 0;
    let parts = inner.split(|c| {
        depth += i32::from(c == '{') - i32::from(c == '}');
        c == ',' && depth == 0
    });
    let parts = parts.filter(|part| !part.is_empty());
    parts.flat_map(branches).map(|branch| format!("{stem}{branch}")).collect()
}

/// A path from the crate's root; `None` for that of another crate.
fn absolute(path: &str, module: &str, sources: &BTreeMap<String, String>) -> Option<String> {
    let (first, rest) = path.split_once("::")?;
    match first {
        "crate" => Some(rest.into()),
        "self" => Some(join(module, rest)),
        "super" => {
            let parent = module.rsplit_once("::").map_or("", |(parent, _)| parent);
            Some(absolute(rest, parent, sources).unwrap_or_else(|| join(parent, rest)))
        }
        _ => sources.contains_key(&join(module, first)).then(|| join(module, path)),
    }
}

/// The module that a path leads to, by way of those that only pass its name on.
fn home_of(
    mut path: String,
    names: &BTreeMap<String, String>,
    sources: &BTreeMap<String, String>,
) -> Option<String> {
    while let Some(further) = names.get(&path).filter(|&further| *further != path) {
        path.clone_from(further);
    }
    while !sources.contains_key(&path) {
        path.truncate(path.rfind("::")?);
    }
    Some(path)
}

fn join(module: &str, name: &str) -> String {
    if module.is_empty() { name.into() } else { format!("{module}::{name}") }
}
