//! Tests of the output in the Prometheus text format.

use std::time::Duration;

use quorate_wire::prometheus::{Kind, PrometheusText, seconds};

#[test]
fn quotes_backslashes_and_newlines_in_label_values_are_escaped() {
    let mut text = PrometheusText::default();
    text.family("a", Kind::Gauge, "What it is.");
    text.sample(&[("x", "\"\\\n"), ("y", "é}{,=")], "1");
    text.part("_sum", &[], "2");

    let wanted =
        "# HELP a What it is.\n# TYPE a gauge\na{x=\"\\\"\\\\\\n\",y=\"é}{,=\"} 1\na_sum 2\n";
    assert_eq!(text.end(), wanted);
}

#[test]
fn seconds_have_microsecond_precision_and_no_trailing_zeros() {
    for (us, text) in
        [(0, "0"), (1, "0.000001"), (100_000, "0.1"), (10_000_000, "10"), (1_234_567, "1.234567")]
    {
        assert_eq!(seconds(Duration::from_micros(us)), text);
    }
}
