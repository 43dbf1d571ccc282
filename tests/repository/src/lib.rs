//! Lints of the whole repository, written as tests. `.ci/run repository` runs them.

#![cfg(test)]

mod files;
mod imports;
mod layers;
mod mutants;
mod workspace;
