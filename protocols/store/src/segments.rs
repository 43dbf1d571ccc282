//! Storage for millions of values, each at a position that never changes.

/// Number of values in a segment. A single vector would be copied as a whole whenever it is full, which stops the node
/// for half a second if there are a million values.
const SEGMENT_LEN: usize = 1 << 10;

/// Values by position. A position never changes, so it can serve as a cursor. The position of a removed value is used
/// again.
#[derive(Clone, Debug)]
pub(crate) struct Segments<T> {
    segments: Vec<Vec<Option<T>>>,
    free: Vec<u32>,
}

impl<T> Segments<T> {
    pub(crate) const fn new() -> Self {
        Self { segments: Vec::new(), free: Vec::new() }
    }

    /// The lowest position that was never used.
    pub(crate) fn end(&self) -> u32 {
        let missing = self.segments.last().map_or(0, |last| SEGMENT_LEN - last.len());
        let end = self.segments.len() * SEGMENT_LEN - missing;
        u32::try_from(end).expect("memory ends before 2^32 values")
    }

    pub(crate) fn get(&self, position: u32) -> Option<&T> {
        let position = position as usize;
        self.segments.get(position / SEGMENT_LEN)?.get(position % SEGMENT_LEN)?.as_ref()
    }

    /// Stores a value. Returns the position.
    pub(crate) fn insert(&mut self, value: T) -> u32 {
        if let Some(position) = self.free.pop() {
            self.put(position, value);
            return position;
        }
        let position = self.end();
        if self.segments.last().is_none_or(|last| last.len() == SEGMENT_LEN) {
            self.segments.push(Vec::new());
        }
        self.segments.last_mut().expect("there is one with room").push(Some(value));
        position
    }

    /// Takes a value out. Its position stays reserved until [`put`](Self::put) fills it again.
    pub(crate) fn take(&mut self, position: u32) -> Option<T> {
        self.slot(position)?.take()
    }

    /// Stores a value at a position that [`insert`](Self::insert) returned.
    pub(crate) fn put(&mut self, position: u32, value: T) {
        if let Some(slot) = self.slot(position) {
            *slot = Some(value);
        }
    }

    /// Removes a value. The position becomes free.
    pub(crate) fn remove(&mut self, position: u32) -> Option<T> {
        let value = self.take(position)?;
        self.free.push(position);
        Some(value)
    }

    fn slot(&mut self, position: u32) -> Option<&mut Option<T>> {
        let position = position as usize;
        self.segments.get_mut(position / SEGMENT_LEN)?.get_mut(position % SEGMENT_LEN)
    }
}

#[cfg(test)]
mod tests {
    use super::{SEGMENT_LEN, Segments};

    #[test]
    fn positions_stay_and_those_of_removed_values_are_used_again() {
        let mut values = Segments::new();
        let count = 2 * SEGMENT_LEN + 1;
        let positions: Vec<u32> = (0..count).map(|value| values.insert(value)).collect();
        assert!(positions.iter().map(|&at| values.get(at).copied()).eq((0..count).map(Some)));
        assert_eq!(values.end() as usize, count);

        let middle = positions[SEGMENT_LEN];
        assert_eq!(values.remove(middle), Some(SEGMENT_LEN));
        assert_eq!(values.remove(middle), None);
        assert_eq!(values.insert(7), middle);
        assert_eq!((values.get(middle), values.end() as usize), (Some(&7), count));
    }
}
