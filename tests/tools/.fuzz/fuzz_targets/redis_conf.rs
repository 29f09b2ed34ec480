#![no_main]
quorate_fuzz::target!("redis_conf");
