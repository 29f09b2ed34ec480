#![no_main]
quorate_fuzz::target!("smtp_reply");
