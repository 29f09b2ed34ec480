#![no_main]
quorate_fuzz::target!("service_yaml");
