//! Tests the hook `notify`, which passes each event to a program that sends messages. These
//! programs are fakes, so nothing is really sent.

use super::Bench;

/// Returns a `Bench` with fakes of the programs that send messages. Each fake saves its standard
/// input in the file `said`, and fails if the file `down` exists.
fn bench() -> Option<Bench> {
    let bench = Bench::with(&["cat"])?;
    for name in ["curl", "logger", "sendmail"] {
        bench.fake(name, "cat > said; [ ! -e down ]");
    }
    Some(bench)
}

#[test]
fn notify_sends_an_event_to_the_log_by_mail_or_to_a_webhook() {
    let Some(bench) = bench() else { return };
    // The daemon appends the event, the node's role and the cluster's name to a hook's arguments.
    let event = "elected master shop";

    assert_eq!(bench.run("notify", &format!("log {event}")).code, 0);
    let calls = bench.calls();
    assert!(calls[0].starts_with("logger -t quorate"), "{calls:?}");
    assert!(calls[0].ends_with("shop: elected on alpha; master: alpha, term 7"), "{calls:?}");

    assert_eq!(bench.run("notify", &format!("mail ops@example.org {event}")).code, 0);
    assert_eq!(bench.calls(), ["sendmail -t"]);
    let mail = std::fs::read_to_string(bench.file("said")).unwrap();
    let head = "To: ops@example.org\nSubject: quorate: shop: elected on alpha";
    assert!(mail.starts_with(head), "{mail}");

    for (to, words) in [
        ("https://hooks.example.org/x", "--url https://hooks.example.org/x"),
        ("/etc/quorate/webhook", "--config /etc/quorate/webhook"),
    ] {
        assert_eq!(bench.run("notify", &format!("webhook {to} {event}")).code, 0);
        let calls = bench.calls();
        assert!(calls[0].starts_with("curl --fail") && calls[0].ends_with(words), "{calls:?}");
    }
}

#[test]
fn notify_sends_only_the_events_that_match_its_filter() {
    let Some(bench) = bench().and_then(Bench::read_by_busybox) else { return };
    for (event, is_sent) in [("elected", true), ("alarm-stall", true), ("peer-heard", false)] {
        let words = format!("when elected,alarm-* log {event} backup shop");
        assert_eq!(bench.run("notify", &words).code, 0);
        assert_eq!(bench.calls().len(), usize::from(is_sent), "{event}");
    }
}

#[test]
fn notify_fails_if_the_message_cannot_be_sent() {
    let Some(bench) = bench() else { return };
    std::fs::write(bench.file("down"), "").unwrap();

    for channel in ["log", "mail ops@example.org", "webhook https://hooks.example.org/x"] {
        assert_eq!(
            bench.run("notify", &format!("{channel} elected master shop")).code,
            1,
            "{channel}"
        );
    }

    bench.run("notify", "pigeon elected master shop").refused(2, &["webhook"]);
}
