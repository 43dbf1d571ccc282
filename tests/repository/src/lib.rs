//! Lints of the whole repository, written as tests. `.ci/run repository` runs them.

#![cfg(test)]

mod core_parts;
mod files;
mod imports;
mod layers;
mod mutants;
mod releases;
mod workspace;
