//! The `sim run LINK` command, which runs the simulation that a URL of the browser playground describes.

use std::process::ExitCode;

use rumormill::Mode;
use rumormill_sim::play::{Death, Plan, Scene, Stage, Whole};

use super::EXIT_USAGE;

const MODES: [(&str, Mode); 2] = [("classic", Mode::Classic), ("matching", Mode::Matching)];

/// Runs the plan of each URL to its [end](Stage::finish), once in classic mode and once in matching mode.
pub(super) fn play(links: &[String]) -> ExitCode {
    for link in links {
        if let Err(error) = play_one(link) {
            eprintln!("sim: {error}");
            return ExitCode::from(EXIT_USAGE);
        }
    }
    ExitCode::SUCCESS
}

fn play_one(link: &str) -> Result<(), Box<dyn std::error::Error>> {
    let plan: Plan = link.parse()?;
    for (name, mode) in MODES {
        let mut stage = Stage::new(&plan, mode)?;
        let end_ms = stage.finish(&plan);
        for scene in stage.film().scenes() {
            println!("{name:<8}  {}", describe_broadcast(scene, stage.film().running()));
        }
        for (who, death) in stage.film().deaths() {
            println!("{name:<8}  Node{} died: {}", who + 1, describe_death(*who, death, &stage));
        }
        println!("{name:<8}  hash {} at {end_ms} ms", stage.hash());
    }
    Ok(())
}

fn describe_broadcast(
    Scene { writer, informed, copies, whole, .. }: &Scene,
    running: usize,
) -> String {
    let writer = writer + 1;
    let Some(Whole { members, took, copies: needed }) = whole else {
        return format!(
            "Node{writer} wrote: {} of {running} had it, with {copies} copies",
            informed.len()
        );
    };
    let took = took.as_secs_f64() * 1_000.0;
    let later = copies - needed;
    let later = if later > 0 { format!(", then {later} more") } else { String::new() };
    format!(
        "Node{writer} wrote: all {members} had it after {took:.1} ms, with {needed} copies{later}"
    )
}

fn describe_death(who: usize, death: &Death, stage: &Stage) -> String {
    let (knowing, running) = (stage.film().mourners_of(who), stage.film().running());
    let waited = stage.now().saturating_since(death.at).as_secs_f64();
    match death.took {
        Some(took) => format!("all {running} knew it after {:.1} s", took.as_secs_f64()),
        None => format!("not all knew it within {waited:.0} s, but {knowing} of {running}"),
    }
}
