//! A stable sort by a key that adds little to the size of the program.
//!
//! The compiler makes a copy of the standard library's sort for each closure, of about 3 kB. Here,
//! all callers share the copy that sorts indexes.

use alloc::vec::Vec;
use core::cmp::Ordering;

pub trait SortOn<T> {
    /// Has the effect of `sort_by_key`.
    fn sort_on<K: Ord>(&mut self, key: impl Fn(&T) -> K);
}

impl<T> SortOn<T> for [T] {
    fn sort_on<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        let compare = |one: usize, other: usize| key(&self[one]).cmp(&key(&self[other]));
        let sources = sorted_indexes(self.len(), &compare);
        rearrange(sources, &mut |one, other| self.swap(one, other));
    }
}

fn sorted_indexes(count: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indexes: Vec<_> = (0..count).collect();
    indexes.sort_by(|one, other| compare(*one, *other));
    indexes
}

/// Calls `swap` until each place has the item that was at its index in `sources`.
fn rearrange(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        // Follow the cycle from `start`. A place that has its item becomes its own source.
        let mut place = start;
        while sources[place] != start {
            let source = sources[place];
            swap(place, source);
            sources[place] = place;
            place = source;
        }
        sources[place] = place;
    }
}
