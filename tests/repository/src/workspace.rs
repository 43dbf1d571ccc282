//! What the repository says about itself holds: links lead somewhere, the commands that a newcomer
//! copies are tried, and every file of tests is in some program.

use std::fs;
use std::path::Path;

use crate::files::{files, read, root};

fn pages() -> Vec<String> {
    files().into_iter().filter(|file| file.ends_with(".md")).collect()
}

/// The lines of a page outside of its blocks of code, or those inside.
fn lines(page: &str, of_code: bool) -> Vec<&str> {
    let mut in_code = false;
    let mut lines = Vec::new();
    for line in page.lines() {
        if line.trim_start().starts_with("```") {
            in_code = !in_code;
        } else if in_code == of_code {
            lines.push(line);
        }
    }
    lines
}

/// Where the links of a page lead, but for those to other hosts.
fn links(page: &str) -> Vec<String> {
    let prose = lines(page, false).join("\n");
    let prose: String = prose.split('`').step_by(2).collect();
    let inline = prose.split("](").skip(1).filter_map(|rest| rest.split([')', ' ']).next());
    let named = prose.lines().filter(|line| line.starts_with('['));
    let named = named.filter_map(|line| Some(line.split_once("]: ")?.1));
    let links = inline.chain(named).filter(|link| !link.contains("://"));
    links.map(str::to_owned).collect()
}

/// The names that GitHub gives to the headings of a page.
fn anchors(page: &str) -> Vec<String> {
    let mut anchors: Vec<String> = Vec::new();
    for line in lines(page, false).into_iter().filter(|line| line.starts_with('#')) {
        let text = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        let is_kept = |c: &char| c.is_alphanumeric() || "-_".contains(*c);
        let anchor: String = text.chars().filter(is_kept).collect();
        let before = anchors.iter().filter(|other| **other == anchor).count();
        anchors.push(if before == 0 { anchor } else { format!("{anchor}-{before}") });
    }
    anchors
}

/// Whether a link leads somewhere, from the file that has it.
fn is_there(from: &str, link: &str) -> bool {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let folder = Path::new(from).parent().unwrap();
    let target = if path.is_empty() { root().join(from) } else { root().join(folder).join(path) };
    let has_anchor = || {
        let page = fs::read_to_string(&target).unwrap_or_default();
        anchors(&page).iter().any(|known| known == anchor)
    };
    target.exists() && (anchor.is_empty() || has_anchor())
}

#[test]
fn links_of_pages_lead_somewhere() {
    let mut broken = Vec::new();
    for page in pages() {
        let links = links(&read(&page)).into_iter();
        broken.extend(links.filter(|link| !is_there(&page, link)).map(|link| (page.clone(), link)));
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn pages_that_sources_name_exist() {
    let is_end = |c: char| !c.is_alphanumeric() && !"_-./#".contains(c);
    let mut broken = Vec::new();
    for file in files().into_iter().filter(|file| !file.ends_with(".md")) {
        for word in read(&file).split(is_end).filter(|word| word.contains(".md")) {
            // Whatever stands before it leads to the root.
            let Some(at) =
                word.find("docs/").filter(|&at| !word[..at].contains(char::is_alphanumeric))
            else {
                continue;
            };
            let page = word[at..].trim_end_matches('.');
            if !is_there("README.md", page) {
                broken.push((file.clone(), page.to_owned()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn commands_of_the_readme_for_tests_and_experiment_are_those_of_ci() {
    let scripts = files().into_iter().filter(|file| file.starts_with(".ci/"));
    let (readme, ci) = (read("README.md"), scripts.map(|file| read(&file)).collect::<String>());
    for what in ["cargo test", "-- compare", "-- experiment"] {
        let commands = lines(&readme, true).into_iter().filter(|line| line.contains(what));
        let commands: Vec<_> =
            commands.map(|line| line.split(" #").next().unwrap().trim()).collect();
        assert!(!commands.is_empty(), "the README says how: {what}");
        for command in commands {
            // CI may add what makes it shorter.
            let is_tried = ci.lines().any(|line| line.trim().starts_with(command));
            assert!(is_tried, "`{command}` is in no step of .ci/run");
        }
    }
}

/// A module that nobody names is not compiled, and its tests are silently missing.
#[test]
fn every_file_of_tests_is_in_a_program() {
    let files = files();
    // A program with a manifest of its own is built by whoever runs it.
    let is_apart = |file: &str| {
        let folder = file.split_once("/src/").map(|(folder, _)| format!("{folder}/Cargo.toml"));
        folder.is_some_and(|manifest| files.contains(&manifest))
    };
    let sources = files.iter().filter(|file| file.ends_with(".rs") && !is_apart(file));
    let sources: Vec<_> = sources.filter_map(|file| file.split_once("/tests/")).collect();
    for &(package, file) in &sources {
        let is_package_of_its_own = file.match_indices('/').any(|(end, _)| {
            files.contains(&format!("{package}/tests/{}/Cargo.toml", &file[..end]))
        });
        if is_package_of_its_own {
            continue;
        }
        let manifest = read(&format!("{package}/Cargo.toml"));
        let path = file.trim_end_matches(".rs").trim_end_matches("/mod").trim_end_matches("/main");
        let name = path.rsplit('/').next().unwrap();
        let is_found = !manifest.contains("autotests = false")
            && (!file.contains('/') || file == format!("{name}/main.rs"));
        let is_listed = manifest.contains(&format!("[[test]]\nname = \"{name}\""))
            || manifest.contains(&format!("path = \"tests/{file}\""));
        let module = format!("mod {name};");
        let is_module = sources.iter().any(|&(other, file)| {
            other == package && read(&format!("{package}/tests/{file}")).contains(&module)
        });
        assert!(is_found || is_listed || is_module, "{package}/tests/{file} is never built");
    }
}
