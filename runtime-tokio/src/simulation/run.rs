//! Runs a test once for each seed, and reports the first seed that fails.

use std::env::{self, VarError};
use std::error::Error;
use std::fs::File;
use std::io::Write as _;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, Once};
use std::thread;

use tokio::runtime::{Builder, Runtime};

use super::Simulation;
use super::world::{CURRENT, Failure, World};

/// Environment variable that replaces the seeds of all tests by a single seed.
const SEED_VARIABLE: &str = "RUMORMILL_SEED";
/// Environment variable with the path of a file, to which each run appends a hash of its traffic.
const TRACES_VARIABLE: &str = "RUMORMILL_TRACES";

/// Runs a test once for each seed, each time in a new simulated world; see [the module](super) for an example.
///
/// Call it from an ordinary `#[test]`, since each run has a runtime of its own. A run ends when `test` returns, which
/// stops all members and tasks. If the environment variable `RUMORMILL_SEED` is set, only that seed runs.
///
/// If `RUMORMILL_TRACES` names a file, each run appends a line with the test, the seed, and a hash of all packets and their
/// times. Compare the sorted files of two commits to show that a refactoring has changed nothing on the network.
///
/// # Panics
///
/// Panics at the first seed that fails. A seed fails if `test` returns an error, if the
/// [time limit](Simulation::set_time_limit) passes, or if any task panics, even if that panic is caught.
///
/// The panic message includes the seed. Before panicking, `simulate` runs the seed again to check that the failure is
/// reproducible.
#[track_caller]
pub fn simulate(
    seeds: impl IntoIterator<Item = u64>,
    mut test: impl AsyncFnMut(Simulation) -> Result<(), Box<dyn Error>>,
) {
    assert!(
        tokio::runtime::Handle::try_current().is_err(),
        "`simulate` starts a runtime of its own: call it from a #[test], not from a #[tokio::test]"
    );
    install_panic_hook();
    let chosen = read_chosen_seed();
    let others = seeds.into_iter().take_while(|_| chosen.is_none());
    for seed in chosen.into_iter().chain(others) {
        let Some(failure) = run(seed, &mut test) else { continue };
        eprintln!("seed {seed} has failed, and runs again to check that it repeats the failure");
        let advice = if run(seed, &mut test).as_ref() == Some(&failure) {
            format!("To repeat this run, set {SEED_VARIABLE}={seed}")
        } else {
            format!(
                "A second run was different, so {SEED_VARIABLE}={seed} may not repeat the failure: see \"What your \
                 code must avoid\" in the documentation of rumormill_tokio::simulation"
            )
        };
        let Failure { message, at, .. } = failure;
        panic!("seed {seed} failed after {at:?} of virtual time: {message}\n{advice}");
    }
}

fn read_chosen_seed() -> Option<u64> {
    let text = match env::var(SEED_VARIABLE) {
        Ok(text) if !text.is_empty() => text,
        Err(VarError::NotUnicode(text)) => text.to_string_lossy().into_owned(),
        _ => return None,
    };
    let bad_seed = |_| panic!("{SEED_VARIABLE} is {text:?}: set it to a number, or unset it");
    Some(text.parse().unwrap_or_else(bad_seed))
}

/// Makes each panic within a run fail that run. Tokio catches the panics of spawned tasks, so a failed assertion in a
/// service would otherwise go unnoticed.
fn install_panic_hook() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if let Some(world) = World::current() {
                world.record_panic(info.to_string());
            }
            previous(info);
        }));
    });
}

fn run(
    seed: u64,
    test: &mut impl AsyncFnMut(Simulation) -> Result<(), Box<dyn Error>>,
) -> Option<Failure> {
    let runtime = build_runtime(seed);
    let _context = runtime.enter();
    let world = Arc::new(World::new(seed));
    CURRENT.set(Some(Arc::clone(&world)));
    let supervised = async {
        tokio::select! {
            biased;
            message = world.wait_for_failure() => Err(message),
            result = test(Simulation(Arc::clone(&world))) => result.map_err(|error| error.to_string()),
        }
    };
    let result = panic::catch_unwind(AssertUnwindSafe(|| runtime.block_on(supervised)));
    // Normally our hook has recorded the panic. This fallback covers a program that has replaced the hook.
    let result = result.unwrap_or_else(|_| Err("the test panicked".to_owned()));
    let failure =
        world.take_panic().or(result.err()).map(|message| world.describe_failure(message));
    record_trace(&world);
    // Drop the tasks before clearing `CURRENT`, so that their destructors still use the simulated environment.
    drop(runtime);
    CURRENT.set(None);
    failure
}

fn record_trace(world: &World) {
    let Some(path) = env::var_os(TRACES_VARIABLE) else { return };
    let test = thread::current().name().unwrap_or_default().to_owned();
    // A single write keeps the lines of concurrent tests apart.
    let line = format!("{test} {} {:016x}\n", world.seed, world.hash_traffic());
    let file = File::options().create(true).append(true).open(&path);
    if let Err(error) = file.and_then(|mut file| file.write_all(line.as_bytes())) {
        panic!("{TRACES_VARIABLE} is {path:?}: {error}. Name a file that can be written");
    }
}

#[allow(unexpected_cfgs, reason = "the user may set `tokio_unstable`")]
#[allow(unused_variables, reason = "stable tokio takes no seed")]
fn build_runtime(seed: u64) -> Runtime {
    let mut builder = Builder::new_current_thread();
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    builder.enable_time().start_paused(true).build().expect("a runtime without I/O needs nothing")
}
