//! Default length of the window in which copies are counted.

use kv_config::Preset;

use crate::topology::Topology;

/// Default length of the window after a rumour's creation in which copies are counted, in milliseconds.
#[must_use]
pub fn window_ms(preset: Preset, topology: Topology, dim: u32) -> u64 {
    match (preset, topology) {
        (Preset::Seed, Topology::Bus | Topology::Ring) => 1_000,
        (Preset::Seed, _) => match dim {
            0..=2 => 200,
            3 => 500,
            4 => 1_000,
            5 | 6 => 2_000,
            7 => 4_000,
            8 => 8_000,
            _ => 10_000,
        },
        _ => 1_000 * u64::from(dim),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_are_those_of_the_documents() {
        let cube = |dim| window_ms(Preset::Seed, Topology::Hypercube, dim);
        let windows: Vec<u64> = (2..=9).map(cube).collect();
        assert_eq!(windows, [200, 500, 1_000, 2_000, 2_000, 4_000, 8_000, 10_000]);
        assert_eq!(window_ms(Preset::Seed, Topology::Bus, 4), 1_000);
        assert_eq!(window_ms(Preset::Thesis, Topology::Ring, 6), 6_000);
    }
}
