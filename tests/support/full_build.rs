//! Makes the process of the tests the full build, as `main` does for the program.

test_common::before_tests!({ quorate::assemble() });
