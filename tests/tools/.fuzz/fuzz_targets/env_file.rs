#![no_main]
quorate_fuzz::target!("env_file");
