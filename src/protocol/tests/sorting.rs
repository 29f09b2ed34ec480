//! The sort that all crates share.

use crate::sorting::SortOn;
use crate::types::Rng;

#[test]
fn sorting_on_a_key_gives_the_result_of_the_stable_sort() {
    let mut rng = Rng::new(1);
    for length in 0..200 {
        let mut items: Vec<_> = (0..length).map(|index| (rng.bits() % 20, index)).collect();
        let mut expected = items.clone();
        expected.sort_by_key(|(key, _)| *key);

        items.sort_on(|(key, _)| *key);
        assert_eq!(items, expected);
    }
}
