#![no_main]
quorate_fuzz::target!("roll_call");
