#![no_main]
quorate_fuzz::target!("other_imports");
