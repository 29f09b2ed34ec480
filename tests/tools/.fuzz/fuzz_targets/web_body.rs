#![no_main]
quorate_fuzz::target!("web_body");
