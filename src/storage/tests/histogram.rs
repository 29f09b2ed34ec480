//! Tests of the histogram of durations.

use quorate_storage::histogram::Histogram;

#[test]
fn a_duration_is_counted_in_every_bucket_whose_limit_it_does_not_exceed() {
    let mut histogram = Histogram::new(&[10, 20, 40]);
    for us in [0, 10, 11, 40, 41, u64::MAX / 2] {
        histogram.note(us);
    }
    assert_eq!(histogram.steps().collect::<Vec<_>>(), [(10, 2), (20, 3), (40, 4)]);
    assert_eq!((histogram.count(), histogram.sum_us()), (6, u64::MAX / 2 + 102));
}
