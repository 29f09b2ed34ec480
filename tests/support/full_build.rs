//! Makes the process of the tests the full build, as `main` does for the program.

/// The test harness has no step before the first test, so the loader calls this function.
#[expect(unsafe_code, reason = "the function needs nothing that Rust's own start sets up")]
#[unsafe(link_section = ".init_array")]
#[used]
static INSTALL: extern "C" fn() = {
    extern "C" fn install() {
        quorate::assemble();
    }
    install
};
