#![no_main]
quorate_fuzz::target!("rdap_reply");
