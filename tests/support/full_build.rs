//! Registers the optional parts of the program in the test process before any test runs, as `main`
//! does in the real program.

test_common::before_tests!({ quorate::assemble() });
